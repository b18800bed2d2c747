//! Checks that every watcher of a key sees each change exactly once, in the order of revisions.
//!
//! These are the guarantees *ordered*, *unique*, *reliable* and *resumable* of etcd's manual ("etcd
//! API guarantees", Watch APIs); Consul and ZooKeeper do not promise to show every change. Written
//! values must be unique. Nothing bounds the delay of a change. So a change that no watcher saw is
//! undecided unless a later one was seen, and so are watchers that ended at different revisions.
//!
//! The longest log of a watcher is compared with the real-time order of the writes, and every other
//! log must be a prefix of it. The check takes O(n log n) time in the writes and events.

use std::fmt;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::checker::observation::{Observation, numbered, outcome};
use crate::checker::support::findings::{Candidate, Findings};
use crate::history::OperationId;
use crate::names::counted;
use crate::operation::{ClientId, Key, Value};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

const NAME: &str = "watch";

/// A write or a watch.
pub type Operation = Observation<Action>;

/// A request on the watched key and its result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// The key was written.
    Write(Value),
    /// A client watched for a while, resuming where it had stopped.
    Watch {
        /// The values that it saw, in their order.
        seen: Vec<Value>,
        /// The last revision that it reached, if the history records it.
        revision: Option<i64>,
        /// Whether this is a final watch, which lasts until the key no longer changes.
        is_final: bool,
        /// Whether the client itself noticed that a revision came after a greater one.
        is_backwards: bool,
    },
}

/// The number of values that the description of a watch shows.
const SHOWN_MAX: usize = 8;

impl fmt::Display for Observation<Action> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.what {
            Action::Write(value) => write!(f, "write {value}")?,
            Action::Watch { seen, revision, .. } => {
                let from = seen.len().saturating_sub(SHOWN_MAX);
                let shown: Vec<String> = seen[from..].iter().map(Value::to_string).collect();
                let before = if from > 0 { ".. " } else { "" };
                write!(f, "watch: [{before}{}]", shown.join(" "))?;
                if let Some(revision) = revision {
                    write!(f, " up to revision {revision}")?;
                }
            }
        }
        f.write_str(outcome(self))
    }
}

/// One change that a client saw.
#[derive(Clone, Copy, Debug)]
struct WatchEvent {
    value: Value,
    /// The watch that showed it.
    by: OperationId,
}

/// All changes that one client saw.
#[derive(Default)]
struct WatcherLog {
    events: Vec<WatchEvent>,
    revision: Option<i64>,
    is_final: bool,
}

/// The proof of an anomaly, apart from its culprit.
#[derive(Clone, Copy, Debug)]
enum WatchViolation {
    /// The client itself reported that revisions went backwards.
    Backwards,
    /// A value was never written, or its write failed.
    Unwritten { value: Value, failed: Option<OperationId> },
    /// A value was seen before it was written.
    FutureRead { value: Value, write: OperationId },
    /// A value was seen for the second time.
    Duplicate { value: Value, first: OperationId },
    /// A value was seen after one whose write began only after its own write had ended.
    OutOfOrder { value: Value, write: OperationId, after: WatchEvent, later: OperationId },
    /// No watcher saw a value, but one saw a value that was written later.
    Missed { value: Value, after: WatchEvent, later: OperationId },
    /// Two watchers saw different values at the same position.
    Diverged { value: Value, other: WatchEvent, before: Option<Value> },
    /// A client was at the same revision as another one, but had not seen this value.
    MissingAtRevision { unseen: WatchEvent, revision: i64 },
}

/// Judges all watchers. The verdict is `unknown` if some changes may not have been delivered yet.
pub fn check(operations: &[Operation]) -> Judgement {
    let (writes, twice) = writes(operations);
    if let Some(value) = twice {
        let why = format!("{value} was written more than once, so its changes look alike");
        return Judgement::unknown(NAME, why);
    }
    let mut findings = Findings::new();
    let mut logs: FxHashMap<ClientId, WatcherLog> = FxHashMap::default();
    for (by, operation) in numbered(operations) {
        let Action::Watch { seen, revision, is_final, is_backwards } = &operation.what else {
            continue;
        };
        if *is_backwards {
            push(&mut findings, AnomalyKind::OutOfOrder, by, WatchViolation::Backwards);
        }
        // After a failed watch the client resumes from its earlier position.
        if operation.is_done() {
            let log = logs.entry(operation.client).or_default();
            log.events.extend(seen.iter().map(|&value| WatchEvent { value, by }));
            log.revision = revision.or(log.revision);
            log.is_final |= is_final;
        }
    }
    let mut logs: Vec<(ClientId, WatcherLog)> = logs.into_iter().collect();
    logs.sort_by_key(|(client, log)| (std::cmp::Reverse(log.events.len()), *client));
    for (_, log) in &logs {
        check_against_writes(operations, &writes, &log.events, &mut findings);
    }
    let Some(((_, longest), others)) =
        logs.split_first().filter(|((_, log), _)| !log.events.is_empty())
    else {
        let why = "no watch showed a change, so nothing can be checked".to_string();
        return findings.judge(NAME, Verdict::Unknown, why, |found| explain(operations, found));
    };
    // A log that is invalid by itself would also differ from all others, so compare only valid
    // logs.
    let mut unseen = 0;
    if findings.is_empty() {
        let seen: FxHashSet<Value> = longest.events.iter().map(|event| event.value).collect();
        for (_, log) in others {
            compare(longest, &seen, log, &mut findings);
        }
        unseen = find_missed_writes(operations, &writes, longest, &seen, &mut findings);
    }
    let is_behind = |log: &WatcherLog| log.is_final && log.events.len() < longest.events.len();
    let behind = others.iter().filter(|(_, log)| is_behind(log)).count();
    let (verdict, summary) = if unseen > 0 {
        let writes = counted(unseen, "acknowledged write");
        (Verdict::Unknown, format!("nobody saw {writes}: the watches may have ended before"))
    } else if behind > 0 {
        let clients = counted(behind as u64, "client");
        (Verdict::Unknown, format!("{clients} had not seen all changes when the last watch ended"))
    } else {
        let clients = counted(logs.len() as u64, "client");
        let changes = counted(longest.events.len() as u64, "change");
        let summary = format!("{clients} saw {changes}: none missed, none twice, in one order");
        (Verdict::Pass, summary)
    };
    findings.judge(NAME, verdict, summary, |candidate| explain(operations, candidate))
}

/// Returns the writer of each value, and a value that several writes may have written.
fn writes(operations: &[Operation]) -> (FxHashMap<Value, OperationId>, Option<Value>) {
    let (mut writes, mut twice) = (FxHashMap::default(), None);
    for (id, operation) in numbered(operations) {
        let Action::Write(value) = operation.what else { continue };
        let before = writes.insert(value, id);
        let Some(before) = before.filter(|id| !operations[id.0 as usize].is_failed) else {
            continue;
        };
        match operation.is_failed {
            true => drop(writes.insert(value, before)),
            false => twice = twice.or(Some(value)),
        }
    }
    (writes, twice)
}

/// Compares what one client saw with the writes.
fn check_against_writes(
    operations: &[Operation],
    writes: &FxHashMap<Value, OperationId>,
    events: &[WatchEvent],
    findings: &mut Findings<WatchViolation>,
) {
    let mut seen: FxHashMap<Value, OperationId> = FxHashMap::default();
    // The event whose write began last, and that write.
    let mut latest: Option<(WatchEvent, OperationId)> = None;
    for &event in events {
        let WatchEvent { value, by } = event;
        let write = writes.get(&value).copied();
        let Some(write) = write.filter(|write| !operations[write.0 as usize].is_failed) else {
            let kind = match write {
                None => AnomalyKind::Phantom,
                Some(_) => AnomalyKind::AbortedRead,
            };
            push(findings, kind, by, WatchViolation::Unwritten { value, failed: write });
            continue;
        };
        if let Some(first) = seen.insert(value, by) {
            push(findings, AnomalyKind::Duplicate, by, WatchViolation::Duplicate { value, first });
            continue;
        }
        let written = &operations[write.0 as usize];
        if operations[by.0 as usize].is_before(written) {
            push(
                findings,
                AnomalyKind::FutureRead,
                by,
                WatchViolation::FutureRead { value, write },
            );
        }
        match latest {
            Some((after, later)) if written.is_before(&operations[later.0 as usize]) => {
                let proof = WatchViolation::OutOfOrder { value, write, after, later };
                push(findings, AnomalyKind::OutOfOrder, by, proof);
            }
            // IDs are in order of invocation.
            Some((_, later)) if later > write => {}
            _ => latest = Some((event, write)),
        }
    }
}

/// Reports the first position at which `log` is not a prefix of `longest`, whose values are `seen`.
fn compare(
    longest: &WatcherLog,
    seen: &FxHashSet<Value>,
    log: &WatcherLog,
    findings: &mut Findings<WatchViolation>,
) {
    let mut pairs = longest.events.iter().zip(&log.events);
    let Some(position) = pairs.position(|(one, other)| one.value != other.value) else {
        if let Some(&unseen) = longest.events.get(log.events.len())
            && let Some(revision) = log.revision.filter(|_| log.revision == longest.revision)
        {
            let last = log.events.last().map_or(unseen.by, |event| event.by);
            push(
                findings,
                AnomalyKind::PollSkip,
                last,
                WatchViolation::MissingAtRevision { unseen, revision },
            );
        }
        return;
    };
    let (other, event) = (longest.events[position], log.events[position]);
    let is_later = log.events[position..].iter().any(|event| event.value == other.value);
    let kind = match seen.contains(&event.value) && is_later {
        true => AnomalyKind::IncompatibleOrder,
        false => AnomalyKind::PollSkip,
    };
    let before = position.checked_sub(1).map(|position| log.events[position].value);
    push(findings, kind, event.by, WatchViolation::Diverged { value: event.value, other, before });
}

/// Reports the acknowledged writes that the longest log skipped. Returns the number of writes that
/// may have come too late for it.
fn find_missed_writes(
    operations: &[Operation],
    writes: &FxHashMap<Value, OperationId>,
    longest: &WatcherLog,
    seen: &FxHashSet<Value>,
    findings: &mut Findings<WatchViolation>,
) -> u64 {
    let written = longest.events.iter().map(|event| (writes[&event.value], *event));
    let Some((later, after)) = written.max_by_key(|(write, _)| *write) else { return 0 };
    let mut unseen = 0;
    for (id, operation) in numbered(operations).filter(|(_, operation)| operation.is_done()) {
        match operation.what {
            Action::Write(value) if !seen.contains(&value) => {
                if operation.is_before(&operations[later.0 as usize]) {
                    let proof = WatchViolation::Missed { value, after, later };
                    push(findings, AnomalyKind::PollSkip, id, proof);
                } else {
                    unseen += 1;
                }
            }
            _ => {}
        }
    }
    unseen
}

impl WatchViolation {
    fn others(self) -> Vec<OperationId> {
        match self {
            WatchViolation::Backwards => Vec::new(),
            WatchViolation::Unwritten { failed, .. } => failed.into_iter().collect(),
            WatchViolation::FutureRead { write, .. } => vec![write],
            WatchViolation::Duplicate { first, .. } => vec![first],
            WatchViolation::OutOfOrder { write, after, later, .. } => vec![write, after.by, later],
            WatchViolation::Missed { after, later, .. } => vec![after.by, later],
            WatchViolation::Diverged { other, .. } => vec![other.by],
            WatchViolation::MissingAtRevision { unseen, .. } => vec![unseen.by],
        }
    }
}

fn push(
    findings: &mut Findings<WatchViolation>,
    kind: AnomalyKind,
    culprit: OperationId,
    proof: WatchViolation,
) {
    let others = proof.others();
    let span = others.iter().map(|id| u64::from(id.0.abs_diff(culprit.0))).max();
    findings.add(kind, culprit, (1 + others.len() as u64, span.unwrap_or(0)), proof);
}

fn explain(operations: &[Operation], candidate: &Candidate<WatchViolation>) -> Anomaly {
    let (culprit, proof) = (candidate.culprit, candidate.proof);
    let client = |id: OperationId| operations[id.0 as usize].client;
    let actor = client(culprit);
    let sentence = match proof {
        WatchViolation::Backwards => {
            format!("{actor} was shown a change whose revision is not greater than the last one.")
        }
        WatchViolation::Unwritten { value, failed: None } => {
            format!("{actor} saw a change to {value}, but nobody ever wrote it.")
        }
        WatchViolation::Unwritten { value, failed: Some(failed) } => format!(
            "{actor} saw a change to {value}, but {} was told that its write had failed.",
            client(failed)
        ),
        WatchViolation::FutureRead { value, write } => {
            format!("{actor} saw a change to {value} before {} began to write it.", client(write))
        }
        WatchViolation::Duplicate { value, .. } => {
            format!("{actor} saw the one change to {value} twice.")
        }
        WatchViolation::OutOfOrder { value, later, after, .. } => format!(
            "{actor} saw the change to {value} after that to {}, which {} began to write only when the \
             write of {value} had ended.",
            after.value,
            client(later)
        ),
        WatchViolation::Missed { value, later, after } => format!(
            "{actor} wrote {value}, and only then {} began to write {}. {} saw the change to {}, and \
             nobody ever saw that to {value}.",
            client(later),
            after.value,
            client(after.by),
            after.value
        ),
        WatchViolation::Diverged { value, other, before } => {
            let position = match before {
                Some(before) => format!("Directly after {before}"),
                None => "First".to_string(),
            };
            let conclusion = match candidate.kind {
                AnomalyKind::IncompatibleOrder => "Later each saw the other change as well.",
                _ => "So one of them missed a change.",
            };
            let by = client(other.by);
            format!(
                "{position}, {by} saw a change to {} and {actor} one to {value}. {conclusion}",
                other.value
            )
        }
        WatchViolation::MissingAtRevision { unseen, revision } => format!(
            "{actor} had watched up to revision {revision}, like {}, but had not seen the change to {}.",
            client(unseen.by),
            unseen.value
        ),
    };
    candidate.anomaly(&Key::new("watch"), proof.others(), vec![sentence])
}

#[cfg(test)]
mod tests;
