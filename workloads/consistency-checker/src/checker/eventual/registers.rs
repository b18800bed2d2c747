//! Registers with writes, compare-and-sets and deletes, under `eventual` and `regular`.
//!
//! Both levels ask the same of a read: that some write of its value was not overwritten (see
//! [`super::overwrites`]) before the read began. `regular` asks it of every read, which is the
//! weakest multi-writer regularity (C. Shao, E. Pierce and J. Welch, "Multi-writer consistency
//! conditions for shared memory objects", 2003). `eventual` asks it only of the final state.
//!
//! Two compare-and-sets from the same value may both succeed. They are concurrent writes.

use rustc_hash::FxHashMap;

use super::overwrites::{Overwrite, Register, Rule, Version};
use super::{WrongRead, add_unwritten, discarded, is_acknowledged, is_rejected, observed, written};
use crate::checker::final_state::final_reads::FinalReads;
use crate::checker::final_state::lost_write;
use crate::checker::final_state::tally::Tally;
use crate::checker::support::explanation;
use crate::checker::support::findings::{Candidate, Findings};
use crate::checker::support::time::begin;
use crate::history::level::Conflicts;
use crate::history::{History, Operation, OperationId};
use crate::operation::{Op, Reply};
use crate::verdict::{Anomaly, AnomalyKind, Judgement};

/// Groups the operations by key, in order of first use.
fn by_key(history: &History) -> Vec<Vec<&Operation>> {
    let mut indices: FxHashMap<&str, usize> = FxHashMap::default();
    let mut keys: Vec<Vec<&Operation>> = Vec::new();
    for operation in &history.operations {
        let index = *indices.entry(operation.op.key().as_str()).or_insert(keys.len());
        if index == keys.len() {
            keys.push(Vec::new());
        }
        keys[index].push(operation);
    }
    keys
}

/// Finds the wrong reads, and returns the number of reads. `regular` is the conflict rule if reads
/// must be up to date.
pub(super) fn check_reads<'h>(
    history: &'h History,
    regular: Option<Conflicts>,
    findings: &mut Findings<WrongRead<'h>>,
) -> u64 {
    let rule = regular.map(|conflicts| Rule::new(history, conflicts));
    let mut reads = 0;
    for operations in by_key(history) {
        let register = match &rule {
            Some(rule) => Register::under(rule, &operations),
            None => Register::new(&operations),
        };
        let mut unwritten = Vec::new();
        for read in &operations {
            let Some(value) = observed(read) else { continue };
            let may_be_stale = read.op.is_local();
            reads += u64::from(rule.is_none() || !may_be_stale);
            if let (Op::CompareAndSet { expect, .. }, Some(Reply::Compared { swapped, .. })) =
                (&read.op, read.reply())
                && *swapped != (*expect == value)
            {
                let kind =
                    if *swapped { AnomalyKind::LostUpdate } else { AnomalyKind::SpuriousMismatch };
                findings.add(kind, read.id, (1, 0), WrongRead::Comparison);
            }
            match register.source(value, read) {
                None => unwritten.push((*read, value)),
                Some((_, source @ Version { overwrite: Some(overwrite), .. }))
                    if !may_be_stale && source.overwritten_at() < begin(read) =>
                {
                    let size =
                        (overwrite.operations().count() as u64 + 1, begin(read) - source.begin);
                    findings.add(
                        AnomalyKind::StaleRead,
                        read.id,
                        size,
                        WrongRead::Stale(*overwrite),
                    );
                }
                Some(_) => {}
            }
        }
        if !unwritten.is_empty() {
            let (rejected, others): (Vec<&Operation>, Vec<_>) =
                operations.iter().partition(|write| is_rejected(write));
            // Of several writes of one value, the last in this order is kept.
            let writes = others
                .into_iter()
                .chain(rejected)
                .filter_map(|write| Some((written(write)?, write)));
            let writes: FxHashMap<_, _> = writes.collect();
            for (read, value) in unwritten {
                add_unwritten(findings, read, value, writes.get(&value).copied());
            }
        }
    }
    reads
}

/// The proof that a write is lost: it had overwritten the value of every replica.
struct Loss<'r, 'h> {
    reads: &'r [&'h Operation],
    /// One for each final value.
    overwrites: Vec<Overwrite<'h>>,
}

/// Judges the final state. `conflicts` is `None` if writes have one order, in which the later one wins.
pub(super) fn check_writes(history: &History, conflicts: Option<Conflicts>) -> Judgement {
    let rule = Rule::new(history, conflicts.unwrap_or(Conflicts::LastWriterWins));
    let final_reads = FinalReads::for_durability(history);
    let mut tally =
        Tally { rule: conflicts, discarded: conflicts.and(Some(0)), ..Tally::default() };
    let mut findings = Findings::new();
    let mut losses = Vec::new();

    for operations in by_key(history) {
        let key = operations[0].op.key();
        let writes: Vec<&Operation> =
            operations.iter().copied().filter(|write| is_acknowledged(write)).collect();
        let Some(reads) = tally.admit(&writes, final_reads.of_key(key.as_str(), false)) else {
            continue;
        };
        let register = Register::under(&rule, &operations);
        let sources = reads.iter().map(|read| register.source(observed(read)?, read));
        let Some(mut finals) = sources.collect::<Option<Vec<_>>>() else {
            tally.skip(writes.len(), format!("the final value of {key} was never written"));
            continue;
        };
        finals.sort_unstable_by_key(|(index, _)| *index);
        finals.dedup_by_key(|(index, _)| *index);
        let mut lost = overwrote_all(&register, &finals);
        let in_conflict = discarded::in_conflict(&register, &operations);
        let last_write = writes.last().map(|write| write.id);
        let mut is_resurrected = false;
        for write in writes {
            let is_delete = written(write) == Some(None);
            // An absent key verifies only its last write, however many deletes came before.
            let is_held = finals.iter().any(|(_, held)| written(write) == Some(held.value))
                && (!is_delete || Some(write.id) == last_write);
            match lost.remove(&write.id) {
                // A key comes back once, however often it was deleted.
                Some(_) if is_delete && is_resurrected => {}
                Some(overwrites) => {
                    is_resurrected |= is_delete;
                    tally.lost += u64::from(!is_delete);
                    let kind =
                        if is_delete { AnomalyKind::Resurrected } else { AnomalyKind::LostWrite };
                    let size =
                        overwrites.iter().flat_map(|overwrite| overwrite.operations()).count();
                    findings.add(kind, write.id, (size as u64, 0), losses.len());
                    losses.push(Loss { reads, overwrites });
                }
                None if is_held => tally.observed += 1,
                None if is_delete && finals.iter().any(|(_, held)| held.value.is_none()) => {
                    tally.superseded += 1
                }
                None => {
                    let is_newer = finals.iter().all(|(_, held)| held.begin < begin(write));
                    tally.superseded += 1;
                    if let Some(discarded) = &mut tally.discarded {
                        *discarded +=
                            u64::from(is_newer || in_conflict.binary_search(&write.id).is_ok());
                    }
                }
            }
        }
    }

    tally.judge(lost_write::NAME, findings, |found| {
        explain(history, conflicts, found, &losses[found.proof])
    })
}

/// Returns the writes that overwrote all of these versions, with one proof for each version.
fn overwrote_all<'h>(
    register: &Register<'h>,
    versions: &[(usize, &Version<'h>)],
) -> FxHashMap<OperationId, Vec<Overwrite<'h>>> {
    let mut proofs: FxHashMap<OperationId, Vec<Overwrite<'h>>> = FxHashMap::default();
    if versions.iter().any(|(_, version)| version.overwrite.is_none()) {
        return proofs;
    }
    for (done, (version, _)) in versions.iter().enumerate() {
        for overwrite in register.overwrites(*version) {
            let proof = proofs.entry(overwrite.by.id).or_default();
            if proof.len() == done {
                proof.push(overwrite);
            }
        }
    }
    proofs.retain(|_, proof| proof.len() == versions.len());
    proofs
}

fn explain(
    history: &History,
    conflicts: Option<Conflicts>,
    found: &Candidate<usize>,
    loss: &Loss<'_, '_>,
) -> Anomaly {
    let key = history.operation(found.culprit).op.key();
    let mut values: Vec<_> = loss.reads.iter().filter_map(|read| observed(read)).collect();
    values.sort_unstable();
    values.dedup();
    let held =
        values.iter().map(|value| explanation::value(*value)).collect::<Vec<_>>().join(" or ");
    let why = match (found.kind, conflicts) {
        (AnomalyKind::Resurrected, _) => "a deleted value must not come back".to_string(),
        _ if values == [None] => "no delete explains that".to_string(),
        (_, None) => "the later write must win".to_string(),
        (_, Some(rule @ Conflicts::LastWriterWins)) => {
            format!("under {rule} the later write must win")
        }
        (_, Some(rule)) => {
            format!("the later write had seen that value, so under {rule} it must win")
        }
    };
    let place = if conflicts.is_some() { " on every node" } else { "" };
    let explanation = vec![
        format!("{}.", loss.overwrites[0]),
        format!("At the end {key} is {held}{place}, but {why}."),
    ];
    let proof = loss.overwrites.iter().flat_map(|overwrite| overwrite.operations());
    found.anomaly(
        key,
        proof.chain(loss.reads.iter().copied()).map(|operation| operation.id),
        explanation,
    )
}
