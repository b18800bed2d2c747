//! Starts a cluster while injecting faults into its very first start.
//!
//! For example, a test may kill n1 at its first fsync, while it's still creating its data files. We
//! set the breakpoint before launching the nodes, and heal the fault before the load. If the
//! cluster then never becomes ready, we blame the store rather than the environment. These faults
//! have their own injector, separate from the load's.

use std::time::Duration;

use splitbrain_config::units::Time;
use splitbrain_faults::Injection;
use splitbrain_faults::schedule::{FaultPlan, Start};
use splitbrain_record::{FaultRecord, TargetFailure};
use splitbrain_results::secret;
use splitbrain_testbed::Testbed as _;
use splitbrain_testbed::cluster::BeforeFailed;
use tokio::sync::{oneshot, watch};

use crate::run::phases::startup::preflight::preflight;
use crate::run::phases::startup::ready::await_ready;
use crate::run::shared::context::CleanupState;
use crate::run::shared::context::Run;
use crate::run::shared::injection::inject_plan;
use crate::run::shared::injection::pending_faults;
use crate::run::shared::injection::record_ended_faults;
use crate::run::shared::interrupt::interrupted;
use crate::run::shared::interrupt::unless_interrupted;

/// Once the cluster is ready, how long we wait for a system call that a trigger still needs.
const GRACE: Duration = Duration::from_secs(2);

/// Tells the cluster launch how the concurrent faults are doing.
#[derive(Default)]
struct FaultProgress {
    /// Becomes true when all faults are over.
    have_ended: watch::Sender<bool>,
    /// Becomes true when all faults are over, if the store failed during one or a heal failed.
    have_failed: watch::Sender<bool>,
}

/// The outcome of launching the cluster under faults.
struct Launch {
    /// An error if a fault could not be injected or healed.
    healed: anyhow::Result<()>,
    /// Whether the cluster became ready after the last fault, or why it didn't start.
    readiness: anyhow::Result<bool>,
}

/// Starts the nodes under the first-start faults, and waits until they serve requests. Returns
/// `false` if an interrupt or a store failure prevents the load; we record either cause. The faults
/// stay in `unfinished` until they're recorded, because this future may be dropped at any `await`.
pub(super) async fn start_observed(
    run: &Run<'_>,
    unfinished: &mut CleanupState,
) -> anyhow::Result<bool> {
    run.cluster.start_polling().await;
    let Launch { healed, readiness } = launch_under_faults(run, unfinished).await;
    healed?;
    let faults = &mut unfinished.ended_faults;

    let serve = async {
        // False if the launch hasn't seen the cluster ready since the last fault ended.
        let is_ready = readiness?;
        if !is_ready {
            await_ready(run.main_workload()).await?;
        }
        preflight(run).await
    };
    let mut is_serving =
        if has_failure(faults) { Ok(false) } else { unless_interrupted(run, serve).await };

    // Normally, a cluster that doesn't serve requests is an environment error. But if a fault hit
    // it, the store failed to recover, and we record that on the last injected fault. The exception
    // is a failed `before` command: it only gets one try, so if it copies the victim's data, it
    // would fail with any store.
    if let Err(error) = &is_serving
        && !error.is::<BeforeFailed>()
        && let Some(fault) = faults.iter_mut().rfind(|fault| fault.in_force.is_some())
    {
        fault.failure = Some(never_served(error));
        is_serving = Ok(false);
    }

    // Without a load, the load's faults never start, so we record them as pending.
    if !matches!(is_serving, Ok(true)) {
        faults.extend(pending_faults(run.plan));
    }
    record_ended_faults(&run.events, std::mem::take(faults));
    is_serving
}

/// Launches the cluster while running the faults planned for its first start. Leaves their records
/// in `unfinished`.
async fn launch_under_faults(run: &Run<'_>, unfinished: &mut CleanupState) -> Launch {
    let injection = arm_faults(run, &mut unfinished.injection).await;
    let ended_faults = &mut unfinished.ended_faults;
    let progress = FaultProgress::default();
    let (launch_guard, launch_ended) = oneshot::channel::<()>();

    let launch = async {
        // Dropping the guard completes `launch_ended`, however the launch ends.
        let _guard = launch_guard;
        launch_until_ready(run, &progress).await
    };
    // Heal the faults when they're over or when the launch ends, whichever comes first. If the
    // launch is still running, we notify it through `progress`, so that it can give up after a
    // failure.
    let end_faults = async {
        tokio::select! {
            () = injection.ended() => {}
            _ = launch_ended => {}
        }
        let (faults, healed) = injection.heal_all().await;
        progress.have_ended.send_replace(true);
        progress.have_failed.send_replace(healed.is_err() || has_failure(&faults));
        ended_faults.extend(faults);
        healed
    };

    let (readiness, healed) = tokio::join!(launch, end_faults);
    unfinished.injection = None;
    Launch { healed, readiness }
}

/// Starts the first-start injector, and waits until every fault has set its breakpoint, so that we
/// don't miss any system calls. Stores the injection in `slot`.
async fn arm_faults<'s>(run: &Run<'_>, slot: &'s mut Option<Injection>) -> &'s mut Injection {
    let plan = first_start_plan(run);
    let breakpoints = run.cluster.breakpoints();
    let expected = breakpoints.map_or(0, |set| set.count() + plan.faults.len());

    let injection = slot.insert(inject_plan(run, &plan));
    while breakpoints.is_some_and(|set| set.count() < expected) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    injection
}

/// Launches the nodes, and waits until they're ready. Returns whether all faults had ended by then,
/// in which case the nodes are still ready.
async fn launch_until_ready(run: &Run<'_>, progress: &FaultProgress) -> anyhow::Result<bool> {
    run.cluster.launch(given_up(&run.interrupt, progress)).await?;
    tokio::select! {
        ready = await_ready(run.main_workload()) => ready?,
        () = given_up(&run.interrupt, progress) => return Ok(false),
    }

    let have_faults_ended = *progress.have_ended.borrow();
    if !have_faults_ended {
        provoke_remaining_faults(run, progress).await;
    }
    Ok(have_faults_ended)
}

/// Writes to the store, to give faults that are still waiting for their system call one last
/// chance. Some stores only create their files on the first write.
async fn provoke_remaining_faults(run: &Run<'_>, progress: &FaultProgress) {
    let mut have_ended = progress.have_ended.subscribe();
    let last_chance = async {
        // A fault may make this preflight fail.
        preflight(run).await.ok();
        tokio::time::sleep(GRACE).await;
    };

    tokio::select! {
        _ = have_ended.wait_for(|have_ended| *have_ended) => {}
        () = last_chance => {}
        () = given_up(&run.interrupt, progress) => {}
    }
}

/// Waits until there's no point in continuing the launch, because of an interrupt or a failure
/// during a fault.
async fn given_up(interrupt: &watch::Receiver<bool>, progress: &FaultProgress) {
    let mut have_failed = progress.have_failed.subscribe();
    tokio::select! {
        () = interrupted(interrupt) => {}
        _ = have_failed.wait_for(|have_failed| *have_failed) => {}
    }
}

fn first_start_plan(run: &Run<'_>) -> FaultPlan {
    let mut plan = run.plan.fault_plan();
    plan.faults.retain(|fault| fault.start.is_in_first_start());
    for fault in &mut plan.faults {
        // The trigger needs no timeout, because we stop waiting when startup ends, and startup has
        // its own limits.
        if let Start::When { at_most, .. } = &mut fault.start {
            *at_most = Time::MAX;
        }
    }
    plan
}

/// Returns whether the store failed during any of these faults.
fn has_failure(faults: &[FaultRecord]) -> bool {
    faults.iter().any(|fault| fault.failure.is_some())
}

fn never_served(error: &anyhow::Error) -> TargetFailure {
    TargetFailure::from_text(&secret::masked(&format!(
        "the cluster never became available: {error:#}"
    )))
}
