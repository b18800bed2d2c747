//! Checks that a read that contains an element also contains all elements inserted before it.
//!
//! Reads may be stale, but each must be a prefix of one order of all inserts that respects real
//! time. That is the level `consistent-prefix`, applied to each set separately. Jepsen's
//! `causal-reverse` workload checks the same, but does not compare reads with each other.

use std::collections::BTreeMap;

use super::support::findings;
use super::{consistency, unjudged};
use crate::checker::search::Budget;
use crate::history::level::CONSISTENT_PREFIX;
use crate::history::{History, Kind, Operation, OperationId};
use crate::names::counted;
use crate::operation::{Key, Op};
use crate::verdict::{Judgement, Verdict};

pub(super) const NAME: &str = "insertion-order";

/// Checks that no read of a set has an element without those that were inserted before it. Each set is
/// judged by itself, at the level `consistent-prefix`.
///
/// An insert is an [`Op::Write`] whose key is the set's name followed by the element, and a read is an
/// [`Op::List`] whose prefix is the name. Takes as long as checking the sets for linearizability.
pub fn check(history: &History, budget: Budget<'_>) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let mut sets = match group_by_set(history) {
        Ok(sets) => sets,
        Err(why) => return Judgement::unknown(NAME, why),
    };
    sets.retain(|_, operations| count_reads(operations) > 0);
    if sets.is_empty() {
        return Judgement::unknown(NAME, "nothing was read, so nothing can be checked");
    }

    let reads: usize = sets.values().map(|operations| count_reads(operations)).sum();
    let summary = format!(
        "{} of {}, none without what had been inserted before the rest",
        counted(reads as u64, "read"),
        counted(sets.len() as u64, "set")
    );

    // Start with a pass. `merge` replaces the verdict and the summary if a set fails or is undecided.
    let mut total = Judgement { verdict: Verdict::Pass, ..Judgement::unknown(NAME, summary) };
    for (name, operations) in &sets {
        merge(&mut total, judge(history, operations, budget), name);
    }
    total
}

/// Returns the operations by the name of their set, or the reason why the history cannot be judged.
fn group_by_set(history: &History) -> Result<BTreeMap<&str, Vec<&Operation>>, String> {
    let mut sets: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for operation in &history.operations {
        let name = match &operation.op {
            Op::Write { key, value } => key.as_str().strip_suffix(&value.to_string()),
            Op::List { prefix, .. } => Some(prefix.as_str()),
            _ => None,
        };
        let Some(name) = name else {
            return Err(format!("a set with \"{}\" is undecided", operation.op));
        };
        sets.entry(name).or_default().push(operation);
    }
    Ok(sets)
}

/// Counts the answered reads among the operations of a set.
fn count_reads(operations: &[&Operation]) -> usize {
    let reads = operations.iter().filter(|operation| matches!(operation.op, Op::List { .. }));
    reads.filter(|read| read.reply().is_some()).count()
}

/// Judges one set. The judgement refers to the operation IDs of the whole history.
fn judge(history: &History, operations: &[&Operation], budget: Budget<'_>) -> Judgement {
    let ids: Vec<OperationId> = operations.iter().map(|operation| operation.id).collect();
    let numbered = (0..).map(OperationId).zip(operations);
    let renumbered = numbered.map(|(id, &operation)| Operation { id, ..operation.clone() });
    let set_history = history.translated(Kind::Set, renumbered.collect());

    let judgement = consistency::judge(&set_history, CONSISTENT_PREFIX.level(), budget);
    findings::restore_ids(judgement, &ids)
}

/// Merges the judgement of the set `name` into the total.
fn merge(total: &mut Judgement, judgement: Judgement, name: &str) {
    for (kind, culprits) in &judgement.culprits {
        for culprit in culprits {
            total.count(*kind, *culprit);
        }
    }

    let room = Judgement::ANOMALIES_MAX.saturating_sub(total.anomalies.len());
    total.anomalies.extend(judgement.anomalies.into_iter().take(room));

    if judgement.verdict == Verdict::Fail {
        total.summary = findings::summarize(&total.found);
    } else if judgement.verdict == Verdict::Unknown && total.verdict == Verdict::Pass {
        total.summary = format!("{}: {}", Key::new(name.trim_end_matches('/')), judgement.summary);
    }
    total.verdict = total.verdict.and(judgement.verdict);
}
