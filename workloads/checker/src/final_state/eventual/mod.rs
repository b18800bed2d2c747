//! Checks the levels `eventual` and `regular`, for stores whose nodes accept writes independently.
//!
//! | judgement | `eventual` | `regular` |
//! |---|---|---|
//! | `values`, `regular` | every value that is read was written | also: no read misses a write that was acknowledged before it began |
//! | `lost-write` | the conflict rule justifies the final state | the same |
//! | `agreement` | all replicas hold the same data | the same, if the target has local reads |
//!
//! For example, suppose n1 acknowledges `x=1` and then `x=2`. A later read of `x=1` is fine under
//! `eventual`, but stale under `regular`. If all replicas end with `x=1`, both levels report a lost
//! write.
//!
//! [`registers`] judges single values, and [`collections`] judges grow-only sets and lists, in
//! which writes never conflict. Both take O(n log n) time. The level comes from the history's
//! header.

mod collections;
mod discarded;
pub(crate) mod excerpt;
mod overwrites;
mod possible;
mod registers;
mod successors;
#[cfg(test)]
mod tests;

use splitbrain_history::level::{self, Conflicts, Level};
use splitbrain_history::names::counted;
use splitbrain_history::operation::{Op, Outcome, Reply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Kind, Operation};

use super::lost_write;
use crate::final_state::unlisted::check_with_lookups;
use crate::listings::is_lookup;
use crate::support::findings::{Candidate, Findings, Rank};
use crate::support::{explanation, unjudged};

/// The judgement name for reads under `eventual`.
pub(crate) const VALUES: &str = "values";

/// The judgement name for reads under `regular`.
pub(crate) const REGULAR: &str = "regular";

/// Checks that every value that was read had been written.
pub fn check_values(history: &History) -> Judgement {
    check_reads(VALUES, history, None)
}

/// Like [`check_values`], and also checks that no read is stale. Local reads may be stale.
pub fn check_regular(history: &History) -> Judgement {
    check_reads(REGULAR, history, Some(conflict_rule(history)))
}

/// Checks that no acknowledged write is missing from all replicas, unless the conflict rule allows it.
pub fn check_writes(history: &History) -> Judgement {
    match data_type(lost_write::NAME, history) {
        Ok(DataType::Registers) => registers::check_writes(history, Some(conflict_rule(history))),
        Ok(DataType::Collections) => {
            check_with_lookups(history).unwrap_or_else(|| collections::check_writes(history))
        }
        Err(unknown) => *unknown,
    }
}

/// Checks the final state of registers with deletes, in a store that has a single write order.
/// Ignores operations that are not on registers.
pub(crate) fn check_ordered_writes(history: &History) -> Judgement {
    registers::check_writes(history, None)
}

/// Judges the reads. If they must be up to date, `regular` holds the conflict rule.
fn check_reads(name: &str, history: &History, regular: Option<Conflicts>) -> Judgement {
    let mut findings = Findings::new();
    let reads = match data_type(name, history) {
        Ok(DataType::Registers) => registers::check_reads(history, regular, &mut findings),
        Ok(DataType::Collections) => {
            collections::check_reads(history, regular.is_some(), &mut findings)
        }
        Err(unknown) => return *unknown,
    };

    let stale_swap = regular.and_then(|rule| registers::find_read_of_stale_swap(history, rule));
    let doubt = history.header.no_pass_reason.clone().or_else(|| {
        let saw = explanation::saw(stale_swap?);
        Some(format!("{saw}, which only a compare-and-set from an overwritten value explains"))
    });

    let (verdict, summary) = match (doubt, counted(reads, "read")) {
        (Some(why), _) => (Verdict::Unknown, why),
        _ if reads == 0 => (Verdict::Unknown, "no read got a response".to_string()),
        (_, reads) if regular.is_some() => {
            (Verdict::Pass, format!("{reads} missed no previously acknowledged write"))
        }
        (_, reads) => (Verdict::Pass, format!("{reads} returned only values that were written")),
    };

    let explain = |found: &Candidate<WrongRead<'_>>| explain_read(history, found);
    findings.judge(name, verdict, summary, explain).with_counts(&[("reads", reads)])
}

fn conflict_rule(history: &History) -> Conflicts {
    let level = history.header.consistency.and_then(Level::conflicts);
    level.or(level::EVENTUAL.level().conflicts()).expect("eventual has a conflict rule")
}

enum DataType {
    Registers,
    Collections,
}

/// Returns the history's data type, or an undecided judgement if it cannot be judged.
fn data_type(name: &str, history: &History) -> Result<DataType, Box<Judgement>> {
    if let Some(unknown) = unjudged(name, history) {
        return Err(Box::new(unknown));
    }
    let undecided = |why: String| Box::new(Judgement::unknown(name, why));

    let kind = &history.header.kind;
    let mut judged = history.operations.iter().filter(|operation| !is_lookup(history, operation));
    if let Some(other) = judged.find(|operation| !fits(kind, &operation.op)) {
        return Err(undecided(format!("this level is not defined for \"{}\"", other.op)));
    }
    if !matches!(kind, Kind::Set | Kind::Append) {
        return Ok(DataType::Registers);
    }
    if !collections::has_unique_elements(history) {
        let why = "an element was added twice, so its adds cannot be told apart";
        return Err(undecided(why.to_string()));
    }
    Ok(DataType::Collections)
}

/// Returns whether these levels are defined for an operation in a history of this kind.
fn fits(kind: &Kind, op: &Op) -> bool {
    match kind {
        Kind::Set => matches!(op, Op::Write { .. } | Op::List { .. }),
        Kind::Append => matches!(op, Op::Append { .. } | Op::ReadList { .. }),
        _ => matches!(
            op,
            Op::Read { .. } | Op::Write { .. } | Op::CompareAndSet { .. } | Op::Delete { .. }
        ),
    }
}

/// Returns the value that an operation tried to write or add; `Some(None)` for a delete.
fn written(operation: &Operation) -> Option<Option<Value>> {
    operation.op.written_value()
}

/// Returns the value that a compare-and-set needs to find. Returns `None` if it expects an absent
/// key, because every key starts out absent.
fn expected(operation: &Operation) -> Option<Value> {
    match operation.op {
        Op::CompareAndSet { expect, .. } => expect,
        _ => None,
    }
}

/// Returns the register value that an operation returned; `Some(None)` if the register was absent.
fn observed(operation: &Operation) -> Option<Option<Value>> {
    match operation.reply()? {
        Reply::Read(value) | Reply::Compared { observed: value, .. } => Some(*value),
        _ => None,
    }
}

/// Returns whether a write certainly had no effect.
fn is_rejected(write: &Operation) -> bool {
    matches!(write.outcome, Outcome::Fail(_) | Outcome::Ok(Reply::Compared { swapped: false, .. }))
}

fn is_acknowledged(write: &Operation) -> bool {
    written(write).is_some() && write.reply().is_some() && !is_rejected(write)
}

/// The proof that a read is wrong.
#[derive(Clone, Copy)]
enum WrongRead<'h> {
    /// No write of this value can have taken effect before the read ended.
    Unwritten(Option<Value>, Option<&'h Operation>),
    /// The value was only sent by this compare-and-set (or others like it), whose expected value
    /// cannot have existed before the read ended.
    ImpossibleSwap(&'h Operation),
    /// The read returned an element twice.
    Duplicate(&'h Operation),
    /// The read is missing this add's element.
    Missed(&'h Operation),
    /// The read returned a value that had been overwritten.
    Stale(overwrites::Overwrite<'h>),
    /// A compare-and-set's result contradicts the value that it returned.
    Comparison,
}

/// Records that `read` returned a value that no write explains. `write` is a write of that value
/// that was rejected or came too late, if there is one.
fn add_unwritten<'h>(
    findings: &mut Findings<WrongRead<'h>>,
    read: &Operation,
    value: Option<Value>,
    write: Option<&'h Operation>,
) {
    let kind = match write {
        None => AnomalyKind::Phantom,
        Some(write) if is_rejected(write) => AnomalyKind::AbortedRead,
        Some(_) => AnomalyKind::FutureRead,
    };
    findings.add(kind, read.id, Rank::operations(2), WrongRead::Unwritten(value, write));
}

/// Turns an incorrect read into an anomaly, with the other operations that prove it and a
/// one-sentence explanation.
fn explain_read(history: &History, found: &Candidate<WrongRead<'_>>) -> Anomaly {
    let read = history.operation(found.culprit);
    let saw = explanation::saw(read);

    let (others, sentence) = match found.proof {
        WrongRead::Unwritten(value, None) => {
            (Vec::new(), format!("{saw}, but no client ever sent {}.", explanation::value(value)))
        }
        // `write` sent the value, but either it was rejected, or it only began after the read
        // ended.
        WrongRead::Unwritten(value, Some(write)) => {
            let value = explanation::value(value);
            let sent = explanation::later(write);
            let when = if is_rejected(write) { "" } else { "only later " };
            (vec![write], format!("{saw}, and so saw {value}, but {when}{sent}."))
        }
        WrongRead::ImpossibleSwap(swap) => {
            let sent = explanation::later(swap);
            let expected = explanation::value(expected(swap));
            let why = format!("no write can have produced {expected} by then");
            (vec![swap], format!("{saw}. Before that, {sent}, but {why}."))
        }
        WrongRead::Duplicate(add) => {
            let added = collections::added(add, read);
            (vec![add], format!("{added}, once; {saw}, with this element twice."))
        }
        WrongRead::Missed(add) => {
            let added = collections::added(add, read);
            (vec![add], format!("{added}; afterwards {saw}, without this element."))
        }
        WrongRead::Stale(overwrite) => {
            (overwrite.operations().collect(), format!("{overwrite}. Afterwards {saw}."))
        }
        // A compare-and-set succeeded even though it saw an unexpected value, or vice versa.
        WrongRead::Comparison => (Vec::new(), format!("{saw}: the response contradicts itself.")),
    };

    let operations = others.iter().map(|other| other.id);
    found.anomaly(&explanation::object_name(read), operations, vec![sentence])
}
