//! Checks that no two increments of a key returned the same ID. Gaps and any order are allowed.

use rustc_hash::FxHashMap;

use super::support::explanation;
use super::support::findings::Findings;
use super::unjudged;
use crate::history::{History, OperationId};
use crate::operation::{Key, Reply, Value};
use crate::verdict::{AnomalyKind, Judgement, Verdict};

pub(super) const NAME: &str = "unique-ids";

/// Judges all IDs of a history. The verdict is `unknown` if no increment was acknowledged.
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
            let span = u64::from(operation.id.0 - before.0);
            findings.add(AnomalyKind::Duplicate, operation.id, (2, span), (before, *id));
        }
    }
    let (verdict, summary) = match count {
        0 => (Verdict::Unknown, "no ID was given out, so nothing can be checked".to_string()),
        _ => (Verdict::Pass, format!("{count} IDs, none of them given out twice")),
    };
    let judgement = findings.judge(NAME, verdict, summary, |candidate| {
        let (before, id) = candidate.proof;
        let (first, second) = (history.operation(before), history.operation(candidate.culprit));
        let explanation = format!(
            "{}; {}: {id} was given out twice.",
            explanation::operation(first),
            explanation::operation(second)
        );
        candidate.anomaly(second.op.key(), [before], vec![explanation])
    });
    judgement.with_counts(&[("ids", count)])
}
