//! The first phase, which creates a run's files and its cluster.

use std::sync::Arc;

use anyhow::Context as _;
use splitbrain_history::{Header, History, Micros, Operations};
use splitbrain_record::{Event, Phase, RunSetup};
use tokio::sync::watch;

use splitbrain_results::directory::RunDirectory;
use splitbrain_results::space;
use splitbrain_targets::Target;
use splitbrain_testbed::clock::Clock;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::process::Processes;

use crate::run::loads;
use crate::run::loads::prompt::Prompt;
use crate::run::observers::loaded_files::watch_modules;
use crate::run::setup::{self, setup};
use crate::run::shared::context::Run;
use crate::run::shared::fixed_ports;
use crate::run::shared::fixed_ports::PortLock;
use crate::run::shared::recording::Listener;
use crate::run::shared::recording::Recording;
use crate::run::shared::workload::Workload;
use crate::suite::plan::PlannedRun;
use crate::{evaluate, images};

/// The resources that a run needs.
pub struct RunContext {
    /// The system under test.
    pub target: Arc<Target>,
    /// Supervises the run's processes.
    pub processes: Arc<Processes>,
    /// The directory for the run's files.
    pub directory: RunDirectory,
    /// The progress callback.
    pub listener: Listener,
    /// Becomes true when the run must end early.
    pub interrupt: watch::Receiver<bool>,
    /// With `cluster up`, the user's commands, which replace the load.
    pub prompt: Option<Prompt>,
}

/// Creates a run's files, then starts its cluster. `plans` has one plan per workload, and `setup`
/// is `None` if the run won't be judged.
///
/// Fails if the files can't be created. Cluster errors are instead returned along with the
/// recording, so that the caller can record them.
pub(crate) async fn begin<'a>(
    plans: &'a [PlannedRun],
    setup: Option<RunSetup>,
    context: RunContext,
) -> anyhow::Result<(Recording, anyhow::Result<Run<'a>>)> {
    let RunContext { target, processes, directory, listener, interrupt, prompt } = context;
    let (plan, further_plans) = plans.split_first().expect("a run has a workload");
    // If faults hit the first start, or the nodes start from a crash image, we launch the nodes
    // later.
    let is_observed = setup.is_some() && (plan.hits_first_start() || plan.image().is_some());
    watch_modules(plan, &target).await;
    let clock = plan.image().map_or_else(Clock::start, |image| Clock::resume(image.at));

    prepare_directory(&directory, plan, &target)?;
    if plan.is_recorded() {
        images::save_clock(&directory, clock)?;
    }

    let past = match plan.image() {
        Some(_) => evaluate::read_history(&directory.image().history())?,
        None => empty_history(plan, &target),
    };
    let mut recording = Recording::start(&directory, &past, clock, listener)?;
    if let Some(setup) = setup {
        record_setups(&mut recording, setup, further_plans, &target, clock)?;
    }

    match plan.image() {
        Some(image) => {
            recording.events.emit_past(image.load_began, Event::Phase(Phase::Load));
            recording.events.emit_past(image.at, Event::LoadEnded { shed: 0 });
        }
        None => recording.events.emit(Event::Phase(Phase::Start)),
    }
    let starting = start_cluster(plan, &target, processes, &recording, &interrupt, is_observed);
    let (cluster, ports) = match starting.await {
        Ok(started) => started,
        Err(error) => return Ok((recording, Err(error))),
    };

    let mut workloads = Vec::new();
    for (plan, recording) in
        plans.iter().zip(std::iter::once(&recording).chain(&recording.alongside))
    {
        workloads.push(Workload::new(plan, recording, &target, &cluster, clock, &interrupt));
    }
    let loads = match loads::create(workloads, prompt) {
        Ok(loads) => loads,
        Err(error) => return Ok((recording, cluster.stop().await.and(Err(error)))),
    };

    let events = recording.events.clone();
    let run =
        Run { plan, target, clock, events, directory, interrupt, cluster, loads, _ports: ports };
    Ok((recording, Ok(run)))
}

/// Creates the run directory, with a directory for each process.
fn prepare_directory(
    directory: &RunDirectory,
    plan: &PlannedRun,
    target: &Target,
) -> anyhow::Result<()> {
    space::require_for_start(directory.path(), target.nodes())?;

    let cannot_create = || format!("cannot create {}", directory.path().display());
    let processes = plan.processes();
    directory.create(processes.count()).with_context(cannot_create)?;
    for (process, name) in processes.names() {
        directory.link_name(process, &name).with_context(cannot_create)?;
    }

    Ok(())
}

/// Adds the additional workloads' files to `recording`, and emits each workload's setup.
/// `first_setup` is the main workload's setup.
fn record_setups(
    recording: &mut Recording,
    first_setup: RunSetup,
    further_plans: &[PlannedRun],
    target: &Target,
    clock: Clock,
) -> anyhow::Result<()> {
    for plan in further_plans {
        let directory = recording.directory.inner(&setup::subdirectory(&plan.workload));
        let further_setup =
            RunSetup { is_alongside: true, ..setup(plan, target, first_setup.target.clone()) };
        recording.add_workload(&directory, &empty_history(plan, target), further_setup, clock)?;
    }

    recording.events.emit_past(Micros(0), Event::Setup(Box::new(first_setup)));
    Ok(())
}

/// Locks the fixed ports, and starts the cluster. With `is_observed`, we only create the cluster,
/// and a later phase launches the nodes.
async fn start_cluster(
    plan: &PlannedRun,
    target: &Arc<Target>,
    processes: Arc<Processes>,
    recording: &Recording,
    interrupt: &watch::Receiver<bool>,
    is_observed: bool,
) -> anyhow::Result<(Arc<Cluster>, Vec<PortLock>)> {
    let spec = plan.cluster_spec();
    // Include the time to make the token unique, since process IDs get reused.
    let now = chrono::Utc::now().timestamp_micros();
    let token = format!("splitbrain-{}-{now}", std::process::id());

    let ports = fixed_ports::lock(target.description(), interrupt).await?;

    let target = target.clone();
    let directory = recording.directory.clone();
    let events = recording.events.clone();
    let cluster = if is_observed {
        Cluster::create(target, spec, processes, directory, events, token).await?
    } else {
        Cluster::start(target, spec, processes, directory, events, token, interrupt.clone()).await?
    };
    Ok((Arc::new(cluster), ports))
}

fn empty_history(plan: &PlannedRun, target: &Target) -> History {
    History {
        header: header(plan, target),
        operations: Operations::in_order(Vec::new()),
        complete: true,
    }
}

/// Returns the header line for a workload's history.
fn header(plan: &PlannedRun, target: &Target) -> Header {
    let without_clients = target.kinds().filter(|(_, kind)| !kind.clients);
    Header {
        consistency: plan.consistency,
        without_clients: without_clients.map(|(node, _)| node).collect(),
        ..Header::new(plan.workload.kind(), target.nodes())
    }
}
