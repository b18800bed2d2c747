//! Checks strict serializability for transactions that read and write registers.
//!
//! If written values are unique, [`transactions`] decides it. But if two transactions both write
//! `x=1`, for example, we can't tell which of them a reader saw. We then use the general search to
//! try orders of whole transactions, which is slow if many of them overlap.

use splitbrain_history::names::counted;
use splitbrain_history::operation::{ClientId, Op, Outcome, Reply, Step, StepReply, Value};
use splitbrain_history::verdict::{Anomaly, Judgement, Verdict};
use splitbrain_history::{History, Operation, OperationId};

use super::{self as transactions, Analysis};
use crate::search::adapter::{self, SearchResult};
use crate::search::model::multi_register::{MultiRegister, ReadValues, Step as ModelStep, Text};
use crate::search::model::{Call, CallOf};
use crate::search::{Budget, Counterexample};
use crate::support::findings::with_anomalies;
use crate::support::{Undecidable, explanation};

/// The model's value for an absent register. No real value is displayed like this.
const ABSENT: &str = "nil";

/// Checks the transactions for strict serializability.
pub fn check(history: &History, budget: Budget<'_>) -> Judgement {
    check_and_keep(history, budget).0
}

/// Like [`check`], but also returns the history's analysis, to be reused for other levels.
pub(crate) fn check_and_keep<'h>(
    history: &'h History,
    budget: Budget<'h>,
) -> (Judgement, Option<Analysis<'h>>) {
    transactions::check_unique(history, budget).unwrap_or_else(|_| (search(history, budget), None))
}

/// Searches for a single transaction order that explains every response.
fn search(history: &History, budget: Budget<'_>) -> Judgement {
    let unknown = |summary: &str| Judgement::unknown(transactions::NAME, summary);
    let calls = match calls(history) {
        Ok(calls) => calls,
        Err(why) => return unknown(&why.to_string()),
    };

    // Writes that set initial values do not count, because they test nothing.
    let is_answered = |(id, call): &(OperationId, CallOf<MultiRegister>)| {
        call.output.is_some() && history.operation(*id).client != ClientId::INITIAL
    };
    if !calls.iter().any(is_answered) {
        return unknown("no operation got a response, so nothing can be checked");
    }

    let transactions = counted(calls.len() as u64, "transaction");
    let result = adapter::search(&model(), history, budget, calls, |anomaly, counterexample, _| {
        explain(history, anomaly, counterexample)
    });

    match (result, &history.header.no_pass_reason) {
        // `with_anomalies` replaces the verdict and the empty summary.
        (SearchResult::Violation(anomaly), _) => with_anomalies(unknown(""), vec![anomaly]),
        (SearchResult::Undecided(overrun), _) => unknown(&overrun.why),
        // The importer dropped information that could reveal a violation.
        (SearchResult::Linearizable, Some(doubt)) => unknown(doubt),
        (SearchResult::Linearizable, None) => {
            let summary = format!("one order of {transactions} explains every response");
            Judgement { verdict: Verdict::Pass, ..unknown(&summary) }
        }
    }
}

/// Adds the explanation to an anomaly. We only list the states before the culprit if we know them
/// all.
fn explain(history: &History, anomaly: Anomaly, counterexample: &Counterexample) -> Anomaly {
    let culprit = explanation::operation(history.operation(anomaly.culprit));
    let mut explanation = vec![format!("No order explains these operations: {culprit}.")];

    let dead_end = &counterexample.dead_end;
    let states: Vec<&str> = dead_end.last.iter().map(|last| last.state.as_str()).collect();
    if dead_end.states == states.len() && !states.is_empty() {
        explanation.push(format!("Before it the registers were {}.", states.join(", or ")));
    }
    Anomaly { explanation, ..anomaly }
}

/// Returns the model in which all registers start out absent.
pub fn model() -> MultiRegister {
    MultiRegister { otherwise: Some(Text::from(ABSENT)), ..MultiRegister::default() }
}

/// Translates the transactions to model calls, omitting failed and empty transactions. Fails unless
/// every operation is an unconditional transaction with only reads, writes and deletes.
pub fn calls(history: &History) -> Result<Vec<(OperationId, CallOf<MultiRegister>)>, Undecidable> {
    let mut calls = Vec::new();
    for operation in &history.operations {
        if let Some(call) = to_call(operation)? {
            calls.push((operation.id, call));
        }
    }
    Ok(calls)
}

/// Translates one transaction; `None` if it failed or is empty.
fn to_call(operation: &Operation) -> Result<Option<CallOf<MultiRegister>>, Undecidable> {
    let op = &operation.op;
    let Some(input) = to_model_steps(op) else {
        return Err(Undecidable::unexpected("transactions that read and write registers", op));
    };
    if input.is_empty() || matches!(operation.outcome, Outcome::Fail(_)) {
        return Ok(None);
    }

    let output: Option<ReadValues> = match &operation.outcome {
        Outcome::Ok(Reply::Transacted { results, .. }) => {
            Some(results.iter().map(value_read).collect())
        }
        _ => None,
    };
    Ok(Some(Call {
        client: operation.client,
        input,
        output,
        began: operation.invoked.seq,
        ended: operation.ended(),
    }))
}

/// Returns the steps in an unconditional register transaction, or `None` for any other operation.
fn to_model_steps(op: &Op) -> Option<Vec<ModelStep>> {
    let Op::Transaction(transaction) = op else { return None };
    if !transaction.conditions.is_empty() || !transaction.otherwise.is_empty() {
        return None;
    }

    let mut steps = Vec::with_capacity(transaction.then.len());
    for step in &transaction.then {
        steps.push(match step {
            Step::Read(key) => ModelStep::Read(key.clone()),
            Step::Write(key, value) => ModelStep::Write(key.clone(), to_text(Some(*value))),
            Step::Delete(key) => ModelStep::Write(key.clone(), to_text(None)),
            _ => return None,
        });
    }
    Some(steps)
}

fn value_read(result: &StepReply) -> Option<Text> {
    match result {
        StepReply::Read(seen) => Some(to_text(*seen)),
        _ => None,
    }
}

fn to_text(value: Option<Value>) -> Text {
    value.map_or_else(|| Text::from(ABSENT), |value| Text::from(value.to_string()))
}
