//! The runtime half of a fault: inject it, sustain it, heal it, and report the evidence.
//!
//! An action changes the cluster through [`Testbed`], and must collect its evidence only through
//! the testbed's observing methods. The injector decides when each step runs.
//!
//! For example, a `pause` action sends SIGSTOP in `inject`, just waits in `sustain`, and sends
//! SIGCONT in `heal`. Its `evidence` is that the victim's processes were seen in the stopped state.

use std::fmt;
use std::ops::Deref;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Link, TargetFailure};
use splitbrain_testbed::{HeldCall, NodeChange, ProcessInfo, Testbed};
use tokio::sync::watch;

use super::reservations::Reservation;

/// A fault whose victims have been chosen, ready to be injected.
pub struct ResolvedFault {
    /// The nodes that the fault hits, sorted.
    pub victims: Vec<NodeId>,
    /// The nodes that the fault reserves: its victims, plus any node that must stay healthy for the
    /// fault to be meaningful.
    pub reserves: Vec<NodeId>,
    /// The directed links that the fault affects, sorted and unique. Empty unless it is a network
    /// fault.
    pub links: Vec<Link>,
    /// The steps that inject and heal the fault.
    pub action: Box<dyn Action>,
    /// Coordinates the fault with others on the same nodes. The injector sets it.
    pub(super) reservation: Option<Reservation>,
}

impl ResolvedFault {
    /// Creates a fault that reserves only its victims and affects no link.
    pub fn new(victims: Vec<NodeId>, action: impl Action + 'static) -> ResolvedFault {
        let reserves = victims.clone();
        let action = Box::new(action);
        ResolvedFault { victims, reserves, links: Vec::new(), action, reservation: None }
    }

    /// Returns the action together with the context in which it runs.
    pub fn on<'a>(
        &'a mut self,
        testbed: &'a dyn Testbed,
    ) -> (&'a mut dyn Action, FaultContext<'a>) {
        let reservation = self.reservation.as_ref();
        let ctx = FaultContext { testbed, reservation, victims: &self.victims, links: &self.links };
        (&mut *self.action, ctx)
    }
}

impl fmt::Debug for ResolvedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a fault on {:?} and {:?}", self.victims, self.links)
    }
}

/// What an action works with: the testbed, and its fault's victims and links. Dereferences to the
/// testbed, but overrides the methods that must account for other faults on the same node.
pub struct FaultContext<'a> {
    testbed: &'a dyn Testbed,
    pub(super) reservation: Option<&'a Reservation>,
    /// [`ResolvedFault::victims`].
    pub victims: &'a [NodeId],
    /// [`ResolvedFault::links`].
    pub links: &'a [Link],
}

impl FaultContext<'_> {
    /// Changes one node, unless another fault has killed it.
    pub async fn change(&self, node: NodeId, change: NodeChange) -> anyhow::Result<()> {
        match self.reservation {
            Some(reservation) => reservation.change(self.testbed, node, change).await,
            None => self.testbed.change(node, change).await,
        }
    }

    /// Changes several nodes concurrently, and waits for all of them even if one fails.
    pub async fn change_all(&self, nodes: &[NodeId], change: NodeChange) -> anyhow::Result<()> {
        let results = join_all(nodes.iter().map(|node| self.change(*node, change.clone()))).await;

        // Return an environment error unchanged, but merge target failures into one.
        let mut failures = Vec::new();
        for error in results.into_iter().filter_map(Result::err) {
            failures.push(error.downcast::<TargetFailure>()?);
        }
        let merged = failures.into_iter().reduce(|first, next| TargetFailure {
            summary: format!("{}; {}", first.summary, next.summary),
            log_line: first.log_line.or(next.log_line),
            details: first.details + &next.details,
        });
        merged.map_or(Ok(()), |failure| Err(failure.into()))
    }

    /// Applies a change to all victims concurrently.
    pub async fn change_victims(&self, change: NodeChange) -> anyhow::Result<()> {
        self.change_all(self.victims, change).await
    }

    /// Returns a node's main process, or its state just before another fault killed it.
    pub async fn process(&self, node: NodeId) -> Option<ProcessInfo> {
        match self.reservation {
            Some(reservation) => reservation.process(self.testbed, node).await,
            None => self.testbed.process(node).await,
        }
    }

    /// Returns all processes of a node, or their state just before another fault killed them.
    pub async fn processes(&self, node: NodeId) -> Vec<ProcessInfo> {
        match self.reservation {
            Some(reservation) => reservation.processes(self.testbed, node).await,
            None => self.testbed.processes(node).await,
        }
    }

    /// Returns whether another fault has killed a victim, which ends this fault for that node.
    pub fn is_killed(&self, node: NodeId) -> bool {
        self.reservation.is_some_and(|reservation| reservation.is_killed(node))
    }

    /// Returns whether no other fault is active anywhere.
    pub fn is_alone(&self) -> bool {
        self.reservation.is_none_or(Reservation::is_alone)
    }

    /// Waits until other faults have killed all victims.
    pub(super) async fn await_kill_of_victims(&self) {
        match self.reservation {
            Some(reservation) => reservation.await_kills(self.victims).await,
            None => std::future::pending().await,
        }
    }
}

impl<'a> Deref for FaultContext<'a> {
    type Target = dyn Testbed + 'a;

    fn deref(&self) -> &Self::Target {
        self.testbed
    }
}

/// Describes a fault's observed effect, or explains why we couldn't prove an effect.
pub type Evidence = Result<String, NoEffect>;

/// What we saw instead of a fault's effect, such as "n1 did not exit". The run is then undecided.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NoEffect(pub String);

impl NoEffect {
    /// Creates the error from a sentence without a period.
    pub fn new(observation: impl ToString) -> NoEffect {
        NoEffect(observation.to_string())
    }
}

/// The steps that inject, sustain and heal a fault once.
#[async_trait]
pub trait Action: Send {
    /// Called before `inject` if an event triggered the fault. If the event is a system call, the
    /// call stays blocked for as long as the action keeps the `HeldCall`. The blocked thread can be
    /// killed, but not stopped.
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

    /// Heals the fault. Also runs if `inject` or `sustain` failed.
    ///
    /// # Errors
    ///
    /// [`TargetFailure`] if the target does not recover; the run continues and fails. Any other
    /// error ends the run as `environment`.
    async fn heal(&mut self, _ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        Ok(())
    }

    /// Returns the evidence that the fault took effect. Called once, after the heal.
    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence;

    /// Runs a control experiment: fails if the evidence also appears without the fault. This is
    /// allowed to be slow, because the victims were already released for other faults.
    async fn control(&mut self, _ctx: &FaultContext<'_>) -> Result<(), NoEffect> {
        Ok(())
    }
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

    /// Waits until the period ends.
    pub async fn end(&mut self) {
        // An error means that the sender was dropped, which also ends the period.
        let _ = self.over.wait_for(|over| *over).await;
    }

    /// Sleeps for `time` or until the period ends. Returns whether the fault is still active.
    pub async fn continues_after(&mut self, time: Duration) -> bool {
        tokio::time::timeout(time, self.end()).await.is_err()
    }
}
