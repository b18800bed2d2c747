//! Renders a counterexample as a small table, for a failure's story:
//!
//! ```text
//! time               client  node  request          response
//! 57.041 – 57.058 s  c412    n1    write r0=390     ok
//! 57.073 – 58.555 s  c17     n3    read r0          absent
//! ```

use splitbrain_history::operation::Op;
use splitbrain_history::verdict::{Anomaly, AnomalyKind};
use splitbrain_history::{History, Operation};
use splitbrain_judge::violation::Resurrection;
use splitbrain_record::units;

use super::counterexample::{answered, asked, culprit_value, proof, select_rows};
use super::table;

const INDENT: &str = "    ";

/// Renders the operations that prove `anomaly`, followed by the conclusion.
pub(super) fn lines(anomaly: &Anomaly, history: &History) -> Vec<String> {
    let (operations, conclusion) = match Resurrection::behind(anomaly, history) {
        Some(Resurrection { delete, read, .. }) => {
            let key = delete.op.key();
            (vec![delete, read], format!("{key} was deleted, but its old value came back."))
        }
        None => {
            let operations = select_rows(anomaly, &proof(anomaly, history));
            let conclusion = conclusion(anomaly, &operations);
            (operations, conclusion)
        }
    };

    let element = culprit_value(anomaly, history);
    let row = |operation: &&Operation| {
        let node = operation.node.map_or("-".to_string(), |node| node.to_string());
        let client = operation.client.to_string();
        vec![time(operation), client, node, asked(operation), answered(operation, element)]
    };
    let rows = Vec::from_iter(operations.iter().map(row));

    let mut lines = vec![format!("{INDENT}For example:")];
    let header = ["time", "client", "node", "request", "response"];
    lines.extend(table::folded_within(INDENT, &header, &rows));
    lines.extend(table::wrapped(INDENT, &conclusion));
    lines
}

/// Says why these operations are wrong. For a simple write and read, the checker's explanation would only repeat
/// the table.
fn conclusion(anomaly: &Anomaly, operations: &[&Operation]) -> String {
    let is_write_then_read = matches!(operations, [write, read]
        if write.op.is_acknowledged_write(&write.outcome)
            && !matches!(write.op, Op::Transaction(_))
            && read.op.is_read());

    match anomaly.kind {
        AnomalyKind::LostWrite if is_write_then_read => {
            "The write was acknowledged and never overwritten, but it is gone.".to_string()
        }
        AnomalyKind::StaleRead if is_write_then_read => {
            "The read began after the write was acknowledged, but returned older data.".to_string()
        }
        _ => anomaly.explanation.join(" "),
    }
}

/// Formats the time from the request to the response.
fn time(operation: &Operation) -> String {
    match operation.completed {
        Some(completed) => units::stretch(operation.invoked.at, completed.at),
        None => format!("from {}", units::moment(operation.invoked.at)),
    }
}
