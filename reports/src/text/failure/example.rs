//! Renders a counterexample as a small table, for a failure's story:
//!
//! ```text
//! For example, a read missed a write that had taken effect before the read began:
//! sent      returned  client  node  request       response
//! 57.041 s  57.058 s  c412    n1    write r0=390  ok
//! 57.073 s  58.555 s  c17     n3    read r0       absent
//! ```

use splitbrain_history::operation::Op;
use splitbrain_history::verdict::{Anomaly, AnomalyKind};
use splitbrain_history::{History, Operation};
use splitbrain_judge::violation::Resurrection;
use splitbrain_record::units;

use crate::text::layout::{table, words};
use crate::text::sections::counterexample::{
    answered, asked, culprit_value, proof, responder, select_rows,
};

const INDENT: &str = "    ";
const HEADER: [&str; 6] = ["sent", "returned", "client", "node", "request", "response"];

/// Says what `anomaly` means, and lists the operations that prove it.
pub(crate) fn lines(anomaly: &Anomaly, history: &History) -> Vec<String> {
    // A proof need not include the delete, but the delete is what a reader wants to see.
    if let Some(Resurrection { delete, read, .. }) = Resurrection::behind(anomaly, history) {
        return listing(AnomalyKind::Resurrected, &[delete, read], anomaly, history);
    }

    let operations = select_rows(anomaly, &proof(anomaly, history));
    let mut lines = listing(anomaly.kind, &operations, anomaly, history);
    if !is_self_explanatory(&operations) {
        // A dependency cycle has one sentence for each transaction and for each step.
        lines.extend(anomaly.explanation.iter().flat_map(|step| table::wrapped(INDENT, step)));
    }
    lines
}

fn listing(
    kind: AnomalyKind,
    operations: &[&Operation],
    anomaly: &Anomaly,
    history: &History,
) -> Vec<String> {
    let element = culprit_value(anomaly, history);
    let row = |operation: &&Operation| {
        let mut response = answered(operation, element);
        if operations.len() > 2 && operation.id == anomaly.culprit {
            response += &format!(" <- {}", words::anomaly(kind));
        }
        vec![
            units::moment(operation.invoked.at),
            operation.completed.map_or("never".to_string(), |end| units::moment(end.at)),
            operation.client.to_string(),
            responder(operation).unwrap_or_else(|| "-".to_string()),
            asked(operation),
            response,
        ]
    };
    let rows: Vec<_> = operations.iter().map(row).collect();

    let mut lines = table::wrapped(INDENT, &format!("For example, {}:", kind.meaning()));
    lines.extend(table::folded_within("  ", &HEADER, &rows));
    lines
}

/// Returns whether the checker's explanation would only repeat the table. That is so for a few simple reads or
/// writes, but not for transactions, counters or logs, whose responses the table can only summarize.
fn is_self_explanatory(operations: &[&Operation]) -> bool {
    let is_simple = |operation: &&Operation| {
        matches!(
            operation.op,
            Op::Read { .. }
                | Op::Write { .. }
                | Op::CompareAndSet { .. }
                | Op::Delete { .. }
                | Op::List { .. }
                | Op::WriteGuarded { .. }
        )
    };
    matches!(operations.len(), 2 | 3) && operations.iter().all(is_simple)
}
