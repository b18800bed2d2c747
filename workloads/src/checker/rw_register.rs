//! Transactions that read and write registers: whether one order of them explains every answer.
//!
//! Where values are unique, [`transactions`] finds it out. Where they repeat, the general search tries
//! orders of whole transactions, which takes long where many overlap. Called through `workload`, and by
//! `witness`.

use super::search::{self, Budget, Decision};
use super::support::explanation;
use super::transactions;
use super::transactions::Analysis;
use crate::history::{History, Operation, OperationId};
use crate::model::multi_register::{MultiRegister, ReadValues, Step as ModelStep, Text};
use crate::model::{Call, CallOf};
use crate::names::counted;
use crate::operation::{ClientId, Op, Outcome, Reply, Step, StepReply, Value};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

/// What an absent register holds, for the model. No value is shown so.
const ABSENT: &str = "nil";

/// Judges the transactions by strict serializability.
pub fn check(history: &History) -> Judgement {
    check_and_keep(history).0
}

/// The same, with what was read of the history, for other levels.
pub(crate) fn check_and_keep(history: &History) -> (Judgement, Option<Analysis<'_>>) {
    transactions::check_unique(history).unwrap_or_else(|_| (search(history), None))
}

/// Searches for one order of all transactions that explains every answer.
fn search(history: &History) -> Judgement {
    let calls = match calls(history) {
        Ok(calls) => calls,
        Err(what) => return Judgement::unknown(transactions::NAME, what),
    };
    let is_answered = |(id, call): &(OperationId, CallOf<MultiRegister>)| {
        call.output.is_some() && history.operation(*id).client != ClientId::INITIAL
    };
    if !calls.iter().any(is_answered) {
        let why = "no operation was answered, so nothing can be checked";
        return Judgement::unknown(transactions::NAME, why);
    }
    let (ids, calls): (Vec<OperationId>, Vec<CallOf<MultiRegister>>) = calls.into_iter().unzip();
    let model = model();
    let refusal = match search::decide(&model, &calls, Budget::default()) {
        Decision::Possible => {
            if let Some(doubt) = &history.header.no_pass_reason {
                return Judgement::unknown(transactions::NAME, doubt);
            }
            let transactions = counted(calls.len() as u64, "transaction");
            let order = format!("one order of {transactions} explains every answer");
            let judgement = Judgement::unknown(transactions::NAME, order);
            return Judgement { verdict: Verdict::Pass, ..judgement };
        }
        Decision::Undecided(overrun) => return Judgement::unknown(transactions::NAME, overrun.why),
        Decision::Impossible(refusal) => refusal,
    };
    let core = search::core(&model, &calls, &refusal);
    let mut operations: Vec<OperationId> = core.calls.iter().map(|index| ids[*index]).collect();
    operations.sort_unstable();
    let culprit = ids[core.refusal.refused];
    let refused = history.operation(culprit);
    let mut explanation =
        vec![format!("No order explains these operations: {}.", explanation::operation(refused))];
    let states = core.refusal.last.iter().map(|last| last.state.as_str()).collect::<Vec<_>>();
    if core.refusal.states == states.len() && !states.is_empty() {
        explanation.push(format!("Before it the registers were {}.", states.join(", or ")));
    }
    let mut judgement = Judgement::unknown(transactions::NAME, "1 non-linearizable");
    judgement.verdict = Verdict::Fail;
    judgement.count(AnomalyKind::NonLinearizable, culprit);
    judgement.anomalies.push(Anomaly {
        kind: AnomalyKind::NonLinearizable,
        key: refused.op.key().clone(),
        culprit,
        operations,
        swaps: Vec::new(),
        explanation,
    });
    judgement
}

/// Registers that all begin absent.
pub(crate) fn model() -> MultiRegister {
    MultiRegister { otherwise: Some(Text::from(ABSENT)), ..MultiRegister::default() }
}

/// The transactions as calls of the model, without those that did not happen or say nothing.
///
/// # Errors
///
/// An operation that is no such transaction.
pub(crate) fn calls(
    history: &History,
) -> Result<Vec<(OperationId, CallOf<MultiRegister>)>, String> {
    let calls = history.operations.iter().filter_map(|it| Some((it.id, call(it).transpose()?)));
    calls.map(|(id, call)| Ok((id, call?))).collect()
}

fn call(operation: &Operation) -> Result<Option<CallOf<MultiRegister>>, String> {
    let unfit = || {
        let op = &operation.op;
        Err(format!("expected transactions that read and write registers, got \"{op}\""))
    };
    let Op::Transaction(transaction) = &operation.op else { return unfit() };
    if !transaction.conditions.is_empty() || !transaction.otherwise.is_empty() {
        return unfit();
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
            _ => return unfit(),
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
