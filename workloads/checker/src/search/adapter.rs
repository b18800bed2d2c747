//! Runs the general search on a history's operations, and turns a counterexample into an anomaly.

use splitbrain_history::operation::Key;
use splitbrain_history::verdict::{Anomaly, AnomalyKind};
use splitbrain_history::{History, Operation, OperationId};

use crate::search::model::{Call, CallOf, Model};
use crate::search::{self, Budget, Counterexample, DeadEnd, Decision, UndecidedReason};
use crate::support::explanation;

/// The result of searching for a linearization.
#[derive(Debug)]
pub(crate) enum SearchResult {
    Linearizable,
    Violation(Anomaly),
    /// The search exceeded its budget.
    Undecided(UndecidedReason),
}

/// Describes where and why the search gave up.
pub(crate) fn gave_up(UndecidedReason { from, to, why }: &UndecidedReason) -> String {
    format!("the search gave up between the events {from} and {to}: {why}")
}

/// Searches for a linearization of `calls`. If there is none, `explain` completes the anomaly, which
/// has the operations of a minimal counterexample but no explanation yet.
pub(crate) fn search<M: Model>(
    model: &M,
    history: &History,
    budget: Budget<'_>,
    calls: Vec<(OperationId, CallOf<M>)>,
    explain: impl FnOnce(Anomaly, &Counterexample, &[CallOf<M>]) -> Anomaly,
) -> SearchResult {
    let (ids, calls): (Vec<OperationId>, Vec<CallOf<M>>) = calls.into_iter().unzip();
    let counterexample = match search::decide(model, &calls, budget) {
        Decision::Possible => return SearchResult::Linearizable,
        Decision::Undecided(overrun) => return SearchResult::Undecided(overrun),
        Decision::Impossible(dead_end) => search::minimize(model, &calls, &dead_end, budget),
    };

    let culprit = ids[counterexample.dead_end.refused];
    let mut operations: Vec<OperationId> =
        counterexample.calls.iter().map(|index| ids[*index]).collect();
    operations.sort_unstable();

    let anomaly = Anomaly {
        kind: AnomalyKind::NonLinearizable,
        key: history.operation(culprit).op.key().clone(),
        culprit,
        operations,
        swaps: Vec::new(),
        explanation: Vec::new(),
    };
    SearchResult::Violation(explain(anomaly, &counterexample, &calls))
}

/// Searches one key's operations. `translate` returns the model's input and output for an
/// operation, or `None` if the operation had no effect and observed nothing.
pub(crate) fn search_key<M: Model>(
    model: &M,
    history: &History,
    budget: Budget<'_>,
    key: &Key,
    translate: impl Fn(&Operation) -> Option<(M::Input, Option<M::Output>)>,
) -> SearchResult {
    let mut calls: Vec<(OperationId, CallOf<M>)> = Vec::new();
    for operation in &history.operations {
        if operation.op.is_local() || operation.op.key() != key {
            continue;
        }
        let Some((input, output)) = translate(operation) else { continue };
        let call = Call {
            client: operation.client,
            input,
            output,
            began: operation.invoked.seq,
            ended: operation.ended(),
        };
        calls.push((operation.id, call));
    }

    search(model, history, budget, calls, |anomaly, counterexample, _| {
        let culprit = history.operation(anomaly.culprit);
        let sentence = explain_dead_end(key, culprit, &counterexample.dead_end);
        Anomaly { explanation: vec![sentence], ..anomaly }
    })
}

/// Contrasts the response to `culprit` with the states that `key` could have had before it.
fn explain_dead_end(key: &Key, culprit: &Operation, dead_end: &DeadEnd) -> String {
    let listed: Vec<&str> = dead_end.last.iter().map(|last| last.state.as_str()).collect();
    let states = if dead_end.states > listed.len() {
        format!("one of {} things", dead_end.states)
    } else {
        listed.join(" or ")
    };

    let culprit = explanation::operation(culprit);
    format!(
        "No order explains these operations: {culprit}, but before that {key} can only have \
         held {states}."
    )
}
