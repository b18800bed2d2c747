//! Seeded bugs: mistakes that real replicated stores have made, each enabled with `--bug`.
//!
//! They show that the simulation and the harness would catch such a mistake. Unlike a switch, a bug
//! breaks a safeguard that the settings claim to have. For example, with `--bug
//! acknowledge-before-fsync`, the `raft` profile still predicts no anomalies, yet a power failure
//! can lose an acknowledged write.
//!
//! `node/README.md` says which test finds each bug.

use std::fmt;
use std::str::FromStr;

use crate::types::InvalidValue;

/// A seeded bug. [`BUGS`] describes each variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "`BUGS` describes each variant")]
pub enum Bug {
    AcknowledgeBeforeFsync,
    AcknowledgeBeforeReplication,
    CompareBeforeReplication,
    CommitOlderEpoch,
    CommitUnmatched,
    VoteNotPersisted,
    VoteTwice,
    ElectByHalf,
    ChangeTwiceAtOnce,
    ChangeBeforeOwnCommit,
    LongerLogWins,
    AcceptLowerEpoch,
    TruncateWithoutConflict,
    StaleReadIndex,
    ReadBeforeOwnCommit,
    LeaseWithoutMargin,
    StaleFollowerRead,
    DefiniteWhenUnknown,
    ReuseRequestNumber,
    ApplyTwice,
    SnapshotWithoutKeys,
    SnapshotWithoutLastEntry,
    LoseEntryAtSegmentEnd,
    ResurrectTornTail,
    SkipChecksum,
    WatchIgnoresCompaction,
    ReplyBeforeFsync,
    ReuseWriterId,
    MergeDropsSibling,
    FeedSkipsGap,
    DropHintEarly,
    CountAnswerTwice,
    CopyDespiteLocks,
    AbortWithoutAsking,
    ResendForwardedWrite,
}

/// A seeded bug's name and documentation.
#[derive(Clone, Copy, Debug)]
pub struct BugSpec {
    /// The bug being described.
    pub bug: Bug,
    /// The bug's name on the command line.
    pub name: &'static str,
    /// A one-sentence explanation for users.
    pub meaning: &'static str,
    /// Where the bug is: a file under `node/src`, and a function.
    pub place: &'static str,
    /// The anomaly that the bug causes, as named in verdicts.
    pub anomaly: &'static str,
}

/// All seeded bugs, in the same order as [`Bug`].
pub const BUGS: [BugSpec; 35] = [
    BugSpec {
        bug: Bug::AcknowledgeBeforeFsync,
        name: "acknowledge-before-fsync",
        meaning: "a node confirms an entry before it is synced to disk; the leader also counts \
                  its own unsynced copy",
        place: "single_leader/context.rs, hold",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::AcknowledgeBeforeReplication,
        name: "acknowledge-before-replication",
        meaning: "the leader acknowledges a write once its own disk has it, without waiting for a \
                  majority",
        place: "single_leader/leader/commit.rs, confirmed_index",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::CompareBeforeReplication,
        name: "compare-before-replication",
        meaning: "a compare-and-set is evaluated against the leader's data when it arrives, not \
                  when it is applied",
        place: "single_leader/leader/mod.rs, propose",
        anomaly: "lost-update",
    },
    BugSpec {
        bug: Bug::CommitOlderEpoch,
        name: "commit-older-epoch",
        meaning: "a new leader writes no entry of its own, and commits entries of an earlier epoch \
                  by counting replicas (Raft, figure 8)",
        place: "single_leader/leader/commit.rs, commits_own_epoch",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::CommitUnmatched,
        name: "commit-unmatched",
        meaning: "a follower commits its log up to the leader's commit position, even if the \
                  entries differ",
        place: "single_leader/follower/mod.rs, on_stored",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::VoteNotPersisted,
        name: "vote-not-persisted",
        meaning: "a node grants a vote without persisting it",
        place: "single_leader/context.rs, durable_hard",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::VoteTwice,
        name: "vote-twice",
        meaning: "a node votes for every candidate that asks, even for two in the same epoch",
        place: "single_leader/election/raft.rs, on_vote",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::ElectByHalf,
        name: "elect-by-half",
        meaning: "half of the nodes is enough to elect a leader",
        place: "single_leader/election/mod.rs, votes_needed",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::ChangeTwiceAtOnce,
        name: "change-twice-at-once",
        meaning: "a membership change starts before the previous one is committed",
        place: "single_leader/leader/membership.rs, next_configuration",
        anomaly: "divergence",
    },
    BugSpec {
        bug: Bug::ChangeBeforeOwnCommit,
        name: "change-before-own-commit",
        meaning: "a new leader changes the membership before it has committed an entry of its own \
                  (raft-dev, 10 July 2015)",
        place: "single_leader/leader/membership.rs, may_change_members",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::LongerLogWins,
        name: "longer-log-wins",
        meaning: "voters compare logs by length only, so a long outdated log beats a short recent \
                  one",
        place: "single_leader/election/raft.rs, is_up_to_date",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::AcceptLowerEpoch,
        name: "accept-lower-epoch",
        meaning: "a follower obeys every leader that sends it a message, even one of an earlier \
                  epoch",
        place: "single_leader/fencing.rs, recognize_leader",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::TruncateWithoutConflict,
        name: "truncate-without-conflict",
        meaning: "a follower truncates its log after a message's last entry, although the later \
                  entries match the leader's",
        place: "single_leader/follower/mod.rs, store",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::StaleReadIndex,
        name: "stale-read-index",
        meaning: "a read uses a quorum round that began earlier, so its responses can be older \
                  than the read",
        place: "single_leader/leader/reads.rs, queue_read",
        anomaly: "stale-read",
    },
    BugSpec {
        bug: Bug::ReadBeforeOwnCommit,
        name: "read-before-own-commit",
        meaning: "a new leader serves reads before it knows which entries are committed",
        place: "single_leader/leader/reads.rs, knows_commit_index",
        anomaly: "stale-read",
    },
    BugSpec {
        bug: Bug::LeaseWithoutMargin,
        name: "lease-without-margin",
        meaning: "a leader uses its read lease to the last moment, without a margin for clock \
                  drift",
        place: "single_leader/leader/reads.rs, holds_lease",
        anomaly: "stale-read",
    },
    BugSpec {
        bug: Bug::StaleFollowerRead,
        name: "stale-follower-read",
        meaning: "a follower serves a linearizable read from its own data",
        place: "single_leader/routing.rs, execute",
        anomaly: "stale-read",
    },
    BugSpec {
        bug: Bug::DefiniteWhenUnknown,
        name: "definite-when-unknown",
        meaning: "a leader that steps down reports unfinished writes as definitely failed, \
                  although they can still be committed",
        place: "single_leader/leader/mod.rs, step_down",
        anomaly: "aborted-read",
    },
    BugSpec {
        bug: Bug::ReuseRequestNumber,
        name: "reuse-request-number",
        meaning: "a restarted node renumbers forwarded requests from zero, so a late response can \
                  go to the wrong request",
        place: "single_leader/mod.rs, new",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::ApplyTwice,
        name: "apply-twice",
        meaning: "a restarted node applies its log entries twice",
        place: "single_leader/mod.rs, new",
        anomaly: "divergence",
    },
    BugSpec {
        bug: Bug::SnapshotWithoutKeys,
        name: "snapshot-without-keys",
        meaning: "a snapshot does not contain the idempotency keys",
        place: "single_leader/log/compaction.rs, maybe_snapshot",
        anomaly: "divergence",
    },
    BugSpec {
        bug: Bug::SnapshotWithoutLastEntry,
        name: "snapshot-without-last-entry",
        meaning: "a snapshot does not contain the change made by its last entry",
        place: "single_leader/log/compaction.rs, maybe_snapshot",
        anomaly: "divergence",
    },
    BugSpec {
        bug: Bug::LoseEntryAtSegmentEnd,
        name: "lose-entry-at-segment-end",
        meaning: "entries that do not fit into a log segment are not written to the next one",
        place: "storage/wal/mod.rs, write",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::ResurrectTornTail,
        name: "resurrect-torn-tail",
        meaning: "after a crash, a node uses the readable part of a half-written log record",
        place: "storage/wal/recovery.rs, read_segment",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::SkipChecksum,
        name: "skip-checksum",
        meaning: "a node accepts a log record although its checksum is wrong",
        place: "storage/wal/recovery.rs, read_frames",
        anomaly: "divergence",
    },
    BugSpec {
        bug: Bug::WatchIgnoresCompaction,
        name: "watch-ignores-compaction",
        meaning: "a watch from a revision that a snapshot has replaced continues after the \
                  snapshot, without an error (etcd issue 8411)",
        place: "server/api/watch.rs, watch",
        anomaly: "poll-skip",
    },
    BugSpec {
        bug: Bug::ReplyBeforeFsync,
        name: "reply-before-fsync",
        meaning: "a node without a single leader acknowledges a write before it is synced to \
                  disk",
        place: "eventual/disk.rs, hold",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::ReuseWriterId,
        name: "reuse-writer-id",
        meaning: "a node tags its writes with its name alone, so after it has lost data, new \
                  writes look like old ones (Riak, issue 679)",
        place: "eventual/writer.rs, new_id",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::MergeDropsSibling,
        name: "merge-drops-sibling",
        meaning: "a merge of two records keeps only two of their siblings",
        place: "eventual/record.rs, merge_siblings",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::FeedSkipsGap,
        name: "feed-skips-gap",
        meaning: "a node confirms a position in another node's feed although earlier changes \
                  were lost on the way",
        place: "eventual/feed.rs, receive",
        anomaly: "divergence",
    },
    BugSpec {
        bug: Bug::DropHintEarly,
        name: "drop-hint-early",
        meaning: "a node drops a hint when it sends it, not when the replica has confirmed it",
        place: "eventual/replication.rs, send_changes",
        anomaly: "lost-write",
    },
    BugSpec {
        bug: Bug::CountAnswerTwice,
        name: "count-answer-twice",
        meaning: "a coordinator that is a replica itself counts its own response twice",
        place: "eventual/quorum.rs, count",
        anomaly: "stale-read",
    },
    BugSpec {
        bug: Bug::CopyDespiteLocks,
        name: "copy-despite-locks",
        meaning: "a move copies a range while a prepared transaction can still write to it",
        place: "sharded/migration.rs, next_chunk",
        anomaly: "wrong-total",
    },
    BugSpec {
        bug: Bug::AbortWithoutAsking,
        name: "abort-without-asking",
        meaning: "a participant that is in doubt aborts without asking whether the transaction has \
                  committed",
        place: "sharded/two_phase.rs, resolve_in_doubt",
        anomaly: "wrong-total",
    },
    BugSpec {
        bug: Bug::ResendForwardedWrite,
        name: "resend-forwarded-write",
        meaning: "a router whose connection breaks resends its pending writes to another replica",
        place: "sharded/forward.rs, on_link_lost",
        anomaly: "duplicate",
    },
];

impl Bug {
    /// The bug's name on the command line.
    pub fn name(self) -> &'static str {
        BUGS[self as usize].name
    }

    pub(super) fn needs_shards(self) -> bool {
        BUGS[self as usize].place.starts_with("sharded/")
    }

    /// The `leaders` values under which the bug's code runs.
    pub(super) fn leaders(self) -> &'static [&'static str] {
        match (self, BUGS[self as usize].place.split('/').next()) {
            (Bug::DropHintEarly | Bug::CountAnswerTwice, _) => &["none"],
            (_, Some("eventual")) => &["many", "none"],
            (_, Some("single_leader" | "sharded")) => &["one"],
            _ => &["one", "many", "none"],
        }
    }
}

/// A set of bugs.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Bugs(u64);

impl Bugs {
    /// The empty set.
    pub const NONE: Bugs = Bugs(0);

    /// Whether the set contains a bug.
    pub fn has(self, bug: Bug) -> bool {
        self.0 & (1 << bug as u32) != 0
    }

    /// Returns this set with `bug` added.
    #[must_use]
    pub fn with(self, bug: Bug) -> Self {
        Bugs(self.0 | (1 << bug as u32))
    }

    /// Whether no bug is enabled.
    pub fn is_empty(self) -> bool {
        self == Bugs::NONE
    }

    /// The [`BUGS`] rows for the enabled bugs.
    pub fn rows(self) -> impl Iterator<Item = &'static BugSpec> {
        BUGS.iter().filter(move |row| self.has(row.bug))
    }
}

impl fmt::Debug for Bugs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.rows().map(|row| row.name)).finish()
    }
}

impl FromStr for Bug {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        let row = BUGS.iter().find(|row| row.name == text);
        row.map(|row| row.bug).ok_or_else(|| {
            let known = BUGS.map(|row| row.name).join(", ");
            InvalidValue::new(format!("one of {known}"), text)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bug_has_one_row_and_its_name_parses() {
        for (at, row) in BUGS.iter().enumerate() {
            assert_eq!(row.bug as usize, at, "{}: the list is in the order of the enum", row.name);
            assert_eq!(row.name.parse(), Ok(row.bug));
            let alone = Bugs::NONE.with(row.bug);
            assert_eq!(alone.rows().map(|row| row.name).collect::<Vec<_>>(), [row.name]);
        }
        let unknown: Result<Bug, _> = "vote-thrice".parse();
        assert!(unknown.is_err_and(|error| error.to_string().contains("vote-twice")));
    }

    #[test]
    fn the_documentation_lists_every_bug() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/README.md");
        let page = std::fs::read_to_string(path).expect("the page is there");
        for row in BUGS {
            assert!(page.contains(&format!("| `{}` |", row.name)), "{} is not in it", row.name);
        }
    }

    #[test]
    fn every_bug_is_in_the_function_that_its_row_names() {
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
