//! Quotes the requests and responses behind a proof's operations:
//!
//! ```text
//! | c2 > PUT /kv/r0 8
//! | c2 < 200 {"stored":false}
//! ```

use splitbrain_history::Operation;
use splitbrain_history::operation::Outcome;
use splitbrain_record::{Exchange, Exchanges, Invocation};

use crate::text::layout::document::Document;
use crate::text::layout::table::shortened;

/// How many characters of a request or a response fit in a failure's story.
const BRIEF: usize = 150;

/// Adds every exchange of these operations, if the run kept any.
pub(crate) fn section(doc: &mut Document, operations: &[&Operation], all: &Exchanges) {
    if operations.iter().all(|operation| exchanges_of(operation, all).is_empty()) {
        return;
    }

    doc.paragraph("  ", "These operations as they were sent (>) and received (<):");
    for operation in operations {
        for exchange in exchanges_of(operation, all) {
            quote(doc, operation, exchange, usize::MAX);
        }
    }
}

/// For an anomaly that needed no fault, shows how we read the responses in its `proof`. A target that
/// misreads a response is likelier than a store that fails on a healthy cluster.
pub(crate) fn doubt_target(doc: &mut Document, proof: &[&Operation], all: &Exchanges) {
    let last_exchange = |operation: &Operation| exchanges_of(operation, all).last();
    let succeeded = proof.iter().filter(|operation| matches!(operation.outcome, Outcome::Ok(_)));
    let mut succeeded = succeeded.filter_map(|it| Some((*it, last_exchange(it)?)));

    let write = succeeded.clone().rfind(|(it, _)| it.op.is_acknowledged_write(&it.outcome));
    let read = succeeded.rfind(|(it, _)| it.op.is_read());
    let taken_for = match (write, read) {
        (Some(_), Some(_)) => "these responses for an acknowledgement and a successful read",
        (Some(_), None) => "this response for an acknowledgement",
        (None, Some(_)) => "this response for a successful read",
        (None, None) => return,
    };

    doc.item(
        "    ",
        &format!("This needed no fault, so check the target first. We took {taken_for}:"),
    );
    for (operation, exchange) in write.into_iter().chain(read) {
        quote(doc, operation, exchange, BRIEF);
    }
    doc.item(
        "    ",
        "If that is wrong, correct the target's `ok`, `fails` or pointers, or its driver.",
    );
}

fn exchanges_of<'e>(operation: &Operation, all: &'e Exchanges) -> &'e [Exchange] {
    all.get(&Invocation::from(operation)).map_or(&[], Vec::as_slice)
}

fn quote(doc: &mut Document, operation: &Operation, exchange: &Exchange, limit: usize) {
    let client = operation.client;
    let response = exchange.response.as_deref().unwrap_or("(no response)");

    doc.quote([
        format!("{client} > {}", one_line(&exchange.request, limit)),
        format!("{client} < {}", one_line(response, limit)),
    ]);
}

/// Joins a text's lines, because pretty-printed JSON would fill the screen.
fn one_line(text: &str, limit: usize) -> String {
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    shortened(&lines.join(" "), limit)
}
