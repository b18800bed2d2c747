//! Rejects events with unknown fields, because these could change what an operation means. For
//! example, if we ignored `:table`, we'd mistake key 1 in two different tables for the same
//! register.

use splitbrain_history::HistoryError;

use super::edn::Edn;
use super::forms::{Event, Position};

/// Fields that only say where and how an operation ran, in lower case and without punctuation.
#[rustfmt::skip]
const DIAGNOSTIC: [&str; 22] = [
    "node", "host", "server", "endpoint", "latency", "latencyms", "duration", "durationms", "elapsed",
    "exception", "stacktrace", "message", "reason", "debug", "comment", "note",
    "opid", "requestid", "txnid", "msgid", "pollms", "endprocess",
];

/// Returns whether a field has one of these names, ignoring case and punctuation.
pub(crate) fn is_one_of(field: &[u8], names: &[&str]) -> bool {
    let letters =
        field.iter().filter(|byte| byte.is_ascii_alphanumeric()).map(u8::to_ascii_lowercase);
    names.iter().any(|name| name.bytes().eq(letters.clone()))
}

/// Fails if a client event has a field that is neither known nor `ignored`.
pub(crate) fn expect_known(
    position: Position,
    event: &Event<'_>,
    ignored: &[String],
) -> Result<(), HistoryError> {
    if let Some(mark) = event.is_final.filter(|mark| !matches!(mark, Edn::Bool(_) | Edn::Nil)) {
        return Err(position.malformed(format!("expected true or false as :final?, got {mark}")));
    }

    let is_ignored =
        |field: &[u8]| ignored.iter().any(|name| name.trim_start_matches(':').as_bytes() == field);
    let mut fields = event.other_fields.iter();
    let Some(field) = fields.find(|field| !is_one_of(field, &DIAGNOSTIC) && !is_ignored(field))
    else {
        return Ok(());
    };

    let field = String::from_utf8_lossy(field);
    Err(position.malformed(format!(
        "the unknown field :{field} may change what the operation means; if it does not, add \
         --ignore-field {field}"
    )))
}
