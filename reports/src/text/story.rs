//! The story of a run that did not pass: the events in time order, the symptoms, and what to do next.

use splitbrain_history::Micros;
use splitbrain_judge::measure::main_anomaly::main_anomaly;
use splitbrain_judge::violation;
use splitbrain_record::{CheckName, RunRecord, RunResult, SuiteRecord, page, units};

use super::milestones::{Milestone, Subject, milestones};
use super::{RunDetail, answer, assertions, gates, operations, symptoms, table, words};

/// The lines of a 24-line terminal that the verdict and the shell's prompt leave.
const HEIGHT: usize = 21;

/// The lines of events that are shown even if the story then exceeds [`HEIGHT`].
const EVENTS_MIN: usize = 7;

/// Renders the story, starting with an empty line.
pub(super) fn lines(
    suite: &SuiteRecord,
    run: &RunRecord,
    detail: Option<&RunDetail>,
) -> Vec<String> {
    // A setting that the user gave is named even if it is the default.
    let mut target = run.target.clone();
    target.defaults.retain(|name| !suite.given_settings.contains(name));
    let title = format!("{}: {}", run.name, words::target_in_full(&target));
    let title = table::paragraph(&format!("{}  ", words::result(run.result)), &title);
    if run.result != RunResult::Fail {
        return [title, obstacle(run), next_steps(suite, run)].concat();
    }

    let rest = [symptoms::lines(run, detail), answer::remedies(suite, run), next_steps(suite, run)]
        .concat();
    let room = HEIGHT.saturating_sub(title.len() + rest.len()).max(EVENTS_MIN);
    let events = detail.map(|detail| events(run, detail, room)).unwrap_or_default();
    [title, events, rest].concat()
}

/// Renders the events that led to the failure in about `room` lines, followed by an empty one.
fn events(run: &RunRecord, detail: &RunDetail, room: usize) -> Vec<String> {
    let mut events = milestones(run, detail);
    let end = end_of_story(run, detail, &events);
    events.retain(|event| event.at <= end);
    if events.is_empty() {
        return Vec::new();
    }

    // Keep the first symptoms and their fault, then whatever is closest. Causes come before effects, so
    // later events count as further away.
    let symptoms = events.iter().filter(|event| event.subject == Subject::Symptom);
    let symptoms = Vec::from_iter(symptoms.take(2).map(|event| event.at));
    let focus = symptoms.first().copied().unwrap_or(end);
    let blamed = violation::fault(run, &detail.history, &detail.events)
        .map(|fault| Subject::Fault(fault.id));
    events.sort_by_key(|event| {
        let is_essential = symptoms.contains(&event.at) || Some(event.subject) == blamed;
        let weight = if event.at > focus { 3 } else { 1 };
        (!is_essential, weight * event.at.0.abs_diff(focus.0))
    });

    let render = |event: &Milestone| {
        table::wrapped(&format!("  {:>7}  ", words::seconds(event.at)), &event.text)
    };
    let mut omitted = events.split_off(events.len().min(room)).len();
    while events.iter().flat_map(render).count() + omitted.min(1) > room {
        events.pop();
        omitted += 1;
    }
    events.sort_by_key(|event| event.at);

    let mut lines = Vec::from_iter(events.iter().flat_map(render));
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

/// Returns the end of the load or, if the failure showed only in the audit, the time at which it did.
fn end_of_story(run: &RunRecord, detail: &RunDetail, events: &[Milestone]) -> Micros {
    let proof = main_anomaly(&run.judgements, run.main_kind())
        .into_iter()
        .flat_map(|main| &main.anomaly.operations);
    let proof =
        proof.filter_map(|id| Some(detail.history.operations.get(id.0 as usize)?.invoked.at));
    let others =
        events.iter().filter(|event| event.subject != Subject::Cluster).map(|event| event.at);
    proof.chain(others).fold(run.load_began + run.load, Micros::max)
}

/// Says why a run is undecided or could not start.
pub(super) fn obstacle(run: &RunRecord) -> Vec<String> {
    let mut lines = Vec::from_iter(run.why.lines().flat_map(|line| table::wrapped("  ", line)));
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
    // The nodes' traffic passes through the harness only if it started them, and so has their logs.
    if run.target.network.is_some() {
        add("Logs:", format!("splitbrain logs {directory}"));
    }
    if run.result == RunResult::Fail {
        add("Repeat:", format!("splitbrain replay {directory}"));
    }
    lines
}
