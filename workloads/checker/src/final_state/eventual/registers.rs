//! Checks registers with writes, compare-and-sets and deletes, under `eventual` and `regular`.
//!
//! Both levels use the same condition: a read's value must come from a write that had not been
//! overwritten (see [`super::overwrites`]) when the read began. `regular` requires this for every
//! read, which is the weakest multi-writer regularity (C. Shao, E. Pierce and J. Welch,
//! "Multi-writer consistency conditions for shared memory objects", 2003). `eventual` only requires
//! it for the final state. For example, once `x=2` has overwritten `x=1`, `regular` forbids reading
//! 1, while `eventual` only forbids ending up with 1.
//!
//! Two compare-and-sets from the same value may both succeed, since they count as concurrent
//! writes. The exception is the final state in a store with a single write order (see
//! [`super::successors`]).

use rustc_hash::FxHashMap;
use splitbrain_history::level::Conflicts;
use splitbrain_history::operation::{Op, Reply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement};
use splitbrain_history::{History, Operation, OperationId};

use super::overwrites::{Overwrite, Register, Rule, Version};
use super::successors::Successors;
use super::{WrongRead, add_unwritten, discarded, is_acknowledged, is_rejected, observed, written};
use crate::final_state::final_reads::FinalReads;
use crate::final_state::lost_write;
use crate::final_state::tally::Tally;
use crate::final_state::unanswered::UnansweredUpdates;
use crate::support::explanation;
use crate::support::findings::{Candidate, Findings, Rank};
use crate::support::time::{begin, end};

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

/// Reports reads whose value no write explains, and compare-and-sets that contradict themselves.
/// Returns the number of reads.
///
/// `regular` is `None` if reads may be stale. At the `regular` level, it holds the rule that says
/// which write overwrites which, and we report stale reads too. Local reads, which ask one node for
/// its own data, may always be stale.
pub(super) fn check_reads<'h>(
    history: &'h History,
    regular: Option<Conflicts>,
    findings: &mut Findings<WrongRead<'h>>,
) -> u64 {
    let rule = regular.map(|conflicts| Rule::new(history, conflicts));
    let mut reads = 0;

    for operations in by_key(history) {
        // Without a rule, no write counts as overwritten, so no read is reported as stale.
        let register = match &rule {
            Some(rule) => Register::with_overwrites(rule, &operations),
            None => Register::new(&operations),
        };

        let mut unwritten = Vec::new();
        for &read in &operations {
            let Some(value) = observed(read) else { continue };
            let may_be_stale = read.op.is_local();
            // If reads must be up to date, only count the reads that we check for staleness.
            if rule.is_none() || !may_be_stale {
                reads += 1;
            }

            check_comparison(read, value, findings);
            // `source` finds the write that best explains the value.
            let Some((_, version)) = register.source(value, read) else {
                unwritten.push((read, value));
                continue;
            };
            if !may_be_stale {
                check_freshness(read, version, findings);
            }
        }
        report_unwritten(&operations, &unwritten, findings);
    }
    reads
}

/// Returns a read that only satisfies `regular` if some compare-and-set found an overwritten value,
/// which that level forbids. The compare-and-set itself is not reported if it got no response, or
/// if it may have written the value that it found.
pub(super) fn find_read_of_stale_swap(
    history: &History,
    conflicts: Conflicts,
) -> Option<&Operation> {
    let rule = Rule::new(history, conflicts);
    let is_swap = |operation: &&Operation| matches!(operation.op, Op::CompareAndSet { .. });

    for operations in by_key(history).iter().filter(|operations| operations.iter().any(is_swap)) {
        let lenient = Register::with_overwrites(&rule, operations);
        let strict = lenient.without_stale_swaps(&rule, operations);
        let mut reads = operations.iter().copied();
        let found = reads.find(|read| explains(&lenient, read) && !explains(&strict, read));
        if found.is_some() {
            return found;
        }
    }
    None
}

/// Returns whether some version explains what `read` returned. The version must not be overwritten,
/// unless this is a local read that isn't final.
fn explains(register: &Register<'_>, read: &Operation) -> bool {
    let may_be_stale = read.op.is_local() && !read.is_final();
    let source = observed(read).and_then(|value| register.source(value, read));
    source.is_some_and(|(_, version)| may_be_stale || version.overwritten_at() >= begin(read))
}

/// Reports a compare-and-set whose result contradicts the value that it saw.
fn check_comparison(
    operation: &Operation,
    seen: Option<Value>,
    findings: &mut Findings<WrongRead<'_>>,
) {
    if let Op::CompareAndSet { expect, .. } = &operation.op
        && let Some(Reply::Compared { swapped, .. }) = operation.reply()
        && *swapped != (*expect == seen)
    {
        let kind = if *swapped { AnomalyKind::LostUpdate } else { AnomalyKind::SpuriousMismatch };
        findings.add(kind, operation.id, Rank::operations(1), WrongRead::Comparison);
    }
}

/// Reports a read whose version was overwritten before the read began.
fn check_freshness<'h>(
    read: &Operation,
    source: &Version<'h>,
    findings: &mut Findings<WrongRead<'h>>,
) {
    if let Some(overwrite) = source.overwrite
        && source.overwritten_at() < begin(read)
    {
        let operations = overwrite.operations().count() as u64 + 1;
        let rank = Rank { operations, span: begin(read) - source.begin };
        findings.add(AnomalyKind::StaleRead, read.id, rank, WrongRead::Stale(overwrite));
    }
}

/// Reports reads whose value no write explains. If the key's `operations` include a write of that
/// value, we show it with the read: preferably an impossible compare-and-set, or else a rejected or
/// later write.
fn report_unwritten<'h>(
    operations: &[&'h Operation],
    reads: &[(&Operation, Option<Value>)],
    findings: &mut Findings<WrongRead<'h>>,
) {
    if reads.is_empty() {
        return;
    }

    let mut first_rejected = FxHashMap::default();
    let mut first_other = FxHashMap::default();
    for &write in operations {
        let Some(value) = written(write) else { continue };
        let first = if is_rejected(write) { &mut first_rejected } else { &mut first_other };
        first.entry(value).or_insert(write);
    }

    for &(read, value) in reads {
        let other = first_other.get(&value).copied();
        // Any other write that was sent in time would have explained the read.
        if let Some(swap) = other.filter(|write| begin(write) < end(read)) {
            let proof = WrongRead::ImpossibleSwap(swap);
            findings.add(AnomalyKind::Phantom, read.id, Rank::operations(2), proof);
        } else {
            add_unwritten(findings, read, value, first_rejected.get(&value).copied().or(other));
        }
    }
}

/// The proof that a write is lost: none of these final reads' values can have come after it.
struct Loss<'r, 'h> {
    reads: &'r [&'h Operation],
    /// Whether `reads` covers all replicas.
    is_on_every_node: bool,
    cause: Cause<'h>,
}

/// Why the final values cannot have come after a write.
enum Cause<'h> {
    /// The write overwrote the final values. There is one proof for each value.
    Overwrote(Vec<Overwrite<'h>>),
    /// No later updates lead from the write's value to the final values. Holds the writes that the
    /// final values came from instead.
    NoSuccessor(Vec<&'h Operation>),
}

impl<'h> Cause<'h> {
    fn operations(&self) -> Vec<&'h Operation> {
        match self {
            Cause::Overwrote(overwrites) => {
                overwrites.iter().flat_map(|overwrite| overwrite.operations()).collect()
            }
            Cause::NoSuccessor(sources) => sources.clone(),
        }
    }
}

/// Judges the final state. `conflicts` is `None` if there is a single write order, in which the
/// later write wins.
pub(super) fn check_writes(history: &History, conflicts: Option<Conflicts>) -> Judgement {
    let final_reads = FinalReads::for_durability(history);
    let mut audit = RegisterAudit {
        rule: Rule::new(history, conflicts.unwrap_or(Conflicts::LastWriterWins)),
        final_reads: &final_reads,
        unanswered: UnansweredUpdates::new(history),
        tally: Tally { rule: conflicts, discarded: conflicts.and(Some(0)), ..Tally::default() },
        findings: Findings::new(),
        losses: Vec::new(),
    };
    for operations in by_key(history) {
        audit.add_register(&operations);
    }

    let RegisterAudit { tally, findings, losses, .. } = audit;
    tally.judge(lost_write::NAME, findings, |found| {
        explain(history, conflicts, found, &losses[found.proof])
    })
}

/// Determines what happened to the acknowledged writes, one register at a time.
struct RegisterAudit<'r, 'h> {
    rule: Rule,
    final_reads: &'r FinalReads<'h>,
    unanswered: UnansweredUpdates<'h>,
    tally: Tally,
    /// Each proof is an index into `losses`.
    findings: Findings<usize>,
    losses: Vec<Loss<'r, 'h>>,
}

impl<'r, 'h> RegisterAudit<'r, 'h> {
    /// Counts and judges the acknowledged writes among one key's operations. A write is lost if it
    /// overwrote every value that the final reads returned, because then none of those values
    /// should still be there.
    fn add_register(&mut self, operations: &[&'h Operation]) {
        let key = operations[0].op.key();
        let writes: Vec<&Operation> =
            operations.iter().copied().filter(|write| is_acknowledged(write)).collect();
        // Without usable final reads, the tally counts these writes as unjudged.
        let Some(reads) = self.tally.admit(&writes, self.final_reads.reads_of(key.as_str())) else {
            return;
        };

        let register = Register::with_overwrites(&self.rule, operations);
        let stale_read = self.find_stale_read(&register, reads);
        let reads = stale_read.unwrap_or(reads);
        let Some(finals) = final_versions(&register, reads) else {
            let why = format!("the final value of {key} was never written");
            return self.tally.skip(writes.len(), why);
        };

        let mut proofs_of_loss = overwrote_all(&register, &finals);
        // Without a conflict rule, there is a single write order, which lets us prove more losses.
        if proofs_of_loss.is_empty() && self.tally.rule.is_none() {
            proofs_of_loss = without_successor(operations, reads, &finals);
        }

        // These two variables only affect how we count a write that is not lost: whether a conflict
        // discarded it, and whether an absent key verifies a delete.
        let in_conflict = discarded::in_conflict(&register, operations);
        let last_write = writes.last().map(|write| write.id);
        let mut has_reported_delete = false;
        for write in writes {
            let Some(cause) = proofs_of_loss.remove(&write.id) else {
                self.count_not_lost(write, &finals, last_write, &in_conflict);
                continue;
            };

            let loss = Loss { reads, is_on_every_node: stale_read.is_none(), cause };
            if !is_delete(write) {
                self.tally.lost += 1;
                self.record_loss(AnomalyKind::LostWrite, write.id, loss);
            } else if !has_reported_delete {
                // A lost delete means that the key came back. That is one anomaly, no matter how
                // often the key was deleted.
                has_reported_delete = true;
                self.record_loss(AnomalyKind::Resurrected, write.id, loss);
            }
        }
    }

    /// If the final reads differ, and a write with no response can explain why, no divergence gets
    /// reported, and a stale read would go unnoticed. In that case, returns a final read of an
    /// overwritten value, as the only read to judge.
    fn find_stale_read(
        &self,
        register: &Register<'h>,
        reads: &'r [&'h Operation],
    ) -> Option<&'r [&'h Operation]> {
        let first = reads.first()?;
        let mut differing = reads.iter().filter(|read| observed(read) != observed(first));
        if !differing.any(|read| self.unanswered.can_explain(first, read)) {
            return None;
        }

        reads.iter().find(|read| returns_overwritten(register, read)).map(std::slice::from_ref)
    }

    fn record_loss(&mut self, kind: AnomalyKind, write: OperationId, loss: Loss<'r, 'h>) {
        let rank = Rank::operations(loss.cause.operations().len() as u64);
        self.findings.add(kind, write, rank, self.losses.len());
        self.losses.push(loss);
    }

    /// Counts a write that is not lost as either observed or superseded, based on its key's final
    /// versions.
    fn count_not_lost(
        &mut self,
        write: &Operation,
        finals: &[(usize, &Version<'_>)],
        last_write: Option<OperationId>,
        in_conflict: &[OperationId],
    ) {
        let is_held = finals.iter().any(|(_, held)| written(write) == Some(held.value));
        if is_held {
            // An absent key only verifies the key's last write, no matter how many deletes came
            // before.
            if is_delete(write) && Some(write.id) != last_write {
                self.tally.superseded += 1;
            } else {
                self.tally.observed += 1;
            }
            return;
        }

        self.tally.superseded += 1;
        if let Some(discarded) = &mut self.tally.discarded {
            let is_newer = finals.iter().all(|(_, held)| held.begin < begin(write));
            *discarded += u64::from(is_newer || in_conflict.binary_search(&write.id).is_ok());
        }
    }
}

fn is_delete(write: &Operation) -> bool {
    written(write) == Some(None)
}

fn returns_overwritten(register: &Register<'_>, read: &Operation) -> bool {
    let source = observed(read).and_then(|value| register.source(value, read));
    source.is_some_and(|(_, version)| version.overwrite.is_some())
}

/// Returns the distinct versions that the final reads returned, with their indices. Returns `None`
/// if any final value was never written.
fn final_versions<'v, 'h>(
    register: &'v Register<'h>,
    reads: &[&Operation],
) -> Option<Vec<(usize, &'v Version<'h>)>> {
    let mut versions = Vec::new();
    for read in reads {
        versions.push(register.source(observed(read)?, read)?);
    }

    versions.sort_unstable_by_key(|(index, _)| *index);
    versions.dedup_by_key(|(index, _)| *index);
    Some(versions)
}

/// Returns the writes that overwrote all of these versions, with one proof for each version.
fn overwrote_all<'h>(
    register: &Register<'h>,
    versions: &[(usize, &Version<'h>)],
) -> FxHashMap<OperationId, Cause<'h>> {
    let mut proofs: FxHashMap<OperationId, Vec<Overwrite<'h>>> = FxHashMap::default();
    if versions.iter().any(|(_, version)| version.overwrite.is_none()) {
        return FxHashMap::default();
    }

    for (done, (version, _)) in versions.iter().enumerate() {
        for overwrite in register.overwrites(*version) {
            let proof = proofs.entry(overwrite.by.id).or_default();
            // Take one proof per version, and only if the write overwrote all the previous versions
            // too.
            if proof.len() == done {
                proof.push(overwrite);
            }
        }
    }

    proofs.retain(|_, proof| proof.len() == versions.len());
    proofs.into_iter().map(|(write, proof)| (write, Cause::Overwrote(proof))).collect()
}

/// Returns the acknowledged writes from which no later updates lead to a value in the final
/// `reads`. `finals` holds the versions that those reads returned.
fn without_successor<'h>(
    operations: &[&'h Operation],
    reads: &[&Operation],
    finals: &[(usize, &Version<'h>)],
) -> FxHashMap<OperationId, Cause<'h>> {
    let successors = Successors::new(operations, reads);
    let final_writers = finals.iter().filter_map(|(_, version)| version.writer);
    let sources: Vec<&'h Operation> = final_writers.chain(successors.unconditional_write).collect();

    let writes = operations.iter().filter(|write| is_acknowledged(write));
    let lost = writes.filter(|write| !successors.can_follow(write));
    lost.map(|write| (write.id, Cause::NoSuccessor(sources.clone()))).collect()
}

/// Turns a lost write or delete into an anomaly that says what the key holds at the end, and why
/// the write should have won. `conflicts` is the conflict rule, or `None` if there is a single
/// write order.
fn explain(
    history: &History,
    conflicts: Option<Conflicts>,
    found: &Candidate<usize>,
    loss: &Loss<'_, '_>,
) -> Anomaly {
    let write = history.operation(found.culprit);
    let key = write.op.key();
    let mut values: Vec<_> = loss.reads.iter().filter_map(|read| observed(read)).collect();
    values.sort_unstable();
    values.dedup();
    let held =
        values.iter().map(|value| explanation::value(*value)).collect::<Vec<_>>().join(" or ");

    let (what_happened, why) = match &loss.cause {
        // The write overwrote every final value, but we only describe the first.
        Cause::Overwrote(overwrites) => {
            let is_absent = values == [None];
            (overwrites[0].to_string(), why_it_must_win(found.kind, conflicts, is_absent))
        }
        Cause::NoSuccessor(_) => {
            let value = explanation::value(written(write).flatten());
            let why = format!("no later writes or compare-and-sets lead from {value} to {held}");
            (explanation::changed(write), why)
        }
    };

    let place = match conflicts {
        None => "",
        Some(_) if loss.is_on_every_node => " on every node",
        Some(_) => " on one node",
    };
    let explanation =
        vec![format!("{what_happened}."), format!("At the end {key} is {held}{place}, but {why}.")];

    let proof = loss.cause.operations().into_iter();
    let operations = proof.chain(loss.reads.iter().copied()).map(|operation| operation.id);
    found.anomaly(key, operations, explanation)
}

/// Says why a write that overwrote the final value should have survived. `is_absent` means that the
/// key is gone.
fn why_it_must_win(kind: AnomalyKind, conflicts: Option<Conflicts>, is_absent: bool) -> String {
    if kind == AnomalyKind::Resurrected {
        return "a deleted value must not come back".to_string();
    }
    if is_absent {
        return "no delete explains that".to_string();
    }

    match conflicts {
        None => "the later write must win".to_string(),
        Some(rule @ Conflicts::LastWriterWins) => format!("under {rule} the later write must win"),
        Some(rule @ (Conflicts::AnyConcurrent | Conflicts::Siblings)) => {
            format!("the later write had seen that value, so under {rule} it must win")
        }
    }
}
