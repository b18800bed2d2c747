//! The durability rule for registers that are written by transactions.
//!
//! An acknowledged write is lost if the final value certainly came before it: either that value's
//! writer had ended when the transaction began, or the transaction read that value before writing.
//! For example, if a transaction reads `x=1`, writes `x=2` and commits, but the final read returns
//! `x=1`, the write was lost.

use std::collections::BTreeMap;

use splitbrain_history::operation::{Key, Op, Outcome, Reply, Step, StepReply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement};
use splitbrain_history::{History, Operation};

use super::final_reads::{FinalReads, result_for};
use super::lost_write::NAME;
use super::tally::Tally;
use crate::support::explanation;
use crate::support::findings::{Candidate, Findings, Rank};

/// A transaction's last write to a register. A `None` value is a delete.
struct Write<'h> {
    by: &'h Operation,
    value: Option<Value>,
}

/// The proof that a write is lost.
#[derive(Clone, Copy)]
struct Loss<'h> {
    key: &'h Key,
    read: &'h Operation,
    held: Option<Value>,
    older: Option<&'h Operation>,
}

/// Judges the acknowledged writes to all registers.
pub(crate) fn check(history: &History) -> Judgement {
    let finals = FinalReads::for_durability(history);
    let mut tally = Tally::default();
    let mut findings = Findings::new();

    for (key, writes) in writes_by_key(history) {
        let acknowledged = || writes.iter().filter(|write| write.by.reply().is_some());
        let writers: Vec<_> = acknowledged().map(|write| write.by).collect();
        let Some(&[.., read]) = tally.admit(&writers, finals.reads_of(key.as_str())) else {
            continue;
        };
        let Some(held) = value_read(read, key) else {
            tally.skip(writers.len(), format!("the final read of {key} returned no value"));
            continue;
        };

        let sources: Vec<_> =
            writes.iter().filter(|write| write.value == held).map(|write| write.by).collect();
        if sources.is_empty() && held.is_some() {
            tally.skip(writers.len(), format!("the final value of {key} was never committed"));
            continue;
        }

        let is_unique = held.is_some() && sources.len() == 1;
        let written_by = sources.iter().map(|source| source.ended().unwrap_or(u64::MAX)).max();
        for Write { by, value } in acknowledged() {
            if *value == held {
                tally.observed += 1;
            } else if written_by < Some(by.invoked.seq)
                || is_unique && first_found(by, key) == Some(held)
            {
                tally.lost += 1;
                let loss = Loss { key, read, held, older: sources.last().copied() };
                findings.add(AnomalyKind::LostWrite, by.id, Rank::operations(3), loss);
            } else {
                tally.superseded += 1;
            }
        }
    }
    tally.judge(NAME, findings, |found| explain(history, found))
}

/// Returns the value that a single read or a read-only transaction found for a register.
fn value_read(read: &Operation, key: &Key) -> Option<Option<Value>> {
    match (read.reply()?, result_for(read, key.as_str())) {
        (Reply::Read(held), _) | (_, Some(StepReply::Read(held))) => Some(*held),
        _ => None,
    }
}

/// Returns the writes that may have committed.
fn writes_by_key(history: &History) -> BTreeMap<&Key, Vec<Write<'_>>> {
    let mut all = BTreeMap::<_, Vec<Write<'_>>>::new();
    for by in history.operations.iter().filter(|by| !matches!(by.outcome, Outcome::Fail(_))) {
        for step in steps(by) {
            let value = match step {
                Step::Write(_, value) => Some(*value),
                Step::Delete(_) => None,
                _ => continue,
            };
            let writes = all.entry(step.key()).or_default();
            writes.pop_if(|earlier| earlier.by.id == by.id);
            writes.push(Write { by, value });
        }
    }
    all
}

/// Returns the value that a transaction found, if its first step on the register was a read.
fn first_found(transaction: &Operation, key: &Key) -> Option<Option<Value>> {
    let Reply::Transacted { results, .. } = transaction.reply()? else { return None };
    match results.get(steps(transaction).iter().position(|step| step.key() == key)?)? {
        StepReply::Read(found) => Some(*found),
        _ => None,
    }
}

fn steps(operation: &Operation) -> &[Step] {
    match (&operation.op, operation.reply()) {
        (Op::Transaction(transaction), Some(Reply::Transacted { succeeded, .. })) => {
            transaction.side(*succeeded)
        }
        (Op::Transaction(transaction), _) => &transaction.then,
        _ => &[],
    }
}

fn explain(history: &History, found: &Candidate<Loss<'_>>) -> Anomaly {
    let Loss { key, read, held, older } = found.proof;
    let sentence = format!(
        "{}; at the end {key} is {}, as it was before this write.",
        explanation::operation(history.operation(found.culprit)),
        explanation::value(held)
    );
    found.anomaly(key, older.into_iter().chain([read]).map(|other| other.id), vec![sentence])
}
