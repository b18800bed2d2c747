//! Gives scalars back the text that they lost in a JSON value.
//!
//! Some keys hold JSON, because their types are only known later or never: a `when` patch, a
//! service, a request's body, a matcher. There, `version: 3.10` was read as the number 3.1. We walk
//! the document's tree beside the JSON, and put the text back. A key that needs a number or a boolean
//! accepts it as a string too.

use serde_json::Value as Json;
use splitbrain_config::Node;

use crate::template::exact_number;

/// The keys that take one of several types, and go by the type that they are given.
const TYPED_KEYS: [&str; 4] = ["status", "one-by-one", "client-port", "exits-by-design"];

/// Restores the scalars in `json`, which was read from `node`. `path` leads to it from a target's top.
pub(super) fn restore(json: &mut Json, node: &Node, path: &[&str]) {
    match json {
        Json::Object(map) => {
            for entry in node.entries() {
                if let Some(value) = map.get_mut(&entry.key) {
                    restore(value, &entry.value, &[path, &[entry.key.as_str()]].concat());
                }
            }
        }
        Json::Array(items) => {
            for (item, node) in items.iter_mut().zip(node.items()) {
                restore(item, node, &[path, &[ITEM]].concat());
            }
        }
        // JSON has `null` in place of `.inf`.
        Json::Number(_) | Json::Bool(_) | Json::Null if node.is_typed_scalar() => {
            let canonical = json.to_string();
            let text = node.text().filter(|text| *text != canonical);
            if let Some(restored) = text.and_then(|text| restored(json, text, path)) {
                *json = restored;
            }
        }
        _ => {}
    }
}

/// Stands for any list item in a path.
const ITEM: &str = "-";

/// Returns the JSON for a number or boolean that was written as `text`, or `None` to keep `value`.
fn restored(value: &Json, text: &str, path: &[&str]) -> Option<Json> {
    if is_in_json(path) {
        return exact_number::encode(text);
    }

    let key = path.iter().rfind(|key| **key != ITEM)?;
    let is_variable = matches!(path, [.., "env" | "vars" | "set" | "headers" | "form", _]);
    // A matcher such as `/ok: True` means JSON's `true`.
    let is_typed = TYPED_KEYS.contains(key) || (key.starts_with('/') && value.is_boolean());
    (is_variable || !is_typed).then(|| Json::from(text))
}

/// Returns whether a path leads into JSON that we send to the store.
fn is_in_json(path: &[&str]) -> bool {
    match path {
        ["when", _, _, rest @ ..] | ["services", _, rest @ ..] => is_in_json(rest),
        ["set", ..] => false,
        ["consistency", _, ..] => true,
        ["http" | "grpc", _, "condition" | "missing" | "steps", ..] => true,
        [parents @ .., _] => parents.contains(&"body"),
        [] => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn text_is_restored_according_to_its_key() {
        let text = "
            when: { a: { b: { env: { V: 3.10, B: True, N: 5, status: 0x10 }, one-by-one: True } } }
            services: { db: { redis: { version: 7.0e0 } } }
            http:
              read: { body: 1.50, ok: { text: 3.10, /v: 3.10, /ok: True } }
              write: { body: { a: [3.10, 0x10, True, 2.5] } }
        ";
        let (mut json, document) = splitbrain_config::parse::<Json>("a.yaml", text).unwrap();

        restore(&mut json, &document.root, &[]);

        let env = json!({ "V": "3.10", "B": "True", "N": 5, "status": "0x10" });
        let expected = json!({
            "when": { "a": { "b": { "env": env, "one-by-one": true } } },
            "services": { "db": { "redis": { "version": "7.0e0" } } },
            "http": {
                "read": { "body": "1.50", "ok": { "text": "3.10", "/v": "3.10", "/ok": true } },
                "write": { "body": { "a": ["{3.10:number}", 16, true, 2.5] } },
            },
        });
        assert_eq!(json, expected);
    }
}
