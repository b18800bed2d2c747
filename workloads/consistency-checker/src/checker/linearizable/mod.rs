//! Linearizability of registers and sets: is there one order of all operations, each taking effect
//! between its invocation and its completion, that explains every answer?
//!
//! In general this needs a search that is exponential in the number of concurrent operations. But
//! if every value is written once, each answer identifies the write that it saw, and comparing
//! intervals is enough. `fast_path` proves most keys correct in one pass; `blocks` and `zones` find
//! and name the violations of the others. The algorithm is that of P. Gibbons and E. Korach,
//! "Testing shared memories" (SIAM Journal on Computing 26, 1997), with chains of compare-and-sets
//! in place of single values. `docs/checker.md` shows why it is exact.
//!
//! The general search ([`super::search`]) decides keys with deletes, repeated values, or refused
//! compare-and-sets that do not report what they saw. A key that exceeds the search's budget is
//! undecided, and so is a read of a prefix of registers.

mod blocks;
mod explain;
mod fallback;
mod fast_path;
mod proof;
mod set;
mod witness;
mod zones;

use rustc_hash::FxHashSet;

use crate::checker::search::Budget;
use crate::checker::search::adapter::{SearchResult, gave_up};
use crate::checker::support::findings::{Candidate, Findings, Rank, with_anomalies};
use crate::checker::support::versions::{InvalidObservation, Versions, beyond_registers, by_key};
use crate::checker::unjudged;
use crate::history::{History, Operation, OperationId};
use crate::names::counted;
use crate::operation::{Key, Op};
use crate::verdict::{AnomalyKind, Judgement, Verdict};

pub use fast_path::{FastPath, ObservationCheck};
pub(super) use proof::{VersionAccess, proof_closure};
pub use set::{check_set, witness_set};

use blocks::Blocks;
use proof::RegisterViolation;

pub(super) const NAME: &str = "linearizable";

/// Judges a history of registers key by key, since linearizability is a local property (M. Herlihy
/// and J. Wing, "Linearizability", 1990). Takes O(n log n) time and O(n) memory.
///
/// Keys that need the general search may take as long as its budget.
///
/// Final reads are included, and local reads are ignored.
pub fn check_registers(history: &History, budget: Budget<'_>) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let first_pass = FastPathResult::of(history);
    // The fast path never proves a key that has operations of another kind.
    if !first_pass.is_proven
        && let Some(why) = beyond_registers(history)
    {
        return Judgement::unknown(NAME, why);
    }
    let mut findings: Findings<KeyedViolation> = Findings::new();
    let mut keys = Vec::new();
    let mut searched = Vec::new();
    let mut undecided = UndecidedParts { keys: first_pass.keys, ..UndecidedParts::default() };
    for (key, operations) in first_pass.unproven {
        if let Ok(versions) = Versions::of(history, key.clone(), &operations) {
            let mut sink = KeySink { findings: &mut findings, key: keys.len(), found: false };
            check_key(&versions, &mut sink);
            let is_done = sink.found || versions.silent_mismatches == 0;
            keys.push(versions);
            if is_done {
                continue;
            }
        }
        undecided.searched_keys += 1;
        match fallback::search(history, &key, &operations, budget) {
            SearchResult::Linearizable => {}
            SearchResult::Violation(anomaly) => searched.push(anomaly),
            SearchResult::Undecided(overrun) => {
                undecided.add_key(&key, gave_up(&overrun), operations.len())
            }
        }
    }
    undecided.lists = first_pass.lists;
    let (verdict, summary) =
        undecided.without_anomaly(first_pass.doubt, first_pass.asked, first_pass.final_reads);
    let judgement = findings.judge(NAME, verdict, summary, |candidate| {
        explain::anomaly(&keys[candidate.proof.key], candidate)
    });
    with_anomalies(judgement, searched).with_counts(&undecided.counts(history))
}

/// Returns a linearization of each key, for [`super::recheck::replay`] to verify. Fails if the
/// history does not pass.
pub fn witness_registers(
    history: &History,
    budget: Budget<'_>,
) -> Result<Vec<(Key, Vec<OperationId>)>, String> {
    if !history.complete {
        return Err("the history is cut off".to_string());
    }
    if let Some(why) = beyond_registers(history) {
        return Err(why);
    }
    let is_list =
        |operation: &Operation| matches!(operation.op, Op::List { .. }) && !operation.op.is_local();
    if history.operations.iter().any(is_list) {
        return Err("lists over registers are undecided".to_string());
    }
    let keys = by_key(history).into_iter();
    keys.map(|(key, operations)| {
        if let Ok(versions) = Versions::of(history, key.clone(), &operations)
            && versions.silent_mismatches == 0
        {
            let mut findings = Findings::new();
            let mut sink = KeySink { findings: &mut findings, key: 0, found: false };
            let blocks = check_key(&versions, &mut sink);
            return match sink.found {
                true => Err(format!(
                    "there is no order of the operations on {key} that explains every answer"
                )),
                false => Ok((key, witness::order(&versions, &blocks))),
            };
        }
        let order = fallback::witness(history, &operations, budget);
        Ok((key.clone(), order.map_err(|why| format!("of {key}, {why}"))?))
    })
    .collect()
}

/// The result of the fast path.
struct FastPathResult {
    /// The keys that it could not prove linearizable, each with its operations.
    unproven: Vec<(Key, Vec<OperationId>)>,
    is_proven: bool,
    /// The number of all keys.
    keys: u64,
    lists: u64,
    doubt: Option<&'static str>,
    asked: u64,
    final_reads: u64,
}

impl FastPathResult {
    fn of(history: &History) -> Self {
        let mut fast_path = FastPath::default();
        for operation in &history.operations {
            fast_path.record(operation);
        }
        let doubt = fast_path.observed.vacuous_reason();
        let FastPath { lists, asked, final_reads, .. } = fast_path;
        let keys: Vec<(Key, bool)> = fast_path.finish().collect();
        let unproven: FxHashSet<&Key> =
            keys.iter().filter(|(_, is_proven)| !is_proven).map(|(key, _)| key).collect();
        let is_proven = unproven.is_empty();
        let operations = match is_proven {
            true => Vec::new(),
            false => by_key(history),
        };
        FastPathResult {
            unproven: operations.into_iter().filter(|(key, _)| unproven.contains(key)).collect(),
            is_proven,
            keys: keys.len() as u64,
            lists,
            doubt,
            asked,
            final_reads,
        }
    }
}

/// A violation and the index of its key.
#[derive(Clone, Copy, Debug)]
struct KeyedViolation {
    key: usize,
    proof: RegisterViolation,
}

/// A receiver for the anomalies of one key.
struct KeySink<'a> {
    findings: &'a mut Findings<KeyedViolation>,
    key: usize,
    /// Whether it has received any.
    found: bool,
}

impl KeySink<'_> {
    fn push(
        &mut self,
        kind: AnomalyKind,
        culprit: OperationId,
        rank: Rank,
        proof: RegisterViolation,
    ) {
        let proof = KeyedViolation { key: self.key, proof };
        self.found = true;
        self.findings.push(Candidate { kind, culprit, rank, proof });
    }
}

fn check_key(versions: &Versions<'_>, sink: &mut KeySink<'_>) -> Blocks {
    for invalid in &versions.invalid_observations {
        let (kind, culprit, operations) = match *invalid {
            InvalidObservation::Unwritten { seen_by, failed: None } => {
                (AnomalyKind::Phantom, seen_by, 1)
            }
            InvalidObservation::Unwritten { seen_by, failed: Some(_) } => {
                (AnomalyKind::AbortedRead, seen_by, 2)
            }
            InvalidObservation::FromUnwritten { seen_by, .. } => (AnomalyKind::Phantom, seen_by, 2),
            InvalidObservation::RefusedMatch { operation } => {
                (AnomalyKind::SpuriousMismatch, operation, 1)
            }
            InvalidObservation::SwappedMismatch { operation } => {
                (AnomalyKind::LostUpdate, operation, 1)
            }
        };
        sink.push(
            kind,
            culprit,
            Rank { operations, span: 0 },
            RegisterViolation::Invalid(*invalid),
        );
    }
    let blocks = blocks::blocks(versions, sink);
    zones::find_conflicts(versions, &blocks, sink);
    blocks
}

/// The parts of a history that were not decided, and counts for the summary.
#[derive(Debug, Default)]
struct UndecidedParts {
    keys: u64,
    searched_keys: u64,
    undecided_keys: u64,
    /// The number of operations on undecided keys.
    operations: u64,
    first: Option<(Key, String)>,
    lists: u64,
}

impl UndecidedParts {
    fn add_key(&mut self, key: &Key, why: String, operations: usize) {
        self.undecided_keys += 1;
        self.operations += operations as u64;
        self.first.get_or_insert((key.clone(), why));
    }

    fn without_anomaly(
        &self,
        doubt: Option<&'static str>,
        asked: u64,
        final_reads: u64,
    ) -> (Verdict, String) {
        if let Some((key, why)) = &self.first {
            return (
                Verdict::Unknown,
                format!(
                    "{} of {} keys with {} operations are undecided: of {key}, {why}; the others \
                     are linearizable",
                    self.undecided_keys, self.keys, self.operations
                ),
            );
        }
        if self.lists > 0 {
            let are = if self.lists == 1 { "is" } else { "are" };
            let rest = format!("over registers {are} undecided; all else is linearizable");
            return (Verdict::Unknown, format!("{} {rest}", counted(self.lists, "list")));
        }
        if let Some(why) = doubt {
            return (Verdict::Unknown, why.to_string());
        }
        let mut ordered = counted(asked, "operation");
        if final_reads > 0 {
            ordered.push_str(&format!(" and {}", counted(final_reads, "final read")));
        }
        let keys = counted(self.keys, "key");
        (Verdict::Pass, format!("one order of all {ordered} on {keys} exists"))
    }

    fn counts(&self, history: &History) -> [(&'static str, u64); 5] {
        [
            ("operations", history.client_operations() as u64),
            ("keys", self.keys),
            ("searched-keys", self.searched_keys),
            ("undecided-keys", self.undecided_keys),
            ("undecided-operations", self.operations + self.lists),
        ]
    }
}

#[cfg(test)]
mod tests;
