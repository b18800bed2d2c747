//! Answers the runner's questions about a run in progress.
//!
//! The runner must know when to stop the load or the audit. By asking here, it uses the same
//! definitions as the final judgement. For example, if only 7 of the required 10 reads have
//! succeeded when the faults end, `lacks_load` tells the runner that more load would help.

use std::collections::BTreeSet;

use consistency_checker::check::check_run;
use splitbrain_history::operation::NodeId;
use splitbrain_history::{Header, History, Kind, Operations};
use splitbrain_record::{
    Cause, Check, CheckName, EventRecord, FaultRecord, Metric, Settling, StepId, Symptom,
};

use crate::checks::{built_in, evidence};
use crate::facts::Facts;
use crate::measure::members::highest_member;
use crate::measure::members::members_at;
use crate::measure::serving::{self, Service};
use crate::{checks, expectation, measure, measured_faults, tolerated};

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
    let expectation = expectation::for_run(&run, &[]);
    let lacking = |faults: &[FaultRecord]| -> BTreeSet<CheckName> {
        let mut checks = evidence::fault_checks(&run, faults);
        // An unmet `until` is the store's doing, and not bad luck.
        checks.retain(|check| !expectation.accepts(check) && check.name != CheckName::WaitsMet);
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
    if !run.down.is_empty() {
        gates.extend(built_in::no_crash(&run));
    }
    if run.has_history() && !run.setup.needs_operator {
        gates.push(checks::serving::gate(&run));
    }

    let expectation = expectation::for_run(&run, &[]);
    gates.iter().any(|gate| gate.outcome.is_broken() && !expectation.accepts(gate))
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

    let mut symptoms = Vec::new();
    if matches!(run.settling, Some(Settling::Never { .. })) {
        symptoms.push(Symptom::Check(CheckName::Settled));
    }
    let must_serve = !run.setup.needs_operator && run.setup.has_load_after_heal();
    if must_serve && matches!(serving::judge_nodes(events, &history), Service::Failed(_)) {
        symptoms.push(Symptom::Check(CheckName::Serving));
    }
    let judgements = check_run(&history).judgements;
    for judgement in &judgements {
        symptoms.extend(judgement.found.keys().copied().map(Symptom::Anomaly));
    }

    let tolerated = tolerated::expectation(&run, &judgements);
    symptoms.iter().any(|symptom| !tolerated.allows(symptom))
}

/// Returns whether the store failed to recover from a fault, unless a tolerated crash or a known
/// bug explains it. If so, more load would prove nothing.
pub fn has_failed_to_recover(events: &[EventRecord]) -> bool {
    with_facts(events, |run| {
        let tolerated = tolerated::expectation(run, &[]);
        built_in::came_back(run).iter().any(|check| !tolerated.accepts(check))
    })
}

/// Returns the nodes that have crashed, in the order of their first crashes.
pub fn crashed_nodes(events: &[EventRecord]) -> Vec<NodeId> {
    with_facts(events, |run| {
        let mut seen = BTreeSet::new();
        run.crashes.iter().map(|crash| crash.node).filter(|node| seen.insert(*node)).collect()
    })
}

/// Returns which of a node's starts, counting from 1, was the first to crash. Returns `None` if only its
/// log shows a crash.
pub fn crashed_start(events: &[EventRecord], node: NodeId) -> Option<usize> {
    with_facts(events, |run| run.crashes.iter().find(|crash| crash.node == node)?.start)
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

/// Updates a history's header, so that its client nodes are those that must serve the final reads.
/// That includes new members, but neither former members nor retired nodes.
pub fn final_header(events: &[EventRecord], initial: &Header) -> Header {
    let members = members_at(initial.nodes, events, measure::END);
    let mut header = Header { nodes: highest_member(initial.nodes, events), ..initial.clone() };

    header
        .without_clients
        .extend(NodeId::first(header.nodes).filter(|node| !members.contains(node)));
    header.without_clients.extend(retired_nodes(events));
    header
}

/// Answers a question that does not depend on the history.
fn with_facts<T: Default>(events: &[EventRecord], question: impl Fn(&Facts<'_>) -> T) -> T {
    let header = Header::new(Kind::Register, 0);
    let history = History { header, operations: Operations::in_order(Vec::new()), complete: false };
    Facts::collect(events, &history).map(|run| question(&run)).unwrap_or_default()
}
