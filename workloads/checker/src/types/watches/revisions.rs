//! Compares watches that may begin at any revision.
//!
//! A watch covers the revisions from its start to its last event, and must show every change in
//! that range. Revisions may have gaps. A write does not return its revision, so if no watch saw
//! it, we place it by real time: after the changes that ended before it began, and before the
//! changes that began after it ended.
//!
//! For example, suppose an acknowledged write must lie between revisions 4 and 7. If watches
//! covered 5 and 6 without showing it, they missed it.

use std::collections::BTreeMap;

use rustc_hash::FxHashSet;
use splitbrain_history::names::counted;
use splitbrain_history::operation::NodeId;
use splitbrain_history::verdict::{AnomalyKind, Verdict};

use super::{
    Action, Change, NOTHING_SEEN, Operation, Span, WatchEvent, WatchViolation, Writes,
    check_against_writes, report,
};
use crate::support::findings::Findings;
use crate::support::observation::numbered;

/// A successful watch that does not contradict itself or the writes.
struct Watch<'h> {
    from: u64,
    /// The events, in revision order.
    events: Vec<(u64, WatchEvent<'h>)>,
    compacted: Option<u64>,
    node: Option<NodeId>,
    is_final: bool,
}

impl Watch<'_> {
    /// Returns whether the watch got as far as `revision`, or was told that this revision was
    /// compacted.
    fn has_reached(&self, revision: u64) -> bool {
        let is_compacted = self.compacted.is_some_and(|oldest_kept| oldest_kept > revision);
        is_compacted || self.events.last().is_some_and(|(last, _)| *last >= revision)
    }
}

/// The change at each revision, according to the first watch that saw one there.
type Changes<'h> = BTreeMap<u64, WatchEvent<'h>>;

/// Counts the acknowledged writes that no watcher saw, but that we can't prove were missed.
#[derive(Default)]
struct Unseen {
    /// Writes whose revisions may have been compacted before a watch reached them.
    compacted: u64,
    /// Writes that may have come after the last watch.
    late: u64,
}

/// Reports the anomalies. Returns the verdict and summary to use if there are none.
pub(super) fn check<'h>(
    operations: &'h [Operation],
    writes: &Writes<'_>,
    findings: &mut Findings<WatchViolation<'h>>,
) -> (Verdict, String) {
    let watches = valid_watches(operations, writes, findings);
    let changes = merge_watches(&watches, findings);

    let merged: Vec<WatchEvent<'h>> = changes.values().copied().collect();
    check_against_writes(operations, writes, &merged, findings);
    for watch in &watches {
        report_skip(watch, &changes, writes, findings);
    }
    let unseen = find_missed_writes(operations, writes, &watches, &changes, findings);

    let is_acknowledged =
        |event: &WatchEvent<'_>| operations[writes[event.change].0 as usize].is_done();
    match changes.iter().rfind(|(_, event)| is_acknowledged(event)) {
        Some((&last, _)) => summarize(&watches, changes.len() as u64, last, &unseen),
        None => (Verdict::Unknown, NOTHING_SEEN.to_string()),
    }
}

/// Returns the change at each revision, and reports watches that saw a different change there.
fn merge_watches<'h>(
    watches: &[Watch<'h>],
    findings: &mut Findings<WatchViolation<'h>>,
) -> Changes<'h> {
    let mut changes = Changes::new();
    for &(revision, event) in watches.iter().flat_map(|watch| &watch.events) {
        let other = *changes.entry(revision).or_insert(event);
        if other.change != event.change {
            let proof = WatchViolation::Diverged { event, other };
            report(findings, AnomalyKind::InconsistentOffsets, event.by, proof);
        }
    }
    changes
}

/// Reports the first known change that a watch skipped.
fn report_skip<'h>(
    watch: &Watch<'h>,
    changes: &Changes<'h>,
    writes: &Writes<'_>,
    findings: &mut Findings<WatchViolation<'h>>,
) {
    let from = watch.from;
    for ((&due, &missed), &(revision, next)) in changes.range(from..).zip(&watch.events) {
        if revision != due {
            let proof =
                WatchViolation::Skipped { missed, write: writes[missed.change], next, from };
            report(findings, AnomalyKind::PollSkip, next.by, proof);
            return;
        }
    }
}

/// Returns the verdict and summary to use if there is no anomaly. That is a pass, unless the
/// watches saw too little. `changes` is how many changes they saw, and `last` is the highest
/// revision among the acknowledged changes. `unseen` counts the acknowledged writes that no watch
/// showed, perhaps because they came too late for the watches or were compacted.
fn summarize(watches: &[Watch<'_>], changes: u64, last: u64, unseen: &Unseen) -> (Verdict, String) {
    // For each node, whether one of its final watches reached the last revision.
    let mut has_finished: BTreeMap<Option<NodeId>, bool> = BTreeMap::new();
    for watch in watches.iter().filter(|watch| watch.is_final) {
        *has_finished.entry(watch.node).or_default() |= watch.has_reached(last);
    }

    let writes = |number| counted(number, "acknowledged write");
    let seen = counted(changes, "change");
    let undecided = |why: String| (Verdict::Unknown, why);

    if has_finished.is_empty() {
        return undecided("no final watch got a response".to_string());
    }
    if unseen.late > 0 {
        let late = writes(unseen.late);
        return undecided(format!("no watcher saw {late}: the watches may have ended too early"));
    }
    if let Some((node, _)) = has_finished.iter().find(|(_, has_finished)| !**has_finished) {
        let node = node.map_or(String::new(), |node| format!(" at {node}"));
        return undecided(format!(
            "the final watch{node} did not reach revision {last}, which other watches saw"
        ));
    }
    // Compaction excuses unseen writes, but only as many as the changes that we did check.
    if unseen.compacted > changes {
        let compacted = writes(unseen.compacted);
        return undecided(format!(
            "watchers saw only {seen}; {compacted} may have been compacted first"
        ));
    }

    let mut summary = format!("{seen} watched: none missed, none twice, in one order");
    if unseen.compacted > 0 {
        summary += &format!("; {} not checked because of compaction", writes(unseen.compacted));
    }
    (Verdict::Pass, summary)
}

/// Checks each successful watch on its own: its events must not precede the revision `from` that it
/// asked for, must agree with the writes, and must have increasing revisions. Reports the invalid
/// watches and only returns the valid ones, because an invalid watch would also differ from all the
/// others.
fn valid_watches<'h>(
    operations: &'h [Operation],
    writes: &Writes<'_>,
    findings: &mut Findings<WatchViolation<'h>>,
) -> Vec<Watch<'h>> {
    let mut watches = Vec::new();
    for (by, operation) in numbered(operations).filter(|(_, operation)| operation.is_done()) {
        let Action::Watch { seen, span, is_final } = &operation.what else { continue };
        let &Span { from, ref revisions, compacted, node } = span;
        let events: Vec<WatchEvent<'h>> = seen
            .iter()
            .zip(revisions)
            .map(|(change, revision)| WatchEvent { change, revision: *revision, by })
            .collect();

        let found_before = findings.count();
        if let Some(&event) = events.iter().find(|event| event.revision < from) {
            let proof = WatchViolation::BeforeStart { event, from };
            report(findings, AnomalyKind::NonmonotonicPoll, by, proof);
        }
        check_against_writes(operations, writes, &events, findings);
        if findings.count() > found_before {
            continue;
        }

        if !revisions.is_sorted_by(|previous, next| previous < next) {
            report(findings, AnomalyKind::OutOfOrder, by, WatchViolation::Backwards);
            continue;
        }

        let events = revisions.iter().copied().zip(events).collect();
        watches.push(Watch { from, events, compacted, node, is_final: *is_final });
    }
    watches
}

/// Reports acknowledged writes that no watcher saw, even though watches covered every revision that
/// they could have. Returns counts for the other unseen writes.
///
/// A write does not return its revision, so we bound it by real time. For example, suppose a write
/// began after revision 4's write had ended, and ended before revision 7's write began. It was
/// missed if watches covered 5 and 6.
fn find_missed_writes<'h>(
    operations: &'h [Operation],
    writes: &Writes<'_>,
    watches: &[Watch<'h>],
    changes: &Changes<'h>,
    findings: &mut Findings<WatchViolation<'h>>,
) -> Unseen {
    // A change still counts as seen if only an invalid watch showed it.
    let mut seen: FxHashSet<&Change> = FxHashSet::default();
    for operation in operations {
        if let Action::Watch { seen: shown, .. } = &operation.what {
            seen.extend(shown);
        }
    }

    let timeline = ChangeTimeline::new(operations, writes, changes);
    let covered = covered(watches);
    // Some node has compacted all revisions below this one.
    let oldest_kept = watches.iter().filter_map(|watch| watch.compacted).max();

    let mut unseen = Unseen::default();
    for (id, operation) in numbered(operations).filter(|(_, operation)| operation.is_done()) {
        let Action::Write(change) = &operation.what else { continue };
        if seen.contains(change) {
            continue;
        }

        // The write has at least this revision, or a watch would have shown it.
        let lowest = first_uncovered(&covered, timeline.lowest_revision(operation));
        if let Some((revision, after)) = timeline.first_change_after(operation)
            && lowest >= revision
        {
            let proof = WatchViolation::Missed { change, after, later: writes[after.change] };
            report(findings, AnomalyKind::PollSkip, id, proof);
        } else if oldest_kept.is_some_and(|oldest_kept| lowest < oldest_kept) {
            unseen.compacted += 1;
        } else {
            unseen.late += 1;
        }
    }
    unseen
}

/// Places a write among the known changes by real time.
struct ChangeTimeline<'h> {
    /// The changes, in revision order.
    changes: Vec<(u64, WatchEvent<'h>)>,
    /// For each change, the latest write invocation up to that change.
    began: Vec<u64>,
    /// For each change, the earliest write completion from that change on.
    ended: Vec<u64>,
}

impl<'h> ChangeTimeline<'h> {
    fn new(operations: &[Operation], writes: &Writes<'_>, changes: &Changes<'h>) -> Self {
        let mut began: Vec<u64> = Vec::with_capacity(changes.len());
        let mut ended: Vec<u64> = Vec::with_capacity(changes.len());
        for event in changes.values() {
            let write = &operations[writes[event.change].0 as usize];
            began.push(write.began);
            ended.push(write.ended.unwrap_or(u64::MAX));
        }

        for index in 1..changes.len() {
            began[index] = began[index].max(began[index - 1]);
            let back = changes.len() - 1 - index;
            ended[back] = ended[back].min(ended[back + 1]);
        }

        let changes = changes.iter().map(|(revision, event)| (*revision, *event)).collect();
        ChangeTimeline { changes, began, ended }
    }

    /// Returns the lowest revision that follows all changes that ended before `write` began.
    fn lowest_revision(&self, write: &Operation) -> u64 {
        let earlier = self.ended.partition_point(|ended| *ended < write.began);
        self.changes[..earlier].last().map_or(1, |(revision, _)| revision.saturating_add(1))
    }

    /// Returns the first change that began after `write` ended, with its revision.
    fn first_change_after(&self, write: &Operation) -> Option<(u64, WatchEvent<'h>)> {
        let index = self.began.partition_point(|began| Some(*began) < write.ended);
        self.changes.get(index).copied()
    }
}

/// Returns the revisions that the watches cover, as sorted, maximal, half-open ranges.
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

/// Returns the first revision from `revision` on that is in none of the `ranges` that [`covered`] returned.
fn first_uncovered(ranges: &[(u64, u64)], revision: u64) -> u64 {
    let begun = ranges.partition_point(|(from, _)| *from <= revision);
    ranges[..begun].last().map_or(revision, |(_, to)| revision.max(*to))
}
