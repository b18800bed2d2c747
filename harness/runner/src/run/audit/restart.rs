//! Kills all nodes at once and restarts them, so that the last final reads show what's really on
//! disk.
//!
//! For example, a store that kept an acknowledged write only in memory passes the earlier reads,
//! but loses the write here. The nodes start as they would after any `kill`, and the cluster then
//! gets `timeouts.start` to become ready, just like on its first start.

use std::time::Instant;

use splitbrain_faults::{Feature, final_restart};
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, Phase, Purpose, Restart, TargetFailure};
use splitbrain_results::secret;
use splitbrain_targets::description::Description;
use splitbrain_targets::disk::cannot_mount;
use tokio::time::timeout;

use crate::run::Run;
use crate::run::phases::close_connections;
use crate::run::tolerated::retired_nodes;
use crate::suite::plan::PlannedRun;

/// Returns the harshest kind of restart that the store claims to survive and that this run can
/// perform.
pub(in crate::run) fn planned_restart(plan: &PlannedRun, description: &Description) -> Restart {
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
    let is_local = description.has_own_processes() && plan.hosts.is_empty();
    needs(Feature::FileLayer)
        || (needs(Feature::FailingWrites) && is_local && cannot_mount().is_none())
}

/// Kills and restarts all nodes. Returns whether they came back, and records the reason if they
/// didn't.
pub(super) async fn restart_all(run: &Run<'_>, restart: Restart) -> anyhow::Result<bool> {
    close_connections(run).await?;
    run.events.emit(Event::Phase(Phase::Restart));

    let retired = retired_nodes(&run.events);
    let mut nodes = Vec::from_iter(NodeId::first(run.target.nodes()));
    nodes.retain(|node| !retired.contains(node));

    if let Err(error) = final_restart(&*run.cluster, nodes, restart).await {
        let failure = error.downcast::<TargetFailure>()?;
        run.events.emit(Event::RestartFailed(secret::masked(&failure.summary)));
        return Ok(false);
    }

    // A timeout isn't an error here. Next we wait for the cluster to settle, and that step reports
    // it.
    let started = Instant::now();
    let mut status = run.cluster.status();
    let is_ready = status.wait_for(|status| status.since(started).without_all(&retired).is_ready());
    timeout(run.target.description().timeouts().start, is_ready).await.ok();

    run.events.emit(Event::Phase(Phase::Restarted));
    Ok(true)
}
