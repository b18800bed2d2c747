//! Extracts from a finished run the facts by which findings are grouped.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use splitbrain_history::operation::NodeId;
use splitbrain_history::verdict::{AnomalyKind, Verdict};
use splitbrain_judge as judge;
use splitbrain_judge::measure::rate;
use splitbrain_record::{
    Cause, Check, CheckName, Event, ExitCause, OnData, Outcome, ProcessChange, RunRecord,
    RunResult, Symptom, WorkerExit,
};
use splitbrain_runner::faults::{Feature, Needs, Resource};
use splitbrain_runner::run::evaluate::read_history;
use splitbrain_testbed::host::log_tail;
use splitbrain_testbed::target::description::exploration::{Harm, KnownFinding};

use super::repeated_write::RepeatedWrite;
use super::symptoms::{self, Severity, TIME_LIMITS};
use super::{excerpts, log_lines, repeated_write};
use crate::search::campaign::FinishedRun;
use crate::search::campaign::log::Log;
use crate::search::campaign::trial::{Failure, LinePattern, LogLine, Observation};
use crate::search::subject::Subject;
use crate::search::to_yaml;

/// The unusual log lines that are remembered of a failed run. Later runs that pass explain most of them.
const LINES_MAX: usize = 60;

/// Judges a run as a trial, and returns that record. Also fills in the trial's failure, the `known` bugs that
/// it shows and the patterns of its log.
pub(in crate::search) fn diagnose(
    run: &mut FinishedRun,

    log: &Log,
    subject: &Subject,
) -> RunRecord {
    let usual = log_lines::of_passing_runs(log);
    let lines = log_lines::unusual(&run.directory, run.record.target.nodes, &usual);
    let patterns = lines.iter().map(|line| line.pattern).collect();

    let mut expectation = judge::of_random_faults();
    let mut checks = Vec::new();
    if let Some(explanation) = record_failure(run, lines, &usual, subject) {
        let all_checks = run.record.workloads().flat_map(|workload| &workload.checks);
        expectation.may_break.extend(all_checks.flat_map(Check::symptoms));

        checks.push(explanation);
    }

    let record = judge::extended(&run.record, &expectation, &checks);
    if record.result == RunResult::Pass && run.trial.known.is_empty() {
        run.trial.new_patterns = patterns;
    }
    run.trial.result = record.result;
    run.trial.why.clone_from(&record.why);
    record
}

fn untested(cause: Cause, why: String) -> Check {
    Check::new(CheckName::Trial, "it tests what was planned", Outcome::Unknown(cause, why))
}

/// Stores the symptoms of a run in `run.trial.failure`, together with the
/// unusual `lines` of its logs.
///
/// Stores no failure, and returns a check that says why, if the symptoms are nothing new: nodes only
/// refused to run on damaged files, or all symptoms are `known` bugs. A run without symptoms gets neither.
fn record_failure(
    run: &mut FinishedRun,
    mut lines: Vec<LogLine>,
    usual: &HashSet<LinePattern>,
    subject: &Subject,
) -> Option<Check> {
    let symptoms = observations_of_all(&run.record);
    let worst = symptoms.first()?;
    let is_at_worst_a_crash =
        matches!(Severity::for_symptom(&worst.symptom), Severity::Crash | Severity::TimeLimit);
    if is_at_worst_a_crash && has_refused_damage(run) {
        let why = format!(
            "a node stopped because of damaged or missing data, which is allowed: {}",
            worst.what
        );
        return Some(untested(Cause::Interrupted, why));
    }

    lines.truncate(LINES_MAX);
    let mut failure = Failure {
        symptoms: symptoms
            .into_iter()
            .flat_map(|symptom| split_crashes(symptom, run, usual))
            .collect(),
        harms: harms(run),
        // Unanswered final reads count as unreadable data, unless nodes have crashed and no
        // restart has failed: their data may then be fine.
        is_unreadable: is_unreadable(&run.record) && has_tried_to_recover(run),
        lines,
        suite: to_yaml(&run.plan),
        setup: excerpts::setup(run, &subject.kinds),
    };

    let is_logged =
        |text: &str| NodeId::first(run.plan.target.nodes).any(|node| run.has_logged(node, text));
    run.trial.known = remove_known(&mut failure, &subject.known.for_run(&run.record), is_logged);
    if failure.symptoms.is_empty() {
        let issues = Outcome::Held(run.trial.known.join(", "));
        return Some(Check::new(CheckName::KnownBugs, "none has expired", issues));
    }

    let worst = &mut failure.symptoms[0];
    if !subject.variants[0].description.is_sharded()
        && let Some(RepeatedWrite { description, is_evident }) =
            as_repeated_write(run, &worst.symptom)
    {
        if is_evident {
            *worst = Observation::new(Symptom::Anomaly(AnomalyKind::Duplicate), description);
        } else {
            worst.what = format!("{}. {description}", worst.what.trim_end_matches('.'));
        }
    }
    if worst.log_excerpt.is_empty() {
        worst.log_excerpt = excerpts::around_symptom(run);
    }

    run.trial.failure = Some(failure);
    None
}

/// Returns the write that was applied twice, if that explains all anomalies with this symptom, and all stale reads.
fn as_repeated_write(run: &FinishedRun, symptom: &Symptom) -> Option<RepeatedWrite> {
    let Symptom::Anomaly(kind @ (AnomalyKind::LostWrite | AnomalyKind::LostUpdate)) = symptom
    else {
        return None;
    };
    if !run.record.leaders.is_one() {
        return None;
    }

    let mut repeated = None;
    for workload in run.record.workloads() {
        let culprits = workload
            .judgements
            .iter()
            .flat_map(|judgement| {
                [kind, &AnomalyKind::StaleRead].map(|kind| judgement.culprits.get(kind))
            })
            .flatten();
        let culprits = Vec::from_iter(culprits.flatten().copied());
        if !culprits.is_empty() {
            let history = read_history(&run.directory.of_workload(workload).history()).ok()?;
            repeated = Some(repeated_write::find(&history, &culprits)?);
        }
    }
    repeated
}

/// Returns the symptoms of the workloads that have the result of the run, the most severe first.
fn observations_of_all(run: &RunRecord) -> Vec<Observation> {
    let mut all: Vec<Observation> = Vec::new();
    for workload in run.workloads().filter(|workload| workload.result == run.result) {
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

/// Returns the symptoms of one workload. A time limit that the judge has left open, as on a starved machine,
/// is one too, so that the plan is repeated.
fn observations(record: &RunRecord) -> Vec<Observation> {
    let mut all = Vec::new();
    for gate in record.gates().filter(|gate| is_symptom(gate, record.result)) {
        all.push(Observation::new(Symptom::Check(gate.name.clone()), describe_gate(gate, record)));
    }
    if record.result != RunResult::Fail {
        return all;
    }

    let kinds: BTreeSet<_> =
        record.judgements.iter().flat_map(|judgement| judgement.found.keys()).collect();
    all.extend(kinds.into_iter().map(|kind| observe_anomaly(record, *kind)));

    if all.is_empty() {
        let what = record.why.clone();
        all.push(Observation::new(Symptom::Anything, what));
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

/// Returns whether a gate is a symptom of a workload that has this result.
fn is_symptom(gate: &Check, result: RunResult) -> bool {
    match result {
        RunResult::Fail => gate.outcome.is_broken(),
        RunResult::Undecided => {
            gate.outcome.cause() == Some(Cause::Imprecise) && TIME_LIMITS.contains(&gate.name)
        }
        RunResult::Pass | RunResult::Environment | RunResult::HarnessBug => false,
    }
}

fn observe_anomaly(record: &RunRecord, kind: AnomalyKind) -> Observation {
    let symptom = Symptom::Anomaly(kind);
    let mut anomalies = record.judgements.iter().flat_map(|judgement| &judgement.anomalies);

    // The reason of the run describes only one kind.
    let what = match anomalies.find(|anomaly| anomaly.kind == kind) {
        Some(anomaly) if rate::symptom_of(record) != symptom => anomaly.explanation.join(" "),
        _ => record.why.clone(),
    };
    Observation::new(symptom, what)
}

/// Removes the symptoms that known bugs explain, and returns the issues of those bugs. `is_logged` says
/// whether some node has logged a text.
pub(super) fn remove_known(
    failure: &mut Failure,
    known: &[KnownFinding],
    is_logged: impl Fn(&str) -> bool,
) -> Vec<String> {
    let mut issues = Vec::new();
    for bug in known {
        let has_harms = bug.under.iter().all(|harm| failure.harms.contains(harm));
        let has_line = failure.symptoms.iter().any(|observation| has_log_line(observation, bug))
            || bug.log.as_deref().is_some_and(&is_logged);
        if !has_harms || !has_line {
            continue;
        }

        let before = failure.symptoms.len();
        failure.symptoms.retain(|observation| !is_explained_by(observation, bug));
        if failure.symptoms.len() < before {
            issues.push(bug.issue.clone());
        }
    }
    issues
}

/// Returns whether the fatal line contains the `log` of a bug, or the bug names none.
fn has_log_line(observation: &Observation, bug: &KnownFinding) -> bool {
    let Some(part) = &bug.log else { return true };
    observation.fatal_line.as_ref().is_some_and(|line| line.contains(part.as_str()))
}

fn is_explained_by(observation: &Observation, bug: &KnownFinding) -> bool {
    let is_listed = bug.symptoms.contains(&symptoms::name(&observation.symptom));
    let is_crash = Severity::for_symptom(&observation.symptom) == Severity::Crash;

    // Another node may have crashed for another reason.
    is_listed && (!is_crash || has_log_line(observation, bug))
}

fn harms(run: &FinishedRun) -> BTreeSet<Harm> {
    let requested = run.record.faults.iter().filter(|fault| fault.requested.is_some());
    let began: BTreeSet<_> = requested.map(|fault| fault.id).collect();

    let faults = run.plan.faults.iter().filter(|planned| began.contains(&planned.id));
    let mut harms: BTreeSet<Harm> =
        faults.flat_map(|planned| harms_of(&planned.fault.needs())).copied().collect();

    // A disk error includes a restart only if the store exited on it.
    if harms.contains(&Harm::DiskError) && has_restart(run) {
        harms.insert(Harm::Restart);
    }

    // The audit's restart is not in the plan. Counting it groups its failures, whatever faults came before.
    if run.events.iter().any(|record| matches!(record.event, Event::RestartFailed(_))) {
        harms.insert(Harm::Restart);
    }
    harms
}

fn has_restart(run: &FinishedRun) -> bool {
    let mut started = BTreeSet::new();
    run.events.iter().any(|record| match &record.event {
        Event::Process { node, change: ProcessChange::Started, .. } => !started.insert(*node),
        _ => false,
    })
}

fn harms_of(needs: &Needs) -> &'static [Harm] {
    if needs.task.is_some() || needs.has(Feature::Promote) || needs.has(Feature::Membership) {
        return &[Harm::Operator];
    }

    if needs.held_call {
        return &[Harm::DiskError];
    }

    // A stall includes a pause, so it joins the findings that a pause has too.
    if needs.has(Feature::Stalls) {
        return &[Harm::Network, Harm::Stall];
    }

    match (needs.data, needs.resource()) {
        (Some(OnData::UnsyncedLost), _) => &[Harm::Restart, Harm::PowerCut],
        (Some(OnData::Damaged), _) => &[Harm::Restart, Harm::Damage],
        (Some(_), resource) if resource.includes_processes() => &[Harm::DiskError],
        (_, Resource::Clock) => &[Harm::Clock],
        (Some(_), _) | (_, Resource::Links | Resource::Scheduling) => &[Harm::Network],
        (None, _) => &[Harm::Restart],
    }
}

/// Returns the nodes that have crashed, in the order in which that was noticed.
fn crashed_nodes(run: &FinishedRun) -> impl Iterator<Item = NodeId> {
    run.events.iter().filter_map(|record| match &record.event {
        Event::Process {
            node,
            change: ProcessChange::Exited { cause: ExitCause::Crash, .. },
            ..
        }
        | Event::WorkerExited { node, exit: WorkerExit::Crashed(_), .. }
        | Event::CrashLogged { node, .. } => Some(*node),
        _ => None,
    })
}

/// Replaces the observation that nodes have crashed by one for each distinct fatal line.
fn split_crashes(
    observation: Observation,
    run: &FinishedRun,
    usual: &HashSet<LinePattern>,
) -> Vec<Observation> {
    if Severity::for_symptom(&observation.symptom) != Severity::Crash
        || crashed_nodes(run).next().is_none()
    {
        return vec![observation];
    }

    let mut distinct = BTreeMap::new();
    for node in crashed_nodes(run) {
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

    // The message of a panic can continue after the line that matched a pattern of the description.
    let line = match (listed, log_tail::crash_line(&run.directory.node(crashed), is_routine)) {
        (Some(listed), Some(whole)) if whole.contains(&listed) => Some(whole),
        (listed, guessed) => listed.or(guessed),
    };
    line.as_deref().map(log_lines::quote)
}

/// Returns whether only nodes with damaged files have crashed. A store may notice the damage long after its
/// start, and many report it with a panic. A node whose data is gone may only refuse to start.
fn has_refused_damage(run: &FinishedRun) -> bool {
    let mut damaged: BTreeSet<NodeId> = BTreeSet::new();
    for (planned, fault) in run.plan.faults.iter().zip(&run.record.faults) {
        let needs = planned.fault.needs();
        if needs.alters_keys || (needs.data == Some(OnData::Damaged) && fault.failure.is_some()) {
            damaged.extend(&fault.victims);
        }
    }

    let crashed: BTreeSet<NodeId> = crashed_nodes(run).collect();
    !crashed.is_empty() && crashed.is_subset(&damaged)
}

/// Nothing starts a crashed node again, so its data may be fine unless it has crashed in a start.
fn has_tried_to_recover(run: &FinishedRun) -> bool {
    crashed_nodes(run).next().is_none()
        || run.record.faults.iter().any(|fault| fault.may_restart && fault.failure.is_some())
}

/// Without one leader, a single silent node leaves the writes unverified, so that says nothing.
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
