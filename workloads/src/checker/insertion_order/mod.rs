//! Elements that must appear in the order of their insertion: whoever sees one sees all that had been
//! inserted before.
//!
//! A read may be old, but of any age it is a beginning of one order of all inserts, which keeps to real
//! time. That is the level `consistent-prefix`, of each set by itself; a set that was never read keeps it.
//! Jepsen's workload `causal-reverse` asks for the same, but does not compare reads with each other.

use std::collections::BTreeMap;

use super::support::findings;
use super::{consistency, unjudged};
use crate::history::Kind;
use crate::history::level::CONSISTENT_PREFIX;
use crate::history::{History, Operation, OperationId};
use crate::names::counted;
use crate::operation::{Key, Op};
use crate::verdict::{Judgement, Verdict};

pub(super) const NAME: &str = "insertion-order";

/// Judges a history of sets: [`Op::Write`]s of elements under keys that begin with the name of their
/// set and end with the element, and [`Op::List`]s of the names. It takes the time of `linearizable`.
pub fn check(history: &History) -> Judgement {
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
                let what = format!("a set with \"{}\" is undecided", operation.op);
                return Judgement::unknown(NAME, what);
            }
        }
    }
    let is_read = |it: &&Operation| matches!(it.op, Op::List { .. }) && it.reply().is_some();
    sets.retain(|_, operations| operations.iter().any(is_read));
    let reads: usize = sets.values().map(|set| set.iter().filter(|it| is_read(it)).count()).sum();
    let mut all = Judgement::unknown(NAME, "nothing was read, so nothing can be checked");
    if !sets.is_empty() {
        let (reads, sets) = (counted(reads as u64, "read"), counted(sets.len() as u64, "set"));
        all.verdict = Verdict::Pass;
        all.summary =
            format!("{reads} of {sets}, none without what had been inserted before the rest");
    }
    for (name, operations) in &sets {
        add(&mut all, judge(history, operations), name);
    }
    all
}

/// Judges one set. Its operations have the ids of the whole history.
fn judge(history: &History, operations: &[&Operation]) -> Judgement {
    let ids: Vec<OperationId> = operations.iter().map(|it| it.id).collect();
    let numbered = (0..).map(OperationId).zip(operations);
    let own = numbered.map(|(id, &operation)| Operation { id, ..operation.clone() }).collect();
    let own = history.translated(Kind::Set, own);
    let mut judgement = consistency::judge(&own, CONSISTENT_PREFIX.level());
    let was = |id: &mut OperationId| *id = ids[id.0 as usize];
    judgement.culprits.values_mut().flatten().for_each(was);
    for anomaly in &mut judgement.anomalies {
        was(&mut anomaly.culprit);
        anomaly.operations.iter_mut().for_each(was);
    }
    judgement
}

/// Adds what is said of one set.
fn add(all: &mut Judgement, one: Judgement, name: &str) {
    for (kind, culprit) in
        one.culprits.iter().flat_map(|(kind, ids)| ids.iter().map(|id| (*kind, *id)))
    {
        all.count(kind, culprit);
    }
    let room = Judgement::ANOMALIES_MAX.saturating_sub(all.anomalies.len());
    all.anomalies.extend(one.anomalies.into_iter().take(room));
    if one.verdict == Verdict::Fail {
        all.summary = findings::counted(&all.found);
    } else if one.verdict == Verdict::Unknown && all.verdict == Verdict::Pass {
        all.summary = format!("{}: {}", Key::new(name.trim_end_matches('/')), one.summary);
    }
    all.verdict = all.verdict.and(one.verdict);
}

#[cfg(test)]
mod tests;
