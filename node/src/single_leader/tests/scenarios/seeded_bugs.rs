//! Schedules that trigger the seeded bugs which the random simulation rarely finds.

use super::*;

/// Seeds a bug in every core in the cluster.
fn seeded(cluster: &mut TestCluster, bug: Bug) {
    for core in cluster.cores.values_mut() {
        core.settings.bugs = Bugs::NONE.with(bug);
    }
}

/// n3's reply to a heartbeat round is delayed while n2 takes over and acknowledges a write. Then n1
/// receives a read, followed by that reply.
fn a_read_after_its_round_was_answered(bug: Option<Bug>) -> TestCluster {
    let mut cluster = TestCluster::new(3, &[]);
    if let Some(bug) = bug {
        seeded(&mut cluster, bug);
    }
    cluster.elect(N1, &[N1, N2, N3]);
    cluster.put(N1, 1);
    cluster.settle(&[N1, N2, N3]);
    cluster.read(N1, 10);
    cluster.lose(|_, to| to == N2);
    let (from, to, round) = cluster.take(N1, N3);
    cluster.step(to, frame(from, round));
    let slow = cluster.take(N3, N1);
    cluster.win(N2, N3);
    cluster.put(N2, 2);
    cluster.lose(|from, to| from == N1 || to == N1);
    cluster.settle(&[N2, N3]);
    assert!(cluster.is_done(2), "n2 leads with n3");
    cluster.read(N1, 11);
    let (from, to, message) = slow;
    cluster.step(to, frame(from, message));
    cluster
}

#[test]
fn a_read_that_joins_an_already_answered_round_is_stale() {
    let honest = a_read_after_its_round_was_answered(None);
    assert_eq!(honest.value(10).as_deref(), Some("1"), "it began before the write");
    assert!(!honest.is_done(11));
    let seeded = a_read_after_its_round_was_answered(Some(Bug::StaleReadIndex));
    assert_eq!(seeded.value(11).as_deref(), Some("1"), "the acknowledged 2 was overlooked");
}

#[test]
fn an_unpersisted_vote_is_granted_again_after_a_restart() {
    for (bugs, again) in [(Bugs::NONE, false), (Bugs::NONE.with(Bug::VoteNotPersisted), true)] {
        let mut settings = Settings::profile("raft").expect("it exists");
        settings.bugs = bugs;
        let mut disk = vec![WalRecord::Disk(DiskIdentity::bootstrapped())];
        let mut granted = Vec::new();
        for candidate in [N1, N3] {
            let recovered = RecoveredState::replay(Saved::default(), false, disk.iter().cloned());
            let recovered = recovered.expect("its disk replays");
            let mut core =
                Core::new(N2, Some(vec![N1, N3]), settings.clone(), recovered, 2, Duration::ZERO);
            let message = Message::Vote { epoch: 7, last: EntryId::ORIGIN };
            core.step(Duration::ZERO, frame(candidate, message));
            let effects = core.finish(Duration::ZERO);
            for effect in effects {
                match effect {
                    Action::Persist { records, token } => {
                        disk.extend(records);
                        core.step(Duration::ZERO, Input::Flushed(token));
                    }
                    Action::Send { to, message } => granted.push((to, message)),
                    _ => {}
                }
            }
            granted.extend(core.finish(Duration::ZERO).into_iter().filter_map(
                |effect| match effect {
                    Action::Send { to, message } => Some((to, message)),
                    _ => None,
                },
            ));
        }
        let votes = [N1, N3]
            .map(|node| granted.contains(&(node, Message::VoteReply { epoch: 7, granted: true })));
        assert_eq!(votes, [true, again], "{bugs:?}");
    }
}

#[test]
fn an_entry_of_an_older_epoch_committed_by_counting_is_erased() {
    let mut settings = Settings::profile("raft").expect("it exists");
    settings.bugs = Bugs::NONE.with(Bug::CommitOlderEpoch);
    what_was_counted_is_erased(&settings);
}
