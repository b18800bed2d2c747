//! Leader election by Paxos: what constrains a proposer, and what must survive a crash.

use super::*;

const ALL: [NodeId; 3] = [N1, N2, N3];

impl TestCluster {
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

/// n2 accepts n1 as an epoch's leader, but n1 never learns that. Then n3 proposes to n2 in the same
/// epoch.
fn a_value_is_chosen_and_its_proposer_does_not_know(
    overrides: &[&str],
    crash: bool,
) -> TestCluster {
    let mut cluster = TestCluster::new(3, &[&["election=paxos"], overrides].concat());
    cluster.prepares(N1, N2);
    cluster.pass(N1, N2);
    cluster.pass(N2, N1);
    cluster.pass(N1, N2);
    assert!(cluster.wires.iter().any(|(_, _, m)| matches!(m, Message::Accepted { .. })));
    cluster.lose(|_, _| true);
    if crash {
        cluster.restart(N2);
    }
    cluster.prepares(N3, N2);
    cluster.settle(&[N2, N3]);
    cluster
}

#[test]
fn a_proposer_adopts_a_value_that_may_have_been_chosen() {
    let mut cluster = a_value_is_chosen_and_its_proposer_does_not_know(&[], false);
    let epoch = cluster.cores[&N3].hard.epoch();
    assert_eq!(cluster.cores[&N3].leader(), Some(N1), "n3 has learned whom a majority accepted");
    cluster.settle(&ALL);
    assert_eq!(cluster.role(N1), RoleName::Leader, "and has told it");
    assert_eq!(cluster.cores[&N1].epoch(), epoch, "in the epoch that it did not know it had won");
    cluster.put(N1, 1);
    cluster.settle(&ALL);
    assert!(cluster.is_done(1));
}

#[test]
fn an_epoch_can_have_two_leaders_after_a_crash_only_without_durable_votes() {
    let cluster = a_value_is_chosen_and_its_proposer_does_not_know(&[], true);
    assert_eq!(cluster.cores[&N3].leader(), Some(N1));
    // Without durable votes, n2 forgets that it accepted n1 and accepts n3 in the same epoch.
    let cluster = a_value_is_chosen_and_its_proposer_does_not_know(&["durable-vote=off"], true);
    assert_eq!(cluster.role(N3), RoleName::Leader);
    let (first, second) = (cluster.cores[&N1].hard.epoch(), cluster.cores[&N3].epoch());
    assert_eq!(first, second, "n1 needs only the lost answer to lead in it too");
}

#[test]
fn promises_and_acceptances_are_sent_only_after_they_are_durable() {
    let mut cluster = TestCluster::new(3, &["election=paxos"]);
    let ballot = Ballot { number: 1, proposer: N1 };
    let messages = [
        Message::Prepare { epoch: 7, ballot, configuration: EntryId::ORIGIN },
        Message::Accept { epoch: 7, ballot, leader: N1 },
    ];
    for message in messages {
        cluster.step(N2, frame(N1, message));
        assert!(cluster.wires.is_empty(), "the answer waits for the disk");
        cluster.flush(N2);
        assert_eq!(cluster.wires.drain(..).count(), 1);
    }
}

/// n1 and n2 commit a write while n3 is unreachable. Then n1 goes down and n3 proposes to n2.
fn a_proposer_whose_log_lacks_an_acknowledged_write(completeness: &str) -> TestCluster {
    let mut cluster = TestCluster::new(3, &["election=paxos", completeness]);
    cluster.elect(N1, &ALL);
    cluster.put(N1, 1);
    cluster.settle(&ALL);
    cluster.put(N1, 2);
    cluster.settle(&[N1, N2]);
    assert!(cluster.is_done(2));
    cluster.lose(|_, _| true);
    cluster.prepares(N3, N2);
    cluster.settle(&[N2, N3]);
    let leader = if cluster.role(N2) == RoleName::Leader { N2 } else { N3 };
    cluster.read(leader, 3);
    cluster.settle(&[N2, N3]);
    cluster
}

#[test]
fn a_proposer_with_a_short_log_proposes_the_most_up_to_date_node() {
    let cluster = a_proposer_whose_log_lacks_an_acknowledged_write("completeness=on");
    assert_eq!(cluster.role(N2), RoleName::Leader);
    assert_eq!(cluster.value(3).as_deref(), Some("2"));
}

#[test]
fn without_completeness_a_proposer_with_a_short_log_proposes_itself() {
    let cluster = a_proposer_whose_log_lacks_an_acknowledged_write("completeness=off");
    assert_eq!(cluster.role(N3), RoleName::Leader);
    assert_eq!(cluster.value(3).as_deref(), Some("1"), "the acknowledged 2 is gone");
}

#[test]
fn a_preempted_proposer_retries_with_a_higher_ballot_in_the_same_epoch() {
    let mut cluster = TestCluster::new(3, &["election=paxos"]);
    cluster.prepares(N3, N2);
    cluster.pass(N3, N2);
    cluster.lose(|_, _| true);
    let epoch = cluster.cores[&N3].hard.epoch();
    cluster.prepares(N1, N2);
    cluster.pass(N1, N2);
    cluster.pass(N2, N1);
    assert_eq!(cluster.role(N1), RoleName::Follower, "n3's ballot of the same number is later");
    cluster.prepares(N1, N2);
    cluster.settle(&[N1, N2]);
    assert_eq!((cluster.role(N1), cluster.cores[&N1].epoch()), (RoleName::Leader, epoch));
}

#[test]
fn a_chosen_node_with_an_incomplete_log_moves_on_to_the_first_undecided_epoch() {
    let mut cluster = TestCluster::new(3, &["election=paxos"]);
    cluster.elect(N3, &ALL);
    cluster.elect(N2, &[N1, N2]);
    assert_eq!(cluster.role(N2), RoleName::Leader);
    cluster.lose(|_, _| true);
    cluster.restart(N3);
    let settled = cluster.cores[&N2].epoch();
    assert!(cluster.cores[&N3].hard.leader_id().epoch < settled, "n3 has missed it");
    cluster.request(N3, 1, Request::Promote);
    for _ in 0..3 {
        cluster.settle(&[N2, N3]);
        cluster.now += Duration::from_millis(1);
        cluster.step(N3, Input::Tick);
    }
    let led = cluster.cores[&N3].epoch();
    assert!(led > settled && [N2, N3].iter().any(|node| cluster.role(*node) == RoleName::Leader));
}

#[test]
fn a_node_never_leads_the_same_epoch_again_after_a_crash() {
    let mut cluster = TestCluster::new(3, &["election=paxos"]);
    cluster.elect(N1, &ALL);
    let leader_id = cluster.cores[&N1].hard.leader_id();
    assert_eq!(leader_id.node, N1);
    cluster.restart(N1);
    cluster.step(N1, frame(N2, Message::Chosen { leader_id }));
    cluster.flush(N1);
    assert_eq!(cluster.role(N1), RoleName::Follower);
}
