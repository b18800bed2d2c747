//! One test store node, without any I/O. All flaws except `never-syncs` are implemented here.
//!
//! Most flaws only take effect after a restart. For example, with `forgets-tail`, a restarted node
//! keeps its last ten log entries but drops their changes. Its status still looks up to date, so
//! only a client's read can reveal the loss.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};
use splitbrain_history::operation::stream::{Event, Watched};
use splitbrain_history::operation::{Key, Op, Outcome, Reason, Reply};

use super::data::{Change, Data, Execution, Time};
use super::{Flaw, Model, NODES, Variant};

/// The number of entries that `forgets-tail` loses.
const TAIL: usize = 10;

/// The number of writes after which `applies-twice` repeats one.
const REPEAT_AFTER: usize = 12;

/// How old the data is that reads see under `stale-reads`, and (next constant) under
/// `delayed-visibility`.
const STALENESS: Time = 1_500_000;
const VISIBILITY_DELAY: Time = 700_000;

/// A log entry, which holds one operation's changes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// The node that executed the operation.
    origin: usize,
    /// The entry's index in the origin's log.
    index: usize,
    time: Time,
    changes: BTreeMap<Key, Change>,
}

/// How many entries a node has from each node's log.
pub type Version = [usize; NODES];

/// A node's replication model, and how the node deviates from plain correct behavior.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Settings {
    /// The replication model.
    #[arg(long)]
    pub model: Model,
    /// The planted bug, if any.
    #[arg(long)]
    pub flaw: Option<Flaw>,
    /// The harmless quirk, if any.
    #[arg(long)]
    pub variant: Option<Variant>,
}

/// One node's logs and data. All times are microseconds on a clock that the nodes share.
pub struct Replica {
    id: usize,
    settings: Settings,
    logs: [Vec<Entry>; NODES],
    data: Data,
    /// The newest entry's timestamp. New entries get a later one, whatever the clock says.
    latest: Time,
    /// When the node restarted, or `None` if it never did.
    restarted_at: Option<Time>,
    is_cut_off: bool,
    /// The keys that `key-stays-out` refuses to change.
    locked: Vec<Key>,
    /// The writes that `applies-twice` will execute again, oldest first.
    to_repeat: VecDeque<Op>,
}

impl Replica {
    /// Creates a node without data.
    pub fn new(id: usize, settings: Settings) -> Replica {
        Replica {
            id,
            settings,
            logs: Default::default(),
            data: Data::new(),
            latest: 0,
            restarted_at: None,
            is_cut_off: false,
            locked: Vec::new(),
            to_repeat: VecDeque::new(),
        }
    }

    /// Recreates a node from its saved entries.
    pub fn restart(id: usize, settings: Settings, mut saved: Vec<Entry>, now: Time) -> Replica {
        let mut replica = Replica::new(id, settings);
        saved.sort_by_key(|entry| entry.time);

        let newest = saved.iter_mut().rev();
        match settings.flaw {
            Some(Flaw::ForgetsEverything) => newest.for_each(|entry| entry.changes.clear()),
            Some(Flaw::ForgetsTail) => newest.take(TAIL).for_each(|entry| entry.changes.clear()),
            Some(Flaw::KeyStaysOut) => {
                let last = newest.filter(|entry| entry.origin == id).take(1);
                replica.locked = last.flat_map(|entry| entry.changes.keys().cloned()).collect();
            }
            _ => {}
        }

        replica.receive(saved);
        replica.restarted_at = Some(now);
        replica
    }

    /// Returns the node that must execute an operation that a client sent to this node.
    pub fn executor(&self, op: &Op) -> usize {
        let leads_too = self.settings.flaw == Some(Flaw::SplitBrain) && self.is_cut_off;
        if op.is_local() || leads_too || self.shows(Flaw::NodeStaysOut) {
            return self.id;
        }
        self.settings.model.leader_of(op.key()).unwrap_or(self.id)
    }

    /// Executes an operation. A watch returns immediately. Queue operations must already be encoded
    /// as transactions.
    pub fn execute(&mut self, op: &Op, is_final: bool, now: Time) -> Outcome {
        if self.shows(Flaw::NodeStaysOut) && !op.is_local() && !is_final {
            return Outcome::Fail(Reason::new("not-ready"));
        }
        if let Op::Watch { prefix, from, .. } = op {
            return Outcome::Ok(self.watch(prefix, *from));
        }

        if self.shows(Flaw::AppliesTwice) && !op.is_read() {
            self.repeat_earlier_write(op, now);
        }

        let at = now.max(self.latest + 1).saturating_sub(self.age_of_data(op, is_final));
        let outcome = self.execute_at(op, at);
        self.repeat_overwritten(op);
        outcome
    }

    /// Returns how much of each log this node has.
    pub fn version(&self) -> Version {
        self.logs.each_ref().map(Vec::len)
    }

    /// Returns the entries that a node with this version lacks.
    pub fn entries_after(&self, version: Version) -> Vec<Entry> {
        // A second leader's writes are never replicated.
        let logs = self.logs.iter().take(self.settings.model.writers());
        logs.zip(version).flat_map(|(log, known)| log.iter().skip(known)).cloned().collect()
    }

    /// Appends and applies the entries that continue this node's logs.
    pub fn receive(&mut self, entries: Vec<Entry>) {
        for mut entry in entries {
            if entry.index != self.logs[entry.origin].len() {
                continue;
            }
            if self.shows(Flaw::SkipsEntries) && Some(entry.time) < self.restarted_at {
                entry.changes.clear();
            }

            for (key, change) in &entry.changes {
                self.data
                    .entry(key.clone())
                    .or_default()
                    .insert((entry.time, entry.origin), change.clone());
            }
            self.latest = self.latest.max(entry.time);
            self.logs[entry.origin].push(entry);
        }
    }

    /// Tells the last node, which never leads a group, whether it is cut off from the first node.
    pub fn set_cut_off(&mut self, is_cut_off: bool) {
        if self.settings.flaw == Some(Flaw::SplitBrain) && self.is_cut_off && !is_cut_off {
            for changes in self.data.values_mut() {
                changes.retain(|(_, origin), _| *origin != self.id);
            }
        }
        self.is_cut_off = is_cut_off;
    }

    /// Returns whether this flaw is in effect, which means that the node has it and has restarted.
    fn shows(&self, flaw: Flaw) -> bool {
        self.settings.flaw == Some(flaw) && self.restarted_at.is_some()
    }

    /// Returns how far in the past an operation sees the data.
    fn age_of_data(&self, op: &Op, is_final: bool) -> Time {
        if op.is_local() && self.settings.variant == Some(Variant::DelayedVisibility) {
            VISIBILITY_DELAY
        } else if op.is_read() && !op.is_local() && !is_final && self.shows(Flaw::StaleReads) {
            STALENESS
        } else {
            0
        }
    }

    /// Executes an operation on the data as of `at`, and appends its changes to this node's log.
    fn execute_at(&mut self, op: &Op, at: Time) -> Outcome {
        let merges = self.settings.model.groups() == 0;
        let mut execution = Execution { data: &self.data, at, merges, changes: BTreeMap::new() };
        let reply = execution.execute(op);
        let changes = execution.changes;

        if self.locked.iter().any(|key| changes.contains_key(key)) {
            return Outcome::Fail(Reason::new("key-is-locked"));
        }
        if !changes.is_empty() {
            let index = self.logs[self.id].len();
            self.receive(vec![Entry { origin: self.id, index, time: at, changes }]);
        }
        Outcome::Ok(reply)
    }

    /// Queues `write` to be repeated later, and repeats the oldest queued write once enough others
    /// have followed it.
    fn repeat_earlier_write(&mut self, write: &Op, now: Time) {
        // Strip the idempotency key, or repeating the write would have no effect.
        self.to_repeat.push_back(match write {
            Op::Once { op, .. } => (**op).clone(),
            other => other.clone(),
        });

        if self.to_repeat.len() > REPEAT_AFTER
            && let Some(earlier) = self.to_repeat.pop_front()
        {
            self.execute_at(&earlier, now.max(self.latest + 1));
        }
    }

    /// If `op` just overwrote a queued write, repeats that write right away, so that it does
    /// visible damage.
    fn repeat_overwritten(&mut self, op: &Op) {
        let is_overwritten = |earlier: &Op| earlier != op && earlier.key() == op.key();
        if matches!(op, Op::Write { .. } | Op::Delete { .. })
            && let Some(index) = self.to_repeat.iter().position(is_overwritten)
            && let Some(earlier) = self.to_repeat.remove(index)
        {
            self.execute_at(&earlier, self.latest + 1);
        }
    }

    /// Serves a watch. A change's revision is its position in the single leader's log.
    fn watch(&self, prefix: &Key, from: u64) -> Reply {
        let mut events = Vec::new();
        for (revision, entry) in (1..).zip(&self.logs[0]).skip(from.saturating_sub(1) as usize) {
            for (key, change) in &entry.changes {
                if let Change::Put(row) = change
                    && key.as_str().starts_with(prefix.as_str())
                {
                    events.push(Event { revision, key: key.clone(), value: row.value() });
                }
            }
        }
        Reply::Watched(Box::new(Watched { events, compacted: None }))
    }
}
