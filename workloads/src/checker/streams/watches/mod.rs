//! Watches: everybody who watches a key from the beginning sees every change of it, once, in the order
//! of revisions.
//!
//! These are the guarantees *ordered*, *unique*, *reliable* and *resumable* of etcd's manual ("etcd API
//! guarantees", Watch APIs); Consul and ZooKeeper do not promise to show every change. All of them are
//! decided, of writes whose values differ. Nobody promises how soon a change is seen. So a change that nobody
//! saw is undecided, unless somebody saw a later one, and so are watchers that ended at different revisions.
//!
//! The longest log of a watcher is compared with the order of the writes, and every other log with the
//! longest one, of which it must be the beginning. It takes O(n log n) time in the writes and events.

use std::fmt;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::checker::observation::{Observation, numbered, outcome};
use crate::checker::support::findings::{Candidate, Findings, Rank};
use crate::history::OperationId;
use crate::names::counted;
use crate::operation::{ClientId, Key, Value};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

const NAME: &str = "watch";

/// One operation.
pub type Operation = Observation<Action>;

/// What was asked and answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// The key was written.
    Write(Value),
    /// A client watched for a while, going on where it had stopped.
    Watch {
        /// The values that it saw, in their order.
        seen: Vec<Value>,
        /// Up to which revision, if that was said.
        revision: Option<i64>,
        /// Whether all clients watched until nothing changed any more.
        is_final: bool,
        /// Whether the client itself noticed that a revision came after a greater one.
        is_backwards: bool,
    },
}

/// More values than this make no line.
const SHOWN: usize = 8;

impl fmt::Display for Observation<Action> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.what {
            Action::Write(value) => write!(f, "write {value}")?,
            Action::Watch { seen, revision, .. } => {
                let from = seen.len().saturating_sub(SHOWN);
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
struct Event {
    value: Value,
    /// The watch that showed it.
    by: OperationId,
}

/// All that one client saw.
#[derive(Default)]
struct Log {
    events: Vec<Event>,
    revision: Option<i64>,
    is_final: bool,
}

/// What proves an anomaly, beside the culprit.
#[derive(Clone, Copy, Debug)]
enum Proof {
    /// The client noticed it by itself.
    Backwards,
    /// Nobody wrote a value, or only somebody who was told that it failed.
    Unwritten { value: Value, failed: Option<OperationId> },
    /// A value was seen before it was written.
    Early { value: Value, write: OperationId },
    /// A value was seen for the second time.
    Again { value: Value, first: OperationId },
    /// A value was seen after one whose write began only when its own had ended.
    Late { value: Value, write: OperationId, after: Event, later: OperationId },
    /// Nobody saw a value, but one whose write began only when its own had ended.
    Missed { value: Value, after: Event, later: OperationId },
    /// Where one client saw a value, another one saw another.
    Differs { value: Value, other: Event, before: Option<Value> },
    /// A client was at the same revision as another one, but had not seen this value.
    Short { unseen: Event, revision: i64 },
}

/// Judges all watchers. `unknown` if some changes may still have been on their way.
pub fn check(operations: &[Operation]) -> Judgement {
    let (writes, twice) = writes(operations);
    if let Some(value) = twice {
        let why = format!("{value} was written more than once, so its changes look alike");
        return Judgement::unknown(NAME, why);
    }
    let mut findings = Findings::new();
    let mut logs: FxHashMap<ClientId, Log> = FxHashMap::default();
    for (by, operation) in numbered(operations) {
        let Action::Watch { seen, revision, is_final, is_backwards } = &operation.what else {
            continue;
        };
        if *is_backwards {
            push(&mut findings, AnomalyKind::OutOfOrder, by, Proof::Backwards);
        }
        // One that failed is begun again where it had begun.
        if operation.is_done() {
            let log = logs.entry(operation.client).or_default();
            log.events.extend(seen.iter().map(|&value| Event { value, by }));
            log.revision = revision.or(log.revision);
            log.is_final |= is_final;
        }
    }
    let mut logs: Vec<(ClientId, Log)> = logs.into_iter().collect();
    logs.sort_by_key(|(client, log)| (std::cmp::Reverse(log.events.len()), *client));
    for (_, log) in &logs {
        check_alone(operations, &writes, &log.events, &mut findings);
    }
    let Some(((_, longest), others)) =
        logs.split_first().filter(|((_, it), _)| !it.events.is_empty())
    else {
        let why = "no watch showed a change, so nothing can be checked".to_string();
        return findings.judge(NAME, Verdict::Unknown, why, |it| tell(operations, it));
    };
    // What is wrong in itself differs from everything else.
    let mut unseen = 0;
    if findings.is_empty() {
        let seen: FxHashSet<Value> = longest.events.iter().map(|event| event.value).collect();
        for (_, log) in others {
            compare(longest, &seen, log, &mut findings);
        }
        unseen = missed(operations, &writes, longest, &seen, &mut findings);
    }
    let is_behind = |log: &Log| log.is_final && log.events.len() < longest.events.len();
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
        let what = format!("{clients} saw {changes}: none missed, none twice, in one order");
        (Verdict::Pass, what)
    };
    findings.judge(NAME, verdict, summary, |candidate| tell(operations, candidate))
}

/// Who wrote each value, and a value that several may have written.
fn writes(operations: &[Operation]) -> (FxHashMap<Value, OperationId>, Option<Value>) {
    let (mut writes, mut twice) = (FxHashMap::default(), None);
    for (id, operation) in numbered(operations) {
        let Action::Write(value) = operation.what else { continue };
        let before = writes.insert(value, id);
        let Some(before) = before.filter(|it| !operations[it.0 as usize].is_failed) else {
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
fn check_alone(
    operations: &[Operation],
    writes: &FxHashMap<Value, OperationId>,
    events: &[Event],
    findings: &mut Findings<Proof>,
) {
    let mut seen: FxHashMap<Value, OperationId> = FxHashMap::default();
    // The event whose write began last, and that write.
    let mut latest: Option<(Event, OperationId)> = None;
    for &event in events {
        let Event { value, by } = event;
        let write = writes.get(&value).copied();
        let Some(write) = write.filter(|write| !operations[write.0 as usize].is_failed) else {
            let kind = match write {
                None => AnomalyKind::Phantom,
                Some(_) => AnomalyKind::AbortedRead,
            };
            push(findings, kind, by, Proof::Unwritten { value, failed: write });
            continue;
        };
        if let Some(first) = seen.insert(value, by) {
            push(findings, AnomalyKind::Duplicate, by, Proof::Again { value, first });
            continue;
        }
        let written = &operations[write.0 as usize];
        if operations[by.0 as usize].is_before(written) {
            push(findings, AnomalyKind::FutureRead, by, Proof::Early { value, write });
        }
        match latest {
            Some((after, later)) if written.is_before(&operations[later.0 as usize]) => {
                let proof = Proof::Late { value, write, after, later };
                push(findings, AnomalyKind::OutOfOrder, by, proof);
            }
            // Ids are given in the order of beginning.
            Some((_, later)) if later > write => {}
            _ => latest = Some((event, write)),
        }
    }
}

/// Finds the first place where a log is not the beginning of the longest one, of which `seen` are the
/// values.
fn compare(longest: &Log, seen: &FxHashSet<Value>, log: &Log, findings: &mut Findings<Proof>) {
    let mut pairs = longest.events.iter().zip(&log.events);
    let Some(place) = pairs.position(|(one, other)| one.value != other.value) else {
        if let Some(&unseen) = longest.events.get(log.events.len())
            && let Some(revision) = log.revision.filter(|_| log.revision == longest.revision)
        {
            let last = log.events.last().map_or(unseen.by, |event| event.by);
            push(findings, AnomalyKind::PollSkip, last, Proof::Short { unseen, revision });
        }
        return;
    };
    let (other, event) = (longest.events[place], log.events[place]);
    let is_later = log.events[place..].iter().any(|event| event.value == other.value);
    let kind = match seen.contains(&event.value) && is_later {
        true => AnomalyKind::IncompatibleOrder,
        false => AnomalyKind::PollSkip,
    };
    let before = place.checked_sub(1).map(|place| log.events[place].value);
    push(findings, kind, event.by, Proof::Differs { value: event.value, other, before });
}

/// Finds the acknowledged writes that the longest log should have shown, and counts those that may have
/// been too late for it.
fn missed(
    operations: &[Operation],
    writes: &FxHashMap<Value, OperationId>,
    longest: &Log,
    seen: &FxHashSet<Value>,
    findings: &mut Findings<Proof>,
) -> u64 {
    let written = longest.events.iter().map(|event| (writes[&event.value], *event));
    let Some((later, after)) = written.max_by_key(|(write, _)| *write) else { return 0 };
    let mut unseen = 0;
    for (id, operation) in numbered(operations).filter(|(_, it)| it.is_done()) {
        match operation.what {
            Action::Write(value) if !seen.contains(&value) => {
                if operation.is_before(&operations[later.0 as usize]) {
                    let proof = Proof::Missed { value, after, later };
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

impl Proof {
    fn others(self) -> Vec<OperationId> {
        match self {
            Proof::Backwards => Vec::new(),
            Proof::Unwritten { failed, .. } => failed.into_iter().collect(),
            Proof::Early { write, .. } => vec![write],
            Proof::Again { first, .. } => vec![first],
            Proof::Late { write, after, later, .. } => vec![write, after.by, later],
            Proof::Missed { after, later, .. } => vec![after.by, later],
            Proof::Differs { other, .. } => vec![other.by],
            Proof::Short { unseen, .. } => vec![unseen.by],
        }
    }
}

fn push(findings: &mut Findings<Proof>, kind: AnomalyKind, culprit: OperationId, proof: Proof) {
    let others = proof.others();
    let span = others.iter().map(|it| u64::from(it.0.abs_diff(culprit.0))).max();
    let rank = Rank { operations: 1 + others.len() as u64, span: span.unwrap_or(0) };
    findings.push(Candidate { kind, culprit, rank, proof });
}

fn tell(operations: &[Operation], candidate: &Candidate<Proof>) -> Anomaly {
    let (culprit, proof) = (candidate.culprit, candidate.proof);
    let client = |id: OperationId| operations[id.0 as usize].client;
    let who = client(culprit);
    let sentence = match proof {
        Proof::Backwards => {
            format!("{who} was shown a change whose revision is not greater than the last one.")
        }
        Proof::Unwritten { value, failed: None } => {
            format!("{who} saw a change to {value}, but nobody ever wrote it.")
        }
        Proof::Unwritten { value, failed: Some(failed) } => format!(
            "{who} saw a change to {value}, but {} was told that its write had failed.",
            client(failed)
        ),
        Proof::Early { value, write } => {
            format!("{who} saw a change to {value} before {} began to write it.", client(write))
        }
        Proof::Again { value, .. } => format!("{who} saw the one change to {value} twice."),
        Proof::Late { value, later, after, .. } => format!(
            "{who} saw the change to {value} after that to {}, which {} began to write only when the \
             write of {value} had ended.",
            after.value,
            client(later)
        ),
        Proof::Missed { value, later, after } => format!(
            "{who} wrote {value}, and only then {} began to write {}. {} saw the change to {}, and \
             nobody ever saw that to {value}.",
            client(later),
            after.value,
            client(after.by),
            after.value
        ),
        Proof::Differs { value, other, before } => {
            let place = match before {
                Some(before) => format!("Directly after {before}"),
                None => "First".to_string(),
            };
            let so = match candidate.kind {
                AnomalyKind::IncompatibleOrder => "Later each saw the other change as well.",
                _ => "So one of them missed a change.",
            };
            let by = client(other.by);
            format!("{place}, {by} saw a change to {} and {who} one to {value}. {so}", other.value)
        }
        Proof::Short { unseen, revision } => format!(
            "{who} had watched up to revision {revision}, like {}, but had not seen the change to {}.",
            client(unseen.by),
            unseen.value
        ),
    };
    let mut ids = proof.others();
    ids.push(culprit);
    ids.sort_unstable();
    ids.dedup();
    Anomaly {
        kind: candidate.kind,
        key: Key::new("watch"),
        culprit,
        operations: ids,
        swaps: Vec::new(),
        explanation: vec![sentence],
    }
}

#[cfg(test)]
mod tests;
