//! Disk loss: when a wiped node counts towards quorums and votes again.

use super::*;

const ALL: [NodeId; 3] = [N1, N2, N3];

impl TestCluster {
    /// Restarts a node with an empty disk.
    fn wipe(&mut self, node: NodeId) {
        let old = &self.cores[&node];
        let (peers, settings) = (old.membership.peers().to_vec(), old.settings.clone());
        let fresh = RecoveredState::default();
        // Each new disk gets a different ID.
        let seed = 1000 * (1 + self.now.as_millis() as u64) + u64::from(node.0);
        self.cores.insert(node, Core::new(node, Some(peers), settings, fresh, seed, self.now));
        self.unflushed.retain(|(owner, _)| *owner != node);
        self.unsaved.retain(|(owner, _)| *owner != node);
        self.wires.retain(|(_, to, _)| *to != node);
    }

    fn beat(&mut self, leader: NodeId) {
        self.now += Duration::from_millis(50);
        self.step(leader, Input::Tick);
    }

    fn counts(&self, leader: NodeId, node: NodeId) -> bool {
        let followers = self.cores[&leader].view()["followers"].clone();
        followers
            .as_array()
            .unwrap()
            .iter()
            .any(|one| one["node"] == node.to_string() && one["voter"] == true)
    }
}

#[test]
fn the_same_leader_resends_the_whole_log_to_a_wiped_follower() {
    for profile in ["replication=quorum", "replication=sync", "replication=semi-sync"] {
        let mut cluster = TestCluster::new(3, &[profile]);
        cluster.elect(N1, &ALL);
        cluster.put(N1, 1);
        cluster.settle(&ALL);
        cluster.wipe(N3);
        cluster.beat(N1);
        cluster.settle(&ALL);
        cluster.beat(N1);
        cluster.settle(&ALL);
        assert_eq!(cluster.cores[&N3].state, cluster.cores[&N1].state, "{profile}");
        assert!(cluster.counts(N1, N3) && cluster.cores[&N3].disk.votes(), "{profile}");
    }
}

/// n1 and n3 hold a write that n2 lacks; n3 is wiped, then n1 goes down.
#[test]
fn a_wiped_node_does_not_elect_a_candidate_that_lacks_its_lost_entries() {
    let mut cluster = TestCluster::new(3, &[]);
    cluster.elect(N1, &ALL);
    cluster.settle(&ALL);
    cluster.put(N1, 1);
    cluster.settle(&[N1, N3]);
    assert!(cluster.is_done(1));
    cluster.wires.clear();
    cluster.wipe(N3);
    for _ in 0..5 {
        cluster.elect(N2, &[N2, N3]);
        cluster.elect(N3, &[N2, N3]);
        assert_eq!(cluster.role(N2), RoleName::Candidate, "n3 gives no vote");
        assert_eq!(cluster.role(N3), RoleName::Follower, "and does not stand");
    }
    cluster.elect(N1, &ALL);
    for _ in 0..3 {
        let leader = ALL.into_iter().find(|node| cluster.role(*node) == RoleName::Leader);
        cluster.beat(leader.unwrap_or(N1));
        cluster.settle(&ALL);
    }
    assert!(ALL.iter().all(|node| cluster.cores[node].state == cluster.cores[&N1].state));
    assert!(cluster.cores[&N3].disk.votes());
}

/// n3 votes for n2 and is wiped before n2 receives the vote, so it forgets that it must reject n1.
#[test]
fn a_wiped_node_counts_only_after_a_majority_without_it_holds_the_mark() {
    let mut cluster = TestCluster::new(3, &[]);
    cluster.elect(N1, &ALL);
    cluster.settle(&ALL);
    cluster.wires.clear();
    cluster.wipe(N3);
    cluster.put(N1, 1);
    cluster.beat(N1);
    cluster.settle(&[N1, N3]);
    assert!(cluster.cores[&N1].view()["followers"][1]["matched"].as_u64() >= Some(2));
    assert!(!cluster.is_done(1) && !cluster.counts(N1, N3), "n2 has not confirmed the mark");
    cluster.beat(N1);
    cluster.settle(&ALL);
    assert!(cluster.is_done(1) && cluster.counts(N1, N3));
}

#[test]
fn messages_from_the_old_disk_are_ignored_once_the_new_disk_has_responded() {
    let mut cluster = TestCluster::new(3, &[]);
    cluster.elect(N1, &ALL);
    cluster.settle(&ALL);
    cluster.put(N1, 1);
    cluster.lose(|_, to| to == N2);
    cluster.settle(&[N3]);
    let (from, to, message) = cluster.take(N1, N3);
    cluster.step(to, frame(from, message));
    cluster.flush(N3);
    let late = cluster.take(N3, N1);
    cluster.flush(N1);
    cluster.wipe(N3);
    cluster.beat(N1);
    cluster.settle(&[N1, N3]);
    let (from, to, message) = late;
    cluster.step(to, frame(from, message));
    assert!(!cluster.is_done(1), "the disk that confirmed it is gone");
    cluster.beat(N1);
    cluster.settle(&ALL);
    cluster.beat(N1);
    cluster.settle(&ALL);
    assert!(cluster.is_done(1) && cluster.counts(N1, N3));
}

#[test]
fn bootstrapping_a_cluster_needs_all_its_nodes() {
    let mut cluster = TestCluster::new(3, &[]);
    ALL.into_iter().for_each(|node| cluster.wipe(node));
    for (among, votes) in [(&ALL[..2], false), (&ALL[..], true)] {
        cluster.now += Duration::from_millis(50);
        for node in among {
            cluster.step(*node, Input::Tick);
        }
        cluster.settle(among);
        cluster.wires.clear();
        assert!(among.iter().all(|node| cluster.cores[node].disk.votes() == votes), "{among:?}");
    }
    cluster.wipe(N2);
    for _ in 0..3 {
        cluster.now += Duration::from_millis(50);
        cluster.step(N2, Input::Tick);
        cluster.settle(&ALL);
    }
    assert!(!cluster.cores[&N2].disk.votes(), "the others remember");
}

#[test]
fn an_operator_cannot_promote_a_node_that_has_not_caught_up() {
    let mut cluster = TestCluster::new(3, &[]);
    cluster.wipe(N2);
    cluster.request(N2, 1, Request::Promote);
    let Some(Outcome::Failed(failure)) = cluster.replies.get(&1) else { panic!("it is refused") };
    assert_eq!((failure.kind, failure.definite), (FailureKind::Learner, true));
}
