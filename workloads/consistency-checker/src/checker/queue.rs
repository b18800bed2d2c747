//! Linearizability of FIFO queues with unique elements.
//!
//! Each element is enqueued in one interval and dequeued in another, so comparing intervals finds
//! all violations (A. Bouajjani and others, "On Reducing Linearizability to State Reachability",
//! 2015):
//!
//! | violation | anomalies |
//! |---|---|
//! | a dequeue has no enqueue of its own | `phantom`, `future-read`, `duplicate` |
//! | of two elements enqueued in sequence, the later one is dequeued first | `out-of-order` |
//! | a dequeue finds the queue empty, but it held an element throughout | `stale-read` |
//! | an element is neither dequeued nor left at the end | `lost-write` |
//!
//! The final read counts as dequeuing the remaining elements in order.
//!
//! A dequeue of unknown outcome may have removed an element. The checker assigns missing elements
//! to such dequeues, the most urgent element to the earliest dequeue. These dequeues have no end,
//! so no other assignment works if this one does not. If the assignment explains the history, it
//! passes. If even the most generous assumption does not, it fails. Otherwise the general search
//! decides.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::final_state::tally;
use super::search::adapter::{self, SearchResult};
use super::support::explanation;
use super::support::findings::{Candidate, Findings, with_anomalies};
use super::support::time::{ForcedOrder, Interval, LogicalTime, NEVER};
use super::unjudged;
use crate::checker::search::Budget;
use crate::history::{History, Operation, OperationId};
use crate::model::queue::{self as model, Input, Order, Output};
use crate::names::counted;
use crate::operation::{ClientId, Key, Op, Outcome, Reply, Value};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

pub(super) const NAME: &str = "queue";

/// Judges all queues of a history. The general search, within its budget, decides queues with
/// repeated elements or with reads before the end, and those that the comparison of intervals
/// leaves open.
pub fn check(history: &History, budget: Budget<'_>) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let mut queues: BTreeMap<&Key, QueueHistory> = BTreeMap::new();
    for operation in history.operations.iter().filter(|operation| !operation.op.is_local()) {
        let queue = queues.entry(operation.op.key()).or_default();
        if let Err(why) = queue.record(operation) {
            return Judgement::unknown(NAME, why);
        }
    }
    let (mut findings, mut undecided) = (Findings::new(), None);
    let (mut counts, mut searched) = (BTreeMap::new(), Vec::new());
    for (key, queue) in &mut queues {
        for (name, count) in queue.counts() {
            *counts.entry(name.to_string()).or_insert(0) += count;
        }
        if !queue.needs_search() {
            let before = findings.count();
            queue.check(&mut findings);
            if queue.explained || findings.count() > before {
                continue;
            }
        }
        *counts.entry("searched".to_string()).or_insert(0) += 1;
        match adapter::search_key(
            &model::Queue { order: Order::FirstIn },
            history,
            budget,
            key,
            translate,
        ) {
            SearchResult::Linearizable if queue.drained.is_empty() => {}
            SearchResult::Linearizable => {
                undecided = Some(format!(
                    "{key} is undecided: the search does not know the order of what one client took in one \
                     go"
                ));
            }
            SearchResult::Violation(anomaly) => searched.push(anomaly),
            SearchResult::Undecided(overrun) => {
                let why = adapter::gave_up(&overrun);
                let calls = counted(queue.calls as u64, "call");
                undecided = Some(format!("{key} with {calls} is undecided: {why}"));
            }
        }
    }
    let enqueued = counts.get("acknowledged").copied().unwrap_or(0);
    let dequeued = counts.get("dequeued").copied().unwrap_or(0);
    let (verdict, summary) = match (enqueued + dequeued, undecided) {
        (0, _) => (
            Verdict::Unknown,
            "no element was added or taken, so nothing can be checked".to_string(),
        ),
        (_, Some(why)) => (Verdict::Unknown, why),
        (_, None) => {
            let enqueued = counted(enqueued, "enqueue");
            let dequeued = counted(dequeued, "dequeue");
            (Verdict::Pass, format!("one order of {enqueued} and {dequeued} exists"))
        }
    };
    let judgement = findings.judge(NAME, verdict, summary, |found| {
        explain(history, &queues[history.operation(found.culprit).op.key()], found)
    });
    let mut judgement = with_anomalies(judgement, searched);
    judgement.counts = counts;
    tally::count_messages(history, judgement)
}

/// An element, with the intervals of its enqueue and dequeue.
#[derive(Clone, Copy, Debug)]
struct Element {
    time: Interval,
    /// Whether its enqueue was acknowledged.
    acknowledged: bool,
    /// Whether its enqueue certainly failed.
    failed: bool,
    taken: Option<Interval>,
}

/// The operations on one queue.
#[derive(Default)]
struct QueueHistory {
    elements: Vec<Element>,
    by_value: FxHashMap<Value, usize>,
    taken: Vec<(Value, Interval)>,
    /// The elements of each drain in order, and the last dequeue of each client.
    drained: Vec<Vec<(Value, OperationId)>>,
    last_taken: FxHashMap<ClientId, (Value, Interval)>,
    empty: Vec<Interval>,
    /// The dequeues of unknown outcome, in order of invocation.
    unknown: Vec<Interval>,
    final_read: Option<(Interval, Vec<Value>)>,
    /// The last completion of an operation other than a final read.
    last: LogicalTime,
    /// Elements that a dequeue of unknown outcome must have taken, the most urgent first.
    missing: Vec<MissingElement>,
    /// Whether the assignment to dequeues of unknown outcome explains all missing elements and
    /// empty results.
    explained: bool,
    /// The number of operations, and whether an element was enqueued twice or two reads of the
    /// queue differ.
    calls: usize,
    is_irregular: bool,
}

/// An acknowledged element that must have been dequeued, although no dequeue returned it.
#[derive(Clone, Copy, Debug)]
struct MissingElement {
    index: usize,
    /// The element was gone by the end of this operation.
    gone: Interval,
}

#[derive(Clone, Copy, Debug)]
enum QueueViolation {
    /// An element was dequeued, but its enqueue failed or never happened.
    Unwritten {
        value: Value,
        failed: Option<OperationId>,
    },
    /// An element was dequeued before its enqueue began.
    FutureRead {
        by: OperationId,
    },
    Duplicate {
        value: Value,
        first: OperationId,
    },
    /// An element was dequeued after one that was enqueued later.
    Overtaken {
        first: OperationId,
        second: OperationId,
        taken: OperationId,
    },
    /// An element was dequeued, but the earlier one that `by` enqueued never was.
    Skipped {
        by: OperationId,
    },
    /// A dequeue found the queue empty, although it held an element throughout. No dequeue of
    /// unknown outcome began before `earliest`.
    NotEmpty {
        earliest: LogicalTime,
    },
    /// An element was missing when `seen` read the queue, and no dequeue can have removed it.
    Lost {
        seen: OperationId,
    },
    /// More elements are missing than dequeues of unknown outcome can have removed.
    TooManyLost {
        gone: u64,
        unknown: u64,
        seen: OperationId,
    },
}

impl QueueHistory {
    fn record(&mut self, operation: &Operation) -> Result<(), String> {
        let time = Interval::of(operation);
        if time.end != NEVER {
            self.last = self.last.max(if operation.is_final { 0 } else { time.end });
        }
        self.calls += 1;
        match (&operation.op, &operation.outcome) {
            (Op::Enqueue { .. } | Op::Dequeue { .. }, Outcome::Ok(Reply::Missed { .. })) => {}
            (Op::Enqueue { value, .. }, outcome) => {
                if self.by_value.insert(*value, self.elements.len()).is_some() {
                    self.is_irregular = true;
                }
                let failed = matches!(outcome, Outcome::Fail(_));
                let acknowledged = matches!(outcome, Outcome::Ok(_));
                self.elements.push(Element { time, acknowledged, failed, taken: None });
            }
            (Op::Dequeue { .. }, Outcome::Ok(Reply::Dequeued(Some(value)))) => {
                self.taken.push((*value, time));
                // The dequeues of one client overlap only if they are parts of one drain.
                let before = self.last_taken.insert(operation.client, (*value, time));
                if let Some((first, before)) = before.filter(|(_, before)| before.end > time.begin)
                {
                    match self.drained.last_mut() {
                        Some(all) if all.last() == Some(&(first, before.by)) => {
                            all.push((*value, time.by));
                        }
                        _ => self.drained.push(vec![(first, before.by), (*value, time.by)]),
                    }
                }
            }
            (Op::Dequeue { .. }, Outcome::Ok(_)) => self.empty.push(time),
            (Op::Dequeue { .. }, Outcome::Info(_)) => self.unknown.push(time),
            (Op::Dequeue { .. }, Outcome::Fail(_)) => {}
            (Op::ReadQueue { .. }, Outcome::Ok(Reply::Listed(values))) => {
                self.record_read(time, values);
            }
            (Op::ReadQueue { .. }, _) => {}
            (other, _) => return Err(format!("a queue with \"{other}\" is undecided")),
        }
        Ok(())
    }

    /// The audit reads a queue at every node. After all other operations, reads with equal answers are
    /// equivalent to one read from their first invocation to their first completion.
    fn record_read(&mut self, time: Interval, values: &[Value]) {
        match &mut self.final_read {
            Some((earlier, held)) if held == values => {
                if time.end < earlier.end {
                    *earlier = Interval { begin: earlier.begin, ..time };
                }
            }
            other => self.is_irregular |= other.replace((time, values.to_vec())).is_some(),
        }
    }

    /// Returns whether comparing intervals cannot decide this queue.
    fn needs_search(&self) -> bool {
        self.is_irregular
            || self.final_read.as_ref().is_some_and(|(final_read, _)| final_read.begin < self.last)
    }

    fn counts(&self) -> [(&'static str, u64); 4] {
        [
            (
                "acknowledged",
                self.elements.iter().filter(|element| element.acknowledged).count() as u64,
            ),
            ("dequeued", self.taken.len() as u64),
            ("empty", self.empty.len() as u64),
            ("left", self.final_read.as_ref().map_or(0, |final_read| final_read.1.len() as u64)),
        ]
    }

    fn check(&mut self, findings: &mut Findings<QueueViolation>) {
        self.unknown.sort_by_key(|time| time.begin);
        self.match_dequeues(findings);
        self.check_fifo(findings);
        if let Some((time, values)) = &self.final_read {
            self.check_sequence(values.iter().map(|value| (*value, time.by)), findings);
        }
        for drained in &self.drained {
            self.check_sequence(drained.iter().copied(), findings);
        }
        self.find_missing();
        self.report_lost_behind_remaining(findings);
        self.assign_missing(findings);
        // First assume that every missing element left with the earliest dequeue of unknown
        // outcome, which proves violations. Then try the actual assignment, which proves a pass.
        let earliest = self.unknown.first().map_or(NEVER, |time| time.begin);
        let widest = self.false_empties(|_| earliest);
        for (empty, chain) in &widest {
            let kind = match chain.len() {
                1 => AnomalyKind::StaleRead,
                _ => AnomalyKind::NonLinearizable,
            };
            let time = empty.begin.abs_diff(self.elements[chain[0]].time.begin);
            let count = 1 + 2 * chain.len() as u64;
            findings.add(kind, empty.by, (count, time), QueueViolation::NotEmpty { earliest });
        }
        let assigned: FxHashMap<usize, LogicalTime> = self
            .missing
            .iter()
            .zip(&self.unknown)
            .map(|(missing, unknown)| (missing.index, unknown.begin))
            .collect();
        self.explained = self.missing.len() <= self.unknown.len()
            && self
                .false_empties(|index| assigned.get(&index).copied().unwrap_or(NEVER))
                .is_empty();
    }

    /// Matches each dequeue with its element, and reports those that have none.
    fn match_dequeues(&mut self, findings: &mut Findings<QueueViolation>) {
        let mut taken = self.taken.clone();
        taken.sort_by_key(|(_, time)| time.begin);
        if let Some((time, values)) = &self.final_read {
            taken.extend(values.iter().map(|value| (*value, *time)));
        }
        for (value, time) in taken {
            let Some(element) = self.by_value.get(&value).map(|index| &mut self.elements[*index])
            else {
                let proof = QueueViolation::Unwritten { value, failed: None };
                findings.add(AnomalyKind::Phantom, time.by, (1, 0), proof);
                continue;
            };
            if element.failed {
                let proof = QueueViolation::Unwritten { value, failed: Some(element.time.by) };
                findings.add(AnomalyKind::AbortedRead, time.by, (2, 0), proof);
            }
            if time.end < element.time.begin {
                let span = element.time.begin - time.end;
                let proof = QueueViolation::FutureRead { by: element.time.by };
                findings.add(AnomalyKind::FutureRead, time.by, (2, span), proof);
            }
            match element.taken {
                Some(first) => {
                    let proof = QueueViolation::Duplicate { value, first: first.by };
                    let span = time.begin - first.begin;
                    findings.add(AnomalyKind::Duplicate, time.by, (3, span), proof);
                }
                None => {
                    element.taken = Some(time);
                    // The enqueue took effect before the dequeue ended, whenever it was
                    // acknowledged.
                    if time.end > element.time.begin {
                        element.time.end = element.time.end.min(time.end);
                    }
                }
            }
        }
    }

    /// Compares each element with the one that was dequeued last among those enqueued before it.
    fn check_fifo(&self, findings: &mut Findings<QueueViolation>) {
        let is_taken = |index: &usize| self.elements[*index].taken.is_some();
        let mut by_begin: Vec<usize> = (0..self.elements.len()).filter(is_taken).collect();
        let mut by_end = by_begin.clone();
        by_begin.sort_by_key(|index| self.elements[*index].time.begin);
        by_end.sort_by_key(|index| self.elements[*index].time.end);
        let mut earlier = by_end.into_iter().peekable();
        let mut latest: Option<(LogicalTime, usize)> = None;
        for index in by_begin {
            let second = &self.elements[index];
            while let Some(first) =
                earlier.next_if(|first| self.elements[*first].time.end < second.time.begin)
            {
                let taken = self.elements[first].taken.map_or(NEVER, |time| time.begin);
                if latest.is_none_or(|(begin, _)| taken > begin) {
                    latest = Some((taken, first));
                }
            }
            let (Some((taken, first)), Some(gone)) = (latest, second.taken) else { continue };
            if gone.end < taken {
                let first = &self.elements[first];
                let Some(late) = first.taken else { continue };
                let (one, two) = (first.time.by, second.time.by);
                let proof = QueueViolation::Overtaken { first: one, second: two, taken: late.by };
                findings.add(AnomalyKind::OutOfOrder, gone.by, (4, taken - gone.end), proof);
            }
        }
    }

    /// Checks that the elements of a final read or a drain are in the order of their enqueues.
    fn check_sequence(
        &self,
        listed: impl Iterator<Item = (Value, OperationId)>,
        findings: &mut Findings<QueueViolation>,
    ) {
        let mut order = ForcedOrder::new();
        for (value, by) in listed {
            let now = self.by_value.get(&value).map(|index| &self.elements[*index]);
            // `match_dequeues` reports an element that was already dequeued.
            let is_left = |now: &&Element| now.taken.is_some_and(|taken| taken.by == by);
            let Some(now) = now.filter(is_left) else { continue };
            order.push_group([(now.time, ())], |(first, ()), (second, ())| {
                let proof =
                    QueueViolation::Overtaken { first: first.by, second: second.by, taken: by };
                findings.add(AnomalyKind::OutOfOrder, by, (3, 0), proof);
            });
        }
    }

    /// Finds the acknowledged elements that no dequeue returned, but that are absent at the end or
    /// precede an element that was dequeued.
    fn find_missing(&mut self) {
        let mut by_begin: Vec<usize> = (0..self.elements.len()).collect();
        by_begin.sort_by_key(|index| self.elements[*index].time.begin);
        let mut by_end: Vec<usize> = by_begin.clone();
        by_end.sort_by_key(|index| self.elements[*index].time.end);
        // Walk backwards, and track the first dequeue of any element that was enqueued later.
        let mut gone = self.final_read.as_ref().map(|(time, _)| *time);
        let mut later = by_begin.into_iter().rev().peekable();
        let mut missing = Vec::new();
        for index in by_end.into_iter().rev() {
            let element = self.elements[index];
            while let Some(other) =
                later.next_if(|other| self.elements[*other].time.begin > element.time.end)
            {
                let taken = self.elements[other].taken;
                if let Some(taken) =
                    taken.filter(|taken| gone.is_none_or(|gone| taken.end < gone.end))
                {
                    gone = Some(taken);
                }
            }
            if let (true, None, Some(gone)) = (element.acknowledged, element.taken, gone) {
                missing.push(MissingElement { index, gone });
            }
        }
        missing.sort_by_key(|missing| (missing.gone.end, self.elements[missing.index].time.end));
        self.missing = missing;
    }

    /// Reports missing elements that follow an element that is still in the queue. No dequeue can
    /// have removed them.
    fn report_lost_behind_remaining(&mut self, findings: &mut Findings<QueueViolation>) {
        let Some((final_read, _)) = &self.final_read else { return };
        let is_left =
            |element: &&Element| element.taken.is_some_and(|taken| taken.by == final_read.by);
        let first = self.elements.iter().filter(is_left).map(|element| element.time.end).min();
        let Some(first) = first else { return };
        for MissingElement { index, .. } in &self.missing {
            let element = self.elements[*index].time;
            if first < element.begin {
                let span = final_read.begin.abs_diff(element.begin);
                let proof = QueueViolation::Lost { seen: final_read.by };
                findings.add(AnomalyKind::LostWrite, element.by, (2, span), proof);
            }
        }
        self.missing.retain(|missing| first >= self.elements[missing.index].time.begin);
    }

    /// Assigns the missing elements to dequeues of unknown outcome, and reports those left over.
    fn assign_missing(&self, findings: &mut Findings<QueueViolation>) {
        let begun = |end| self.unknown.partition_point(|time| time.begin < end);
        for (position, MissingElement { index, gone }) in self.missing.iter().enumerate() {
            if position < begun(gone.end) {
                continue;
            }
            // Prefer the proof by the final read to that by an element that overtook this one.
            let final_read = self.final_read.as_ref().map(|(time, _)| *time);
            let (seen, kind) =
                match final_read.filter(|final_read| position >= begun(final_read.end)) {
                    Some(final_read) => (final_read, AnomalyKind::LostWrite),
                    None => (*gone, AnomalyKind::OutOfOrder),
                };
            let element = self.elements[*index].time;
            let span = seen.begin.abs_diff(element.begin);
            let (proof, culprit) = match begun(seen.end) {
                0 if kind == AnomalyKind::OutOfOrder => {
                    (QueueViolation::Skipped { by: element.by }, seen.by)
                }
                0 => (QueueViolation::Lost { seen: seen.by }, element.by),
                unknown => {
                    let (gone, unknown) = (position as u64 + 1, unknown as u64);
                    (QueueViolation::TooManyLost { gone, unknown, seen: seen.by }, element.by)
                }
            };
            let kind = match proof {
                QueueViolation::TooManyLost { .. } => AnomalyKind::LostWrite,
                _ => kind,
            };
            findings.add(kind, culprit, (2, span), proof);
        }
    }

    /// Returns the dequeues that found the queue empty although it never was, each with elements
    /// whose presence covers its interval. `taken` gives the time at which a missing element was
    /// removed.
    fn false_empties(&self, taken: impl Fn(usize) -> LogicalTime) -> Vec<(Interval, Vec<usize>)> {
        // An element is certainly present from the end of its enqueue to the start of its dequeue.
        let certain = |(index, element): (usize, &Element)| {
            if element.failed || (element.taken.is_none() && !element.acknowledged) {
                return None;
            }
            let until = element.taken.map_or_else(|| taken(index), |time| time.begin);
            (element.time.end < until).then_some((element.time.end, until, index))
        };
        let mut certain: Vec<_> = self.elements.iter().enumerate().filter_map(certain).collect();
        certain.sort_unstable();
        // For each prefix, the element that stays longest.
        let mut longest: Vec<(LogicalTime, usize)> = Vec::with_capacity(certain.len());
        for (_, until, index) in &certain {
            let before = longest.last().copied().unwrap_or((0, *index));
            longest.push(before.max((*until, *index)));
        }
        let cover = |empty: &Interval| {
            let (mut at, mut chain) = (empty.begin, Vec::new());
            while at < empty.end {
                let begun = certain.partition_point(|presence| presence.0 < at);
                let (until, index) = *longest.get(begun.checked_sub(1)?)?;
                if until <= at {
                    return None;
                }
                (at, chain) = (until, [chain, vec![index]].concat());
            }
            (!chain.is_empty()).then_some((*empty, chain))
        };
        self.empty.iter().filter_map(cover).collect()
    }
}

/// Returns whether an anomaly rests on counting dequeues of unknown outcome, so that a few
/// operations do not prove it.
pub fn is_counted(history: &History, anomaly: &Anomaly) -> bool {
    let unknown = |operation: &Operation| {
        matches!((&operation.op, &operation.outcome), (Op::Dequeue { .. }, Outcome::Info(_)))
            && *operation.op.key() == anomaly.key
    };
    anomaly.kind == AnomalyKind::LostWrite && history.operations.iter().any(unknown)
}

fn explain(
    history: &History,
    queue: &QueueHistory,
    candidate: &Candidate<QueueViolation>,
) -> Anomaly {
    let describe = |id: OperationId| explanation::operation(history.operation(id));
    let later = |id: OperationId| explanation::later(history.operation(id));
    let culprit = candidate.culprit;
    let enqueue_of = |value| queue.by_value.get(&value).map(|index| queue.elements[*index].time.by);
    let enqueue = |id: OperationId| match history.operation(id).reply() {
        Some(Reply::Dequeued(Some(value))) => enqueue_of(*value),
        _ => None,
    };
    let (operations, sentence) = match candidate.proof {
        QueueViolation::Unwritten { value, failed: None } => {
            (vec![culprit], format!("{}: no client ever added {value}.", describe(culprit)))
        }
        QueueViolation::Unwritten { failed: Some(failed), .. } => {
            (vec![culprit, failed], format!("{}; {}.", describe(failed), describe(culprit)))
        }
        QueueViolation::FutureRead { by } => {
            (vec![culprit, by], format!("{}; only then {}.", describe(culprit), later(by)))
        }
        QueueViolation::Duplicate { value, first } => (
            [Some(first), Some(culprit), enqueue_of(value)].into_iter().flatten().collect(),
            format!("{}; {}: {value} was taken out twice.", describe(first), describe(culprit)),
        ),
        QueueViolation::Overtaken { first, second, taken } => (
            vec![first, second, taken, culprit],
            match taken == culprit {
                true => {
                    format!("{}; then {}; but {}.", describe(first), later(second), describe(taken))
                }
                false => format!(
                    "{}; then {}; but {}, and only then {}.",
                    describe(first),
                    later(second),
                    describe(culprit),
                    describe(taken)
                ),
            },
        ),
        QueueViolation::Skipped { by } => (
            [Some(by), Some(culprit), enqueue(culprit)].into_iter().flatten().collect(),
            format!(
                "{}; {}, which was added only after it, and no client got the first one.",
                describe(by),
                describe(culprit)
            ),
        ),
        QueueViolation::NotEmpty { earliest } => {
            explain_occupied(history, queue, culprit, earliest)
        }
        QueueViolation::Lost { seen } => (
            vec![culprit, seen],
            format!("{}; no client got it, and {} without it.", describe(culprit), describe(seen)),
        ),
        QueueViolation::TooManyLost { gone, unknown, seen } => (
            vec![culprit, seen],
            format!(
                "{}; it is one of {gone} elements that no client got and that are not there at the \
                 end ({}), but dequeues without an answer can have taken only {unknown}.",
                describe(culprit),
                describe(seen)
            ),
        ),
    };
    candidate.anomaly(history.operation(culprit).op.key(), operations, vec![sentence])
}

/// Returns the operations and the sentence that explain a false empty result.
fn explain_occupied(
    history: &History,
    queue: &QueueHistory,
    culprit: OperationId,
    earliest: LogicalTime,
) -> (Vec<OperationId>, String) {
    let found =
        queue.false_empties(|_| earliest).into_iter().find(|(empty, _)| empty.by == culprit);
    let (_, chain) = found.expect("what was found is found again");
    const SHOWN_MAX: usize = 4;
    let (mut operations, mut sentence) = (vec![culprit], Vec::new());
    for (position, element) in chain.iter().map(|index| &queue.elements[*index]).enumerate() {
        operations.push(element.time.by);
        operations.extend(element.taken.map(|taken| taken.by));
        if position < SHOWN_MAX {
            sentence.push(describe_presence(history, queue, element, earliest));
        }
    }
    if let more @ 1.. = chain.len().saturating_sub(SHOWN_MAX) {
        sentence.push(format!("and {more} more"));
    }
    let empty = explanation::operation(history.operation(culprit));
    (operations, format!("{empty}, but it was never empty in that time: {}.", sentence.join("; ")))
}

/// Describes the time during which an element was certainly in the queue.
fn describe_presence(
    history: &History,
    queue: &QueueHistory,
    element: &Element,
    earliest: LogicalTime,
) -> String {
    let enqueue = history.operation(element.time.by);
    let value = match &enqueue.op {
        Op::Enqueue { value, .. } => value.to_string(),
        other => other.to_string(),
    };
    let end = enqueue.completed.unwrap_or(enqueue.invoked).at;
    let (client, since) = (enqueue.client, explanation::at(end));
    let until = match (element.taken, queue.unknown.first()) {
        (Some(taken), _) => {
            let taker = history.operation(taken.by);
            let what = if taker.op.is_read() { "read of what is left" } else { "dequeue of it" };
            let (client, begun) = (taker.client, explanation::at(taker.invoked.at));
            format!("to {begun}, when {client}'s {what} began")
        }
        (None, Some(unknown)) if unknown.begin == earliest => {
            let begun = explanation::at(history.operation(unknown.by).invoked.at);
            format!("to {begun}, when the first dequeue began whose answer is not known")
        }
        (None, _) => "until the end, because no client took it".to_string(),
    };
    format!(
        "{value} was there from {since}, when its enqueue by {client} was acknowledged, {until}"
    )
}

/// Translates an operation for [`adapter::search_key`].
fn translate(operation: &Operation) -> Option<(Input, Option<Output>)> {
    let element = |value: &Value| Key::new(value.to_string());
    Some(match (&operation.op, &operation.outcome) {
        (_, Outcome::Fail(_) | Outcome::Ok(Reply::Missed { .. })) => return None,
        (Op::Enqueue { value, .. }, outcome) => {
            let done = matches!(outcome, Outcome::Ok(_)).then_some(Output::Done);
            (Input::Enqueue(element(value)), done)
        }
        (Op::Dequeue { .. }, Outcome::Ok(Reply::Dequeued(taken))) => {
            let taken = taken.as_ref().map(element);
            (Input::Dequeue(taken.clone()), Some(Output::Took(taken)))
        }
        (Op::Dequeue { .. }, Outcome::Info(_)) => (Input::Dequeue(None), None),
        (Op::ReadQueue { .. }, Outcome::Ok(Reply::Listed(values))) => {
            (Input::Read, Some(Output::Held(values.iter().map(element).collect())))
        }
        // An unanswered read constrains nothing.
        _ => return None,
    })
}
