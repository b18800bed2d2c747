//! Leader election by Paxos: what constrains a proposer, and what must survive a crash.

use super::*;

const ALL: [NodeId; 3] = [N1, N2, N3];

impl Bench {
    /// Makes a node time out and win one pre-vote, leaving its `Prepare` messages in flight.
    fn prepares(&mut self, node: NodeId, content: NodeId) {
        self.now += self.cores[&node].settings.election_timeout_max();
        self.cores.get_mut(&node).expect("it exists").timer.deadline = self.now;
        self.step(node, Input::Tick);
        let asked = self.take(node, content);
        self.lose(|_, _| true);
        self.wires.push_back(asked);
        self.pass(node, content);
        self.pass(content, node);
    }

    fn pass(&mut self, from: NodeId, to: NodeId) {
        let (_, _, message) = self.take(from, to);
        self.step(to, frame(from, message));
        self.flush(to);
    }

    /// Restarts a node from its disk.
    fn restart(&mut self, node: NodeId) {
        let core = &self.cores[&node];
        let hard = core.durable_hard();
        let recovered =
            RecoveredState { hard, log: core.log.clone(), ..RecoveredState::bootstrapped() };
        let (peers, settings) = (core.membership.peers().to_vec(), core.settings.clone());
        let core = Core::new(node, Some(peers), settings, recovered, node.0.into(), self.now);
        self.cores.insert(node, core);
        self.unflushed.retain(|(owner, _)| *owner != node);
    }
}

/// n2 accepts n1 as the leader of an epoch, but n1 never learns that. Then n3 proposes to n2 in the
/// same epoch.
fn a_value_is_chosen_and_its_proposer_does_not_know(overrides: &[&str], crash: bool) -> Bench {
    let mut bench = Bench::new(3, &[&["election=paxos"], overrides].concat());
    bench.prepares(N1, N2);
    bench.pass(N1, N2);
    bench.pass(N2, N1);
    bench.pass(N1, N2);
    assert!(bench.wires.iter().any(|(_, _, m)| matches!(m, Message::Accepted { .. })));
    bench.lose(|_, _| true);
    if crash {
        bench.restart(N2);
    }
    bench.prepares(N3, N2);
    bench.settle(&[N2, N3]);
    bench
}

#[test]
fn a_proposer_adopts_a_value_that_may_have_been_chosen() {
    let mut bench = a_value_is_chosen_and_its_proposer_does_not_know(&[], false);
    let epoch = bench.cores[&N3].hard.epoch();
    assert_eq!(bench.cores[&N3].leader(), Some(N1), "n3 has learned whom a majority accepted");
    bench.settle(&ALL);
    assert_eq!(bench.role(N1), RoleName::Leader, "and has told it");
    assert_eq!(bench.cores[&N1].epoch(), epoch, "in the epoch that it did not know it had won");
    bench.put(N1, 1);
    bench.settle(&ALL);
    assert!(bench.is_done(1));
}

#[test]
fn an_epoch_can_have_two_leaders_after_a_crash_only_without_durable_votes() {
    let bench = a_value_is_chosen_and_its_proposer_does_not_know(&[], true);
    assert_eq!(bench.cores[&N3].leader(), Some(N1));
    // Without durable votes, n2 forgets that it accepted n1 and accepts n3 in the same epoch.
    let bench = a_value_is_chosen_and_its_proposer_does_not_know(&["durable-vote=off"], true);
    assert_eq!(bench.role(N3), RoleName::Leader);
    let (first, second) = (bench.cores[&N1].hard.epoch(), bench.cores[&N3].epoch());
    assert_eq!(first, second, "n1 needs only the lost answer to lead in it too");
}

#[test]
fn promises_and_acceptances_are_sent_only_after_they_are_durable() {
    let mut bench = Bench::new(3, &["election=paxos"]);
    let ballot = Ballot { number: 1, proposer: N1 };
    let messages = [
        Message::Prepare { epoch: 7, ballot, configuration: EntryId::ORIGIN },
        Message::Accept { epoch: 7, ballot, leader: N1 },
    ];
    for message in messages {
        bench.step(N2, frame(N1, message));
        assert!(bench.wires.is_empty(), "the answer waits for the disk");
        bench.flush(N2);
        assert_eq!(bench.wires.drain(..).count(), 1);
    }
}

/// n1 and n2 commit a write while n3 is unreachable. Then n1 goes down and n3 proposes to n2.
fn a_proposer_whose_log_lacks_an_acknowledged_write(completeness: &str) -> Bench {
    let mut bench = Bench::new(3, &["election=paxos", completeness]);
    bench.elect(N1, &ALL);
    bench.put(N1, 1);
    bench.settle(&ALL);
    bench.put(N1, 2);
    bench.settle(&[N1, N2]);
    assert!(bench.is_done(2));
    bench.lose(|_, _| true);
    bench.prepares(N3, N2);
    bench.settle(&[N2, N3]);
    let leader = if bench.role(N2) == RoleName::Leader { N2 } else { N3 };
    bench.read(leader, 3);
    bench.settle(&[N2, N3]);
    bench
}

#[test]
fn a_proposer_with_a_short_log_proposes_the_most_up_to_date_node() {
    let bench = a_proposer_whose_log_lacks_an_acknowledged_write("completeness=on");
    assert_eq!(bench.role(N2), RoleName::Leader);
    assert_eq!(bench.value(3).as_deref(), Some("2"));
}

#[test]
fn without_completeness_a_proposer_with_a_short_log_proposes_itself() {
    let bench = a_proposer_whose_log_lacks_an_acknowledged_write("completeness=off");
    assert_eq!(bench.role(N3), RoleName::Leader);
    assert_eq!(bench.value(3).as_deref(), Some("1"), "the acknowledged 2 is gone");
}

#[test]
fn a_preempted_proposer_retries_with_a_higher_ballot_in_the_same_epoch() {
    let mut bench = Bench::new(3, &["election=paxos"]);
    bench.prepares(N3, N2);
    bench.pass(N3, N2);
    bench.lose(|_, _| true);
    let epoch = bench.cores[&N3].hard.epoch();
    bench.prepares(N1, N2);
    bench.pass(N1, N2);
    bench.pass(N2, N1);
    assert_eq!(bench.role(N1), RoleName::Follower, "n3's ballot of the same number is later");
    bench.prepares(N1, N2);
    bench.settle(&[N1, N2]);
    assert_eq!((bench.role(N1), bench.cores[&N1].epoch()), (RoleName::Leader, epoch));
}

#[test]
fn a_chosen_node_with_an_incomplete_log_moves_on_to_the_first_undecided_epoch() {
    let mut bench = Bench::new(3, &["election=paxos"]);
    bench.elect(N3, &ALL);
    bench.elect(N2, &[N1, N2]);
    assert_eq!(bench.role(N2), RoleName::Leader);
    bench.lose(|_, _| true);
    bench.restart(N3);
    let settled = bench.cores[&N2].epoch();
    assert!(bench.cores[&N3].hard.leader_id().epoch < settled, "n3 has missed it");
    bench.request(N3, 1, Request::Promote);
    for _ in 0..3 {
        bench.settle(&[N2, N3]);
        bench.now += Duration::from_millis(1);
        bench.step(N3, Input::Tick);
    }
    let led = bench.cores[&N3].epoch();
    assert!(led > settled && [N2, N3].iter().any(|node| bench.role(*node) == RoleName::Leader));
}

#[test]
fn a_node_never_leads_the_same_epoch_again_after_a_crash() {
    let mut bench = Bench::new(3, &["election=paxos"]);
    bench.elect(N1, &ALL);
    let leader_id = bench.cores[&N1].hard.leader_id();
    assert_eq!(leader_id.node, N1);
    bench.restart(N1);
    bench.step(N1, frame(N2, Message::Chosen { leader_id }));
    bench.flush(N1);
    assert_eq!(bench.role(N1), RoleName::Follower);
}
