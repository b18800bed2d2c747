//! Tells the story of a run that did not pass: the events in time order, the symptoms, and what to
//! do next.
//!
//! The story must fit on one screen, so we only keep the events that matter most. For example, if a
//! run with 20 faults loses a write, we keep the lost write, the fault nearest to it, and the few
//! faults just before it.
//!
//! `run`, `report` and `finding.md` all print this one description.

use splitbrain_history::Micros;
use splitbrain_judge::measure::END;
use splitbrain_judge::measure::main_anomaly::main_anomaly;
use splitbrain_judge::violation;
use splitbrain_record::{Check, CheckName, RunRecord, RunResult, SuiteRecord, page, units};

use super::milestones::{Milestone, Subject, milestones};
use super::symptoms;
use super::symptoms::Medium;
use crate::text::RunDetail;
use crate::text::layout::{table, words};
use crate::text::sections::{answer, assertions, gates, operations};

/// The maximum number of events in a story. This keeps a failure on one screen.
const EVENTS_MAX: usize = 9;

/// How many faults take priority over leader changes and restarts.
const FAULTS_KEPT: usize = 5;

/// Renders the story for the `run` screen, starting with an empty line.
pub(crate) fn lines(
    suite: &SuiteRecord,
    run: &RunRecord,
    detail: Option<&RunDetail>,
) -> Vec<String> {
    [told(suite, run, detail, Medium::Screen), next_steps(suite, run)].concat()
}

/// Renders the title, the events and the symptoms, starting with an empty line.
pub(crate) fn told(
    suite: &SuiteRecord,
    run: &RunRecord,
    detail: Option<&RunDetail>,
    medium: Medium,
) -> Vec<String> {
    // Name any setting that the user gave, even if it is the default.
    let mut target = run.target.clone();
    target.defaults.retain(|name| !suite.given_settings.contains(name));
    let title = format!("{}: {}", run.name, words::target_in_full(&target));
    let title = table::paragraph(&format!("{}  ", words::result(run.result)), &title);
    if run.result != RunResult::Fail {
        return [title, obstacle(run)].concat();
    }

    [title, failure(run, detail, medium), answer::remedies(suite, run)].concat()
}

/// Renders a failed run's events and symptoms.
pub(crate) fn failure(run: &RunRecord, detail: Option<&RunDetail>, medium: Medium) -> Vec<String> {
    let events = detail.map(|detail| events(run, detail)).unwrap_or_default();
    [events, symptoms::lines(run, detail, medium)].concat()
}

/// Renders the events that led to the failure, followed by an empty line.
fn events(run: &RunRecord, detail: &RunDetail) -> Vec<String> {
    let mut events = milestones(run, detail);
    let end = end_of_story(run, detail, &events);
    events.retain(|event| event.at <= end);
    if events.is_empty() {
        return Vec::new();
    }

    sort_by_importance(&mut events, run, detail, end);
    let omitted = events.split_off(events.len().min(EVENTS_MAX)).len();
    events.sort_by_key(|event| event.at);

    let mut lines = Vec::new();
    for event in &events {
        lines.extend(table::wrapped(&format!("  {:>7}  ", words::seconds(event.at)), &event.text));
    }
    if omitted > 0 {
        lines.push(format!(
            "{:11}({} in the logs)",
            "",
            units::counted(omitted as u64, "more event")
        ));
    }
    lines.push(String::new());
    lines
}

/// Sorts the events by importance, so that we can truncate a long story. The first symptoms and
/// their fault come first, followed by the faults that led up to them. Heals come last, so that we
/// never show a heal without its fault.
fn sort_by_importance(events: &mut [Milestone], run: &RunRecord, detail: &RunDetail, end: Micros) {
    let symptoms = events.iter().filter(|event| event.subject == Subject::Symptom);
    let symptoms: Vec<_> = symptoms.take(2).map(|event| event.at).collect();
    let focus = symptoms.first().copied().unwrap_or(end);

    let nearest =
        violation::nearest_fault(run, &detail.history, &detail.events).map(|fault| fault.id);
    let earlier = events.iter().rev().filter(|event| event.at <= focus).map(|event| event.subject);
    let faults = earlier.filter(|subject| matches!(subject, Subject::Fault(_)));
    let recent_faults: Vec<_> = faults.take(FAULTS_KEPT).collect();

    events.sort_by_key(|event| {
        let rank = match event.subject {
            Subject::Symptom if symptoms.contains(&event.at) => 0,
            Subject::Fault(id) if Some(id) == nearest => 0,
            Subject::FinalRestart => 0,
            subject if recent_faults.contains(&subject) => 1,
            Subject::Heal(id) if Some(id) != nearest => 3,
            _ => 2,
        };
        // Causes come before effects, so later events count as further away.
        let weight = if event.at > focus { 3 } else { 1 };
        (rank, weight * event.at.0.abs_diff(focus.0))
    });
}

/// Returns when the load ended or, if the failure only showed up in the audit, when it showed up.
fn end_of_story(run: &RunRecord, detail: &RunDetail, events: &[Milestone]) -> Micros {
    // The status invariants are watched until the very end.
    let is_invariant = |check: &&Check| matches!(check.name, CheckName::Invariant(_));
    if run.checks.iter().filter(is_invariant).any(|check| check.outcome.is_broken()) {
        return END;
    }

    let proof = main_anomaly(&run.judgements, run.main_kind())
        .into_iter()
        .flat_map(|main| &main.anomaly.operations);
    let proof =
        proof.filter_map(|id| Some(detail.history.operations.get(id.0 as usize)?.invoked.at));
    let is_routine = |subject| matches!(subject, Subject::Cluster | Subject::FinalRestart);
    let others = events.iter().filter(|event| !is_routine(event.subject)).map(|event| event.at);
    proof.chain(others).fold(run.load_began + run.load, Micros::max)
}

/// Says why a run is undecided or could not start.
pub(crate) fn obstacle(run: &RunRecord) -> Vec<String> {
    let mut lines: Vec<_> = run.why.lines().flat_map(|line| table::wrapped("  ", line)).collect();
    lines.extend(run.workloads().flat_map(assertions::incidents));
    lines.extend(gates::output_of_checks(run));

    // The errors show why too few operations succeeded.
    if run.lacks(&CheckName::Operations)
        && run.result == RunResult::Undecided
        && !run.operations.is_empty()
    {
        lines.extend(operations::section(run));
    }
    lines
}

fn next_steps(suite: &SuiteRecord, run: &RunRecord) -> Vec<String> {
    let directory = words::directory(suite, run);
    let mut lines = vec![String::new()];
    let mut add = |label: &str, command: String| {
        lines.extend(page::command(&format!("  {label:9}"), &command))
    };

    let cause = run.checks.iter().filter_map(|check| check.outcome.cause()).min();
    if run.result == RunResult::Undecided
        && let Some(cause) = cause
    {
        add("Advice:", format!("splitbrain explain {cause}"));
    }
    add("Details:", format!("splitbrain report {directory}"));
    // We only have the nodes' logs if we started them, which is also when their traffic goes
    // through the harness.
    if run.target.network.is_some() {
        add("Logs:", format!("splitbrain logs {directory}"));
    }
    if run.result == RunResult::Fail {
        add("Repeat:", format!("splitbrain replay {directory}"));
    }
    lines
}
