//! The core's outputs, before they are encoded as [`Effect`](crate::replica::Effect)s.

use std::sync::Arc;

use super::log::{Entry, SharedBytes, Snapshot, WalRecord};
use super::message::Message;
use crate::replica::{Job, LockRequest, Severity};
use crate::request::{Outcome, RequestId};
use crate::state::Configuration;
use crate::storage::wal::Token;
use crate::types::{EntryId, LeaderId, NodeId};

#[derive(Clone, Debug)]
pub(crate) enum Action {
    Send {
        to: NodeId,
        message: Message,
    },
    Persist {
        records: Vec<WalRecord>,
        token: Token,
    },
    /// The entries up to this index are no longer needed on disk.
    Purge {
        upto: u64,
    },
    /// We truncated these entries because they conflict with a leader's log. This node had
    /// committed up to `committed`, so clients may have seen the entries up to there.
    Archive {
        entries: Vec<Entry>,
        committed: u64,
        leader_id: LeaderId,
    },
    Save {
        number: u64,
        snapshot: Arc<Snapshot>,
        received: bool,
        blocks_log: bool,
    },
    Compute {
        number: Option<u64>,
        job: Job<()>,
    },
    Reply {
        id: RequestId,
        outcome: Outcome,
    },
    Lock {
        number: u64,
        request: LockRequest,
    },
    Members(Arc<Configuration>),
    Report(Event),
}

/// A background job's result, for the snapshot that ends at the given entry.
#[derive(Clone, Debug)]
pub(crate) enum Computed {
    Image(EntryId, SharedBytes),
    /// `None` if the received bytes are damaged.
    Snapshot(EntryId, Option<Arc<Snapshot>>),
}

/// An event for the operator's log. [`Event::describe`] says what each one means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Leads(LeaderId),
    Follows(LeaderId),
    StepsDown { epoch: u64, why: &'static str },
    Outranked { epoch: u64, by: LeaderId },
    Suspects(Option<LeaderId>),
    SharedEpoch(LeaderId, LeaderId),
    StaleToken { token: u64, epoch: u64 },
    Truncated { after: u64, entries: u64, committed: u64 },
    Degraded,
    NoLongerDegraded,
    InSync(NodeId),
    FellBehind(NodeId),
    CatchesUp { node: NodeId, gtids: String },
    LostEntries { node: NodeId, confirmed: u64, left: u64 },
    SnapshotSaved { last: EntryId, bytes: u64 },
    SendsSnapshot { last: EntryId, to: NodeId, bytes: u64 },
    SnapshotInstalled(EntryId),
    SnapshotDamaged(EntryId),
    MayVote,
    NewDisk(NodeId),
    DiskAdmitted(NodeId),
    LearnerPromoted(NodeId),
    Removed(u64),
    Rejected { from: NodeId, why: String, count: u64 },
}

impl Event {
    /// Returns the event's severity and log message.
    pub(crate) fn describe(&self) -> (Severity, String) {
        macro_rules! line {
            ($severity:ident, $($format:tt)+) => { (Severity::$severity, format!($($format)+)) };
        }

        match self {
            Event::Leads(id) => line!(Info, "leads in epoch {}", id.epoch),
            Event::Follows(id) => line!(Info, "follows {} in epoch {}", id.node, id.epoch),
            Event::StepsDown { epoch, why } => line!(Info, "no longer leads epoch {epoch}: {why}"),
            Event::Outranked { epoch, by } => line!(
                Warning,
                "leads epoch {epoch} although {by} leads a later epoch: continues until it steps \
                 down"
            ),
            Event::Suspects(Some(id)) => line!(Info, "suspects its leader {}", id.node),
            Event::Suspects(None) => line!(Info, "suspects that there is no leader"),
            Event::SharedEpoch(first, second) => {
                line!(Warning, "two leaders share an epoch: {first}, {second}")
            }
            Event::StaleToken { token, epoch } => line!(
                Warning,
                "releases the lock: its token {token} is not greater than epoch {epoch}; help: \
                 check whether the lock service was replaced"
            ),
            Event::Truncated { after, entries, committed } => line!(
                Warning,
                "TRUNCATED: removed {entries} entries after entry {after}, {committed} of them \
                 committed here; they are archived in lost+found"
            ),
            Event::Degraded => line!(
                Warning,
                "no follower confirms in time: falls back to asynchronous replication"
            ),
            Event::NoLongerDegraded => {
                line!(Info, "followers have caught up: waits for them again")
            }
            Event::InSync(node) => line!(Info, "{node} has caught up and is in the in-sync set"),
            Event::FellBehind(node) => {
                line!(Warning, "{node} is too far behind and leaves the in-sync set")
            }
            Event::CatchesUp { node, gtids } => {
                line!(Info, "the log has entries that {node} lacks: {gtids}")
            }
            Event::LostEntries { node, confirmed, left } => line!(
                Warning,
                "{node} confirmed entries up to {confirmed}, but now has at most those up to \
                 {left}; this leader sends them again. The log of {node} was not synced, or its \
                 disk loses data"
            ),
            Event::SnapshotSaved { last, bytes } => {
                line!(Info, "saved a snapshot of {bytes} bytes up to {last}")
            }
            Event::SendsSnapshot { last, to, bytes } => {
                line!(Info, "sends {to} a snapshot of {bytes} bytes up to {last}")
            }
            Event::SnapshotInstalled(last) => {
                line!(Info, "its log now begins after a snapshot up to {last}")
            }
            Event::SnapshotDamaged(last) => {
                line!(Warning, "got a damaged snapshot up to {last}: asks for it again")
            }
            Event::MayVote => line!(Info, "may vote"),
            Event::NewDisk(node) => {
                line!(Info, "{node} is new or has another disk: it becomes a learner")
            }
            Event::DiskAdmitted(node) => {
                line!(Info, "{node} has caught up and counts for majorities")
            }
            Event::LearnerPromoted(node) => line!(Info, "{node} has caught up and becomes a voter"),
            Event::Removed(index) => {
                line!(Warning, "was removed from the cluster by entry {index}")
            }
            Event::Rejected { from, why, count } => {
                line!(Error, "REJECTED a message from {from} ({count} so far): {why}")
            }
        }
    }
}
