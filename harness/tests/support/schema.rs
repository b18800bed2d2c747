//! Reads the JSON Schema of suites.

use serde_json::Value as Json;

use crate::support::program;

pub(crate) fn schema() -> Json {
    let output = program::command().arg("schema").output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Iterates over a list's items. A single value yields itself, and an absent value yields nothing.
pub(crate) fn items(value: &Json) -> impl Iterator<Item = &Json> {
    let all = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    all.iter().filter(|item| !item.is_null())
}
