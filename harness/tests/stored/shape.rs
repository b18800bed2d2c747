//! Flattens a JSON Schema into the paths that a document can have. The result doesn't depend on the
//! names or the comments of our types.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use crate::support::schema::items;

/// The step into a list's items.
pub(super) const ITEM: &str = "[]";

/// The step into the values of a map with arbitrary keys.
pub(super) const ANY_KEY: &str = "*";

/// What can stand at one path.
#[derive(Default)]
pub(super) struct Place {
    /// The JSON types, and `required` for a field that can't be left out.
    pub types: BTreeSet<String>,
    /// The values of an enumeration.
    pub values: BTreeSet<String>,
}

pub(super) fn flatten(schema: &Json) -> BTreeMap<Vec<String>, Place> {
    let mut walk =
        Walk { root: schema, places: BTreeMap::new(), path: Vec::new(), open: Vec::new() };
    walk.visit(schema);
    walk.places
}

struct Walk<'a> {
    root: &'a Json,
    places: BTreeMap<Vec<String>, Place>,
    path: Vec<String>,
    /// The references that lead to `path`. We follow each only once, because types can be recursive.
    open: Vec<&'a str>,
}

impl<'a> Walk<'a> {
    fn visit(&mut self, schema: &'a Json) {
        let place = self.places.entry(self.path.clone()).or_default();
        place.types.extend(items(&schema["type"]).chain(items(&schema["format"])).map(text));
        place.values.extend(items(&schema["const"]).chain(items(&schema["enum"])).map(text));

        if let Some(reference) = schema["$ref"].as_str() {
            if self.open.contains(&reference) {
                place.types.insert("recursive".to_string());
            } else {
                self.open.push(reference);
                self.visit(self.root.pointer(&reference[1..]).unwrap());
                self.open.pop();
            }
        }
        for form in ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|key| items(&schema[key])) {
            self.visit(form);
        }

        for (key, value) in schema["properties"].as_object().into_iter().flatten() {
            let is_required = items(&schema["required"]).any(|required| required == key);
            self.enter(key, value, is_required);
        }
        for (index, item) in items(&schema["prefixItems"]).enumerate() {
            self.enter(&format!("[{index}]"), item, false);
        }

        let by_pattern =
            schema["patternProperties"].as_object().into_iter().flat_map(|all| all.values());
        let values =
            by_pattern.chain([&schema["additionalProperties"]]).map(|value| (ANY_KEY, value));
        for (step, inner) in values.chain([(ITEM, &schema["items"])]) {
            if inner.is_object() {
                self.enter(step, inner, false);
            }
        }
    }

    fn enter(&mut self, step: &str, schema: &'a Json, is_required: bool) {
        self.path.push(step.to_string());
        self.visit(schema);
        if is_required {
            self.places.get_mut(&self.path).unwrap().types.insert("required".to_string());
        }
        self.path.pop();
    }
}

fn text(value: &Json) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_string)
}
