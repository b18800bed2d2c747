//! Delayed apply: when a follower applies entries, and what a new leader does with unapplied ones.

use super::*;

const ALL: [NodeId; 3] = [N1, N2, N3];

impl TestCluster {
    fn clock(&mut self, node: NodeId, millis: u64) {
        self.step(node, Input::Clock(WallTime(1_000_000_000 + 1000 * millis)));
    }

    fn let_pass(&mut self, span: Duration) {
        self.now += span;
        let millis = self.now.as_millis() as u64;
        ALL.into_iter().for_each(|node| self.clock(node, millis));
        self.step(N1, Input::Tick);
        self.settle(&ALL);
        ALL.into_iter().for_each(|node| self.step(node, Input::Tick));
    }

    fn positions(&self, node: NodeId) -> (u64, u64) {
        (self.cores[&node].committed, self.cores[&node].state.applied())
    }
}

/// n1 has committed a write that its followers know to be committed but have not applied.
fn followers_that_have_not_applied(overrides: &[&str]) -> TestCluster {
    let delay = ["apply-delay=200ms"];
    let mut cluster = TestCluster::new(3, &[&delay[..], overrides].concat());
    cluster.elect(N1, &ALL);
    cluster.let_pass(Duration::from_millis(50));
    cluster.put(N1, 1);
    cluster.settle(&ALL);
    cluster.let_pass(Duration::from_millis(50));
    cluster
}

#[test]
fn a_delayed_follower_applies_received_entries_only_after_the_delay() {
    let mut cluster = followers_that_have_not_applied(&[]);
    let (committed, applied) = cluster.positions(N2);
    assert!(cluster.is_done(1) && cluster.positions(N1) == (committed, committed));
    assert!(applied < committed, "{applied} of {committed}");
    let lag = Duration::from_millis(cluster.cores[&N2].view()["lag_ms"].as_u64().unwrap());
    assert!(lag > Duration::ZERO && lag < Duration::from_millis(200), "{lag:?}");
    for _ in 0..4 {
        cluster.let_pass(Duration::from_millis(50));
    }
    assert_eq!(cluster.positions(N2), (committed, committed));
    assert_eq!(cluster.cores[&N2].view()["lag_ms"], 0);
}

#[test]
fn the_lag_of_a_silent_follower_is_measured_by_its_missing_entries() {
    let mut cluster = TestCluster::new(3, &[]);
    cluster.elect(N1, &ALL);
    cluster.let_pass(Duration::from_millis(50));
    cluster.put(N1, 1);
    cluster.settle(&[N1, N2]);
    cluster.now += Duration::from_millis(40);
    let millis = cluster.now.as_millis() as u64;
    cluster.clock(N1, millis);
    let followers = cluster.cores[&N1].view()["followers"].clone();
    assert_eq!([0, 1].map(|at| &followers[at]["lag_entries"]), [0, 1]);
    assert_eq!([0, 1].map(|at| &followers[at]["lag_ms"]), [0, 40]);
}

#[test]
fn promote_by_decides_whether_a_new_leader_applies_or_drops_unapplied_entries() {
    for (promote_by, seen) in [("promote-by=received", Some("1")), ("promote-by=applied", None)] {
        let mut cluster = followers_that_have_not_applied(&["apply-delay=10s", promote_by]);
        assert!(cluster.is_done(1));
        cluster.wires.clear();
        cluster.elect(N2, &[N2, N3]);
        assert_eq!(cluster.role(N2), RoleName::Leader);
        cluster.read(N2, 2);
        cluster.settle(&[N2, N3]);
        assert!(cluster.is_done(2));
        assert_eq!(cluster.value(2).as_deref(), seen, "{promote_by}");
    }
}
