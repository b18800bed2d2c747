//! Recognizes a register write that was applied twice.
//!
//! Its second application undoes the updates in between, so the checkers report those as lost. A rolled-back log
//! leaves the same value behind, but it also loses the other keys' writes from that period:
//!
//! ```text
//! x:  write 1   write 2             write 3   final read: 1
//! y:                      write 9             final read: 9
//! ```

use std::collections::BTreeSet;

use splitbrain_history::operation::{Key, Op, Reply, Value};
use splitbrain_history::{History, Micros, Operation, OperationId};
use splitbrain_record::units;

/// How soon after an undone update a surviving write must come to suggest that no failover lies between them.
const SOON: Micros = Micros(1_000_000);

/// A write whose value came back after it was overwritten.
pub(super) struct RepeatedWrite {
    pub description: String,
    /// Whether a write survived between two undone updates. If it only follows one, that update may just be lost.
    pub is_evident: bool,
}

/// Returns the most evident repeated write, if the key of each of the `culprits` has one. The store must have a
/// single log.
pub(super) fn find(history: &History, culprits: &[OperationId]) -> Option<RepeatedWrite> {
    let keys = BTreeSet::from_iter(culprits.iter().map(|id| history.operation(*id).op.key()));
    let all: Option<Vec<RepeatedWrite>> =
        keys.into_iter().map(|key| of_key(history, key, culprits)).collect();
    all?.into_iter().max_by_key(|repeated| repeated.is_evident)
}

fn of_key(history: &History, key: &Key, culprits: &[OperationId]) -> Option<RepeatedWrite> {
    let own =
        Vec::from_iter(history.operations.iter().filter(|operation| operation.op.key() == key));
    let stale =
        Vec::from_iter(own.iter().filter(|read| read.op.is_read() && culprits.contains(&read.id)));
    let updates = || own.iter().copied().filter(|update| is_acknowledged(update));

    own.iter().find_map(|witness| {
        let value = current_value(witness)?;
        let write = updates().find(|write| matches!(write.op, Op::Write { value: written, .. } if written == value))?;
        let undone = Vec::from_iter(updates().filter(|update| precedes(write, update) && precedes(update, witness)));

        // A repeated write explains only the stale reads of its own value, after the last undone update.
        let last = undone.last()?;
        if stale.iter().any(|read| read.reply() != Some(&Reply::Read(Some(value))) || precedes(read, last)) {
            return None;
        }

        let survivor = undone.iter().find_map(|update| survivor_after(history, update))?;

        let is_evident = undone.iter().any(|update| update.node == survivor.node && precedes(survivor, update));
        let description = format!(
            "\"{}\" was sent once, at {}, but {} applied twice: its value came back after {}, while writes to other keys from the same period survived",
            write.op,
            units::moment(write.invoked.at),
            if is_evident { "was apparently" } else { "may have been" },
            units::counted(undone.len() as u64, "acknowledged update"),
        );
        Some(RepeatedWrite { description, is_evident })
    })
}

/// Returns the value that an operation saw, unless that could be a stale read.
fn current_value(operation: &Operation) -> Option<Value> {
    match operation.reply()? {
        Reply::Read(value) if operation.is_final => *value,
        Reply::Compared { swapped: true, observed } => *observed,
        _ => None,
    }
}

/// Returns a lasting write to another key that came soon after `update`. Both must be at the same node, because in
/// a split brain the other side's writes survive.
fn survivor_after<'h>(history: &'h History, update: &Operation) -> Option<&'h Operation> {
    let has_survived = |write: &&Operation| {
        let last_read = history
            .operations
            .iter()
            .rfind(|read| read.is_final && read.op.key() == write.op.key());
        last_read
            .and_then(current_value)
            .is_some_and(|value| write.op.written_value() == Some(Some(value)))
    };

    let soon = history
        .operations
        .iter()
        .filter(|write| precedes(update, write) && write.invoked.at <= update.invoked.at + SOON);
    soon.filter(|write| {
        is_acknowledged(write) && write.node == update.node && write.op.key() != update.op.key()
    })
    .find(has_survived)
}

fn is_acknowledged(write: &Operation) -> bool {
    write.op.is_acknowledged_write(&write.outcome)
}

fn precedes(first: &Operation, second: &Operation) -> bool {
    first.completed.is_some_and(|completed| completed.seq < second.invoked.seq)
}

#[cfg(test)]
mod tests {
    use splitbrain_history::testing::history;

    use super::*;

    #[test]
    fn a_repeated_write_is_told_from_a_rollback_and_a_split_brain() {
        let is_repeated = |node: &str, last: u32| {
            let lines = format!(
                "c1 n1 1-2 write y=8
                c1 n1 10-20 write x=1
                c1 n1 30-40 write x=2
                c2 {node} 50-60 write y=9
                c1 n1 70-80 write x=3
                c1 n1 90-100 final read x=1
                c1 n1 110-120 final read y={last}"
            );
            find(&history("register", &lines), &[OperationId(2)])
                .is_some_and(|found| found.is_evident)
        };

        assert!(is_repeated("n1", 9));
        assert!(!is_repeated("n1", 8));
        assert!(!is_repeated("n2", 9));
    }
}
