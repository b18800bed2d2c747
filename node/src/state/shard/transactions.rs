//! A two-phase commit participant: its locks and, in the anchor group, the decision.
//! `sharded/two_phase.rs` is the coordinator.
//!
//! We refuse a conflicting request immediately instead of waiting, so there are no deadlocks. For
//! example, once T1 has prepared a write to `a`, preparing T2 on `a` returns `Busy` until T1
//! commits or aborts.
//!
//! If the anchor group has neither prepared nor decided a transaction, that transaction counts as
//! aborted (presumed abort: Mohan, Lindsay and Obermarck, 1986).

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{BUSY, GroupId, Range, Scope, Shard, TransactionId, Writes};
use crate::state::operation::transact;
use crate::state::watch::Values;
use crate::state::{Answer, Operation, Refusal, Transaction};

/// The most prepared transactions and decisions in a group. We limit them because we compare every
/// request with all prepared transactions.
const TRANSACTIONS_MAX: usize = 1024;

/// A transaction that holds shared locks on what it reads, and exclusive ones on what it may write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Prepared {
    pub(crate) anchor: GroupId,
    pub(super) scope: Scope,
}

impl Shard {
    fn scopes(&self) -> impl Iterator<Item = &Scope> {
        self.prepared.values().map(|prepared| &prepared.scope)
    }

    pub(super) fn has_shared_lock(&self, key: &str) -> bool {
        self.scopes().any(|scope| scope.is_read(key))
    }

    pub(super) fn is_locked(&self, key: &str, for_write: bool) -> bool {
        self.scopes().any(|scope| scope.writes.contains(key))
            || (for_write && self.has_shared_lock(key))
    }

    /// Whether a prepared transaction holds a lock in `range`.
    pub(crate) fn has_locks_in(&self, range: &Range) -> bool {
        let is_inside = |key: &Arc<str>| range.contains(&self.partitioning.position(key));
        self.scopes().any(|scope| {
            scope.listed_ranges().any(|listed| listed.overlaps(range))
                || scope.keys().any(is_inside)
        })
    }

    /// Whether a prepared transaction may write a key with this prefix.
    pub(super) fn is_prefix_locked(&self, prefix: &str) -> bool {
        self.scopes().flat_map(|scope| &scope.writes).any(|key| key.starts_with(prefix))
    }

    /// Phase 1 of two-phase commit, at log index `index`. Locks the keys that a transaction reads
    /// or writes (its scope) and returns their values, or refuses without locking any.
    pub(super) fn prepare(
        &mut self,
        values: &Values,
        index: u64,
        id: TransactionId,
        new: Prepared,
    ) -> Answer {
        let scope = &new.scope;
        if let Some(refusal) = self.refuse_scope(scope) {
            // If shared locks are in the way, new readers yield to this writer, so that it does not starve.
            self.start_waiting(index, &scope.writes);
            return refusal;
        }

        let is_full = self.prepared.len() + self.decisions.len() >= TRANSACTIONS_MAX;
        // A listing reads all keys with a prefix, so it conflicts with a prepared write to any of them.
        let lists_locked_key =
            scope.listing.iter().any(|listing| self.is_prefix_locked(&listing.prefix));
        if is_full || lists_locked_key || self.must_yield(scope) {
            return BUSY;
        }

        let answer = self.read(values, scope);
        if matches!(answer, Answer::Entries(_)) {
            self.stop_waiting(&scope.writes);
            // Being in `prepared` is what locks the scope's keys.
            self.prepared.insert(id, new);
        }
        answer
    }

    /// Commits this group's part of a transaction, and records the other groups' writes.
    pub(super) fn decide(
        &mut self,
        values: &mut Values,
        id: TransactionId,
        mut writes: BTreeMap<GroupId, Writes>,
    ) -> Answer {
        if self.decisions.contains_key(&id) {
            return Answer::Written;
        }

        let own_writes = writes.remove(&self.group).unwrap_or_default();
        let answer = self.commit(values, id, own_writes);
        if answer == Answer::Written {
            self.decisions.insert(id, writes);
        }
        answer
    }

    pub(super) fn commit(
        &mut self,
        values: &mut Values,
        id: TransactionId,
        writes: Writes,
    ) -> Answer {
        if self.prepared.remove(&id).is_none() {
            return Answer::Refused(Refusal::NotPrepared);
        }

        for (key, value) in writes {
            values.set(key, value);
        }
        Answer::Written
    }
}

impl Transaction {
    /// The keys that the comparisons and both branches use.
    pub(crate) fn scope(&self) -> Scope {
        let mut scope = Scope::default();
        scope.reads.extend(self.compare.iter().map(|comparison| Arc::clone(&comparison.key)));
        for operation in self.success.iter().chain(&self.failure) {
            match operation {
                Operation::Get { key } => scope.reads.insert(Arc::clone(key)),
                Operation::Put { key, .. }
                | Operation::Delete { key }
                | Operation::Increment { key, .. }
                | Operation::Append { key, .. } => scope.writes.insert(Arc::clone(key)),
            };
        }

        scope.reads.retain(|key| !scope.writes.contains(key));
        scope
    }

    /// Executes the transaction on a copy of its keys. Returns its response and the keys that it
    /// changed.
    pub(crate) fn evaluate(&self, before: &BTreeMap<Arc<str>, Arc<str>>) -> (Answer, Writes) {
        let mut values = Values::default();
        for (key, value) in before {
            values.insert(Arc::clone(key), Arc::clone(value));
        }
        let answer = transact(&mut values, self.clone()).unwrap_or_else(Answer::Refused);

        let mut changed = Writes::new();
        for key in self.scope().writes {
            let after = values.get(&key);
            if after != before.get(&key) {
                changed.push((key, after.cloned()));
            }
        }
        (answer, changed)
    }
}
