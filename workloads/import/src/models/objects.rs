//! Rejects multi-object histories for models that only support one object. Treating several objects
//! as one could produce both false passes and false failures. For example, two FIFO queues merged
//! into one would seem to reorder their elements.
//!
//! `:key` names an object, or the value is `[key value]` as with Jepsen's `independent`.

use splitbrain_history::HistoryError;

use super::Keys;
use crate::ModelName;
use crate::edn::Edn;
use crate::events::RawOperation;

/// Fails at the first operation on a second object.
pub(super) fn expect_one(model: ModelName, raw: &[RawOperation<'_>]) -> Result<(), HistoryError> {
    // Sets and counters with values `[key value]` are checked per key. A queue element may be a
    // pair too, but a request `[1 nil]` always means a key.
    let may_be_keyed = matches!(model, ModelName::FifoQueue | ModelName::UnorderedQueue);
    let asks_by_key = |op: &RawOperation<'_>| matches!(op.argument, Edn::Sequence([_, Edn::Nil]));
    let are_keyed = may_be_keyed && raw.iter().any(asks_by_key);

    let mut named = raw.iter().filter_map(|op| Some((op, object_of(op, are_keyed)?)));
    let Some((_, first)) = named.next() else { return Ok(()) };
    match named.find(|(_, object)| *object != first) {
        None => Ok(()),
        Some((raw, other)) => Err(several(raw, model, &first, &other)),
    }
}

/// Fails at the first operation that writes an earlier operation's key in another form.
pub(super) fn expect_one_form_of_key(raw: &[RawOperation<'_>]) -> Result<(), HistoryError> {
    let mut keys = Keys::new();
    raw.iter().try_for_each(|op| {
        keys.or_only(op.key.or(op.argument.split_key().0));
        keys.expect_one_form(op)
    })
}

/// Fails if a successful request has an argument although its function takes none. A key or a copy
/// of its result is allowed.
pub(super) fn expect_no_argument(raw: &RawOperation<'_>) -> Result<(), HistoryError> {
    let takes_none = matches!(raw.function, "read" | "get" | "dequeue" | "drain" | "generate");
    let is_blank =
        matches!(raw.argument, Edn::Nil | Edn::Text("") | Edn::Sequence([] | [_, Edn::Nil]));
    if takes_none && !is_blank && raw.answer().is_some_and(|answer| answer != raw.argument) {
        return Err(raw.malformed("nil or [key nil] as the argument", &raw.argument));
    }
    Ok(())
}

/// Returns the object that an operation names. `are_keyed` says whether pairs are `[key value]`.
fn object_of<'t>(raw: &RawOperation<'t>, are_keyed: bool) -> Option<Edn<'t>> {
    match raw.argument {
        Edn::Sequence([key, _]) if are_keyed => Some(*key),
        _ => raw.key,
    }
}

/// Returns the error for an operation on a second object.
pub(super) fn several(
    raw: &RawOperation<'_>,
    model: ModelName,
    first: &Edn<'_>,
    other: &Edn<'_>,
) -> HistoryError {
    let what = format!(
        "expected operations on one object, as the model {} supports only one, got {first} and \
         {other}",
        model.name()
    );
    raw.position.malformed(what).with_help("put each object's operations in a separate file")
}
