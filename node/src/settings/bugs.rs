//! Seeded bugs: mistakes that replicated stores really made, each one line of code that `--bug`
//! turns on, so that the simulation, the log's tests and the harness can prove that they would
//! catch it.
//!
//! A bug is not a switch. With a switch off the store says what may happen; a bug breaks a
//! protection that the settings claim to be on. Its line stands where the protection stands, as
//! `self.has_bug(Bug::...)` or `bugs.has(Bug::...)`; this file is the list: what the mistake
//! is, where its line stands and what it causes. `docs/seeded-bugs.md` says who catches it.

use std::fmt;
use std::str::FromStr;

/// A mistake that can be seeded. [`BUGS`] says what each is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// What waits for the disk is said at once: an acknowledgement, and the leader's count of
    /// itself.
    AcknowledgeBeforeFsync,
    /// The leader takes its own disk for a majority.
    AcknowledgeBeforeReplication,
    /// A compare-and-set is answered by what the leader held when it arrived.
    CompareBeforeReplication,
    /// A leader begins without an entry of its own and commits an older epoch's by counting
    /// (Raft, figure 8).
    CommitOlderEpoch,
    /// A follower commits what it holds up to the leader's position, whether it matches or not.
    CommitUnmatched,
    /// A vote is given and what is written down does not name it.
    VoteNotPersisted,
    /// Who asks for a vote in this epoch gets one, also the second.
    VoteTwice,
    /// Half of the cluster is taken for a majority of votes.
    ElectByHalf,
    /// A change of the members is begun before the last one is settled, whoever is left.
    ChangeTwiceAtOnce,
    /// A new leader changes the members before it has committed an entry of its own.
    ChangeBeforeOwnCommit,
    /// Logs are compared by length alone, so that a long stale one beats a short fresh one.
    LongerLogWins,
    /// A follower obeys whoever speaks last, also a leader of an earlier epoch.
    AcceptLowerEpoch,
    /// A follower cuts its log behind the place a message speaks of, though what follows agrees.
    TruncateWithoutConflict,
    /// A read joins the round that is under way, whose answers may be older than the read.
    StaleReadIndex,
    /// A new leader serves reads before it knows how far its predecessors had committed.
    ReadBeforeOwnCommit,
    /// A leader trusts its lease to the last moment, whatever the clocks of others do.
    LeaseWithoutMargin,
    /// A follower answers a linearizable read from its own state.
    StaleFollowerRead,
    /// A deposed leader says of writes on their way that they certainly did not happen.
    DefiniteWhenUnknown,
    /// Requests that are passed on are numbered from zero in every life, so that a late answer
    /// finds a stranger.
    ReuseRequestNumber,
    /// A restart applies what its log holds and forgets that it did.
    ApplyTwice,
    /// A snapshot leaves out the idempotency keys.
    SnapshotWithoutKeys,
    /// A snapshot leaves out the change of the last entry that it stands for.
    SnapshotWithoutLastEntry,
    /// What did not fit into a segment is not written into the next.
    LoseEntryAtSegmentEnd,
    /// What can be read of a torn frame is taken, though it was never whole.
    ResurrectTornTail,
    /// A frame is believed whatever its checksum says.
    SkipChecksum,
}

/// A row of the list.
#[derive(Clone, Copy, Debug)]
pub struct Seeded {
    /// Which.
    pub bug: Bug,
    /// Its name on the command line.
    pub name: &'static str,
    /// The mistake, in one sentence.
    pub meaning: &'static str,
    /// The file below `node/src` and the function in which its line stands.
    pub place: &'static str,
    /// What is seen of it in the end, as verdicts call it: what its directed run shows, if it has one.
    pub anomaly: &'static str,
}

/// Every bug: first those of acknowledgement and commit, then of elections, of followers, of
/// reads, of requests, of snapshots and of the log.
pub const BUGS: [Seeded; 25] = [
    Seeded {
        bug: Bug::AcknowledgeBeforeFsync,
        name: "acknowledge-before-fsync",
        meaning: "a node confirms an entry before it is synced to disk; the leader counts its own \
                  copy before that, too",
        place: "single_leader/context.rs, hold",
        anomaly: "lost-write",
    },
    Seeded {
        bug: Bug::AcknowledgeBeforeReplication,
        name: "acknowledge-before-replication",
        meaning: "the leader acknowledges a write once its own disk has it, without waiting for a \
                  majority",
        place: "single_leader/leader/commit.rs, confirmed_index",
        anomaly: "lost-write",
    },
    Seeded {
        bug: Bug::CompareBeforeReplication,
        name: "compare-before-replication",
        meaning: "a compare-and-set is answered from the leader's data when it arrives, not when \
                  it is applied",
        place: "single_leader/leader/mod.rs, propose",
        anomaly: "lost-update",
    },
    Seeded {
        bug: Bug::CommitOlderEpoch,
        name: "commit-older-epoch",
        meaning: "a new leader writes no entry of its own, and commits entries of an earlier epoch \
                  by counting replicas (Raft, figure 8)",
        place: "single_leader/leader/commit.rs, commits_own_epoch",
        anomaly: "lost-write",
    },
    Seeded {
        bug: Bug::CommitUnmatched,
        name: "commit-unmatched",
        meaning: "a follower commits its log up to the leader's commit position, even if the \
                  entries differ",
        place: "single_leader/follower/mod.rs, on_stored",
        anomaly: "lost-write",
    },
    Seeded {
        bug: Bug::VoteNotPersisted,
        name: "vote-not-persisted",
        meaning: "a node gives a vote and does not write down which node it voted for",
        place: "single_leader/context.rs, durable_hard",
        anomaly: "lost-write",
    },
    Seeded {
        bug: Bug::VoteTwice,
        name: "vote-twice",
        meaning: "a node votes for every candidate that asks, even for two in the same epoch",
        place: "single_leader/election/raft.rs, on_vote",
        anomaly: "lost-write",
    },
    Seeded {
        bug: Bug::ElectByHalf,
        name: "elect-by-half",
        meaning: "half of the nodes is enough to elect a leader",
        place: "single_leader/election/mod.rs, votes_needed",
        anomaly: "lost-write",
    },
    Seeded {
        bug: Bug::ChangeTwiceAtOnce,
        name: "change-twice-at-once",
        meaning: "a change of members begins before the previous change is committed",
        place: "single_leader/leader/membership.rs, next_configuration",
        anomaly: "lost-write",
    },
    Seeded {
        bug: Bug::ChangeBeforeOwnCommit,
        name: "change-before-own-commit",
        meaning: "a new leader changes the members before it has committed an entry of its own \
                  (raft-dev, 10 July 2015)",
        place: "single_leader/leader/membership.rs, may_change_members",
        anomaly: "lost-write",
    },
    Seeded {
        bug: Bug::LongerLogWins,
        name: "longer-log-wins",
        meaning: "voters compare logs by length only, so a long outdated log beats a short recent \
                  one",
        place: "single_leader/election/raft.rs, is_up_to_date",
        anomaly: "lost-write",
    },
    Seeded {
        bug: Bug::AcceptLowerEpoch,
        name: "accept-lower-epoch",
        meaning: "a follower obeys every leader that sends it a message, even one of an earlier \
                  epoch",
        place: "single_leader/fencing.rs, recognize_leader",
        anomaly: "lost-write",
    },
    Seeded {
        bug: Bug::TruncateWithoutConflict,
        name: "truncate-without-conflict",
        meaning: "a follower cuts off the entries after those of a message, although they match \
                  the leader's",
        place: "single_leader/follower/mod.rs, store",
        anomaly: "lost-write",
    },
    Seeded {
        bug: Bug::StaleReadIndex,
        name: "stale-read-index",
        meaning: "a read uses a quorum round that began earlier, so its answers can be older than \
                  the read",
        place: "single_leader/leader/reads.rs, queue_read",
        anomaly: "stale-read",
    },
    Seeded {
        bug: Bug::ReadBeforeOwnCommit,
        name: "read-before-own-commit",
        meaning: "a new leader serves reads before it knows which entries are committed",
        place: "single_leader/leader/reads.rs, knows_commit_index",
        anomaly: "stale-read",
    },
    Seeded {
        bug: Bug::LeaseWithoutMargin,
        name: "lease-without-margin",
        meaning: "a leader uses its read lease to the last moment, without a margin for other \
                  clocks",
        place: "single_leader/leader/reads.rs, holds_lease",
        anomaly: "stale-read",
    },
    Seeded {
        bug: Bug::StaleFollowerRead,
        name: "stale-follower-read",
        meaning: "a follower answers a linearizable read from its own data",
        place: "single_leader/routing.rs, execute",
        anomaly: "stale-read",
    },
    Seeded {
        bug: Bug::DefiniteWhenUnknown,
        name: "definite-when-unknown",
        meaning: "a leader that steps down reports unfinished writes as certainly failed, although \
                  they can still be committed",
        place: "single_leader/leader/mod.rs, step_down",
        anomaly: "aborted-read",
    },
    Seeded {
        bug: Bug::ReuseRequestNumber,
        name: "reuse-request-number",
        meaning: "a restarted node numbers the requests that it forwards from zero again, so a \
                  late answer can go to the wrong request",
        place: "single_leader/mod.rs, new",
        anomaly: "lost-write",
    },
    Seeded {
        bug: Bug::ApplyTwice,
        name: "apply-twice",
        meaning: "a restarted node applies the entries of its log twice",
        place: "single_leader/mod.rs, new",
        anomaly: "divergence",
    },
    Seeded {
        bug: Bug::SnapshotWithoutKeys,
        name: "snapshot-without-keys",
        meaning: "a snapshot does not contain the idempotency keys",
        place: "single_leader/log/compaction.rs, maybe_snapshot",
        anomaly: "divergence",
    },
    Seeded {
        bug: Bug::SnapshotWithoutLastEntry,
        name: "snapshot-without-last-entry",
        meaning: "a snapshot does not contain the change made by its last entry",
        place: "single_leader/log/compaction.rs, maybe_snapshot",
        anomaly: "divergence",
    },
    Seeded {
        bug: Bug::LoseEntryAtSegmentEnd,
        name: "lose-entry-at-segment-end",
        meaning: "entries that do not fit into a log segment are not written to the next one",
        place: "storage/wal/mod.rs, write",
        anomaly: "lost-write",
    },
    Seeded {
        bug: Bug::ResurrectTornTail,
        name: "resurrect-torn-tail",
        meaning: "after a crash, a node uses the readable part of a half-written log record",
        place: "storage/wal/recovery.rs, segment",
        anomaly: "lost-write",
    },
    Seeded {
        bug: Bug::SkipChecksum,
        name: "skip-checksum",
        meaning: "a node accepts a log record although its checksum is wrong",
        place: "storage/wal/recovery.rs, frames",
        anomaly: "divergence",
    },
];

/// The bugs of a node; usually none.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Bugs(u32);

impl Bugs {
    /// None.
    pub const NONE: Bugs = Bugs(0);

    /// Whether a bug is among them. With none of them that is one comparison with zero.
    pub fn has(self, bug: Bug) -> bool {
        self.0 & (1 << bug as u32) != 0
    }

    /// These and another one.
    #[must_use]
    pub fn with(self, bug: Bug) -> Self {
        Bugs(self.0 | (1 << bug as u32))
    }

    /// Whether there is none.
    pub fn is_empty(self) -> bool {
        self == Bugs::NONE
    }

    /// Those that are among them, in the order of the list.
    pub fn rows(self) -> impl Iterator<Item = &'static Seeded> {
        BUGS.iter().filter(move |row| self.has(row.bug))
    }
}

impl fmt::Debug for Bugs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.rows().map(|row| row.name)).finish()
    }
}

impl FromStr for Bug {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let row = BUGS.iter().find(|row| row.name == text);
        row.map(|row| row.bug).ok_or_else(|| {
            let known = BUGS.map(|row| row.name).join(", ");
            format!("expected one of {known}, got \"{text}\"")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bug_has_one_row_and_a_name_that_means_it() {
        for (at, row) in BUGS.iter().enumerate() {
            assert_eq!(row.bug as usize, at, "{}: the list is in the order of the enum", row.name);
            assert_eq!(row.name.parse(), Ok(row.bug));
            let alone = Bugs::NONE.with(row.bug);
            assert_eq!(alone.rows().map(|row| row.name).collect::<Vec<_>>(), [row.name]);
        }
        let unknown: Result<Bug, _> = "vote-thrice".parse();
        assert!(unknown.is_err_and(|error| error.contains("vote-twice")));
    }

    #[test]
    fn the_page_of_the_docs_names_every_bug() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/seeded-bugs.md");
        let page = std::fs::read_to_string(path).expect("the page is there");
        for row in BUGS {
            assert!(page.contains(&format!("| `{}` |", row.name)), "{} is not in it", row.name);
        }
    }

    /// The line of a bug stands where the list says, and nowhere but in one function.
    #[test]
    fn the_line_of_every_bug_stands_where_the_list_says() {
        for row in BUGS {
            let (file, function) = row.place.split_once(", ").expect("a file and a function");
            let path = format!("{}/src/{file}", env!("CARGO_MANIFEST_DIR"));
            let text = std::fs::read_to_string(&path).expect("the file is there");
            let line = format!("Bug::{:?}", row.bug);
            let at = text.find(&line).unwrap_or_else(|| panic!("{file} holds no {line}"));
            let function = function.trim_start_matches("Core::");
            let before = &text[..at];
            let within = before.rfind("fn ").map(|begin| &before[begin + 3..]);
            let within = within.and_then(|name| name.split(['(', '<']).next());
            assert_eq!(within, Some(function), "{}: {file}", row.name);
        }
    }
}
