//! The load phase, where the clients, faults and backup run concurrently until there's enough
//! evidence.
//!
//! For example, with `duration: 10s`, we run the clients and the fault schedule for 10 s and then
//! heal the faults. The clients keep going until we've seen enough operations after the heal. An
//! interrupt or a proven violation can end the phase early.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use splitbrain_faults::Injection;
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_judge::ongoing;
use splitbrain_record::{Event, Phase, StopRecord};
use splitbrain_testbed::Testbed as _;
use splitbrain_testbed::cluster::Frozen;
use splitbrain_testbed::linux::CpuTime;
use tokio::sync::watch;

use crate::run::audit::sample::sample_replicas;
use crate::run::backup::back_up_under_load;
use crate::run::injection::{begin_heal, heal, inject, uses_links};
use crate::run::interrupt::interrupted;
use crate::run::load::Load;
use crate::run::load::after_faults::{await_failover, outcome_is_certain};
use crate::run::load::clients::ClientPool;
use crate::run::load::extension::await_evidence;
use crate::run::load::live_check::LiveCheck;
use crate::run::load::readers::Readers;
use crate::run::load::retirement::adjust_load_to_faults;
use crate::run::load::routing::Router;
use crate::run::observers::functions::record_functions;
use crate::run::observers::resources::ResourceObserver;
use crate::run::tolerated::restart_tolerated_nodes;
use crate::run::{CleanupState, Run, Workload};
use crate::suite::stop::Stop;

/// Runs the clients, the faults and the backup until there is enough evidence or the run must stop.
pub(in crate::run) async fn run_load(
    run: &Run<'_>,
    live_check: &LiveCheck,
    unfinished: &mut CleanupState,
) -> anyhow::Result<()> {
    let loads = try_join_all(run.workloads().map(|workload| new_load(workload))).await?;
    // Only start watching for traffic that bypasses our faults now, since nodes may connect
    // directly during setup.
    if uses_links(run) {
        run.cluster.links().watch_bypasses()?;
    }

    let resources = ResourceObserver::start(run.plan, &run.cluster).await;
    run.events.emit(Event::Phase(Phase::Load));
    let cpu_before = CpuTime::now();
    let injection = unfinished.injection.insert(inject(run));
    unfinished.is_under_load = true;

    let shed_by_workload = drive_clients(run, loads, live_check, injection).await?;

    let background_cpu = cpu_before.and_then(background_cpu_since);
    for (workload, shed) in run.workloads().zip(shed_by_workload) {
        workload.events.emit_own(Event::LoadEnded { shed, background_cpu });
    }
    unfinished.is_under_load = false;

    if let Some(observer) = resources {
        run.events.emit(Event::Used(observer.finish(&run.target, &run.cluster).await));
    }
    Ok(())
}

/// Runs every workload's clients, along with the background tasks. Returns the number of shed
/// arrivals per workload.
async fn drive_clients(
    run: &Run<'_>,
    loads: Vec<Load>,
    live_check: &LiveCheck,
    injection: &mut Injection,
) -> anyhow::Result<Vec<u64>> {
    let plan = run.plan;
    let routers: Vec<Arc<Router>> = loads.iter().map(|load| load.router.clone()).collect();

    let (stop, is_stopped) = watch::channel(false);
    let drives = run
        .workloads()
        .zip(loads)
        .map(|(workload, load)| drive(workload, load, is_stopped.clone()));
    let mut clients = pin!(try_join_all(Vec::from_iter(drives)));

    // Sampling and load adjustment never finish. We only poll them to keep them running.
    let schedule =
        async { tokio::join!(run_faults(run, injection), back_up_under_load(run.observed())).0 };
    tokio::select! {
        shed = &mut clients => return shed,
        never = sample_replicas(run.observed()) => match never {},
        never = adjust_load_to_faults(run, &routers) => match never {},
        ended = schedule => ended?,
        // If the run is recording the nodes' functions, the load can stop as soon as that's done.
        recorded = record_functions(run.main_workload()), if plan.records_functions => recorded?,
        // While we're stopping, `clients` isn't polled, so it starts no new operations.
        kind = live_check.proven() => stop_early(run.observed(), kind).await?,
        () = interrupted(&run.interrupt) => {}
    }

    stop.send_replace(true);
    clients.await
}

/// Runs this workload until `stop` becomes true. Returns the number of shed arrivals.
async fn drive(
    workload: &Workload<'_>,
    load: Load,
    mut stop: watch::Receiver<bool>,
) -> anyhow::Result<u64> {
    let Some(commands) = &workload.commands else {
        return load.drive(workload.plan.duration.duration(), stop).await;
    };
    let ends = async {
        stop.wait_for(|stop| *stop).await.ok();
        commands.end().await;
    };
    tokio::select! {
        biased;
        () = interrupted(&workload.interrupt) => commands.abandon(),
        () = ends => {}
    }
    Ok(0)
}

/// Lets the faults run for the planned duration, heals them, and waits until there is enough evidence.
async fn run_faults(run: &Run<'_>, injection: &mut Injection) -> anyhow::Result<()> {
    // A run with a backup does not stop after its faults, because the backup must be made under load.
    let stops_after_faults = matches!(run.plan.stop, Stop::AfterFaults | Stop::AfterFailover)
        && run.observed().plan.backup.is_none();
    tokio::select! {
        () = tokio::time::sleep(run.plan.duration.duration()) => {}
        () = outcome_is_certain(run, injection.ended(), injection.failed()), if stops_after_faults => {}
        () = writer_ends(run.main_workload()), if run.plan.is_recorded() => {}
        over = await_failover(run.observed()), if run.plan.stop == Stop::AfterFailover => over?,
    }

    begin_heal(&run.events);
    heal(&run.events, injection).await?;
    if run.plan.stop == Stop::AfterFailover {
        // The heal may bring the old primary back, which must not accept writes.
        outcome_is_certain(run, async {}, injection.failed()).await;
    }

    restart_tolerated_nodes(run.plan, &run.cluster, &run.events).await?;
    if !ongoing::has_failed_to_recover(&run.events.records()) {
        let count = run.workloads.len();
        try_join_all(run.workloads().map(|workload| await_evidence(workload, count))).await?;
    }
    Ok(())
}

/// Waits until the user's commands can send no more requests, which leaves nothing to record.
async fn writer_ends(workload: &Workload<'_>) {
    match &workload.commands {
        Some(commands) => commands.await_requests(u64::MAX).await,
        None => std::future::pending().await,
    }
}

/// Connects new clients for the workload.
async fn new_load(workload: &Workload<'_>) -> anyhow::Result<Load> {
    let plan = workload.plan;
    let mut workers = Vec::new();
    let balancer = workload.cluster.balancer();
    let nodes =
        balancer.as_ref().map_or_else(|| workload.target.client_nodes(), |selected| selected());
    anyhow::ensure!(!nodes.is_empty(), "the Service selects none of the store's pods");

    // The user's commands bring their own clients.
    let clients = if workload.commands.is_some() { 0 } else { plan.clients };
    for node in nodes.iter().cycle().take(clients.into()) {
        workers.push(workload.clients.worker(*node).await?);
    }

    let routing = workload.target.description().client.routing;
    let mut router = Router::new(routing, nodes.len(), workload.cluster.status());
    router.balancer = balancer;
    Ok(Load {
        workers,
        readers: Arc::new(Readers::new(workload.clients.clone(), nodes)),
        router: Arc::new(router),
        generator: workload.generator.clone(),
        queue_timeout: plan.timeout.duration(),
        rate: plan.rate.per_second(),
        arrivals: plan.seed.stream("arrivals"),
    })
}

/// Waits until `count` more writes have been acknowledged.
pub(in crate::run) async fn await_writes(clients: &ClientPool, count: u64) {
    let acknowledged = || clients.recorder.acknowledged(None);
    let enough = acknowledged() + count;
    while acknowledged() < enough {
        tokio::time::sleep(Duration::from_millis(10)).await;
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

/// Returns the share of the machine's processor time that other programs have used since `before`.
fn background_cpu_since(before: CpuTime) -> Option<f64> {
    Some(CpuTime::now()?.background_share_since(before))
}
