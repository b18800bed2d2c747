//! Compares watches that may begin at any revision.
//!
//! A watch covers the revisions from its start to its last event, and must have every change among them.
//! Revisions may have gaps. A write does not return its revision, so an unseen one is placed by real time:
//! after the changes that ended before it began, and before those that began after it ended.

use std::collections::BTreeMap;

use rustc_hash::FxHashSet;

use super::{
    Action, Change, NOTHING_SEEN, Operation, Span, WatchEvent, WatchViolation, Writes,
    check_against_writes, push,
};
use crate::checker::observation::numbered;
use crate::checker::support::findings::Findings;
use crate::names::counted;
use crate::operation::NodeId;
use crate::verdict::{AnomalyKind, Verdict};

/// An answered watch that does not contradict itself or the writes.
struct Watch<'h> {
    from: u64,
    /// In the order of their revisions.
    events: Vec<(u64, WatchEvent<'h>)>,
    compacted: Option<u64>,
    node: Option<NodeId>,
    is_final: bool,
}

/// The change at each revision, according to the first watch that saw one there.
type Changes<'h> = BTreeMap<u64, WatchEvent<'h>>;

/// The numbers of acknowledged writes that no watcher saw, and that are not proven to be missed.
#[derive(Default)]
struct Unseen {
    /// Their revisions may have been compacted before a watch reached them.
    compacted: u64,
    /// They may follow the last watch.
    late: u64,
}

/// Reports the anomalies. Returns the verdict and the summary for the case that there are none.
pub(super) fn check<'h>(
    operations: &'h [Operation],
    writes: &Writes<'_>,
    findings: &mut Findings<WatchViolation<'h>>,
) -> (Verdict, String) {
    let watches = valid_watches(operations, writes, findings);
    let mut changes = Changes::new();
    for &(revision, event) in watches.iter().flat_map(|watch| &watch.events) {
        let other = *changes.entry(revision).or_insert(event);
        if other.change != event.change {
            let proof = WatchViolation::Diverged { event, other, before: None };
            push(findings, AnomalyKind::InconsistentOffsets, event.by, proof);
        }
    }
    let merged: Vec<WatchEvent<'h>> = changes.values().copied().collect();
    check_against_writes(operations, writes, &merged, findings);
    for Watch { from, events, .. } in &watches {
        let mut pairs = changes.range(from..).zip(events);
        if let Some(((_, &missed), &(_, next))) = pairs.find(|((due, _), (got, _))| *due != got) {
            let proof =
                WatchViolation::Skipped { missed, write: writes[missed.change], next, from: *from };
            push(findings, AnomalyKind::PollSkip, next.by, proof);
        }
    }
    let unseen = find_missed_writes(operations, writes, &watches, &changes, findings);

    let is_acknowledged =
        |event: &WatchEvent<'_>| operations[writes[event.change].0 as usize].is_done();
    let Some((&last, _)) = changes.iter().rfind(|(_, event)| is_acknowledged(event)) else {
        return (Verdict::Unknown, NOTHING_SEEN.to_string());
    };
    let mut has_finished: BTreeMap<Option<NodeId>, bool> = BTreeMap::new();
    for watch in watches.iter().filter(|watch| watch.is_final) {
        *has_finished.entry(watch.node).or_default() |= watch.compacted > Some(last)
            || watch.events.last().is_some_and(|(revision, _)| *revision >= last);
    }
    let writes = |number| counted(number, "acknowledged write");
    let seen = counted(changes.len() as u64, "change");
    let why = if has_finished.is_empty() {
        "no final watch was answered".to_string()
    } else if unseen.late > 0 {
        format!("no watcher saw {}: the watches may have ended before", writes(unseen.late))
    } else if let Some((node, _)) = has_finished.iter().find(|(_, has_finished)| !**has_finished) {
        let node = node.map_or(String::new(), |node| format!(" at {node}"));
        format!("the final watch{node} did not reach revision {last}, which other watches saw")
    } else if unseen.compacted > changes.len() as u64 {
        format!(
            "watchers saw only {seen}; {} may have been compacted first",
            writes(unseen.compacted)
        )
    } else {
        let mut summary = format!("{seen} watched: none missed, none twice, in one order");
        if unseen.compacted > 0 {
            summary += &format!("; {} not checked because of compaction", writes(unseen.compacted));
        }
        return (Verdict::Pass, summary);
    };
    (Verdict::Unknown, why)
}

/// Checks each watch by itself. An invalid one would also differ from all others, so it is left out.
fn valid_watches<'h>(
    operations: &'h [Operation],
    writes: &Writes<'_>,
    findings: &mut Findings<WatchViolation<'h>>,
) -> Vec<Watch<'h>> {
    let mut watches = Vec::new();
    for (by, operation) in numbered(operations).filter(|(_, operation)| operation.is_done()) {
        let Action::Watch { seen, span, is_final } = &operation.what else { continue };
        let &Span::Revisions { from, ref revisions, compacted, node } = span else { continue };
        let event =
            |(change, revision): (_, &u64)| WatchEvent { change, revision: Some(*revision), by };
        let events: Vec<WatchEvent<'h>> = seen.iter().zip(revisions).map(event).collect();
        let found = findings.count();
        if let Some(&event) = events.iter().find(|event| event.revision < Some(from)) {
            push(
                findings,
                AnomalyKind::NonmonotonicPoll,
                by,
                WatchViolation::BeforeStart { event, from },
            );
        }
        check_against_writes(operations, writes, &events, findings);
        if findings.count() > found {
            continue;
        }
        if !revisions.is_sorted_by(|one, next| one < next) {
            push(findings, AnomalyKind::OutOfOrder, by, WatchViolation::Backwards);
            continue;
        }
        let events = revisions.iter().copied().zip(events).collect();
        watches.push(Watch { from, events, compacted, node, is_final: *is_final });
    }
    watches
}

/// Reports the acknowledged writes that no watcher saw, although watches covered every revision that they
/// can have.
fn find_missed_writes<'h>(
    operations: &'h [Operation],
    writes: &Writes<'_>,
    watches: &[Watch<'h>],
    changes: &Changes<'h>,
    findings: &mut Findings<WatchViolation<'h>>,
) -> Unseen {
    // A change that only an invalid watch showed was seen too.
    let seen = operations.iter().flat_map(|operation| match &operation.what {
        Action::Watch { seen, .. } => &seen[..],
        Action::Write(_) => &[],
    });
    let seen: FxHashSet<&Change> = seen.collect();
    let changes: Vec<(u64, WatchEvent<'h>)> =
        changes.iter().map(|(at, event)| (*at, *event)).collect();
    let write = |(_, event): &(u64, WatchEvent<'_>)| &operations[writes[event.change].0 as usize];
    // The latest invocation up to each change, and the earliest completion from each change on.
    let mut began: Vec<u64> = changes.iter().map(|change| write(change).began).collect();
    let mut ended: Vec<u64> =
        changes.iter().map(|change| write(change).ended.unwrap_or(u64::MAX)).collect();
    for index in 1..changes.len() {
        began[index] = began[index].max(began[index - 1]);
        let back = changes.len() - 1 - index;
        ended[back] = ended[back].min(ended[back + 1]);
    }
    let covered = covered(watches);
    let compacted = watches.iter().filter_map(|watch| watch.compacted).max();
    let mut unseen = Unseen::default();
    for (id, operation) in numbered(operations).filter(|(_, operation)| operation.is_done()) {
        let Action::Write(change) = &operation.what else { continue };
        if seen.contains(change) {
            continue;
        }
        let earlier = &changes[..ended.partition_point(|ended| *ended < operation.began)];
        let lowest = earlier.last().map_or(1, |(revision, _)| revision.saturating_add(1));
        let range = covered[..covered.partition_point(|(from, _)| *from <= lowest)].last();
        let uncovered = range.map_or(lowest, |(_, to)| lowest.max(*to));
        match changes.get(began.partition_point(|began| Some(*began) < operation.ended)) {
            Some(&(revision, after)) if uncovered >= revision => {
                let proof = WatchViolation::Missed { change, after, later: writes[after.change] };
                push(findings, AnomalyKind::PollSkip, id, proof);
            }
            _ if Some(uncovered) < compacted => unseen.compacted += 1,
            _ => unseen.late += 1,
        }
    }
    unseen
}

/// Returns the revisions that the watches cover, as sorted and maximal ranges that exclude their ends.
fn covered(watches: &[Watch<'_>]) -> Vec<(u64, u64)> {
    let range = |watch: &Watch<'_>| Some((watch.from, watch.events.last()?.0.saturating_add(1)));
    let mut ranges: Vec<(u64, u64)> = watches.iter().filter_map(range).collect();
    ranges.sort_unstable();
    ranges.dedup_by(|next, kept| {
        let is_adjacent = next.0 <= kept.1;
        if is_adjacent {
            kept.1 = kept.1.max(next.1);
        }
        is_adjacent
    });
    ranges
}
