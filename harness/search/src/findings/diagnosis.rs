//! Extracts the facts that we group findings by from a failed run. The judge has already decided
//! which symptoms fail the run, and nothing here changes that.
//!
//! For example, if n2 crashed and a write was lost, we record both symptoms with the lost write
//! first, along with n2's last message, its stack frames, and the classes of the earlier faults.

use std::collections::{BTreeSet, HashSet};

use splitbrain_history::operation::NodeId;
use splitbrain_history::verdict::{AnomalyKind, Verdict};
use splitbrain_judge::measure::{END, rate};
use splitbrain_judge::{ongoing, violation};
use splitbrain_record::{
    Check, CheckName, Event, FaultClass, Outcome, Restart, RunRecord, RunResult, Symptom,
};
use splitbrain_runner::evaluate::read_history;
use splitbrain_testbed::host::log_tail;

use super::symptoms::Severity;
use super::{excerpts, log_lines};
use crate::campaign::FinishedRun;
use crate::campaign::log::Log;
use crate::campaign::trial::{Failure, LinePattern, Observation};
use crate::subject::Subject;

/// How many unusual log lines we remember from a failed run. Most turn out to be harmless when
/// later passing runs show them too.
const LINES_MAX: usize = 60;

/// Fills in the trial's failure or, if it passed, the new patterns in its logs.
pub(crate) fn diagnose(run: &mut FinishedRun, log: &Log, subject: &Subject) {
    let usual = log_lines::usual_patterns(log);
    let mut lines = log_lines::unusual(&run.directory, run.record.target.nodes, &usual);

    if run.record.result == RunResult::Pass && run.trial.known.is_empty() {
        run.trial.new_patterns = lines.iter().map(|line| line.pattern).collect();
    }
    if run.record.result != RunResult::Fail {
        return;
    }

    let observations = observations_of_all(run).into_iter();
    let mut symptoms: Vec<_> =
        observations.flat_map(|seen| split_crashes(seen, run, &usual)).collect();
    if symptoms[0].log_excerpt.is_empty() {
        symptoms[0].log_excerpt = excerpts::around_symptom(run);
    }

    lines.truncate(LINES_MAX);
    run.trial.failure = Some(Failure {
        symptoms,
        // Final reads without a response count as unreadable data, unless nodes crashed and no
        // restart failed, in which case their data may be fine. On a crash image, a failed start
        // ends the run anyway.
        is_unreadable: run.plan.image().is_none()
            && is_unreadable(&run.record)
            && has_tried_to_recover(&run.record),
        lines,
        setup: excerpts::setup(run, &subject.kinds),
    });
}

/// Returns the symptoms from all failed workloads, most severe first. There is at least one.
fn observations_of_all(run: &FinishedRun) -> Vec<Observation> {
    let mut all: Vec<Observation> = Vec::new();
    for workload in run.record.workloads().filter(|workload| workload.result == RunResult::Fail) {
        for mut observation in observations(workload) {
            if !run.record.alongside.is_empty()
                && matches!(observation.symptom, Symptom::Anomaly(_))
            {
                observation.what =
                    format!("{} (workload: {})", observation.what, workload.workload);
            }
            if all.iter().all(|earlier| earlier.symptom != observation.symptom) {
                observation.fault_classes = earlier_faults(&observation.symptom, workload, run);
                all.push(observation);
            }
        }
    }

    all.sort_by_key(|observation| Severity::for_symptom(&observation.symptom));
    all
}

/// Returns the classes of the faults that began before the symptom was proven. If we can't tell when
/// that was, all faults count.
fn earlier_faults(
    symptom: &Symptom,
    workload: &RunRecord,
    run: &FinishedRun,
) -> BTreeSet<FaultClass> {
    let proven = symptom.anomaly().and_then(|kind| {
        let history = read_history(&run.directory.for_workload(workload).history()).ok()?;
        violation::first_proven(kind, &workload.judgements, &history)
    });
    let is_earlier = |began: Option<_>| began.is_some_and(|began| began < proven.unwrap_or(END));

    let mut classes = BTreeSet::new();
    if proven.is_none() {
        classes.extend(&workload.fault_classes);
    }
    for fault in workload.faults.iter().filter(|fault| is_earlier(fault.requested)) {
        classes.extend(&fault.classes);
    }

    if is_earlier(violation::final_restart(&run.events)) {
        classes.insert(FaultClass::Restart);
        if excerpts::final_restart(run) == Some(Restart::PowerFailure) {
            classes.insert(FaultClass::PowerFailure);
        }
    }
    classes
}

/// Returns the symptoms that failed one workload.
fn observations(record: &RunRecord) -> Vec<Observation> {
    let mut all = Vec::new();
    for check in &record.checks {
        for symptom in record.expectation.unexpected(check) {
            let what = match &symptom {
                Symptom::Anomaly(kind) => describe_anomaly(*kind, record),
                _ => describe_gate(check, record),
            };
            let message = command_message(check, record);
            all.push(Observation { message, ..Observation::new(symptom, what) });
        }
    }

    if all.is_empty() {
        all.push(Observation::new(Symptom::Anything, record.why.clone()));
    }
    all
}

/// Returns the names of a failed command's failed tests, or its last line of output.
fn command_message(check: &Check, record: &RunRecord) -> Option<String> {
    let CheckName::Command(_) = check.name else { return None };
    let incident = record.incidents.iter().find(|incident| incident.check == check.name)?;

    // Python goes on to report errors in destructors, which only follow from the first one.
    let output = incident.output.split(|line| line.starts_with("Exception ignored ")).next()?;
    let last_line = output.iter().rfind(|line| !line.trim().is_empty());
    incident.details.as_ref().or(last_line).map(|line| log_lines::quote(line))
}

fn describe_gate(gate: &Check, record: &RunRecord) -> String {
    let observed = gate.outcome.text();
    let CheckName::Assertion(message) = &gate.name else {
        return format!("gate {}: {observed}", gate.name);
    };

    let incident = record.incidents.iter().find(|incident| incident.check == gate.name);
    let details =
        incident.and_then(|incident| incident.details.as_ref()).map(|json| format!(": {json}"));
    format!("assertion \"{message}\" {observed}{}", details.unwrap_or_default())
}

fn describe_anomaly(kind: AnomalyKind, record: &RunRecord) -> String {
    let mut anomalies = record.judgements.iter().flat_map(|judgement| &judgement.anomalies);

    // The run's reason only describes one kind of anomaly, so other kinds need their own
    // explanation.
    match anomalies.find(|anomaly| anomaly.kind == kind) {
        Some(anomaly) if rate::symptom_of(record) != Symptom::Anomaly(kind) => {
            anomaly.explanation.join(" ")
        }
        _ => record.why.clone(),
    }
}

/// Returns the nodes whose crashes failed the run.
fn crashed_nodes(record: &RunRecord) -> BTreeSet<NodeId> {
    let failed = record.checks.iter().filter(|check| !record.expectation.accepts(check));
    let crashes = failed.filter_map(|check| match &check.outcome {
        Outcome::Broken(proof) => Some(&proof.crashed),
        _ => None,
    });
    crashes.flatten().copied().collect()
}

/// Splits a crash observation into one for the first crash, and one for each later crash elsewhere
/// in the code. A later exit without a stack trace belongs to the first crash: a node may just have
/// given up on its peers.
fn split_crashes(
    observation: Observation,
    run: &FinishedRun,
    usual: &HashSet<LinePattern>,
) -> Vec<Observation> {
    let crashed = crashed_nodes(&run.record);
    if Severity::for_symptom(&observation.symptom) != Severity::Crash || crashed.is_empty() {
        return vec![observation];
    }

    let mut in_order = ongoing::crashed_nodes(&run.events);
    in_order.retain(|node| crashed.contains(node));

    let mut distinct: Vec<Observation> = Vec::new();
    for node in in_order {
        let crash = describe_crash(observation.clone(), node, run, usual);
        let is_elsewhere = !crash.frames.is_empty()
            && distinct.iter().all(|earlier| earlier.frames != crash.frames);
        if distinct.is_empty() || is_elsewhere {
            distinct.push(crash);
        }
    }
    distinct
}

/// Adds what a crashed node's log says to `observation`.
fn describe_crash(
    observation: Observation,
    node: NodeId,
    run: &FinishedRun,
    usual: &HashSet<LinePattern>,
) -> Observation {
    let Some(line) = fatal_line(run, node, usual) else { return observation };
    let frames = log_tail::crash_frames(&run.directory.node(node), &line);
    let (crashed_at, log_excerpt) = excerpts::around_crash(run, node, &line);
    Observation { message: Some(line), frames, crashed_at, log_excerpt, ..observation }
}

fn fatal_line(run: &FinishedRun, crashed: NodeId, usual: &HashSet<LinePattern>) -> Option<String> {
    let listed = run.events.iter().find_map(|record| match &record.event {
        Event::CrashLogged { node, line } if *node == crashed => Some(line.clone()),
        _ => None,
    });

    let is_routine = |line: &str| usual.contains(&log_lines::pattern(line));

    // The line that matched the target's crash pattern may only introduce the real message, like
    // Python's "Traceback".
    let logs = run.directory.node(crashed);
    let has_trace = |line: &str| !log_tail::crash_frames(&logs, line).is_empty();
    let line = match (listed, log_tail::crash_line(&logs, [0, 0], is_routine)) {
        (Some(listed), Some(whole)) if whole.contains(&listed) || has_trace(&whole) => Some(whole),
        (listed, guessed) => listed.or(guessed),
    };
    line.as_deref().map(log_lines::quote)
}

/// Returns whether the store had a chance to recover its data. We don't restart a node that
/// crashed, so its data may be fine unless it crashed while starting.
fn has_tried_to_recover(record: &RunRecord) -> bool {
    crashed_nodes(record).is_empty()
        || record.faults.iter().any(|fault| fault.may_restart && fault.failure.is_some())
}

/// Returns whether acknowledged data couldn't be read. This only applies to single-leader stores.
/// In other stores, one node that isn't responding leaves the writes unverified, which proves
/// nothing.
fn is_unreadable(record: &RunRecord) -> bool {
    let lacks_reads = record.lacks(&CheckName::FinalReads);
    let durability = record
        .judgements
        .iter()
        .find(|judgement| judgement.checker == AnomalyKind::LostWrite.name());

    record.leaders.is_one()
        && lacks_reads
        && durability.is_some_and(|judgement| judgement.verdict == Verdict::Unknown)
}
