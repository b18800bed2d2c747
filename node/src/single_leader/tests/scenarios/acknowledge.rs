//! Acknowledgement policies: which followers must confirm a write, timeouts, and when writes become
//! visible.

use super::*;

/// The durability reported in the reply to a write.
fn acknowledgement(cluster: &TestCluster, id: RequestId) -> Option<Acknowledgement> {
    match cluster.replies.get(&id)? {
        Outcome::Done { source, .. } => source.acknowledgement,
        Outcome::Failed(_) | Outcome::Answered(_) => None,
    }
}

/// Ticks n1 for some heartbeats without delivering any message to it.
fn stay_awake(cluster: &mut TestCluster, heartbeats: u32) {
    for _ in 0..heartbeats {
        cluster.now += cluster.cores[&N1].settings.heartbeat;
        cluster.step(N1, Input::Tick);
    }
}

#[test]
fn a_semi_synchronous_leader_reports_its_fallback_and_resumes_waiting_after_catch_up() {
    let mut cluster = TestCluster::new(3, &["replication=semi-sync", "fallback=after 200ms"]);
    let all = [N1, N2, N3];
    cluster.elect(N1, &all);
    cluster.put(N1, 1);
    cluster.settle(&all);
    assert_eq!(acknowledgement(&cluster, 1), Some(Acknowledgement::SemiSync));

    cluster.put(N1, 2);
    cluster.settle(&[N1]);
    assert!(!cluster.is_done(2), "no follower has confirmed");
    stay_awake(&mut cluster, 3);
    assert!(!cluster.is_done(2), "150 of 200 ms have passed");
    stay_awake(&mut cluster, 1);
    assert_eq!(acknowledgement(&cluster, 2), Some(Acknowledgement::AsyncFallback));
    cluster.put(N1, 3);
    cluster.settle(&[N1]);
    assert_eq!(acknowledgement(&cluster, 3), Some(Acknowledgement::AsyncFallback), "at once");

    cluster.settle(&all);
    cluster.put(N1, 4);
    cluster.settle(&[N1]);
    assert!(!cluster.is_done(4), "the others have caught up, so it waits again");
    cluster.settle(&all);
    assert_eq!(acknowledgement(&cluster, 4), Some(Acknowledgement::SemiSync));
}

#[test]
fn a_paused_semi_synchronous_leader_reads_pending_confirmations_before_falling_back() {
    let mut cluster = TestCluster::new(3, &["replication=semi-sync", "fallback=after 200ms"]);
    let all = [N1, N2, N3];
    cluster.elect(N1, &all);
    cluster.settle(&all);
    cluster.put(N1, 1);
    let (from, to, message) = cluster.take(N1, N2);
    cluster.step(to, frame(from, message));
    cluster.flush(N2);
    // Both followers have the entry, but n1 is paused before their confirmations arrive.
    cluster.now += Duration::from_secs(10);
    cluster.step(N1, Input::Tick);
    cluster.flush(N1);
    assert!(!cluster.is_done(1), "n2 has confirmed and was not heard");
    cluster.settle(&all);
    assert_eq!(acknowledgement(&cluster, 1), Some(Acknowledgement::SemiSync));
}

#[test]
fn a_repeatedly_paused_semi_synchronous_leader_still_times_out() {
    let mut cluster = TestCluster::new(3, &["replication=semi-sync", "fallback=after 200ms"]);
    let all = [N1, N2, N3];
    cluster.elect(N1, &all);
    cluster.settle(&all);
    cluster.put(N1, 1);
    cluster.settle(&[N1]);
    let slept = (1..20).find(|_| {
        cluster.now += Duration::from_secs(10);
        cluster.step(N1, Input::Tick);
        cluster.wires.clear();
        cluster.is_done(1)
    });
    // Each time, the leader runs for one 50 ms heartbeat interval.
    assert_eq!(slept, Some(4));
    assert_eq!(acknowledgement(&cluster, 1), Some(Acknowledgement::AsyncFallback));
}

#[test]
fn synchronous_replication_waits_for_exactly_the_required_standbys() {
    for (standbys, done) in [("standbys=all", false), ("standbys=n1,n2", true)] {
        let mut cluster = TestCluster::new(3, &["replication=sync", standbys]);
        cluster.elect(N1, &[N1, N2, N3]);
        cluster.settle(&[N1, N2, N3]);
        cluster.put(N1, 1);
        cluster.settle(&[N1, N2]);
        assert_eq!(cluster.is_done(1), done, "{standbys} while n3 is silent");
        cluster.settle(&[N1, N2, N3]);
        assert_eq!(acknowledgement(&cluster, 1), Some(Acknowledgement::Sync));
    }
}

#[test]
fn lagging_followers_leave_the_in_sync_set_down_to_its_minimum_size() {
    let all = [N1, N2, N3];
    let mut cluster = TestCluster::new(3, &["replication=isr", "replica-lag=100ms"]);
    cluster.elect(N1, &all);
    cluster.put(N1, 1);
    cluster.settle(&all);
    cluster.put(N1, 2);
    cluster.settle(&[N1, N2]);
    assert!(!cluster.is_done(2), "n3 is in the set and silent");
    for _ in 0..4 {
        cluster.now += Duration::from_millis(50);
        cluster.step(N1, Input::Tick);
        cluster.settle(&[N1, N2]);
    }
    assert!(cluster.is_done(2), "n3 fell out of the set");
    for _ in 0..4 {
        cluster.now += Duration::from_millis(50);
        cluster.step(N1, Input::Tick);
        cluster.settle(&[N1]);
    }
    cluster.put(N1, 3);
    let Some(Outcome::Failed(failure)) = cluster.replies.get(&3) else { panic!("it is refused") };
    assert_eq!((failure.kind, failure.definite), (FailureKind::NotEnoughReplicas, true));
    cluster.settle(&all);
    cluster.put(N1, 4);
    cluster.settle(&all);
    assert_eq!(acknowledgement(&cluster, 4), Some(Acknowledgement::Isr));
}

#[test]
fn after_commit_makes_a_write_visible_before_it_is_acknowledged() {
    for (wait_point, seen) in [("after-commit", Some("1")), ("after-sync", None)] {
        let wait_point = format!("wait-point={wait_point}");
        let overrides = ["replication=semi-sync", "fallback=never", "reads=leader", &wait_point];
        let mut cluster = TestCluster::new(3, &overrides);
        cluster.elect(N1, &[N1, N2, N3]);
        cluster.settle(&[N1, N2, N3]);
        cluster.put(N1, 1);
        cluster.settle(&[N1]);
        cluster.read(N1, 2);
        assert_eq!(cluster.value(2).as_deref(), seen, "{wait_point}");
        assert!(!cluster.is_done(1));
    }
}

#[test]
fn with_level_applied_an_acknowledged_write_is_visible_to_local_reads() {
    let mut cluster = TestCluster::new(3, &["replication=sync", "level=applied"]);
    cluster.elect(N1, &[N1, N2, N3]);
    cluster.settle(&[N1, N2, N3]);
    cluster.put(N1, 1);
    cluster.settle(&[N1, N2, N3]);
    assert!(cluster.is_done(1), "without waiting for a heartbeat");
    for (node, id) in [(N2, 2), (N3, 3)] {
        cluster.request(node, id, Request::ReadLocal(Query::Get { key: "k".into() }));
        assert_eq!(cluster.value(id).as_deref(), Some("1"));
    }
}

#[test]
fn with_level_applied_followers_rejoin_an_in_sync_set_that_is_too_small_to_commit() {
    let all = [N1, N2, N3];
    let mut cluster =
        TestCluster::new(3, &["replication=isr", "level=applied", "replica-lag=100ms"]);
    cluster.elect(N1, &all);
    cluster.put(N1, 1);
    cluster.flush(N1);
    let beat = |cluster: &mut TestCluster| {
        cluster.now += Duration::from_millis(50);
        cluster.step(N1, Input::Tick);
    };
    (0..4).for_each(|_| beat(&mut cluster));
    cluster.put(N1, 2);
    assert!(matches!(cluster.replies[&2], Outcome::Failed(_)), "the set is too small");
    for _ in 0..6 {
        cluster.settle(&all);
        beat(&mut cluster);
    }
    assert!(cluster.is_done(1));
}
