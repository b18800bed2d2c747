//! Checks the invariants after each step, and checks every response.
//!
//! The safety checker keeps a single committed log. All nodes must commit the same entries, every
//! new leader must have them, and every response must match them.
//!
//! Each response has a log index. If index order agrees with real time, the log is a linearization
//! of the history. For example, once a write was acknowledged at index 12, a linearizable read that
//! starts later and reports index 11 is stale.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::single_leader::tests::*;
use crate::state::{Answer, Change, Command, Lock, Query, State};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Violation {
    pub(super) kind: Kind,
    pub(super) text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Panic,
    /// A node rejected a correct node's message.
    Rejected,
    TwoLeaders,
    /// The healed cluster did not converge.
    Unavailable,
    LostWrite,
    /// Logs or responses contradict the committed log.
    WrongLog,
    StaleRead,
    Duplicate,
    Divergence,
}

impl Kind {
    pub(super) fn violation(self, text: String) -> Violation {
        Violation { kind: self, text }
    }
}

impl Violation {
    pub(super) fn contains(&self, words: &str) -> bool {
        self.text.contains(words)
    }
}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

/// A simulated client's operation.
#[derive(Clone, Debug)]
pub(super) struct Operation {
    pub(super) request: ClientRequest,
    /// The lowest index that the response may have.
    pub(super) floor: u64,
    /// The number of earlier attempts with the same idempotency key.
    pub(super) retries: u32,
    pub(super) begun: Now,
}

/// The prefix for keys that are incremented exactly once.
pub(super) const ONCE: &str = "once/";

#[derive(Clone, Debug)]
pub(super) enum ClientRequest {
    Write(Change),
    Read(Query),
    /// A read with a bound on its staleness, in true time.
    Bounded(Query, Duration),
    /// A read that must see an entry.
    After(Query, EntryId),
}

/// An index, and a key's value from that index on.
type Version = (u64, Option<Arc<str>>);

#[derive(Default)]
pub(super) struct SafetyChecker {
    /// The leader of each epoch.
    leaders: BTreeMap<u64, NodeId>,
    /// The predecessor of each entry in any log.
    before: BTreeMap<EntryId, EntryId>,
    /// The committed log, with the epoch in which each entry was first committed.
    committed: Vec<(Entry, u64)>,
    /// Every version of every key, by index.
    versions: BTreeMap<Arc<str>, Vec<Version>>,
    /// Each committed entry's result.
    answers: Vec<Answer>,
    model: State,
    /// The highest index in any response so far.
    newest: u64,
    /// Each value that `newest` has had, and since when.
    newest_since: Vec<(Now, u64)>,
    /// The values that were put without an idempotency key. Each is unique.
    put: BTreeSet<Arc<str>>,
    /// Acknowledged writes, by index.
    pub(super) acknowledged: Vec<(u64, Command)>,
    /// The writes that failed definitely.
    refused: Vec<Command>,
    /// Each node's last entry and commit index at its last inspection.
    seen: BTreeMap<NodeId, (EntryId, u64)>,
    /// The grants that clients have seen, by lock and token.
    grants: BTreeMap<(Arc<str>, u64), Grant>,
}

/// A lock as its holder sees it.
#[derive(Clone, Debug)]
struct Grant {
    holder: Arc<str>,
    /// When the holder first learned about the grant.
    told: Now,
    /// When the holder sent its last request, plus the TTL.
    until: Now,
    given_up: bool,
}

impl SafetyChecker {
    pub(super) fn begin(&self, request: ClientRequest, retries: u32, begun: Now) -> Operation {
        let floor = match &request {
            ClientRequest::Bounded(_, bound) => self.newest_at(begun.saturating_sub(*bound)),
            ClientRequest::After(_, id) => id.index,
            _ => self.newest,
        };
        Operation { request, floor, retries, begun }
    }

    /// The highest index in any response before time `at`.
    fn newest_at(&self, at: Now) -> u64 {
        let before = self.newest_since.partition_point(|(since, _)| *since < at);
        before.checked_sub(1).map_or(0, |last| self.newest_since[last].1)
    }

    /// The entry for the `number`th acknowledged write.
    pub(super) fn acknowledged_entry(&self, number: usize) -> Option<EntryId> {
        let (index, _) = self.acknowledged.get(number)?;
        Some(self.committed.get(*index as usize - 1)?.0.id)
    }

    /// Checks a node after a step.
    pub(super) fn inspect(&mut self, core: &Core) -> Result<(), Violation> {
        if let Role::Leader(leader) = &core.role {
            self.one_leader_per_epoch(leader.id)?;
        }
        let now = (core.log.last(), core.committed);
        if self.seen.insert(core.me, now) == Some(now) {
            return Ok(());
        }
        self.logs_match(core)?;
        self.same_commits(core)
    }

    fn one_leader_per_epoch(&mut self, leader_id: LeaderId) -> Result<(), Violation> {
        match self.leaders.insert(leader_id.epoch, leader_id.node) {
            Some(other) if other != leader_id.node => Err(Kind::TwoLeaders.violation(format!(
                "election safety: {other} and {} lead epoch {}",
                leader_id.node, leader_id.epoch
            ))),
            _ => Ok(()),
        }
    }

    /// Log matching holds if each entry has the same predecessor in all logs.
    fn logs_match(&mut self, core: &Core) -> Result<(), Violation> {
        let mut before = core.log.base();
        for entry in core.log.after(0) {
            let known = *self.before.entry(entry.id).or_insert(before);
            if known != before {
                return Err(Kind::WrongLog.violation(format!(
                    "log matching: {} follows {known} and {before}",
                    entry.id
                )));
            }
            before = entry.id;
        }
        Ok(())
    }

    fn same_commits(&mut self, core: &Core) -> Result<(), Violation> {
        let base = core.log.base();
        if base != EntryId::ORIGIN && !self.has_committed(base) {
            return Err(Kind::WrongLog
                .violation(format!("{} let go of {base}, which was not committed", core.me)));
        }
        let mut result = Ok(());
        for entry in core.log.after(0).take_while(|entry| entry.id.index <= core.committed) {
            let at = entry.id.index as usize - 1;
            match self.committed.get(at) {
                Some((known, _)) if known.id != entry.id => {
                    return Err(Kind::WrongLog.violation(format!(
                        "state machine safety: {} and {} are both committed",
                        known.id, entry.id
                    )));
                }
                Some(_) => {}
                None => result = result.and(self.extend(entry, core.epoch())),
            }
        }
        result
    }

    fn has_committed(&self, id: EntryId) -> bool {
        let at = id.index.checked_sub(1).and_then(|at| self.committed.get(at as usize));
        at.is_some_and(|(entry, _)| entry.id == id)
    }

    fn extend(&mut self, entry: &Entry, epoch: u64) -> Result<(), Violation> {
        let index = entry.id.index;
        let change = entry.change.decode();
        let answer = self.model.apply(index, change.clone());
        self.committed.push((entry.clone(), epoch));
        self.answers.push(answer);
        if let Change { command: Command::Put { value, .. }, key: None } = &change
            && !self.put.insert(Arc::clone(value))
        {
            return Err(Kind::Duplicate
                .violation(format!("entry {index}: {value} was put before: applied twice")));
        }
        let (Command::Put { key, .. }
        | Command::Delete { key }
        | Command::CompareAndSet { key, .. }
        | Command::Increment { key, .. }) = &change.command
        else {
            return Ok(());
        };
        let Some(Answer::Value(value)) = self.model.read(&Query::Get { key: Arc::clone(key) })
        else {
            return Ok(());
        };
        self.versions.entry(Arc::clone(key)).or_default().push((index, value.clone()));
        // Clients resend increments whose outcome is unknown.
        if key.starts_with(ONCE) && value.as_deref() != Some("1") {
            return Err(Kind::Duplicate
                .violation(format!("entry {index}: {key} is {value:?}: applied twice")));
        }
        Ok(())
    }

    /// Leader completeness: a new leader has all entries committed in earlier epochs.
    pub(super) fn leads(&self, core: &Core, leader_id: LeaderId) -> Result<(), Violation> {
        let missing = self
            .committed
            .iter()
            .filter(|(entry, _)| entry.id.index > core.log.base().index)
            .find(|(entry, epoch)| *epoch < leader_id.epoch && !core.log.contains(entry.id));
        match missing {
            Some((entry, _)) => Err(Kind::LostWrite.violation(format!(
                "leader completeness: {} leads epoch {} without {}, committed: lost",
                leader_id.node, leader_id.epoch, entry.id
            ))),
            None => Ok(()),
        }
    }

    /// Checks that no committed entry was truncated.
    pub(super) fn cut(&self, entries: &[Entry], node: NodeId) -> Result<(), Violation> {
        let lost = entries.iter().find(|entry| {
            let at = entry.id.index as usize - 1;
            self.committed.get(at).is_some_and(|(known, _)| known.id == entry.id)
        });
        match lost {
            Some(entry) => Err(Kind::LostWrite
                .violation(format!("{node} cut {}, which was committed: lost", entry.id))),
            None => Ok(()),
        }
    }

    pub(super) fn answered(
        &mut self,
        now: Now,
        operation: &Operation,
        index: u64,
        answer: &Answer,
    ) -> Result<(), Violation> {
        match &operation.request {
            ClientRequest::Write(Change { command, .. }) => {
                self.acknowledged.push((index, command.clone()));
                self.write_answered(operation.floor, command, index, answer)?;
            }
            ClientRequest::Read(query)
            | ClientRequest::Bounded(query, _)
            | ClientRequest::After(query, _) => {
                self.read_answered(operation.floor, query, index, answer)?;
            }
        }
        if index > self.newest {
            self.newest = index;
            self.newest_since.push((now, index));
        }
        Ok(())
    }

    fn write_answered(
        &self,
        floor: u64,
        command: &Command,
        index: u64,
        answer: &Answer,
    ) -> Result<(), Violation> {
        let at = index as usize - 1;
        let Some((entry, _)) = self.committed.get(at) else {
            return Err(Kind::WrongLog
                .violation(format!("write {index} was acknowledged and is not committed")));
        };
        if *entry.change.decode().command.as_asked() != *command {
            return Err(Kind::LostWrite
                .violation(format!("acknowledged write {index} is another entry: lost")));
        }
        let mut answer = answer.clone();
        if let Answer::Lock { held: Some(view), .. } = &mut answer {
            // The model does not measure time.
            view.left_ms = None;
        }
        // A nondeterministic statement has a different result on each node.
        let own = matches!(&entry.change.decode().command,
            Command::Statement(statement) if !statement.is_deterministic());
        if !own && self.answers[at] != answer {
            return Err(Kind::WrongLog.violation(format!(
                "write {index}: expected {:?}, got {answer:?}",
                self.answers[at]
            )));
        }
        if index <= floor {
            return Err(Kind::WrongLog.violation(format!(
                "write {index} began after an answer of index {floor} was given"
            )));
        }
        Ok(())
    }

    fn read_answered(
        &self,
        floor: u64,
        query: &Query,
        index: u64,
        answer: &Answer,
    ) -> Result<(), Violation> {
        if index < floor {
            return Err(Kind::StaleRead
                .violation(format!("stale read: of index {index}, after an answer of {floor}")));
        }
        let Query::Get { key } = query else { return Ok(()) };
        let versions = self.versions.get(key).map_or(&[][..], Vec::as_slice);
        let last = versions.partition_point(|(at, _)| *at <= index);
        let expected = last.checked_sub(1).and_then(|at| versions[at].1.clone());
        if *answer != Answer::Value(expected.clone()) {
            return Err(Kind::WrongLog.violation(format!(
                "read of {key} at {index}: expected {expected:?}, got {answer:?}"
            )));
        }
        Ok(())
    }

    /// The holder is about to release the lock, and no longer relies on it.
    pub(super) fn gives_up(&mut self, name: &Arc<str>, token: u64) {
        if let Some(grant) = self.grants.get_mut(&(Arc::clone(name), token)) {
            grant.given_up = true;
        }
    }

    /// The number of committed configurations.
    pub(super) fn changes_of_members(&self) -> usize {
        self.committed.iter().filter(|(entry, _)| entry.change.is_configuration()).count()
    }

    pub(super) fn grants(&self) -> usize {
        self.grants.len()
    }

    /// Checks a grant for a request sent at `begun`. No higher token may be granted while a holder
    /// can still rely on a lower one.
    pub(super) fn granted(
        &mut self,
        name: &Arc<str>,
        lock: &Lock,
        begun: Now,
        now: Now,
    ) -> Result<(), Violation> {
        let until = begun + lock.ttl();
        let grant = self.grants.entry((Arc::clone(name), lock.token)).or_insert(Grant {
            holder: Arc::clone(&lock.holder),
            told: now,
            until,
            given_up: false,
        });
        grant.until = grant.until.max(until);
        if grant.holder != lock.holder {
            let (one, other) = (&grant.holder, &lock.holder);
            return Err(Kind::WrongLog
                .violation(format!("token {} of {name} is {one}'s and {other}'s", lock.token)));
        }
        let all = (Arc::clone(name), 0)..=(Arc::clone(name), u64::MAX);
        let grants: Vec<(&u64, &Grant)> =
            self.grants.range(all).map(|((_, token), grant)| (token, grant)).collect();
        for pair in grants.windows(2) {
            let [(older, before), (newer, after)] = pair else { continue };
            if !before.given_up && after.told < before.until {
                return Err(Kind::WrongLog.violation(format!(
                    "{name}: {} was told of token {newer} while {} could rely on token {older}",
                    after.holder, before.holder
                )));
            }
        }
        Ok(())
    }

    /// A write that fails definitely must never be committed.
    pub(super) fn failed(&mut self, operation: &Operation, definite: bool) {
        // Writes with an idempotency key and lock commands may be resent, and the retry may
        // succeed.
        if let (ClientRequest::Write(Change { command, key: None }), true) =
            (&operation.request, definite)
            && !matches!(command, Command::Lock(_))
        {
            self.refused.push(command.clone());
        }
    }

    /// Checks that no definitely failed write was committed.
    pub(super) fn refused_stays_refused(&self) -> Result<(), Violation> {
        let done = self
            .committed
            .iter()
            .map(|(entry, _)| entry.change.decode().command.as_asked().into_owned());
        for command in done.filter(|command| *command != Command::Noop) {
            // Values are unique, so equal commands are the same request.
            if self.refused.contains(&command) {
                return Err(Kind::WrongLog
                    .violation(format!("{command:?} was definitely refused and happened")));
            }
        }
        Ok(())
    }

    /// Checks that each node that has applied the whole log has the model's state.
    pub(super) fn replicas_agree<'c>(
        &self,
        mut cores: impl Iterator<Item = &'c Core>,
    ) -> Result<(), Violation> {
        let differs =
            |core: &&Core| core.state.applied() == self.model.applied() && core.state != self.model;
        match cores.find(differs) {
            Some(core) => Err(Kind::Divergence
                .violation(format!("divergence: {} applied the log to another state", core.me))),
            None => Ok(()),
        }
    }

    /// Checks a node's executed GTIDs against the committed log.
    pub(super) fn executed(&self, core: &Core) -> Result<(), Violation> {
        let mut expected = EpochCache::default();
        self.committed.iter().for_each(|(entry, _)| expected.push(entry.id));
        let [expected, executed] =
            [&expected, core.log.epochs()].map(|epochs| epochs.gtids(0, core.state.applied()));
        if executed != expected {
            return Err(Kind::WrongLog.violation(format!(
                "{}: expected to have executed {expected}, got {executed}",
                core.me
            )));
        }
        Ok(())
    }

    /// The acknowledged writes that a log does not hold.
    pub(super) fn lost(&self, core: &Core) -> Vec<u64> {
        let held = |index| {
            let entry = core.log.get(index)?;
            Some(entry.change.decode().command.as_asked().into_owned())
        };
        let lost = self
            .acknowledged
            .iter()
            // Compacted entries are checked when they are compacted.
            .filter(|(index, _)| *index > core.log.base().index)
            .filter(|(index, command)| held(*index).as_ref() != Some(command));
        lost.map(|(index, _)| *index).collect()
    }
}
