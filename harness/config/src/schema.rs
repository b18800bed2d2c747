//! JSON Schemas, which schemars derives from our types. Editors use them for completion, and our
//! error messages use them to suggest names and examples.

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use serde_json::{Value as Json, json};

use super::Step;

/// A document's JSON Schema. We use draft 7, which has the best editor support.
pub struct Schema(pub Json);

impl Schema {
    /// Generates the schema for a type.
    pub fn generate<T: JsonSchema>() -> Schema {
        let settings =
            SchemaSettings::draft07().with_transform(RecursiveTransform(accept_any_scalar));
        Schema(settings.into_generator().into_root_schema_for::<T>().to_value())
    }

    /// Returns the forms that the value at `path` may have.
    pub fn at(&self, path: &[Step]) -> Forms<'_> {
        let mut forms = Vec::new();
        let Some((step, parent)) = path.split_last() else {
            self.flatten(&self.0, &mut forms);
            return Forms(forms);
        };

        for form in self.at(parent).0 {
            let child = match step {
                Step::Index(_) => &form["items"],
                Step::Key(key) | Step::Name(key) => {
                    form["properties"].get(key).unwrap_or(&form["additionalProperties"])
                }
            };
            self.flatten(child, &mut forms);
        }
        Forms(forms)
    }

    /// Collects `schema`, plus every schema that it references or offers as an alternative.
    fn flatten<'s>(&'s self, schema: &'s Json, forms: &mut Vec<&'s Json>) {
        if schema.is_object() {
            forms.push(schema);
        }

        for keyword in ["anyOf", "oneOf", "allOf"] {
            for nested in schema[keyword].as_array().into_iter().flatten() {
                self.flatten(nested, forms);
            }
        }

        // A reference is `#` followed by a JSON pointer.
        if let Some(reference) = schema["$ref"].as_str()
            && let Some(referred) = self.0.pointer(&reference[1..])
        {
            self.flatten(referred, forms);
        }
    }
}

/// The alternative schemas that one value may match.
pub struct Forms<'s>(Vec<&'s Json>);

impl<'s> Forms<'s> {
    /// Returns whether the schema has no value at this path.
    pub fn is_unknown(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the keys that are allowed if the value is a map.
    pub fn keys(&self) -> Vec<&'s str> {
        let properties = self.0.iter().filter_map(|form| form["properties"].as_object());
        properties.flat_map(|keys| keys.keys().map(String::as_str)).collect()
    }

    /// Returns the strings under a keyword such as `enum`, `examples` or `type`.
    pub fn strings(&self, keyword: &str) -> Vec<&'s str> {
        let values = self.0.iter().flat_map(|form| match &form[keyword] {
            Json::Array(values) => values.as_slice(),
            value => std::slice::from_ref(value),
        });
        values.filter_map(Json::as_str).collect()
    }
}

/// The schema for a field that accepts either of two types. Use it with `#[schemars(with =
/// "...")]`.
#[derive(JsonSchema)]
#[schemars(untagged, inline, description = "")]
#[expect(missing_docs, reason = "only its schema is used")]
pub enum Either<A, B> {
    First(A),
    Second(B),
}

/// Lets a free-form string also be a number or a boolean, which the reader takes verbatim.
fn accept_any_scalar(schema: &mut schemars::Schema) {
    let is_free =
        ["enum", "const", "pattern", "format"].iter().all(|key| schema.get(*key).is_none());
    if !is_free {
        return;
    }

    match schema.get_mut("type") {
        Some(Json::Array(types)) if *types == ["string", "null"] => {
            types.extend([json!("number"), json!("boolean")]);
        }
        Some(single) if single == "string" => *single = json!(["string", "number", "boolean"]),
        _ => {}
    }
}
