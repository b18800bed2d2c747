//! Resolves JSON pointers (RFC 6901) in a document's text.
//!
//! A parsed tree takes up to a hundred times as much memory as its text, so we parse only what a
//! pointer selects. For example, `/kvs/*/value` builds one list of values and skips everything else.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::Deserializer as _;
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Deserializer, Value as Json};

use crate::template::{self, Values};

/// The prefix of a pointer to a response's header, as in `header:ETag`.
pub(crate) const HEADER: &str = "header:";

/// The most values that one pointer may select. Their tree takes about 160 MB.
const VALUES_MAX: usize = 5_000_000;

/// How many values take as much memory as one parsed object.
const VALUES_PER_OBJECT: usize = 20;

/// Returns the value at a pointer, or `None` if there is none. `*` selects every item of a list or
/// an object, and the suffix `:base64` decodes the result.
pub(crate) fn find(document: &str, pointer: &str) -> Option<Json> {
    if let Some(pointer) = pointer.strip_suffix(":base64") {
        return find(document, pointer).map(decoded);
    }
    let Some((before, after)) = pointer.split_once("/*") else {
        return serde_json::from_str(locate(document, pointer)?).ok();
    };

    let mut items = Vec::new();
    let mut fields = BTreeMap::new();
    for_each_child(locate(document, before)?, &mut |label, child| {
        let found = find(child, after).unwrap_or_default();
        match label {
            Label::Index(_) => items.push(found),
            Label::Name(name) => _ = fields.insert(name.to_string(), found),
        }
    })?;
    items.extend(fields.into_values());
    Some(Json::Array(items))
}

/// Returns whether [`find`] would need too much memory for this pointer.
pub(crate) fn selects_too_much(document: &str, pointer: &str) -> bool {
    if document.len() * VALUES_PER_OBJECT <= VALUES_MAX {
        return false;
    }

    let pointer = pointer.trim_end_matches(":base64");
    let (before, after) = pointer.split_once("/*").unwrap_or((pointer, ""));
    let Some(selected) = locate(document, before) else { return false };

    let count = |byte| memchr::memchr_iter(byte, selected.as_bytes()).count();
    let parsed_objects = if after.is_empty() { count(b'{') } else { 0 };
    count(b',') + parsed_objects * VALUES_PER_OBJECT > VALUES_MAX
}

/// Returns the text of the value at a pointer that has no `*`.
fn locate<'d>(document: &'d str, pointer: &str) -> Option<&'d str> {
    if pointer.is_empty() {
        return Some(document);
    }

    let mut current = document;
    for token in pointer.strip_prefix('/')?.split('/') {
        let name = token.replace("~1", "/").replace("~0", "~");
        let index = name.parse().ok();

        let mut found = None;
        for_each_child(current, &mut |label, child| {
            if label == Label::Name(&name) || Some(label) == index.map(Label::Index) {
                found = Some(child);
            }
        })?;
        current = found?;
    }
    Some(current)
}

/// A value's place in its parent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Label<'a> {
    Name(&'a str),
    Index(usize),
}

/// Calls `visit` with the text of each item in a list or an object. Returns `None` for any other text.
pub(super) fn for_each_child<'d>(
    parent: &'d str,
    visit: &mut dyn FnMut(Label<'_>, &'d str),
) -> Option<()> {
    Deserializer::from_str(parent).deserialize_any(Children(visit)).ok()
}

struct Children<'v, 'd>(&'v mut dyn FnMut(Label<'_>, &'d str));

impl<'d> Visitor<'d> for Children<'_, 'd> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list or an object")
    }

    fn visit_map<A: MapAccess<'d>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some((name, child)) = map.next_entry::<String, &RawValue>()? {
            (self.0)(Label::Name(&name), child.get());
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'d>>(self, mut list: A) -> Result<(), A::Error> {
        let mut index = 0;
        while let Some(child) = list.next_element::<&RawValue>()? {
            (self.0)(Label::Index(index), child.get());
            index += 1;
        }
        Ok(())
    }
}

fn decoded(json: Json) -> Json {
    match json {
        Json::Array(items) => items.into_iter().map(decoded).collect(),
        Json::String(text) => match BASE64.decode(&text) {
            Ok(bytes) => Json::String(String::from_utf8_lossy(&bytes).into_owned()),
            // Keep the undecoded string. We report it later as a value that isn't an integer.
            Err(_) => Json::String(text),
        },
        other => other,
    }
}

/// Expands a pointer template such as `/{key}`, escaping the values.
pub(crate) fn expand(template: &str, values: Values<'_>) -> String {
    // Escape after applying the filter, because the filter's result is the field name.
    template::replace(template, |placeholder| {
        template::plain(&placeholder.value(values)).replace('~', "~0").replace('/', "~1")
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_key_in_a_pointer_is_encoded_before_it_is_escaped() {
        let key = |_: &str| Some(Json::from("s/?"));

        assert_eq!(expand("/{key}", &key), "/s~1?");
        assert_eq!(expand("/{key:base64}", &key), "/cy8~1");
    }

    #[test]
    fn a_pointer_finds_what_it_finds_in_the_parsed_tree() {
        let text = r#" {"a/b": [1, {"~": null}], "0": "zero", "\u0078": {"y": "z"}, "": 7} "#;
        let tree: Json = serde_json::from_str(text).unwrap();

        let pointers = ["", "/", "/a~1b/1/~0", "/a~1b/2", "/0", "/0/0", "/x/y", "/x/none", "x"];
        for pointer in pointers {
            assert_eq!(find(text, pointer).as_ref(), tree.pointer(pointer), "{pointer}");
        }
    }

    #[test]
    fn a_star_matches_every_item_of_a_list_or_map() {
        let text = r#"{"kvs":[{"v":"MQ=="},{}],"all":{"b":2,"a":1}}"#;

        assert_eq!(find(text, "/kvs/*/v:base64"), Some(json!(["1", null])));
        assert_eq!(find(text, "/all/*"), Some(json!([1, 2])));
        assert_eq!(find(text, "/none/*"), None);
    }

    #[test]
    fn only_what_a_pointer_selects_counts_toward_the_limit() {
        let objects = r#"{"v":1},"#.repeat(VALUES_MAX / VALUES_PER_OBJECT);
        let text = format!(r#"{{"all":[{objects}{{}}],"value":7}}"#);

        assert!(selects_too_much(&text, "/all"));
        assert!(!selects_too_much(&text, "/all/*/v"));
        assert!(!selects_too_much(&text, "/value"));
    }
}
