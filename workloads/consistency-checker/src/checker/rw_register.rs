//! Strict serializability of transactions that read and write registers.
//!
//! If written values are unique, [`transactions`] decides it. Otherwise the general search tries
//! orders of whole transactions, which is slow if many of them overlap.

use super::search::Counterexample;
use super::search::adapter::{self, SearchResult};
use super::support::explanation;
use super::support::findings::with_anomalies;
use super::transactions;
use super::transactions::Analysis;
use crate::checker::search::Budget;
use crate::history::{History, Operation, OperationId};
use crate::model::multi_register::{MultiRegister, ReadValues, Step as ModelStep, Text};
use crate::model::{Call, CallOf};
use crate::names::counted;
use crate::operation::{ClientId, Op, Outcome, Reply, Step, StepReply, Value};
use crate::verdict::{Anomaly, Judgement, Verdict};

/// The model's value for an absent register. No real value is displayed like this.
const ABSENT: &str = "nil";

/// Judges the transactions by strict serializability.
pub fn check(history: &History, budget: Budget<'_>) -> Judgement {
    check_and_keep(history, budget).0
}

/// Like [`check`], but also returns the analysis of the history, to be reused for other levels.
pub(crate) fn check_and_keep<'h>(
    history: &'h History,
    budget: Budget<'h>,
) -> (Judgement, Option<Analysis<'h>>) {
    transactions::check_unique(history, budget).unwrap_or_else(|_| (search(history, budget), None))
}

/// Searches for one order of all transactions that explains every answer.
fn search(history: &History, budget: Budget<'_>) -> Judgement {
    let calls = match calls(history) {
        Ok(calls) => calls,
        Err(why) => return Judgement::unknown(transactions::NAME, why),
    };
    let is_answered = |(id, call): &(OperationId, CallOf<MultiRegister>)| {
        call.output.is_some() && history.operation(*id).client != ClientId::INITIAL
    };
    if !calls.iter().any(is_answered) {
        let why = "no operation was answered, so nothing can be checked";
        return Judgement::unknown(transactions::NAME, why);
    }
    let transactions = counted(calls.len() as u64, "transaction");
    let result = adapter::search(
        &model(),
        history,
        budget,
        calls,
        |anomaly, Counterexample { dead_end, .. }, _| {
            let culprit = explanation::operation(history.operation(anomaly.culprit));
            let mut explanation = vec![format!("No order explains these operations: {culprit}.")];
            let states: Vec<&str> = dead_end.last.iter().map(|last| last.state.as_str()).collect();
            if dead_end.states == states.len() && !states.is_empty() {
                explanation.push(format!("Before it the registers were {}.", states.join(", or ")));
            }
            Anomaly { explanation, ..anomaly }
        },
    );
    let unknown = |summary: &str| Judgement::unknown(transactions::NAME, summary);
    match (result, &history.header.no_pass_reason) {
        (SearchResult::Violation(anomaly), _) => with_anomalies(unknown(""), vec![anomaly]),
        (SearchResult::Undecided(overrun), _) => unknown(&overrun.why),
        (SearchResult::Linearizable, Some(doubt)) => unknown(doubt),
        (SearchResult::Linearizable, None) => {
            let summary = format!("one order of {transactions} explains every answer");
            Judgement { verdict: Verdict::Pass, ..unknown(&summary) }
        }
    }
}

/// Returns the model in which all registers are absent at first.
pub fn model() -> MultiRegister {
    MultiRegister { otherwise: Some(Text::from(ABSENT)), ..MultiRegister::default() }
}

/// Translates the transactions to calls of the model, and omits failed and empty ones. Fails if an
/// operation is not an unconditional transaction of reads, writes and deletes.
pub fn calls(history: &History) -> Result<Vec<(OperationId, CallOf<MultiRegister>)>, String> {
    let calls = history
        .operations
        .iter()
        .filter_map(|operation| Some((operation.id, call(operation).transpose()?)));
    calls.map(|(id, call)| Ok((id, call?))).collect()
}

fn call(operation: &Operation) -> Result<Option<CallOf<MultiRegister>>, String> {
    let unsupported = || {
        let op = &operation.op;
        Err(format!("expected transactions that read and write registers, got \"{op}\""))
    };
    let Op::Transaction(transaction) = &operation.op else { return unsupported() };
    if !transaction.conditions.is_empty() || !transaction.otherwise.is_empty() {
        return unsupported();
    }
    let text = |value: Option<Value>| {
        value.map_or_else(|| Text::from(ABSENT), |value| Text::from(value.to_string()))
    };
    let mut input = Vec::with_capacity(transaction.then.len());
    for step in &transaction.then {
        input.push(match step {
            Step::Read(key) => ModelStep::Read(key.clone()),
            Step::Write(key, value) => ModelStep::Write(key.clone(), text(Some(*value))),
            Step::Delete(key) => ModelStep::Write(key.clone(), text(None)),
            _ => return unsupported(),
        });
    }
    let output: Option<ReadValues> = match &operation.outcome {
        Outcome::Fail(_) => return Ok(None),
        Outcome::Ok(Reply::Transacted { results, .. }) => Some(
            results
                .iter()
                .map(|result| match result {
                    StepReply::Read(seen) => Some(text(*seen)),
                    _ => None,
                })
                .collect(),
        ),
        _ => None,
    };
    let (client, began, ended) = (operation.client, operation.invoked.seq, operation.ended());
    let call = Call { client, input, output, began, ended };
    Ok((!call.input.is_empty()).then_some(call))
}
