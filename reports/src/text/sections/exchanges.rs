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
use crate::text::layout::words;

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
    let quotable =
        proof.iter().filter_map(|it| Some((*it, taken_for(it)?, exchanges_of(it, all).last()?)));

    // Quote the last operation of each kind, in the proof's order.
    let mut quoted: Vec<(&Operation, &str, &Exchange)> = Vec::new();
    for (operation, kind, exchange) in quotable {
        quoted.retain(|(_, other, _)| *other != kind);
        quoted.push((operation, kind, exchange));
    }
    if quoted.is_empty() {
        return;
    }

    let kinds: Vec<String> = quoted.iter().map(|(_, kind, _)| kind.to_string()).collect();
    let these = if quoted.len() == 1 { "this response" } else { "these responses" };
    let taken = format!("We took {these} for {}:", words::row(&kinds));
    doc.item("    ", &format!("This needed no fault, so check the target first. {taken}"));
    for (operation, _, exchange) in quoted {
        quote(doc, operation, exchange, BRIEF);
    }
    doc.item("    ", "If that is wrong, correct the target's `ok`, `fails`, `refused` or pointers, or its driver.");
}

/// Says what we took an operation's response for, unless its outcome is unknown.
fn taken_for(operation: &Operation) -> Option<&'static str> {
    let Operation { op, outcome, .. } = operation;
    match outcome {
        Outcome::Info(_) => None,
        _ if outcome.is_unmet_condition() => Some("a mismatch"),
        Outcome::Fail(_) => Some("a definite failure"),
        Outcome::Ok(_) if op.is_read() => Some("a successful read"),
        Outcome::Ok(_) => Some("an acknowledgement"),
    }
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
