//! The state that a run's phases work on: the running cluster, and the loads on it.

use std::sync::Arc;

use splitbrain_faults::Injection;
use splitbrain_record::Expect;
use splitbrain_record::FaultRecord;
use splitbrain_results::directory::RunDirectory;
use splitbrain_targets::Target;
use splitbrain_testbed::clock::Clock;
use splitbrain_testbed::cluster::Cluster;
use splitbrain_testbed::events::EventLog;
use tokio::sync::watch;

use crate::run::shared::fixed_ports::PortLock;
use crate::run::shared::load::Load;
use crate::run::shared::workload::Workload;
use crate::suite::plan::PlannedRun;

/// A run whose cluster has been created.
pub(crate) struct Run<'a> {
    pub(crate) plan: &'a PlannedRun,
    pub(crate) target: Arc<Target>,
    pub(crate) clock: Clock,
    pub(crate) events: Arc<EventLog>,
    pub(crate) directory: RunDirectory,
    /// Becomes true when the run must end early.
    pub(crate) interrupt: watch::Receiver<bool>,
    pub(crate) cluster: Arc<Cluster>,
    /// The test's `workload`, followed by any `alongside` workloads. Never empty.
    pub(crate) loads: Vec<Box<dyn Load + 'a>>,
    /// Keeps other runs from using the cluster's fixed ports.
    pub(crate) _ports: Vec<PortLock>,
}

impl Run<'_> {
    /// Returns the load for the test's `workload`.
    pub(crate) fn main_load(&self) -> &dyn Load {
        &*self.loads[0]
    }

    pub(crate) fn main_workload(&self) -> &Workload<'_> {
        self.main_load().workload()
    }

    pub(crate) fn workloads(&self) -> impl Iterator<Item = &Workload<'_>> {
        self.loads.iter().map(|load| load.workload())
    }

    /// Returns the workloads that record a history.
    pub(crate) fn recorded_workloads(&self) -> Vec<&Workload<'_>> {
        self.loads.iter().filter(|load| load.has_history()).map(|load| load.workload()).collect()
    }

    /// Returns the workload that the live check, the backup and the faults' conditions observe.
    pub(crate) fn observed(&self) -> &Workload<'_> {
        self.recorded_workloads().first().copied().unwrap_or(self.main_workload())
    }

    /// Returns whether the live check has found a violation that fails the run.
    pub(crate) fn has_failed_live_check(&self) -> bool {
        self.plan.expect == Expect::Pass && self.observed().has_new_violation()
    }

    /// Resets all client connections.
    pub(crate) async fn close_connections(&self) -> anyhow::Result<()> {
        for load in &self.loads {
            load.workload().clients.close_connections().await?;
        }
        Ok(())
    }
}

/// The state that we must clean up if an error cancels the phases.
#[derive(Default)]
pub(crate) struct CleanupState {
    /// The current faults, from either the first start or the load. Set until they're healed.
    pub(crate) injection: Option<Injection>,
    /// The first-start faults that have ended. We only record them once we know whether the cluster
    /// serves requests afterwards.
    pub(crate) ended_faults: Vec<FaultRecord>,
    /// Whether the load has started and we haven't recorded its end yet.
    pub(crate) is_under_load: bool,
}
