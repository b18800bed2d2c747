//! Disk loss: when a wiped node counts towards quorums and votes again.

use super::*;

const ALL: [NodeId; 3] = [N1, N2, N3];

impl Bench {
    /// Restarts a node with an empty disk.
    fn wipe(&mut self, node: NodeId) {
        let old = &self.cores[&node];
        let (peers, settings) = (old.membership.peers().to_vec(), old.settings.clone());
        let fresh = RecoveredState::default();
        // Every disk of a node gets a different id.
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
        let mut bench = Bench::new(3, &[profile]);
        bench.elect(N1, &ALL);
        bench.put(N1, 1);
        bench.settle(&ALL);
        bench.wipe(N3);
        bench.beat(N1);
        bench.settle(&ALL);
        bench.beat(N1);
        bench.settle(&ALL);
        assert_eq!(bench.cores[&N3].state, bench.cores[&N1].state, "{profile}");
        assert!(bench.counts(N1, N3) && bench.cores[&N3].disk.votes(), "{profile}");
    }
}

/// n1 and n3 hold a write that n2 lacks; n3 is wiped, then n1 goes down.
#[test]
fn a_wiped_node_does_not_elect_a_candidate_that_lacks_its_lost_entries() {
    let mut bench = Bench::new(3, &[]);
    bench.elect(N1, &ALL);
    bench.settle(&ALL);
    bench.put(N1, 1);
    bench.settle(&[N1, N3]);
    assert!(bench.is_done(1));
    bench.wires.clear();
    bench.wipe(N3);
    for _ in 0..5 {
        bench.elect(N2, &[N2, N3]);
        bench.elect(N3, &[N2, N3]);
        assert_eq!(bench.role(N2), RoleName::Candidate, "n3 gives no vote");
        assert_eq!(bench.role(N3), RoleName::Follower, "and does not stand");
    }
    bench.elect(N1, &ALL);
    for _ in 0..3 {
        let leader = ALL.into_iter().find(|node| bench.role(*node) == RoleName::Leader);
        bench.beat(leader.unwrap_or(N1));
        bench.settle(&ALL);
    }
    assert!(ALL.iter().all(|node| bench.cores[node].state == bench.cores[&N1].state));
    assert!(bench.cores[&N3].disk.votes());
}

/// n3 votes for n2 and is wiped before n2 receives the vote, so it forgets that it must reject n1.
#[test]
fn a_wiped_node_counts_only_after_a_majority_without_it_holds_the_mark() {
    let mut bench = Bench::new(3, &[]);
    bench.elect(N1, &ALL);
    bench.settle(&ALL);
    bench.wires.clear();
    bench.wipe(N3);
    bench.put(N1, 1);
    bench.beat(N1);
    bench.settle(&[N1, N3]);
    assert!(bench.cores[&N1].view()["followers"][1]["matched"].as_u64() >= Some(2));
    assert!(!bench.is_done(1) && !bench.counts(N1, N3), "n2 has not confirmed the mark");
    bench.beat(N1);
    bench.settle(&ALL);
    assert!(bench.is_done(1) && bench.counts(N1, N3));
}

#[test]
fn messages_from_the_old_disk_are_ignored_once_the_new_disk_has_responded() {
    let mut bench = Bench::new(3, &[]);
    bench.elect(N1, &ALL);
    bench.settle(&ALL);
    bench.put(N1, 1);
    bench.lose(|_, to| to == N2);
    bench.settle(&[N3]);
    let (from, to, message) = bench.take(N1, N3);
    bench.step(to, frame(from, message));
    bench.flush(N3);
    let late = bench.take(N3, N1);
    bench.flush(N1);
    bench.wipe(N3);
    bench.beat(N1);
    bench.settle(&[N1, N3]);
    let (from, to, message) = late;
    bench.step(to, frame(from, message));
    assert!(!bench.is_done(1), "the disk that confirmed it is gone");
    bench.beat(N1);
    bench.settle(&ALL);
    bench.beat(N1);
    bench.settle(&ALL);
    assert!(bench.is_done(1) && bench.counts(N1, N3));
}

#[test]
fn bootstrapping_a_cluster_needs_all_its_nodes() {
    let mut bench = Bench::new(3, &[]);
    ALL.into_iter().for_each(|node| bench.wipe(node));
    for (among, votes) in [(&ALL[..2], false), (&ALL[..], true)] {
        bench.now += Duration::from_millis(50);
        for node in among {
            bench.step(*node, Input::Tick);
        }
        bench.settle(among);
        bench.wires.clear();
        assert!(among.iter().all(|node| bench.cores[node].disk.votes() == votes), "{among:?}");
    }
    bench.wipe(N2);
    for _ in 0..3 {
        bench.now += Duration::from_millis(50);
        bench.step(N2, Input::Tick);
        bench.settle(&ALL);
    }
    assert!(!bench.cores[&N2].disk.votes(), "the others remember");
}

#[test]
fn an_operator_cannot_promote_a_node_that_has_not_caught_up() {
    let mut bench = Bench::new(3, &[]);
    bench.wipe(N2);
    bench.request(N2, 1, Request::Promote);
    let Some(Outcome::Failed(failure)) = bench.replies.get(&1) else { panic!("it is refused") };
    assert_eq!((failure.kind, failure.definite), (FailureKind::Learner, true));
}
