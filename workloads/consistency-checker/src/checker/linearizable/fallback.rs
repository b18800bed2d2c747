//! Runs the general search on keys with repeated values, deletes, or refusals that do not report
//! what they saw.

use crate::checker::search::adapter::{self, SearchResult};
use crate::checker::search::{self, Budget, Counterexample, Decision, UndecidedReason};
use crate::checker::support::explanation;
use crate::checker::support::findings::{Findings, restore_anomaly_ids};
use crate::checker::support::versions::Versions;
use crate::history::{History, Operation, OperationId, Operations};
use crate::model::register::{self, Register};
use crate::model::{CallOf, Model};
use crate::operation::{Key, Op, Outcome, Reason, Reply, Value};
use crate::verdict::{Anomaly, AnomalyKind, Verdict};

use super::{KeySink, NAME, check_key, explain};

/// The number of final states that an explanation shows.
const STATES_SHOWN: usize = 3;

/// Searches for an order of the operations of one key.
pub(super) fn search(
    history: &History,
    key: &Key,
    operations: &[OperationId],
    budget: Budget<'_>,
) -> SearchResult {
    let calls = register::calls(history, operations);
    adapter::search(&Register, history, budget, calls, |found, counterexample, calls| {
        let Some(anomaly) = classify(history, key, &found.operations, counterexample.until) else {
            return explain_by_states(history, found, calls, counterexample);
        };
        // The counterexample omits writes that were sent too late to matter. With such a write the
        // anomaly is a future read, not a phantom.
        let Some(late) = late_write(history, operations, &anomaly) else { return anomaly };
        let mut kept = [&found.operations[..], &[late]].concat();
        kept.sort_unstable();
        kept.dedup();
        classify(history, key, &kept, counterexample.until).unwrap_or(anomaly)
    })
}

/// Returns a linearization of one key, or the reason why there is none.
pub(super) fn witness(
    history: &History,
    operations: &[OperationId],
    budget: Budget<'_>,
) -> Result<Vec<OperationId>, String> {
    let (ids, calls): (Vec<OperationId>, Vec<CallOf<Register>>) =
        register::calls(history, operations).into_iter().unzip();
    match search::witness(&Register, &calls, budget) {
        Ok(orders) => Ok(orders.into_iter().flatten().map(|index| ids[index]).collect()),
        Err(decision) => Err(match *decision {
            Decision::Undecided(UndecidedReason { why, .. }) => {
                format!("the search gave up with {why}")
            }
            _ => "no order exists".to_string(),
        }),
    }
}

/// Returns the first write of a phantom's value, if it was sent after the read had ended.
fn late_write(
    history: &History,
    operations: &[OperationId],
    phantom: &Anomaly,
) -> Option<OperationId> {
    let read = history.operation(phantom.culprit);
    let seen = match read.reply().filter(|_| phantom.kind == AnomalyKind::Phantom)? {
        Reply::Read(seen) | Reply::Compared { observed: seen, .. } => (*seen)?,
        _ => return None,
    };
    let mut all = operations.iter().map(|id| history.operation(*id));
    let write = all.find(|operation| {
        matches!(operation.op, Op::Write { value, .. } | Op::CompareAndSet { value, .. } if value == seen)
            && !matches!(operation.outcome, Outcome::Fail(_))
    })?;
    (Some(write.invoked.seq) > read.ended()).then_some(write.id)
}

/// Gives a counterexample a specific name. Its few operations often have unique values, so the
/// algorithm for those can classify it.
fn classify(history: &History, key: &Key, kept: &[OperationId], until: u64) -> Option<Anomaly> {
    let may_need_absence = kept.iter().map(|id| history.operation(*id)).any(|operation| {
        matches!(operation.reply(), Some(Reply::Read(None)))
            || matches!(operation.op, Op::CompareAndSet { .. })
    });
    let operations = kept.iter().zip(0..).map(|(id, index)| {
        let mut operation: Operation = history.operation(*id).clone();
        // If no answer depends on absence, a delete acts like a write of a value that is never
        // read.
        if !may_need_absence
            && matches!(operation.op, Op::Delete { .. })
            && operation.reply().is_some()
        {
            operation.op = Op::Write { key: key.clone(), value: Value::intern("absent") };
            operation.outcome = Outcome::Ok(Reply::Written);
        }
        operation.id = OperationId(index);
        if operation.completed.is_some_and(|completed| completed.seq > until) {
            operation.outcome = Outcome::Info(Reason::new("open"));
        }
        operation
    });
    let header = history.header.clone();
    let small =
        History { header, operations: Operations::in_order(operations.collect()), complete: true };
    let all: Vec<OperationId> = small.operations.iter().map(|operation| operation.id).collect();
    let versions = Versions::of(&small, key.clone(), &all).ok()?;
    let mut findings = Findings::new();
    check_key(&versions, &mut KeySink { findings: &mut findings, key: 0, found: false });
    let judgement = findings.judge(NAME, Verdict::Unknown, String::new(), |candidate| {
        explain::anomaly(&versions, candidate)
    });
    let mut anomaly = judgement.anomalies.into_iter().next()?;
    restore_anomaly_ids(&mut anomaly, kept);
    Some(anomaly)
}

/// Explains a counterexample by the states that the search reached.
fn explain_by_states(
    history: &History,
    anomaly: Anomaly,
    calls: &[CallOf<Register>],
    counterexample: &Counterexample,
) -> Anomaly {
    let dead_end = &counterexample.dead_end;
    let (key, culprit) = (&anomaly.key, anomaly.culprit);
    let states: Vec<&str> = dead_end.last.iter().map(|last| last.state.as_str()).collect();
    let states = match dead_end.states > states.len() {
        true => format!("one of {} values", dead_end.states),
        false => either(&states),
    };
    let mut explanation = vec![format!(
        "No order explains these operations: {}, but before that {key} can only have been \
         {states}.",
        explanation::operation(history.operation(culprit)),
    )];
    let is_spurious = calls[dead_end.refused].output == Some(register::Output::RefusedSilently);
    for last in dead_end.last.iter().take(STATES_SHOWN).filter(|last| last.refuses.len() > 1) {
        let refused = last.refuses.iter().map(|index| {
            let call = &calls[*index];
            let description = Register.show_call(&call.input, call.output.as_ref());
            format!("{} \"{description}\"", call.client)
        });
        explanation.push(format!(
            "If it was {}, none of these answers was possible: {}.",
            last.state,
            refused.collect::<Vec<_>>().join(", ")
        ));
    }
    if !counterexample.is_minimal {
        explanation.push(
            "Perhaps not all of these operations are needed; finding out would take too long."
                .into(),
        );
    }
    Anomaly {
        kind: match is_spurious && dead_end.states == 1 {
            true => AnomalyKind::SpuriousMismatch,
            false => AnomalyKind::NonLinearizable,
        },
        explanation,
        ..anomaly
    }
}

/// Formats "1, 2 or 3".
fn either(alternatives: &[&str]) -> String {
    match alternatives {
        [] => "nothing".to_string(),
        [one] => (*one).to_string(),
        [others @ .., last] => format!("{} or {last}", others.join(", ")),
    }
}
