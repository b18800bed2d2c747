//! Runs the general search on keys where a read doesn't identify its write: keys with repeated
//! values, deletes, or failed compare-and-sets that do not report what they saw.
//!
//! For example, if two clients both write 1, we can't tell which write a read of 1 saw, so we have
//! to search. If the search fails, the shrunk counterexample often has unique values again, which
//! lets us name the anomaly precisely.

use splitbrain_history::operation::{Key, Op, Outcome, Reason, Reply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Verdict};
use splitbrain_history::{History, Operation, OperationId, Operations};

use super::{KeySink, NAME, check_key, explain};
use crate::search::adapter::{self, SearchResult};
use crate::search::model::register::{self, Register};
use crate::search::model::{CallOf, Model};
use crate::search::{Budget, Counterexample, LastState};
use crate::support::explanation;
use crate::support::findings::{Findings, restore_anomaly_ids};
use crate::support::versions::Versions;

/// How many final states an explanation shows.
const STATES_SHOWN: usize = 3;

/// Searches for a legal order of one key's operations.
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

        // The counterexample omits writes that were sent too late to matter. But if there is such a
        // write, the anomaly is a future read, not a phantom.
        let Some(late) = late_write(history, operations, &anomaly) else { return anomaly };
        let mut kept = [&found.operations[..], &[late]].concat();
        kept.sort_unstable();
        kept.dedup();
        classify(history, key, &kept, counterexample.until).unwrap_or(anomaly)
    })
}

/// Returns the first write that sent a phantom's value, if it was sent after the read ended.
fn late_write(
    history: &History,
    operations: &[OperationId],
    phantom: &Anomaly,
) -> Option<OperationId> {
    if phantom.kind != AnomalyKind::Phantom {
        return None;
    }

    let read = history.operation(phantom.culprit);
    let seen = match read.reply()? {
        Reply::Read(seen) | Reply::Compared { observed: seen, .. } => (*seen)?,
        _ => return None,
    };

    let mut all = operations.iter().map(|id| history.operation(*id));
    let write = all.find(|operation| may_have_written(operation, seen))?;
    (Some(write.invoked.seq) > read.ended()).then_some(write.id)
}

/// Returns whether an operation sent the value `seen`, and did not fail.
fn may_have_written(operation: &Operation, seen: Value) -> bool {
    let (Op::Write { value, .. } | Op::CompareAndSet { value, .. }) = &operation.op else {
        return false;
    };
    *value == seen && !matches!(operation.outcome, Outcome::Fail(_))
}

/// Gives a counterexample a specific anomaly name. Its few operations often have unique values, so
/// the unique-value algorithm can classify it.
fn classify(history: &History, key: &Key, kept: &[OperationId], until: u64) -> Option<Anomaly> {
    let excerpt = excerpt(history, key, kept, until);
    let all: Vec<OperationId> = excerpt.operations.iter().map(|operation| operation.id).collect();
    let versions = Versions::build(&excerpt, key.clone(), &all).ok()?;

    let mut findings = Findings::new();
    check_key(&versions, &mut KeySink::new(&mut findings, 0));
    let judgement = findings.judge(NAME, Verdict::Unknown, String::new(), |candidate| {
        explain::anomaly(&versions, candidate)
    });

    let mut anomaly = judgement.anomalies.into_iter().next()?;
    restore_anomaly_ids(&mut anomaly, kept);
    Some(anomaly)
}

/// Turns the counterexample `kept` into a separate history with new IDs, for the unique-value
/// checker. Deletes become writes where possible, because [`Versions`] cannot represent them.
fn excerpt(history: &History, key: &Key, kept: &[OperationId], until: u64) -> History {
    let may_need_absence = kept.iter().any(|id| may_depend_on_absence(history.operation(*id)));

    let mut operations = Vec::with_capacity(kept.len());
    for (id, index) in kept.iter().zip(0..) {
        let mut operation: Operation = history.operation(*id).clone();
        operation.id = OperationId(index);

        // If no response depends on the key being absent, a delete acts like writing a value that
        // is never read.
        let is_answered_delete =
            matches!(operation.op, Op::Delete { .. }) && operation.reply().is_some();
        if is_answered_delete && !may_need_absence {
            operation.op = Op::Write { key: key.clone(), value: Value::intern("absent") };
            operation.outcome = Outcome::Ok(Reply::Written);
        }

        // A response after `until` may depend on operations that we didn't keep, so treat it as
        // unknown.
        if operation.completed.is_some_and(|completed| completed.seq > until) {
            operation.outcome = Outcome::Info(Reason::new("open"));
        }
        operations.push(operation);
    }

    History {
        header: history.header.clone(),
        operations: Operations::in_order(operations),
        complete: true,
    }
}

/// Returns whether an operation's result may depend on its key being absent.
fn may_depend_on_absence(operation: &Operation) -> bool {
    matches!(operation.reply(), Some(Reply::Read(None)))
        || matches!(operation.op, Op::CompareAndSet { .. })
}

/// Fills in the explanation and kind for an anomaly that the general search found. The search hit a
/// dead end at the culprit, whose response fits none of the states (values) that the register could
/// have had.
fn explain_by_states(
    history: &History,
    anomaly: Anomaly,
    calls: &[CallOf<Register>],
    counterexample: &Counterexample,
) -> Anomaly {
    let dead_end = &counterexample.dead_end;
    // `dead_end.states` counts these states, and `dead_end.last` has the first few.
    let listed: Vec<&str> = dead_end.last.iter().map(|last| last.state.as_str()).collect();
    let states = if dead_end.states > listed.len() {
        format!("one of {} values", dead_end.states)
    } else {
        either(&listed)
    };

    let key = &anomaly.key;
    let mut explanation = vec![format!(
        "No order explains these operations: {}, but before that {key} can only have been \
         {states}.",
        explanation::operation(history.operation(anomaly.culprit)),
    )];
    // A state that rules out several responses gets its own sentence.
    for last in dead_end.last.iter().take(STATES_SHOWN).filter(|last| last.refuses.len() > 1) {
        explanation.push(explain_refused_calls(last, calls));
    }
    if !counterexample.is_minimal {
        explanation.push(
            "This counterexample may not be minimal; shrinking it would take too long.".into(),
        );
    }

    // A compare-and-set that failed without saying what it saw is impossible only if the register had
    // the value that it expected. If that was the only possible state, the mismatch itself is wrong.
    let culprit = &calls[dead_end.refused];
    let is_mismatch = culprit.output == Some(register::Output::RefusedSilently);
    let is_spurious = is_mismatch && dead_end.states == 1;
    let kind =
        if is_spurious { AnomalyKind::SpuriousMismatch } else { AnomalyKind::NonLinearizable };
    Anomaly { kind, explanation, ..anomaly }
}

/// Lists the responses that are impossible in one state at the dead end.
fn explain_refused_calls(last: &LastState, calls: &[CallOf<Register>]) -> String {
    let mut answers = Vec::new();
    for call in last.refuses.iter().map(|index| &calls[*index]) {
        let description = Register.show_call(&call.input, call.output.as_ref());
        answers.push(format!("{} \"{description}\"", call.client));
    }
    format!(
        "If it was {}, none of these responses was possible: {}.",
        last.state,
        answers.join(", ")
    )
}

/// Formats "1, 2 or 3".
fn either(alternatives: &[&str]) -> String {
    match alternatives {
        [] => "nothing".to_string(),
        [only] => (*only).to_string(),
        [others @ .., last] => format!("{} or {last}", others.join(", ")),
    }
}
