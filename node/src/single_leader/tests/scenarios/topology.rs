//! Chained replication: the path of entries, and bypassing a failed link.

use super::*;

const ALL: [NodeId; 3] = [N1, N2, N3];

impl Bench {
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
fn chain_of_three() -> Bench {
    let mut bench = Bench::new(3, &["topology=chain"]);
    bench.elect(N1, &ALL);
    bench.pulse(N1, &ALL);
    bench.pulse(N1, &ALL);
    bench
}

#[test]
fn entries_follow_the_chain_and_followers_confirm_directly_to_the_leader() {
    let mut bench = chain_of_three();
    assert_eq!(ALL.map(|node| bench.upstream(node)), [None, Some(N1), Some(N2)]);
    let followers = bench.cores[&N1].view()["followers"].clone();
    assert_eq!([0, 1].map(|at| &followers[at]["upstream"]), ["n1", "n2"]);
    bench.put(N1, 1);
    let sent = |to| bench.wires.iter().filter(|(_, receiver, _)| *receiver == to).count();
    assert_eq!((sent(N2), sent(N3)), (1, 0), "the leader sends the entry once");
    bench.settle(&[N1, N2]);
    let (from, to, message) = bench.take(N2, N3);
    bench.wires.clear();
    assert!(matches!(message, Message::Relayed { .. }), "{message:?}");
    bench.step(to, frame(from, message));
    bench.flush(N3);
    let (_, _, answer) = bench.take(N3, N1);
    assert!(matches!(answer, Message::Matched { .. }), "{answer:?}");
    assert_eq!((bench.relayed(N2), bench.relayed(N3)), (1, 0));
}

#[test]
fn a_dead_parent_is_bypassed() {
    let mut bench = chain_of_three();
    let survivors = [N1, N3];
    bench.put(N1, 1);
    bench.settle(&survivors);
    assert!(!bench.is_done(1), "n3 is served by n2, which is gone");
    for _ in 0..5 {
        bench.pulse(N1, &survivors);
    }
    assert!(bench.is_done(1));
    assert_eq!(bench.upstream(N3), Some(N1));
    assert_eq!(bench.received(N3), bench.received(N1));
}

/// n2 stays reachable, but its messages to n3 are lost.
#[test]
fn a_live_parent_that_relays_nothing_is_bypassed_and_retried_later() {
    let mut bench = chain_of_three();
    let handed = bench.relayed(N2);
    bench.put(N1, 1);
    for _ in 0..5 {
        bench.settle(&[N1, N2]);
        bench.lose(|from, to| (from, to) == (N2, N3));
        bench.pulse(N1, &ALL);
    }
    assert!(bench.relayed(N2) > handed, "n2 has tried");
    assert_eq!(bench.received(N3), bench.received(N1));
    assert_eq!(bench.upstream(N3), Some(N1));
    for _ in 0..25 {
        bench.pulse(N1, &ALL);
    }
    assert_eq!(bench.upstream(N3), Some(N2));
}

#[test]
fn a_new_leader_builds_a_new_chain() {
    let mut bench = chain_of_three();
    bench.elect(N2, &ALL);
    assert_eq!(bench.role(N2), RoleName::Leader);
    assert_eq!(bench.upstream(N1), Some(N2), "until it is told its place");
    bench.pulse(N2, &ALL);
    bench.pulse(N2, &ALL);
    assert_eq!(ALL.map(|node| bench.upstream(node)), [Some(N3), None, Some(N2)]);
    bench.put(N2, 1);
    bench.settle(&ALL);
    assert!(bench.is_done(1));
    assert!(bench.relayed(N3) > 0);
}

/// A relayed message never establishes a leader, and entries only move forwards along the chain.
#[test]
fn relayed_entries_are_accepted_only_from_predecessors_and_for_the_current_leader() {
    let mut bench = chain_of_three();
    let prev = bench.cores[&N3].log.last();
    let own = prev.leader_id;
    let later = LeaderId { epoch: own.epoch + 1, ..own };
    for (from, to, leader_id) in [(N2, N3, later), (N3, N2, own)] {
        let id = EntryId { leader_id, index: prev.index + 1 };
        let change = Encoded::new(&Command::Noop.into());
        let entries = vec![Entry { id, written: WallTime::default(), change }];
        let message = Message::Relayed { leader_id, prev, entries, committed: id.index };
        bench.step(to, frame(from, message));
        assert_eq!(bench.received(to), prev.index);
        assert_eq!(bench.cores[&to].hard.leader_id(), own);
    }
}
