//! Omits unset keys from a serialized target description, so that it looks handwritten.

use serde_json::Value as Json;

/// The keys that hold store-specific JSON, in which empty values are significant.
const VERBATIM: &[&str] = &[
    "body",
    "condition",
    "missing",
    "steps",
    "when",
    "consistency",
    "ok",
    "fails",
    "absent",
    "done",
    "refused",
    "no-replica",
];

/// The keys for which an empty value differs from an absent one.
const KEPT_IF_EMPTY: &[&str] =
    &["body", "create", "ready", "final-write", "progress", "invariants"];

/// The keys whose default is not `false`.
const KEPT_IF_FALSE: &[&str] = &["clients", "data", "key-prefix"];

/// Removes nulls, `false` and empty collections, recursively.
pub(super) fn strip(json: &mut Json) {
    let Json::Object(map) = json else { return };

    for (key, value) in map.iter_mut() {
        // A task's `steps` are a list of requests, unlike a transaction's, which are store-specific
        // JSON.
        let is_task_steps = key == "steps" && value.is_array();
        if VERBATIM.contains(&key.as_str()) && !is_task_steps {
            continue;
        }
        match value {
            Json::Array(items) => items.iter_mut().for_each(strip),
            value => strip(value),
        }
    }

    map.retain(|key, value| is_set(key, value));
}

/// Returns whether a key with this value differs from an absent key.
fn is_set(key: &str, value: &Json) -> bool {
    match value {
        Json::Null => false,
        _ if KEPT_IF_EMPTY.contains(&key) => true,
        Json::Bool(false) => KEPT_IF_FALSE.contains(&key),
        Json::Array(items) => !items.is_empty(),
        Json::Object(map) => !map.is_empty(),
        _ => true,
    }
}
