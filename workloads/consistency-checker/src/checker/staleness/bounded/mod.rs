//! Bounded staleness and consistent prefix: reads may be stale by a given time, or by any time.
//!
//! A read that may be stale by T is equivalent to a read that began T earlier (W. Golab, X. Li and
//! M. Shah, "Analyzing consistency properties for fun and profit", PODC 2011). So this checker
//! backdates the invocations of reads, and then checks linearizability.

use std::time::Duration;

use crate::checker::search::Budget;
use crate::checker::support::findings::restore_ids;
use crate::checker::{linearizable, unjudged};
use crate::history::{History, Kind, Micros, Operation, OperationId, Operations};
use crate::operation::{Consistency, Op};
use crate::verdict::{AnomalyKind, Judgement, Verdict};

fn format_bound(time: Micros) -> String {
    format!("{:?}", Duration::from_micros(time.0))
}

const NAME: &str = "bounded-staleness";

/// Judges each read by the bound that it requested. Reads without a bound must be linearizable.
pub fn check_bounds(history: &History, budget: Budget<'_>) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let requested = |operation: &Operation| match operation.op {
        Op::Read { consistency: Consistency::Bounded(ms), .. } => {
            Lookback::By(Micros(u64::from(ms) * 1000))
        }
        _ => Lookback::None,
    };
    let mut judgement = judge_backdated(NAME, backdate_reads(history, requested), budget);
    if judgement.verdict == Verdict::Pass {
        judgement.summary = "no read is older than its bound".to_string();
    }
    for anomaly in &mut judgement.anomalies {
        if matches!(anomaly.kind, AnomalyKind::StaleRead | AnomalyKind::FlipFlop) {
            let sentence = "Even if reads can be as old as their bounds allow, no order explains these \
                        operations.";
            anomaly.explanation.push(sentence.to_string());
        }
    }
    judgement
}

/// Judges a backdated history, and reports the operation IDs of the original one.
fn judge_backdated(
    name: &str,
    (backdated, ids): (History, Vec<OperationId>),
    budget: Budget<'_>,
) -> Judgement {
    Judgement {
        checker: name.to_string(),
        ..restore_ids(check_linearizable(&backdated, budget), &ids)
    }
}

/// Judges a history in which all reads may be stale by `bound`, or by any time if it is `None`.
pub(crate) fn check(
    name: &str,
    history: &History,
    bound: Option<Micros>,
    budget: Budget<'_>,
) -> Judgement {
    let mut judgement = judge_backdated(name, backdate_reads(history, all_reads(bound)), budget);
    let Some(bound) = bound else {
        if judgement.verdict == Verdict::Pass {
            judgement.summary = "each read saw a beginning of one order of all writes".to_string();
        }
        return judgement;
    };
    match judgement.verdict {
        Verdict::Pass => {
            judgement.summary = format!("no read is older than {}", format_bound(bound))
        }
        Verdict::Unknown => {}
        Verdict::Fail => {
            for anomaly in &mut judgement.anomalies {
                if matches!(anomaly.kind, AnomalyKind::StaleRead | AnomalyKind::FlipFlop) {
                    let sentence = format!(
                        "Even if reads can be {} old, no order explains these operations.",
                        format_bound(bound)
                    );
                    anomaly.explanation.push(sentence);
                }
            }
            if let Some(smallest) = smallest_bound(history, bound, budget) {
                judgement.counts.insert("holds-from-ms".to_string(), smallest.0.div_ceil(1000));
            }
        }
    }
    judgement
}

fn check_linearizable(history: &History, budget: Budget<'_>) -> Judgement {
    if history.header.kind == Kind::Set {
        linearizable::check_set(history)
    } else {
        linearizable::check_registers(history, budget)
    }
}

/// Bisects for the smallest bound that holds, to the millisecond. Returns `None` if none holds or
/// the time limit has passed.
fn smallest_bound(history: &History, too_small: Micros, budget: Budget<'_>) -> Option<Micros> {
    let holds = |bound| {
        check_linearizable(&backdate_reads(history, all_reads(bound)).0, budget).verdict
            == Verdict::Pass
    };
    if !holds(None) {
        return None;
    }
    let ends = history
        .operations
        .iter()
        .map(|operation| operation.completed.unwrap_or(operation.invoked).at.0);
    let (mut low, mut high) = (too_small.0, ends.max().unwrap_or(0).max(too_small.0 + 1));
    while high - low > 1000 {
        if budget.is_time_over() {
            return None;
        }
        let middle = low + (high - low) / 2;
        match holds(Some(Micros(middle))) {
            true => high = middle,
            false => low = middle,
        }
    }
    Some(Micros(high))
}

/// The staleness that an operation is allowed.
#[derive(Clone, Copy)]
enum Lookback {
    None,
    By(Micros),
    Unbounded,
}

/// Allows every read the same staleness.
fn all_reads(bound: Option<Micros>) -> impl Fn(&Operation) -> Lookback {
    move |operation| match operation.op {
        Op::Read { .. } | Op::List { .. } => bound.map_or(Lookback::Unbounded, Lookback::By),
        _ => Lookback::None,
    }
}

/// Moves the invocation of each answered read back by its allowed staleness. Returns the history,
/// again in order of invocation, and the original ID of each operation. Only sequence numbers
/// change, so explanations show the true clock times.
fn backdate_reads(
    history: &History,
    lookback: impl Fn(&Operation) -> Lookback,
) -> (History, Vec<OperationId>) {
    let mut events: Vec<(u64, Micros)> = Vec::with_capacity(2 * history.operations.len());
    for operation in &history.operations {
        events.push((operation.invoked.seq, operation.invoked.at));
        events.extend(operation.completed.map(|stamp| (stamp.seq, stamp.at)));
    }
    events.sort_unstable();
    // Make the clock times monotonic.
    let mut last = Micros(0);
    for (_, at) in &mut events {
        last = last.max(*at);
        *at = last;
    }
    // The sort key of an invocation: `(seq, true)` is an event, and `(seq, false)` is just before
    // it.
    let begin = |operation: &Operation| {
        let own = operation.invoked.seq;
        let bound = match lookback(operation) {
            _ if operation.reply().is_none() => return (own, true),
            Lookback::None => return (own, true),
            Lookback::By(bound) => Some(bound),
            Lookback::Unbounded => None,
        };
        let index = events.partition_point(|event| event.0 < own);
        let since = bound.and_then(|bound| events[index].1.0.checked_sub(bound.0));
        let Some(since) = since else { return (0, false) };
        let first = events.partition_point(|event| event.1.0 < since);
        (events[first.min(index)].0, false)
    };
    // Invocations and completions in their new order.
    let mut reordered: Vec<((u64, bool), usize, bool)> = Vec::with_capacity(events.len());
    for (index, operation) in history.operations.iter().enumerate() {
        reordered.push((begin(operation), index, false));
        reordered.extend(operation.completed.map(|stamp| ((stamp.seq, true), index, true)));
    }
    reordered.sort_unstable();
    let (mut operations, mut ids) = (Vec::with_capacity(history.operations.len()), Vec::new());
    let mut number = vec![0; history.operations.len()];
    for (seq, (_, index, is_end)) in (0..).zip(reordered) {
        if is_end {
            let operation: &mut Operation = &mut operations[number[index]];
            if let Some(completed) = &mut operation.completed {
                completed.seq = seq;
            }
            continue;
        }
        let mut operation = history.operations[index].clone();
        number[index] = operations.len();
        operation.invoked.seq = seq;
        ids.push(std::mem::replace(&mut operation.id, OperationId(operations.len() as u32)));
        operations.push(operation);
    }
    let header = history.header.clone();
    let operations = Operations::in_order(operations);
    (History { header, operations, complete: history.complete }, ids)
}

#[cfg(test)]
pub(in crate::checker) mod tests;
