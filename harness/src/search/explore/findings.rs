//! Decides what a run has found, groups the findings of a search by kind, and ranks them.

use std::collections::BTreeSet;

use splitbrain_reports::judge::{FAULTS_TOOK_EFFECT, WAITS_MET};
use splitbrain_reports::measure::Window;
use splitbrain_reports::measure::starvation::Starvation;
use splitbrain_reports::record::{
    Effect, EventRecord, GateOutcome, GateRecord, RunRecord, RunResult, Symptom,
};
use splitbrain_reports::text::{Finding, FindingStatus};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::verdict::{AnomalyKind, Verdict};

use super::log::{Log, Trial};
use crate::results::directory::SuiteDirectory;

/// The most repetitions of one plan.
const RERUNS_OF_PLAN: usize = 3;

/// The most repetitions for one kind of finding.
const RERUNS_OF_KIND: usize = 12;

/// The gates that are broken if the store is too slow, which a busy machine can cause.
const TIME_LIMITS: [&str; 5] = ["came-back", "settled", "convergence", "serving", "progress"];

/// The evidence that a correct store may lack because of the faults that were drawn.
const ABOUT_FAULTS: [&str; 4] =
    [FAULTS_TOOK_EFFECT, "traffic-into-faults", "served-around-faults", WAITS_MET];

/// Returns the rank of a kind of finding; the most severe has the lowest.
fn rank(symptom: &Symptom) -> u8 {
    use AnomalyKind::{FlipFlop, LostWrite, MonotonicReads, ReadYourWrites, StaleRead};
    match symptom {
        Symptom::Anomaly(LostWrite) => 0,
        Symptom::Anomaly(StaleRead | FlipFlop | MonotonicReads | ReadYourWrites) => 2,
        Symptom::Anomaly(_) => 1,
        Symptom::Gate(name) if name == "no-crash" => 4,
        Symptom::Gate(_) if is_time_limit(symptom) => 5,
        Symptom::Gate(_) | Symptom::Anything => 3,
    }
}

fn is_time_limit(symptom: &Symptom) -> bool {
    matches!(symptom, Symptom::Gate(name) if TIME_LIMITS.contains(&name.as_str()))
}

/// Returns the name of a kind of finding.
fn name(symptom: &Symptom) -> &str {
    match symptom {
        Symptom::Anomaly(kind) => kind.name(),
        Symptom::Gate(name) => name,
        Symptom::Anything => "failure",
    }
}

/// Returns the record of a run with the result that it has in a search, and its symptoms by rank. A run
/// that missed a time limit on a starved machine is undecided, but keeps its symptoms so that it is repeated.
pub(super) fn assess(mut record: RunRecord, events: &[EventRecord]) -> (RunRecord, Vec<Symptom>) {
    if record.result == RunResult::Undecided && lacks_only_faults(&record) {
        record.result = RunResult::Pass;
    }
    if record.result != RunResult::Fail {
        return (record, Vec::new());
    }
    let found = record.judgements.iter().flat_map(|judgement| judgement.found.keys().copied());
    let anomalies = found.collect::<BTreeSet<_>>().into_iter().map(Symptom::Anomaly);
    let broken = record.gates.iter().filter(|gate| gate.outcome == GateOutcome::Broken);
    let mut symptoms: Vec<Symptom> =
        anomalies.chain(broken.map(|gate| Symptom::Gate(gate.name.clone()))).collect();
    symptoms.extend(symptoms.is_empty().then_some(Symptom::Anything));
    symptoms.sort_by_key(rank);
    if is_time_limit(&symptoms[0]) && is_starved(events) {
        record.result = RunResult::Undecided;
        record.why.push_str("; but the machine was too busy to blame the store");
    }
    (record, symptoms)
}

/// Returns whether a run is undecided only because some of its faults did too little. That is
/// normal for drawn faults; one that took effect is enough.
fn lacks_only_faults(record: &RunRecord) -> bool {
    let mut missed = record.evidence.iter().filter(|evidence| evidence.is_missed()).peekable();
    record.verdict == Verdict::Pass
        && record.faults.iter().any(|fault| matches!(fault.effect, Effect::Seen(_)))
        && !record.gates.iter().any(GateRecord::is_missed)
        && missed.peek().is_some()
        && missed.all(|missed| ABOUT_FAULTS.contains(&missed.name.as_str()))
}

fn is_starved(events: &[EventRecord]) -> bool {
    let end = events.last().map_or(Micros(0), |record| record.us);
    Starvation::of(events, Micros(0)).explains(Window { from: Micros(0), to: end }).is_some()
}

/// Returns whether a run with symptoms is reported. A repetition is reported only if it is more severe than
/// the first run of its plan. A starved run is not reported once a repetition has passed.
pub(super) fn is_finding(log: &Log, trial: &Trial) -> bool {
    let Some(symptom) = trial.symptoms.first() else { return false };
    if trial.is_rerun {
        let first = log.plans().find(|first| first.number == trial.number);
        return first
            .and_then(|first| first.symptoms.first())
            .is_none_or(|first| rank(symptom) < rank(first));
    }
    let has_passed = log.reruns(trial.number).any(|rerun| rerun.result == RunResult::Pass);
    trial.result == RunResult::Fail || !has_passed
}

/// Returns the reported runs whose most severe symptom is `kind`.
fn of_kind<'a>(log: &'a Log, kind: &'a Symptom) -> impl Iterator<Item = &'a Trial> + Clone {
    let is_of_kind = move |trial: &&Trial| trial.symptoms.first() == Some(kind);
    log.trials.iter().filter(is_of_kind).filter(|trial| is_finding(log, trial))
}

/// Counts the repetitions of a failed run's plan, and those that showed its most severe symptom again.
fn repetitions(log: &Log, trial: &Trial) -> (usize, usize) {
    let reruns = log.reruns(trial.number).filter(|rerun| rerun.name != trial.name);
    let fails = |rerun: &&Trial| {
        rerun.result == RunResult::Fail && rerun.symptoms.contains(&trial.symptoms[0])
    };
    (reruns.clone().count(), reruns.filter(fails).count())
}

/// Returns whether the plan with this number is to be run again, to confirm what it has found.
pub(super) fn needs_rerun(log: &Log, number: u64) -> bool {
    let first = log.plans().find(|trial| trial.number == number && is_finding(log, trial));
    let Some(kind) = first.and_then(|trial| trial.symptoms.first()) else { return false };
    let counts = of_kind(log, kind).map(|trial| repetitions(log, trial));
    log.reruns(number).count() < RERUNS_OF_PLAN
        && counts.clone().all(|(_, reproduced)| reproduced == 0)
        && counts.map(|(reruns, _)| reruns).sum::<usize>() < RERUNS_OF_KIND
}

/// Returns one finding for each kind: first those that count, and among them the most severe.
pub(super) fn findings(log: &Log, directory: &SuiteDirectory) -> Vec<Finding> {
    let mut kinds: Vec<&Symptom> = Vec::new();
    for kind in log.trials.iter().filter_map(|trial| trial.symptoms.first()) {
        if !kinds.contains(&kind) {
            kinds.push(kind);
        }
    }
    kinds.sort_by_key(|kind| rank(kind));
    let finding = |kind: &Symptom| {
        let trials = of_kind(log, kind);
        let first = trials.clone().min_by(|one, other| one.seconds.total_cmp(&other.seconds))?;
        let best = trials.clone().find(|trial| repetitions(log, trial).1 > 0).unwrap_or(first);
        let (reruns, reproduced) = repetitions(log, best);
        let run = directory.run(&best.name);
        Some(Finding {
            kind: name(kind).to_string(),
            status: match (is_time_limit(kind), reproduced) {
                (false, _) => FindingStatus::Proven,
                (true, 0) => FindingStatus::Unconfirmed,
                (true, _) => FindingStatus::Confirmed,
            },
            seconds: first.seconds,
            runs: trials.map(|trial| trial.number).collect::<BTreeSet<_>>().len(),
            run: best.number,
            shape: best.shape.clone(),
            nodes: best.nodes,
            workload: best.workload.clone(),
            why: best.why.clone(),
            reruns,
            reproduced,
            directory: run.path().display().to_string(),
            plan: run.plan().display().to_string(),
        })
    };
    let mut findings: Vec<Finding> = kinds.into_iter().filter_map(finding).collect();
    findings.sort_by_key(|finding| !finding.counts());
    findings
}
