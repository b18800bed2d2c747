//! The only code that asks nodes for their status. It uses their real ports, bypassing the proxies.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use splitbrain_reports::record::{Event, Role};
use splitbrain_workloads::operation::NodeId;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::lag::LagTracker;
use super::states::StateTracker;
use super::{ClusterStatus, Sample};
use crate::store::{GroupId, Target, Topology};
use crate::testbed::events::EventLog;

/// The time between two samples of a node. Ten samples fit into the shortest election timeout that
/// works on a busy machine.
const INTERVAL: Duration = Duration::from_millis(50);

/// How long a node may take to answer before it counts as silent. A healthy node needs a few
/// milliseconds, or some tens on a busy machine.
const TIMEOUT: Duration = Duration::from_millis(300);

/// How long to wait for fresh samples. Only a status command that cannot be killed takes this long.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(5);

/// Polls all nodes, publishes their status, and emits events for changes of role, lag and state.
#[derive(Default)]
pub(crate) struct StatusPoller {
    status: watch::Sender<ClusterStatus>,
    /// Wakes all tasks before their interval has passed.
    refresh: watch::Sender<()>,
    /// One task per node, so that a paused node delays no other sample.
    tasks: tokio::sync::Mutex<JoinSet<()>>,
}

impl StatusPoller {
    /// Starts polling the members and the spares.
    pub(crate) async fn start(
        &self,
        target: &Arc<Target>,
        topology: &Arc<Topology>,
        events: &Arc<EventLog>,
    ) {
        let mut tasks = self.tasks.lock().await;
        let trackers = Arc::new(Mutex::new((StateTracker::default(), LagTracker::default())));
        let silent = |node: NodeId| {
            (
                node,
                Sample { asked: Instant::now(), status: None, is_spare: node.0 > target.nodes() },
            )
        };
        let nodes = || NodeId::first(target.nodes() + target.spares());
        self.status.send_replace(ClusterStatus { samples: nodes().map(silent).collect() });
        for node in nodes() {
            let (target, topology, events) = (target.clone(), topology.clone(), events.clone());
            let (status, trackers) = (self.status.clone(), trackers.clone());
            let mut refresh = self.refresh.subscribe();
            tasks.spawn(async move {
                let is_spare = node.0 > target.nodes();
                let mut last_role = is_spare.then(|| role_event(&ClusterStatus::default(), node));
                loop {
                    refresh.mark_unchanged();
                    let (asked, asked_at) = (Instant::now(), events.now());
                    let answer = target.status(&topology, node, TIMEOUT).await;
                    // Inside the closure, so that the events precede any reaction to the new status.
                    status.send_modify(|status| {
                        status.samples.insert(node, Sample { asked, status: answer, is_spare });
                        let role = role_event(status, node);
                        if last_role.as_ref() != Some(&role) {
                            events.emit(last_role.insert(role).clone());
                        }
                        let (states, lags) =
                            &mut *trackers.lock().expect("no holder of this lock panics");
                        let state = states.observe(status).map(Event::State);
                        let lag = lags.observe(status, node, asked_at, events.now());
                        state.into_iter().chain(lag).for_each(|event| events.emit(event));
                    });
                    tokio::time::timeout(INTERVAL, refresh.changed()).await.ok();
                }
            });
        }
    }

    /// Stops polling. No event is emitted after this returns.
    pub(crate) async fn stop(&self) {
        self.tasks.lock().await.shutdown().await;
    }

    /// Returns a receiver that is notified of every sample.
    pub(crate) fn watch(&self) -> watch::Receiver<ClusterStatus> {
        self.status.subscribe()
    }

    /// Polls all nodes at once, and returns a status in which no sample is older than this call.
    pub(crate) async fn fresh(&self) -> ClusterStatus {
        let now = Instant::now();
        self.refresh.send_replace(());
        let is_fresh =
            |status: &ClusterStatus| status.samples.values().all(|sample| sample.asked >= now);
        tokio::time::timeout(REFRESH_TIMEOUT, self.watch().wait_for(is_fresh)).await.ok();
        self.status.borrow().since(now)
    }
}

/// Returns the event for a node's role. Events do not name a group yet, so they cover the default one.
fn role_event(status: &ClusterStatus, node: NodeId) -> Event {
    match status.replica(node, GroupId::DEFAULT) {
        Some(replica) => {
            Event::Role { node, role: replica.role, epoch: replica.epoch, leader: replica.leader }
        }
        None => Event::Role { node, role: Role::Silent, epoch: None, leader: None },
    }
}
