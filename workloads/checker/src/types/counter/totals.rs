//! Checks counters whose adds return no sum ([`Op::Add`]), such as CRDT counters. Every add adds
//! one, so a total just counts adds.
//!
//! | level | a read returns |
//! |---|---|
//! | `eventual` | no more than the adds that were sent before it ended |
//! | `regular` | also no less than the adds that were acknowledged before it began |
//! | linearizable | what a single order of all operations gives; see [`super::additions`] |
//!
//! For example, if three adds were acknowledged before a read began, and five were sent before it
//! ended, `eventual` allows 0 to 5, and `regular` allows 3 to 5.
//!
//! The checks take O(n log n) time.

use std::collections::BTreeMap;

use splitbrain_history::level::{EVENTUAL, Level};
use splitbrain_history::names::counted;
use splitbrain_history::operation::{Key, Op, Outcome, Reply};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Operation, OperationId};

use super::{NAME, additions};
use crate::search::model::counter::{Action, Counter, Input, Output};
use crate::search::model::{Call, CallOf};
use crate::search::{Budget, Decision};
use crate::support::findings::{Candidate, Findings, Rank, with_anomalies};
use crate::support::time::{LogicalTime, begin, end};
use crate::support::{Undecidable, explanation, unjudged};

/// How many adds a counterexample shows. Its explanation counts all of them.
const ADDS_SHOWN: usize = 4;

/// The operations on one counter, in order of invocation.
#[derive(Default)]
struct CounterOperations<'h> {
    /// The adds that did not fail.
    adds: Vec<&'h Operation>,
    /// The reads that got a response.
    reads: Vec<&'h Operation>,
}

/// Returns the operations by counter, or the reason why the history cannot be judged.
fn counters(history: &History) -> Result<BTreeMap<&Key, CounterOperations<'_>>, Undecidable> {
    let mut counters: BTreeMap<&Key, CounterOperations<'_>> = BTreeMap::new();
    for operation in &history.operations {
        let counter = counters.entry(operation.op.key()).or_default();
        match (&operation.op, &operation.outcome) {
            (_, Outcome::Fail(_)) | (Op::Read { .. }, Outcome::Info(_)) => {}
            (Op::Read { .. }, _) => counter.reads.push(operation),
            (Op::Add { by: 1, .. }, _) => counter.adds.push(operation),
            (other, _) => {
                return Err(Undecidable::unexpected("only reads and adds of 1", other));
            }
        }
    }
    Ok(counters)
}

/// Returns the total that a read returned. An absent counter is 0.
pub(crate) fn total(read: &Operation) -> i64 {
    match read.reply() {
        Some(Reply::Read(Some(total))) => total.0,
        _ => 0,
    }
}

/// Checks the reads on counters whose adds return no sum. Uses the level in the header if it is
/// *convergent* (`eventual` or `regular`), and linearizability otherwise.
pub fn check(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let counters = match counters(history) {
        Ok(counters) => counters,
        Err(why) => return Judgement::unknown(NAME, why),
    };
    let level = match history.header.consistency.filter(Level::is_convergent) {
        None => CounterLevel::Linearizable,
        Some(level) if *level.spec == EVENTUAL => CounterLevel::Eventual,
        Some(_) => CounterLevel::Regular,
    };

    let mut findings = Findings::new();
    let mut non_linearizable = Vec::new();
    let mut adds = 0;
    let mut reads = 0;
    for counter in counters.values() {
        adds += counter.acknowledged().count() as u64;
        reads += counter.reads.len() as u64;

        // First check each read on its own: its total must be at most the adds that were sent and,
        // unless it may be stale, at least the acknowledged adds. Only look for a common order if
        // all reads pass.
        let found_before = findings.count();
        counter.check_bounds(level, &mut findings);
        let are_within_bounds = findings.count() == found_before;
        if level == CounterLevel::Linearizable && are_within_bounds {
            non_linearizable.extend(counter.find_non_linearizable());
        }
    }

    let (verdict, summary) = summarize(level, adds, reads);
    let judgement = findings.judge(NAME, verdict, summary, |candidate| explain(history, candidate));
    with_anomalies(judgement, non_linearizable).with_counts(&[("adds", adds), ("reads", reads)])
}

/// What a counter's reads must satisfy.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CounterLevel {
    Eventual,
    Regular,
    Linearizable,
}

/// The bound that a total violates.
#[derive(Clone, Copy)]
struct ViolatedBound {
    /// The number of adds that had been sent or, for a stale read, acknowledged.
    adds: usize,
    /// The last add counted in `adds`.
    last: Option<OperationId>,
}

/// Returns the verdict and summary to use if there is no anomaly.
fn summarize(level: CounterLevel, adds: u64, reads: u64) -> (Verdict, String) {
    let all = format!("{} and {}", counted(adds, "add"), counted(reads, "read"));
    if adds == 0 || reads == 0 {
        return (Verdict::Unknown, format!("{all} succeeded, so nothing can be checked"));
    }

    let summary = match level {
        CounterLevel::Linearizable => format!("found a valid order of {all}"),
        CounterLevel::Eventual => format!("{all}; no total exceeds the adds that were sent"),
        CounterLevel::Regular => format!("{all}; each total lies between acknowledged and sent"),
    };
    (Verdict::Pass, summary)
}

fn explain(history: &History, candidate: &Candidate<ViolatedBound>) -> Anomaly {
    let read = history.operation(candidate.culprit);
    let saw = explanation::saw(read);
    let adds = counted(candidate.proof.adds as u64, "add");

    let sentence = match candidate.kind {
        AnomalyKind::StaleRead => format!("{saw}, but {adds} of 1 had been acknowledged before."),
        _ => format!("{saw}, but {adds} of 1 had been sent by then, not counting failed ones."),
    };
    candidate.anomaly(read.op.key(), candidate.proof.last, vec![sentence])
}

impl<'h> CounterOperations<'h> {
    fn acknowledged(&self) -> impl Iterator<Item = &'h Operation> {
        self.adds.iter().copied().filter(|add| add.reply().is_some())
    }

    /// Compares each total with the adds that were sent before its read ended, and with the adds
    /// that were acknowledged before it began.
    fn check_bounds(&self, level: CounterLevel, findings: &mut Findings<ViolatedBound>) {
        let mut acknowledged: Vec<(LogicalTime, OperationId)> =
            self.acknowledged().map(|add| (end(add), add.id)).collect();
        acknowledged.sort_unstable();

        for read in &self.reads {
            let most = self.adds.partition_point(|add| begin(add) < end(read));
            let least = acknowledged.partition_point(|(ended, _)| *ended < begin(read));
            let may_be_stale = level == CounterLevel::Eventual || read.op.is_local();
            let rank = Rank { operations: 2, span: u64::from(read.id.0) };

            if !(0..=most as i64).contains(&total(read)) {
                let last = most.checked_sub(1).map(|index| self.adds[index].id);
                let bound = ViolatedBound { adds: most, last };
                findings.add(AnomalyKind::Phantom, read.id, rank, bound);
            } else if total(read) < least as i64 && !may_be_stale {
                let (_, last) = acknowledged[least - 1];
                let bound = ViolatedBound { adds: least, last: Some(last) };
                findings.add(AnomalyKind::StaleRead, read.id, rank, bound);
            }
        }
    }

    /// If no operation order explains all totals, returns the proof.
    fn find_non_linearizable(&self) -> Option<Anomaly> {
        let reads = self.reads.iter().filter(|read| !read.op.is_local());
        let mut operations: Vec<&Operation> = self.adds.iter().chain(reads).copied().collect();
        operations.sort_unstable_by_key(|operation| operation.id);
        let calls: Vec<CallOf<Counter>> = operations.iter().copied().map(as_call).collect();

        // Every add adds 1, and `decide` needs no search for equal amounts. So it doesn't use the
        // budget, and always reaches a decision.
        let model = Counter { initial: 0 };
        let Decision::Impossible(dead_end) = additions::decide(&model, &calls, Budget::default())
        else {
            return None;
        };
        let proof = additions::explain(&model, &calls, &dead_end).expect("the amounts are equal");

        // The anomaly shows all the proof's reads, but only its first few adds.
        let involved = proof.calls.iter().map(|index| operations[*index]);
        let shown_reads = involved.clone().filter(|operation| operation.op.is_read());
        let shown_adds = involved.filter(|operation| !operation.op.is_read()).take(ADDS_SHOWN);
        let mut shown: Vec<OperationId> =
            shown_reads.chain(shown_adds).map(|operation| operation.id).collect();
        shown.sort_unstable();

        let culprit = operations[proof.refused];
        Some(Anomaly {
            kind: AnomalyKind::NonLinearizable,
            key: culprit.op.key().clone(),
            culprit: culprit.id,
            operations: shown,
            swaps: Vec::new(),
            explanation: proof.sentences,
        })
    }
}

/// Translates a read or an add for [`additions`].
fn as_call(operation: &Operation) -> CallOf<Counter> {
    let is_read = operation.op.is_read();
    let action = if is_read { Action::Read } else { Action::Add(1) };
    let output = if is_read { Output::Sum(total(operation)) } else { Output::Done };
    Call {
        client: operation.client,
        input: Input { key: operation.op.key().clone(), action },
        output: operation.reply().map(|_| output),
        began: begin(operation),
        ended: operation.ended().map(|_| end(operation)),
    }
}
