//! Compares watchers that all began with the first change: the log of each must be a prefix of the
//! longest one.

use rustc_hash::{FxHashMap, FxHashSet};

use super::{
    Action, Change, NOTHING_SEEN, Operation, Span, WatchEvent, WatchViolation, Writes,
    check_against_writes, report,
};
use crate::checker::observation::numbered;
use crate::checker::support::findings::Findings;
use crate::names::counted;
use crate::operation::ClientId;
use crate::verdict::{AnomalyKind, Verdict};

/// All changes that one client saw.
#[derive(Default)]
struct WatcherLog<'h> {
    events: Vec<WatchEvent<'h>>,
    revision: Option<i64>,
    is_final: bool,
}

/// Checks watchers that all began with the first change. The *log* of a watcher is all changes that it saw,
/// in order. It must agree with the writes, and be a prefix of the longest log. Returns the verdict and the
/// summary for the case that there is no anomaly.
pub(super) fn check<'h>(
    operations: &'h [Operation],
    writes: &Writes<'_>,
    findings: &mut Findings<WatchViolation<'h>>,
) -> (Verdict, String) {
    let logs = collect_logs(operations, findings);
    for log in &logs {
        check_against_writes(operations, writes, &log.events, findings);
    }
    let Some(longest) = logs.first().filter(|log| !log.events.is_empty()) else {
        return (Verdict::Unknown, NOTHING_SEEN.to_string());
    };

    // A log that is invalid by itself would also differ from all others, so compare them only if all are
    // valid.
    let mut unseen_writes = 0;
    if findings.is_empty() {
        let seen: FxHashSet<&Change> = longest.events.iter().map(|event| event.change).collect();
        for log in &logs[1..] {
            compare(longest, &seen, log, findings);
        }
        unseen_writes = find_missed_writes(operations, writes, longest, &seen, findings);
    }

    summarize(&logs, longest.events.len(), unseen_writes)
}

/// Returns the *log* of each client: all changes that its answered watches showed, in order. The longest
/// log comes first. Reports the watches in which the client saw the revisions go backwards.
fn collect_logs<'h>(
    operations: &'h [Operation],
    findings: &mut Findings<WatchViolation<'h>>,
) -> Vec<WatcherLog<'h>> {
    let mut logs: FxHashMap<ClientId, WatcherLog<'h>> = FxHashMap::default();
    for (by, operation) in numbered(operations) {
        let Action::Watch { seen, span: Span::Resumed { revision, is_backwards }, is_final } =
            &operation.what
        else {
            continue;
        };
        if *is_backwards {
            report(findings, AnomalyKind::OutOfOrder, by, WatchViolation::Backwards);
        }

        // After a watch without success, the client resumes from its earlier position and sees the same
        // changes again, so those of that watch do not count.
        if operation.is_done() {
            let log = logs.entry(operation.client).or_default();
            log.events.extend(seen.iter().map(|change| WatchEvent { change, revision: None, by }));
            log.revision = revision.or(log.revision);
            log.is_final |= is_final;
        }
    }

    let mut sorted: Vec<(ClientId, WatcherLog<'h>)> = logs.into_iter().collect();
    sorted.sort_by_key(|(client, log)| (std::cmp::Reverse(log.events.len()), *client));
    sorted.into_iter().map(|(_, log)| log).collect()
}

/// Returns the verdict and the summary for the case that there is no anomaly. The longest log has
/// `changes` changes, and lacks `unseen` acknowledged writes.
fn summarize(logs: &[WatcherLog<'_>], changes: usize, unseen: u64) -> (Verdict, String) {
    let behind = logs.iter().filter(|log| log.is_final && log.events.len() < changes).count();
    if unseen > 0 {
        let writes = counted(unseen, "acknowledged write");
        (Verdict::Unknown, format!("no watcher saw {writes}: the watches may have ended before"))
    } else if behind > 0 {
        let clients = counted(behind as u64, "client");
        (Verdict::Unknown, format!("{clients} had not seen all changes when the last watch ended"))
    } else {
        let clients = counted(logs.len() as u64, "client");
        let changes = counted(changes as u64, "change");
        let summary = format!("{clients} saw {changes}: none missed, none twice, in one order");
        (Verdict::Pass, summary)
    }
}

/// Reports the first position at which `log` is not a prefix of `longest`, whose changes are `seen`.
fn compare<'h>(
    longest: &WatcherLog<'h>,
    seen: &FxHashSet<&Change>,
    log: &WatcherLog<'h>,
    findings: &mut Findings<WatchViolation<'h>>,
) {
    let mut pairs = longest.events.iter().zip(&log.events);
    let Some(position) = pairs.position(|(expected, event)| expected.change != event.change) else {
        return check_complete(longest, log, findings);
    };
    let other = longest.events[position];
    let event = log.events[position];

    // If each watcher saw the other's change as well, only their orders differ.
    let is_later = log.events[position..].iter().any(|event| event.change == other.change);
    let kind = if seen.contains(event.change) && is_later {
        AnomalyKind::IncompatibleOrder
    } else {
        AnomalyKind::PollSkip
    };

    let before = position.checked_sub(1).map(|position| log.events[position].change);
    report(findings, kind, event.by, WatchViolation::Diverged { event, other, before });
}

/// Reports a proper prefix of `longest` whose watcher had reached the same revision.
fn check_complete<'h>(
    longest: &WatcherLog<'h>,
    log: &WatcherLog<'h>,
    findings: &mut Findings<WatchViolation<'h>>,
) {
    if let Some(&unseen) = longest.events.get(log.events.len())
        && let Some(revision) = log.revision
        && longest.revision == Some(revision)
    {
        let last = log.events.last().map_or(unseen.by, |event| event.by);
        let proof = WatchViolation::MissingAtRevision { unseen, revision };
        report(findings, AnomalyKind::PollSkip, last, proof);
    }
}

/// Looks at each acknowledged write that is not among `seen`, the changes in the `longest` log of any
/// watcher. Reports those that the log skipped. Returns the number of the others, which may have come after
/// its end.
fn find_missed_writes<'h>(
    operations: &'h [Operation],
    writes: &Writes<'_>,
    longest: &WatcherLog<'h>,
    seen: &FxHashSet<&Change>,
    findings: &mut Findings<WatchViolation<'h>>,
) -> u64 {
    // The event whose write began last. IDs are in order of invocation.
    let written = longest.events.iter().map(|event| (writes[event.change], *event));
    let Some((last_write, last_event)) = written.max_by_key(|(write, _)| *write) else { return 0 };

    let mut unseen = 0;
    for (id, operation) in numbered(operations).filter(|(_, operation)| operation.is_done()) {
        let Action::Write(change) = &operation.what else { continue };
        if seen.contains(change) {
            continue;
        }

        // The log shows a write that began after this one had ended, so it must show this one too.
        if operation.is_before(&operations[last_write.0 as usize]) {
            let proof = WatchViolation::Missed { change, after: last_event, later: last_write };
            report(findings, AnomalyKind::PollSkip, id, proof);
        } else {
            unseen += 1;
        }
    }
    unseen
}
