//! Checks linearizability for FIFO queues with unique elements.
//!
//! Each element is enqueued in one interval and dequeued in another, so comparing intervals finds
//! all violations (A. Bouajjani and others, "On Reducing Linearizability to State Reachability",
//! 2015):
//!
//! | violation | anomalies |
//! |---|---|
//! | a dequeue has no matching enqueue | `phantom`, `future-read`, `duplicate` |
//! | two elements are enqueued in sequence, but the later one is dequeued first | `out-of-order` |
//! | a dequeue finds the queue empty, but it held an element throughout | `stale-read` |
//! | an element is neither dequeued nor left at the end | `lost-write` |
//!
//! The final read counts as dequeuing the remaining elements in order.
//!
//! A dequeue with an unknown outcome may have removed an element. For example, if two acknowledged
//! elements are missing and only one dequeue timed out, at least one element was lost.
//!
//! We assign missing elements to these dequeues, giving the most urgent element to the earliest
//! dequeue. The dequeues have no end, so if this assignment doesn't work, no other does. If the
//! assignment explains the history, it passes. If even the most generous assumption does not, it
//! fails. Otherwise, the general search decides.

mod explain;

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;
use splitbrain_history::names::counted;
use splitbrain_history::operation::{ClientId, Key, Op, Outcome, Reply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Operation, OperationId};

use self::explain::explain;
use crate::final_state::tally;
use crate::search::Budget;
use crate::search::adapter::{self, SearchResult};
use crate::search::model::queue::{self as model, Input, Order, Output};
use crate::support::findings::{Findings, Rank, with_anomalies};
use crate::support::time::{ForcedOrder, Interval, LogicalTime, NEVER};
use crate::support::{Undecidable, unjudged};

pub(crate) const NAME: &str = "queue";

/// Judges whether all queues in a history are linearizable FIFO queues.
///
/// Comparing enqueue and dequeue intervals decides most queues quickly. The general search decides
/// the rest, within its budget: queues with repeated elements, queues with reads before the end,
/// and queues that the comparison leaves open.
pub fn check(history: &History, budget: Budget<'_>) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let mut queues = match group_by_queue(history) {
        Ok(queues) => queues,
        Err(why) => return Judgement::unknown(NAME, why),
    };

    let mut findings = Findings::new();
    let mut counts = BTreeMap::new();
    let mut search_anomalies = Vec::new();
    let mut undecided = None;
    for (key, queue) in &mut queues {
        for (name, count) in queue.counts() {
            *counts.entry(name.to_string()).or_insert(0) += count;
        }
        let is_decided = queue.decide_by_intervals(&mut findings);
        if is_decided {
            continue;
        }

        *counts.entry("searched".to_string()).or_insert(0) += 1;
        match search_queue(history, key, queue, budget) {
            Ok(anomaly) => search_anomalies.extend(anomaly),
            Err(why) => undecided = Some(why.to_string()),
        }
    }

    let (verdict, summary) = summarize(&counts, undecided);
    let judgement = findings.judge(NAME, verdict, summary, |found| {
        explain(history, &queues[history.operation(found.culprit).op.key()], found)
    });
    let mut judgement = with_anomalies(judgement, search_anomalies);
    judgement.counts = counts;
    tally::count_messages(history, judgement)
}

/// Returns the operations by queue, or the reason why the history cannot be judged.
fn group_by_queue(history: &History) -> Result<BTreeMap<&Key, QueueHistory>, Undecidable> {
    let mut queues: BTreeMap<&Key, QueueHistory> = BTreeMap::new();

    // The audit rewrites a queue and reads it again. Only that later read shows its final state.
    let precedes_last_write = history.precedes_last_write();
    let final_reads = history
        .operations
        .iter()
        .filter(|read| read.is_final() && !read.op.is_local() && read.reply().is_some());
    let current = final_reads.filter(|read| !precedes_last_write(read));
    let reread: BTreeSet<&Key> = current.map(|read| read.op.key()).collect();
    let is_superseded = history.is_superseded_final_read();
    let is_replaced = |read: &Operation| is_superseded(read) && reread.contains(read.op.key());

    for operation in history.operations.iter().filter(|op| !op.op.is_local() && !is_replaced(op)) {
        queues.entry(operation.op.key()).or_default().record(operation)?;
    }
    Ok(queues)
}

/// Runs the general search on one queue, and returns its violation, if any. If the queue is
/// undecided, the error says why.
fn search_queue(
    history: &History,
    key: &Key,
    queue: &QueueHistory,
    budget: Budget<'_>,
) -> Result<Option<Anomaly>, Undecidable> {
    let fifo = model::Queue { order: Order::FirstIn };
    match adapter::search_key(&fifo, history, budget, key, translate) {
        SearchResult::Linearizable if queue.drains.is_empty() => Ok(None),
        SearchResult::Linearizable => Err(Undecidable::UnorderedBatch(key.clone())),
        SearchResult::Violation(anomaly) => Ok(Some(anomaly)),
        SearchResult::Undecided(overrun) => {
            let why = adapter::gave_up(&overrun);

            Err(Undecidable::SearchGaveUp { key: key.clone(), calls: queue.calls as u64, why })
        }
    }
}

/// Returns the verdict and summary to use if there is no anomaly.
fn summarize(counts: &BTreeMap<String, u64>, undecided: Option<String>) -> (Verdict, String) {
    let enqueued = counts.get("acknowledged").copied().unwrap_or(0);
    let dequeued = counts.get("dequeued").copied().unwrap_or(0);
    if enqueued + dequeued == 0 {
        let why = "no element was enqueued or dequeued, so nothing can be checked";
        return (Verdict::Unknown, why.to_string());
    }
    if let Some(why) = undecided {
        return (Verdict::Unknown, why);
    }

    let enqueues = counted(enqueued, "enqueue");
    let dequeues = counted(dequeued, "dequeue");
    (Verdict::Pass, format!("found a valid order of {enqueues} and {dequeues}"))
}

/// An element, with its enqueue and dequeue intervals.
#[derive(Clone, Copy, Debug)]
struct Element {
    enqueue: Interval,
    /// Whether the element's enqueue was acknowledged.
    acknowledged: bool,
    /// Whether the element's enqueue certainly failed.
    failed: bool,
    /// The first dequeue that returned the element, or else the final read if that returned it.
    dequeue: Option<Interval>,
}

impl Element {
    fn was_returned_by(&self, operation: OperationId) -> bool {
        self.dequeue.is_some_and(|dequeue| dequeue.by == operation)
    }

    fn as_dequeued(&self) -> Option<DequeuedElement> {
        Some(DequeuedElement { enqueue: self.enqueue, dequeue: self.dequeue? })
    }
}

/// An element's enqueue and dequeue, if it has both.
#[derive(Clone, Copy)]
struct DequeuedElement {
    enqueue: Interval,
    dequeue: Interval,
}

/// The operations on one queue.
#[derive(Default)]
struct QueueHistory {
    elements: Vec<Element>,
    /// Each value's index in `elements`.
    by_value: FxHashMap<Value, usize>,
    /// The dequeues that returned an element.
    dequeues: Vec<(Value, Interval)>,
    /// Each drain's elements, in order.
    drains: Vec<Vec<(Value, OperationId)>>,
    /// Each client's last dequeue that returned an element.
    last_dequeues: FxHashMap<ClientId, (Value, Interval)>,
    /// The dequeues that found the queue empty.
    empty_dequeues: Vec<Interval>,
    /// The dequeues with unknown outcomes, in invocation order.
    unknown_dequeues: Vec<Interval>,
    final_read: Option<(Interval, Vec<Value>)>,
    /// The last completion, not counting final reads.
    last_end: LogicalTime,
    /// Elements that a dequeue with an unknown outcome must have taken, the most urgent first.
    missing: Vec<MissingElement>,
    /// The number of operations.
    calls: usize,
    /// Whether an element was enqueued twice, or two queue reads differ.
    is_irregular: bool,
}

/// An acknowledged element that must have been dequeued, although no dequeue returned it.
#[derive(Clone, Copy, Debug)]
struct MissingElement {
    index: usize,
    /// The element was gone by the time this operation ended.
    gone: Interval,
}

/// The period in which an element was certainly in the queue: from when its enqueue ended until its
/// dequeue began.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Presence {
    from: LogicalTime,
    until: LogicalTime,
    /// The element's index.
    index: usize,
}

/// An anomaly's proof, apart from its culprit.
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
    /// An element was dequeued after another element that was enqueued later.
    Overtaken {
        first: OperationId,
        second: OperationId,
        taken: OperationId,
    },
    /// An element was dequeued, but the earlier element that `by` enqueued never was.
    Skipped {
        by: OperationId,
    },
    /// A dequeue found the queue empty, even though it held an element throughout. No dequeue with
    /// an unknown outcome began before `earliest`.
    NotEmpty {
        earliest: LogicalTime,
    },
    /// An element was missing when `seen` read the queue, and no dequeue could have removed it.
    Lost {
        seen: OperationId,
    },
    /// More elements are missing than the dequeues with unknown outcomes could have removed.
    TooManyLost {
        missing: u64,
        unknown: u64,
        seen: OperationId,
    },
    /// A dequeue skipped more elements than the dequeues with unknown outcomes could have removed.
    /// `by` enqueued one of the skipped elements.
    TooManySkipped {
        missing: u64,
        unknown: u64,
        by: OperationId,
    },
}

impl QueueHistory {
    fn record(&mut self, operation: &Operation) -> Result<(), Undecidable> {
        let time = Interval::for_operation(operation);
        if time.end != NEVER && !operation.is_final() {
            self.last_end = self.last_end.max(time.end);
        }
        self.calls += 1;

        match (&operation.op, &operation.outcome) {
            (Op::Enqueue { .. } | Op::Dequeue { .. }, Outcome::Ok(Reply::Missed { .. })) => {}
            (Op::Enqueue { value, .. }, outcome) => self.record_enqueue(*value, time, outcome),
            (Op::Dequeue { .. }, Outcome::Ok(Reply::Dequeued(Some(value)))) => {
                self.record_dequeue(operation.client, *value, time);
            }
            (Op::Dequeue { .. }, Outcome::Ok(_)) => self.empty_dequeues.push(time),
            (Op::Dequeue { .. }, Outcome::Info(_)) => self.unknown_dequeues.push(time),
            (Op::Dequeue { .. }, Outcome::Fail(_)) => {}
            (Op::ReadQueue { .. }, Outcome::Ok(Reply::Listed(values))) => {
                self.record_read(time, values);
            }
            (Op::ReadQueue { .. }, _) => {}
            (other, _) => return Err(Undecidable::unsupported("queue", other)),
        }
        Ok(())
    }

    fn record_enqueue(&mut self, value: Value, enqueue: Interval, outcome: &Outcome) {
        if self.by_value.insert(value, self.elements.len()).is_some() {
            self.is_irregular = true;
        }

        let failed = matches!(outcome, Outcome::Fail(_));
        let acknowledged = matches!(outcome, Outcome::Ok(_));
        self.elements.push(Element { enqueue, acknowledged, failed, dequeue: None });
    }

    /// Records a dequeue that returned `value`.
    fn record_dequeue(&mut self, client: ClientId, value: Value, time: Interval) {
        self.dequeues.push((value, time));

        // One client's dequeues only overlap if they are part of the same drain.
        if let Some((previous_value, previous)) = self.last_dequeues.insert(client, (value, time))
            && previous.end > time.begin
        {
            let previous_part = (previous_value, previous.by);
            match self.drains.last_mut() {
                Some(drain) if drain.last() == Some(&previous_part) => drain.push((value, time.by)),
                _ => self.drains.push(vec![previous_part, (value, time.by)]),
            }
        }
    }

    /// Merges the audit's queue reads, one per node, into one. After all other operations, reads
    /// with equal responses are equivalent to a single read from their first invocation to their
    /// first completion.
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

    /// Returns whether this queue needs the general search, because comparing intervals can't
    /// decide it.
    fn needs_search(&self) -> bool {
        self.is_irregular || self.final_read_time().is_some_and(|read| read.begin < self.last_end)
    }

    fn final_read_time(&self) -> Option<Interval> {
        self.final_read.as_ref().map(|(time, _)| *time)
    }

    fn counts(&self) -> [(&'static str, u64); 4] {
        let acknowledged = self.elements.iter().filter(|element| element.acknowledged).count();
        let left = self.final_read.as_ref().map_or(0, |(_, values)| values.len());
        [
            ("acknowledged", acknowledged as u64),
            ("dequeued", self.dequeues.len() as u64),
            ("empty", self.empty_dequeues.len() as u64),
            ("left", left as u64),
        ]
    }

    /// Reports the violations that comparing intervals finds. Returns whether that decides the queue.
    fn decide_by_intervals(&mut self, findings: &mut Findings<QueueViolation>) -> bool {
        if self.needs_search() {
            return false;
        }
        let found_before = findings.count();
        self.unknown_dequeues.sort_by_key(|time| time.begin);
        self.match_dequeues(findings);

        self.check_fifo(findings);
        if let Some((time, values)) = &self.final_read {
            self.check_sequence(values.iter().map(|value| (*value, time.by)), findings);
        }
        for drain in &self.drains {
            self.check_sequence(drain.iter().copied(), findings);
        }

        self.missing = self.find_missing();
        self.report_lost_behind_remaining(findings);
        self.report_unassigned(findings);
        self.report_false_empties(findings);

        findings.count() > found_before || self.is_explained_by_assignment()
    }

    /// Reports empty results that are wrong even if the earliest dequeue with an unknown outcome
    /// took every missing element.
    fn report_false_empties(&self, findings: &mut Findings<QueueViolation>) {
        let earliest = self.unknown_dequeues.first().map_or(NEVER, |time| time.begin);
        for (empty, chain) in self.false_empties(|_| earliest) {
            let kind = match chain.len() {
                1 => AnomalyKind::StaleRead,
                _ => AnomalyKind::NonLinearizable,
            };
            let span = empty.begin.abs_diff(self.elements[chain[0]].enqueue.begin);
            let rank = Rank { operations: 1 + 2 * chain.len() as u64, span };
            findings.add(kind, empty.by, rank, QueueViolation::NotEmpty { earliest });
        }
    }

    /// Returns whether assigning elements to the dequeues with unknown outcomes explains all
    /// missing elements and empty results, which proves a pass.
    fn is_explained_by_assignment(&self) -> bool {
        if self.missing.len() > self.unknown_dequeues.len() {
            return false;
        }

        let removed_at: FxHashMap<usize, LogicalTime> = self
            .missing
            .iter()
            .zip(&self.unknown_dequeues)
            .map(|(missing, dequeue)| (missing.index, dequeue.begin))
            .collect();
        self.false_empties(|index| removed_at.get(&index).copied().unwrap_or(NEVER)).is_empty()
    }

    /// Matches each dequeue with its element, and reports dequeues that have none.
    fn match_dequeues(&mut self, findings: &mut Findings<QueueViolation>) {
        let mut dequeues = self.dequeues.clone();
        dequeues.sort_by_key(|(_, time)| time.begin);
        if let Some((time, values)) = &self.final_read {
            dequeues.extend(values.iter().map(|value| (*value, *time)));
        }

        for (value, dequeue) in dequeues {
            self.match_dequeue(value, dequeue, findings);
        }
    }

    /// Records `dequeue` in the element with this value. Reports it if the value's enqueue is
    /// missing, failed or began too late, or if the value was already dequeued.
    fn match_dequeue(
        &mut self,
        value: Value,
        dequeue: Interval,
        findings: &mut Findings<QueueViolation>,
    ) {
        let Some(&index) = self.by_value.get(&value) else {
            let proof = QueueViolation::Unwritten { value, failed: None };
            findings.add(AnomalyKind::Phantom, dequeue.by, Rank::operations(1), proof);
            return;
        };
        let element = &mut self.elements[index];

        if element.failed {
            let proof = QueueViolation::Unwritten { value, failed: Some(element.enqueue.by) };
            findings.add(AnomalyKind::AbortedRead, dequeue.by, Rank::operations(2), proof);
        }
        if dequeue.end < element.enqueue.begin {
            let rank = Rank { operations: 2, span: element.enqueue.begin - dequeue.end };
            let proof = QueueViolation::FutureRead { by: element.enqueue.by };
            findings.add(AnomalyKind::FutureRead, dequeue.by, rank, proof);
        }
        if let Some(first) = element.dequeue {
            let rank = Rank { operations: 3, span: dequeue.begin - first.begin };
            let proof = QueueViolation::Duplicate { value, first: first.by };
            findings.add(AnomalyKind::Duplicate, dequeue.by, rank, proof);
            return;
        }

        element.dequeue = Some(dequeue);
        // Narrow the enqueue: it took effect before the dequeue ended, even if it was acknowledged later.
        if dequeue.end > element.enqueue.begin {
            element.enqueue.end = element.enqueue.end.min(dequeue.end);
        }
    }

    /// Reports elements that overtook another element, by being enqueued after it but dequeued
    /// before it. Among all elements that were enqueued earlier, we only need to compare the one
    /// that was dequeued last.
    fn check_fifo(&self, findings: &mut Findings<QueueViolation>) {
        let mut by_begin: Vec<DequeuedElement> =
            self.elements.iter().filter_map(Element::as_dequeued).collect();
        let mut by_end = by_begin.clone();
        by_begin.sort_by_key(|element| element.enqueue.begin);
        by_end.sort_by_key(|element| element.enqueue.end);

        let mut by_end = by_end.into_iter().peekable();
        // The element whose dequeue began last, among those whose enqueue ended before the current
        // one began.
        let mut dequeued_last: Option<DequeuedElement> = None;
        for DequeuedElement { enqueue, dequeue } in by_begin {
            while let Some(earlier) = by_end.next_if(|other| other.enqueue.end < enqueue.begin) {
                if dequeued_last.is_none_or(|last| earlier.dequeue.begin > last.dequeue.begin) {
                    dequeued_last = Some(earlier);
                }
            }

            if let Some(overtaken) = dequeued_last
                && dequeue.end < overtaken.dequeue.begin
            {
                let rank = Rank { operations: 4, span: overtaken.dequeue.begin - dequeue.end };
                let proof = QueueViolation::Overtaken {
                    first: overtaken.enqueue.by,
                    second: enqueue.by,
                    taken: overtaken.dequeue.by,
                };
                findings.add(AnomalyKind::OutOfOrder, dequeue.by, rank, proof);
            }
        }
    }

    /// Checks that the elements in a final read or a drain are in the order they were enqueued.
    fn check_sequence(
        &self,
        listed: impl Iterator<Item = (Value, OperationId)>,
        findings: &mut Findings<QueueViolation>,
    ) {
        let mut order = ForcedOrder::new();
        for (value, by) in listed {
            let Some(element) = self.element(value) else { continue };
            // `match_dequeues` reports an element that was already dequeued.
            if !element.was_returned_by(by) {
                continue;
            }

            order.push_group([(element.enqueue, ())], |(first, ()), (second, ())| {
                let proof =
                    QueueViolation::Overtaken { first: first.by, second: second.by, taken: by };
                findings.add(AnomalyKind::OutOfOrder, by, Rank::operations(3), proof);
            });
        }
    }

    fn element(&self, value: Value) -> Option<&Element> {
        self.by_value.get(&value).map(|index| &self.elements[*index])
    }

    /// Finds the acknowledged elements that no client got, even though they must have left the
    /// queue: either they are missing from the final read, or an element enqueued after them was
    /// dequeued. Returns each with the first operation that shows it was gone, sorted by when that
    /// operation ended.
    fn find_missing(&self) -> Vec<MissingElement> {
        let enqueue = |index: usize| self.elements[index].enqueue;
        let mut by_begin: Vec<usize> = (0..self.elements.len()).collect();
        by_begin.sort_by_key(|index| enqueue(*index).begin);
        let mut by_end: Vec<usize> = by_begin.clone();
        by_end.sort_by_key(|index| enqueue(*index).end);

        // Walk from the last enqueue to the first, so that the set of elements behind the current
        // element only grows. `gone` is the operation that ended first among their dequeues and the
        // final read.
        let mut gone = self.final_read_time();
        let mut last_first = by_begin.into_iter().rev().peekable();
        let mut missing = Vec::new();
        for index in by_end.into_iter().rev() {
            let element = self.elements[index];
            let is_behind = |other: &usize| enqueue(*other).begin > element.enqueue.end;
            while let Some(other) = last_first.next_if(is_behind) {
                if let Some(dequeue) = self.elements[other].dequeue
                    && gone.is_none_or(|gone| dequeue.end < gone.end)
                {
                    gone = Some(dequeue);
                }
            }

            if element.acknowledged
                && element.dequeue.is_none()
                && let Some(gone) = gone
            {
                missing.push(MissingElement { index, gone });
            }
        }

        missing.sort_by_key(|missing| (missing.gone.end, enqueue(missing.index).end));
        missing
    }

    /// Reports missing elements that are behind an element that is still in the queue. No dequeue
    /// could have removed them.
    fn report_lost_behind_remaining(&mut self, findings: &mut Findings<QueueViolation>) {
        let Some(final_read) = self.final_read_time() else { return };
        let remaining =
            self.elements.iter().filter(|element| element.was_returned_by(final_read.by));
        let Some(first_end) = remaining.map(|element| element.enqueue.end).min() else { return };

        for MissingElement { index, .. } in &self.missing {
            let enqueue = self.elements[*index].enqueue;
            if first_end < enqueue.begin {
                let rank = Rank { operations: 2, span: final_read.begin.abs_diff(enqueue.begin) };
                let proof = QueueViolation::Lost { seen: final_read.by };
                findings.add(AnomalyKind::LostWrite, enqueue.by, rank, proof);
            }
        }
        self.missing.retain(|missing| first_end >= self.elements[missing.index].enqueue.begin);
    }

    /// Reports the missing elements that the dequeues with unknown outcomes cannot explain.
    ///
    /// An element is *missing* if no client got it, but an operation shows that it was gone: either
    /// the final read, or a later element's dequeue. Each dequeue with an unknown outcome could
    /// have taken one missing element.
    fn report_unassigned(&self, findings: &mut Findings<QueueViolation>) {
        let unknown_before = |end| self.unknown_dequeues.partition_point(|time| time.begin < end);

        // The elements are sorted by when they were gone, so the nth element is explained if at
        // least n dequeues with unknown outcomes had begun by then.
        for (position, MissingElement { index, gone }) in self.missing.iter().enumerate() {
            let can_be_gone_by = |time: &Interval| position < unknown_before(time.end);
            if can_be_gone_by(gone) {
                continue;
            }

            // If the element can't be gone even by the final read, it is lost. Otherwise, `gone` is
            // a later element's dequeue, and only proves a wrong order.
            let read_proving_loss = self.final_read_time().filter(|read| !can_be_gone_by(read));
            let witness = read_proving_loss.unwrap_or(*gone);
            let enqueue = self.elements[*index].enqueue;
            let rank = Rank { operations: 2, span: witness.begin.abs_diff(enqueue.begin) };

            let missing = position as u64 + 1;
            let unknown = unknown_before(witness.end) as u64;
            if read_proving_loss.is_some() {
                let proof = match unknown {
                    0 => QueueViolation::Lost { seen: witness.by },
                    _ => QueueViolation::TooManyLost { missing, unknown, seen: witness.by },
                };
                findings.add(AnomalyKind::LostWrite, enqueue.by, rank, proof);
            } else {
                let proof = match unknown {
                    0 => QueueViolation::Skipped { by: enqueue.by },
                    _ => QueueViolation::TooManySkipped { missing, unknown, by: enqueue.by },
                };
                findings.add(AnomalyKind::OutOfOrder, witness.by, rank, proof);
            }
        }
    }

    /// Returns the dequeues that found the queue empty even though it never was, each with the
    /// elements whose presence covers its interval. `removed_at` gives the time at which a missing
    /// element was removed.
    fn false_empties(
        &self,
        removed_at: impl Fn(usize) -> LogicalTime,
    ) -> Vec<(Interval, Vec<usize>)> {
        let mut presences = Vec::new();
        for (index, element) in self.elements.iter().enumerate() {
            if element.failed || (element.dequeue.is_none() && !element.acknowledged) {
                continue;
            }
            let from = element.enqueue.end;
            let until = element.dequeue.map_or_else(|| removed_at(index), |dequeue| dequeue.begin);
            if from < until {
                presences.push(Presence { from, until, index });
            }
        }

        let occupancy = Occupancy::new(presences);
        self.empty_dequeues
            .iter()
            .filter_map(|empty| Some((*empty, occupancy.cover(*empty)?)))
            .collect()
    }
}

/// The times at which a queue certainly held an element.
struct Occupancy {
    /// The presences, sorted by start time.
    presences: Vec<Presence>,
    /// For each prefix of `presences`, the end time and index of the element that stays longest.
    longest: Vec<(LogicalTime, usize)>,
}

impl Occupancy {
    fn new(mut presences: Vec<Presence>) -> Occupancy {
        presences.sort_unstable();

        let mut longest: Vec<(LogicalTime, usize)> = Vec::with_capacity(presences.len());
        for &Presence { until, index, .. } in &presences {
            let before = longest.last().copied().unwrap_or((0, index));
            longest.push(before.max((until, index)));
        }
        Occupancy { presences, longest }
    }

    /// Returns elements whose presences together cover an interval, or `None` if the queue may have
    /// been empty at some point during it.
    fn cover(&self, interval: Interval) -> Option<Vec<usize>> {
        let mut chain = Vec::new();
        let mut covered = interval.begin;
        while covered < interval.end {
            let begun = self.presences.partition_point(|presence| presence.from < covered);
            let (until, index) = self.longest[begun.checked_sub(1)?];
            if until <= covered {
                return None;
            }
            covered = until;
            chain.push(index);
        }
        if chain.is_empty() { None } else { Some(chain) }
    }
}

/// Returns whether an anomaly depends on counting dequeues with unknown outcomes, in which case a
/// few operations can't prove it.
pub fn is_counted(history: &History, anomaly: &Anomaly) -> bool {
    let unknown = |operation: &Operation| {
        matches!((&operation.op, &operation.outcome), (Op::Dequeue { .. }, Outcome::Info(_)))
            && *operation.op.key() == anomaly.key
    };

    if anomaly.kind == AnomalyKind::LostWrite {
        history.operations.iter().any(unknown)
    } else {
        anomaly.operations.iter().any(|id| unknown(history.operation(*id)))
    }
}

/// Translates an operation for [`adapter::search_key`].
fn translate(operation: &Operation) -> Option<(Input, Option<Output>)> {
    let element = |value: &Value| Key::new(value.to_string());
    Some(match (&operation.op, &operation.outcome) {
        (_, Outcome::Fail(_) | Outcome::Ok(Reply::Missed { .. })) => return None,
        (Op::Enqueue { value, .. }, outcome) => {
            let done = if matches!(outcome, Outcome::Ok(_)) { Some(Output::Done) } else { None };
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
        // A read with no response constrains nothing.
        _ => return None,
    })
}
