//! Follower reads: bounded staleness and read-your-writes.

use super::*;

const ALL: [NodeId; 3] = [N1, N2, N3];

impl TestCluster {
    /// Sends a leader's heartbeat and settles the given nodes.
    fn beat_among(&mut self, leader: NodeId, among: &[NodeId]) {
        self.now += self.cores[&leader].settings.heartbeat;
        self.step(leader, Input::Tick);
        self.settle(among);
    }

    fn read_after(&mut self, node: NodeId, id: RequestId, after: EntryId) {
        let query = Query::Get { key: "k".into() };
        self.request(node, id, Request::ReadAfter { query, after });
    }

    fn read_bounded(&mut self, node: NodeId, id: RequestId, max_staleness_ms: u64) {
        let query = Query::Get { key: "k".into() };
        self.request(node, id, Request::ReadBounded { query, max_staleness_ms });
    }

    fn source(&self, id: RequestId) -> Option<Source> {
        match self.replies.get(&id)? {
            Outcome::Done { source, .. } => Some(*source),
            Outcome::Failed(_) | Outcome::Answered(_) => None,
        }
    }

    fn failure(&self, id: RequestId) -> Option<FailureKind> {
        match self.replies.get(&id)? {
            Outcome::Done { .. } | Outcome::Answered(_) => None,
            Outcome::Failed(failure) => Some(failure.kind),
        }
    }
}

#[test]
fn a_follower_delays_a_read_until_it_has_applied_the_named_write() {
    let mut cluster = TestCluster::new(3, &[]);
    cluster.elect(N1, &ALL);
    cluster.put(N1, 1);
    cluster.settle(&ALL);
    let written = cluster.source(1).and_then(|source| source.gtid).expect("it is acknowledged");
    cluster.read_after(N2, 2, written);
    assert!(!cluster.replies.contains_key(&2), "n2 has not heard of the commit");
    cluster.beat_among(N1, &ALL);
    assert_eq!(cluster.value(2).as_deref(), Some("1"));
    assert_eq!(cluster.source(2).map(|source| source.node), Some(N2));
}

/// n1 acknowledges a write alone and is partitioned away; the others commit a different entry at
/// that index.
#[test]
fn every_node_refuses_a_read_that_names_a_lost_write() {
    let mut cluster = TestCluster::new(3, &["replication=async"]);
    cluster.elect(N1, &ALL);
    cluster.settle(&ALL);
    cluster.put(N1, 1);
    cluster.flush(N1);
    let written = cluster.source(1).and_then(|source| source.gtid).expect("n1 acknowledges alone");
    cluster.lose(|from, _| from == N1);
    cluster.elect(N2, &[N2, N3]);
    cluster.put(N2, 2);
    cluster.settle(&[N2, N3]);
    cluster.beat_among(N2, &[N2, N3]);
    cluster.read_after(N2, 3, written);
    cluster.read_after(N3, 4, written);
    cluster.settle(&[N2, N3]);
    for id in [3, 4] {
        assert_eq!(cluster.failure(id), Some(FailureKind::PositionLost), "{id}");
    }
}

#[test]
fn a_follower_serves_bounded_reads_while_it_hears_its_leader_and_forwards_them_otherwise() {
    let mut cluster = TestCluster::new(3, &[]);
    cluster.elect(N1, &ALL);
    for _ in 0..4 {
        cluster.beat_among(N1, &ALL);
    }
    cluster.read_bounded(N2, 1, 200);
    let source = cluster.source(1).expect("n2 answers");
    assert_eq!((source.node, source.lag_entries), (N2, Some(0)));
    assert!(source.lag_ms.is_some_and(|age| age <= 200), "{source:?}");
    cluster.now += Duration::from_millis(250);
    cluster.read_bounded(N2, 2, 200);
    let forward = cluster.wires.back();
    let Some((N2, N1, Message::Forward { timeout_ms, .. })) = forward else {
        panic!("expected a forward, got {forward:?}");
    };
    assert_eq!(*timeout_ms, 1000, "the leader has as long as the client");
}

#[test]
fn heartbeats_from_a_leader_without_a_majority_do_not_make_a_follower_fresh() {
    let all = [N1, N2, N3, NodeId(4), NodeId(5)];
    let mut cluster = TestCluster::new(5, &[]);
    cluster.elect(N1, &all);
    for _ in 0..4 {
        cluster.beat_among(N1, &all);
    }
    cluster.read_bounded(N2, 1, 200);
    assert!(cluster.is_done(1));
    for _ in 0..6 {
        cluster.beat_among(N1, &[N1, N2]);
    }
    assert_eq!(cluster.cores[&N2].leader(), Some(N1), "it hears the leader all the time");
    cluster.read_bounded(N2, 2, 200);
    assert!(!cluster.replies.contains_key(&2), "others may have elected another leader");
}

/// n2 responds to a round and restarts. It then receives the same round again, followed by the
/// leader's reaction to the first response.
#[test]
fn a_round_answered_before_a_restart_does_not_make_a_follower_fresh() {
    let mut cluster = TestCluster::new(3, &[]);
    cluster.elect(N1, &ALL);
    let mut sent = Vec::new();
    for _ in 0..5 {
        cluster.now += cluster.cores[&N1].settings.heartbeat;
        cluster.step(N1, Input::Tick);
        let to_n2 = cluster.wires.iter().find(|(from, to, _)| (*from, *to) == (N1, N2));
        sent.push(to_n2.map(|(_, _, message)| message.clone()).expect("n2 is sent a heartbeat"));
        cluster.settle(&ALL);
    }
    let core = &cluster.cores[&N2];
    let records = core.log.after(0).map(|entry| WalRecord::Entry(entry.clone()));
    let records = records.chain([WalRecord::Hard(core.durable_hard())]);
    let recovered = RecoveredState::replay(Saved::default(), false, records).expect("a log");
    let (peers, settings) = (core.membership.peers().to_vec(), core.settings.clone());
    cluster.now += Duration::from_secs(60);
    cluster.cores.insert(N2, Core::new(N2, Some(peers), settings, recovered, 99, cluster.now));
    for message in sent {
        cluster.step(N2, frame(N1, message));
    }
    assert_eq!(cluster.cores[&N2].committed, 1, "what it was sent can be joined to its log");
    cluster.read_bounded(N2, 1, 10_000);
    assert!(!cluster.replies.contains_key(&1), "the messages are a minute old");
}
