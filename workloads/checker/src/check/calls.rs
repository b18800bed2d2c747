//! Checks calls against a sequential model by searching for a linearization.
//!
//! For example, if two clients acquire a mutex and nobody releases it, the search finds no legal
//! order. We shrink the history to those two calls, and explain why the second is impossible.

use splitbrain_history::level::Level;
use splitbrain_history::operation::Key;
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{OperationId, line};

use super::ExplainedCall;
use crate::linearizable::ObservationCheck;
use crate::search::model::counter::Counter;
use crate::search::model::key_value::KeyValue;
use crate::search::model::mutex::Mutex;
use crate::search::model::queue::{self, Queue};
use crate::search::model::{CallOf, Calls, Model, ONLY_KEY};
use crate::search::{self, Budget, DeadEnd, Decision, UndecidedReason};
use crate::types::counter::additions::{self, Contradiction};
use crate::types::counter::convergence::{self, Objection};

/// Lets a model override how its histories are decided and explained. The defaults use the generic
/// search.
pub(super) trait Searchable: Model + Clone {
    fn decide(history: &Calls<Self>, budget: Budget<'_>) -> Decision {
        search::decide(&history.model, &history.calls, budget)
    }

    fn explain(history: &Calls<Self>, dead_end: &DeadEnd, budget: Budget<'_>) -> Contradiction {
        explain_by_search(history, dead_end, budget)
    }
}

impl Searchable for Mutex {}

impl Searchable for KeyValue {}

impl Searchable for Counter {
    fn decide(history: &Calls<Self>, budget: Budget<'_>) -> Decision {
        additions::decide(&history.model, &history.calls, budget)
    }

    fn explain(history: &Calls<Self>, dead_end: &DeadEnd, budget: Budget<'_>) -> Contradiction {
        additions::explain(&history.model, &history.calls, dead_end)
            .unwrap_or_else(|| explain_by_search(history, dead_end, budget))
    }
}

impl Searchable for Queue {
    fn explain(history: &Calls<Self>, dead_end: &DeadEnd, budget: Budget<'_>) -> Contradiction {
        let mut explanation = explain_by_search(history, dead_end, budget);
        explanation.sentences.extend(lost_element(&history.calls, dead_end.refused));
        explanation
    }
}

/// Checks a counter history at the `eventual` level.
pub(super) fn check_convergence(history: &Calls<Counter>) -> Judgement {
    // A truncated file may be missing the addition that explains a sum.
    if let Some(why) = &history.no_pass_reason {
        return Judgement::unknown(Level::EVENTUAL.name(), why);
    }

    match convergence::check(history) {
        Ok(()) => {
            let summary =
                "eventual: the final reads agree, and include every acknowledged addition";
            passed(Level::EVENTUAL.name(), summary)
        }
        Err(Objection::Undecided(why)) => Judgement::unknown(Level::EVENTUAL.name(), why),
        Err(Objection::Violation(kind, proof)) => {
            let summary = "not eventual: the counter does not converge to the sum of its additions";
            failed(history, Level::EVENTUAL.name(), summary, kind, proof)
        }
    }
}

/// Checks linearizability. An operation's ID is the index of its call.
pub(super) fn check_linearizable<M: Searchable>(
    history: &Calls<M>,
    budget: Budget<'_>,
) -> Judgement {
    let name = Level::LINEARIZABLE.name();
    match M::decide(history, budget) {
        Decision::Possible => match no_pass_reason(history) {
            Some(reason) => Judgement::unknown(name, reason),
            None => passed(name, "an order of all operations explains every response"),
        },
        Decision::Impossible(dead_end) => {
            let summary = "not linearizable: no order of the operations explains every response";
            let proof = M::explain(history, &dead_end, budget);
            failed(history, name, summary, AnomalyKind::NonLinearizable, proof)
        }
        // An empty range means that information was missing, not that the budget ran out.
        Decision::Undecided(reason) if reason.from == reason.to => {
            Judgement::unknown(name, reason.why)
        }
        Decision::Undecided(UndecidedReason { from, to, why }) => Judgement::unknown(
            name,
            format!("the search gave up between the lines {from} and {to}: {why}"),
        ),
    }
}

fn passed(checker: &str, summary: &str) -> Judgement {
    Judgement { verdict: Verdict::Pass, ..Judgement::unknown(checker, summary) }
}

fn failed<M: Model>(
    history: &Calls<M>,
    checker: &str,
    summary: &str,
    kind: AnomalyKind,
    proof: Contradiction,
) -> Judgement {
    let id = |index: usize| OperationId(index as u32);
    let key = history.model.partition(&history.calls[proof.refused].input);
    let anomaly = Anomaly {
        kind,
        key: key.cloned().unwrap_or_else(|| Key::new(ONLY_KEY)),
        culprit: id(proof.refused),
        operations: proof.calls.into_iter().map(id).collect(),
        swaps: Vec::new(),
        explanation: proof.sentences,
    };

    let mut judgement =
        Judgement { verdict: Verdict::Fail, ..Judgement::unknown(checker, summary) };
    judgement.count(kind, anomaly.culprit);
    judgement.anomalies.push(anomaly);
    judgement
}

/// Returns the reason why finding a linearization would prove nothing, if any: the file is
/// incomplete, or no response observed the state.
fn no_pass_reason<M: Model>(history: &Calls<M>) -> Option<String> {
    let mut observed = ObservationCheck::default();
    for call in &history.calls {
        let output = call.output.as_ref();
        let is_read = history.model.is_read_only(&call.input, output);
        let observes = is_read || history.model.required_state(&call.input, output).is_some();
        observed.record(is_read, call.ended.is_some() && output.is_some(), observes);
    }
    history.no_pass_reason.clone().or_else(|| observed.vacuous_reason().map(str::to_string))
}

/// Returns the lost element, if a dequeue found the queue empty even though no call could have
/// removed that element.
fn lost_element(calls: &[CallOf<Queue>], refused: usize) -> Option<String> {
    let dequeue = &calls[refused];
    let queue::Input::Dequeue(wanted) = &dequeue.input else { return None };
    if dequeue.output != Some(queue::Output::Took(None)) {
        return None;
    }

    let earlier = calls.iter().filter(|call| call.ended.is_some_and(|ended| ended < dequeue.began));
    let mut enqueued = earlier.filter_map(|call| match &call.input {
        queue::Input::Enqueue(element) => Some(element),
        _ => None,
    });
    let lost = enqueued
        .find(|element| accepts(wanted.as_ref(), element) && !may_be_dequeued(calls, element))?;
    Some(format!(
        "This is a lost write: {lost} was added and never removed, and then the queue was empty."
    ))
}

/// Returns whether a dequeue can remove `element`. `wanted` is the element that it asks for, or
/// `None` for any element.
fn accepts(wanted: Option<&Key>, element: &Key) -> bool {
    wanted.is_none_or(|wanted| wanted == element)
}

/// Returns whether a dequeue returned the element, or a dequeue with no response may have removed
/// it.
fn may_be_dequeued(calls: &[CallOf<Queue>], element: &Key) -> bool {
    calls.iter().any(|call| match (&call.input, &call.output) {
        (_, Some(queue::Output::Took(taken))) => taken.as_ref() == Some(element),
        (queue::Input::Dequeue(wanted), None) => accepts(wanted.as_ref(), element),
        _ => false,
    })
}

/// Formats a call. The response is included only if the call ended.
pub(super) fn show<M: Model>(model: &M, call: &CallOf<M>) -> String {
    let output = if call.ended.is_some() { call.output.as_ref() } else { None };
    model.show_call(&call.input, output)
}

fn quote<M: Model>(history: &Calls<M>, index: usize) -> String {
    let call = &history.calls[index];
    format!("{}'s \"{}\"", call.client, show(&history.model, call))
}

/// Renders one call in a counterexample.
pub(super) fn render<M: Model>(
    history: &Calls<M>,
    index: usize,
    is_refused: bool,
) -> ExplainedCall {
    let call = &history.calls[index];
    ExplainedCall {
        client: call.client.to_string(),
        text: show(&history.model, call),
        began: line(call.began),
        ended: call.ended.map(line),
        is_refused,
    }
}

/// Explains a `dead_end`: the point where the linearization search found no way for the *refused*
/// call to take effect. Shrinks the history to a counterexample, and says which calls are
/// impossible in each state that the search reached at that point.
fn explain_by_search<M: Model>(
    history: &Calls<M>,
    dead_end: &DeadEnd,
    budget: Budget<'_>,
) -> Contradiction {
    let counterexample = search::minimize(&history.model, &history.calls, dead_end, budget);
    let dead_end = &counterexample.dead_end;
    let refused = &history.calls[dead_end.refused];

    let mut sentences = vec![format!(
        "No order explains these operations: {} must take effect before line {}, and cannot.",
        quote(history, dead_end.refused),
        line(refused.ended.unwrap_or(refused.began))
    )];

    // The dead end counts all of its states, but lists only some.
    let listed_states = &dead_end.last;
    for listed in listed_states.iter().filter(|listed| !listed.refuses.is_empty()) {
        let quoted: Vec<String> =
            listed.refuses.iter().map(|index| quote(history, *index)).collect();
        let are = if quoted.len() == 1 { "is" } else { "are" };
        let calls = quoted.join(" and ");
        let state = &listed.state;
        sentences.push(format!("In the state {state}, {calls} {are} impossible."));
    }
    if dead_end.states > listed_states.len() {
        let more = dead_end.states - listed_states.len();
        sentences.push(format!("{more} more states exclude it as well."));
    }

    if !counterexample.is_minimal {
        let note = "This counterexample may not be minimal; shrinking it would take too long.";
        sentences.push(note.to_string());
    }
    Contradiction { refused: dead_end.refused, calls: counterexample.calls, sentences }
}
