//! The second checker for data types without one order: siblings, and counters without sums.

use std::collections::{BTreeMap, BTreeSet};

use super::{BruteForceResult, OPERATIONS_MAX, ParsedOperation, is_local};
use crate::operation::{Op, Outcome, Reply, Value};

/// The limit on writes of unknown outcome, of which every subset is tried.
const UNKNOWN_MAX: usize = 16;

/// Judges the operations on one key, or returns `None` if `header` is of another workload, or
/// if there are only final reads, as in the proof of a divergence.
/// `is_part` says that writes were omitted which had not seen the first one.
pub(super) fn judge(
    header: &str,
    operations: &[ParsedOperation],
    is_part: bool,
) -> Option<Result<BruteForceResult, String>> {
    let header: serde_json::Value = serde_json::from_str(header).ok()?;
    let is_effective = |one: &&ParsedOperation| !matches!(one.outcome, Some(Outcome::Fail(_)));
    let (mut reads, updates): (Vec<_>, Vec<_>) =
        operations.iter().filter(is_effective).partition(|one| one.op.is_read());
    reads.retain(|read| read.reply().is_some());
    if operations.len() > 1 && operations.iter().all(|one| one.is_final) {
        return None;
    }
    let judged = match header["workload"].as_str()? {
        "siblings" => siblings(&updates, &reads, is_part),
        "counter-without-sums" => counter(&updates, &reads, header["consistency"].as_str()),
        _ => return None,
    };
    if operations.iter().any(|one| one.op.key() != operations[0].op.key()) {
        return Some(Err("undecided: expected operations on one key".to_string()));
    }
    Some(judged.map(|possible| BruteForceResult {
        possible,
        orders_tried: 0,
        operations: operations.len(),
    }))
}

/// Returns the last final local read of each node, or else the last final read.
fn final_state<'o>(reads: &[&'o ParsedOperation]) -> Vec<&'o ParsedOperation> {
    let finals = reads.iter().copied().filter(|read| read.is_final);
    let local = finals.clone().filter(|read| is_local(&read.op));
    let by_node: BTreeMap<_, _> = local.map(|read| (read.node, read)).collect();
    match by_node.is_empty() {
        true => finals.rev().take(1).collect(),
        false => by_node.into_values().collect(),
    }
}

/// Returns whether `first` certainly took effect before `second` began.
fn precedes(first: &ParsedOperation, second: &ParsedOperation) -> bool {
    first.reply().is_some() && first.ended.is_some_and(|ended| ended < second.began)
}

/// Tries every subset of the writes of unknown outcome. Of the writes that took effect, exactly
/// those must remain that none of the others had seen.
fn siblings(
    writes: &[&ParsedOperation],
    reads: &[&ParsedOperation],
    is_part: bool,
) -> Result<bool, String> {
    let values = |read: &ParsedOperation| match read.reply() {
        Some(Reply::Siblings(siblings)) => siblings.values.clone(),
        _ => BTreeSet::new(),
    };
    let parts = |write: &ParsedOperation| match &write.op {
        Op::WriteSiblings { value, seen, .. } => Ok((*value, seen.values.clone())),
        other => Err(format!("undecided: \"{other}\" is not an operation on siblings")),
    };
    let parts: Vec<_> = writes.iter().map(|write| parts(write)).collect::<Result<_, _>>()?;
    let all = || 0..writes.len();
    let is_written = |value: &Value, read: &ParsedOperation| {
        all().any(|index| parts[index].0 == *value && !precedes(read, writes[index]))
    };
    if !reads.iter().all(|read| values(read).iter().all(|value| is_written(value, read))) {
        return Ok(false);
    }
    let finals: Vec<BTreeSet<Value>> = final_state(reads).into_iter().map(values).collect();
    let unknown: Vec<usize> = all().filter(|index| writes[*index].reply().is_none()).collect();
    if unknown.len() > UNKNOWN_MAX {
        return Err(format!("undecided: more than {UNKNOWN_MAX} writes of unknown outcome"));
    }
    let explains_final_state = |subset: u32| {
        let bit = |index: usize| unknown.iter().position(|other| *other == index);
        let took_effect = |index: usize| bit(index).is_none_or(|bit| subset & (1 << bit) != 0);
        all().all(|index| {
            let value = &parts[index].0;
            let is_seen = all().any(|other| took_effect(other) && parts[other].1.contains(value));
            let may_be_seen = is_part && index > 0 && bit(index).is_none();
            match took_effect(index) && !is_seen {
                true => may_be_seen || finals.iter().any(|held| held.contains(value)),
                // A write that was seen has taken effect.
                false if is_seen && !took_effect(index) => false,
                false => !finals.iter().all(|held| held.contains(value)),
            }
        })
    };
    Ok(finals.is_empty() || (0..1 << unknown.len()).any(explains_final_state))
}

/// Counts the adds of one before each read and between each two. `adds` must be all of the counter.
fn counter(
    adds: &[&ParsedOperation],
    reads: &[&ParsedOperation],
    level: Option<&str>,
) -> Result<bool, String> {
    if reads.len() > OPERATIONS_MAX
        || adds.iter().any(|add| !matches!(add.op, Op::Add { by: 1, .. }))
    {
        return Err(format!("undecided: expected adds of 1 and at most {OPERATIONS_MAX} reads"));
    }
    let total = |read: &ParsedOperation| match read.reply() {
        Some(Reply::Read(Some(total))) => i128::from(total.0),
        _ => 0,
    };
    let count = |is_counted: &dyn Fn(&ParsedOperation) -> bool| {
        adds.iter().filter(|add| is_counted(add)).count() as i128
    };
    let is_sent =
        |read: &&ParsedOperation| (0..=count(&|add| !precedes(read, add))).contains(&total(read));
    let greatest = final_state(reads).into_iter().map(total).max();
    let is_eventual = reads.iter().all(is_sent)
        && greatest.is_none_or(|greatest| greatest >= count(&|add| add.reply().is_some()));
    let ordered = || reads.iter().filter(|read| !is_local(&read.op));
    let is_regular = ordered().all(|read| total(read) >= count(&|add| precedes(add, read)));
    let fits = |one: &ParsedOperation, other: &ParsedOperation| {
        let grown = total(other) - total(one);
        grown <= count(&|add| !precedes(add, one) && !precedes(other, add))
            && (!precedes(one, other)
                || grown >= count(&|add| precedes(one, add) && precedes(add, other)))
    };
    let is_linearizable = ordered().all(|one| ordered().all(|other| fits(one, other)));
    // The conflict rule after `=` does not concern counters.
    Ok(match level.and_then(|level| level.split('=').next()) {
        Some("eventual") => is_eventual,
        Some("regular") => is_eventual && is_regular,
        _ => is_eventual && is_regular && is_linearizable,
    })
}
