//! Histories of several locks, queues, sets or counters, whose models know one. They are refused: who
//! judged all operations as those of one object would be wrong in both directions.
//!
//! An object is named by `:key`, or as Jepsen's `independent` does, by a value `[key value]`. Called by
//! [`super`] alone, with what is judged by such a model.

use crate::history::HistoryError;
use crate::import::ModelName;
use crate::import::edn::Edn;
use crate::import::events::Told;

/// Refuses a history of several objects, at the operation that shows it.
pub(super) fn expect_one<'t>(model: ModelName, told: &[Told<'t>]) -> Result<(), HistoryError> {
    // Sets and counters with values `[key value]` are judged by key. An element of a queue may be a pair,
    // too, but nobody asks for `[1 nil]` without meaning a key.
    let may_be_keyed =
        matches!(model, ModelName::Mutex | ModelName::FifoQueue | ModelName::UnorderedQueue);
    let asks_by_key = |it: &Told<'_>| matches!(it.asked, Edn::Sequence([_, Edn::Nil]));
    let are_keyed = may_be_keyed && told.iter().any(asks_by_key);
    // Whoever says what to acquire names a lock.
    let are_named = model == ModelName::Mutex;
    let object = |it: &Told<'t>| match it.asked {
        Edn::Text(_) | Edn::Keyword(_) if are_named => Some(it.asked),
        Edn::Sequence([key, _]) if are_keyed => Some(*key),
        _ => it.key,
    };
    let mut named = told.iter().filter_map(|it| Some((it, object(it)?)));
    let Some((_, first)) = named.next() else { return Ok(()) };
    match named.find(|(_, object)| *object != first) {
        None => Ok(()),
        Some((told, other)) => Err(several(told, model, &first, &other)),
    }
}

/// The error for an operation on a second object.
pub(super) fn several(
    told: &Told<'_>,
    model: ModelName,
    first: &Edn<'_>,
    other: &Edn<'_>,
) -> HistoryError {
    told.place.wrong(format!(
        "expected operations on one object, as the model {} knows only one, got {first} and {other}; \
         help: put the operations of each into a file of its own",
        model.name()
    ))
}
