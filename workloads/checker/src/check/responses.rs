//! Checks that every response that reported success is a valid reply.
//!
//! A history cannot represent a non-integer value, or a response that cannot be parsed. The client
//! records the operation's outcome as unknown, and keeps the response as the reason
//! ([`Outcome::invalid`](splitbrain_history::operation::Outcome::invalid)). That keeps the other
//! checkers sound, and leaves this checker to report the response.
//!
//! For example, if a read returns `"abc"`, we report a phantom, because clients only write
//! integers.

use std::collections::BTreeSet;

use splitbrain_history::operation::{InvalidResponse, OpKind};
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Operation};

use crate::support::explanation;
use crate::support::findings::{Findings, Rank};

pub(crate) const NAME: &str = "responses";

/// Judges a history's invalid responses, or returns `None` if it has none. A single invalid
/// response proves a violation, so the history need not be complete.
///
/// If we couldn't parse any response to some kind of operation, the target description or the
/// driver is more likely to be wrong than the store. The verdict on those responses is `unknown`.
pub(crate) fn check(history: &History) -> Option<Judgement> {
    let operations = || history.operations.iter();
    let first = operations().find(|operation| operation.outcome.as_invalid().is_some())?;
    // The operation kinds that got at least one valid response.
    let understood: BTreeSet<OpKind> = operations()
        .filter(|operation| operation.reply().is_some())
        .map(|operation| operation.op.kind())
        .collect();

    let mut findings = Findings::new();
    for operation in operations() {
        let kind = match operation.outcome.as_invalid() {
            // The value is not an integer, and clients only write integers.
            Some((InvalidResponse::Value, _)) => AnomalyKind::Phantom,
            // We couldn't parse this response, but could parse others for the same operation kind.
            Some((InvalidResponse::Form | InvalidResponse::NotHttp, _))
                if understood.contains(&operation.op.kind()) =>
            {
                AnomalyKind::MalformedResponse
            }
            _ => continue,
        };
        findings.add(kind, operation.id, Rank::operations(1), ());
    }

    // This `unknown` verdict and its reason only apply if the loop found no anomaly.
    let undecided = format!(
        "no response to `{}` was understood, such as {}; check the target or the driver",
        first.op.kind(),
        raw_response(first)
    );
    Some(findings.judge(NAME, Verdict::Unknown, undecided, |candidate| {
        let operation = history.operation(candidate.culprit);
        candidate.anomaly(operation.op.key(), [], vec![explain(operation, candidate.kind)])
    }))
}

fn raw_response(operation: &Operation) -> &str {
    operation.outcome.as_invalid().expect("only invalid responses are reported").1
}

fn explain(operation: &Operation, kind: AnomalyKind) -> String {
    let node = operation.node.map_or("The store".to_string(), |node| node.to_string());
    let at = explanation::at(operation.completed.unwrap_or(operation.invoked).at);
    let problem = match kind {
        AnomalyKind::Phantom => "the value",
        _ => "success, but sent",
    };

    let mut sentence = format!(
        "{node} responded to `{}` at {at} with {problem} {}.",
        operation.op,
        raw_response(operation)
    );
    if kind == AnomalyKind::Phantom {
        sentence.push_str(" Clients write only integers.");
    }
    sentence
}
