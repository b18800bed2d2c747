//! Messages that no correct node sends: the receiver rejects them and keeps working.

use super::*;

const ALL: [NodeId; 3] = [N1, N2, N3];

/// n1 leads, and all nodes have committed a write.
fn working_cluster(overrides: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::new(3, overrides);
    cluster.elect(N1, &ALL);
    cluster.put(N1, 1);
    cluster.settle(&ALL);
    cluster.now += cluster.cores[&N1].settings.heartbeat;
    cluster.step(N1, Input::Tick);
    cluster.settle(&ALL);
    assert_eq!(cluster.cores[&N3].committed, 2);
    cluster
}

fn append(leader_id: LeaderId, prev: EntryId, index: u64, change: Vec<u8>) -> Message {
    let (id, change) = (EntryId { leader_id, index }, SharedBytes(change.into()));
    let entries = vec![Entry { id, written: WallTime::default(), change }];
    Message::Append {
        leader_id,
        round: 1,
        prev,
        entries,
        committed: index,
        confirmed: RoundId::default(),
    }
}

fn encoded(command: Command) -> Vec<u8> {
    SharedBytes::new(&command.into()).0.to_vec()
}

fn forward(command: Command) -> Message {
    Message::Forward { id: 1, request: Request::Write(command.into()), timeout_ms: 1000 }
}

#[test]
fn invalid_frames_are_rejected_and_change_nothing() {
    let mut cluster = working_cluster(&[]);
    let (leader_id, last) = (cluster.cores[&N1].hard.leader_id(), cluster.cores[&N1].log.last());
    let huge = || Command::Put { key: "k".into(), value: "v".repeat(5 << 20).into() };
    let empty = || Command::Configuration(Configuration::default());
    let get = crate::state::Operation::Get { key: "".into() };
    let long =
        Transaction { compare: Vec::new(), success: vec![get; 300_000], failure: Vec::new() };
    let messages = [
        (N2, N1, Message::Refused { epoch: u64::MAX, leader_id }),
        (NodeId(77), N1, Message::Vote { epoch: u64::MAX, last }),
        (N1, N2, append(leader_id, last, 3, vec![0xff; 9])),
        (N1, N2, append(leader_id, last, 9, encoded(Command::Noop))),
        (N1, N2, append(leader_id, last, 3, encoded(huge()))),
        (N1, N2, append(leader_id, last, 3, encoded(empty()))),
        (N2, N3, append(LeaderId { node: N2, ..leader_id }, last, 3, encoded(Command::Noop))),
        (N2, N1, forward(empty())),
        (N2, N1, forward(huge())),
        (N2, N1, forward(Command::Transaction(long))),
        (N2, N1, Message::Alive { leader_id, round: u64::MAX, boot_id: 0 }),
    ];
    let mut frames =
        messages.map(|(from, to, message)| (from, to, codec::encode(&message))).to_vec();
    // Decoding a response with a million nested `Repeated` levels would overflow the stack.
    let answer = Answer::Repeated { first: 0, answer: Box::new(Answer::Written) };
    let level = codec::encode(&answer)[..2].to_vec();
    let outcome = Outcome::Done { answer, source: cluster.cores[&N1].source(1) };
    let head = codec::encode(&Message::Forwarded { id: 0, outcome })[..3].to_vec();
    frames.push((N1, N2, [head, level.repeat(1_000_000)].concat()));
    for (number, (from, to, payload)) in frames.into_iter().enumerate() {
        let (before, rejected) =
            (cluster.cores[&to].view(), cluster.cores[&to].counters.messages_rejected);
        cluster.step(to, Input::Frame { from, payload });
        let core = &cluster.cores[&to];
        assert_eq!(
            (core.view(), core.counters.messages_rejected),
            (before, rejected + 1),
            "frame {number}"
        );
    }
    cluster.put(N2, 2);
    cluster.settle(&ALL);
    assert!(cluster.is_done(2));
}

#[test]
fn the_largest_valid_messages_are_decoded() {
    let pair = |bytes: usize| (Arc::from("k".repeat(bytes)), Arc::from(""));
    let entries = [vec![pair(128); 65_536], vec![pair(0); 100_000 - 65_536]].concat();
    let results = vec![Answer::Written];
    let answer = Box::new(Answer::Transacted { succeeded: true, results });
    for answer in [Answer::Entries(entries), Answer::Repeated { first: 1, answer }] {
        assert!(codec::decode(&codec::encode(&answer)) == Some(answer));
    }
}

#[test]
fn an_unknown_node_cannot_disturb_a_cluster_that_has_a_leader() {
    let mut cluster = working_cluster(&[]);
    let (from, last) = (NodeId(77), cluster.cores[&N1].log.last());
    let leader_id = LeaderId { epoch: 9, node: from };
    for to in ALL {
        for message in [
            Message::Refused { epoch: 9, leader_id },
            Message::VoteReply { epoch: 9, granted: false },
            Message::Vote { epoch: 9, last },
            Message::Removed { index: 9 },
            append(leader_id, last, 3, encoded(Command::Noop)),
            forward(Command::Delete { key: "k".into() }),
        ] {
            let before = cluster.cores[&to].view();
            cluster.step(to, frame(from, message.clone()));
            let after = cluster.cores[&to].view();
            assert_eq!(after, before, "{message:?}");
        }
    }
}

#[test]
fn a_cluster_elects_a_leader_again_after_forged_epochs_and_ballots() {
    let leader_id = LeaderId::NONE;
    let ballot = Ballot { number: u64::MAX, proposer: NodeId(u16::MAX) };
    for election in ["election=raft", "election=paxos"] {
        let mut cluster = working_cluster(&[election]);
        for (from, to, count) in [(N2, N1, 3), (N1, N2, 1)] {
            for _ in 0..count {
                let message = Message::Refused { epoch: 1 << 62, leader_id };
                cluster.step(to, frame(from, message));
            }
        }
        let message = Message::Nack { epoch: cluster.cores[&N1].hard.epoch(), ballot };
        cluster.step(N1, frame(N2, message));
        for node in [N3, N2].repeat(4).into_iter().chain([N1, N1]) {
            cluster.elect(node, &ALL);
        }
        cluster.put(N3, 2);
        cluster.settle(&ALL);
        assert!(cluster.is_done(2), "{election}");
        assert!(cluster.cores[&N3].hard.epoch() < 4 * validate::EPOCH_STEP_MAX);
    }
}

/// n2 claims to lead, and sends a different entry in place of one that n3 has committed. Returns
/// how many messages n3 rejected and how many entries it truncated.
fn overwrite_a_committed_entry(overrides: &[&str], epoch: u64) -> (u64, u64) {
    let mut cluster = working_cluster(overrides);
    let prev = cluster.cores[&N3].log.id_at(1).expect("it is there");
    let message = append(LeaderId { epoch, node: N2 }, prev, 2, encoded(Command::Noop));
    cluster.step(N3, frame(N2, message));
    let counters = cluster.cores[&N3].counters;
    (counters.messages_rejected, counters.truncated)
}

#[test]
fn a_node_keeps_its_committed_entries_if_the_settings_promise_that() {
    assert_eq!(overwrite_a_committed_entry(&[], 7), (1, 0));
}

#[test]
fn a_node_truncates_committed_entries_if_the_settings_allow_their_loss() {
    let visible_too_early = &["replication=semi-sync", "wait-point=after-commit"];
    for overrides in [&["replication=async"][..], &["fsync=never"], visible_too_early] {
        assert_eq!(overwrite_a_committed_entry(overrides, 7), (0, 1), "{overrides:?}");
    }
    assert_eq!(overwrite_a_committed_entry(&["durable-vote=off"], 1), (0, 1));
}

#[test]
fn without_fencing_a_candidate_that_follows_the_old_leader_keeps_its_vote() {
    let mut cluster = working_cluster(&["fencing=off"]);
    cluster.request(N2, 2, Request::Promote);
    cluster.put(N1, 3);
    let (from, to, message) = cluster.take(N1, N2);
    cluster.step(to, frame(from, message));
    let core = &cluster.cores[&N2];
    assert_eq!((core.leader(), core.hard.epoch(), core.hard.voted_for()), (Some(N1), 2, Some(N2)));
}
