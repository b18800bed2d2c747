//! Tells the workloads when data is most likely to be damaged, so that the load doesn't repair it
//! by accident.
//!
//! For example, killing the leader may lose the last write to `r0`. If a client then overwrites
//! `r0`, the final reads will never notice. So around each fault, the workload retires its current
//! keys and moves on to new ones.

use crate::run::loads::operations::routing::Router;
use crate::run::shared::workload::Workload;

use std::convert::Infallible;

use splitbrain_record::{Event, FaultStep, Phase, ProcessChange, Role};
use splitbrain_workloads::{Generator, Preserve};

/// A moment around which writes are at risk.
#[derive(Clone, Copy)]
enum Moment {
    /// A fault took effect, or is starting to heal.
    Fault,
    /// A node's process started.
    Restart,
    /// A node rejoined, caught up or became the leader.
    Recovery,
}

impl Moment {
    fn from_event(event: &Event) -> Option<Moment> {
        match event {
            Event::Fault { step: FaultStep::InForce | FaultStep::HealRequested, .. } => {
                Some(Moment::Fault)
            }
            Event::Process { change: ProcessChange::Started, .. } => Some(Moment::Restart),
            Event::Fault { step: FaultStep::Healed, .. }
            | Event::CaughtUp { .. }
            | Event::Role { role: Role::Leader | Role::Follower, .. }
            | Event::Replicas { .. } => Some(Moment::Recovery),
            _ => None,
        }
    }

    fn protect_writes(self, generator: &mut dyn Generator, has_one_leader: bool) {
        match self {
            Moment::Fault => generator.retire_keys(),
            // Without a single leader, a node accepts writes before it has caught up. Some of those
            // writes must hit keys that it already had.
            _ if !has_one_leader => generator.preserve_next_writes(Preserve::Half),
            Moment::Restart => generator.preserve_next_writes(Preserve::All),
            Moment::Recovery => {
                generator.retire_keys();
                generator.preserve_next_writes(Preserve::All);
            }
        }
    }
}

/// Tells the workload to preserve the writes around each fault and recovery, and wakes up any
/// clients that might sleep through one.
pub(super) async fn adjust_load_to_faults(workload: &Workload<'_>, router: &Router) -> Infallible {
    let has_one_leader = workload.target.description().general.leaders.is_one();

    // The cluster's first start isn't a recovery.
    let mut events = workload.events.subscribe();
    while events.recv().await.is_some_and(|record| record.event != Event::Phase(Phase::Load)) {}

    while let Some(record) = events.recv().await {
        let Some(moment) = Moment::from_event(&record.event) else { continue };
        // Crash images don't need this: there are no later writes to repair them, and each
        // extra key costs reads.
        if !workload.plan.is_recorded() {
            moment.protect_writes(&mut **workload.generator.lock(), has_one_leader);
        }
        router.wake_clients();
        if matches!(record.event, Event::Fault { step: FaultStep::InForce, .. }) {
            router.fault_began.notify_one();
        }
    }
    std::future::pending().await
}
