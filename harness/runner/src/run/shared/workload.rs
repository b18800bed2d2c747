//! One workload's clients and files.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crate::run::shared::clients::ClientPool;
use crate::run::shared::recording::Recording;
use crate::suite::plan::PlannedRun;

use parking_lot::Mutex;
use splitbrain_history::jsonl::Reader;
use splitbrain_history::operation::Op;
use splitbrain_record::Event;
use splitbrain_results::directory::RunDirectory;
use splitbrain_targets::Target;
use splitbrain_testbed::clock::Clock;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::events::EventLog;
use splitbrain_workloads::Generator;
use tokio::sync::watch;

/// A workload's operation generator, shared by all its clients.
pub(crate) type SharedGenerator = Arc<Mutex<Box<dyn Generator + Send>>>;

/// One workload on the cluster. It has its own plan, clients, events and directory, and is judged
/// separately.
pub(crate) struct Workload<'a> {
    pub(crate) plan: &'a PlannedRun,
    pub(crate) target: Arc<Target>,
    pub(crate) clock: Clock,
    pub(crate) events: Arc<EventLog>,
    pub(crate) directory: RunDirectory,
    pub(crate) interrupt: watch::Receiver<bool>,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) clients: Arc<ClientPool>,
    pub(crate) generator: SharedGenerator,
    /// The part of the history file that `with_history` has already parsed.
    pub(crate) history_reader: Arc<Mutex<Option<Reader>>>,
    /// A preflight write to a key outside the workload, which we can safely repeat.
    pub(crate) scratch_write: Mutex<Option<Op>>,
    /// Whether the run had failed before its audit, through a violation or an outage.
    pub(crate) has_failed: AtomicBool,
}

impl<'a> Workload<'a> {
    /// Sets up the clients and the generator for `plan`. Their operations go to `recording`.
    pub(crate) fn new(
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
            history_reader: Arc::default(),
            scratch_write: Mutex::default(),
            has_failed: AtomicBool::new(false),
        }
    }

    /// Returns whether the live check has found a violation that cannot be a known bug.
    pub(crate) fn has_new_violation(&self) -> bool {
        !self.plan.has_known_anomaly()
            && self.events.any(|event| matches!(event, Event::ViolationFound(_)))
    }
}
