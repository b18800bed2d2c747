//! Detects when lost register updates may be explained by a write that was applied twice.
//!
//! Applying the write again undoes the updates in between, so the checkers report them as lost. A
//! rolled-back log would leave the same value behind, but it would also lose the writes to other
//! keys from that period. In this example, x returns to 1 while the write to y survives, so `write
//! 1` was probably applied twice:
//!
//! ```text
//! x:  write 1   write 2             write 3   final read: 1
//! y:                      write 9             final read: 9
//! ```
//!
//! A store that drops individual writes can produce the same history, so this is only a hint. We
//! don't rename the anomaly, because the lost update is all that the history proves.

use std::collections::BTreeSet;

use splitbrain_history::operation::{Key, Op, Reply, Value};
use splitbrain_history::verdict::{AnomalyKind, Judgement};
use splitbrain_history::{History, Micros, Operation, OperationId};
use splitbrain_record::units;

/// If two writes are this close together, we assume there was no failover between them.
const SOON: Micros = Micros(1_000_000);

/// A key that returned to an overwritten value.
struct Reversal<'h> {
    write: &'h Operation,
    undone: Vec<&'h Operation>,
    /// Writes to other keys that closely followed an undone update and survived. Never empty.
    survivors: Vec<&'h Operation>,
}

/// Describes a repeated write, if repeated writes explain all lost writes, lost updates and stale
/// reads. The store must have a single log.
pub(crate) fn explain(history: &History, judgements: &[Judgement]) -> Option<String> {
    let culprits_of = |kind| {
        let lists = judgements.iter().filter_map(move |judgement| judgement.culprits.get(&kind));
        lists.flatten().copied()
    };
    let mut culprits: Vec<_> = culprits_of(AnomalyKind::LostWrite).collect();
    culprits.extend(culprits_of(AnomalyKind::LostUpdate));
    if culprits.is_empty() {
        return None;
    }

    culprits.extend(culprits_of(AnomalyKind::StaleRead));
    find(history, &culprits)
}

/// Describes the repeated write that undid the most updates, provided that every culprit's key has
/// a repeated write.
fn find(history: &History, culprits: &[OperationId]) -> Option<String> {
    let keys: BTreeSet<_> = culprits.iter().map(|id| history.operation(*id).op.key()).collect();
    let reversals: Vec<Reversal<'_>> = keys
        .into_iter()
        .map(|key| reversal_on_key(history, key, culprits))
        .collect::<Option<_>>()?;

    // A survivor that merely follows an undone update could also mean a rolled-back log. It must
    // lie between two undone updates.
    let is_evident = reversals.iter().flat_map(|reversal| &reversal.survivors).any(|survivor| {
        let mut undone = reversals.iter().flat_map(|reversal| &reversal.undone);
        undone.any(|update| is_soon_after(survivor, update))
    });

    let Reversal { write, undone, .. } =
        reversals.iter().max_by_key(|reversal| reversal.undone.len())?;
    is_evident.then(|| {
        format!(
            "\"{}\" was sent once, at {}, but may have been applied twice: its value came back after {}, while writes to other keys from the same period survived",
            write.op,
            units::moment(write.invoked.at),
            units::counted(undone.len() as u64, "acknowledged update"),
        )
    })
}

fn reversal_on_key<'h>(
    history: &'h History,
    key: &Key,
    culprits: &[OperationId],
) -> Option<Reversal<'h>> {
    let own: Vec<_> =
        history.operations.iter().filter(|operation| operation.op.key() == key).collect();
    let stale: Vec<_> =
        own.iter().filter(|read| read.op.is_read() && culprits.contains(&read.id)).collect();
    let updates = || own.iter().copied().filter(|update| is_acknowledged(update));

    own.iter().find_map(|witness| {
        let value = current_value(witness)?;
        let write = updates().find(
            |write| matches!(write.op, Op::Write { value: written, .. } if written == value),
        )?;
        let undone: Vec<_> = updates()
            .filter(|update| precedes(write, update) && precedes(update, witness))
            .collect();

        // A repeated write only explains stale reads that return its own value, after the last
        // undone update.
        let last = undone.last()?;
        if stale
            .iter()
            .any(|read| read.reply() != Some(&Reply::Read(Some(value))) || precedes(read, last))
        {
            return None;
        }

        let survivors: Vec<_> =
            undone.iter().filter_map(|update| survivor_after(history, update)).collect();
        (!survivors.is_empty()).then_some(Reversal { write, undone, survivors })
    })
}

/// Returns the value that an operation saw, unless that could be a stale read.
fn current_value(operation: &Operation) -> Option<Value> {
    match operation.reply()? {
        Reply::Read(value) if operation.is_final() => *value,
        Reply::Compared { swapped: true, observed } => *observed,
        _ => None,
    }
}

/// Returns a write to another key that came soon after `update` and survived.
fn survivor_after<'h>(history: &'h History, update: &Operation) -> Option<&'h Operation> {
    let has_survived = |write: &&Operation| {
        let last_read = history
            .operations
            .iter()
            .rfind(|read| read.is_final() && read.op.key() == write.op.key());
        last_read
            .and_then(current_value)
            .is_some_and(|value| write.op.written_value() == Some(Some(value)))
    };

    let soon = history.operations.iter().filter(|write| is_soon_after(update, write));
    soon.filter(|write| is_acknowledged(write) && write.op.key() != update.op.key())
        .find(has_survived)
}

/// Returns whether `second` closely follows `first`. Both must be at the same node, because in a split brain the
/// other side's writes survive.
fn is_soon_after(first: &Operation, second: &Operation) -> bool {
    first.node == second.node
        && precedes(first, second)
        && second.invoked.at <= first.invoked.at + SOON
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
            find(&history("register", &lines), &[OperationId(2)]).is_some()
        };

        assert!(is_repeated("n1", 9));
        assert!(!is_repeated("n1", 8));
        assert!(!is_repeated("n2", 9));
    }

    #[test]
    fn the_undone_updates_may_have_different_keys() {
        let lines = "c1 n1 1-2 write z=5
            c1 n1 10-20 write x=1
            c1 n1 30-40 write x=2
            c1 n1 50-60 write y=9
            c1 n1 70-80 write z=6
            c1 n1 82-84 write w=7
            c1 n1 90-100 final read x=1
            c1 n1 110-120 final read y=9
            c1 n1 130-140 final read z=5
            c1 n1 150-160 final read w=7";
        let history = history("register", lines);

        assert!(find(&history, &[OperationId(2), OperationId(4)]).is_some());
        assert!(find(&history, &[OperationId(2)]).is_none());
    }
}
