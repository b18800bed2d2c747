//! What a resolved fault does to a cluster: inject, keep at it, undo, and say what was seen.
//!
//! An action belongs to the file of its fault. It acts through [`Testbed`] and collects, through
//! their looking half alone, the evidence from which [`Action::effect`] judges. The injector calls
//! the four in order; an action never decides when.

use std::fmt;
use std::ops::Deref;
use std::time::Duration;

use async_trait::async_trait;
use splitbrain_reports::record::Link;
use splitbrain_workloads::operation::NodeId;
use tokio::sync::watch;

use crate::testbed::Testbed;

/// A fault as it is to be injected now.
pub struct ResolvedFault {
    /// The nodes it is aimed at, sorted.
    pub victims: Vec<NodeId>,
    /// The nodes that no other fault may hit meanwhile: the victims, and whoever else must stay
    /// whole for this fault to mean what it says.
    pub reserves: Vec<NodeId>,
    /// Every directed link it touches, sorted, none twice; empty for signals.
    pub links: Vec<Link>,
    /// What is done to them.
    pub action: Box<dyn Action>,
}

impl ResolvedFault {
    /// An action on these nodes alone.
    pub fn new(victims: Vec<NodeId>, action: impl Action + 'static) -> ResolvedFault {
        let reserves = victims.clone();
        ResolvedFault { victims, reserves, links: Vec::new(), action: Box::new(action) }
    }

    /// The action, and where it is to act.
    pub fn on<'a>(
        &'a mut self,
        testbed: &'a dyn Testbed,
    ) -> (&'a mut dyn Action, FaultContext<'a>) {
        let site = FaultContext { testbed, victims: &self.victims, links: &self.links };
        (&mut *self.action, site)
    }
}

impl fmt::Debug for ResolvedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a fault on {:?} and {:?}", self.victims, self.links)
    }
}

/// Where an action acts: the cluster, and what of it the fault hits.
pub struct FaultContext<'a> {
    testbed: &'a dyn Testbed,
    /// [`ResolvedFault::victims`].
    pub victims: &'a [NodeId],
    /// [`ResolvedFault::links`].
    pub links: &'a [Link],
}

impl<'a> Deref for FaultContext<'a> {
    type Target = dyn Testbed + 'a;

    fn deref(&self) -> &Self::Target {
        self.testbed
    }
}

/// The proof that a fault took hold, or why there is none.
pub type Evidence = Result<String, String>;

/// What is to be done to the cluster.
#[async_trait]
pub trait Action: Send {
    /// Begins; returns when it is in force.
    ///
    /// # Errors
    ///
    /// When the cluster could not be made to do it.
    async fn inject(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()>;

    /// Keeps at it while the fault is in force: returns when that is over, or earlier when there
    /// is nothing more to do, upon which the fault is healed.
    ///
    /// # Errors
    ///
    /// When the cluster could not be made to do it.
    async fn sustain(
        &mut self,
        _site: &FaultContext<'_>,
        force: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        force.end().await;
        Ok(())
    }

    /// Makes the cluster whole again; returns when it is. Also called after an error of `inject` or
    /// `sustain`.
    ///
    /// # Errors
    ///
    /// [`TargetFailed`](crate::testbed::TargetFailed) when the target does not come back; the run goes on,
    /// and has not met its expectation. After any other error it ends as `environment`.
    async fn undo(&mut self, _site: &FaultContext<'_>) -> anyhow::Result<()> {
        Ok(())
    }

    /// What was seen of it. Asked once, after the heal.
    fn effect(&self, site: &FaultContext<'_>) -> Evidence;
}

/// The time a fault is in force, as its action sees it.
pub struct ActivePeriod {
    over: watch::Receiver<bool>,
}

impl ActivePeriod {
    /// Lasts until the value becomes true, or its sender is gone.
    pub fn until(over: watch::Receiver<bool>) -> ActivePeriod {
        ActivePeriod { over }
    }

    /// Waits for the end.
    pub async fn end(&mut self) {
        // Without a sender nobody will say it any more, which is an end too.
        let _ = self.over.wait_for(|over| *over).await;
    }

    /// Waits so long, or for the end; whether the fault is still in force.
    pub async fn lasts(&mut self, time: Duration) -> bool {
        tokio::time::timeout(time, self.end()).await.is_err()
    }
}
