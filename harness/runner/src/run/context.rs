//! The state that a run's phases work on: the running cluster, and each workload's clients and
//! files.
//!
//! These types are plain data. A phase is a function that takes a [`Run`], a [`Workload`], or just
//! the parts it needs.

use std::sync::Arc;

use parking_lot::Mutex;
use splitbrain_faults::Injection;
use splitbrain_history::operation::Op;
use splitbrain_record::FaultRecord;
use splitbrain_results::directory::RunDirectory;
use splitbrain_targets::Target;
use splitbrain_testbed::clock::Clock;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::events::EventLog;
use tokio::sync::watch;

use super::by_hand::ByHand;
use super::commands::CommandLoad;
use super::fixed_ports::PortLock;
use super::load::SharedGenerator;
use super::load::clients::ClientPool;
use super::recording::Recording;
use crate::suite::plan::PlannedRun;

/// A run whose cluster has been created.
pub(super) struct Run<'a> {
    pub(super) plan: &'a PlannedRun,
    pub(super) target: Arc<Target>,
    pub(super) clock: Clock,
    pub(super) events: Arc<EventLog>,
    pub(super) directory: RunDirectory,
    /// Becomes true when the run must end early.
    pub(super) interrupt: watch::Receiver<bool>,
    pub(super) cluster: Arc<Cluster>,
    /// The test's `workload`, followed by any `alongside` workloads. Never empty.
    pub(super) workloads: Vec<Workload<'a>>,
    /// `Some` if the user types operations at a prompt, instead of us generating a load.
    pub(super) by_hand: Option<ByHand>,
    /// Keeps other runs from using the cluster's fixed ports.
    pub(super) _ports: Vec<PortLock>,
}

impl<'a> Run<'a> {
    /// Returns the test's main workload.
    pub(super) fn main_workload(&self) -> &Workload<'a> {
        &self.workloads[0]
    }

    pub(super) fn workloads(&self) -> impl Iterator<Item = &Workload<'a>> {
        self.workloads.iter()
    }

    /// Returns the workloads that record a history, which the user's commands don't.
    pub(super) fn built_in_workloads(&self) -> impl Iterator<Item = &Workload<'a>> {
        self.workloads().filter(|workload| workload.commands.is_none())
    }

    /// Returns the workload that the live check, the backup and the faults' conditions observe.
    pub(super) fn observed(&self) -> &Workload<'a> {
        self.built_in_workloads().next().unwrap_or(self.main_workload())
    }
}

/// One workload on the cluster. It has its own plan, clients, events and directory, and is judged
/// separately.
pub(super) struct Workload<'a> {
    pub(super) plan: &'a PlannedRun,
    pub(super) target: Arc<Target>,
    pub(super) clock: Clock,
    pub(super) events: Arc<EventLog>,
    pub(super) directory: RunDirectory,
    pub(super) interrupt: watch::Receiver<bool>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) clients: Arc<ClientPool>,
    pub(super) generator: SharedGenerator,
    /// `Some` if the workload is the user's own.
    pub(super) commands: Option<CommandLoad>,
    /// A preflight write to a key outside the workload, which we can safely repeat.
    pub(super) scratch_write: Mutex<Option<Op>>,
}

impl<'a> Workload<'a> {
    /// Sets up the clients and the generator for `plan`. Their operations go to `recording`.
    pub(super) fn new(
        plan: &'a PlannedRun,
        recording: &Recording,
        target: &Arc<Target>,
        cluster: &Arc<Cluster>,
        clock: Clock,
        interrupt: &watch::Receiver<bool>,
    ) -> Self {
        let recorder = recording.recorder.clone();
        let timeout = plan.timeout.duration();
        let clients = ClientPool::new(
            target.clone(),
            cluster.clone(),
            recorder,
            timeout,
            plan.image().is_some(),
        );

        Workload {
            plan,
            target: target.clone(),
            clock,
            events: recording.events.clone(),
            directory: recording.directory.clone(),
            interrupt: interrupt.clone(),
            cluster: cluster.clone(),
            clients: Arc::new(clients),
            generator: Arc::new(Mutex::new(plan.workload.generator(plan.seed))),
            scratch_write: Mutex::default(),
            commands: None,
        }
    }
}

/// The state that we must clean up if an error cancels the phases.
#[derive(Default)]
pub(super) struct CleanupState {
    /// The current faults, from either the first start or the load. Set until they're healed.
    pub(super) injection: Option<Injection>,
    /// The first-start faults that have ended. We only record them once we know whether the cluster
    /// serves requests afterwards.
    pub(super) ended_faults: Vec<FaultRecord>,
    /// Whether the load has started and we haven't recorded its end yet.
    pub(super) is_under_load: bool,
}
