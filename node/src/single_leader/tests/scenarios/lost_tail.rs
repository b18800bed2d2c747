//! Followers that restart with their log's tail missing, because of a power failure without
//! `fsync=always`, or a corrupt last frame.

use super::*;

const ALL: [NodeId; 3] = [N1, N2, N3];

impl TestCluster {
    /// Restarts a node with its log cut after the given entry.
    fn restart_with(&mut self, node: NodeId, upto: u64) {
        let old = &self.cores[&node];
        let (peers, settings, hard) =
            (old.membership.peers().to_vec(), old.settings.clone(), old.hard);
        let mut entries = old.log.clone();
        drop(entries.truncate_after(upto));
        let recovered = RecoveredState { hard, log: entries, ..RecoveredState::bootstrapped() };
        let seed = 1000 + self.now.as_millis() as u64;
        let core = Core::new(node, Some(peers), settings, recovered, seed, self.now);
        self.cores.insert(node, core);
        self.unflushed.retain(|(owner, _)| *owner != node);
        self.wires.retain(|(_, to, _)| *to != node);
    }

    /// Runs heartbeats, settling the cluster after each.
    fn beats(&mut self, leader: NodeId, count: u32) {
        for _ in 0..count {
            self.now += self.cores[&leader].settings.heartbeat;
            self.step(leader, Input::Tick);
            self.settle(&ALL);
        }
    }
}

/// n1 leads and all nodes hold ten writes; then n3 restarts with only the first.
fn n3_loses_its_tail(overrides: &[&str]) -> TestCluster {
    let mut cluster = TestCluster::new(3, overrides);
    cluster.elect(N1, &ALL);
    for id in 1..=10 {
        cluster.put(N1, id);
        cluster.settle(&ALL);
    }
    cluster.restart_with(N3, 2);
    cluster
}

#[test]
fn the_same_leader_resends_the_log_tail_that_a_follower_lost() {
    for overrides in [&["fsync=never"][..], &["fsync=interval 1s", "topology=chain"], &[]] {
        let mut cluster = n3_loses_its_tail(overrides);
        let leader_id = cluster.cores[&N1].hard.leader_id();
        // The first message detects the loss; the next ones repair it.
        cluster.beats(N1, 5);
        assert_eq!(cluster.cores[&N3].state, cluster.cores[&N1].state, "{overrides:?}");
        assert_eq!(cluster.cores[&N1].hard.leader_id(), leader_id, "under the same leader");
        cluster.put(N1, 11);
        cluster.settle(&[N1, N3]);
        assert!(cluster.is_done(11), "{overrides:?}: it confirms again");
    }
}

/// A confirmation from before the crash arrives after the restarted node's first reply.
#[test]
fn a_stale_confirmation_from_before_a_restart_does_not_block_catch_up() {
    let mut cluster = n3_loses_its_tail(&["fsync=never"]);
    let (leader_id, upto) = (cluster.cores[&N1].hard.leader_id(), cluster.cores[&N1].log.last());
    let round = 1;
    let late = Message::Matched { leader_id, round, boot_id: N3.0.into(), upto };
    cluster.beats(N1, 1);
    cluster.step(N1, frame(N3, late));
    cluster.beats(N1, 5);
    assert_eq!(cluster.cores[&N3].state, cluster.cores[&N1].state);
}

/// The node crashed between saving a snapshot and resetting its log, or the log was not synced.
#[test]
fn a_node_whose_snapshot_is_ahead_of_its_log_survives_repeated_restarts() {
    let leader_id = LeaderId { epoch: 1, node: N1 };
    let id = |index| EntryId { leader_id, index };
    let entry = |index| {
        let change = SharedBytes::new(&Command::Noop.into());
        Entry { id: id(index), written: WallTime(index), change }
    };
    let mut state = State::default();
    (1..=7).for_each(|index| drop(state.apply(index, Command::Noop.into())));
    let snapshot = Snapshot { last: id(7), state, ..Snapshot::default() };
    let saved = Saved { snapshot: Arc::new(snapshot), received: true };
    let mut disk: Vec<WalRecord> = vec![WalRecord::Disk(DiskIdentity::bootstrapped())];
    disk.extend((1..=5).map(|index| WalRecord::Entry(entry(index))));
    for next in 8..=10 {
        let recovered =
            RecoveredState::replay(saved.clone(), false, disk.clone()).expect("it starts");
        assert_eq!(recovered.log.last_index(), next - 1);
        let settings = Settings::resolve("raft", &[]).expect("the settings make sense");
        let mut core = Core::new(N2, Some(vec![N1, N3]), settings, recovered, next, Duration::ZERO);
        let (prev, entries) = (id(next - 1), vec![entry(next)]);
        let (committed, confirmed) = (7, RoundId::default());
        let message = Message::Append { leader_id, round: 1, prev, entries, committed, confirmed };
        core.step(Duration::ZERO, frame(N1, message));
        for effect in core.finish(Duration::ZERO) {
            if let Action::Persist { records, .. } = effect {
                disk.extend(records);
            }
        }
    }
}

/// Two replies from the same round are reordered; no entry was lost.
#[test]
fn a_delayed_mismatch_does_not_undo_later_confirmations() {
    let mut cluster = TestCluster::new(3, &[]);
    cluster.elect(N1, &ALL);
    cluster.put(N1, 1);
    cluster.settle(&ALL);
    let before = cluster.cores[&N1].view()["followers"].clone();
    let (leader_id, last) = (cluster.cores[&N1].hard.leader_id(), cluster.cores[&N1].log.last());
    let hint = EntryId::ORIGIN;
    let late = Message::Mismatch { leader_id, round: 1, prev: last.index, hint };
    cluster.step(N1, frame(N3, late));
    assert_eq!(cluster.cores[&N1].view()["followers"].clone(), before);
}
