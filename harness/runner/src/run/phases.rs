//! A run's phases in order. We take over the cluster that `begin` in `mod.rs` started, and stop it
//! at the end.
//!
//! For example, in a test that kills the leader, we first wait for the cluster to become ready and
//! run the preflight. We then run the load while the injector kills the leader. Afterwards, we
//! close the clients, heal any remaining faults, audit the data, and run the user's checks.

use std::time::{Duration, Instant};

use splitbrain_faults::Feature;
use splitbrain_record::{Event, Phase};
use splitbrain_targets::disk::DiskControl;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::status::ClusterStatus;
use splitbrain_testbed::{NodeChange, Testbed as _};

use super::by_hand::End;
use super::load::live_check::LiveCheck;
use super::observers::outside_files::Places;
use super::observers::starvation;
use super::{CleanupState, first_start};
use crate::run::Run;
use crate::run::audit::audit;
use crate::run::by_hand::execute_commands;
use crate::run::checks::run_checks;
use crate::run::commands::steps::{run_first_command, start_commands, supervise_commands};
use crate::run::first_start::start_observed;
use crate::run::images::recovery::recover_from;
use crate::run::injection::{begin_heal, heal, uses_links, wind_up};
use crate::run::interrupt::unless_interrupted;
use crate::run::load::drive::run_load;
use crate::run::observers::at_end::{record_logged_crashes, record_network, record_regions};
use crate::run::observers::data_location::watch_data;
use crate::run::observers::outside_files::{locate_writes, watch_places};
use crate::run::preflight::preflight;
use crate::run::ready::await_ready;
use crate::run::tolerated::{record_known_bugs, restart_tolerated_nodes};
use crate::suite::plan::PlannedRun;

/// Runs the phases, records the facts that are known only at the end, and stops the cluster.
pub(super) async fn run_and_stop(run: &Run<'_>) -> anyhow::Result<()> {
    let mut unfinished = CleanupState::default();
    let mut places = Places::default();
    let result = tokio::select! {
        never = watch_places(run, &mut places) => match never {},
        result = run_phases(run, &mut unfinished) => result,
        never = starvation::watch(&run.events) => match never {},
        never = watch_data(run.plan, &run.cluster, &run.events) => match never {},
        never = run.cluster.watch_assertions() => match never {},
        error = supervise_commands(run.main_workload()) => Err(error),
        full = run.cluster.runs_out_of_space() => Err(full),
        error = run.cluster.supervise() => Err(error),
        error = run.cluster.fails() => Err(error),
    };
    wind_up(&run.events, unfinished).await;
    let finished = match &run.main_workload().commands {
        Some(commands) => commands.finish().await,
        None => Ok(()),
    };

    let monitored = record_network(run).await;
    let fetched = run
        .cluster
        .fetch_logs()
        .await
        .and(record_known_bugs(run.plan, &run.cluster, &run.events).await);
    record_regions(run.plan, &run.cluster, &run.events);

    let stopped = run.cluster.stop().await;
    locate_writes(run, places).await;
    record_logged_crashes(&run.cluster, &run.events, &run.directory).await;

    // Report testbed errors first, because they explain any errors from the phases.
    stopped.and(fetched).and(result).and(finished).and(monitored)
}

/// Takes a run from its started cluster to the user's checks. This future may be dropped at any `await`, so
/// `unfinished` always says what is left to clean up.
async fn run_phases(run: &Run<'_>, unfinished: &mut CleanupState) -> anyhow::Result<()> {
    if let Some(image) = run.plan.image() {
        return unless_interrupted(run, recover_from(run, image, unfinished)).await.map(drop);
    }

    // Get ready. If a step returns `false`, it already recorded why the load can't start.
    if !await_serving(run, unfinished).await? || !run_first_command(run).await? {
        return Ok(());
    }
    prepare_faults(run.plan, &run.cluster).await?;
    if !start_commands(run).await? {
        return Ok(());
    }

    // Apply the load and the faults.
    let live_check = start_live_check(run);
    let before_load = run.cluster.status().borrow().clone();
    let load_began = Instant::now();
    if let Some(by_hand) = &run.by_hand {
        if execute_commands(run, by_hand, unfinished).await? == End::Quit {
            return Ok(());
        }
    } else {
        run_load(run, &live_check, unfinished).await?;
    }

    // Close the clients, so that a request delayed by a fault can't arrive during the audit.
    run.events.emit(Event::Phase(Phase::CloseClients));
    close_connections(run).await?;

    // Heal the faults, unless the load ran to completion and already did.
    begin_heal(&run.events);
    heal(&run.events, unfinished.injection.as_mut().expect("the load started it")).await?;
    unfinished.injection = None;

    // Audit the healed cluster.
    let examination = examine_healed_cluster(run, &before_load, load_began.elapsed());
    unless_interrupted(run, examination).await.map(drop)
}

/// Does any slow preparation up front, so that it doesn't delay the faults.
async fn prepare_faults(plan: &PlannedRun, cluster: &Cluster) -> anyhow::Result<()> {
    if plan.sync_before_load {
        sync_disks(cluster).await?;
    }
    if plan.faults.iter().any(|planned| planned.fault.needs().has(Feature::Stalls)) {
        cluster.read_functions().await?;
    }
    Ok(())
}

/// Starts checking the growing history, so that a run can stop at its first anomaly.
fn start_live_check(run: &Run<'_>) -> LiveCheck {
    // The check reports only the first anomaly, which may be a known bug that must not end the run.
    let wanted = run.plan.stop.trigger(&run.plan.expect).filter(|trigger| {
        trigger.kind.is_some() || run.plan.known.iter().all(|bug| bug.anomalies().count() == 0)
    });
    let observed = run.observed();
    LiveCheck::start(observed.directory.history(), wanted, observed.events.clone())
}

/// Resets all client connections.
pub(super) async fn close_connections(run: &Run<'_>) -> anyhow::Result<()> {
    for workload in run.workloads() {
        workload.clients.close_connections().await?;
    }
    Ok(())
}

/// Waits until the cluster is ready and has passed the preflight. Returns `false` if the load can't
/// start, after recording why.
async fn await_serving(run: &Run<'_>, unfinished: &mut CleanupState) -> anyhow::Result<bool> {
    if first_start::is_observed(run.plan) {
        return start_observed(run, unfinished).await;
    }

    let prepare = async {
        await_ready(run.main_workload()).await?;
        preflight(run).await
    };
    unless_interrupted(run, prepare).await
}

/// Runs the final audit for every workload, and then the user's checks.
async fn examine_healed_cluster(
    run: &Run<'_>,
    before_load: &ClusterStatus,
    load: Duration,
) -> anyhow::Result<()> {
    // Wait out TCP's retransmission backoff. The store can't speed it up, so it shouldn't count
    // against the audit's time limits.
    if uses_links(run) {
        tokio::time::sleep(run.cluster.links().backoff()?).await;
    }

    restart_tolerated_nodes(run.plan, &run.cluster, &run.events).await?;
    run.cluster.settle_services().await;
    audit(run, before_load, load).await?;
    run_checks(run.main_workload()).await
}

/// Makes all nodes' files durable. This only applies to nodes with a file layer, since nothing else
/// tracks unsynced data.
async fn sync_disks(cluster: &Cluster) -> anyhow::Result<()> {
    for node in cluster.nodes_with_file_layer() {
        let orders = DiskControl { sync_all: true, ..DiskControl::default() };
        cluster.change(node, NodeChange::Disk(orders)).await?;
    }
    Ok(())
}
