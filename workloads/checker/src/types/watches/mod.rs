//! Checks that every watcher sees each change exactly once, in revision order. For example, if one
//! watcher sees revisions 4, 5 and 6, but another goes straight from 4 to 6, the second skipped a
//! change.
//!
//! These are the *ordered*, *unique*, *reliable* and *resumable* guarantees from etcd's manual
//! ("etcd API guarantees", Watch APIs). Consul and ZooKeeper do not guarantee to show every change.
//!
//! Changes must be unique. There is no limit on how long a change may be delayed, so a change that
//! no watcher saw is undecided unless a later change was seen. So are watchers that ended at
//! different revisions.
//!
//! We first compare what each watcher saw with the writes' real-time order, and then compare the
//! watchers with each other, by revision. The check takes O(n log n) time for n writes and events.

pub(crate) mod data;
mod explain;
mod revisions;

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;
use splitbrain_history::operation::stream::Event;
use splitbrain_history::operation::{Key, NodeId, Op, Reply, Value};
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};
use splitbrain_history::{self as history, History, OperationId};

use crate::support::findings::{Findings, Rank, restore_ids};
use crate::support::observation::{Observation, numbered, observe};
use crate::support::{Undecidable, unjudged};

pub(crate) const NAME: &str = "watch";

/// A write or a watch.
pub type Operation = Observation<Action>;

/// A request on the watched keys and its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// A key was written or deleted.
    Write(Change),
    /// A client watched for a while.
    Watch {
        /// The changes that the client saw, in order.
        seen: Vec<Change>,
        /// Where the watch began and ended.
        span: Span,
        /// Whether this is a final watch, which lasts until the keys no longer change.
        is_final: bool,
    },
}

/// What a write does, and what a watcher is told about it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Change {
    /// A key's new value.
    Write(Key, Value),
    /// A key was deleted.
    Delete(Key),
}

/// A watch's position among all changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The first revision that the client asked for.
    from: u64,
    /// The revision of each change that was seen.
    revisions: Vec<u64>,
    /// The oldest revision that the store still had, if it ended the watch because of compaction.
    compacted: Option<u64>,
    /// The node that responded.
    node: Option<NodeId>,
}

/// One change that a client saw.
#[derive(Clone, Copy, Debug)]
struct WatchEvent<'h> {
    change: &'h Change,
    revision: u64,
    /// The watch that showed the change.
    by: OperationId,
}

/// An anomaly's proof, apart from its culprit.
#[derive(Clone, Copy, Debug)]
enum WatchViolation<'h> {
    /// Revisions went backwards within one watch.
    Backwards,
    /// A change is older than its watch's first revision.
    BeforeStart { event: WatchEvent<'h>, from: u64 },
    /// A change was never made, or its write failed.
    Unwritten { event: WatchEvent<'h>, failed: Option<OperationId> },
    /// A change was seen before it was made.
    FutureRead { event: WatchEvent<'h>, write: OperationId },
    /// A change was seen for the second time.
    Duplicate { event: WatchEvent<'h>, first: WatchEvent<'h> },
    /// A change follows another change whose write only began after its own write had ended.
    OutOfOrder {
        event: WatchEvent<'h>,
        write: OperationId,
        after: WatchEvent<'h>,
        later: OperationId,
    },
    /// No watcher saw a change, but one saw a change that was made later.
    Missed { change: &'h Change, after: WatchEvent<'h>, later: OperationId },
    /// A watch skipped over a change that another watch saw.
    Skipped { missed: WatchEvent<'h>, write: OperationId, next: WatchEvent<'h>, from: u64 },
    /// Two watchers saw different changes at the same revision.
    Diverged { event: WatchEvent<'h>, other: WatchEvent<'h> },
}

/// The write that made each change.
type Writes<'h> = FxHashMap<&'h Change, OperationId>;

/// Judges a `watch` workload history.
pub fn check_run(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }

    let (operations, original) = observe(history, convert);
    let judgement = restore_ids(check(&operations), &original);
    if judgement.verdict == Verdict::Pass
        && let Some(node) = find_silent_node(history)
    {
        return Judgement::unknown(NAME, format!("{node} did not respond to its final watch"));
    }
    judgement
}

/// Converts a write, a delete or a successful watch from a run's history.
fn convert(operation: &history::Operation) -> Option<Action> {
    let change = |Event { key, value, .. }: &Event| match value {
        Some(value) => Change::Write(key.clone(), *value),
        None => Change::Delete(key.clone()),
    };

    match (&operation.op, operation.reply()) {
        (Op::Write { key, value }, _) => Some(Action::Write(Change::Write(key.clone(), *value))),
        (Op::Delete { key }, _) => Some(Action::Write(Change::Delete(key.clone()))),
        (Op::Watch { from, .. }, Some(Reply::Watched(watched))) => {
            let span = Span {
                from: *from,
                revisions: watched.events.iter().map(|event| event.revision).collect(),
                compacted: watched.compacted,
                node: operation.node,
            };
            let seen = watched.events.iter().map(change).collect();
            Some(Action::Watch { seen, span, is_final: operation.is_final() })
        }
        _ => None,
    }
}

/// Returns a node that did not respond to its last final watch. A node may refuse watches, but if
/// it doesn't respond at all, it may have stopped delivering changes.
fn find_silent_node(history: &History) -> Option<NodeId> {
    let last_watches: BTreeMap<NodeId, &history::Operation> = history
        .operations
        .iter()
        .filter(|watch| watch.is_final() && matches!(watch.op, Op::Watch { .. }))
        .filter_map(|watch| Some((watch.node?, watch)))
        .collect();

    let (node, _) = last_watches
        .iter()
        .find(|(_, watch)| watch.reply().is_none() && !watch.outcome.is_refusal())?;
    Some(*node)
}

/// Judges all watchers. The verdict is `unknown` if some changes may not have been delivered yet.
fn check(operations: &[Operation]) -> Judgement {
    let writes = match index_writes(operations) {
        Ok(writes) => writes,
        Err(why) => return Judgement::unknown(NAME, why),
    };

    let mut findings = Findings::new();
    let (verdict, summary) = revisions::check(operations, &writes, &mut findings);
    findings.judge(NAME, verdict, summary, |candidate| explain::anomaly(operations, candidate))
}

const NOTHING_SEEN: &str = "no watch showed a change, so nothing can be checked";

/// Returns the write for each change, preferring a write that did not fail. Fails if several writes
/// may have made the same change.
fn index_writes(operations: &[Operation]) -> Result<Writes<'_>, Undecidable> {
    let mut writes: Writes<'_> = FxHashMap::default();
    for (id, operation) in numbered(operations) {
        let Action::Write(change) = &operation.what else { continue };

        let earlier = writes.get(change).copied();
        if earlier.is_none_or(|earlier| operations[earlier.0 as usize].is_failed) {
            writes.insert(change, id);
        } else if !operation.is_failed {
            return Err(Undecidable::RepeatedChange(change.to_string()));
        }
    }
    Ok(writes)
}

/// Compares a sequence of `events` (the changes that watches showed) with the `writes` that made
/// them. Reports events that no write explains, that are repeated, that were seen before their
/// write began, or whose order contradicts their writes' real-time order.
fn check_against_writes<'h>(
    operations: &[Operation],
    writes: &Writes<'_>,
    events: &[WatchEvent<'h>],
    findings: &mut Findings<WatchViolation<'h>>,
) {
    let mut seen: FxHashMap<&Change, WatchEvent<'h>> = FxHashMap::default();
    // The event whose write began last so far, and that write. IDs are in invocation order.
    let mut began_last: Option<(WatchEvent<'h>, OperationId)> = None;

    for &event in events {
        let WatchEvent { change, by, .. } = event;
        let Some(&write) = writes.get(change) else {
            let proof = WatchViolation::Unwritten { event, failed: None };
            report(findings, AnomalyKind::Phantom, by, proof);
            continue;
        };
        let write_operation = &operations[write.0 as usize];
        if write_operation.is_failed {
            let proof = WatchViolation::Unwritten { event, failed: Some(write) };
            report(findings, AnomalyKind::AbortedRead, by, proof);
            continue;
        }

        let seen_before = seen.insert(change, event);
        if let Some(first) = seen_before {
            let proof = WatchViolation::Duplicate { event, first };
            report(findings, AnomalyKind::Duplicate, by, proof);
            continue;
        }
        if operations[by.0 as usize].is_before(write_operation) {
            let proof = WatchViolation::FutureRead { event, write };
            report(findings, AnomalyKind::FutureRead, by, proof);
        }

        // An event must not follow another event whose write only began after its own write had
        // ended.
        if let Some((other_event, other_write)) = began_last
            && write_operation.is_before(&operations[other_write.0 as usize])
        {
            let proof =
                WatchViolation::OutOfOrder { event, write, after: other_event, later: other_write };
            report(findings, AnomalyKind::OutOfOrder, by, proof);
        } else if began_last.is_none_or(|(_, other_write)| other_write <= write) {
            began_last = Some((event, write));
        }
    }
}

impl WatchViolation<'_> {
    /// Returns the operations that, together with the culprit, prove the violation.
    fn others(self) -> Vec<OperationId> {
        match self {
            WatchViolation::Backwards | WatchViolation::BeforeStart { .. } => Vec::new(),
            WatchViolation::Unwritten { failed, .. } => failed.into_iter().collect(),
            WatchViolation::FutureRead { write, .. } => vec![write],
            WatchViolation::Duplicate { first, .. } => vec![first.by],
            WatchViolation::OutOfOrder { write, after, later, .. } => vec![write, after.by, later],
            WatchViolation::Missed { after, later, .. } => vec![after.by, later],
            WatchViolation::Skipped { missed, write, .. } => vec![missed.by, write],
            WatchViolation::Diverged { other, .. } => vec![other.by],
        }
    }
}

fn report<'h>(
    findings: &mut Findings<WatchViolation<'h>>,
    kind: AnomalyKind,
    culprit: OperationId,
    proof: WatchViolation<'h>,
) {
    let others = proof.others();
    let span = others.iter().map(|id| u64::from(id.0.abs_diff(culprit.0))).max();
    let rank = Rank { operations: 1 + others.len() as u64, span: span.unwrap_or(0) };
    findings.add(kind, culprit, rank, proof);
}
