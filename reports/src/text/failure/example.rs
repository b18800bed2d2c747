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

use crate::text::layout::document::Document;
use crate::text::layout::table::Table;
use crate::text::sections::counterexample::{HEADER, proof, row, select_rows};

const INDENT: &str = "    ";

/// Says what `anomaly` means, and lists the operations that prove it.
pub(crate) fn section(doc: &mut Document, anomaly: &Anomaly, history: &History) {
    // A proof need not include the delete, but the delete is what a reader wants to see.
    let (kind, operations) = match Resurrection::behind(anomaly, history) {
        Some(Resurrection { delete, read, .. }) => (AnomalyKind::Resurrected, vec![delete, read]),
        None => (anomaly.kind, select_rows(anomaly, &proof(anomaly, history))),
    };

    let mark = (operations.len() > 2).then_some(kind);
    let rows = operations.iter().map(|operation| row(operation, anomaly, mark, history)).collect();
    doc.item(INDENT, &format!("For example, {}:", kind.meaning()));
    doc.table(Table::new(&HEADER, rows).indented(INDENT));

    if kind == anomaly.kind && !is_self_explanatory(&operations) {
        // A dependency cycle has one sentence for each transaction and for each step.
        doc.items(INDENT, &anomaly.explanation);
    }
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
