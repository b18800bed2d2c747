//! Checks that no two increments on a key returned the same ID. IDs may have gaps, and come in any
//! order.

use rustc_hash::FxHashMap;
use splitbrain_history::operation::{Key, Reply, Value};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, OperationId};

use crate::support::findings::{Candidate, Findings, Rank};
use crate::support::{explanation, unjudged};

pub(crate) const NAME: &str = "unique-ids";

/// Checks that no two increments on a key returned the same ID. The verdict is `unknown` if no
/// increment was acknowledged.
pub fn check(history: &History) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }

    let mut given: FxHashMap<(&Key, Value), OperationId> = FxHashMap::default();
    let mut findings = Findings::new();
    let mut count = 0;
    for operation in &history.operations {
        let Some(Reply::Incremented(id)) = operation.reply() else { continue };
        count += 1;
        if let Some(before) = given.insert((operation.op.key(), *id), operation.id) {
            let rank = Rank { operations: 2, span: u64::from(operation.id.0 - before.0) };
            let proof = DuplicateId { id: *id, before };
            findings.add(AnomalyKind::Duplicate, operation.id, rank, proof);
        }
    }

    let (clean_verdict, summary) = match count {
        0 => (Verdict::Unknown, "no ID was issued, so nothing can be checked".to_string()),
        _ => (Verdict::Pass, format!("{count} IDs, none of them issued twice")),
    };
    findings
        .judge(NAME, clean_verdict, summary, |candidate| explain(history, candidate))
        .with_counts(&[("ids", count)])
}

/// The proof that an ID was given out twice.
#[derive(Clone, Copy)]
struct DuplicateId {
    id: Value,
    /// The earlier increment that returned the ID.
    before: OperationId,
}

fn explain(history: &History, candidate: &Candidate<DuplicateId>) -> Anomaly {
    let DuplicateId { id, before } = candidate.proof;
    let first = history.operation(before);
    let second = history.operation(candidate.culprit);

    let explanation = format!(
        "{}; {}: {id} was issued twice.",
        explanation::operation(first),
        explanation::operation(second)
    );
    candidate.anomaly(second.op.key(), [before], vec![explanation])
}
