//! Defines what we expect from each kind of run. The checks are the same whatever a run's purpose;
//! only the expectation differs.
//!
//! For example, a canary that expects `lost-write` must show a lost write, may also show related
//! anomalies such as stale reads, and doesn't need the evidence that a clean run needs.

use std::collections::BTreeMap;

use consistency_checker::final_state::agreement;
use splitbrain_history::verdict::{AnomalyKind, Judgement};
use splitbrain_record::CheckName::{self, *};
use splitbrain_record::{
    Check, Event, Expect, Expectation, Metric, Purpose, Role, RunSetup, Symptom,
};

use crate::facts::Facts;
use crate::measure::END;
use crate::measure::members::members_at;
use crate::{consequences, known, tolerated};

/// The evidence we need before a clean history means anything. A canary that shows its anomaly
/// needs none of it.
const EVIDENCE_OF_ABSENCE: [CheckName; 12] = [
    Backup,
    Operations,
    CompareAndSet,
    Nodes,
    Groups,
    TrafficIntoFaults,
    ServedAroundFaults,
    WaitsMet,
    FinalReads,
    Durability,
    Durable,
    Replicas,
];

/// The gates that need a working cluster after the faults.
const LIVENESS: [CheckName; 3] = [Settled, Progress, Serving];

/// Returns the outcomes that let `run` pass.
pub(crate) fn for_run(run: &Facts<'_>, judgements: &[Judgement]) -> Expectation {
    let setup = run.setup;
    let expected = setup.expectation.anomaly().map(Symptom::Anomaly);
    let expected = expected.or(setup.expectation.check().map(Symptom::Check));
    let mut expectation = expected.map(expecting).unwrap_or_default();
    expectation.may_break.extend(setup.may_break.iter().cloned());
    for kind in
        setup.may_break.iter().filter_map(Symptom::anomaly).chain(setup.expectation.anomaly())
    {
        expectation.may_break.extend(consequences_of(kind, setup));
    }

    if setup.workload.is_commands() && setup.expectation != Expect::Pass {
        expectation.optional.insert(Assertions);
    }
    if let Expect::FailWithoutFaults(_) = setup.expectation {
        expectation.optional.extend([FaultsTookEffect, AnyFault]);
    }

    if setup.optional_faults {
        expectation.optional.extend([FaultsTookEffect, TrafficIntoFaults]);
    }

    // The plan was written for the canary. The control may protect its data precisely by refusing
    // to fail over, accept writes or replicate.
    if let Purpose::Control { .. } = setup.purpose {
        expectation.optional.extend([WaitsMet, Durability, Replicas, Serving]);
    }

    // The audit skips the restart for a canary with this kind of damage, since a restart could
    // repair it.
    let repairable = [AnomalyKind::LostWrite, AnomalyKind::Divergence].map(Symptom::Anomaly);
    if repairable.iter().any(|symptom| expectation.allows(symptom)) {
        expectation.optional.insert(Durable);
    }

    // If a stall is a known bug, its exact length doesn't matter.
    let tolerated = tolerated::expectation(run, judgements);
    let is_known = |gate: &CheckName| tolerated.may_break.contains(&Symptom::Check(gate.clone()));
    expectation.optional.extend(LIVENESS.into_iter().filter(is_known));
    expectation.may_break.extend(tolerated.may_break);
    expectation.may_crash = tolerated.may_crash;

    // Replicas that may diverge need not converge, unless the suite sets that gate itself.
    if expectation.allows(&Symptom::Anomaly(AnomalyKind::Divergence)) && !sets_convergence(setup) {
        expectation.may_break.insert(Symptom::Check(Gate(Metric::Convergence)));
        expectation
            .optional
            .extend([Gate(Metric::Convergence), Checker(agreement::NAME.to_string())]);
    }
    expectation
}

/// Returns whether the suite limits how long the replicas take to converge.
pub(crate) fn sets_convergence(setup: &RunSetup) -> bool {
    setup.gates.iter().any(|gate| gate.metric == Metric::Convergence)
}

/// Relaxes the expectation for a run in which a known bug appeared. Like a canary, such a run need not
/// prove that it was clean.
pub(crate) fn after_known_bug(expectation: &mut Expectation, run: &Facts<'_>, checks: &[Check]) {
    expectation.optional.extend(EVIDENCE_OF_ABSENCE.into_iter().chain(LIVENESS));

    let is_known = |crash| run.setup.known.iter().any(|bug| known::explains(bug, crash, run));
    let has_known_stall = checks.iter().any(|check| {
        matches!(check.name, Serving | Settled)
            && check.outcome.is_broken()
            && expectation.accepts(check)
    });

    // A stall may only affect one replica. If the others served the final reads, the checkers must decide.
    let lacks_final_reads =
        checks.iter().any(|check| check.name == FinalReads && check.outcome.is_unknown());
    let mut is_down = has_known_stall && lacks_final_reads;

    if run.crashes.iter().any(is_known) {
        // The later faults may have found no node to hit, or left no majority without the crashed node.
        expectation.optional.extend([FaultsTookEffect, AnyFault]);
        expectation.may_break.insert(Symptom::Check(Progress));

        is_down |= lacks_final_reads && awaits_promotion(run);

        // If too few nodes are left, the store can't serve.
        if run.retired() != run.tolerably_down() || run.restart_failure.is_some() {
            expectation
                .may_break
                .extend(LIVENESS.into_iter().chain([CameBack]).map(Symptom::Check));
            is_down = true;
        }
    }

    // Without final reads, the checkers can't reach a verdict.
    if is_down {
        let names = checks.iter().map(|check| check.name.clone());
        expectation
            .optional
            .extend(names.filter(|name| matches!(name, Checker(_)) || name.is_gate()));
    }
}

/// Returns whether only an operator could make the store serve again: it does not guarantee a failover,
/// and every surviving node last reported that it is a follower.
fn awaits_promotion(run: &Facts<'_>) -> bool {
    let mut roles = BTreeMap::new();
    for record in run.events {
        if let Event::Role { node, role, .. } = record.event
            && role != Role::Silent
        {
            roles.insert(node, role);
        }
    }

    let members = members_at(run.setup.target.nodes, run.events, END);
    let mut survivors = members.iter().filter(|node| !run.down.contains(node));
    !run.setup.guarantees_progress && survivors.all(|node| roles.get(node) == Some(&Role::Follower))
}

/// Returns the other symptoms that the flaw behind an anomaly usually causes.
pub(crate) fn consequences_of(kind: AnomalyKind, setup: &RunSetup) -> Vec<Symptom> {
    // A user check looks at the same data as the checkers.
    let mut gates: Vec<CheckName> = setup.checks.iter().cloned().map(User).collect();
    if consequences::forks_the_log(kind) {
        gates.extend(LIVENESS);
        gates.extend(setup.invariants.iter().copied().map(Invariant));
    }

    let anomalies = consequences::implied_by(kind).into_iter().map(Symptom::Anomaly);
    anomalies.chain(gates.into_iter().map(Symptom::Check)).collect()
}

fn expecting(symptom: Symptom) -> Expectation {
    Expectation {
        must_break: [symptom].into(),
        optional: EVIDENCE_OF_ABSENCE.into_iter().chain(LIVENESS).collect(),
        ..Expectation::default()
    }
}
