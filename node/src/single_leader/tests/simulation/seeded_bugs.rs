//! Random schedules must find each seeded bug within a stated number of seeds. Rarer bugs have
//! scripted scenarios, and the write-ahead log's own tests find its bugs.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::{Schedule, ScheduleParameters, Wipes, quiet_and_drifting, settings, slow_leases};
use crate::settings::Settings;
use crate::single_leader::tests::*;

/// Asserts that some schedule shows the bug. Other tests show that the same schedules pass without
/// it.
fn is_found(bug: Bug, switches: &[&str], within: u64, violation: &str) {
    is_found_among(
        bug,
        settings("raft", switches),
        ScheduleParameters::from_seed,
        within,
        violation,
    );
}

fn is_found_among(
    bug: Bug,
    mut settings: Settings,
    parameters: fn(u64) -> ScheduleParameters,
    within: u64,
    violation: &str,
) {
    settings.bugs = Bugs::NONE.with(bug);
    let mut others = Vec::new();
    let found = (0..within).find(|seed| {
        let schedule = Schedule::new(*seed, settings.clone(), parameters(*seed));
        // A buggy core may fail one of its own assertions first, which does not count.
        let verdict = catch_unwind(AssertUnwindSafe(|| schedule.run()));
        match verdict.map(|verdict| verdict.safety) {
            Ok(Err(shown)) if shown.contains(violation) => true,
            Ok(Err(shown)) => {
                others.push((*seed, shown));
                false
            }
            _ => false,
        }
    });
    assert!(found.is_some(), "{bug:?}: not found in {within} schedules, but {others:?}");
}

const SNAPSHOTS: &[&str] = &["snapshot-entries=7"];

#[test]
fn an_acknowledgement_before_the_disk_has_it_is_found() {
    is_found(Bug::AcknowledgeBeforeFsync, &[], 100, "lost");
}

#[test]
fn an_acknowledgement_before_replication_is_found() {
    is_found(Bug::AcknowledgeBeforeReplication, &[], 50, "lost");
}

#[test]
fn a_premature_compare_and_set_answer_is_found() {
    is_found(Bug::CompareBeforeReplication, &[], 50, "got Compared");
}

#[test]
fn a_commit_of_unmatched_entries_is_found() {
    is_found(Bug::CommitUnmatched, &[], 300, "state machine safety");
}

#[test]
fn a_second_vote_in_one_epoch_is_found() {
    is_found(Bug::VoteTwice, &[], 1500, "election safety");
}

#[test]
fn an_election_by_half_of_the_votes_is_found() {
    is_found(Bug::ElectByHalf, &[], 50, "lost");
}

#[test]
#[ignore = "long"]
fn overlapping_changes_of_members_are_found() {
    let (bug, settings) = (Bug::ChangeTwiceAtOnce, settings("raft", &[]));
    let parameters = |seed| ScheduleParameters::from_seed(seed).with_changes_of_members();
    is_found_among(bug, settings, parameters, 1000, "committed");
}

#[test]
#[ignore = "long"]
fn overlapping_changes_of_members_are_found_while_disks_are_lost() {
    let (bug, settings) = (Bug::ChangeTwiceAtOnce, settings("raft", &[]));
    let parameters = |seed| {
        ScheduleParameters::from_seed(seed).with_changes_of_members().with_wipes(Wipes::OneAtATime)
    };
    is_found_among(bug, settings, parameters, 1000, "lost");
}

#[test]
#[ignore = "long"]
fn an_election_of_the_longer_log_is_found() {
    is_found(Bug::LongerLogWins, SNAPSHOTS, 3000, "leader completeness");
}

#[test]
fn following_an_earlier_epoch_is_found() {
    is_found(Bug::AcceptLowerEpoch, SNAPSHOTS, 1000, "committed: lost");
}

#[test]
fn a_truncation_without_a_conflict_is_found() {
    is_found(Bug::TruncateWithoutConflict, &[], 50, "committed: lost");
}

#[test]
fn a_read_before_the_leader_has_committed_is_found() {
    is_found(Bug::ReadBeforeOwnCommit, &[], 200, "stale read");
}

#[test]
fn a_lease_that_lasts_too_long_is_found() {
    let (bug, locks) = (Bug::LeaseWithoutMargin, slow_leases("200ms"));
    is_found_among(bug, locks, quiet_and_drifting, 4000, "stale read");
}

#[test]
fn a_linearizable_read_from_a_followers_state_is_found() {
    is_found(Bug::StaleFollowerRead, &[], 20, "stale read");
}

#[test]
fn a_definite_failure_of_an_unknown_write_is_found() {
    is_found(Bug::DefiniteWhenUnknown, &[], 200, "was definitely refused and happened");
}

#[test]
fn a_reused_request_number_is_found() {
    is_found(Bug::ReuseRequestNumber, &[], 500, "is another entry");
}

#[test]
fn a_second_application_after_a_restart_is_found() {
    is_found(Bug::ApplyTwice, &[], 50, "divergence");
}

#[test]
fn a_snapshot_without_idempotency_keys_is_found() {
    is_found(Bug::SnapshotWithoutKeys, SNAPSHOTS, 50, "divergence");
}

#[test]
fn a_snapshot_without_its_last_entry_is_found() {
    is_found(Bug::SnapshotWithoutLastEntry, SNAPSHOTS, 50, "divergence");
}
