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

/// Judges a history of sets, in the same time as `linearizable`. The key of an [`Op::Write`] is the
/// set's name followed by the element, and the prefix of an [`Op::List`] is the name.
pub fn check(history: &History, budget: Budget<'_>) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let mut sets: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for operation in &history.operations {
        let name = match &operation.op {
            Op::Write { key, value } => key.as_str().strip_suffix(&value.to_string()),
            Op::List { prefix, .. } => Some(prefix.as_str()),
            _ => None,
        };
        match name {
            Some(name) => sets.entry(name).or_default().push(operation),
            None => {
                let why = format!("a set with \"{}\" is undecided", operation.op);
                return Judgement::unknown(NAME, why);
            }
        }
    }
    let is_read = |operation: &&Operation| {
        matches!(operation.op, Op::List { .. }) && operation.reply().is_some()
    };
    sets.retain(|_, operations| operations.iter().any(is_read));
    let reads: usize =
        sets.values().map(|set| set.iter().filter(|operation| is_read(operation)).count()).sum();
    let mut total = Judgement::unknown(NAME, "nothing was read, so nothing can be checked");
    if !sets.is_empty() {
        let (reads, sets) = (counted(reads as u64, "read"), counted(sets.len() as u64, "set"));
        total.verdict = Verdict::Pass;
        total.summary =
            format!("{reads} of {sets}, none without what had been inserted before the rest");
    }
    for (name, operations) in &sets {
        merge(&mut total, judge(history, operations, budget), name);
    }
    total
}

/// Judges one set. The judgement refers to the operation IDs of the whole history.
fn judge(history: &History, operations: &[&Operation], budget: Budget<'_>) -> Judgement {
    let ids: Vec<OperationId> = operations.iter().map(|operation| operation.id).collect();
    let numbered = (0..).map(OperationId).zip(operations);
    let own = numbered.map(|(id, &operation)| Operation { id, ..operation.clone() }).collect();
    let own = history.translated(Kind::Set, own);
    findings::restore_ids(consistency::judge(&own, CONSISTENT_PREFIX.level(), budget), &ids)
}

/// Merges the judgement of the set `name` into the total.
fn merge(total: &mut Judgement, judgement: Judgement, name: &str) {
    for (kind, culprit) in
        judgement.culprits.iter().flat_map(|(kind, ids)| ids.iter().map(|id| (*kind, *id)))
    {
        total.count(kind, culprit);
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
