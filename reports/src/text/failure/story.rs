//! Tells the story of a run that did not pass: the events in time order, and the symptoms.
//!
//! The story must fit on one screen, so we only keep the events that matter most. For example, if a
//! run with 20 faults loses a write, we keep the lost write, the fault nearest to it, and the few
//! faults just before it.
//!
//! `run`, `report` and `finding.md` all print this one description.

use splitbrain_history::Micros;
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_judge::measure::END;
use splitbrain_judge::measure::main_anomaly::main_anomaly;
use splitbrain_judge::violation;
use splitbrain_record::{
    Check, CheckName, FaultId, FaultRecord, RunRecord, RunResult, SuiteRecord, units,
};

use super::milestones::{Milestone, Subject, milestones};
use super::symptoms::Medium;
use super::{clues, symptoms};
use crate::text::RunDetail;
use crate::text::layout::document::Document;
use crate::text::layout::words;
use crate::text::sections::{assertions, findings, operations};

/// The maximum number of events in a story. This keeps a failure on one screen.
const EVENTS_MAX: usize = 9;
const EVENTS_IN_SUMMARY: usize = 5;

/// How many faults take priority over leader changes and restarts.
const FAULTS_KEPT: usize = 5;

/// How many of those may come after the first lost write.
const FAULTS_AFTER_LOSS: usize = 3;

/// Adds the title, the events and the symptoms.
pub(crate) fn told(
    doc: &mut Document,
    suite: &SuiteRecord,
    run: &RunRecord,
    detail: Option<&RunDetail>,
    medium: Medium,
) {
    let target = words::release_in_full(&words::target_as_given(suite, run));
    doc.paragraph(&format!("{}  ", words::result(run.result)), &format!("{}: {target}", run.name));
    if !run.draw.is_usual() {
        doc.item("  This seed drew: ", &run.draw.phrases().join(", "));
    }
    if run.result != RunResult::Fail {
        return obstacle(doc, run);
    }

    failure(doc, run, detail, medium);
    doc.items("  ", findings::remedy(suite, run));

    let Some(detail) = detail else { return };
    clues::log_lines(doc, detail, medium);
    if medium == Medium::Report {
        clues::disks(doc, run, detail);
    }
}

/// Adds a failed run's events and symptoms.
pub(crate) fn failure(
    doc: &mut Document,
    run: &RunRecord,
    detail: Option<&RunDetail>,
    medium: Medium,
) {
    if let Some(detail) = detail {
        events(
            doc,
            run,
            detail,
            if medium == Medium::Summary { EVENTS_IN_SUMMARY } else { EVENTS_MAX },
        );
    }
    symptoms::section(doc, run, detail, medium);
}

/// Adds up to `limit` of the events that led to the failure.
fn events(doc: &mut Document, run: &RunRecord, detail: &RunDetail, limit: usize) {
    let mut events = milestones(run, detail);
    let end = end_of_story(run, detail, &events);
    events.retain(|event| event.at <= end);
    if events.is_empty() {
        return;
    }

    sort_by_importance(&mut events, run, detail, end);
    let omitted = events.split_off(events.len().min(limit)).len();
    events.sort_by_key(|event| event.at);

    for event in &events {
        doc.item(&format!("  {:>7}  ", words::seconds(event.at)), &event.text);
    }
    if omitted > 0 {
        let more = units::counted(omitted as u64, "more event");
        doc.item(&" ".repeat(11), &format!("({more} in the logs)"));
    }
    doc.gap();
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
    let lasting = active_at_broken_gate(run);
    // A lost write appears when it was sent, so the faults that destroyed it come later.
    let is_loss = run.main_kind() == Some(AnomalyKind::LostWrite);
    let close_faults = faults_around(events, focus, if is_loss { FAULTS_AFTER_LOSS } else { 0 });

    events.sort_by_key(|event| {
        let rank = match event.subject {
            Subject::Symptom if symptoms.contains(&event.at) => 0,
            Subject::Fault(id) if Some(id) == nearest || lasting.contains(&id) => 0,
            Subject::FinalRestart => 0,
            subject if close_faults.contains(&subject) => 1,
            Subject::Heal(id) if Some(id) != nearest => 3,
            _ => 2,
        };
        // Causes come before effects, so later events count as further away.
        let weight = if event.at > focus { 3 } else { 1 };
        (rank, weight * event.at.0.abs_diff(focus.0))
    });
}

/// Returns the faults that were active when a gate broke. A long delay may have begun before all others.
fn active_at_broken_gate(run: &RunRecord) -> Vec<FaultId> {
    let gates = run.failures().filter(|finding| finding.symptom.anomaly().is_none());
    let Some(broken) = gates.filter_map(|finding| finding.proven).min() else { return Vec::new() };

    let is_active = |fault: &&FaultRecord| {
        fault.began().is_some_and(|began| began <= broken)
            && fault.ended().is_none_or(|ended| broken <= ended)
    };
    run.faults.iter().filter(is_active).map(|fault| fault.id).collect()
}

/// Returns the [`FAULTS_KEPT`] faults closest to `focus`, of which at most `later_max` come after it.
fn faults_around(events: &[Milestone], focus: Micros, later_max: usize) -> Vec<Subject> {
    let faults = events.iter().filter(|event| matches!(event.subject, Subject::Fault(_)));
    let (earlier, later): (Vec<&Milestone>, Vec<&Milestone>) =
        faults.partition(|event| event.at <= focus);

    let closest_first = later.into_iter().take(later_max).chain(earlier.into_iter().rev());
    closest_first.take(FAULTS_KEPT).map(|event| event.subject).collect()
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
fn obstacle(doc: &mut Document, run: &RunRecord) {
    doc.items("  ", run.why.lines());
    if run.result == RunResult::Undecided {
        doc.items(
            "  Note: ",
            splitbrain_judge::notes(run).iter().map(|remark| format!("{remark}.")),
        );
    }
    for workload in run.workloads() {
        assertions::section(doc, workload);
    }

    // The errors show why too few operations succeeded.
    if run.lacks(&CheckName::Operations)
        && run.result == RunResult::Undecided
        && !run.operations.is_empty()
    {
        operations::section(doc, run);
    }
}

#[cfg(test)]
mod tests {
    use splitbrain_record::{Finding, Symptom};

    use super::*;
    use crate::tests::samples;

    #[test]
    fn a_fault_matters_to_a_gate_only_while_it_is_active() {
        let mut run = samples::lost_write_on_raft().0.runs.remove(0);
        let fault = run.faults[0].clone();
        let mut active_at = |proven: Micros| {
            let stall = Finding::new(Symptom::Check(CheckName::Progress), "no write succeeded");
            run.findings = vec![Finding { proven: Some(proven), ..stall }];
            active_at_broken_gate(&run)
        };

        assert_eq!(active_at(fault.began().unwrap()), [fault.id]);
        assert!(!active_at(fault.ended().unwrap() + Micros(1)).contains(&fault.id));
    }
}
