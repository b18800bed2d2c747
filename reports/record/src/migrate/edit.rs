//! Edits JSON by path, such as `runs/*/target`, where `*` stands for every item or value.
//!
//! Stored files are untrusted input. These functions do nothing if a path is missing or has another
//! type, and leave it to the parser to report that.

use serde_json::Value as Json;

/// Calls `change` on each value at `path`. The empty path is `json` itself.
pub(super) fn each(json: &mut Json, path: &str, change: &mut dyn FnMut(&mut Json)) {
    if path.is_empty() {
        return change(json);
    }

    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    let children: Vec<&mut Json> = match (first, json) {
        ("*", Json::Array(items)) => items.iter_mut().collect(),
        ("*", Json::Object(fields)) => fields.values_mut().collect(),
        (name, json) => json.get_mut(name).into_iter().collect(),
    };
    for child in children {
        each(child, rest, change);
    }
}

/// Calls `change` on each object that has, or could have, the field at `path`.
fn each_parent(
    json: &mut Json,
    path: &str,
    mut change: impl FnMut(&mut serde_json::Map<String, Json>, &str),
) {
    let (parents, name) = path.rsplit_once('/').unwrap_or(("", path));
    each(json, parents, &mut |parent| {
        if let Json::Object(fields) = parent {
            change(fields, name);
        }
    });
}

/// Removes the fields at `path`, and returns the last one's value.
pub(super) fn remove(json: &mut Json, path: &str) -> Option<Json> {
    let mut removed = None;
    each_parent(json, path, |fields, name| removed = fields.remove(name).or(removed.take()));
    removed
}

/// Sets the fields at `path`.
pub(super) fn set(json: &mut Json, path: &str, value: impl Into<Json>) {
    let value = value.into();
    each_parent(json, path, |fields, name| _ = fields.insert(name.into(), value.clone()));
}

/// Sets the fields at `path` where they are missing.
pub(super) fn fill(json: &mut Json, path: &str, value: impl Into<Json>) {
    let value = value.into();
    each_parent(json, path, |fields, name| _ = fields.entry(name).or_insert(value.clone()));
}

/// Gives the fields at `path` another name.
pub(super) fn rename(json: &mut Json, path: &str, new_name: &str) {
    each_parent(json, path, |fields, name| {
        if let Some(value) = fields.remove(name) {
            fields.insert(new_name.into(), value);
        }
    });
}

/// Replaces the strings at `path` that equal `old`.
pub(super) fn replace(json: &mut Json, path: &str, old: &str, new: &str) {
    each(json, path, &mut |value| {
        if value == old {
            *value = new.into();
        }
    });
}
