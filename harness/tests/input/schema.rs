//! Tests that the suite JSON Schema accepts what the parser accepts, rejects misspellings, and
//! describes every key. We validate with our own implementation of the small JSON Schema subset
//! that it uses.

use std::fs;

use regex_lite::Regex;
use serde_json::Value as Json;

use crate::support::root;
use crate::support::schema::schema;

/// Returns where and why `value` first violates `schema`.
fn violation(root: &Json, schema: &Json, value: &Json, path: &str) -> Option<String> {
    let check = |schema: &Json, value: &Json, key: &str| {
        violation(root, schema, value, &format!("{path}/{key}"))
    };
    let unless = |holds: bool| (!holds).then(|| format!("{path}: {value} is not {schema:.300}"));
    let Some(keywords) = schema.as_object() else { return unless(schema == true) };
    let mut entries = value.as_object().into_iter().flatten();
    let in_entry = entries.find_map(|(key, value)| {
        let by_pattern =
            schema["patternProperties"].get("[.]yaml$").filter(|_| key.ends_with(".yaml"));
        let own = schema["properties"].get(key).or(by_pattern);
        check(own.or(schema.get("additionalProperties"))?, value, key)
    });
    let by_keyword = |(keyword, argument): (&String, &Json)| -> Option<String> {
        let list = argument.as_array().map_or(std::slice::from_ref(argument), Vec::as_slice);
        match keyword.as_str() {
            "$ref" => check(root.pointer(&argument.as_str().unwrap()[1..]).unwrap(), value, ""),
            "allOf" => list.iter().find_map(|schema| check(schema, value, "")),
            "anyOf" | "oneOf" => {
                let all: Option<Vec<String>> =
                    list.iter().map(|form| check(form, value, "")).collect();
                all?.into_iter().max_by_key(String::len)
            }
            "type" => unless(list.iter().any(|name| has_type(value, name.as_str().unwrap()))),
            "enum" | "const" => unless(list.contains(value)),
            "pattern" => unless(Regex::new(argument.as_str()?).unwrap().is_match(value.as_str()?)),
            "items" => value.as_array()?.iter().find_map(|item| check(argument, item, "-")),
            "required" => {
                let map = value.as_object()?;
                unless(list.iter().all(|key| map.contains_key(key.as_str().unwrap())))
            }
            "minProperties" => unless(value.as_object()?.len() as u64 >= argument.as_u64()?),
            "maxProperties" => unless(value.as_object()?.len() as u64 <= argument.as_u64()?),
            "minimum" => unless(value.as_f64()? >= argument.as_f64()?),
            "maximum" => unless(value.as_f64()? <= argument.as_f64()?),
            "properties" | "additionalProperties" | "patternProperties" => None,
            "$schema" | "definitions" | "title" | "description" | "default" | "examples" => None,
            "format" | "x-docs" => None,
            other => panic!("the test does not know the keyword {other}"),
        }
    };
    in_entry.or_else(|| keywords.iter().find_map(by_keyword))
}

fn has_type(value: &Json, name: &str) -> bool {
    match name {
        "object" => value.is_object(),
        "array" => value.is_array(),
        "string" => value.is_string(),
        "number" => value.is_number(),
        "integer" => value.is_u64() || value.is_i64(),
        "boolean" => value.is_boolean(),
        "null" => value.is_null(),
        other => panic!("unknown type {other}"),
    }
}

fn json(text: &str) -> Json {
    serde_yaml::from_str(text).unwrap()
}

#[test]
fn every_shipped_suite_and_every_example_of_the_docs_is_valid() {
    let schema = schema();
    let mut texts = vec![include_str!("../../runner/src/suite/tests/everything.yaml").to_string()];
    for path in crate::support::shipped::suite_files() {
        texts.push(fs::read_to_string(path).unwrap());
    }
    for page in ["docs/reference/suites.md", "docs/reference/targets.md"] {
        let page = fs::read_to_string(root().join(page)).unwrap();
        let examples = page.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next());
        texts.extend(examples.filter(|example| example.starts_with("suite:")).map(str::to_string));
    }
    assert!(texts.len() > 30, "only {} suites", texts.len());
    for text in texts {
        let found = violation(&schema, &schema, &json(&text), "");
        assert_eq!(found, None, "{:.200}", text);
    }
}

#[test]
fn a_misspelled_key_is_refused_anywhere() {
    let schema = schema();
    let text = include_str!("../../runner/src/suite/tests/everything.yaml");
    let mut tried = 0;
    for (at, _) in text.match_indices(": ").chain(text.match_indices(":\n")) {
        if text[..at].ends_with(|c: char| c.is_alphanumeric()) {
            let misspelled = format!("{}x{}", &text[..at], &text[at..]);
            let found = violation(&schema, &schema, &json(&misspelled), "");
            assert!(found.is_some(), "{}", &misspelled[at.saturating_sub(60)..at + 3]);
            tried += 1;
        }
    }
    assert!(tried > 200, "only {tried} keys");
}

#[test]
fn a_misspelled_word_and_a_wrong_unit_are_refused() {
    let schema = schema();
    let text = include_str!("../../runner/src/suite/tests/everything.yaml");
    for (right, wrong) in [
        ("node: leader", "node: the leader"),
        ("for: 1s", "for: 1sec"),
        ("profile: raft", "profile: rafd"),
        ("fail: lost-write", "fail: lost-writes"),
        ("clients: 12", "clients: many"),
        ("workload: { set: {", "workload: { sets: {"),
        ("expect: pass", "expect: fail"),
    ] {
        assert!(text.contains(right), "{right}");
        let found = violation(&schema, &schema, &json(&text.replacen(right, wrong, 1)), "");
        assert!(found.is_some(), "{wrong}");
    }
}

#[test]
fn every_key_has_a_description() {
    fn undescribed(schema: &Json, path: &str, found: &mut Vec<String>) {
        // An enum variant's description sits next to its single key, rather than inside it.
        let is_variant = schema["required"].as_array().is_some_and(|keys| keys.len() == 1)
            && schema["properties"].as_object().is_some_and(|keys| keys.len() == 1)
            && schema["description"].is_string();
        for (key, value) in schema["properties"].as_object().into_iter().flatten() {
            // The operations under `http`, `resp` and `grpc` all share the request type's description.
            let is_operation = ["/http", "/resp", "/grpc"].iter().any(|key| path.ends_with(key));
            if !is_variant && !is_operation && !value["description"].is_string() {
                found.push(format!("{path}/{key}"));
            }
        }
        for (key, child) in schema.as_object().into_iter().flatten() {
            for child in child.as_array().map_or(std::slice::from_ref(child), Vec::as_slice) {
                undescribed(child, &format!("{path}/{key}"), found);
            }
        }
    }
    let mut found = Vec::new();
    undescribed(&schema(), "", &mut found);
    assert_eq!(found, [""; 0]);
}
