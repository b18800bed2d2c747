//! The log commands that groups use to move ranges and to commit transactions together.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::map::{GroupId, Range};
use crate::state::validate::check_entry;
use crate::state::{InvalidRequest, TRANSACTION_BYTES_MAX};

/// Identifies one attempt at a cross-shard transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct TransactionId {
    /// Identifies the coordinator's process. It is random, and changes when the node restarts.
    pub(crate) coordinator: u64,
    pub(crate) number: u64,
}

/// New values by key; `None` deletes the key.
pub(crate) type Writes = Vec<(Arc<str>, Option<Arc<str>>)>;

/// The keys that an operation uses in one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Scope {
    /// Keys that are only read.
    pub(crate) reads: BTreeSet<Arc<str>>,
    /// Keys that may be written.
    pub(crate) writes: BTreeSet<Arc<str>>,
    pub(crate) listing: Option<Listing>,
}

/// One group's part of a list. It covers all keys with a prefix, including keys that don't exist
/// yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Listing {
    pub(crate) prefix: Arc<str>,
    /// The ranges that the router expects this group to own. The group refuses unless it owns them
    /// all, so an outdated map can't make a list incomplete.
    pub(crate) ranges: Vec<Range>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ShardCommand {
    /// Starts moving `range`, or as much of it as this group owns contiguously from its start. If
    /// this group has nothing to move, the response names the start's owner. Otherwise it is
    /// `Busy`.
    Move { range: Range, to: GroupId, freezes: bool },
    /// At the target: stores one chunk of a moving range. With the last chunk, the target becomes
    /// the owner.
    Install {
        source: GroupId,
        number: u64,
        range: Range,
        entries: Vec<(Arc<str>, Arc<str>)>,
        is_last: bool,
    },
    /// At the source: gives up the moved range, and deletes its next chunk.
    Drop { number: u64 },
    /// Locks the keys and returns their values. `anchor` is the group that records the decision.
    Prepare { id: TransactionId, anchor: GroupId, scope: Scope },
    /// At the anchor group: commits, and records every other participant's writes.
    Decide { id: TransactionId, writes: BTreeMap<GroupId, Writes> },
    /// Applies the writes and releases the locks.
    Commit { id: TransactionId, writes: Writes },
    /// Releases the locks. The response is `Busy` if this group has already decided to commit.
    Abort { id: TransactionId },
    /// At the anchor group: drops the decision, because every participant has committed.
    Forget { id: TransactionId },
    /// At the source: the target refused the move, so the range stays here.
    Cancel { number: u64 },
    /// Forgets the waiting writers that were last refused at or before this index.
    ExpireWaiting { upto: u64 },
}

impl Scope {
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Arc<str>> {
        self.reads.iter().chain(&self.writes)
    }

    /// Whether the scope needs a shared lock on a key.
    pub(super) fn is_read(&self, key: &str) -> bool {
        let is_listed = |listing: &Listing| key.starts_with(&*listing.prefix);
        self.reads.contains(key) || self.listing.as_ref().is_some_and(is_listed)
    }

    pub(super) fn listed_ranges(&self) -> impl Iterator<Item = &Range> {
        self.listing.iter().flat_map(|listing| &listing.ranges)
    }

    pub(in crate::state) fn validate(&self) -> Result<(), InvalidRequest> {
        let prefix = self.listing.iter().map(|listing| &listing.prefix);
        check_entries(self.keys().chain(prefix).map(|key| (key, None)))?;

        // A prefix's end bound can be one byte longer than the longest key.
        let bounds = self.listed_ranges().flat_map(|range| range.end.iter().chain([&range.start]));
        check_size(bounds.map(|bound| bound.len() + 1).sum())
    }
}

impl ShardCommand {
    pub(crate) fn validate(&self) -> Result<(), InvalidRequest> {
        match self {
            ShardCommand::Move { range, .. } => check_range(range),
            ShardCommand::Install { range, entries, .. } => {
                check_range(range)?;
                check_entries(entries.iter().map(|(key, value)| (key, Some(value))))
            }
            ShardCommand::Prepare { scope, .. } => scope.validate(),
            ShardCommand::Decide { writes, .. } => check_writes(writes.values().flatten()),
            ShardCommand::Commit { writes, .. } => check_writes(writes.iter()),
            ShardCommand::Drop { .. }
            | ShardCommand::Abort { .. }
            | ShardCommand::Forget { .. }
            | ShardCommand::Cancel { .. }
            | ShardCommand::ExpireWaiting { .. } => Ok(()),
        }
    }

    /// Whether the quota applies to this command. A prepared transaction must be able to commit, so
    /// we check the quota when preparing. `Install` checks the quota itself, because it must then
    /// end its move.
    pub(in crate::state) fn may_add_data(&self) -> bool {
        matches!(self, ShardCommand::Prepare { scope, .. } if !scope.writes.is_empty())
    }
}

fn check_range(range: &Range) -> Result<(), InvalidRequest> {
    check_entries(range.end.iter().chain([&range.start]).map(|bound| (bound, None)))?;
    if !range.ends_after(&range.start) {
        return Err(InvalidRequest::EmptyRange(range.to_string()));
    }
    Ok(())
}

fn check_writes<'a>(
    writes: impl Iterator<Item = &'a (Arc<str>, Option<Arc<str>>)>,
) -> Result<(), InvalidRequest> {
    check_entries(writes.map(|(key, value)| (key, value.as_ref())))
}

fn check_entries<'a>(
    entries: impl Iterator<Item = (&'a Arc<str>, Option<&'a Arc<str>>)>,
) -> Result<(), InvalidRequest> {
    let mut bytes = 0;
    for (key, value) in entries {
        let value = value.map_or("", |value| value);
        bytes += check_entry(key, value)?;
    }
    check_size(bytes)
}

fn check_size(bytes: usize) -> Result<(), InvalidRequest> {
    if bytes > TRANSACTION_BYTES_MAX {
        return Err(InvalidRequest::TooLong {
            field: "transaction",
            limit: TRANSACTION_BYTES_MAX,
            bytes,
        });
    }
    Ok(())
}
