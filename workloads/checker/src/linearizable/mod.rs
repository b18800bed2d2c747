//! Checks linearizability for registers and sets: is there a single order that explains every
//! response, with each operation taking effect between its invocation and its completion?
//!
//! In general, this needs a search that is exponential in the number of concurrent operations. But
//! if every value is written only once, each response identifies the write that it saw, and we only
//! have to compare intervals. For example, if `write 1`, `write 2` and `read 1` run one after
//! another, the register must have held 1 from the first write until the read. That leaves no room
//! for `write 2`, so the read is stale.
//!
//! `fast_path` proves most keys correct in one pass; `blocks` and `zones` find and name the
//! violations in the rest. The algorithm is from P. Gibbons and E. Korach, "Testing shared
//! memories" (SIAM Journal on Computing 26, 1997), with compare-and-set chains in place of single
//! values. `docs/internals/checkers.md` shows why it is exact.
//!
//! The general search ([`super::search`]) decides keys with deletes, repeated values, or failed
//! compare-and-sets that do not report what they saw. A key that exceeds the search budget is
//! undecided, and so is a read of all registers under a prefix.

mod blocks;
mod explain;
mod fallback;
mod fast_path;
pub mod list;
mod proof;
mod set;
pub mod staleness;
#[cfg(test)]
pub(crate) mod testing;
mod zones;

use rustc_hash::FxHashSet;
use splitbrain_history::names::counted;
use splitbrain_history::operation::Key;
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, OperationId};

use crate::search::Budget;
use crate::search::adapter::{SearchResult, gave_up};
use crate::support::findings::{Candidate, Findings, Rank, with_anomalies};
use crate::support::unjudged;
use crate::support::versions::{InvalidObservation, Versions, beyond_registers, by_key};

pub use fast_path::{FastPath, ObservationCheck};
pub(crate) use proof::{VersionAccess, proof_closure};
pub use set::check_set;
pub(crate) use set::find_duplicates;
#[cfg(test)]
pub(crate) use set::testing::witness_set;

use blocks::Blocks;
use proof::RegisterViolation;

pub(crate) const NAME: &str = "linearizable";

/// Judges a register history one key at a time, since linearizability is a local property (M.
/// Herlihy and J. Wing, "Linearizability", 1990). Takes O(n log n) time and O(n) memory.
///
/// Each key goes through up to three checks, until one decides it: a fast path that can only prove
/// a pass, `check_key` for unique values, and the general search, which may take as long as its
/// budget allows.
///
/// Final reads are included, and local reads are ignored.
pub fn check_registers(history: &History, budget: Budget<'_>) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }

    let FastPathResult { unproven, is_proven, mut coverage } = run_fast_path(history);
    // We only need to look for non-register operations if a key is unproven, because the fast path
    // never proves a key that has one.
    if !is_proven && let Some(why) = beyond_registers(history) {
        return Judgement::unknown(NAME, why);
    }

    let mut findings: Findings<KeyedViolation> = Findings::new();
    let mut checked_keys: Vec<Versions<'_>> = Vec::new();
    let mut search_anomalies = Vec::new();
    for (key, operations) in unproven {
        // `Versions::build` fails unless the values are unique. `check_key` ignores silent
        // mismatches (compare-and-sets that failed without saying what they saw), so if there are
        // any, it can prove a violation but not a pass.
        if let Ok(versions) = Versions::build(history, key.clone(), &operations) {
            let mut sink = KeySink::new(&mut findings, checked_keys.len());
            check_key(&versions, &mut sink);
            let is_decided = sink.found || versions.silent_mismatches == 0;
            checked_keys.push(versions);
            if is_decided {
                continue;
            }
        }

        coverage.searched_keys += 1;
        match fallback::search(history, &key, &operations, budget) {
            SearchResult::Linearizable => {}
            SearchResult::Violation(anomaly) => search_anomalies.push(anomaly),
            SearchResult::Undecided(overrun) => {
                coverage.add_undecided_key(&key, gave_up(&overrun), operations.len());
            }
        }
    }

    let (verdict, summary) = coverage.verdict_without_anomaly();
    let judgement = findings.judge(NAME, verdict, summary, |candidate| {
        explain::anomaly(&checked_keys[candidate.proof.key], candidate)
    });
    with_anomalies(judgement, search_anomalies).with_counts(&coverage.counts(history))
}

/// What the fast path found.
struct FastPathResult {
    /// The keys that the fast path could not prove linearizable, each with its operations.
    unproven: Vec<(Key, Vec<OperationId>)>,
    /// Whether the fast path proved all keys.
    is_proven: bool,
    coverage: Coverage,
}

/// Proves as many keys as possible linearizable in one pass, and returns the others with their
/// operations.
fn run_fast_path(history: &History) -> FastPathResult {
    let mut fast_path = FastPath::default();
    for operation in &history.operations {
        fast_path.record(operation);
    }

    let mut coverage = Coverage {
        client_operations: fast_path.asked,
        final_reads: fast_path.final_reads,
        lists: fast_path.lists,
        // Set if a pass would be meaningless, for example because no operation got a response.
        vacuous_reason: fast_path.observed.vacuous_reason(),
        ..Coverage::default()
    };
    let mut unproven_keys: FxHashSet<Key> = FxHashSet::default();
    for (key, is_proven) in fast_path.finish() {
        coverage.keys += 1;
        if !is_proven {
            unproven_keys.insert(key);
        }
    }

    // Grouping the operations takes another pass, which a proven history does not need.
    let is_proven = unproven_keys.is_empty();
    let mut unproven = if is_proven { Vec::new() } else { by_key(history) };
    unproven.retain(|(key, _)| unproven_keys.contains(key));
    FastPathResult { unproven, is_proven, coverage }
}

/// A violation, and its key's index.
#[derive(Clone, Copy, Debug)]
struct KeyedViolation {
    key: usize,
    proof: RegisterViolation,
}

/// Collects the anomalies for one key.
struct KeySink<'a> {
    findings: &'a mut Findings<KeyedViolation>,
    key: usize,
    /// Whether any anomaly was reported.
    found: bool,
}

impl<'a> KeySink<'a> {
    fn new(findings: &'a mut Findings<KeyedViolation>, key: usize) -> Self {
        KeySink { findings, key, found: false }
    }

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

/// Checks a key with unique values. Reports its violations to `sink`, and returns its blocks.
fn check_key(versions: &Versions<'_>, sink: &mut KeySink<'_>) -> Blocks {
    for invalid in &versions.invalid_observations {
        report_invalid(*invalid, sink);
    }

    let blocks = blocks::build(versions, sink);
    zones::find_conflicts(versions, &blocks, sink);
    blocks
}

/// Reports an observation that is wrong in every order.
fn report_invalid(invalid: InvalidObservation, sink: &mut KeySink<'_>) {
    let (kind, culprit, proof_size) = match invalid {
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

    let rank = Rank { operations: proof_size, span: 0 };
    sink.push(kind, culprit, rank, RegisterViolation::Invalid(invalid));
}

/// How big a history is, and which parts we could not decide.
#[derive(Debug, Default)]
struct Coverage {
    keys: u64,
    /// The number of client operations, excluding local and final reads.
    client_operations: u64,
    final_reads: u64,
    /// The number of successful prefix reads, which are never decided.
    lists: u64,
    /// Why a pass would be meaningless, if it would be.
    vacuous_reason: Option<&'static str>,
    /// The number of keys that needed the general search.
    searched_keys: u64,
    undecided_keys: u64,
    /// The number of operations on undecided keys.
    undecided_operations: u64,
    /// The first undecided key, and the reason.
    first_undecided: Option<(Key, String)>,
}

impl Coverage {
    fn add_undecided_key(&mut self, key: &Key, why: String, operations: usize) {
        self.undecided_keys += 1;
        self.undecided_operations += operations as u64;
        self.first_undecided.get_or_insert((key.clone(), why));
    }

    /// Returns the verdict and the summary that apply if no anomaly was found.
    fn verdict_without_anomaly(&self) -> (Verdict, String) {
        if let Some(why) = self.undecided_reason() {
            return (Verdict::Unknown, why);
        }

        let mut ordered = counted(self.client_operations, "operation");
        if self.final_reads > 0 {
            ordered.push_str(&format!(" and {}", counted(self.final_reads, "final read")));
        }
        let keys = counted(self.keys, "key");
        (Verdict::Pass, format!("found a valid order of all {ordered} on {keys}"))
    }

    /// Returns the reason why the history cannot pass even without an anomaly, if there is one.
    fn undecided_reason(&self) -> Option<String> {
        if let Some((key, why)) = &self.first_undecided {
            return Some(format!(
                "{} of {} keys with {} operations are undecided: for {key}, {why}; the others are \
                 linearizable",
                self.undecided_keys, self.keys, self.undecided_operations
            ));
        }

        if self.lists > 0 {
            let are = if self.lists == 1 { "is" } else { "are" };
            let rest = format!("over registers {are} undecided; all else is linearizable");
            return Some(format!("{} {rest}", counted(self.lists, "list")));
        }
        self.vacuous_reason.map(str::to_string)
    }

    fn counts(&self, history: &History) -> [(&'static str, u64); 5] {
        [
            ("operations", history.client_operations() as u64),
            ("keys", self.keys),
            ("searched-keys", self.searched_keys),
            ("undecided-keys", self.undecided_keys),
            ("undecided-operations", self.undecided_operations + self.lists),
        ]
    }
}

#[cfg(test)]
mod tests;
