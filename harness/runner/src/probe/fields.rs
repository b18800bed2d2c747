//! Lists the fields in a response, so that we can search them by name or by value.

use serde_json::Value as Json;
use splitbrain_targets::description::Response;

/// Returns the JSON pointer (RFC 6901) to each scalar in a response, outermost first. A body that
/// is not a JSON object or array has one field, with the empty pointer.
pub(super) fn pointers(response: &Response) -> Vec<String> {
    let mut found = Vec::new();
    collect(&response.fields(), String::new(), &mut found);
    found.sort_by_key(|pointer| pointer.matches('/').count());
    found
}

fn collect(json: &Json, pointer: String, found: &mut Vec<String>) {
    match json {
        Json::Object(entries) => {
            for (key, value) in entries {
                let key = key.replace('~', "~0").replace('/', "~1");
                collect(value, format!("{pointer}/{key}"), found);
            }
        }
        Json::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                collect(item, format!("{pointer}/{index}"), found);
            }
        }
        _ => found.push(pointer),
    }
}

/// Returns the text at a pointer, which is empty if the field is missing.
pub(super) fn text(response: &Response, pointer: &str) -> String {
    splitbrain_targets::template::plain(&response.find(pointer)).trim().to_string()
}

/// Returns whether a pointer contains one of these lower-case words.
pub(super) fn is_named(pointer: &str, words: &[&str]) -> bool {
    let pointer = pointer.to_lowercase();
    words.iter().any(|word| pointer.contains(word))
}
