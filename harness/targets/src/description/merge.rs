//! Patches a description, for `like` and `when`.
//!
//! This is JSON Merge Patch (RFC 7396): maps are merged, `null` removes a key, and any other value
//! replaces the old one. In addition, a key replaces its alternatives, as `PUT` replaces `POST`.

use serde_json::{Map, Value as Json, json};

use super::request::KINDS;

/// Applies a patch to a description.
pub(crate) fn merge(description: &mut Json, patch: &Json) {
    merge_at(&[], description, patch);
}

fn merge_at(path: &[&str], value: &mut Json, patch: &Json) {
    match (path, patch) {
        (_, Json::Object(patch)) => merge_map(path, value, patch),
        // The short form of a setting only changes its default.
        (["set", _], default) => merge_at(path, value, &json!({ "default": default })),
        _ => *value = patch.clone(),
    }
}

/// Applies a patch that is a map. Any other `value` is first replaced by an empty map.
fn merge_map(path: &[&str], value: &mut Json, patch: &Map<String, Json>) {
    if !value.is_object() {
        *value = Json::Object(Map::new());
    }
    let map = value.as_object_mut().expect("it was made a map");

    let alternatives = alternatives(path);
    if alternatives.iter().any(|key| patch.get(*key).is_some_and(|given| !given.is_null())) {
        map.retain(|key, _| !alternatives.contains(&key.as_str()));
    }

    for (key, patch) in patch {
        // Below `when`, a `null` belongs to a patch that is applied later.
        if patch.is_null() && !matches!(path, ["when", _, _, ..]) {
            map.remove(key);
        } else {
            let path = [path, &[key.as_str()]].concat();
            merge_at(&path, map.entry(key.clone()).or_insert(Json::Null), patch);
        }
    }
}

/// Returns the mutually exclusive keys of the map at a path.
fn alternatives(path: &[&str]) -> &'static [&'static str] {
    match path {
        [] => &["run", "addresses", "urls", "compose", "kubernetes"],
        ["ready" | "status" | "promote" | "add" | "remove" | "login"]
        | ["services", _, "ready"]
        | ["tasks", _, "observe"]
        | ["http", _]
        | ["http", _, "create"] => &KINDS,
        _ => &[],
    }
}
