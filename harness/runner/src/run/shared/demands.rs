//! What a run demands of the healed store, and how long it gives the store to comply.

use crate::suite::plan::PlannedRun;

use std::time::Duration;

use splitbrain_faults::Feature;
use splitbrain_history::Micros;
use splitbrain_history::operation::Consistency;
use splitbrain_record::Bound;
use splitbrain_record::Metric;
use splitbrain_record::Purpose;
use splitbrain_record::Restart;
use splitbrain_targets::Target;
use splitbrain_targets::description::Description;
use splitbrain_testbed::clock::micros;
use splitbrain_testbed::machine::KernelFeature;

/// Returns whether the healed store must accept writes without an operator's help.
pub(crate) fn may_write(target: &Target) -> bool {
    target.description().admin.final_write != Some(false)
}

/// Returns whether a connected majority must accept writes during the faults.
pub(crate) fn requires_progress(plan: &PlannedRun, target: &Target) -> bool {
    plan.progress || plan.liveness.is_some() || target.description().admin.progress == Some(true)
}

pub(crate) fn has_one_leader(target: &Target) -> bool {
    target.description().general.leaders.is_one()
}

pub(crate) fn settle_timeout(target: &Target) -> Duration {
    target.description().timeouts().settle
}

/// Returns how long the healed nodes get to converge, or `None` if log positions tell us when
/// they're done. We allow at least twice the gate's limit, so that slow nodes fail the gate rather
/// than being reported as divergent.
pub(crate) fn convergence_timeout(plan: &PlannedRun, description: &Description) -> Option<Micros> {
    let twice_the_gate = plan.gates.iter().find_map(|gate| match (gate.metric, gate.bound) {
        (Metric::Convergence, Bound::Time(limit)) => Some(Micros(limit.0 * 2)),
        _ => None,
    });

    let is_eventual = plan.consistency.is_some_and(|level| level.conflicts().is_some());
    let is_measured =
        !description.general.leaders.is_one() || is_eventual || twice_the_gate.is_some();
    let is_comparable = !plan.workload.first_reads(Consistency::Local).is_empty();

    let timeout = micros(description.timeouts().settle).max(twice_the_gate.unwrap_or_default());
    (is_measured && is_comparable).then_some(timeout)
}

/// Returns how long the nodes get to catch up or converge.
pub(crate) fn catch_up_timeout(plan: &PlannedRun, target: &Target) -> Duration {
    let convergence = convergence_timeout(plan, target.description()).unwrap_or_default();
    settle_timeout(target).max(Duration::from_micros(convergence.0))
}

/// Returns whether it's acceptable for a node not to come back. The operator's own failover may
/// remove a node permanently.
pub(crate) fn may_lose_nodes(plan: &PlannedRun, target: &Target) -> bool {
    !target.description().external.urls.is_empty() && !plan.faults.is_empty()
}

/// Returns the harshest kind of restart that the store claims to survive and that this run can
/// perform.
pub(crate) fn planned_restart(plan: &PlannedRun, description: &Description) -> Restart {
    // The restart is a fault too, and a canary's anomaly must come from the faults that it lists.
    let isolates_faults = matches!(plan.purpose, Purpose::FaultFree { .. })
        || plan.is_baseline()
        || (plan.purpose == Purpose::Canary && !plan.faults.is_empty());
    // A crash image run just restarted, so there's no point in restarting again unless it runs
    // tasks afterwards.
    let has_just_restarted = plan.image().is_some() && plan.faults.is_empty();
    if description.is_external() || isolates_faults || has_just_restarted {
        return Restart::Nothing;
    }

    // A power failure would change files without the recording seeing it. Crash images cover power
    // failures anyway.
    let can_cut_power = has_file_layer(plan, description) && !plan.is_recorded();
    let possible = if can_cut_power { Restart::PowerFailure } else { Restart::Kill };
    possible.min(description.survives())
}

/// Returns whether the nodes definitely run on the file layer. `disk-full` only uses the layer
/// where it's available.
fn has_file_layer(plan: &PlannedRun, description: &Description) -> bool {
    let needs = |feature| plan.faults.iter().any(|planned| planned.fault.needs().has(feature));
    let is_local = description.has_own_processes();
    needs(Feature::FileLayer)
        || (needs(Feature::FailingWrites) && is_local && KernelFeature::FileLayer.is_available())
}

/// Returns how long it can take to prove that a node does not serve. Several of its operations must time
/// out after its deadline.
pub(crate) fn time_to_prove_stall(plan: &PlannedRun, target: &Target) -> Duration {
    let liveness = plan.liveness.unwrap_or_default().duration();
    2 * settle_timeout(target).max(liveness) + 10 * plan.timeout.duration()
}
