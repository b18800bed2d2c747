//! `report --key`: the operations on one key, one per line.

use std::collections::BTreeMap;

use splitbrain_history::operation::Op;
use splitbrain_history::{History, Operation};
use splitbrain_record::{RunRecord, units};

use crate::text::Style;
use crate::text::layout::document::Document;
use crate::text::layout::table::Table;
use crate::text::layout::words;
use crate::text::sections::counterexample::{answered, asked};

/// Lists the operations on `key` in invocation order. A set's name, such as `s`, stands for its
/// elements `s/1`, `s/2` and so on. Returns `None` if no operation uses the key.
pub fn key_report(run: &RunRecord, history: &History, key: &str, style: &Style) -> Option<String> {
    let prefix = format!("{}/", key.trim_end_matches('/'));
    let names_key = |operation: &Operation| {
        operation
            .op
            .keys()
            .iter()
            .any(|own| own.as_str() == key || own.as_str().starts_with(&prefix))
    };
    let lists_key = |operation: &Operation| matches!(&operation.op, Op::List { prefix: listed, .. } if prefix.starts_with(listed.as_str()));

    // A set's element is written once, and each listing then shows whether it is there.
    let first = history.operations.iter().find(|operation| names_key(operation))?;
    let element =
        if first.op.key().as_str() == key { first.op.written_value().flatten() } else { None };
    let operations = history.operations.iter().filter(|operation| {
        names_key(operation) || (operation.id > first.id && lists_key(operation))
    });

    let culprits = run.judgements.iter().flat_map(|judgement| &judgement.culprits);
    let anomalies: BTreeMap<_, _> =
        culprits.flat_map(|(kind, ids)| ids.iter().map(move |id| (*id, *kind))).collect();

    let mut rows = Vec::new();
    for operation in operations {
        let mark =
            anomalies.get(&operation.id).map(|kind| format!("  <- {}", words::anomaly(*kind)));
        rows.push(vec![
            units::moment(operation.invoked.at),
            words::duration_cell(operation.completed.map(|end| end.at - operation.invoked.at)),
            operation.client.to_string(),
            words::nodes(operation.node.as_slice()),
            format!(
                "{}: {}{}",
                asked(operation),
                answered(operation, element),
                mark.unwrap_or_default()
            ),
        ]);
    }

    let mut doc = Document::default();
    doc.item(
        "",
        &format!("{} on {key} in {}", units::counted(rows.len() as u64, "operation"), run.name),
    );
    let table = Table::new(&["sent", "took", "client", "node", "operation and result"], rows);
    doc.code("text", table.right_aligned(&[0, 1]).within(usize::MAX));
    Some(doc.text(style))
}
