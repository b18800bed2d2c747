//! Executes runs: one cluster and one plan of faults each, and usually one workload.
//!
//! ```text
//! start -> ready -> load (clients, faults, live check) -> heal -> final audit -> user's checks
//! ```
//!
//! [`execute`] goes through the phases and writes the history and the events; it decides nothing.
//! [`evaluate`] then hands these files to the judge, so a run that ended early is judged like any other.
//! Each further workload has its own clients, history, events and audit.

mod audit;
pub(crate) mod backup;
pub mod batch;
pub mod by_hand;
mod checks;
pub mod evaluate;
mod first_start;
mod fixed_ports;
mod load;
mod observers;
mod owners;
mod phases;
pub mod pool;
mod preflight;
pub mod probe;
pub mod recording;
mod setup;

use std::sync::{Arc, Mutex};

use anyhow::Context as _;
use splitbrain_reports::record::{Event, Phase, RunSetup};
use splitbrain_workloads::history::Header;
use splitbrain_workloads::workload::Generator;
use tokio::sync::watch;

use self::by_hand::{ByHand, Prompt};
use self::load::clients::ClientPool;
use self::pool::panics;
use self::recording::{Listener, Recording};
pub use self::setup::setup;
use crate::faults::Injection;
use crate::results::directory::RunDirectory;
use crate::results::{secret, space};
use crate::store::Target;
use crate::suite::plan::PlannedRun;
use crate::testbed::Replacement;
use crate::testbed::clock::Clock;
use crate::testbed::cluster::Cluster;
use crate::testbed::events::EventLog;
use crate::testbed::local::process::Processes;

/// The resources of a run.
pub struct RunContext {
    /// The system under test.
    pub target: Arc<Target>,
    /// The supervisor of its processes.
    pub processes: Arc<Processes>,
    /// The directory for its files.
    pub directory: RunDirectory,
    /// The progress callback.
    pub listener: Listener,
    /// Becomes true when the run must end early.
    pub interrupt: watch::Receiver<bool>,
    /// The commands that take the place of the load, with `cluster up`.
    pub prompt: Option<Prompt>,
}

/// Executes a run. All its processes are gone when this returns.
///
/// # Errors
///
/// Only if the files of the run cannot be written. Any other error is recorded as [`Event::Aborted`].
pub async fn execute(
    plan: &PlannedRun,
    setup: RunSetup,
    context: RunContext,
) -> anyhow::Result<()> {
    let interrupt = context.interrupt.clone();
    let earlier_panics = panics::count();
    let plans = plan.by_workload();
    let (recording, started) = begin(&plans, Some(setup), context).await?;
    let result = match started {
        Ok(run) => run.run_and_stop().await,
        Err(_) if *interrupt.borrow() => {
            recording.events.emit(Event::Interrupted);
            Ok(())
        }
        Err(error) => Err(error),
    };

    if let Err(error) = result {
        recording.events.emit(Event::Aborted(secret::masked(&format!("{error:#}"))));
    }
    if let Some(message) = panics::first_after(earlier_panics) {
        recording.events.emit(Event::Panicked(secret::masked(&message)));
    }
    recording.finish().await
}

/// Creates the files of a run, then starts its cluster. The inner error is that of the cluster.
/// `plans` has one plan for each workload, and `setup` is `None` if the run is not to be judged.
async fn begin<'a>(
    plans: &'a [PlannedRun],
    setup: Option<RunSetup>,
    context: RunContext,
) -> anyhow::Result<(Recording, anyhow::Result<Run<'a>>)> {
    let RunContext { target, processes, directory, listener, interrupt, prompt } = context;
    let (plan, further) = plans.split_first().expect("a run has a workload");
    let clock = Clock::start();
    space::enough(directory.path(), target.nodes())?;
    directory
        .create(target.processes())
        .and_then(|()| {
            let mut sidecars = target.sidecars().into_iter();
            sidecars.try_for_each(|(process, name)| directory.call(process, &name.to_string()))
        })
        .with_context(|| format!("cannot create {}", directory.path().display()))?;
    if plan.faults.iter().any(|fault| fault.fault.needs().program == Some(Replacement::Copy)) {
        let program = target.program();
        directory
            .copy_program(program)
            .with_context(|| format!("cannot copy {}", program.display()))?;
    }

    let mut recording = Recording::start(&directory, &header(plan, &target), clock, listener)?;
    let events = recording.events.clone();
    let is_observed = setup.is_some() && first_start::is_observed(plan);
    if let Some(setup) = setup {
        for plan in further {
            let directory = directory.inner(&setup::subdirectory(&plan.workload));
            let setup = self::setup(plan, &target, setup.target.clone());
            recording.add_workload(&directory, &header(plan, &target), setup, clock)?;
        }
        events.emit_own(Event::Setup(Box::new(setup)));
    }

    events.emit(Event::Phase(Phase::Start));
    let spec = plan.cluster_spec();
    // The time makes the token unique, because process ids are reused.
    let now = chrono::Utc::now().timestamp_micros();
    let token = format!("splitbrain-{}-{now}", std::process::id());
    let ports = match fixed_ports::lock(target.description(), &spec.hosts, &interrupt).await {
        Ok(ports) => ports,
        Err(error) => return Ok((recording, Err(error))),
    };
    let started = {
        let (target, directory, events) = (target.clone(), directory.clone(), events.clone());
        if is_observed {
            Cluster::create(target, spec, processes, directory, events, token).await
        } else {
            Cluster::start(target, spec, processes, directory, events, token, interrupt.clone())
                .await
        }
    };
    let run = started.map(Arc::new).map(|cluster| {
        let run_of = |(plan, recording): (&'a PlannedRun, &Recording)| {
            let recorder = recording.recorder.clone();
            let timeout = plan.timeout.duration();
            let clients = ClientPool::new(target.clone(), cluster.clone(), recorder, timeout);
            Run {
                plan,
                target: target.clone(),
                clock,
                events: recording.events.clone(),
                directory: recording.directory.clone(),
                interrupt: interrupt.clone(),
                cluster: cluster.clone(),
                clients: Arc::new(clients),
                generator: Arc::new(Mutex::new(plan.workload.generator(plan.seed))),
                readable_levels: Default::default(),
                alongside: Vec::new(),
                by_hand: None,
                _ports: Vec::new(),
            }
        };

        let alongside = further.iter().zip(&recording.alongside).map(run_of).collect();
        let by_hand = prompt.map(ByHand::new);
        Run { alongside, by_hand, _ports: ports, ..run_of((plan, &recording)) }
    });
    Ok((recording, run))
}

fn header(plan: &PlannedRun, target: &Target) -> Header {
    let without_clients = target.kinds().filter(|(_, kind)| !kind.clients);
    Header {
        consistency: plan.consistency,
        without_clients: without_clients.map(|(node, _)| node).collect(),
        ..Header::new(plan.workload.kind(), target.nodes())
    }
}

/// A run whose cluster has been started, with the state of one workload.
struct Run<'a> {
    plan: &'a PlannedRun,
    target: Arc<Target>,
    clock: Clock,
    events: Arc<EventLog>,
    directory: RunDirectory,
    interrupt: watch::Receiver<bool>,
    cluster: Arc<Cluster>,
    clients: Arc<ClientPool>,
    generator: Arc<Mutex<Box<dyn Generator + Send>>>,
    /// How the preflight could read an element of a set by its key; `None` if it has not tried.
    readable_levels: parking_lot::Mutex<Option<audit::ReadableLevels>>,
    /// The other workloads on the same cluster. Empty except in the run that drives the phases.
    alongside: Vec<Run<'a>>,
    /// `Some` if the user's commands take the place of the load.
    by_hand: Option<ByHand>,
    _ports: Vec<fixed_ports::PortLock>,
}

/// The state that must be wound up if an error cancels the phases.
#[derive(Default)]
struct CleanupState {
    injection: Option<Injection>,
    load: bool,
}

impl<'a> Run<'a> {
    fn workloads(&self) -> impl Iterator<Item = &Run<'a>> {
        std::iter::once(self).chain(&self.alongside)
    }
}
