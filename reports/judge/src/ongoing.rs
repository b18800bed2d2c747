//! Answers the runner's questions about a run in progress.
//!
//! The runner must know when to stop the load or the audit. By asking here, it uses the same
//! definitions as the final judgement. For example, if only 7 of the required 10 reads have
//! succeeded when the faults end, `lacks_load` tells the runner that more load would help.

use std::collections::BTreeSet;

use consistency_checker::check::check_run;
use splitbrain_history::History;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{
    Cause, Check, CheckName, EventRecord, Excuse, FaultRecord, Finding, Metric, RunRecord, StepId,
    Symptom,
};

use crate::checks::effect::measured_faults;
use crate::checks::{built_in, evidence, serving};
use crate::facts::{Facts, with_facts};
use crate::findings::describe;
use crate::measure;

/// Returns whether more load could decide a check, now that all faults have ended. Doesn't run any
/// checkers.
pub fn lacks_load(events: &[EventRecord], history: &History) -> bool {
    let Some(run) = Facts::collect(events, history) else { return false };
    let is_short = |check: &Check| check.outcome.cause() == Some(Cause::TooLittleLoad);
    if evidence::load_checks(&run).iter().any(is_short) {
        return true;
    }

    let faults = measured_faults(&run, &[]);
    run.setup.gates.iter().any(|gate| {
        let longest = match gate.metric {
            Metric::Recovery => measure::longest_recovery(&faults),
            Metric::Unavailability => measure::longest_outage(&faults),
            _ => None,
        };
        longest.is_some_and(|interval| interval.at_most.is_none())
    })
}

/// Returns the steps that keep the run from passing, because a fault had no effect or no client ran
/// into it.
pub fn missed_steps(events: &[EventRecord], history: &History) -> BTreeSet<StepId> {
    let Some(run) = Facts::collect(events, history) else { return BTreeSet::new() };
    let lacking = |faults: &[FaultRecord]| -> BTreeSet<CheckName> {
        let mut checks = run.excused(Vec::new(), evidence::fault_checks(&run, faults)).checks;
        // An unmet `until` is the store's doing, and not bad luck.
        checks.retain(|check| !check.is_accepted() && check.name != CheckName::WaitsMet);
        checks.into_iter().map(|check| check.name).collect()
    };

    let faults = measured_faults(&run, &[]);
    let lacking_in_run = lacking(&faults);
    let mut steps: BTreeSet<StepId> = faults.iter().filter_map(|fault| fault.step).collect();
    steps.retain(|step| {
        let own: Vec<_> =
            faults.iter().filter(|fault| fault.step == Some(*step)).cloned().collect();
        !lacking(&own).is_disjoint(&lacking_in_run)
    });
    steps
}

/// Returns whether the run has already failed, because a node is down or the store has not served
/// in time.
pub fn has_broken_down(events: &[EventRecord], history: &History) -> bool {
    let Some(run) = Facts::collect(events, history) else { return false };

    let mut gates = built_in::came_back(&run);
    gates.extend(built_in::no_crash(&run));
    if run.has_history() && !run.setup.needs_operator {
        gates.extend(serving::gates(&run));
    }
    judged(&run, Vec::new(), gates).checks.iter().any(Check::is_failure)
}

/// Returns whether the store has an anomaly, has not settled or is not serving, unless a known bug
/// explains it. If so, the audit must stop, because its writes and its restart could repair the
/// damage.
pub fn has_new_damage(events: &[EventRecord], history: History) -> bool {
    let history = History { complete: true, ..history };
    let Some(run) = Facts::collect(events, &history) else { return false };

    if run.restart_failure.is_some() {
        return true;
    }

    let anomalies = describe::anomalies(&check_run(&history).judgements, &history, &run.context());
    let stalls = [built_in::unsettled(&run), serving::unserved_load(&run)].concat();
    let record = judged(&run, anomalies, stalls);

    // A canary's damage must last too. A crash is past repair.
    let is_new = |finding: &Finding| {
        !matches!(finding.excuse, Some(Excuse::KnownBug | Excuse::KnownConsequence))
    };
    let mut damage = record
        .findings
        .iter()
        .filter(|finding| finding.symptom != Symptom::Check(CheckName::NoCrash));
    damage.any(is_new)
}

/// Returns whether the store failed to recover from a fault, unless a tolerated crash or a known
/// bug explains it. If so, more load would prove nothing.
pub fn has_failed_to_recover(events: &[EventRecord]) -> bool {
    with_facts(events, |run| {
        let checks = judged(run, Vec::new(), built_in::came_back(run)).checks;
        checks.iter().any(|check| !check.is_accepted() || check.excuse == Some(Excuse::Canary))
    })
}

/// Returns whether a crash has failed the run.
pub fn has_crashed(events: &[EventRecord]) -> bool {
    with_facts(events, |run| {
        !run.setup.is_external && judged(run, Vec::new(), Vec::new()).failures().next().is_some()
    })
}

/// Returns the processes that exited in a crash, each as a node and the number of its start.
pub fn crashed_processes(events: &[EventRecord]) -> BTreeSet<(NodeId, Option<usize>)> {
    with_facts(events, |run| {
        let exits = run.crashes.iter().filter(|crash| crash.exited().is_some());
        exits.map(|crash| (crash.node, crash.start)).collect()
    })
}

/// Returns the nodes that are down after a tolerated crash.
pub fn tolerably_down(events: &[EventRecord]) -> BTreeSet<NodeId> {
    with_facts(events, |run| run.tolerably_down())
}

/// Returns the nodes that are down after a tolerated crash, where we can judge the rest of the
/// cluster without them.
pub fn retired_nodes(events: &[EventRecord]) -> BTreeSet<NodeId> {
    with_facts(events, |run| run.retired())
}

/// Returns a record with these anomalies and gates, and the run's crashes, each with its excuse.
fn judged(run: &Facts<'_>, anomalies: Vec<Finding>, gates: Vec<Check>) -> RunRecord {
    let stalls = describe::gates(&gates, &[], &run.context());
    run.excused([anomalies, run.crashes_found.clone(), stalls].concat(), gates)
}
