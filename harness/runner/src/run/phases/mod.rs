//! A run's phases, in order. No phase imports another.
//!
//! For example, in a test that kills the leader, we first wait for the cluster to become ready and
//! run the preflight. We then run the load while the injector kills the leader. Afterwards, we
//! close the clients, heal any remaining faults, audit the data, and run the user's checks.

mod audit;
mod checks;
pub(crate) mod create;
mod load;
mod recovery;
pub(crate) mod startup;

use std::time::{Duration, Instant};

use splitbrain_judge::ongoing;
use splitbrain_record::CrashImage;
use splitbrain_record::{Event, Phase};
use splitbrain_testbed::Testbed as _;
use splitbrain_testbed::status::ClusterStatus;

use self::audit::audit;
use crate::run::observers::at_end::record_network;
use crate::run::observers::at_end::record_regions;
use crate::run::observers::data_location::watch_data;
use crate::run::observers::loaded_files::record_modules;
use crate::run::observers::outside_files::Places;
use crate::run::observers::outside_files::locate_writes;
use crate::run::observers::outside_files::watch_places;
use crate::run::observers::starvation;
use crate::run::phases::checks::run_checks;
use crate::run::phases::load::run_load;
use crate::run::phases::recovery::recover_from;
use crate::run::phases::startup::start_up;
use crate::run::shared::context::CleanupState;
use crate::run::shared::context::Run;
use crate::run::shared::crash_lines::{record_crash_lines, watch_logs};
use crate::run::shared::injection::begin_heal;
use crate::run::shared::injection::heal;
use crate::run::shared::injection::uses_links;
use crate::run::shared::injection::wind_up;
use crate::run::shared::interrupt::unless_interrupted;
use crate::run::shared::tolerated::restart_tolerated_nodes;
use crate::suite::stop::Stop;

/// Runs the phases, records the facts that are known only at the end, and stops the cluster.
pub(super) async fn run_and_stop(run: &Run<'_>) -> anyhow::Result<()> {
    let mut unfinished = CleanupState::default();
    let mut places = Places::default();
    let result = tokio::select! {
        never = watch_places(run, &mut places) => match never {},
        result = run_phases(run, &mut unfinished) => result,
        never = watch_logs(run) => match never {},
        never = starvation::watch(&run.events) => match never {},
        never = watch_data(run.plan, &run.cluster, &run.events) => match never {},
        never = run.cluster.shared.watch_assertions() => match never {},
        error = run.main_load().supervise() => Err(error),
        full = run.cluster.runs_out_of_space() => Err(full),
        error = run.cluster.supervise() => Err(error),
        error = run.cluster.follow_service_leaders() => Err(error),
        error = run.cluster.fails() => Err(error),
    };
    wind_up(&run.events, unfinished).await;
    let finished = run.main_load().finish().await;

    record_modules(run);
    let monitored = record_network(run).await;
    let fetched = run.cluster.fetch_logs().await;
    record_regions(run.plan, &run.cluster, &run.events);

    let stopped = run.cluster.stop().await;
    locate_writes(run, places).await;
    record_crash_lines(run.plan, &run.cluster, &run.events).await;

    // Report testbed errors first, because they explain any errors from the phases.
    stopped.and(fetched).and(result).and(finished).and(monitored)
}

/// Takes a run from its started cluster to the user's checks. This future may be dropped at any `await`, so
/// `unfinished` always says what is left to clean up.
async fn run_phases(run: &Run<'_>, unfinished: &mut CleanupState) -> anyhow::Result<()> {
    if let Some(image) = run.plan.image() {
        return unless_interrupted(run, examine_image(run, image, unfinished)).await.map(drop);
    }

    if !start_up(run, unfinished).await? {
        return Ok(());
    }

    // Apply the load and the faults.
    let before_load = run.cluster.status().borrow().clone();
    let load_began = Instant::now();
    if !run_load(run, unfinished).await? {
        return Ok(());
    }

    // Close the clients, so that a request delayed by a fault can't arrive during the audit.
    run.events.emit(Event::Phase(Phase::CloseClients));
    run.close_connections().await?;

    // Heal the faults, unless the load ran to completion and already did.
    begin_heal(&run.events);
    heal(&run.events, unfinished.injection.as_mut().expect("the load started it")).await?;
    unfinished.injection = None;

    // Audit the healed cluster.
    let examination = examine_healed_cluster(run, &before_load, load_began.elapsed());
    unless_interrupted(run, examination).await.map(drop)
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

    // A node that has lost a thread may hang, and the audit would wait out every time limit.
    let events = run.events.records();
    if run.plan.stop == Stop::AfterFaults
        && ongoing::has_crashed(&events)
        && ongoing::crashed_processes(&events).is_empty()
    {
        return Ok(());
    }

    run.cluster.settle_services().await;
    audit(run, before_load, load).await?;
    run_checks(run.main_workload()).await
}

/// Starts the cluster on a crash image, and audits it if it comes back.
async fn examine_image(
    run: &Run<'_>,
    image: &CrashImage,
    unfinished: &mut CleanupState,
) -> anyhow::Result<()> {
    if !recover_from(run, image, unfinished).await? {
        return Ok(());
    }

    let load = Duration::from_micros((image.at - image.load_began).0);
    audit(run, &ClusterStatus::default(), load).await?;
    run_checks(run.main_workload()).await
}
