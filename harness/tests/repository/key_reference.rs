//! Generates docs/reference/keys.md from the suite JSON Schema, and checks that the file is up to
//! date.

use std::fs;
use std::path::Path;

use serde_json::{Map, Value as Json};

use crate::support::schema::items;

const INTRODUCTION: &str = "\
# Keys

Every key of a suite and of a store's description. [Suites](suites.md), [descriptions](targets.md) and [faults](faults.md) explain how they work together.
This page is generated from `splitbrain schema`, by `SPLITBRAIN_UPDATE_CASES=1 cargo test --test harness key_reference`.
";

/// The types whose sections come first. The others follow in alphabetical order.
const MAIN_TYPES: [&str; 5] = ["Run", "WorkloadSpec", "Fault", "Gates", "Description"];

#[test]
fn the_reference_of_keys_is_that_of_the_schema() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/reference/keys.md");
    let page = page(&crate::support::schema::schema());
    if std::env::var_os("SPLITBRAIN_UPDATE_CASES").is_some() {
        fs::write(&path, &page).unwrap();
    }

    let is_current = fs::read_to_string(&path).is_ok_and(|saved| saved == page);
    assert!(is_current, "keys.md is outdated; run this test with SPLITBRAIN_UPDATE_CASES=1");
}

fn page(schema: &Json) -> String {
    let definitions = schema["definitions"].as_object().unwrap();
    let others = definitions.keys().map(String::as_str).filter(|name| !MAIN_TYPES.contains(name));

    let mut page = INTRODUCTION.to_string() + &section("Suite", schema);
    for name in MAIN_TYPES.into_iter().chain(others) {
        let definition = &definitions[name];
        page += &if name == "Fault" { faults(definition) } else { section(name, definition) };
    }

    page
}

/// Returns a type's section, which lists its keys, its alternatives, or its text format.
fn section(name: &str, schema: &Json) -> String {
    let body = if let Some(keys) = schema["properties"].as_object() {
        key_table(keys, schema)
    } else if let Some(forms) = schema["oneOf"].as_array() {
        let row = |form: &Json| format!("| {} | {} |\n", type_of(form), meaning(form));
        "| value | meaning |\n|---|---|\n".to_string() + &forms.iter().map(row).collect::<String>()
    } else {
        format!("Form: {}.\n", type_of(schema))
    };

    let paragraphs = [format!("## {}", title(name)), meaning(schema), body];
    let paragraphs: Vec<_> = paragraphs.into_iter().filter(|text| !text.is_empty()).collect();
    format!("\n{}", paragraphs.join("\n\n"))
}

/// Returns the keys that all faults share, followed by each fault's own keys.
fn faults(schema: &Json) -> String {
    let kinds = schema["properties"].as_object().unwrap();
    let keys_of = |kind: &Json| kind["properties"].as_object().unwrap().clone();
    let mut shared = keys_of(&kinds["kill"]);
    shared.retain(|key, form| kinds.values().all(|kind| kind["properties"][key] == *form));

    let mut text = "\n## Fault\n\nEvery fault has these keys.\n\n".to_string();
    text += &key_table(&shared, &Json::Null);
    for (name, kind) in kinds {
        let mut own = keys_of(kind);
        own.retain(|key, _| !shared.contains_key(key));
        text += &format!("\n### Fault `{name}`\n\n{}\n\n{}", meaning(kind), key_table(&own, kind));
    }

    text
}

/// Returns a table of `keys`. `map` is the schema that says which of them are required.
fn key_table(keys: &Map<String, Json>, map: &Json) -> String {
    if keys.is_empty() {
        return "It has no keys.\n".to_string();
    }

    let mut table = "| key | type | default | meaning |\n|---|---|---|---|\n".to_string();
    for (key, form) in keys {
        let is_required = items(&map["required"]).any(|required| required == key);
        let default = if is_required { "required".to_string() } else { default_of(form) };
        table += &format!("| `{key}` | {} | {default} | {} |\n", type_of(form), meaning(form));
    }

    table
}

/// Returns a key's default, unless that default just means "not set".
fn default_of(schema: &Json) -> String {
    match &schema["default"] {
        Json::String(text) if !text.is_empty() => format!("`{text}`"),
        value @ (Json::Number(_) | Json::Bool(_)) => format!("`{value}`"),
        _ => String::new(),
    }
}

/// Describes the values that a schema accepts, linking to the sections for named types.
fn type_of(schema: &Json) -> String {
    if let Some(reference) = schema["$ref"].as_str() {
        let title = title(reference.rsplit('/').next().unwrap()).to_lowercase();
        return format!("[{title}](#{})", title.replace(' ', "-"));
    }

    let forms = ["allOf", "anyOf", "oneOf"].into_iter().flat_map(|key| items(&schema[key]));
    let mut forms: Vec<_> = forms.filter(|form| form["type"] != "null").map(type_of).collect();
    forms.extend(items(&schema["const"]).chain(items(&schema["enum"])).map(code));
    forms.dedup();
    if !forms.is_empty() {
        return forms.join(" or ");
    }

    let examples: Vec<_> = items(&schema["examples"]).map(code).collect();
    if examples.is_empty() { plain_type(schema) } else { format!("like {}", examples.join(", ")) }
}

fn plain_type(schema: &Json) -> String {
    match items(&schema["type"]).next().and_then(Json::as_str) {
        Some("array") => format!("list of {}", type_of(&schema["items"])),
        Some("object") => map_type(schema),
        Some("integer") => "whole number".to_string(),
        Some("string") => "text".to_string(),
        Some(other) => other.to_string(),
        None => "any value".to_string(),
    }
}

fn map_type(schema: &Json) -> String {
    let keys = schema["properties"].as_object().cloned().unwrap_or_default();
    let names: Vec<_> = keys.keys().map(|key| format!("`{key}`")).collect();

    match (&names[..], keys.values().next()) {
        ([name], Some(value)) => format!("{name}: {}", type_of(value)),
        ([], _) => format!("map to {}", type_of(&schema["additionalProperties"])),
        _ => format!("map with keys among {}", names.join(", ")),
    }
}

/// Returns a schema's description as a single line for a table cell.
fn meaning(schema: &Json) -> String {
    let text = schema["description"].as_str().unwrap_or_default();
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");

    // Rustdoc links don't work on this page.
    line.replace("[`", "`").replace("`]", "`").replace('|', "\\|")
}

/// Turns a type name, such as `BoundedReadsSpec`, into words: "Bounded reads".
fn title(name: &str) -> String {
    let mut title = String::new();
    for letter in name.trim_end_matches("Spec").chars() {
        if letter.is_uppercase() && !title.is_empty() {
            title.extend([' ', letter.to_ascii_lowercase()]);
        } else {
            title.push(letter);
        }
    }

    title
}

fn code(value: &Json) -> String {
    value.as_str().map_or_else(|| format!("`{value}`"), |text| format!("`{text}`"))
}
