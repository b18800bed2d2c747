//! Linearizability of counters whose increments add one and return the new sum.
//!
//! The sums number the increments. That forces the order of all operations, except among reads of
//! the same value:
//!
//! ```text
//!   reads of 0   the increment to 1   reads of 1   the increment to 2   ...
//! ```
//!
//! Two increments that return the same sum are a lost update. A sum that no increment returned must
//! come from an increment whose result is unknown, and which began before any operation that saw at
//! least this sum ended. The checker assigns the candidate that ended first, since the others can
//! wait. Each such increment can take a contiguous range of positions, so earliest deadline first
//! is exact (F. Glover, "Maximum matching in a convex bipartite graph", 1967). The history is
//! linearizable exactly if every sum gets an increment, and no operation ended before one at an
//! earlier position began.
//!
//! [`check`] judges the built-in workload. [`additions`] judges imported counters, whose increments
//! return no sum, and [`totals`] the workload without sums.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use super::support::explanation;
use super::support::findings::{Candidate, Findings};
use super::support::time::{ForcedOrder, Interval, LogicalTime, NEVER};
use super::unjudged;
use crate::history::{History, Operation, OperationId};
use crate::names::counted;
use crate::operation::{Op, Outcome, Reply};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

pub mod additions;
pub mod subset_sums;
pub mod totals;

pub(super) const NAME: &str = "counter";

/// Judges all counters of a history. The verdict is `unknown` if an increment adds anything but
/// one, because attributing a sum to increments is then the subset-sum problem.
pub fn check(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let mut counters: BTreeMap<&str, CounterHistory> = BTreeMap::new();
    for operation in history.operations.iter().filter(|operation| !operation.op.is_local()) {
        let counter = counters.entry(operation.op.key().as_str()).or_default();
        if let Err(why) = counter.record(operation) {
            return Judgement::unknown(NAME, why);
        }
    }
    let mut findings = Findings::new();
    let (mut increments, mut reads) = (0, 0);
    for counter in counters.values() {
        increments += counter.increments;
        reads += counter.reads;
        counter.check(&mut findings);
    }
    let (verdict, summary) = match increments {
        0 => (
            Verdict::Unknown,
            "no increment was acknowledged, so nothing can be checked".to_string(),
        ),
        _ => {
            let (increments, reads) = (counted(increments, "increment"), counted(reads, "read"));
            (Verdict::Pass, format!("one order of {increments} and {reads} exists"))
        }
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

#[derive(Clone, Copy)]
struct SumObservation {
    time: Interval,
    is_read: bool,
    is_final: bool,
}

#[derive(Clone, Copy, Debug)]
enum CounterViolation {
    /// Two increments made the same sum.
    SameSum { one: OperationId, other: OperationId },
    /// A sum exceeds the number of increments sent so far.
    TooHigh { seen: OperationId, sent: u64 },
    /// A sum is negative, or an increment returned zero.
    TooLow { seen: OperationId },
    /// A sum is lower than one that an earlier operation returned.
    Decrease { earlier: OperationId, later: OperationId },
    /// A sum is lower than the number of increments that had ended before.
    MissedIncrement { seen: OperationId },
}

impl CounterHistory {
    fn record(&mut self, operation: &Operation) -> Result<(), String> {
        let time = Interval::of(operation);
        let (value, is_read) = match (&operation.op, &operation.outcome) {
            (_, Outcome::Fail(_)) => return Ok(()),
            (Op::Increment { by, .. }, _) if *by != 1 => {
                return Err(format!("an increment by {by}: only those by one can be told apart"));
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
            (other, _) => return Err(format!("a counter with \"{other}\" is undecided")),
        };
        *(if is_read { &mut self.reads } else { &mut self.increments }) += 1;
        self.by_sum.entry(value).or_default().push(SumObservation {
            time,
            is_read,
            is_final: operation.is_final,
        });
        Ok(())
    }

    fn check(&self, findings: &mut Findings<CounterViolation>) {
        let mut unnumbered = self.unnumbered.clone();
        unnumbered.sort_unstable_by_key(|increment| (increment.begin, increment.by));
        let mut unnumbered = unnumbered.into_iter().peekable();
        // The unassigned increments that have begun, earliest end first.
        let mut waiting: BinaryHeap<Reverse<(LogicalTime, OperationId)>> = BinaryHeap::new();
        let mut order = ForcedOrder::new();
        // The previous sum, which is also the number of increments assigned so far.
        let mut below = 0;
        // For each sum, the first end of an operation that saw at least that sum. All increments up
        // to the sum must have begun by then.
        let mut deadlines: Vec<(i64, LogicalTime, OperationId)> = Vec::new();
        let mut first = (NEVER, OperationId(0));
        for (value, seen) in self.by_sum.iter().rev() {
            for SumObservation { time, .. } in seen {
                first = first.min((time.end, time.by));
            }
            deadlines.push((*value, first.0, first.1));
        }
        deadlines.reverse();
        let mut is_broken = false;
        for ((value, seen), (_, deadline, by)) in self.by_sum.iter().zip(deadlines) {
            let group = |is_read| seen.iter().filter(move |other| other.is_read == is_read);
            let mut increments: Vec<Interval> =
                group(false).map(|increment| increment.time).collect();
            increments.sort_unstable_by_key(|increment| increment.begin);
            for pair in increments.windows(2) {
                let (one, other) = (pair[0].by, pair[1].by);
                let span = pair[1].begin - pair[0].begin;
                findings.add(
                    AnomalyKind::LostUpdate,
                    other,
                    (2, span),
                    CounterViolation::SameSum { one, other },
                );
                is_broken = true;
            }
            let least = if increments.is_empty() { 0 } else { 1 };
            if *value < least {
                let by = group(least == 0).next().map_or(by, |first| first.time.by);
                findings.add(
                    AnomalyKind::Phantom,
                    by,
                    (1, 0),
                    CounterViolation::TooLow { seen: by },
                );
                is_broken = true;
            }
            // The sums that no increment returned, including this one if it was only read.
            let known = i64::from(!increments.is_empty());
            let missing = value - below - known;
            for filled in 0..missing {
                if is_broken {
                    break;
                }
                while let Some(increment) =
                    unnumbered.next_if(|increment| increment.begin <= deadline)
                {
                    waiting.push(Reverse((increment.end, increment.by)));
                }
                match waiting.pop() {
                    Some(Reverse((end, _))) => is_broken = report_missed(&order, end, findings),
                    None => {
                        let sent = u64::try_from(below + filled).unwrap_or(0);
                        let proof = CounterViolation::TooHigh { seen: by, sent };
                        findings.add(AnomalyKind::Phantom, by, (1, 0), proof);
                        is_broken = true;
                    }
                }
            }
            below = *value;
            // The increment to a value comes before the reads of it.
            for is_read in [false, true] {
                let members = group(is_read).map(|member| (member.time, member.is_final));
                order.push_group(members, |(earlier, _), (later, is_final)| {
                    let (kind, culprit) = match is_final && !is_read {
                        true => (AnomalyKind::LostWrite, earlier.by),
                        false => (AnomalyKind::StaleRead, later.by),
                    };
                    let proof = CounterViolation::Decrease { earlier: earlier.by, later: later.by };
                    findings.add(kind, culprit, (2, later.begin - earlier.end), proof);
                });
            }
        }
        // The unassigned increments come after all observed sums.
        waiting.extend(unnumbered.map(|increment| Reverse((increment.end, increment.by))));
        if let Some(Reverse((end, _))) = waiting.pop().filter(|_| !is_broken) {
            report_missed(&order, end, findings);
        }
    }
}

/// Reports an operation in `order` that began after an increment that it does not include had ended
/// at `end`. Returns whether there is one.
fn report_missed(
    order: &ForcedOrder<bool>,
    end: LogicalTime,
    findings: &mut Findings<CounterViolation>,
) -> bool {
    let Some((Interval { by, .. }, _)) = order.began_after(end) else { return false };
    findings.add(
        AnomalyKind::StaleRead,
        by,
        (3, 0),
        CounterViolation::MissedIncrement { seen: by },
    );
    true
}

fn explain(history: &History, candidate: &Candidate<CounterViolation>) -> Anomaly {
    let describe = |id: OperationId| explanation::operation(history.operation(id));
    let (operations, sentence) = match candidate.proof {
        CounterViolation::SameSum { one, other } => (
            vec![one, other],
            format!(
                "{}; {}: both added one, but both got the same result.",
                describe(one),
                describe(other)
            ),
        ),
        CounterViolation::TooHigh { seen, sent } => {
            let sent = counted(sent, "increment");
            let sentence = format!("{}, but only {sent} had been sent before.", describe(seen));
            (vec![seen], sentence)
        }
        CounterViolation::TooLow { seen } => {
            (vec![seen], format!("{}, but every increment adds only one.", describe(seen)))
        }
        CounterViolation::MissedIncrement { seen } => {
            let sentence = format!("{}, but more increments had ended before.", describe(seen));
            (vec![seen], sentence)
        }
        CounterViolation::Decrease { earlier, later } => {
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
