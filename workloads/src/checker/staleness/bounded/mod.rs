//! Reads that may be old: by a bound, or by any time as long as all see the writes in one order.
//!
//! It needs no new algorithm: a read that may look back by T is one that may have begun T earlier (W.
//! Golab, X. Li and M. Shah, "Analyzing consistency properties for fun and profit", PODC 2011). So the
//! history is judged by `linearizable` with the beginnings of its reads moved. Writes and compare-and-sets
//! stay where they are. [`crate::checker::consistency`] calls it for the levels `bounded-staleness` and
//! `consistent-prefix`, and the workload `bounded-reads`, whose reads say themselves how old they may be
//! ([`check_bounds`]).

use std::time::Duration;

use crate::checker::{linearizable, unjudged};
use crate::history::Kind;
use crate::history::{History, Micros, Operation, OperationId, Operations};
use crate::operation::{Consistency, Op};
use crate::verdict::{AnomalyKind, Judgement, Verdict};

fn span(time: Micros) -> String {
    format!("{:?}", Duration::from_micros(time.0))
}

/// The name of [`check_bounds`] in judgements.
const BOUNDS: &str = "bounded-staleness";

/// Judges reads by the bounds that they asked for, each by its own. All other reads must be the
/// newest.
pub fn check_bounds(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(BOUNDS, history) {
        return unknown;
    }
    let asked = |operation: &Operation| match operation.op {
        Op::Read { consistency: Consistency::Bounded(ms), .. } => {
            Back::By(Micros(u64::from(ms) * 1000))
        }
        _ => Back::Nowhere,
    };
    let mut judgement = order_of_moved(BOUNDS, moved(history, asked));
    if judgement.verdict == Verdict::Pass {
        judgement.summary = "no read is older than its bound".to_string();
    }
    for anomaly in &mut judgement.anomalies {
        if matches!(anomaly.kind, AnomalyKind::StaleRead | AnomalyKind::FlipFlop) {
            let what = "Even if reads can be as old as their bounds allow, no order explains these \
                        operations.";
            anomaly.explanation.push(what.to_string());
        }
    }
    judgement
}

/// Judges a history whose reads were moved, in the words of the one that it was.
fn order_of_moved(name: &str, (moved, ids): (History, Vec<OperationId>)) -> Judgement {
    let mut judgement = order(&moved);
    judgement.checker = name.to_string();
    let was = |id: &mut OperationId| *id = ids[id.0 as usize];
    for culprits in judgement.culprits.values_mut() {
        culprits.iter_mut().for_each(was);
        culprits.sort_unstable();
    }
    for anomaly in &mut judgement.anomalies {
        was(&mut anomaly.culprit);
        anomaly.operations.iter_mut().chain(&mut anomaly.swaps).for_each(was);
        anomaly.operations.sort_unstable();
    }
    judgement
}

/// Judges with reads that may be so old, or of any age.
pub(crate) fn check(name: &str, history: &History, bound: Option<Micros>) -> Judgement {
    let mut judgement = order_of_moved(name, moved(history, all_reads(bound)));
    let Some(bound) = bound else {
        if judgement.verdict == Verdict::Pass {
            judgement.summary = "each read saw a beginning of one order of all writes".to_string();
        }
        return judgement;
    };
    match judgement.verdict {
        Verdict::Pass => judgement.summary = format!("no read is older than {}", span(bound)),
        Verdict::Unknown => {}
        Verdict::Fail => {
            for anomaly in &mut judgement.anomalies {
                if matches!(anomaly.kind, AnomalyKind::StaleRead | AnomalyKind::FlipFlop) {
                    let what = format!(
                        "Even if reads can be {} old, no order explains these operations.",
                        span(bound)
                    );
                    anomaly.explanation.push(what);
                }
            }
            if let Some(least) = least(history, bound) {
                judgement.counts.insert("holds-from-ms".to_string(), least.0.div_ceil(1000));
            }
        }
    }
    judgement
}

fn order(history: &History) -> Judgement {
    match history.header.kind == Kind::Set {
        true => linearizable::check_set(history),
        false => linearizable::check_registers(history),
    }
}

/// The smallest bound that holds, to the millisecond, of a history that one does not; `None` if
/// none does, or if the time limit is over.
fn least(history: &History, too_small: Micros) -> Option<Micros> {
    let holds = |bound| order(&moved(history, all_reads(bound)).0).verdict == Verdict::Pass;
    if !holds(None) {
        return None;
    }
    let ends = history.operations.iter().map(|it| it.completed.unwrap_or(it.invoked).at.0);
    let (mut low, mut high) = (too_small.0, ends.max().unwrap_or(0).max(too_small.0 + 1));
    while high - low > 1000 {
        if crate::checker::search::is_time_over() {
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

/// How far an operation may look back.
#[derive(Clone, Copy)]
enum Back {
    Nowhere,
    By(Micros),
    ToTheBeginning,
}

/// Every read by the same bound, if any.
fn all_reads(bound: Option<Micros>) -> impl Fn(&Operation) -> Back {
    move |operation| match operation.op {
        Op::Read { .. } | Op::List { .. } => bound.map_or(Back::ToTheBeginning, Back::By),
        _ => Back::Nowhere,
    }
}

/// The history with each read that was answered begun so much earlier as it may look back. Its operations are by order of invocation again, as checkers need them, and beside
/// it stands which operation each of them was. Times stay, so that what is said of it is true.
fn moved(history: &History, back: impl Fn(&Operation) -> Back) -> (History, Vec<OperationId>) {
    let mut events: Vec<(u64, Micros)> = Vec::with_capacity(2 * history.operations.len());
    for operation in &history.operations {
        events.push((operation.invoked.seq, operation.invoked.at));
        events.extend(operation.completed.map(|stamp| (stamp.seq, stamp.at)));
    }
    events.sort_unstable();
    // Clocks order nothing, so a time before the one before is as good as that.
    let mut last = Micros(0);
    for (_, at) in &mut events {
        last = last.max(*at);
        *at = last;
    }
    // The place of an event, or just before the first event that a read may lag behind.
    let begin = |operation: &Operation| {
        let own = operation.invoked.seq;
        let bound = match back(operation) {
            _ if operation.reply().is_none() => return (own, true),
            Back::Nowhere => return (own, true),
            Back::By(bound) => Some(bound),
            Back::ToTheBeginning => None,
        };
        let index = events.partition_point(|event| event.0 < own);
        let since = bound.and_then(|bound| events[index].1.0.checked_sub(bound.0));
        let Some(since) = since else { return (0, false) };
        let first = events.partition_point(|event| event.1.0 < since);
        (events[first.min(index)].0, false)
    };
    // Beginnings and ends by their new places.
    let mut places: Vec<((u64, bool), usize, bool)> = Vec::with_capacity(events.len());
    for (index, operation) in history.operations.iter().enumerate() {
        places.push((begin(operation), index, false));
        places.extend(operation.completed.map(|stamp| ((stamp.seq, true), index, true)));
    }
    places.sort_unstable();
    let (mut operations, mut ids) = (Vec::with_capacity(history.operations.len()), Vec::new());
    let mut number = vec![0; history.operations.len()];
    for (seq, (_, index, is_end)) in (0..).zip(places) {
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
