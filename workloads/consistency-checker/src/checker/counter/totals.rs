//! Checks counters whose adds return no sum ([`Op::Add`]), as those of a CRDT do. Every add is of
//! one, so a total is a number of adds.
//!
//! | level | a read returns |
//! |---|---|
//! | `eventual` | no more than the adds that were sent before it ended |
//! | `regular` | also no less than the adds that were acknowledged before it began |
//! | linearizable | what one order of all operations gives; see [`super::additions`] |
//!
//! The checks take O(n log n) time.

use std::collections::BTreeMap;

use super::{NAME, additions};
use crate::checker::search::{Budget, Decision};
use crate::checker::support::explanation;
use crate::checker::support::findings::{Findings, with_anomalies};
use crate::checker::support::time::{LogicalTime, begin, end};
use crate::checker::unjudged;
use crate::history::level::{EVENTUAL, Level};
use crate::history::{History, Operation, OperationId};
use crate::model::Call;
use crate::model::counter::{Action, Counter, Input, Output};
use crate::names::counted;
use crate::operation::{Key, Op, Outcome, Reply};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

/// The number of adds that a counterexample shows. Its explanation counts all of them.
const ADDS_SHOWN: usize = 4;

/// The operations on one counter, in order of invocation.
#[derive(Default)]
struct CounterOperations<'h> {
    /// The adds that did not fail.
    adds: Vec<&'h Operation>,
    /// The reads that were answered.
    reads: Vec<&'h Operation>,
}

/// Returns the operations by counter, or the reason why the history cannot be judged.
fn counters(history: &History) -> Result<BTreeMap<&Key, CounterOperations<'_>>, String> {
    let mut counters: BTreeMap<&Key, CounterOperations<'_>> = BTreeMap::new();
    for operation in &history.operations {
        let counter = counters.entry(operation.op.key()).or_default();
        match (&operation.op, &operation.outcome) {
            (_, Outcome::Fail(_)) | (Op::Read { .. }, Outcome::Info(_)) => {}
            (Op::Read { .. }, _) => counter.reads.push(operation),
            (Op::Add { by: 1, .. }, _) => counter.adds.push(operation),
            (other, _) => {
                return Err(format!("expected only reads and adds of 1, got \"{other}\""));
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

/// Checks the reads at the level in the header if that is `eventual` or `regular`, and else for
/// linearizability.
pub fn check(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let counters = match counters(history) {
        Ok(counters) => counters,
        Err(why) => return Judgement::unknown(NAME, why),
    };
    let level = history.header.consistency.filter(Level::is_convergent);
    let may_be_stale = level.is_some_and(|level| *level.spec == EVENTUAL);
    let is_linearizable = level.is_none();
    let (mut findings, mut unordered, mut adds, mut reads) = (Findings::new(), Vec::new(), 0, 0);
    for counter in counters.values() {
        let mut acknowledged: Vec<(LogicalTime, OperationId)> =
            counter.acknowledged().map(|add| (end(add), add.id)).collect();
        acknowledged.sort_unstable();
        adds += acknowledged.len() as u64;
        reads += counter.reads.len() as u64;
        let found_before = findings.count();
        for read in &counter.reads {
            let most = counter.adds.partition_point(|add| begin(add) < end(read));
            let least = acknowledged.partition_point(|(ended, _)| *ended < begin(read));
            let rank = (2, u64::from(read.id.0));
            if !(0..=most as i64).contains(&total(read)) {
                let last = most.checked_sub(1).map(|index| counter.adds[index].id);
                findings.add(AnomalyKind::Phantom, read.id, rank, (most, last));
            } else if total(read) < least as i64 && !may_be_stale && !read.op.is_local() {
                let last = Some(acknowledged[least - 1].1);
                findings.add(AnomalyKind::StaleRead, read.id, rank, (least, last));
            }
        }
        if is_linearizable && findings.count() == found_before {
            unordered.extend(counter.without_order());
        }
    }
    let all = format!("{} and {}", counted(adds, "add"), counted(reads, "read"));
    let (verdict, summary) = match (adds.min(reads), is_linearizable, may_be_stale) {
        (0, ..) => (Verdict::Unknown, format!("{all} succeeded, so nothing can be checked")),
        (_, true, _) => (Verdict::Pass, format!("one order of {all} exists")),
        (_, _, true) => (Verdict::Pass, format!("{all}; no total exceeds the adds that were sent")),
        _ => (Verdict::Pass, format!("{all}; each total lies between acknowledged and sent")),
    };
    let judgement = findings.judge(NAME, verdict, summary, |candidate| {
        let (read, (bound, last)) = (history.operation(candidate.culprit), candidate.proof);
        let (saw, adds) = (explanation::saw(read), counted(bound as u64, "add"));
        let sentence = match candidate.kind {
            AnomalyKind::StaleRead => {
                format!("{saw}, but {adds} of 1 had been acknowledged before.")
            }
            _ => format!("{saw}, but {adds} of 1 had been sent by then, not counting failed ones."),
        };
        candidate.anomaly(read.op.key(), last, vec![sentence])
    });
    with_anomalies(judgement, unordered).with_counts(&[("adds", adds), ("reads", reads)])
}

impl<'h> CounterOperations<'h> {
    fn acknowledged(&self) -> impl Iterator<Item = &'h Operation> {
        self.adds.iter().copied().filter(|add| add.reply().is_some())
    }

    /// Returns the proof that no order of the operations explains all totals, if none does.
    fn without_order(&self) -> Option<Anomaly> {
        let reads = self.reads.iter().filter(|read| !read.op.is_local());
        let mut operations: Vec<&Operation> = self.adds.iter().chain(reads).copied().collect();
        operations.sort_unstable_by_key(|operation| operation.id);
        let call = |operation: &&Operation| {
            let (action, output) = match operation.op.is_read() {
                true => (Action::Read, Output::Sum(total(operation))),
                false => (Action::Add(1), Output::Done),
            };
            Call {
                client: operation.client,
                input: Input { key: operation.op.key().clone(), action },
                output: operation.reply().map(|_| output),
                began: begin(operation),
                ended: operation.ended().map(|_| end(operation)),
            }
        };
        let (model, calls) = (Counter { initial: 0 }, Vec::from_iter(operations.iter().map(call)));
        // Equal amounts need no search, so the budget is not used and there is always a decision.
        let Decision::Impossible(dead_end) = additions::decide(&model, &calls, Budget::default())
        else {
            return None;
        };
        let proof = additions::explain(&model, &calls, &dead_end).expect("the amounts are equal");
        let (reads, adds): (Vec<&Operation>, Vec<_>) =
            proof.calls.iter().map(|index| operations[*index]).partition(|one| one.op.is_read());
        let mut shown: Vec<OperationId> =
            reads.iter().chain(adds.iter().take(ADDS_SHOWN)).map(|one| one.id).collect();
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
