//! One node of the test store, without I/O. All flaws but `never-syncs` are here.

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

/// The age of the data under `stale-reads`, and under `delayed-visibility`.
const STALENESS: Time = 1_500_000;
const VISIBILITY_DELAY: Time = 700_000;

/// The changes of one operation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Entry {
    /// The node that executed it.
    origin: usize,
    /// Its index in the log of that node.
    index: usize,
    time: Time,
    changes: BTreeMap<Key, Change>,
}

/// The number of entries that a node has of each node's log.
pub type Version = [usize; NODES];

/// What a node is, and how it deviates from a plain correct one.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Settings {
    /// The replication model.
    #[arg(long)]
    pub model: Model,
    /// The bug.
    #[arg(long)]
    pub flaw: Option<Flaw>,
    /// The harmless habit.
    #[arg(long)]
    pub variant: Option<Variant>,
}

/// The logs and the data of one node. All times are microseconds on a clock that the nodes share.
pub struct Replica {
    id: usize,
    settings: Settings,
    logs: [Vec<Entry>; NODES],
    data: Data,
    /// The latest time of an entry. New ones are later, whatever the clock says.
    latest: Time,
    /// `None` in the node's first life.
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

    /// Creates a node from the entries that it had saved.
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

    /// Returns the node that must execute an operation which a client has sent to this one.
    pub fn executor(&self, op: &Op) -> usize {
        let leads_too = self.settings.flaw == Some(Flaw::SplitBrain) && self.is_cut_off;
        if op.is_local() || leads_too || self.shows(Flaw::NodeStaysOut) {
            return self.id;
        }
        self.settings.model.leader_of(op.key()).unwrap_or(self.id)
    }

    /// Executes an operation. A watch returns at once, and one on a queue must be encoded.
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
        // The writes of a second leader are never replicated.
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

    /// Tells the last node, which never leads a group, whether it reaches the first.
    pub fn set_cut_off(&mut self, is_cut_off: bool) {
        if self.settings.flaw == Some(Flaw::SplitBrain) && self.is_cut_off && !is_cut_off {
            for changes in self.data.values_mut() {
                changes.retain(|(_, origin), _| *origin != self.id);
            }
        }
        self.is_cut_off = is_cut_off;
    }

    /// Returns whether the node has this flaw, and was restarted.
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

    /// Queues `write` for its repetition, and repeats the oldest write if enough have followed it.
    fn repeat_earlier_write(&mut self, write: &Op, now: Time) {
        // With its idempotency key, the repetition would have no effect.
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

    /// Brings a pending repetition forward if `op` has just overwritten it, so that it does harm.
    fn repeat_overwritten(&mut self, op: &Op) {
        let is_overwritten = |earlier: &Op| earlier != op && earlier.key() == op.key();
        if matches!(op, Op::Write { .. } | Op::Delete { .. })
            && let Some(index) = self.to_repeat.iter().position(is_overwritten)
            && let Some(earlier) = self.to_repeat.remove(index)
        {
            self.execute_at(&earlier, self.latest + 1);
        }
    }

    /// The revision of a change is its position in the log of the only leader.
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
