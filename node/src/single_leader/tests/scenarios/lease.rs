//! Leases: when they start and expire, paused leaders, and lock tokens as epochs.

use super::*;

const TTL: Duration = Duration::from_secs(3);

impl TestCluster {
    /// A node's latest request to the lock service, with its number.
    fn asked(&self, node: NodeId) -> Option<(u64, LockRequest)> {
        self.locks.iter().rev().find(|(asker, ..)| *asker == node).map(|(_, n, ask)| (*n, *ask))
    }

    /// Grants a node's latest lock request.
    fn grant(&mut self, node: NodeId, token: u64) {
        let (number, _) = self.asked(node).expect("it asked");
        self.step(node, Input::Lock { number, response: LockResponse::Held { token } });
    }

    /// Makes a node time out, win the pre-vote, acquire the lock and become leader.
    fn lead_by_lock(&mut self, node: NodeId, token: u64) {
        let all = [N1, N2, N3];
        self.elect(node, &all);
        assert_eq!(self.asked(node).map(|(_, ask)| ask), Some(LockRequest::Acquire));
        self.grant(node, token);
        self.settle(&all);
    }
}

fn cluster(overrides: &[&str]) -> TestCluster {
    TestCluster::new(3, &[&["election=lease", "lock-ttl=3s"], overrides].concat())
}

#[test]
fn the_lock_token_becomes_the_epoch_only_if_it_is_greater() {
    let mut cluster = cluster(&[]);
    cluster.lead_by_lock(N1, 7);
    assert_eq!((cluster.role(N1), cluster.cores[&N1].epoch()), (RoleName::Leader, 7));
    cluster.lead_by_lock(N2, 7);
    assert_eq!(cluster.asked(N2).map(|(_, ask)| ask), Some(LockRequest::Release { token: 7 }));
    assert_ne!(cluster.role(N2), RoleName::Leader);
    cluster.lead_by_lock(N2, 9);
    assert_eq!((cluster.role(N2), cluster.cores[&N2].epoch()), (RoleName::Leader, 9));
}

#[test]
fn a_lease_starts_at_the_request_and_ends_one_margin_early() {
    let mut cluster = cluster(&["lock-margin=500ms"]);
    cluster.elect(N1, &[N1, N2, N3]);
    let asked = cluster.now;
    // The response is slow.
    cluster.now += Duration::from_millis(100);
    cluster.grant(N1, 5);
    cluster.settle(&[N1, N2, N3]);
    assert_eq!(cluster.role(N1), RoleName::Leader);
    // The lock service stops responding while the followers still do.
    let end = asked + TTL - Duration::from_millis(500);
    while cluster.now + Duration::from_millis(50) < end {
        cluster.now += Duration::from_millis(50);
        cluster.step(N1, Input::Tick);
        cluster.settle(&[N1, N2, N3]);
    }
    assert_eq!(cluster.role(N1), RoleName::Leader);
    assert!(matches!(cluster.asked(N1), Some((_, LockRequest::Renew { token: 5 }))));
    cluster.now = end;
    cluster.step(N1, Input::Tick);
    assert_eq!(cluster.role(N1), RoleName::Follower);
    assert!(matches!(cluster.asked(N1), Some((_, LockRequest::Release { token: 5 }))));
}

/// Pauses a leader beyond its lease; the first input afterwards is a read.
fn a_read_at_a_leader_that_overslept(margin: &str) -> TestCluster {
    let mut cluster = cluster(&["reads=leader", margin]);
    cluster.lead_by_lock(N1, 5);
    cluster.put(N1, 1);
    cluster.settle(&[N1, N2, N3]);
    assert!(cluster.is_done(1));
    cluster.now += TTL;
    cluster.read(N1, 2);
    cluster
}

#[test]
fn a_leader_paused_beyond_its_lease_serves_no_requests() {
    let cluster = a_read_at_a_leader_that_overslept("lock-margin=0ms");
    assert!(!cluster.is_done(2));
    assert_eq!(cluster.role(N1), RoleName::Follower);
}

#[test]
fn a_leader_that_ignores_its_lease_serves_until_it_is_deposed() {
    let mut cluster = a_read_at_a_leader_that_overslept("lock-margin=off");
    assert_eq!(cluster.value(2).as_deref(), Some("1"));
    cluster.step(N1, Input::Tick);
    let (number, ask) = cluster.asked(N1).expect("it renews");
    assert_eq!(ask, LockRequest::Renew { token: 5 });
    cluster.step(N1, Input::Lock { number, response: LockResponse::NotHeld });
    assert_eq!(cluster.role(N1), RoleName::Follower);
}

#[test]
fn a_grant_that_is_no_longer_needed_is_released() {
    let mut cluster = cluster(&[]);
    cluster.elect(N1, &[N1, N2, N3]);
    let (number, _) = cluster.asked(N1).expect("it asked");
    cluster.lead_by_lock(N2, 8);
    assert_eq!(cluster.role(N1), RoleName::Follower);
    cluster.step(N1, Input::Lock { number, response: LockResponse::Held { token: 7 } });
    assert_eq!(cluster.asked(N1).map(|(_, ask)| ask), Some(LockRequest::Release { token: 7 }));
    assert_eq!(cluster.role(N1), RoleName::Follower);
}
