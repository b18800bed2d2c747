//! Judges the calls of a sequential model by searching for a linearization.

use std::collections::BTreeSet;

use super::final_sums::{self, Objection};
use super::{Assessment, ExplainedCall, Options, final_elements, phantoms};
use crate::checker::consistency::LevelSummary;
use crate::checker::counter::additions::{self, Contradiction};
use crate::checker::linearizable::ObservationCheck;
use crate::checker::search::{self, Budget, DeadEnd, Decision, UndecidedReason};
use crate::history::OperationId;
use crate::history::level::Level;
use crate::import::events::line;
use crate::import::{Calls, ModelName};
use crate::model::counter::Counter;
use crate::model::key_value::KeyValue;
use crate::model::mutex::Mutex;
use crate::model::queue::{self, Queue};
use crate::model::set::{self, Set};
use crate::model::{Call, CallOf, Model, ONLY_KEY};
use crate::operation::Key;
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

/// The model-specific parts of judging. The defaults use the generic search.
pub(super) trait Searchable: Model + Clone {
    /// Returns the index of a call whose response no updates can produce, in any order.
    fn phantom(_history: &Calls<Self>) -> Option<usize> {
        None
    }

    /// Returns the index of a call whose response has an element twice, if the model never allows that.
    fn duplicate(_history: &Calls<Self>) -> Option<usize> {
        None
    }

    /// Finds what the final reads must not show at any level, such as a lost write.
    fn wrong_final_state(_history: &Calls<Self>) -> Option<(AnomalyKind, Contradiction)> {
        None
    }

    /// Judges the level `eventual` of a history without phantoms, if the model has a checker for it.
    fn converges(_history: &Calls<Self>) -> Option<Judgement> {
        None
    }

    fn decide(history: &Calls<Self>, budget: Budget<'_>) -> Decision {
        search::decide(&history.model, &history.calls, budget)
    }

    fn explain(history: &Calls<Self>, dead_end: &DeadEnd, budget: Budget<'_>) -> Contradiction {
        explain_by_search(history, dead_end, budget)
    }
}

impl Searchable for Mutex {}

impl Searchable for KeyValue {
    fn phantom(history: &Calls<Self>) -> Option<usize> {
        phantoms::in_strings(history)
    }
}

impl Searchable for Set {
    fn phantom(history: &Calls<Self>) -> Option<usize> {
        phantoms::in_set(history)
    }

    fn duplicate(history: &Calls<Self>) -> Option<usize> {
        history.calls.iter().position(|call| match &call.output {
            Some(set::Output::Held(held)) => BTreeSet::from_iter(held).len() < held.len(),
            _ => false,
        })
    }

    fn wrong_final_state(history: &Calls<Self>) -> Option<(AnomalyKind, Contradiction)> {
        final_elements::find_loss(history)
    }
}

impl Searchable for Counter {
    fn phantom(history: &Calls<Self>) -> Option<usize> {
        phantoms::in_counter(history)
    }

    fn wrong_final_state(history: &Calls<Self>) -> Option<(AnomalyKind, Contradiction)> {
        final_sums::find_loss(history)
    }

    fn converges(history: &Calls<Self>) -> Option<Judgement> {
        Some(match final_sums::check(history) {
            Ok(()) => {
                let summary =
                    "eventual: the final reads agree, and include every acknowledged addition";
                passed(Level::EVENTUAL.name(), summary)
            }
            Err(Objection::Undecided(why)) => Judgement::unknown(Level::EVENTUAL.name(), why),
            Err(Objection::Violation(kind, proof)) => {
                let summary =
                    "not eventual: the counter does not converge to the sum of its additions";
                failed(history, Level::EVENTUAL.name(), summary, kind, proof)
            }
        })
    }

    fn decide(history: &Calls<Self>, budget: Budget<'_>) -> Decision {
        additions::decide(&history.model, &history.calls, budget)
    }

    fn explain(history: &Calls<Self>, dead_end: &DeadEnd, budget: Budget<'_>) -> Contradiction {
        additions::explain(&history.model, &history.calls, dead_end)
            .unwrap_or_else(|| explain_by_search(history, dead_end, budget))
    }
}

impl Searchable for Queue {
    fn phantom(history: &Calls<Self>) -> Option<usize> {
        phantoms::in_queue(history)
    }

    fn explain(history: &Calls<Self>, dead_end: &DeadEnd, budget: Budget<'_>) -> Contradiction {
        let mut explanation = explain_by_search(history, dead_end, budget);
        explanation.sentences.extend(lost_element(&history.calls, dead_end.refused));
        explanation
    }
}

/// Judges the calls at `level`, or else for linearizability. The ID of an operation is the index of its call.
pub(super) fn judge<M: Searchable>(
    history: &Calls<M>,
    model: ModelName,
    level: Option<Level>,
    options: Options<'_>,
) -> Assessment {
    let judgement = match level.filter(|level| !level.is_strongest()) {
        Some(level) => judge_weaker(history, model, level, options.budget),
        None => judge_linearizable(history, options.budget),
    };

    let mut levels = None;
    if let Some(anomaly) = judgement.anomalies.first()
        && options.summarize_levels
        && judge_convergence(history).is_some_and(|eventual| eventual.verdict == Verdict::Pass)
    {
        levels = Some(LevelSummary::below_linearizable(Some(Level::EVENTUAL), anomaly.kind));
    }
    Assessment::new(vec![judgement], levels)
}

/// Judges a level below linearizability, for which these models have no exact checker. A phantom (an answer
/// that no updates can produce), a duplicate or a wrong final state refutes the level, and a linearization
/// proves it. Anything else is undecided, unless the level is `eventual` and the model has its checker.
fn judge_weaker<M: Searchable>(
    history: &Calls<M>,
    model: ModelName,
    level: Level,
    budget: Budget<'_>,
) -> Judgement {
    // No update explains a duplicate, so it counts even if the file lacks some or failed ones may be read.
    if let Some(index) = M::duplicate(history) {
        let sentence = format!("No set holds an element twice, as in {}.", quote(history, index));
        let proof = Contradiction { calls: vec![index], refused: index, sentences: vec![sentence] };
        let summary = format!("not {level}: a read has an element twice");
        return failed(history, level.name(), &summary, AnomalyKind::Duplicate, proof);
    }

    // A file that cannot pass, such as a truncated one, may lack the update that explains an answer.
    let may_lack_updates = history.no_pass_reason.is_some();

    // Read uncommitted may see failed updates, which `calls` omits, so a phantom proves nothing there.
    if !may_lack_updates
        && level != Level::READ_UNCOMMITTED
        && let Some(index) = M::phantom(history)
    {
        let call = quote(history, index);
        let sentence = format!("No updates that may have happened explain {call}, in any order.");
        let proof = Contradiction { calls: vec![index], refused: index, sentences: vec![sentence] };
        let summary = format!("not {level}: an answer shows what no update can have produced");
        return failed(history, level.name(), &summary, AnomalyKind::Phantom, proof);
    }

    // Without final reads, the checker of `eventual` can only refute the level, so any other verdict is
    // left to the steps below. Unanswered final reads count too; `final_doubt` is set if there are any.
    let has_final_reads = !history.finals.is_empty() || history.final_doubt.is_some();
    if level.name() == Level::EVENTUAL.name()
        && let Some(judgement) = judge_convergence(history)
        && (has_final_reads || judgement.verdict == Verdict::Fail)
    {
        return judgement;
    }

    if !may_lack_updates && let Some((kind, proof)) = wrong_final_state_at(history, level) {
        let problem = if kind == AnomalyKind::Phantom {
            "show what no committed updates can have produced"
        } else {
            "do not show an acknowledged update"
        };
        let summary = format!("not {level}: the final reads {problem}");
        return failed(history, level.name(), &summary, kind, proof);
    }

    let judgement = judge_linearizable(history, budget);
    if judgement.verdict != Verdict::Fail {
        return judgement;
    }
    let why = format!(
        "no order of the operations explains every answer, so the history is not linearizable; whether it \
         keeps {level} is not known for the model {}",
        model.name()
    );
    Judgement::unknown(level.name(), why)
}

/// Finds what the final reads must not show at `level`. At read uncommitted they may show a failed update,
/// but only while that is open, so such an update counts as unanswered.
fn wrong_final_state_at<M: Searchable>(
    history: &Calls<M>,
    level: Level,
) -> Option<(AnomalyKind, Contradiction)> {
    if level != Level::READ_UNCOMMITTED {
        return M::wrong_final_state(history);
    }

    // The updates go to the end, so that the indices in a proof are also valid in `history`.
    let mut with_dirty = history.clone();
    for update in &history.failed_updates {
        if history.finals.iter().any(|read| overlap(update, &history.calls[*read])) {
            with_dirty.calls.push(Call { output: None, ended: None, ..update.clone() });
        }
    }
    M::wrong_final_state(&with_dirty)
}

/// Returns whether both calls have ended, and each began before the other ended.
fn overlap<I, O>(call: &Call<I, O>, other: &Call<I, O>) -> bool {
    Some(call.began) <= other.ended && Some(other.began) <= call.ended
}

/// Judges the level `eventual`, if the model has a checker for it and the file is complete.
fn judge_convergence<M: Searchable>(history: &Calls<M>) -> Option<Judgement> {
    if history.no_pass_reason.is_some() { None } else { M::converges(history) }
}

fn judge_linearizable<M: Searchable>(history: &Calls<M>, budget: Budget<'_>) -> Judgement {
    let name = Level::LINEARIZABLE.name();
    match M::decide(history, budget) {
        Decision::Possible => match no_pass_reason(history) {
            Some(reason) => Judgement::unknown(name, reason),
            None => passed(name, "an order of all operations explains every answer"),
        },
        Decision::Impossible(dead_end) => {
            let summary = "not linearizable: no order of the operations explains every answer";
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

/// Returns why a linearization proves nothing: the file is incomplete, or no response observed the state.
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

/// Names the lost element if a dequeue found the queue empty although no call can have removed the element.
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

/// Returns whether a dequeue that names `wanted`, or no element, can remove `element`.
fn accepts(wanted: Option<&Key>, element: &Key) -> bool {
    wanted.is_none_or(|wanted| wanted == element)
}

/// Returns whether a dequeue returned the element, or an unanswered one may have removed it.
fn may_be_dequeued(calls: &[CallOf<Queue>], element: &Key) -> bool {
    calls.iter().any(|call| match (&call.input, &call.output) {
        (_, Some(queue::Output::Took(taken))) => taken.as_ref() == Some(element),
        (queue::Input::Dequeue(wanted), None) => accepts(wanted.as_ref(), element),
        _ => false,
    })
}

/// Formats a call, with its response only if it has ended.
pub(super) fn show<M: Model>(model: &M, call: &CallOf<M>) -> String {
    let output = if call.ended.is_some() { call.output.as_ref() } else { None };
    model.show_call(&call.input, output)
}

fn quote<M: Model>(history: &Calls<M>, index: usize) -> String {
    let call = &history.calls[index];
    format!("{}'s \"{}\"", call.client, show(&history.model, call))
}

/// Renders a call of a counterexample.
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

/// Explains a `dead_end`, the point at which the search for a linearization found no way to let the
/// *refused* call take effect. Shrinks the history to a counterexample, and says which calls are impossible
/// in each state that the search reached there.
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

    // The dead end lists only some of its states, but counts all.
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
        let note =
            "Perhaps not all of these operations are needed; finding out would take too long.";
        sentences.push(note.to_string());
    }
    Contradiction { refused: dead_end.refused, calls: counterexample.calls, sentences }
}
