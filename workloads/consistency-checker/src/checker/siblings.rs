//! Checks a store that keeps concurrent writes of a key as siblings, in linear time.
//!
//! Every value is written once, and every write names the values that its client had read. So the
//! history alone says which writes supersede which, without clocks:
//!
//! - [`check_reads`]: every value that a read returns comes from a write that may have happened.
//! - [`check_lost`]: an acknowledged write remains on some replica, unless it was superseded.
//! - [`check_superseded`]: a superseded write does not remain.
//!
//! A write of unknown outcome supersedes the values that it had seen only if it is accounted for
//! itself: it remains at the end, or it was superseded in turn.

use std::collections::BTreeMap;

use rustc_hash::{FxHashMap, FxHashSet};

use super::final_state::final_reads::FinalReads;
use super::final_state::lost_write;
use super::final_state::tally::Tally;
use super::support::explanation;
use super::support::findings::Findings;
use super::support::time::{begin, end};
use super::unjudged;
use crate::history::{History, Operation, OperationId};
use crate::names::counted;
use crate::operation::{Key, Op, Outcome, Reply, Siblings, Value};
use crate::verdict::{AnomalyKind, Judgement, Verdict};

pub(crate) const NAME: &str = "siblings";
pub(crate) const SUPERSEDED: &str = "superseded";

#[derive(Clone, Copy)]
struct Write<'h> {
    operation: &'h Operation,
    value: Value,
    seen: &'h Siblings,
}

/// Returns the writes of each key in order of invocation, or the reason why the history cannot be
/// judged.
fn writes(history: &History) -> Result<BTreeMap<&Key, Vec<Write<'_>>>, String> {
    let mut writes: BTreeMap<&Key, Vec<Write<'_>>> = BTreeMap::new();
    let mut written = FxHashSet::default();
    for operation in &history.operations {
        match &operation.op {
            Op::WriteSiblings { key, value, .. } if !written.insert((key, value)) => {
                return Err(format!("{key}={value} is written twice; expected unique values"));
            }
            Op::WriteSiblings { key, value, seen } => {
                writes.entry(key).or_default().push(Write { operation, value: *value, seen });
            }
            Op::ReadSiblings { .. } => {}
            other => return Err(format!("\"{other}\" is not an operation on siblings")),
        }
    }
    Ok(writes)
}

fn values(read: &Operation) -> impl Iterator<Item = Value> {
    let siblings = match read.reply() {
        Some(Reply::Siblings(siblings)) => Some(&siblings.values),
        _ => None,
    };
    siblings.into_iter().flatten().copied()
}

/// Checks that reads return only values of writes that had begun and did not fail.
pub fn check_reads(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let writes = match writes(history) {
        Ok(writes) => writes,
        Err(why) => return Judgement::unknown(NAME, why),
    };
    let by_value = writes.values().flatten().map(|write| (write.operation, write.value));
    let by_value: FxHashMap<(&Key, Value), &Operation> =
        by_value.map(|(write, value)| ((write.op.key(), value), write)).collect();
    let (mut findings, mut reads, mut with_siblings) = (Findings::new(), 0, 0);
    for read in history.operations.iter().filter(|read| read.op.is_read() && read.reply().is_some())
    {
        reads += 1;
        with_siblings += u64::from(values(read).count() > 1);
        for value in values(read) {
            let write = by_value.get(&(read.op.key(), value));
            let kind = match write {
                None => AnomalyKind::Phantom,
                Some(write) if matches!(write.outcome, Outcome::Fail(_)) => {
                    AnomalyKind::AbortedRead
                }
                Some(write) if end(read) < begin(write) => AnomalyKind::FutureRead,
                Some(_) => continue,
            };
            findings.add(kind, read.id, (2, 0), (value, write.map(|write| write.id)));
        }
    }
    let (verdict, summary) = match reads {
        0 => (Verdict::Unknown, "no read was answered, so nothing can be checked".to_string()),
        _ => {
            let reads = counted(reads, "read");
            (
                Verdict::Pass,
                format!("only written values in {reads}, {with_siblings} with siblings"),
            )
        }
    };
    let judgement = findings.judge(NAME, verdict, summary, |candidate| {
        let (read, (value, write)) = (history.operation(candidate.culprit), candidate.proof);
        let (saw, key) = (explanation::saw(read), read.op.key());
        let sentence = match write.map(|write| history.operation(write)) {
            None => format!("{saw}, but no client wrote {key}={value}."),
            Some(write) if candidate.kind == AnomalyKind::FutureRead => {
                format!("{saw}; only then {}.", explanation::later(write))
            }
            Some(write) => format!("{saw}, but {}.", explanation::changed(write)),
        };
        candidate.anomaly(key, write, vec![sentence])
    });
    judgement.with_counts(&[("reads", reads), ("with-siblings", with_siblings)])
}

/// Counts what became of the writes of one key, given the values that remain on its replicas.
fn classify(
    writes: &[Write<'_>],
    remaining: &FxHashSet<Value>,
    tally: &mut Tally,
    findings: &mut Findings<()>,
) {
    let mut superseded: FxHashSet<Value> = FxHashSet::default();

    // A write begins after those that it had seen, so one pass backwards is enough.
    for Write { operation, value, seen } in writes.iter().rev() {
        let remains = remaining.contains(value);
        let is_superseded = superseded.contains(value);
        match operation.outcome {
            Outcome::Info(_) if remains || is_superseded => {}
            Outcome::Info(_) | Outcome::Fail(_) => continue,
            Outcome::Ok(_) if remains => tally.observed += 1,
            Outcome::Ok(_) if is_superseded => tally.superseded += 1,
            Outcome::Ok(_) => {
                tally.lost += 1;
                findings.add(AnomalyKind::LostWrite, operation.id, (2, 0), ());
            }
        }
        superseded.extend(&seen.values);
    }
}

/// Finds acknowledged writes that are on no replica at the end, although no write superseded them.
pub fn check_lost(history: &History) -> Judgement {
    const NAME: &str = lost_write::NAME;
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let writes = match writes(history) {
        Ok(writes) => writes,
        Err(why) => return Judgement::unknown(NAME, why),
    };

    let finals = FinalReads::for_durability(history);
    let mut tally = Tally { discarded: Some(0), ..Tally::default() };
    let mut findings = Findings::new();
    for (key, writes) in writes {
        let operations = writes.iter().map(|write| write.operation);
        let acknowledged: Vec<_> = operations.filter(|write| write.reply().is_some()).collect();
        if let Some(replicas) = tally.admit(&acknowledged, finals.of_key(key.as_str(), false)) {
            let remaining = replicas.iter().flat_map(|read| values(read)).collect();
            classify(&writes, &remaining, &mut tally, &mut findings);
        }
    }

    tally.judge(NAME, findings, |candidate| {
        let write = history.operation(candidate.culprit);
        let replicas = &finals.keys[&(write.op.key().as_str(), false)].reads;
        let sentence = format!(
            "{}, and no write that took effect had seen it. At the end {}{}.",
            explanation::changed(write),
            explanation::saw(replicas[0]),
            if replicas.len() > 1 { ", and no other replica has it" } else { "" }
        );
        candidate.anomaly(write.op.key(), [replicas[0].id], vec![sentence])
    })
}

/// Finds values that all replicas hold at the end, although a write superseded them. If only some
/// hold one, that is a divergence.
pub fn check_superseded(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(SUPERSEDED, history) {
        return unknown;
    }
    let writes = match writes(history) {
        Ok(writes) => writes,
        Err(why) => return Judgement::unknown(SUPERSEDED, why),
    };
    let finals = FinalReads::of(history);
    let (mut findings, mut undecided, mut superseding) = (Findings::new(), None, 0);
    // For a write of unknown outcome that does not remain, the write that proves that it took effect.
    let mut witnesses: FxHashMap<OperationId, OperationId> = FxHashMap::default();
    for (key, writes) in writes {
        let replicas = match finals.of_key(key.as_str(), false) {
            Ok(replicas) => replicas,
            Err(why) => {
                undecided.get_or_insert(why);
                continue;
            }
        };
        let mut copies: FxHashMap<Value, usize> = FxHashMap::default();
        for value in replicas.iter().flat_map(|read| values(read)) {
            *copies.entry(value).or_default() += 1;
        }
        let remains = |value: &Value| copies.get(value) == Some(&replicas.len());
        let remaining = writes.iter().filter(|write| remains(&write.value));
        let remaining: FxHashMap<Value, OperationId> =
            remaining.map(|write| (write.value, write.operation.id)).collect();
        // A write of unknown outcome took effect if it remains, or if one that took effect had seen it.
        let (mut effective, mut seen_by) = (Vec::new(), FxHashMap::<Value, OperationId>::default());
        for write in writes.iter().rev() {
            match (&write.operation.outcome, seen_by.get(&write.value)) {
                (Outcome::Ok(_), _) => {}
                (Outcome::Info(_), _) if remains(&write.value) => {}
                (Outcome::Info(_), Some(witness)) => {
                    witnesses.insert(write.operation.id, *witness);
                }
                _ => continue,
            }
            seen_by.extend(write.seen.values.iter().map(|value| (*value, write.operation.id)));
            effective.push(write);
        }
        for Write { operation: later, seen, .. } in effective.into_iter().rev() {
            superseding += u64::from(!seen.values.is_empty());
            for old in seen.values.iter().filter_map(|value| remaining.get(value)) {
                let span = u64::from(later.id.0.abs_diff(old.0));
                findings.add(AnomalyKind::Resurrected, *old, (3, span), (later.id, replicas[0].id));
            }
        }
    }
    let (verdict, summary) = match (undecided, superseding) {
        (Some(why), _) => (Verdict::Unknown, why),
        (None, 0) => (Verdict::Unknown, "no write had seen another one".to_string()),
        (None, writes) => (
            Verdict::Pass,
            format!("no replaced value remains, after {}", counted(writes, "overwrite")),
        ),
    };
    findings.judge(SUPERSEDED, verdict, summary, |candidate| {
        let (later, read) = candidate.proof;
        let old = history.operation(candidate.culprit);
        let chain: Vec<OperationId> =
            std::iter::successors(Some(later), |write| witnesses.get(write).copied()).collect();
        let changes: Vec<String> =
            chain.iter().map(|write| explanation::changed(history.operation(*write))).collect();
        let sentence = format!(
            "{}; then {}. That replaces the first value, but it is still there at the end: {}.",
            explanation::changed(old),
            changes.join("; then "),
            explanation::saw(history.operation(read)),
        );
        candidate.anomaly(old.op.key(), chain.into_iter().chain([read]), vec![sentence])
    })
}
