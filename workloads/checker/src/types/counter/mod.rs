//! Checks linearizability for counters whose increments add one and return the new sum.
//!
//! The sums number the increments. That forces the order of all operations, except among reads with
//! the same value:
//!
//! ```text
//!   reads of 0   the increment to 1   reads of 1   the increment to 2   ...
//! ```
//!
//! Two increments that return the same sum are a lost update. A sum that no increment returned must
//! come from an increment whose result is unknown, and which began before any operation that saw at
//! least this sum ended. For example, if one increment returns 1, another times out, and a read
//! returns 3, we are one increment short, so the read is a phantom.
//!
//! We assign each such sum to the candidate that ended first, since the others can wait. Each
//! candidate can take a contiguous range of positions, so earliest deadline first is exact (F.
//! Glover, "Maximum matching in a convex bipartite graph", 1967). The history is linearizable if
//! and only if every sum gets an increment, and no operation ended before an operation at an
//! earlier position began.
//!
//! [`check`] judges the built-in workload. [`additions`] judges imported counters, whose increments
//! return no sum, and [`totals`] judges the workload without sums.

pub mod sums;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::iter::Peekable;
use std::vec;

use splitbrain_history::names::counted;
use splitbrain_history::operation::{Op, Outcome, Reply};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Operation, OperationId};

use crate::support::diverged::diverged_replicas;
use crate::support::findings::{Candidate, Findings, Rank};
use crate::support::time::{ForcedOrder, Interval, LogicalTime, NEVER};
use crate::support::{Undecidable, explanation, unjudged};

pub mod additions;
pub(crate) mod convergence;
pub mod subset_sums;
pub mod totals;

pub(crate) const NAME: &str = "counter";

/// Judges all counters in a history. The verdict is `unknown` if an increment adds anything other
/// than one, because attributing a sum to increments is then the subset-sum problem.
pub fn check(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }

    let diverged = diverged_replicas(history);
    let mut counters: BTreeMap<&str, CounterHistory> = BTreeMap::new();
    for operation in history.operations.iter().filter(|operation| !operation.op.is_local()) {
        let counter = counters.entry(operation.op.key().as_str()).or_default();
        let is_final = operation.is_final() && !diverged.contains_key(operation.op.key().as_str());
        if let Err(why) = counter.record(operation, is_final) {
            return Judgement::unknown(NAME, why);
        }
    }

    let mut findings = Findings::new();
    let mut increments = 0;
    let mut reads = 0;
    for counter in counters.values() {
        increments += counter.increments;
        reads += counter.reads;
        counter.check(&mut findings);
    }

    let (verdict, summary) = if increments == 0 {
        (Verdict::Unknown, "no increment was acknowledged, so nothing can be checked".to_string())
    } else {
        let increments = counted(increments, "increment");
        let reads = counted(reads, "read");
        (Verdict::Pass, format!("found a valid order of {increments} and {reads}"))
    };
    findings
        .judge(NAME, verdict, summary, |candidate| explain(history, candidate))
        .with_counts(&[("increments", increments), ("reads", reads)])
}

/// The operations on one counter.
#[derive(Default)]
struct CounterHistory {
    /// The acknowledged increments and reads, by the sum that they returned.
    by_sum: BTreeMap<i64, Vec<SumObservation>>,
    /// Increments whose sum is not known.
    unnumbered: Vec<Interval>,
    increments: u64,
    reads: u64,
}

/// An acknowledged increment or read.
#[derive(Clone, Copy)]
struct SumObservation {
    time: Interval,
    is_read: bool,
    is_final: bool,
}

/// The earliest end among the operations that saw at least a given sum. All increments up to that
/// sum must have begun by then.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Deadline {
    end: LogicalTime,
    by: OperationId,
}

/// An anomaly's proof.
#[derive(Clone, Copy, Debug)]
enum CounterViolation {
    /// Two increments returned the same sum.
    SameSum { first: OperationId, second: OperationId },
    /// A sum exceeds the number of increments sent so far.
    TooHigh { seen: OperationId, sent: u64 },
    /// A sum is negative, or an increment returned zero.
    TooLow { seen: OperationId },
    /// A sum is lower than the sum that an earlier operation returned.
    Decrease { earlier: OperationId, later: OperationId },
    /// A sum is lower than the number of increments that had already ended.
    MissedIncrement { seen: OperationId },
}

impl CounterHistory {
    /// Files an operation under the sum that it returned, or as an increment with an unknown sum.
    /// Ignores failed operations, and reads with no response. Fails for anything other than reads
    /// and increments by one. `is_final` says whether the operation shows the final total.
    fn record(&mut self, operation: &Operation, is_final: bool) -> Result<(), Undecidable> {
        let time = Interval::for_operation(operation);
        let (value, is_read) = match (&operation.op, &operation.outcome) {
            (_, Outcome::Fail(_)) => return Ok(()),
            (Op::Increment { by, .. }, _) if *by != 1 => {
                return Err(Undecidable::LargeIncrement(*by));
            }
            (Op::Increment { .. }, Outcome::Info(_)) => {
                self.unnumbered.push(time);
                return Ok(());
            }
            (Op::Read { .. }, Outcome::Info(_)) => return Ok(()),
            (Op::Increment { .. }, Outcome::Ok(Reply::Incremented(sum))) => (sum.0, false),
            (Op::Read { .. }, Outcome::Ok(Reply::Read(value))) => {
                (value.map_or(0, |value| value.0), true)
            }
            (other, _) => return Err(Undecidable::unsupported("counter", other)),
        };

        if is_read {
            self.reads += 1;
        } else {
            self.increments += 1;
        }
        let observation = SumObservation { time, is_read, is_final };
        self.by_sum.entry(value).or_default().push(observation);
        Ok(())
    }

    /// Reports where the sums contradict the increments or real time. Each increment adds one, so the
    /// sums force an order: the increment to 1, the reads of 1, the increment to 2, and so on. A sum
    /// that no increment returned is assigned to an increment whose result is unknown.
    fn check(&self, findings: &mut Findings<CounterViolation>) {
        let mut unassigned = UnassignedIncrements::new(&self.unnumbered);
        let mut order = ForcedOrder::new();
        let mut previous_sum = 0;
        // Once the sums contradict the increments, we stop assigning increments.
        let mut is_broken = false;

        // A sum's deadline is the earliest completion among the operations that saw at least that
        // sum.
        for ((&sum, observations), deadline) in self.by_sum.iter().zip(self.deadlines()) {
            // No two increments may return the same sum, none may return zero, and no sum may be negative.
            is_broken |= report_same_sum(observations, findings);
            is_broken |= report_too_low(sum, observations, findings);

            // If 5 follows 2, then 3 and 4 each need an increment, and so does 5 if it was only
            // read.
            let has_increment = observations.iter().any(|observation| !observation.is_read);
            let missing = sum.saturating_sub(previous_sum).saturating_sub(has_increment.into());
            for assigned in 0..missing {
                if is_broken {
                    break;
                }
                let old_sum = previous_sum + assigned;
                is_broken = !unassigned.assign_next(old_sum, deadline, &order, findings);
            }

            previous_sum = sum;
            extend_order(&mut order, observations, findings);
        }

        // The unassigned increments come after all observed sums, so none of them may have ended
        // before an operation with an observed sum began. It is enough to check the increment that
        // ended first; passing `NEVER` as the deadline includes them all.
        if !is_broken && let Some(end) = unassigned.take_first_ended(NEVER) {
            report_missed(&order, end, findings);
        }
    }

    /// Returns each sum's deadline, in the same order as `by_sum`.
    fn deadlines(&self) -> Vec<Deadline> {
        let mut deadlines = Vec::new();
        let mut first = Deadline { end: NEVER, by: OperationId(0) };
        for observations in self.by_sum.values().rev() {
            for SumObservation { time, .. } in observations {
                first = first.min(Deadline { end: time.end, by: time.by });
            }
            deadlines.push(first);
        }

        deadlines.reverse();
        deadlines
    }
}

/// The increments with unknown sums that we haven't assigned a sum yet.
struct UnassignedIncrements {
    /// The increments that have not begun, in invocation order.
    upcoming: Peekable<vec::IntoIter<Interval>>,
    /// The increments that have begun, earliest end first.
    begun: BinaryHeap<Reverse<(LogicalTime, OperationId)>>,
}

impl UnassignedIncrements {
    fn new(increments: &[Interval]) -> Self {
        let mut upcoming = increments.to_vec();
        upcoming.sort_unstable_by_key(|increment| (increment.begin, increment.by));
        UnassignedIncrements { upcoming: upcoming.into_iter().peekable(), begun: BinaryHeap::new() }
    }

    /// Assigns an increment that raised the counter from `old_sum`, after all operations in
    /// `order`. Returns whether that is possible, and reports the reason if it isn't.
    fn assign_next(
        &mut self,
        old_sum: i64,
        deadline: Deadline,
        order: &ForcedOrder<bool>,
        findings: &mut Findings<CounterViolation>,
    ) -> bool {
        let Some(end) = self.take_first_ended(deadline.end) else {
            report_too_high(deadline.by, old_sum, findings);
            return false;
        };

        // The increment must not have ended before an operation with a lower sum began.
        let was_missed = report_missed(order, end, findings);
        !was_missed
    }

    /// Removes the increment that ended first, among those that had begun by `deadline`, and
    /// returns its end. Deadlines must not decrease from call to call.
    fn take_first_ended(&mut self, deadline: LogicalTime) -> Option<LogicalTime> {
        while let Some(increment) = self.upcoming.next_if(|next| next.begin <= deadline) {
            self.begun.push(Reverse((increment.end, increment.by)));
        }
        self.begun.pop().map(|Reverse((end, _))| end)
    }
}

/// Reports a lost update if several increments returned the same sum. Returns whether it did.
fn report_same_sum(
    observations: &[SumObservation],
    findings: &mut Findings<CounterViolation>,
) -> bool {
    let increments = observations.iter().filter(|observation| !observation.is_read);
    let mut times: Vec<Interval> = increments.map(|increment| increment.time).collect();
    times.sort_unstable_by_key(|time| time.begin);

    for pair in times.windows(2) {
        let rank = Rank { operations: 2, span: pair[1].begin - pair[0].begin };
        let proof = CounterViolation::SameSum { first: pair[0].by, second: pair[1].by };
        findings.add(AnomalyKind::LostUpdate, pair[1].by, rank, proof);
    }
    times.len() > 1
}

/// Reports a sum that is negative, or that is zero even though an increment returned it. Returns
/// whether it reported anything.
fn report_too_low(
    sum: i64,
    observations: &[SumObservation],
    findings: &mut Findings<CounterViolation>,
) -> bool {
    let increment = observations.iter().find(|observation| !observation.is_read);
    let least = if increment.is_some() { 1 } else { 0 };
    if sum >= least {
        return false;
    }

    let seen = increment.unwrap_or(&observations[0]).time.by;
    findings.add(
        AnomalyKind::Phantom,
        seen,
        Rank::operations(1),
        CounterViolation::TooLow { seen },
    );
    true
}

/// Reports that the operation `seen` returned a sum above the number of increments `sent`.
fn report_too_high(seen: OperationId, sent: i64, findings: &mut Findings<CounterViolation>) {
    let proof = CounterViolation::TooHigh { seen, sent: u64::try_from(sent).unwrap_or(0) };
    findings.add(AnomalyKind::Phantom, seen, Rank::operations(1), proof);
}

/// Adds the operations that saw this sum to `order`, and reports if the counter went backwards.
/// `order` remembers whether each operation is final.
fn extend_order(
    order: &mut ForcedOrder<bool>,
    observations: &[SumObservation],
    findings: &mut Findings<CounterViolation>,
) {
    // The increment to a value comes before the reads that return it.
    for is_read in [false, true] {
        let group = observations.iter().filter(|observation| observation.is_read == is_read);
        let members = group.map(|member| (member.time, member.is_final));

        order.push_group(members, |(earlier, _), (later, is_later_final)| {
            let rank = Rank { operations: 2, span: later.begin - earlier.end };
            let proof = CounterViolation::Decrease { earlier: earlier.by, later: later.by };
            if is_later_final && !is_read {
                findings.add(AnomalyKind::LostWrite, earlier.by, rank, proof);
            } else {
                findings.add(AnomalyKind::StaleRead, later.by, rank, proof);
            }
        });
    }
}

/// Reports an operation in `order` that missed an increment, even though it began after the
/// increment ended at `end`. Returns whether there is such an operation.
fn report_missed(
    order: &ForcedOrder<bool>,
    end: LogicalTime,
    findings: &mut Findings<CounterViolation>,
) -> bool {
    let Some((Interval { by, .. }, _)) = order.began_after(end) else { return false };
    let proof = CounterViolation::MissedIncrement { seen: by };
    findings.add(AnomalyKind::StaleRead, by, Rank::operations(3), proof);
    true
}

/// Turns a violation into an anomaly, with its operations and a sentence that explains it.
fn explain(history: &History, candidate: &Candidate<CounterViolation>) -> Anomaly {
    let describe = |id: OperationId| explanation::operation(history.operation(id));

    let (operations, sentence) = match candidate.proof {
        CounterViolation::SameSum { first, second } => {
            let sentence = format!(
                "{}; {}: both added one, but both got the same result.",
                describe(first),
                describe(second)
            );
            (vec![first, second], sentence)
        }
        CounterViolation::TooHigh { seen, sent } => {
            let sent = counted(sent, "increment");
            let sentence = format!("{}, but only {sent} had been sent before.", describe(seen));
            (vec![seen], sentence)
        }
        // The sum is negative, or an increment returned zero.
        CounterViolation::TooLow { seen } => {
            (vec![seen], format!("{}, but every increment adds only one.", describe(seen)))
        }
        CounterViolation::MissedIncrement { seen } => {
            let sentence = format!("{}, but more increments had ended before.", describe(seen));
            (vec![seen], sentence)
        }
        CounterViolation::Decrease { earlier, later } => {
            // The kind is `LostWrite` if a final read missed the increment `earlier`.
            let then = match candidate.kind {
                AnomalyKind::LostWrite => "at the end",
                _ => "then",
            };
            let sentence = format!(
                "{}; {then} {}, which is less.",
                describe(earlier),
                explanation::later(history.operation(later))
            );
            (vec![earlier, later], sentence)
        }
    };
    candidate.anomaly(history.operation(candidate.culprit).op.key(), operations, vec![sentence])
}
