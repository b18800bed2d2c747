//! Collects the lookups: the audit's reads of single elements that a final list lacked.

use rustc_hash::FxHashMap;
use splitbrain_history::operation::{Key, Op, Reply};
use splitbrain_history::{History, Kind, Operation};

/// Returns whether an operation is a lookup. Only our own runs, which name their nodes, have any.
pub(crate) fn is_lookup(history: &History, operation: &Operation) -> bool {
    operation.is_final() && matches!(operation.op, Op::Read { .. }) && is_run_of_sets(history)
}

pub(crate) fn is_run_of_sets(history: &History) -> bool {
    history.header.kind == Kind::Set && history.header.nodes > 0
}

/// Each key's last lookup that got a response. The audit stops asking at the first node that has
/// the key, so the last lookup speaks for the cluster.
pub(crate) struct Lookups<'h>(FxHashMap<&'h Key, &'h Operation>);

impl<'h> Lookups<'h> {
    pub(crate) fn collect(history: &'h History) -> Self {
        let lookups = history.operations.iter().filter(|read| is_lookup(history, read));
        let answered = lookups.filter(|read| read.reply().is_some());
        Lookups(answered.map(|read| (read.op.key(), read)).collect())
    }

    /// Returns whether any lookup returned a value.
    pub(crate) fn has_found_any(&self) -> bool {
        self.0.values().any(|read| matches!(read.reply(), Some(Reply::Read(Some(_)))))
    }

    /// Returns the lookup of an add's key, if it returned the add's element.
    pub(crate) fn finding(&self, add: &Operation) -> Option<&'h Operation> {
        self.0.get(add.op.key()).copied().filter(|read| returns_element(read, add))
    }

    /// Returns the lookup of an add's key, if it found the key absent or with another value.
    pub(crate) fn missing(&self, add: &Operation) -> Option<&'h Operation> {
        self.0.get(add.op.key()).copied().filter(|read| !returns_element(read, add))
    }
}

fn returns_element(read: &Operation, add: &Operation) -> bool {
    read.reply() == Some(&Reply::Read(add.op.written_value().flatten()))
}
