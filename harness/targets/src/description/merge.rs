//! Patches a target description, for `like` and `when`.
//!
//! This is JSON Merge Patch (RFC 7396): maps are merged, `null` removes a key, and any other value
//! replaces the old one. In addition, a key replaces its alternatives. For example, patching
//! `write: { POST: /a, body: x }` with `write: { PUT: /b }` gives `write: { PUT: /b, body: x }`.

use serde_json::{Map, Value as Json, json};

use super::request::KINDS;

/// Applies a patch to a description.
pub(crate) fn merge(description: &mut Json, patch: &Json) {
    merge_at(&[], description, patch);
}

fn merge_at(path: &[&str], value: &mut Json, patch: &Json) {
    match (path, patch) {
        (_, Json::Object(patch)) => merge_map(path, value, patch),
        // A setting's short form only changes its default.
        (["set", _], default) => merge_at(path, value, &json!({ "default": default })),
        // A command's short form keeps the matchers.
        (["resp", _], Json::String(_)) => merge_at(path, value, &json!({ "resp": patch })),
        _ => *value = patch.clone(),
    }
}

/// Applies a patch that is a map. If `value` isn't a map, we first replace it with an empty one.
fn merge_map(path: &[&str], value: &mut Json, patch: &Map<String, Json>) {
    if !value.is_object() {
        *value = Json::Object(Map::new());
    }
    let map = value.as_object_mut().expect("it was made a map");

    for group in alternatives(path) {
        let given: Vec<_> =
            group.iter().filter(|key| patch.get(**key).is_some_and(|it| !it.is_null())).collect();
        if !given.is_empty() {
            // Operations in the same protocol are merged, like any other map.
            let stays = |key: &str| *group == PROTOCOLS && given.contains(&&key);
            map.retain(|key, _| !group.contains(&key.as_str()) || stays(key));
        }
    }

    for (key, patch) in patch {
        // Keep a `null` below `when`, because it belongs to a patch that we apply later.
        if patch.is_null() && !matches!(path, ["when", _, _, ..]) {
            map.remove(key);
        } else {
            let path = [path, &[key.as_str()]].concat();
            merge_at(&path, map.entry(key.clone()).or_insert(Json::Null), patch);
        }
    }
}

const PROTOCOLS: &[&str] = &["http", "resp", "grpc"];

/// Returns the groups of mutually exclusive keys in the map at `path`.
fn alternatives(path: &[&str]) -> &'static [&'static [&'static str]] {
    match path {
        [] => &[&["run", "addresses", "urls", "compose", "kubernetes"], PROTOCOLS],
        ["ready" | "status" | "promote" | "add" | "remove" | "login"]
        | ["services", _, "ready"]
        | ["tasks", _, "observe"]
        | ["http" | "resp" | "grpc", _]
        | ["http" | "resp" | "grpc", _, "create"] => &[&KINDS],
        _ => &[],
    }
}
