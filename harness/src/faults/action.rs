//! The runtime half of a fault: inject it, sustain it, heal it, and report the evidence.
//!
//! An action changes the cluster through [`Testbed`], and collects its evidence only with the
//! observing methods of the testbed. The injector decides when each step runs.

use std::fmt;
use std::ops::Deref;
use std::time::Duration;

use async_trait::async_trait;
use splitbrain_reports::record::Link;
use splitbrain_workloads::operation::NodeId;
use tokio::sync::watch;

use crate::testbed::{HeldCall, NodeChange, Testbed};

/// A fault whose victims have been chosen, ready to be injected.
pub struct ResolvedFault {
    /// The nodes that the fault hits, sorted.
    pub victims: Vec<NodeId>,
    /// The nodes that no other fault may hit meanwhile: the victims, and any node that must stay
    /// healthy for this fault to be meaningful.
    pub reserves: Vec<NodeId>,
    /// The directed links that the fault affects, sorted and unique. Empty unless it is a network
    /// fault.
    pub links: Vec<Link>,
    /// The steps that inject and heal the fault.
    pub action: Box<dyn Action>,
}

impl ResolvedFault {
    /// Creates a fault that reserves only its victims and affects no link.
    pub fn new(victims: Vec<NodeId>, action: impl Action + 'static) -> ResolvedFault {
        let reserves = victims.clone();
        ResolvedFault { victims, reserves, links: Vec::new(), action: Box::new(action) }
    }

    /// Returns the action together with the context in which it runs.
    pub fn on<'a>(
        &'a mut self,
        testbed: &'a dyn Testbed,
    ) -> (&'a mut dyn Action, FaultContext<'a>) {
        let ctx = FaultContext { testbed, victims: &self.victims, links: &self.links };
        (&mut *self.action, ctx)
    }
}

impl fmt::Debug for ResolvedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a fault on {:?} and {:?}", self.victims, self.links)
    }
}

/// The context of an action: the victims and links of its fault. Dereferences to the testbed.
pub struct FaultContext<'a> {
    testbed: &'a dyn Testbed,
    /// [`ResolvedFault::victims`].
    pub victims: &'a [NodeId],
    /// [`ResolvedFault::links`].
    pub links: &'a [Link],
}

impl FaultContext<'_> {
    /// Applies a change to all victims concurrently.
    pub async fn change_victims(&self, change: NodeChange) -> anyhow::Result<()> {
        self.change_all(self.victims, change).await
    }
}

impl<'a> Deref for FaultContext<'a> {
    type Target = dyn Testbed + 'a;

    fn deref(&self) -> &Self::Target {
        self.testbed
    }
}

/// A description of the observed effect of a fault, or the reason why no effect was proven.
pub type Evidence = Result<String, String>;

/// The steps of one injection of a fault.
#[async_trait]
pub trait Action: Send {
    /// Called before `inject` if the fault begins on an event. If that is a system call, it waits for as
    /// long as the action keeps it. A thread that waits there can be killed, but not stopped.
    fn triggered(&mut self, _call: Option<HeldCall>) {}

    /// Injects the fault, and returns once it is active.
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()>;

    /// Runs while the fault is active. Returning before `period` ends makes the injector heal the
    /// fault early.
    async fn sustain(
        &mut self,
        _ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        period.end().await;
        Ok(())
    }

    /// Heals the fault. Also runs after `inject` or `sustain` has failed.
    ///
    /// # Errors
    ///
    /// [`TargetFailure`](splitbrain_reports::record::TargetFailure) if the target does not recover; the run
    /// continues and fails. Any other error ends the run as `environment`.
    async fn heal(&mut self, _ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        Ok(())
    }

    /// Returns the evidence that the fault took effect. Called once, after the heal.
    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence;
}

/// The period during which a fault is active.
pub struct ActivePeriod {
    over: watch::Receiver<bool>,
}

impl ActivePeriod {
    /// Creates a period that ends when `over` becomes true or its sender is dropped.
    pub fn until(over: watch::Receiver<bool>) -> ActivePeriod {
        ActivePeriod { over }
    }

    /// Waits for the end of the period.
    pub async fn end(&mut self) {
        // An error means that the sender was dropped, which also ends the period.
        let _ = self.over.wait_for(|over| *over).await;
    }

    /// Sleeps for `time` or until the period ends. Returns whether the fault is still active.
    pub async fn continues_after(&mut self, time: Duration) -> bool {
        tokio::time::timeout(time, self.end()).await.is_err()
    }
}
