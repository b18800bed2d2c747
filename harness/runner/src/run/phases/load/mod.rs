//! The load phase, where the clients, faults and backup run concurrently until there's enough
//! evidence.
//!
//! For example, with `duration: 10s`, we run the clients and the fault schedule for 10 s and then
//! heal the faults. The clients keep going until we've seen enough operations after the heal. An
//! interrupt or a proven violation can end the phase early. A test with steps lasts until they have ended.

mod after_faults;
mod backup;
mod between_steps;
mod fresh_write;
mod live_check;
mod retry;

use std::pin::pin;

use futures_util::future::try_join_all;
use splitbrain_faults::{DueSteps, Injection};
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_judge::ongoing;
use splitbrain_record::{Event, Phase, StopRecord};
use splitbrain_testbed::Testbed as _;
use splitbrain_testbed::cluster::Frozen;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::run::observers::resources::ResourceObserver;
use crate::run::phases::load::after_faults::await_failover;
use crate::run::phases::load::after_faults::await_outcome;
use crate::run::phases::load::backup::back_up_under_load;
use crate::run::phases::load::between_steps::{hold_steps, must_serve_between_steps};
use crate::run::phases::load::live_check::LiveCheck;
use crate::run::phases::load::retry::complete_faults;
use crate::run::shared::context::CleanupState;
use crate::run::shared::context::Run;
use crate::run::shared::injection::begin_heal;
use crate::run::shared::injection::heal;
use crate::run::shared::injection::inject;
use crate::run::shared::injection::uses_links;
use crate::run::shared::interrupt::interrupted;
use crate::run::shared::load::Steering;
use crate::run::shared::tolerated::restart_tolerated_nodes;
use crate::run::shared::workload::Workload;
use crate::suite::limits::DURATION_MAX;
use crate::suite::plan::PlannedRun;
use crate::suite::stop::Stop;

/// Runs the clients, the faults and the backup until there is enough evidence or the run must stop.
/// Returns whether an audit should follow.
pub(super) async fn run_load(run: &Run<'_>, unfinished: &mut CleanupState) -> anyhow::Result<bool> {
    let live_check = start_live_check(run);

    // Only start watching for traffic that bypasses our faults now, since nodes may connect
    // directly during setup.
    if uses_links(run) {
        run.cluster.links().watch_bypasses()?;
    }

    let resources = ResourceObserver::start(run.plan, &run.cluster).await;
    run.events.emit(Event::Phase(Phase::Load));
    let (injection, due_steps) = inject(run);
    let injection = unfinished.injection.insert(injection);
    let due_steps = must_serve_between_steps(run).then_some(due_steps);
    unfinished.is_under_load = true;

    let (steering, shed_by_workload) = drive_loads(run, &live_check, injection, due_steps).await?;

    for (workload, shed) in run.workloads().zip(shed_by_workload) {
        workload.events.emit_own(Event::LoadEnded { shed });
    }
    unfinished.is_under_load = false;

    if let Some(observer) = resources {
        run.events.emit(Event::Used(observer.finish(&run.target, &run.cluster).await));
    }

    if steering == Steering::Quit {
        run.events.emit(Event::Interrupted);
    }
    Ok(steering != Steering::Quit)
}

/// Starts checking the growing history, so that a run can stop at its first anomaly.
fn start_live_check(run: &Run<'_>) -> LiveCheck {
    // The check reports only the first anomaly, which may be a known bug that must not end the run.
    let wanted = run
        .plan
        .stop
        .trigger(&run.plan.expect)
        .filter(|trigger| trigger.kind.is_some() || !run.plan.has_known_anomaly());
    let observed = run.observed();
    LiveCheck::start(observed.directory.history(), wanted, observed.events.clone())
}

/// Runs every load, along with the faults. Also returns each load's number of shed arrivals.
async fn drive_loads(
    run: &Run<'_>,
    live_check: &LiveCheck,
    injection: &mut Injection,
    due_steps: Option<DueSteps>,
) -> anyhow::Result<(Steering, Vec<u64>)> {
    let (stop, is_stopped) = watch::channel(false);
    let drives: Vec<_> = run.loads.iter().map(|load| load.drive(is_stopped.clone())).collect();
    let mut loads = pin!(try_join_all(drives));

    let mut steering = Steering::ByPlan;
    let schedule = async {
        steering = run.main_load().steer(injection).await?;
        if steering != Steering::ByPlan {
            return Ok(());
        }
        tokio::join!(run_faults(run, injection, due_steps), back_up_under_load(run.observed())).0
    };

    tokio::select! {
        biased;
        ended = schedule => ended?,
        shed = &mut loads => return Ok((steering, shed?)),
        // While we're stopping, `loads` isn't polled, so they start no new operations.
        kind = live_check.proven() => stop_early(run.observed(), kind).await?,
        () = interrupted(&run.interrupt) => {}
    }

    stop.send_replace(true);
    Ok((steering, loads.await?))
}

/// Lets the faults run for the planned duration, heals them, and waits until there is enough evidence.
async fn run_faults(
    run: &Run<'_>,
    injection: &mut Injection,
    due_steps: Option<DueSteps>,
) -> anyhow::Result<()> {
    // A run with a backup does not stop after its faults, because the backup must be made under load.
    let stops_after_faults = matches!(run.plan.stop, Stop::AfterFaults | Stop::AfterFailover)
        && run.observed().plan.backup.is_none();
    tokio::select! {
        () = time_up(run.plan, stops_after_faults, injection.ended()) => {}
        over = complete_faults(run, injection), if stops_after_faults => over?,
        stuck = hold_steps(run, due_steps) => stuck?,
        // Once the load can send no more requests, there is nothing left to record.
        () = run.main_load().await_requests(u64::MAX), if run.plan.is_recorded() => {}
        over = await_failover(run.observed()), if run.plan.stop == Stop::AfterFailover => over?,
    }

    let mut events = run.events.records().into_iter();
    if injection.has_waiting_steps()
        && run.plan.stop != Stop::AfterFailover
        && !events.any(|record| matches!(record.event, Event::StepsAbandoned(_)))
    {
        run.events.emit(Event::StepsAbandoned("the faults ended before the last step".to_string()));
    }

    begin_heal(&run.events);
    heal(&run.events, injection).await?;
    if run.plan.stop == Stop::AfterFailover {
        // The heal may bring the old primary back, which must not accept writes.
        await_outcome(run, async {}, injection.failed()).await;
    }

    restart_tolerated_nodes(run.plan, &run.cluster, &run.events).await?;

    // Only a pass needs evidence.
    let events = run.events.records();
    if !ongoing::has_failed_to_recover(&events)
        && !ongoing::has_crashed(&events)
        && !run.has_failed_live_check()
    {
        let count = run.loads.len();
        try_join_all(run.loads.iter().map(|load| load.await_evidence(count))).await?;
    }
    Ok(())
}

/// Waits for the load's planned end. Steps have no planned end, because each of their waits has its own limit.
async fn time_up(plan: &PlannedRun, stops_after_faults: bool, ended: impl Future<Output = ()>) {
    let (planned, longest) = (plan.duration.duration(), DURATION_MAX.duration());
    match plan.has_steps() && !plan.is_recorded() {
        false => sleep(planned).await,
        true if stops_after_faults => sleep(longest).await,
        true => _ = tokio::join!(sleep(planned), timeout(longest, ended)),
    }
}

/// Pauses the nodes and copies their data, so that it can be inspected as it was at the violation.
async fn stop_early(workload: &Workload<'_>, kind: AnomalyKind) -> anyhow::Result<()> {
    let at = workload.clock.now();
    let Frozen { nodes: frozen, not: not_frozen, cluster } = workload.cluster.freeze().await?;
    let stop = StopRecord { at, kind, frozen, cluster, not_frozen };
    workload.events.emit_own(Event::StoppedEarly(stop));
    Ok(())
}
