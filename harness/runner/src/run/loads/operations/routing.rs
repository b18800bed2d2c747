//! Decides which node each load client talks to.
//!
//! Clients start out spread across the nodes, and stay there if every node serves requests. If
//! followers reject writes, most of the load would be wasted, so clients then move according to
//! their [`Policy`]. For example, with three nodes and five clients, the first three stay put, one
//! per node. The fourth moves to the leader after a failure, and the fifth always follows the
//! leader.

use std::time::Duration;

use parking_lot::Mutex;
use splitbrain_history::operation::{NodeId, Op, Outcome};
use splitbrain_targets::description::Routing;
use splitbrain_testbed::host::Balancer;
use splitbrain_testbed::status::ClusterStatus;
use tokio::sync::{Notify, watch};

/// If a healthy cluster's followers reject this many writes before accepting any, we conclude that
/// only the leader accepts writes. A single rejection could just be a conflict.
const REFUSALS: u8 = 3;

/// The longest that a rejected client pauses. This bounds the wait while the store isn't serving
/// anyone.
const BACKOFF_MAX: Duration = Duration::from_millis(250);

/// When a client moves to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Policy {
    /// Never. Keeping one client on each node ensures that we see every fault and any second
    /// leader.
    Stay,
    /// After a failed operation, like a connection pool. The client keeps using a deposed leader as
    /// long as it responds.
    AfterFailure,
    /// Before every operation, like a client that watches the cluster.
    Always,
}

/// What we've learned about the followers from the load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Followers {
    /// The followers have rejected this many writes, and accepted none.
    Unknown(u8),
    /// The followers accept, forward or redirect writes.
    Serve,
    /// Only the leader accepts writes.
    Refuse,
}

/// Routes all the load's clients.
pub(crate) struct Router {
    routing: Routing,
    /// The number of nodes that clients use.
    pub(super) nodes: usize,
    /// The number of nodes that may join, and then need a client of their own.
    pub(super) spares: usize,
    /// The number of operations that have succeeded.
    successes: watch::Sender<usize>,
    status: watch::Receiver<ClusterStatus>,
    followers: Mutex<Followers>,
    wake_up: Notify,
    /// Signals that a fault has just become active.
    pub(super) fault_began: Notify,
    /// A load balancer that overrides `routing`. Like a real connection, a client stays on its node
    /// until a request fails.
    pub(crate) balancer: Option<Balancer>,
}

impl Router {
    /// Creates a router for clients that start out round-robin across `nodes` nodes.
    pub(crate) fn new(
        routing: Routing,
        nodes: usize,
        status: watch::Receiver<ClusterStatus>,
    ) -> Router {
        let successes = watch::Sender::new(0);
        let followers = Mutex::new(Followers::Unknown(0));
        Router {
            routing,
            nodes,
            successes,
            status,
            followers,
            wake_up: Notify::new(),
            fault_began: Notify::new(),
            spares: 0,
            balancer: None,
        }
    }

    /// Returns the node that the client in `slot` should move to, if it should follow the leader
    /// now. `has_failed` is whether its last operation failed.
    pub(super) fn destination(&self, slot: usize, has_failed: bool) -> Option<NodeId> {
        if let Some(balancer) = &self.balancer {
            return has_failed.then(balancer)?.into_iter().cycle().nth(slot);
        }
        match self.policy(slot) {
            Policy::Always => self.leader(),
            Policy::AfterFailure if has_failed => self.leader(),
            Policy::AfterFailure | Policy::Stay => None,
        }
    }

    /// Pauses the client in `slot` after a failure on `node`, if it's pinned to a follower that
    /// rejects writes.
    ///
    /// The client waits for one success per node. That way, the pinned clients together send fewer
    /// operations than succeed, even if the leader is slow and they're the only free clients.
    pub(super) async fn back_off(&self, slot: usize, node: NodeId) {
        if self.must_back_off(slot, node) {
            let mut successes = self.successes.subscribe();
            let goal = *successes.borrow() + self.nodes;
            tokio::select! {
                _ = successes.wait_for(|count| *count >= goal) => {}
                () = self.wake_up.notified() => {}
                () = tokio::time::sleep(BACKOFF_MAX) => {}
            }
        }
    }

    /// Wakes clients from [`Self::back_off`], since a pause could outlast a whole fault.
    pub(crate) fn wake_clients(&self) {
        self.wake_up.notify_waiters();
    }

    fn must_back_off(&self, slot: usize, node: NodeId) -> bool {
        self.is_mixed() && self.policy(slot) == Policy::Stay && self.leader() != Some(node)
    }

    /// Counts an operation sent to `node`, and uses its outcome to learn whether followers accept
    /// writes.
    pub(crate) fn observe(&self, node: NodeId, op: &Op, outcome: &Outcome) {
        if matches!(outcome, Outcome::Ok(_)) {
            self.successes.send_modify(|count| *count += 1);
        }

        let mut followers = self.followers.lock();
        let Followers::Unknown(refusals) = *followers else { return };
        if op.is_read() || outcome.is_unmet_condition() {
            return;
        }
        let is_follower = self.leader().is_some_and(|leader| leader != node);
        if !is_follower {
            return;
        }

        if matches!(outcome, Outcome::Ok(_)) {
            *followers = Followers::Serve;
        } else if outcome.is_refusal() && self.status.borrow().is_ready() {
            *followers = match refusals + 1 {
                REFUSALS => Followers::Refuse,
                refusals => Followers::Unknown(refusals),
            };
        }
    }

    /// Returns whether some clients move to the leader.
    fn is_mixed(&self) -> bool {
        self.balancer.is_none()
            && self.routing == Routing::Mixed
            && *self.followers.lock() == Followers::Refuse
    }

    /// Returns a client's policy. Each node's first client stays put, and the rest alternate
    /// between the two moving policies.
    fn policy(&self, slot: usize) -> Policy {
        match slot.checked_sub(self.nodes + self.spares) {
            Some(extra) if self.is_mixed() => [Policy::AfterFailure, Policy::Always][extra % 2],
            _ => Policy::Stay,
        }
    }

    /// Returns the leader, if the store has exactly one group.
    fn leader(&self) -> Option<NodeId> {
        let status = self.status.borrow();
        let mut groups = status.groups().into_iter();
        let group = groups.next()?;
        if groups.next().is_some() {
            return None;
        }
        status.leader(group)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use splitbrain_history::operation::{Key, Reason, Reply, Value};
    use splitbrain_record::Role::{self, Follower, Leader};
    use splitbrain_targets::Replica;

    use super::*;

    /// Returns a status in which all nodes report `n2` as the leader, without epochs.
    fn cluster(roles: [Role; 3]) -> ClusterStatus {
        let replica = |role| Some(Replica { leader: Some(NodeId(2)), ..Replica::new(role) });
        NodeId::first(3).zip(roles.map(replica)).collect()
    }

    /// Returns a router that has seen these write outcomes from a follower.
    fn after(routing: Routing, outcomes: &[Outcome]) -> (Router, watch::Sender<ClusterStatus>) {
        let (sender, status) = watch::channel(cluster([Follower, Leader, Follower]));
        let router = Router::new(routing, 3, status);
        let write = Op::Write { key: Key::new("k"), value: Value(1) };
        outcomes.iter().for_each(|outcome| router.observe(NodeId(1), &write, outcome));
        (router, sender)
    }

    fn refusals() -> Vec<Outcome> {
        vec![Outcome::Fail(Reason::new("not-leader")); usize::from(REFUSALS)]
    }

    fn moving(router: &Router, has_failed: bool) -> Vec<usize> {
        (0..7).filter(|slot| router.destination(*slot, has_failed).is_some()).collect()
    }

    #[test]
    fn if_followers_refuse_one_client_stays_at_each_node_and_the_others_move() {
        let (router, _status) = after(Routing::Mixed, &refusals());
        assert_eq!(moving(&router, false), [4, 6]);
        assert_eq!(moving(&router, true), [3, 4, 5, 6]);
        assert!(router.must_back_off(0, NodeId(1)));
        assert!(!router.must_back_off(1, NodeId(2)));
    }

    #[test]
    fn no_client_moves_once_a_follower_has_accepted_a_write() {
        let outcomes = [vec![Outcome::Ok(Reply::Written)], refusals()].concat();
        let (router, _status) = after(Routing::Mixed, &outcomes);
        assert!(moving(&router, true).is_empty());
        assert!(!router.must_back_off(0, NodeId(1)));
    }

    #[tokio::test]
    async fn a_refused_client_can_be_woken_while_nothing_succeeds() {
        let (router, _status) = after(Routing::Mixed, &refusals());
        let mut pause = Box::pin(router.back_off(0, NodeId(1)));
        assert!(pause.as_mut().now_or_never().is_none());

        router.wake_clients();
        assert!(pause.now_or_never().is_some());
    }

    #[test]
    fn a_description_can_make_all_clients_stay() {
        assert!(moving(&after(Routing::Stay, &refusals()).0, true).is_empty());
    }

    #[test]
    fn without_epochs_clients_follow_the_newer_leader() {
        let (router, status) = after(Routing::Mixed, &refusals());
        assert_eq!(router.destination(4, false), Some(NodeId(2)));
        status.send_modify(|status| status.extend([(NodeId(1), Some(Replica::new(Leader)))]));
        assert_eq!(router.destination(4, false), Some(NodeId(1)));
    }
}
