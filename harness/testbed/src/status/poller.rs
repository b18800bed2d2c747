//! Polls the nodes for their status. No other code does this. We connect directly to the nodes'
//! real ports.
//!
//! Each node has its own polling task. For example, if we pause n1, its request hangs, and once the
//! response is overdue we publish n1 as not responding. Meanwhile, n2 and n3 are still polled on
//! schedule.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, ReplicaRecord, Role};
use splitbrain_targets::{GroupId, NodeStatus, Replica, Target, Topology};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::invariants::InvariantTracker;
use super::lag::LagTracker;
use super::response_times::ResponseTimes;
use super::{ClusterStatus, Owners, StatusSample};
use crate::clock::next_tick;
use crate::events::EventLog;

/// The time between two samples from a node. Ten samples fit into the shortest election timeout
/// that works on a busy machine.
pub(super) const INTERVAL: Duration = Duration::from_millis(50);

/// The time between two samples when nothing needs exact times.
const SLOW_INTERVAL: Duration = Duration::from_millis(150);

/// How often we poll the nodes while nobody holds a [`QuickPolling`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Polling {
    /// Often enough for a report's measurements.
    #[default]
    Normal,
    /// No fault is planned: slow while the cluster is ready, and otherwise normal. A fault that
    /// starts anyway, as from the prompt, makes it normal for good.
    Calm,
    /// Nothing depends on exact times. In a search, frequent polls would cost as much as the load.
    Slow,
}

/// Makes us poll up to five times as often, until it is dropped. A fault holds one while it waits
/// for a role change.
#[derive(Debug)]
pub struct QuickPolling {
    _holder: watch::Receiver<()>,
}

/// Decides when to poll a node next.
#[derive(Clone, Default)]
struct Pace {
    polling: Arc<Mutex<Polling>>,
    /// Has one receiver for each [`QuickPolling`].
    quick: watch::Sender<()>,
}

impl Pace {
    /// Returns when to send the next request, after one that took `took` and ended at `now`.
    fn next_poll(&self, now: Instant, took: Duration, status: &ClusterStatus) -> Instant {
        // Give a slow node as much rest as its response took, up to the normal interval.
        if self.quick.receiver_count() > 0 {
            return now + took.clamp(INTERVAL / 5, INTERVAL);
        }

        let interval = match *self.polling.lock() {
            Polling::Calm if status.is_ready() => SLOW_INTERVAL,
            Polling::Calm | Polling::Normal => INTERVAL,
            Polling::Slow => SLOW_INTERVAL,
        };
        // Even a node that responds just before a tick gets some rest.
        next_tick(now + interval / 2, interval)
    }
}

/// Extra time that we allow, when waiting for fresh samples, to kill a status command that timed
/// out.
const KILL_GRACE: Duration = Duration::from_secs(4);

/// Polls all nodes, publishes their status, and emits events when a role or lag changes.
#[derive(Default)]
pub(crate) struct StatusPoller {
    status: watch::Sender<ClusterStatus>,
    /// Wakes all tasks before their interval has passed.
    refresh: watch::Sender<()>,
    /// One task per node, so that a paused node doesn't delay the other nodes' samples.
    tasks: tokio::sync::Mutex<JoinSet<()>>,
    pace: Pace,
    /// The timeout for one request.
    timeout: Duration,
}

impl StatusPoller {
    pub(crate) fn new(polling: Polling, timeout: Duration) -> StatusPoller {
        let pace = Pace { polling: Arc::new(Mutex::new(polling)), ..Pace::default() };
        StatusPoller { pace, timeout, ..StatusPoller::default() }
    }

    /// Starts a polling task for each member and spare. For a sharded store, one more task polls
    /// which group owns each key.
    pub(crate) async fn start(
        &self,
        target: &Arc<Target>,
        topology: &Arc<Topology>,
        events: &Arc<EventLog>,
    ) {
        let mut tasks = self.tasks.lock().await;
        let status = initial_status(target);
        let owners = status.owners();
        self.status.send_replace(status);

        if let Some(owners) = owners {
            let poll = owners.poll(target.clone(), topology.clone(), self.watch(), events.clone());
            tasks.spawn(poll);
        }

        let lags = Arc::new(Mutex::new(BTreeMap::new()));
        let has_invariants = !target.invariants().is_empty();
        for node in members_and_spares(target) {
            let is_spare = is_spare(target, node);
            let poller = NodePoller {
                node,
                events: events.clone(),
                status: self.status.clone(),
                lags: lags.clone(),
                invariants: has_invariants.then(|| InvariantTracker::new(node)),
                response_times: ResponseTimes::default(),
                // A spare isn't running yet. We preset its last role to "not responding" (every
                // node's role in an empty status), so that we don't report that as a change.
                last_role: is_spare.then(|| role_event(&ClusterStatus::default(), node)),
                last_replicas: None,
            };
            let refresh = self.refresh.subscribe();
            tasks.spawn(poller.run(target.clone(), topology.clone(), refresh, self.pace.clone()));
        }
    }

    /// Makes a node count as a member in the status, or stops that.
    pub(crate) fn set_member(&self, node: NodeId, is_member: bool) {
        self.status.send_modify(|status| {
            if is_member {
                status.outside.remove(&node);
            } else {
                status.outside.insert(node);
            }
        });
    }

    /// Stops polling. No event is emitted after this returns.
    pub(crate) async fn stop(&self) {
        self.tasks.lock().await.shutdown().await;
    }

    /// Returns a receiver that is notified of every sample.
    pub(crate) fn watch(&self) -> watch::Receiver<ClusterStatus> {
        self.status.subscribe()
    }

    /// Polls all nodes without waiting for their next turn.
    pub(crate) fn poll_now(&self) {
        self.refresh.send_replace(());
    }

    /// Ends [`Polling::Calm`], because a fault is starting.
    pub(crate) fn end_calm(&self) {
        let mut polling = self.pace.polling.lock();
        if *polling == Polling::Calm {
            *polling = Polling::Normal;
            self.poll_now();
        }
    }

    /// Polls all nodes now, and then quickly until the result is dropped.
    pub(crate) fn poll_quickly(&self) -> QuickPolling {
        let quick = QuickPolling { _holder: self.pace.quick.subscribe() };
        self.poll_now();
        quick
    }

    /// Polls all nodes at once, and returns a status in which no sample is older than this call.
    pub(crate) async fn fresh(&self) -> ClusterStatus {
        let now = Instant::now();
        self.poll_now();

        let is_fresh =
            |status: &ClusterStatus| status.samples.values().all(|sample| sample.asked >= now);
        // A request that is in flight must finish before we send the next one, so allow for two
        // timeouts.
        let limit = 2 * self.timeout + KILL_GRACE;
        tokio::time::timeout(limit, self.watch().wait_for(is_fresh)).await.ok();
        self.status.borrow().since(now)
    }
}

fn members_and_spares(target: &Target) -> impl Iterator<Item = NodeId> + use<> {
    target.initial_nodes().chain(target.spare_nodes())
}

fn is_spare(target: &Target, node: NodeId) -> bool {
    target.spare_nodes().any(|spare| spare == node)
}

/// Returns the status before the first poll, in which no node is responding.
fn initial_status(target: &Target) -> ClusterStatus {
    let mut status = ClusterStatus::default();
    if target.description().is_sharded() {
        status.owners = Some(Arc::new(Owners::default()));
    }

    for node in members_and_spares(target) {
        status.insert(node, StatusSample { asked: Instant::now(), status: None });
    }
    status.outside = target.spare_nodes().collect();
    status
}

/// The task that polls one node.
struct NodePoller {
    node: NodeId,
    events: Arc<EventLog>,
    status: watch::Sender<ClusterStatus>,
    lags: Arc<Mutex<BTreeMap<GroupId, LagTracker>>>,
    invariants: Option<InvariantTracker>,
    response_times: ResponseTimes,
    last_role: Option<Event>,
    last_replicas: Option<Event>,
}

impl NodePoller {
    async fn run(
        mut self,
        target: Arc<Target>,
        topology: Arc<Topology>,
        mut refresh: watch::Receiver<()>,
        pace: Pace,
    ) {
        let timeout = target.description().timeouts().status;
        loop {
            refresh.mark_unchanged();
            let asked = Instant::now();
            let asked_at = self.events.now();
            let answer = self.await_answer(target.status(&topology, self.node, timeout)).await;

            if answer.is_some() {
                self.response_times.record(asked.elapsed());
            }
            self.publish(answer, asked, asked_at);

            if !self.invariants.as_ref().is_some_and(InvariantTracker::awaits_confirmation) {
                let next = pace.next_poll(Instant::now(), asked.elapsed(), &self.status.borrow());
                tokio::time::timeout_at(next.into(), refresh.changed()).await.ok();
            }
        }
    }

    /// Awaits a request, and publishes the node as not responding for as long as the response is
    /// overdue.
    async fn await_answer(
        &mut self,
        request: impl Future<Output = Option<NodeStatus>>,
    ) -> Option<NodeStatus> {
        let mut request = pin!(request);
        loop {
            let since = Instant::now();
            let since_at = self.events.now();
            match tokio::time::timeout(self.response_times.overdue_after(), &mut request).await {
                Ok(answer) => return answer,
                Err(_) => self.publish(None, since, since_at),
            }
        }
    }

    fn publish(&mut self, answer: Option<NodeStatus>, asked: Instant, asked_at: Micros) {
        // Until it is admitted, a node may take itself for the leader of a cluster of its own.
        let is_outside = self.status.borrow().outside.contains(&self.node);
        let answer = if is_outside { None } else { answer };

        if let Some(tracker) = &mut self.invariants {
            for event in tracker.observe(answer.as_ref(), asked_at) {
                self.events.emit(event);
            }
        }

        let replicas = answer.iter().flat_map(|answer| &answer.replicas);
        let groups: Vec<GroupId> = replicas.map(|replica| replica.group).collect();
        self.status.clone().send_modify(|status| {
            if answer.is_some() {
                status.hosted.insert(self.node, groups.clone());
            }
            let sample = StatusSample { asked, status: answer };
            status.insert(self.node, sample);

            // Emit inside the closure, so that the events come before any reaction to the new
            // status.
            self.emit_changes(status, &groups, asked_at);
        });
    }

    fn emit_changes(&mut self, status: &ClusterStatus, groups: &[GroupId], asked_at: Micros) {
        let role = role_event(status, self.node);
        if self.last_role.as_ref() != Some(&role) {
            self.events.emit(role.clone());
            self.last_role = Some(role);
        }

        let replicas = replicas_event(status, self.node);
        if replicas != self.last_replicas {
            if let Some(event) = &replicas {
                self.events.emit(event.clone());
            }
            self.last_replicas = replicas;
        }

        let mut lags = self.lags.lock();
        for &group in groups {
            let tracker = lags.entry(group).or_insert_with(|| LagTracker::new(group));
            if let Some(event) = tracker.observe(status, self.node, asked_at, self.events.now()) {
                self.events.emit(event);
            }
        }
    }
}

/// Returns the event for a node's role. In a sharded store, we use the highest role among its
/// replicas.
fn role_event(status: &ClusterStatus, node: NodeId) -> Event {
    if let Some(replica) = status.replica(node, GroupId::DEFAULT) {
        return Event::Role {
            node,
            role: replica.role,
            epoch: replica.epoch,
            leader: replica.leader,
        };
    }

    let role = status.status(node).map_or(Role::Silent, highest_role);
    Event::Role { node, role, epoch: None, leader: None }
}

fn highest_role(status: &NodeStatus) -> Role {
    let has = |role: &Role| status.replicas.iter().any(|replica| replica.role == *role);
    [Role::Leader, Role::Candidate, Role::Follower].into_iter().find(has).unwrap_or(Role::Up)
}

/// Returns the event for a node's replicas, if the store is sharded and the node is responding.
fn replicas_event(status: &ClusterStatus, node: NodeId) -> Option<Event> {
    let is_sharded = status.owners.is_some();
    if !is_sharded {
        return None;
    }

    let mut replicas = Vec::new();
    for &Replica { group, role, epoch, leader, .. } in &status.status(node)?.replicas {
        replicas.push(ReplicaRecord { group, role, epoch, leader });
    }
    replicas.sort_by_key(|replica| replica.group);
    Some(Event::Replicas { node, replicas })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the pause after a response that arrives on a tick.
    fn pause(poller: &StatusPoller, replica: Option<Replica>) -> Duration {
        let now = next_tick(Instant::now(), SLOW_INTERVAL);
        let status = ClusterStatus::from_iter([(NodeId(1), replica)]);
        poller.pace.next_poll(now, Duration::ZERO, &status) - now
    }

    #[test]
    fn polling_is_quick_only_while_somebody_needs_it() {
        let poller = StatusPoller::new(Polling::Slow, Duration::from_secs(1));
        let first = poller.poll_quickly();
        let second = poller.poll_quickly();

        drop(first);
        assert_eq!(pause(&poller, None), INTERVAL / 5);

        drop(second);
        assert_eq!(pause(&poller, None), SLOW_INTERVAL);
    }

    #[test]
    fn calm_polling_is_slow_only_in_a_ready_cluster_without_faults() {
        let poller = StatusPoller::new(Polling::Calm, Duration::from_secs(1));
        let up = || Some(Replica::new(Role::Up));
        assert_eq!(pause(&poller, up()), SLOW_INTERVAL);
        assert_eq!(pause(&poller, None), INTERVAL);

        poller.end_calm();
        assert_eq!(pause(&poller, up()), INTERVAL);
    }
}
