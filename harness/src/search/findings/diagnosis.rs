//! Extracts the facts that we group findings by from a failed run. The judge has already decided
//! which symptoms fail the run, and nothing here changes that.
//!
//! For example, if n2 crashed and a write was lost, we record both symptoms with the lost write
//! first, along with n2's fatal log line and the run's fault classes.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use splitbrain_history::operation::NodeId;
use splitbrain_history::verdict::{AnomalyKind, Verdict};
use splitbrain_judge::measure::rate;
use splitbrain_record::{Check, CheckName, Event, Outcome, RunRecord, RunResult, Symptom};
use splitbrain_testbed::host::log_tail;

use super::symptoms::Severity;
use super::{excerpts, log_lines};
use crate::search::campaign::FinishedRun;
use crate::search::campaign::log::Log;
use crate::search::campaign::trial::{Failure, LinePattern, Observation};
use crate::search::subject::Subject;

/// How many unusual log lines we remember from a failed run. Most turn out to be harmless when
/// later passing runs show them too.
const LINES_MAX: usize = 60;

/// Fills in the trial's failure or, if it passed, the new patterns in its logs.
pub(in crate::search) fn diagnose(run: &mut FinishedRun, log: &Log, subject: &Subject) {
    let usual = log_lines::usual_patterns(log);
    let mut lines = log_lines::unusual(&run.directory, run.record.target.nodes, &usual);

    if run.record.result == RunResult::Pass && run.trial.known.is_empty() {
        run.trial.new_patterns = lines.iter().map(|line| line.pattern).collect();
    }
    if run.record.result != RunResult::Fail {
        return;
    }

    let observations = observations_of_all(&run.record).into_iter();
    let mut symptoms =
        Vec::from_iter(observations.flat_map(|seen| split_crashes(seen, run, &usual)));
    if symptoms[0].log_excerpt.is_empty() {
        symptoms[0].log_excerpt = excerpts::around_symptom(run);
    }

    lines.truncate(LINES_MAX);
    run.trial.failure = Some(Failure {
        symptoms,
        fault_classes: run.record.fault_classes.clone(),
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
fn observations_of_all(run: &RunRecord) -> Vec<Observation> {
    let mut all: Vec<Observation> = Vec::new();
    for workload in run.workloads().filter(|workload| workload.result == RunResult::Fail) {
        for mut observation in observations(workload) {
            if !run.alongside.is_empty() && matches!(observation.symptom, Symptom::Anomaly(_)) {
                observation.what =
                    format!("{} (workload: {})", observation.what, workload.workload);
            }
            if all.iter().all(|earlier| earlier.symptom != observation.symptom) {
                all.push(observation);
            }
        }
    }

    all.sort_by_key(|observation| Severity::for_symptom(&observation.symptom));
    all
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
            all.push(Observation::new(symptom, what));
        }
    }

    if all.is_empty() {
        all.push(Observation::new(Symptom::Anything, record.why.clone()));
    }
    all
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

/// Splits a crash observation into one observation per distinct fatal line.
fn split_crashes(
    observation: Observation,
    run: &FinishedRun,
    usual: &HashSet<LinePattern>,
) -> Vec<Observation> {
    let crashed = crashed_nodes(&run.record);
    if Severity::for_symptom(&observation.symptom) != Severity::Crash || crashed.is_empty() {
        return vec![observation];
    }

    let mut distinct = BTreeMap::new();
    for node in crashed {
        let fatal_line = fatal_line(run, node, usual);
        distinct.entry(fatal_line.as_deref().map(log_lines::pattern)).or_insert_with(|| {
            let (crashed_at, log_excerpt) = fatal_line
                .as_ref()
                .map(|line| excerpts::around_crash(run, node, line))
                .unwrap_or_default();
            Observation { fatal_line, crashed_at, log_excerpt, ..observation.clone() }
        });
    }
    distinct.into_values().collect()
}

fn fatal_line(run: &FinishedRun, crashed: NodeId, usual: &HashSet<LinePattern>) -> Option<String> {
    let listed = run.events.iter().find_map(|record| match &record.event {
        Event::CrashLogged { node, line } if *node == crashed => Some(line.clone()),
        _ => None,
    });

    let is_routine = |line: &str| usual.contains(&log_lines::pattern(line));

    // A panic message can continue past the line that matched the target's crash pattern.
    let line = match (listed, log_tail::crash_line(&run.directory.node(crashed), is_routine)) {
        (Some(listed), Some(whole)) if whole.contains(&listed) => Some(whole),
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
