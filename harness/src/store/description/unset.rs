//! Leaves unset keys out of a serialized description, so that it reads like one written by hand.

use serde_json::Value as Json;

/// Removes nulls, `false` and empty collections, recursively.
pub(super) fn strip(json: &mut Json) {
    let Json::Object(map) = json else { return };
    for (key, value) in map.iter_mut() {
        // These keys hold store-specific JSON, in which empty values are significant.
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
        // Unlike those of a transaction, the `steps` of a task are a list of requests.
        if !VERBATIM.contains(&key.as_str()) || (key == "steps" && value.is_array()) {
            strip(value);
            if let Json::Array(items) = value {
                items.iter_mut().for_each(strip);
            }
        }
    }
    map.retain(|key, value| match value {
        Json::Null => false,
        // For these keys, an empty value differs from an absent one.
        _ if ["body", "create", "ready", "final-write", "progress", "invariants"]
            .contains(&key.as_str()) =>
        {
            true
        }
        Json::Bool(false) => ["clients", "data", "key-prefix"].contains(&key.as_str()),
        Json::Array(items) => !items.is_empty(),
        Json::Object(map) => !map.is_empty(),
        _ => true,
    });
}
