//! Chained replication: which path entries take, and how we bypass a failed link.

use super::*;

const N4: NodeId = NodeId(4);
const N5: NodeId = NodeId(5);
const ALL: [NodeId; 3] = [N1, N2, N3];

impl TestCluster {
    /// Sends a leader's heartbeat and settles the given nodes.
    fn pulse(&mut self, leader: NodeId, among: &[NodeId]) {
        self.now += Duration::from_millis(50);
        self.step(leader, Input::Tick);
        self.settle(among);
        self.wires.clear();
    }

    fn upstream(&self, node: NodeId) -> Option<NodeId> {
        self.cores[&node].view()["upstream"].as_str()?.parse().ok()
    }

    fn received(&self, node: NodeId) -> u64 {
        self.cores[&node].log.last_index()
    }

    fn relayed(&self, node: NodeId) -> u64 {
        self.cores[&node].counters.relayed
    }
}

/// n1 leads and replicates to n2, which relays to n3.
fn chain_of_three() -> TestCluster {
    let mut cluster = TestCluster::new(3, &["topology=chain"]);
    cluster.elect(N1, &ALL);
    cluster.pulse(N1, &ALL);
    cluster.pulse(N1, &ALL);
    cluster
}

#[test]
fn entries_follow_the_chain_and_followers_confirm_directly_to_the_leader() {
    let mut cluster = chain_of_three();
    assert_eq!(ALL.map(|node| cluster.upstream(node)), [None, Some(N1), Some(N2)]);
    let followers = cluster.cores[&N1].view()["followers"].clone();
    assert_eq!([0, 1].map(|at| &followers[at]["upstream"]), ["n1", "n2"]);
    cluster.put(N1, 1);
    let sent = |to| cluster.wires.iter().filter(|(_, receiver, _)| *receiver == to).count();
    assert_eq!((sent(N2), sent(N3)), (1, 0), "the leader sends the entry once");
    cluster.settle(&[N1, N2]);
    let (from, to, message) = cluster.take(N2, N3);
    cluster.wires.clear();
    assert!(matches!(message, Message::Relayed { .. }), "{message:?}");
    cluster.step(to, frame(from, message));
    cluster.flush(N3);
    let (_, _, answer) = cluster.take(N3, N1);
    assert!(matches!(answer, Message::Matched { .. }), "{answer:?}");
    assert_eq!((cluster.relayed(N2), cluster.relayed(N3)), (1, 0));
}

#[test]
fn a_dead_parent_is_bypassed() {
    let mut cluster = chain_of_three();
    let survivors = [N1, N3];
    cluster.put(N1, 1);
    cluster.settle(&survivors);
    assert!(!cluster.is_done(1), "n3 is served by n2, which is gone");
    for _ in 0..5 {
        cluster.pulse(N1, &survivors);
    }
    assert!(cluster.is_done(1));
    assert_eq!(cluster.upstream(N3), Some(N1));
    assert_eq!(cluster.received(N3), cluster.received(N1));
}

/// n2 stays reachable, but its messages to n3 are lost.
#[test]
fn a_live_parent_that_relays_nothing_is_bypassed_and_retried_later() {
    let mut cluster = chain_of_three();
    let handed = cluster.relayed(N2);
    cluster.put(N1, 1);
    for _ in 0..5 {
        cluster.settle(&[N1, N2]);
        cluster.lose(|from, to| (from, to) == (N2, N3));
        cluster.pulse(N1, &ALL);
    }
    assert!(cluster.relayed(N2) > handed, "n2 has tried");
    assert_eq!(cluster.received(N3), cluster.received(N1));
    assert_eq!(cluster.upstream(N3), Some(N1));
    for _ in 0..25 {
        cluster.pulse(N1, &ALL);
    }
    assert_eq!(cluster.upstream(N3), Some(N2));
}

/// n2 is dead, so n3 heads the chain. Its messages to n4 are lost, and a commit needs n4 or n5.
#[test]
fn a_parent_that_relays_nothing_is_bypassed_behind_a_dead_follower() {
    let mut cluster = TestCluster::new(5, &["topology=chain"]);
    let survivors = [N1, N3, N4, N5];
    cluster.elect(N1, &survivors);
    for _ in 0..5 {
        cluster.pulse(N1, &survivors);
    }
    assert_eq!([N3, N4, N5].map(|node| cluster.upstream(node)), [Some(N1), Some(N3), Some(N4)]);

    cluster.put(N1, 1);
    for _ in 0..5 {
        cluster.settle(&[N1, N3]);
        cluster.lose(|from, to| (from, to) == (N3, N4));
        cluster.pulse(N1, &survivors);
    }

    assert!(cluster.is_done(1));
    assert_eq!([N4, N5].map(|node| cluster.upstream(node)), [Some(N1), Some(N3)]);
}

#[test]
fn a_new_leader_builds_a_new_chain() {
    let mut cluster = chain_of_three();
    cluster.elect(N2, &ALL);
    assert_eq!(cluster.role(N2), RoleName::Leader);
    assert_eq!(cluster.upstream(N1), Some(N2), "until it is told its place");
    cluster.pulse(N2, &ALL);
    cluster.pulse(N2, &ALL);
    assert_eq!(ALL.map(|node| cluster.upstream(node)), [Some(N3), None, Some(N2)]);
    cluster.put(N2, 1);
    cluster.settle(&ALL);
    assert!(cluster.is_done(1));
    assert!(cluster.relayed(N3) > 0);
}

/// A relayed message never establishes a leader, and entries only move forwards along the chain.
#[test]
fn relayed_entries_are_accepted_only_from_predecessors_and_for_the_current_leader() {
    let mut cluster = chain_of_three();
    let prev = cluster.cores[&N3].log.last();
    let own = prev.leader_id;
    let later = LeaderId { epoch: own.epoch + 1, ..own };
    for (from, to, leader_id) in [(N2, N3, later), (N3, N2, own)] {
        let id = EntryId { leader_id, index: prev.index + 1 };
        let change = SharedBytes::new(&Command::Noop.into());
        let entries = vec![Entry { id, written: WallTime::default(), change }];
        let message = Message::Relayed { leader_id, prev, entries, committed: id.index };
        cluster.step(to, frame(from, message));
        assert_eq!(cluster.received(to), prev.index);
        assert_eq!(cluster.cores[&to].hard.leader_id(), own);
    }
}
