//! Membership changes: when a configuration takes effect, disruption by removed nodes, and two
//! known bugs.

use super::*;

const N4: NodeId = NodeId(4);
const ALL: [NodeId; 3] = [N1, N2, N3];
const FOUR: [NodeId; 4] = [N1, N2, N3, N4];

impl TestCluster {
    /// Starts a node with an empty disk that waits to be added.
    fn join(&mut self, node: NodeId) {
        let settings = self.cores[&N1].settings.clone();
        let core = Core::new(node, None, settings, RecoveredState::default(), 99, self.now);
        self.cores.insert(node, core);
    }

    fn add(&mut self, leader: NodeId, id: RequestId, node: NodeId) {
        let address = SocketAddr::from(([127, 0, 0, 1], 7000 + node.0));
        let change = ConfigurationChange::Add { node, address };
        self.request(leader, id, Request::Configure(change));
    }

    fn remove(&mut self, leader: NodeId, id: RequestId, node: NodeId) {
        self.request(leader, id, Request::Configure(ConfigurationChange::Remove { node }));
    }

    /// Exchanges the leader's heartbeats for a while.
    fn go_on(&mut self, leader: NodeId, among: &[NodeId]) {
        for _ in 0..8 {
            self.now += Duration::from_millis(50);
            self.step(leader, Input::Tick);
            self.settle(among);
        }
    }

    fn refusal(&self, id: RequestId) -> (FailureKind, String) {
        let Some(Outcome::Failed(failure)) = self.replies.get(&id) else {
            panic!("expected a refusal, got {:?}", self.replies.get(&id));
        };
        assert!(failure.definite, "nothing was begun");
        (failure.kind, failure.message.to_string())
    }

    fn voters(&self, node: NodeId) -> Vec<u16> {
        self.cores[&node].membership.configuration().voters().map(|node| node.0).collect()
    }

    fn led(nodes: u16, overrides: &[&str]) -> Self {
        let all: Vec<NodeId> = (1..=nodes).map(NodeId).collect();
        let mut cluster = TestCluster::new(nodes, overrides);
        cluster.elect(N1, &all);
        cluster.put(N1, 1);
        cluster.settle(&all);
        assert!(cluster.is_done(1));
        cluster
    }
}

#[test]
fn a_new_node_catches_up_as_a_learner_during_writes_and_then_votes() {
    for overrides in [&[][..], &["snapshot-entries=2"], &["replication=sync"]] {
        let mut cluster = TestCluster::led(3, overrides);
        cluster.join(N4);
        cluster.now += Duration::from_millis(500);
        cluster.step(N4, Input::Tick);
        assert_eq!(
            cluster.cores[&N4].membership.configuration().members().count(),
            0,
            "it founds nothing"
        );
        cluster.add(N1, 2, N4);
        cluster.settle(&ALL);
        assert!(cluster.is_done(2), "{overrides:?}: writes do not wait for the learner");
        assert_eq!(
            (cluster.voters(N2), cluster.cores[&N2].membership.id().index),
            (vec![1, 2, 3], 3)
        );
        cluster.put(N1, 3);
        cluster.settle(&ALL);
        assert!(cluster.is_done(3), "{overrides:?}: writes go on");
        cluster.go_on(N1, &FOUR);
        assert_eq!(cluster.voters(N1), [1, 2, 3, 4], "{overrides:?}");
        assert!(cluster.cores[&N4].may_campaign() && cluster.voters(N4) == [1, 2, 3, 4]);
        assert_eq!(cluster.cores[&N4].state, cluster.cores[&N1].state);
        cluster.elect(N4, &FOUR);
        assert_eq!(cluster.role(N4), RoleName::Leader, "{overrides:?}: it may lead");
    }
}

#[test]
fn a_configuration_takes_effect_when_appended_and_is_reverted_by_truncation() {
    let mut cluster = TestCluster::led(4, &[]);
    cluster.go_on(N1, &FOUR);
    cluster.remove(N1, 2, N2);
    assert_eq!(cluster.voters(N1), [1, 3, 4], "before it is replicated");
    cluster.put(N1, 3);
    cluster.settle(&[N1, N3]);
    assert!(cluster.is_done(2) && cluster.is_done(3), "two of three are a majority");

    let mut cluster = TestCluster::led(4, &[]);
    cluster.go_on(N1, &FOUR);
    cluster.remove(N1, 2, N2);
    cluster.flush(N1);
    cluster.wires.clear();
    assert!(!cluster.is_done(2));
    cluster.elect(N3, &[N2, N3, N4]);
    assert_eq!(cluster.role(N3), RoleName::Leader);
    cluster.go_on(N3, &FOUR);
    assert_eq!(cluster.voters(N1), [1, 2, 3, 4], "it was never replicated");
    assert_eq!(cluster.cores[&N1].membership.id().index, 0);
}

#[test]
fn a_second_change_waits_for_the_first_and_an_addition_can_be_cancelled() {
    let mut cluster = TestCluster::led(3, &[]);
    cluster.add(N1, 2, N4);
    cluster.settle(&ALL);
    cluster.add(N1, 3, NodeId(5));
    assert_eq!(cluster.refusal(3).0, FailureKind::ChangeInProgress);
    cluster.remove(N1, 4, N3);
    let expected = "n4 is being added and has not caught up; help: ask again later";
    assert_eq!(cluster.refusal(4), (FailureKind::ChangeInProgress, expected.to_string()));
    cluster.remove(N1, 5, N4);
    cluster.settle(&ALL);
    assert!(cluster.is_done(5), "n4 never came");
    cluster.remove(N1, 6, N3);
    cluster.settle(&[N1]);
    cluster.remove(N1, 7, N2);
    assert_eq!(cluster.refusal(7).0, FailureKind::ChangeInProgress, "no follower has entry 5 yet");
    cluster.remove(N1, 8, N3);
    let expected = (FailureKind::ConfigurationRefused, "n3 is not a member".to_string());
    assert_eq!(cluster.refusal(8), expected);
}

/// A disk that is lost while there is no leader goes unnoticed. If the new leader assumed that the
/// node was healthy, a removal could leave just two nodes. The wiped one could then never recover,
/// since that takes a majority without it.
#[test]
fn a_new_leader_removes_no_node_before_the_others_have_responded() {
    let mut cluster = TestCluster::led(3, &[]);
    cluster.elect(N2, &[N2, N3]);
    cluster.put(N2, 2);
    cluster.settle(&[N2, N3]);
    assert!(cluster.is_done(2), "what it found is settled");
    cluster.remove(N2, 3, N3);
    let expected = "without n3 the majority is 2 nodes, but only 1 of the remaining nodes respond; \
                    help: bring one back first";
    let refused = (FailureKind::ConfigurationRefused, expected.to_string());
    assert_eq!(cluster.refusal(3), refused, "n1 has not said a word");
    cluster.go_on(N2, &ALL);
    cluster.remove(N2, 4, N3);
    cluster.settle(&ALL);
    assert!(cluster.is_done(4));
}

#[test]
fn a_leader_that_removes_itself_serves_until_the_commit_and_then_hands_over() {
    let mut cluster = TestCluster::led(3, &[]);
    cluster.go_on(N1, &ALL);
    cluster.remove(N1, 2, N1);
    cluster.put(N1, 3);
    cluster.settle(&[N1, N2]);
    assert_eq!(cluster.role(N1), RoleName::Leader);
    assert!(!cluster.is_done(2), "it does not count itself");
    cluster.settle(&ALL);
    assert!(cluster.is_done(2));
    assert_eq!(cluster.role(N1), RoleName::Follower);
    let successor = [N2, N3].into_iter().find(|node| cluster.role(*node) == RoleName::Leader);
    let successor = successor.expect("without a silence, since it was told to stand");
    assert_eq!(cluster.voters(successor), [2, 3]);
    assert!(cluster.cores[&N1].is_removed() && !cluster.cores[&N1].is_voter());
}

/// Only n1 has the entry that removes it. n2 cannot win, and by its own log n1 is not a voter.
#[test]
fn a_leader_with_an_unreplicated_self_removal_can_still_be_elected() {
    let mut cluster = TestCluster::led(2, &[]);
    cluster.go_on(N1, &[N1, N2]);
    cluster.remove(N1, 2, N1);
    cluster.flush(N1);
    cluster.wires.clear();
    cluster.elect(N2, &[N1, N2]);
    cluster.elect(N2, &[N1, N2]);
    assert_eq!(cluster.role(N2), RoleName::Candidate, "its log is not complete");
    cluster.elect(N1, &[N1, N2]);
    cluster.elect(N2, &[N1, N2]);
    assert_eq!((cluster.voters(N2), cluster.role(N2)), (vec![2], RoleName::Leader));
}

/// Paxos: {1,2,3} becomes {1,2} without n3's knowledge, then {2} without n1's.
#[test]
fn a_proposer_with_an_outdated_configuration_gets_no_promises() {
    let mut cluster = TestCluster::led(3, &["election=paxos"]);
    cluster.go_on(N1, &ALL);
    cluster.remove(N1, 2, N3);
    cluster.settle(&[N1, N2]);
    assert!(cluster.is_done(2));
    cluster.wires.clear();
    cluster.go_on(N1, &[N1, N2]);
    cluster.wires.clear();
    cluster.elect(N3, &[N2, N3]);
    cluster.elect(N3, &[N2, N3]);
    assert_ne!(cluster.role(N3), RoleName::Leader);
    let leader_id = cluster.cores[&N2].hard.leader_id();
    assert_eq!(
        leader_id.node, N1,
        "n2 does not follow a leader that a majority of three has elected"
    );
}

#[test]
fn a_removed_node_causes_no_disruption_and_learns_of_its_removal() {
    for method in ["raft", "paxos", "most-recent", "bully", "ring"] {
        let mut cluster = TestCluster::led(3, &[&format!("election={method}")]);
        let leader = ALL.into_iter().find(|node| cluster.role(*node) == RoleName::Leader);
        let leader = leader.expect("there is a leader");
        let [stays, leaves] = [1, 2].map(|step| ALL[(usize::from(leader.0) - 1 + step) % 3]);
        cluster.go_on(leader, &ALL);
        cluster.remove(leader, 2, leaves);
        cluster.settle(&[leader, stays]);
        assert!(cluster.is_done(2), "{method}");
        cluster.wires.clear();
        cluster.go_on(leader, &[leader, stays]);
        let epoch = cluster.cores[&leader].hard.epoch();
        assert!(!cluster.cores[&leaves].is_removed(), "{method}: it was cut off");
        for _ in 0..5 {
            cluster.elect(leaves, &[leaves]);
            cluster.go_on(leader, &ALL);
        }
        assert_eq!(cluster.role(leader), RoleName::Leader, "{method}");
        assert_eq!(cluster.cores[&leader].hard.epoch(), epoch, "{method}");
        let core = &cluster.cores[&leaves];
        assert!(core.is_removed() && !core.is_voter(), "{method}");
        cluster.request(leaves, 9, Request::Promote);
        assert_eq!(cluster.refusal(9).0, FailureKind::Learner, "{method}");
    }
}

#[test]
fn a_removed_node_that_is_added_again_catches_up_and_votes() {
    let mut cluster = TestCluster::led(3, &[]);
    cluster.go_on(N1, &ALL);
    cluster.remove(N1, 2, N3);
    cluster.settle(&[N1, N2]);
    cluster.put(N1, 3);
    cluster.settle(&[N1, N2]);
    cluster.wires.clear();
    cluster.add(N1, 4, N3);
    cluster.go_on(N1, &ALL);
    assert!(cluster.is_done(4));
    assert_eq!(cluster.voters(N3), [1, 2, 3]);
    assert!(cluster.cores[&N3].may_campaign());
}

#[test]
fn a_removal_that_would_leave_no_responsive_majority_is_refused() {
    let mut cluster = TestCluster::led(3, &[]);
    cluster.go_on(N1, &ALL);
    for _ in 0..20 {
        cluster.go_on(N1, &[N1, N2]);
        cluster.lose(|_, to| to == N3);
    }
    cluster.remove(N1, 2, N2);
    let expected = "without n2 the majority is 2 nodes, but only 1 of the remaining nodes respond; \
                    help: bring one back first";
    assert_eq!(cluster.refusal(2), (FailureKind::ConfigurationRefused, expected.to_string()));
    cluster.remove(N1, 3, N3);
    cluster.settle(&[N1, N2]);
    assert!(cluster.is_done(3), "the dead one may go");
}

#[test]
fn a_change_is_refused_under_settings_that_it_would_make_unsafe() {
    for (nodes, overrides, expected) in [
        (3, &["replication=semi-sync", "fallback=never"][..], "replicas=1: expected at least 3 no"),
        (3, &["replication=isr", "min-in-sync=1"], "min-in-sync=1: expected at least 3 nodes"),
        (3, &["replication=sync", "standbys=n2"], "standbys=n2: expected at least 3 nodes"),
    ] {
        let mut cluster = TestCluster::led(nodes, overrides);
        cluster.add(N1, 2, N4);
        let (kind, message) = cluster.refusal(2);
        assert_eq!(kind, FailureKind::ConfigurationRefused);
        assert!(message.starts_with(expected), "{message}");
    }
    let settings = Settings::resolve("async", &[]).expect("a profile");
    let refusal = settings.check_change(3, &[1, 2, 3, 4]).expect_err("no majority is asked");
    let begin =
        "majority=off: membership changes need a majority, but with majority=off there is none";
    assert!(refusal.to_string().starts_with(begin), "{refusal}");
}

/// Four nodes. Leader n1 appends n2's removal but does not replicate it. The others elect n2, which
/// removes n1 before committing an entry from its own epoch, and replicates that to n4. Now {n2,
/// n4} and {n1, n3} are disjoint majorities in different configurations.
fn two_leaders_change_the_same_configuration(bugs: &[Bug]) -> TestCluster {
    let mut settings = Settings::resolve("raft", &[]).expect("a profile");
    settings.bugs = bugs.iter().copied().fold(Bugs::NONE, Bugs::with);
    let mut cluster = TestCluster::with(4, &settings);
    cluster.elect(N1, &FOUR);
    cluster.put(N1, 1);
    cluster.settle(&FOUR);
    cluster.go_on(N1, &FOUR);
    cluster.remove(N1, 2, N2);
    cluster.flush(N1);
    cluster.wires.clear();
    cluster.elect(N2, &[N2]);
    for _ in 0..20 {
        if cluster.role(N2) == RoleName::Leader {
            break;
        }
        cluster.flush(N2);
        cluster.flush(N3);
        cluster.flush(N4);
        let others = [N2, N3, N4];
        let at =
            cluster.wires.iter().position(|(a, b, _)| others.contains(a) && others.contains(b));
        let Some(at) = at else { continue };
        let (from, to, message) = cluster.wires.remove(at).expect("it was found");
        cluster.step(to, frame(from, message));
    }
    assert_eq!(cluster.role(N2), RoleName::Leader);
    // Only n4 receives it.
    cluster.lose(|from, to| from == N2 && to != N4);
    cluster.settle(&[N2, N4]);
    cluster.remove(N2, 3, N1);
    cluster
}

#[test]
fn a_new_leader_changes_no_members_before_it_commits_an_entry_of_its_epoch() {
    let cluster = two_leaders_change_the_same_configuration(&[]);
    let (kind, message) = cluster.refusal(3);
    assert_eq!(kind, FailureKind::ChangeInProgress);
    assert!(
        message.starts_with(
            "no majority is known to have the last change of members, entry 0, and an"
        )
    );
}

#[test]
fn a_change_before_the_leaders_first_commit_allows_disjoint_majorities() {
    let mut cluster = two_leaders_change_the_same_configuration(&[Bug::ChangeBeforeOwnCommit]);
    cluster.put(N2, 4);
    cluster.go_on(N2, &[N2, N4]);
    assert!(cluster.is_done(4), "n2 and n4 are two of three");
    let epoch = cluster.cores[&N2].epoch();
    for _ in 0..5 {
        if cluster.cores[&N1].epoch() <= epoch || cluster.role(N1) != RoleName::Leader {
            cluster.elect(N1, &[N1, N3]);
        }
    }
    assert!(cluster.role(N1) == RoleName::Leader && cluster.cores[&N1].epoch() > epoch);
    cluster.wires.clear();
    cluster.go_on(N1, &[N1, N3]);
    cluster.read(N1, 5);
    cluster.go_on(N1, &[N1, N3]);
    assert_eq!(cluster.value(5).as_deref(), Some("1"), "the acknowledged 4 is not there");
}
