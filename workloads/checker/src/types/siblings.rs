//! Checks a store that keeps concurrent writes to a key as siblings. This takes linear time.
//!
//! Every value is written once, and every write names the values that its client had read. So the
//! history alone says which writes supersede which, without clocks:
//!
//! - [`check_reads`]: every value that a read returns comes from a write that may have happened.
//! - [`check_lost`]: an acknowledged write remains on some replica, unless it was superseded.
//! - [`check_superseded`]: a superseded write does not remain.
//!
//! For example, suppose 1 and 2 are written concurrently, and a client that had only read 1 then
//! writes 3. The key must end as `{2 3}`. With `{3}`, 2 was lost, and with `{1 2 3}`, 1 was
//! resurrected.
//!
//! A write with an unknown outcome only supersedes the values that it had seen if it is accounted
//! for itself: it remains at the end, or it was superseded in turn.

use std::collections::BTreeMap;

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::names::counted;
use splitbrain_history::operation::{Key, Op, Outcome, Reply, Siblings, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Operation, OperationId};

use crate::final_state::final_reads::{FinalReads, ObjectId};
use crate::final_state::lost_write;
use crate::final_state::tally::Tally;
use crate::support::findings::{Candidate, Findings, Rank};
use crate::support::time::{begin, end};
use crate::support::{Undecidable, explanation, unjudged};

pub(crate) const NAME: &str = "siblings";
pub(crate) const SUPERSEDED: &str = "superseded";

/// A write, with the values that its client had read.
#[derive(Clone, Copy)]
struct Write<'h> {
    operation: &'h Operation,
    value: Value,
    seen: &'h Siblings,
}

/// Returns each key's writes in invocation order, or the reason why the history cannot be judged.
fn writes_by_key(history: &History) -> Result<BTreeMap<&Key, Vec<Write<'_>>>, Undecidable> {
    let mut writes: BTreeMap<&Key, Vec<Write<'_>>> = BTreeMap::new();
    let mut written = FxHashSet::default();
    for operation in &history.operations {
        match &operation.op {
            Op::WriteSiblings { key, value, .. } if !written.insert((key, value)) => {
                return Err(Undecidable::WrittenTwice { key: key.clone(), value: *value });
            }
            Op::WriteSiblings { key, value, seen } => {
                writes.entry(key).or_default().push(Write { operation, value: *value, seen });
            }
            Op::ReadSiblings { .. } => {}
            other => return Err(Undecidable::unexpected("operations on siblings", other)),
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

/// Checks that reads only return values from writes that had begun and did not fail. A read can
/// return several values (*siblings*), because the store keeps all concurrent writes to a key.
pub fn check_reads(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let writes = match writes_by_key(history) {
        Ok(writes) => writes,
        Err(why) => return Judgement::unknown(NAME, why),
    };
    let by_value: FxHashMap<(&Key, Value), &Operation> = writes
        .values()
        .flatten()
        .map(|write| ((write.operation.op.key(), write.value), write.operation))
        .collect();

    let mut findings = Findings::new();
    let mut reads = 0;
    let mut with_siblings = 0;
    for read in history.operations.iter().filter(|read| read.op.is_read() && read.reply().is_some())
    {
        reads += 1;
        with_siblings += u64::from(values(read).count() > 1);
        for value in values(read) {
            let write = by_value.get(&(read.op.key(), value)).copied();
            if let Some(kind) = classify_read(read, write) {
                findings.add(kind, read.id, Rank::operations(2), WrongValue { value, write });
            }
        }
    }

    let (verdict, summary) = if reads == 0 {
        (Verdict::Unknown, "no read got a response, so nothing can be checked".to_string())
    } else {
        let reads = counted(reads, "read");
        (Verdict::Pass, format!("only written values in {reads}, {with_siblings} with siblings"))
    };
    findings
        .judge(NAME, verdict, summary, |candidate| explain_read(history, candidate))
        .with_counts(&[("reads", reads), ("with-siblings", with_siblings)])
}

/// A value that a read must not have returned, and its write, if there is one.
#[derive(Clone, Copy)]
struct WrongValue<'h> {
    value: Value,
    write: Option<&'h Operation>,
}

/// Returns the anomaly, if any, for a read that returned the value from `write`.
fn classify_read(read: &Operation, write: Option<&Operation>) -> Option<AnomalyKind> {
    match write {
        None => Some(AnomalyKind::Phantom),
        Some(write) if matches!(write.outcome, Outcome::Fail(_)) => Some(AnomalyKind::AbortedRead),
        Some(write) if end(read) < begin(write) => Some(AnomalyKind::FutureRead),
        Some(_) => None,
    }
}

fn explain_read(history: &History, candidate: &Candidate<WrongValue<'_>>) -> Anomaly {
    let WrongValue { value, write } = candidate.proof;
    let read = history.operation(candidate.culprit);
    let saw = explanation::saw(read);
    let key = read.op.key();

    let sentence = match write {
        None => format!("{saw}, but no client wrote {key}={value}."),
        Some(write) if candidate.kind == AnomalyKind::FutureRead => {
            format!("{saw}; only then {}.", explanation::later(write))
        }
        Some(write) => format!("{saw}, but {}.", explanation::changed(write)),
    };
    candidate.anomaly(key, write.map(|write| write.id), vec![sentence])
}

/// Counts what happened to one key's writes, given the values that remain on its replicas.
fn classify_writes(
    writes: &[Write<'_>],
    remaining: &FxHashSet<Value>,
    tally: &mut Tally,
    findings: &mut Findings<()>,
) {
    let mut superseded: FxHashSet<Value> = FxHashSet::default();

    // A write begins after the writes that it had seen, so one backward pass is enough.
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
                findings.add(AnomalyKind::LostWrite, operation.id, Rank::operations(2), ());
            }
        }
        superseded.extend(&seen.values);
    }
}

/// Finds acknowledged writes that are on no replica at the end, although no write superseded them. A
/// write supersedes the values that its client had read.
pub fn check_lost(history: &History) -> Judgement {
    const NAME: &str = lost_write::NAME;
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let writes = match writes_by_key(history) {
        Ok(writes) => writes,
        Err(why) => return Judgement::unknown(NAME, why),
    };

    let finals = FinalReads::for_durability(history);
    // Concurrent writes are all kept as siblings, so the discarded count stays at zero.
    let mut tally = Tally { discarded: Some(0), ..Tally::default() };
    let mut findings = Findings::new();
    for (key, writes) in writes {
        let operations = writes.iter().map(|write| write.operation);
        let acknowledged: Vec<_> = operations.filter(|write| write.reply().is_some()).collect();
        // `admit` counts the writes, and returns the replicas' final reads if those can judge them.
        let final_reads = tally.admit(&acknowledged, finals.reads_of(key.as_str()));
        if let Some(replicas) = final_reads {
            let remaining = replicas.iter().flat_map(|read| values(read)).collect();
            classify_writes(&writes, &remaining, &mut tally, &mut findings);
        }
    }

    tally.judge(NAME, findings, |candidate| {
        let write = history.operation(candidate.culprit);
        let replicas = &finals.keys[&ObjectId::for_operation(write)].reads;
        let sentence = format!(
            "{}, and no write that took effect had seen it. At the end {}{}.",
            explanation::changed(write),
            explanation::saw(replicas[0]),
            if replicas.len() > 1 { ", and no other replica has it" } else { "" }
        );
        candidate.anomaly(write.op.key(), [replicas[0].id], vec![sentence])
    })
}

/// Finds values that all replicas hold at the end, even though a write superseded them (its client
/// had read them first). If only some replicas hold a value, the `agreement` checker reports a
/// divergence.
pub fn check_superseded(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(SUPERSEDED, history) {
        return unknown;
    }
    let writes = match writes_by_key(history) {
        Ok(writes) => writes,
        Err(why) => return Judgement::unknown(SUPERSEDED, why),
    };

    let finals = FinalReads::for_replicas(history);
    let mut checker = SupersededChecker::new();
    let mut undecided = None;
    for (key, writes) in writes {
        match finals.reads_of(key.as_str()) {
            Ok(replicas) => checker.check_key(&writes, replicas),
            Err(why) => undecided = undecided.or(Some(why.to_string())),
        }
    }

    let SupersededChecker { findings, witnesses, overwrites } = checker;
    let (verdict, summary) = if let Some(why) = undecided {
        (Verdict::Unknown, why)
    } else if overwrites == 0 {
        (Verdict::Unknown, "no write had seen another one".to_string())
    } else {
        let overwrites = counted(overwrites, "overwrite");
        (Verdict::Pass, format!("no replaced value remains, after {overwrites}"))
    };
    findings.judge(SUPERSEDED, verdict, summary, |candidate| {
        explain_resurrection(history, &witnesses, candidate)
    })
}

/// The proof that a superseded value remains.
#[derive(Clone, Copy)]
struct Resurrection {
    superseded_by: OperationId,
    final_read: OperationId,
}

/// What [`check_superseded`] has found for the keys so far.
struct SupersededChecker {
    findings: Findings<Resurrection>,
    /// For each write with an unknown outcome that does not remain, the write that proves that it
    /// took effect.
    witnesses: FxHashMap<OperationId, OperationId>,
    /// The number of writes that took effect and had seen a value.
    overwrites: u64,
}

impl SupersededChecker {
    fn new() -> Self {
        SupersededChecker {
            findings: Findings::new(),
            witnesses: FxHashMap::default(),
            overwrites: 0,
        }
    }

    /// Checks one key's writes against its replicas' final reads.
    fn check_key(&mut self, writes: &[Write<'_>], replicas: &[&Operation]) {
        let remaining = on_all_replicas(writes, replicas);
        for Write { operation: later, seen, .. } in self.find_effective(writes, &remaining) {
            self.overwrites += u64::from(!seen.values.is_empty());
            for old in seen.values.iter().filter_map(|value| remaining.get(value)) {
                let rank = Rank { operations: 3, span: u64::from(later.id.0.abs_diff(old.0)) };
                let proof = Resurrection { superseded_by: later.id, final_read: replicas[0].id };
                self.findings.add(AnomalyKind::Resurrected, *old, rank, proof);
            }
        }
    }

    /// Returns the writes that certainly took effect, in invocation order. A write with an unknown
    /// outcome took effect if it remains, or if another write that took effect had seen it.
    fn find_effective<'h>(
        &mut self,
        writes: &[Write<'h>],
        remaining: &FxHashMap<Value, OperationId>,
    ) -> Vec<Write<'h>> {
        let mut effective = Vec::new();
        let mut seen_by: FxHashMap<Value, OperationId> = FxHashMap::default();
        for write in writes.iter().rev() {
            match (&write.operation.outcome, seen_by.get(&write.value)) {
                (Outcome::Ok(_), _) => {}
                (Outcome::Info(_), _) if remaining.contains_key(&write.value) => {}
                (Outcome::Info(_), Some(witness)) => {
                    self.witnesses.insert(write.operation.id, *witness);
                }
                _ => continue,
            }
            seen_by.extend(write.seen.values.iter().map(|value| (*value, write.operation.id)));
            effective.push(*write);
        }

        effective.reverse();
        effective
    }
}

/// Returns the writes whose values all replicas hold at the end, by value.
fn on_all_replicas(writes: &[Write<'_>], replicas: &[&Operation]) -> FxHashMap<Value, OperationId> {
    let mut copies: FxHashMap<Value, usize> = FxHashMap::default();
    for value in replicas.iter().flat_map(|read| values(read)) {
        *copies.entry(value).or_default() += 1;
    }

    writes
        .iter()
        .filter(|write| copies.get(&write.value) == Some(&replicas.len()))
        .map(|write| (write.value, write.operation.id))
        .collect()
}

fn explain_resurrection(
    history: &History,
    witnesses: &FxHashMap<OperationId, OperationId>,
    candidate: &Candidate<Resurrection>,
) -> Anomaly {
    let Resurrection { superseded_by, final_read } = candidate.proof;
    let old = history.operation(candidate.culprit);

    // The superseding write, and the writes that prove that it took effect.
    let chain: Vec<OperationId> =
        std::iter::successors(Some(superseded_by), |write| witnesses.get(write).copied()).collect();
    let changes: Vec<String> =
        chain.iter().map(|write| explanation::changed(history.operation(*write))).collect();

    let sentence = format!(
        "{}; then {}. That replaces the first value, but it is still there at the end: {}.",
        explanation::changed(old),
        changes.join("; then "),
        explanation::saw(history.operation(final_read)),
    );
    candidate.anomaly(old.op.key(), chain.into_iter().chain([final_read]), vec![sentence])
}
