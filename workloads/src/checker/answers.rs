//! Answers: every answer that reported success must be a valid reply.
//!
//! A value that is not an integer, or an answer that cannot be parsed, has no place in a history.
//! The client records the operation as unknown, with the answer as its reason
//! ([`Outcome::invalid`](crate::operation::Outcome::invalid)). That keeps the other checkers
//! sound, and this one reports the answer.

use std::collections::BTreeSet;

use super::support::explanation;
use super::support::findings::{Candidate, Findings, Rank};
use crate::history::{History, Operation};
use crate::operation::{InvalidAnswer, OpKind};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

pub(crate) const NAME: &str = "answers";

/// Judges the invalid answers of a history; `None` if it has none. One such answer is a proof by
/// itself, so the history need not be complete.
///
/// If no answer to some kind of operation had the expected form, the target description or the
/// driver is more likely wrong than the store. The verdict on those answers is `unknown`.
pub fn check(history: &History) -> Option<Judgement> {
    let operations = || history.operations.iter();
    let first = operations().find(|operation| operation.outcome.as_invalid().is_some())?;
    let understood = operations().filter(|operation| operation.reply().is_some());
    let understood: BTreeSet<OpKind> = understood.map(|operation| operation.op.kind()).collect();
    let mut findings = Findings::new();
    for operation in operations() {
        let kind = match operation.outcome.as_invalid() {
            Some((InvalidAnswer::Value, _)) => AnomalyKind::Phantom,
            Some((InvalidAnswer::Form, _)) if understood.contains(&operation.op.kind()) => {
                AnomalyKind::MalformedAnswer
            }
            _ => continue,
        };
        let rank = Rank { operations: 1, span: 0 };
        findings.push(Candidate { kind, culprit: operation.id, rank, proof: () });
    }
    let undecided = format!(
        "no answer to `{}` was understood, such as {}; check the target description or the driver",
        first.op.kind(),
        text(first)
    );
    Some(findings.judge(NAME, Verdict::Unknown, undecided, |candidate| {
        anomaly(history.operation(candidate.culprit), candidate.kind)
    }))
}

fn text(operation: &Operation) -> &str {
    operation.outcome.as_invalid().expect("only invalid answers are reported").1
}

fn anomaly(operation: &Operation, kind: AnomalyKind) -> Anomaly {
    let node = operation.node.map_or("The store".to_string(), |node| node.to_string());
    let at = explanation::at(operation.completed.unwrap_or(operation.invoked).at);
    let problem = match kind {
        AnomalyKind::Phantom => "the value",
        _ => "success, but sent",
    };
    let mut sentence =
        format!("{node} answered `{}` at {at} with {problem} {}.", operation.op, text(operation));
    if kind == AnomalyKind::Phantom {
        sentence.push_str(" Clients write only integers.");
    }
    Anomaly {
        kind,
        key: operation.op.key().clone(),
        culprit: operation.id,
        operations: vec![operation.id],
        swaps: Vec::new(),
        explanation: vec![sentence],
    }
}
