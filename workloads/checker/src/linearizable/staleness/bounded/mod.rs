//! Checks bounded staleness, where reads may be stale by up to a given time, and consistent prefix,
//! where there is no time limit.
//!
//! A read that may be stale by T is equivalent to a read that began T earlier (W. Golab, X. Li and
//! M. Shah, "Analyzing consistency properties for fun and profit", PODC 2011). So we backdate the
//! reads' invocations, and then check linearizability.
//!
//! For example, with a 500 ms bound, a read that began at 2 s is treated as beginning at 1.5 s. It
//! may miss a write that was acknowledged at 1.8 s, but not one acknowledged at 1.2 s.

use std::time::Duration;

use splitbrain_history::operation::{Consistency, Op};
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Kind, Micros, Operation, OperationId, Operations};

use crate::linearizable;
use crate::search::Budget;
use crate::support::findings::restore_ids;
use crate::support::unjudged;

fn format_bound(time: Micros) -> String {
    format!("{:?}", Duration::from_micros(time.0))
}

const NAME: &str = "bounded-staleness";

/// Judges each read by the bound that it requested. Reads without a bound must be linearizable.
pub fn check_bounds(history: &History, budget: Budget<'_>) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }

    let mut judgement = judge_backdated(NAME, backdate_reads(history, requested_lookback), budget);
    if judgement.verdict == Verdict::Pass {
        judgement.summary = "no read is older than its bound".to_string();
    }

    let sentence =
        "Even if reads can be as old as their bounds allow, no order explains these operations.";
    annotate_stale_reads(&mut judgement, sentence);
    judgement
}

/// Adds a sentence to the explanation of each anomaly that a larger bound might allow.
fn annotate_stale_reads(judgement: &mut Judgement, sentence: &str) {
    for anomaly in &mut judgement.anomalies {
        if matches!(anomaly.kind, AnomalyKind::StaleRead | AnomalyKind::FlipFlop) {
            anomaly.explanation.push(sentence.to_string());
        }
    }
}

/// Judges a backdated history, but reports the original history's operation IDs.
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

/// Judges a history in which all reads may be stale by `bound`, or by any amount if it is `None`.
pub(crate) fn check(
    name: &str,
    history: &History,
    bound: Option<Micros>,
    budget: Budget<'_>,
) -> Judgement {
    // A read that may be stale is like a linearizable read that was invoked that much earlier.
    let mut judgement = judge_backdated(name, backdate_reads(history, all_reads(bound)), budget);
    let Some(bound) = bound else {
        if judgement.verdict == Verdict::Pass {
            judgement.summary = "each read saw a prefix of one order of all writes".to_string();
        }
        return judgement;
    };

    match judgement.verdict {
        Verdict::Pass => {
            judgement.summary = format!("no read is older than {}", format_bound(bound))
        }
        Verdict::Unknown => {}
        Verdict::Fail => {
            let sentence = format!(
                "Even if reads can be {} old, no order explains these operations.",
                format_bound(bound)
            );
            annotate_stale_reads(&mut judgement, &sentence);

            // Also report the smallest bound with which the history would pass, in milliseconds.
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

/// Uses binary search to find the smallest staleness bound above `too_small` at which the history
/// passes, to the millisecond. Returns `None` if there is none, or if time runs out.
fn smallest_bound(history: &History, too_small: Micros, budget: Budget<'_>) -> Option<Micros> {
    let holds = |bound| {
        let (backdated, _) = backdate_reads(history, all_reads(bound));
        check_linearizable(&backdated, budget).verdict == Verdict::Pass
    };
    if !holds(None) {
        return None;
    }

    // A bound as long as the whole history is the same as no bound.
    let ends = history
        .operations
        .iter()
        .map(|operation| operation.completed.unwrap_or(operation.invoked).at.0);
    let mut low = too_small.0;
    let mut high = ends.max().unwrap_or(0).max(low + 1);

    let one_millisecond = 1000;
    while high - low > one_millisecond {
        if budget.is_time_over() {
            return None;
        }
        let middle = low + (high - low) / 2;
        if holds(Some(Micros(middle))) {
            high = middle;
        } else {
            low = middle;
        }
    }
    Some(Micros(high))
}

/// How stale an operation may be.
#[derive(Clone, Copy)]
enum Lookback {
    None,
    By(Micros),
    Unbounded,
}

/// Allows a read the staleness that it requested.
fn requested_lookback(operation: &Operation) -> Lookback {
    match operation.op {
        Op::Read { consistency: Consistency::Bounded(ms), .. } => {
            Lookback::By(Micros(u64::from(ms) * 1000))
        }
        _ => Lookback::None,
    }
}

/// Allows every read the same staleness.
fn all_reads(bound: Option<Micros>) -> impl Fn(&Operation) -> Lookback {
    move |operation| match operation.op {
        Op::Read { .. } | Op::List { .. } => bound.map_or(Lookback::Unbounded, Lookback::By),
        _ => Lookback::None,
    }
}

/// Moves each successful read's invocation back by its allowed staleness. Returns the history,
/// re-sorted into invocation order, and each operation's original ID. Only the sequence numbers
/// change, so explanations show the true clock times.
fn backdate_reads(
    history: &History,
    lookback: impl Fn(&Operation) -> Lookback,
) -> (History, Vec<OperationId>) {
    let timeline = Timeline::new(history);
    let mut events: Vec<MovedEvent> = Vec::with_capacity(2 * history.operations.len());
    for (index, operation) in history.operations.iter().enumerate() {
        let allowed =
            if operation.reply().is_some() { lookback(operation) } else { Lookback::None };
        let position = timeline.backdate(operation.invoked.seq, allowed);
        events.push(MovedEvent { position, index, is_completion: false });

        if let Some(completed) = operation.completed {
            let position = Position::at(completed.seq);
            events.push(MovedEvent { position, index, is_completion: true });
        }
    }

    events.sort_unstable();
    renumber(history, &events)
}

/// A position in the original event order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    seq: u64,
    /// Whether this is exactly at event `seq`, rather than just before it.
    is_exact: bool,
}

impl Position {
    fn at(seq: u64) -> Position {
        Position { seq, is_exact: true }
    }

    fn before(seq: u64) -> Position {
        Position { seq, is_exact: false }
    }
}

/// An invocation or completion at its new position.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct MovedEvent {
    position: Position,
    /// The operation's index in the original history.
    index: usize,
    is_completion: bool,
}

/// Every event's sequence number and clock time, in event order.
struct Timeline(Vec<(u64, Micros)>);

impl Timeline {
    fn new(history: &History) -> Timeline {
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
        Timeline(events)
    }

    /// Returns the position that `lookback` moves the event with sequence number `own` to.
    fn backdate(&self, own: u64, lookback: Lookback) -> Position {
        let bound = match lookback {
            Lookback::None => return Position::at(own),
            Lookback::By(bound) => bound,
            Lookback::Unbounded => return Position::before(0),
        };

        let events = &self.0;
        let index = events.partition_point(|(seq, _)| *seq < own);
        let (_, invoked) = events[index];
        let Some(since) = invoked.0.checked_sub(bound.0) else { return Position::before(0) };

        let first = events.partition_point(|(_, at)| at.0 < since);
        let (seq, _) = events[first.min(index)];
        Position::before(seq)
    }
}

/// Rebuilds the history with its events in the order given by `events`. Also returns each
/// operation's original ID.
fn renumber(history: &History, events: &[MovedEvent]) -> (History, Vec<OperationId>) {
    let mut operations: Vec<Operation> = Vec::with_capacity(history.operations.len());
    let mut original_ids = Vec::new();
    let mut new_index: Vec<usize> = vec![0; history.operations.len()];

    for (seq, event) in (0..).zip(events) {
        if event.is_completion {
            if let Some(completed) = &mut operations[new_index[event.index]].completed {
                completed.seq = seq;
            }
            continue;
        }

        let mut operation = history.operations[event.index].clone();
        original_ids.push(operation.id);
        new_index[event.index] = operations.len();
        operation.id = OperationId(operations.len() as u32);
        operation.invoked.seq = seq;
        operations.push(operation);
    }

    let header = history.header.clone();
    let operations = Operations::in_order(operations);
    (History { header, operations, complete: history.complete }, original_ids)
}

#[cfg(test)]
pub(crate) mod tests;
