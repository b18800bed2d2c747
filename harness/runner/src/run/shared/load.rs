//! The interface between the phases and whatever sends requests to the store.
//!
//! The methods are listed in the order in which a run calls them.

use crate::run::shared::waits::await_writes;
use crate::run::shared::workload::Workload;

use std::future::pending;
use std::time::Duration;

use async_trait::async_trait;
use splitbrain_faults::Injection;
use splitbrain_record::CommandKind;
use splitbrain_testbed::process::Invocation;
use tokio::sync::watch;

/// A source of requests: our generators, the user's commands, or a person at the prompt.
#[async_trait]
pub(crate) trait Load: Send + Sync {
    /// Returns the load's plan, clients and files.
    fn workload(&self) -> &Workload<'_>;

    /// Returns whether the load records its operations, so that the audit can check their effects.
    fn has_history(&self) -> bool {
        true
    }

    /// Does the load's background work throughout the run. Returns only after an error.
    async fn supervise(&self) -> anyhow::Error {
        pending().await
    }

    /// Sets up the ready cluster for this load. Returns `false` if that failed, and was recorded.
    async fn prepare(&self) -> anyhow::Result<bool> {
        Ok(true)
    }

    /// Gets the load going. The faults' times count from when this returns `true`.
    async fn begin(&self) -> anyhow::Result<bool> {
        Ok(true)
    }

    /// Sends requests until `stop` becomes true. Returns how many were due, but found no client.
    async fn drive(&self, stop: watch::Receiver<bool>) -> anyhow::Result<u64>;

    /// Lets the load inject faults of its own, instead of following the plan.
    async fn steer(&self, _injection: &mut Injection) -> anyhow::Result<Steering> {
        Ok(Steering::ByPlan)
    }

    /// Returns whether [`Load::steer`] has changed any link.
    fn has_changed_links(&self) -> bool {
        false
    }

    /// Waits until the store has served `count` more requests, or no more can come.
    async fn await_requests(&self, count: u64) {
        await_writes(&self.workload().clients, count).await;
    }

    /// After the heal, waits until more requests wouldn't change the result. The run has this many
    /// `loads`.
    async fn await_evidence(&self, _loads: usize) -> anyhow::Result<()> {
        Ok(())
    }

    /// Replaces all the steps above in a run that starts from a crash image.
    async fn resume_after_crash(&self) -> anyhow::Result<()> {
        Ok(())
    }

    /// Returns the programs that the load runs on a crash image.
    fn steps_after_crash(&self) -> anyhow::Result<Vec<(CommandKind, Invocation)>> {
        Ok(Vec::new())
    }

    /// Returns the longest time that [`Load::verify`] can take.
    fn time_to_verify(&self) -> Duration {
        Duration::ZERO
    }

    /// Runs the load's own checks on the healed cluster.
    async fn verify(&self) -> anyhow::Result<()> {
        Ok(())
    }

    /// Ends whatever is still running. This is also called after an error.
    async fn finish(&self) -> anyhow::Result<()> {
        Ok(())
    }
}

/// The outcome of [`Load::steer`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Steering {
    /// The plan decides when the faults and the load end.
    ByPlan,
    /// The load is over, and the audit follows.
    Finished,
    /// The run ends without an audit, so it cannot pass.
    Quit,
}
