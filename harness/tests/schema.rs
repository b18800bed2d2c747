//! The JSON Schema of suites takes what the parser takes, and refuses a misspelled key where the
//! parser does. It is checked here by as much of JSON Schema as it uses.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value as Json;
use splitbrain::config::units::Time;

fn schema() -> Json {
    let output = Command::new(env!("CARGO_BIN_EXE_splitbrain")).arg("schema").output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Where a value is not what a schema asks for, and what that is.
fn problem(root: &Json, schema: &Json, value: &Json, at: &str) -> Option<String> {
    let problem_of =
        |schema, value, key: &str| problem(root, schema, value, &format!("{at}/{key}"));
    let refused = || Some(format!("{at}: {value} is not {schema:.300}"));
    for (rule, asked) in schema.as_object().expect("a schema is a map") {
        let found = match rule.as_str() {
            "$ref" => {
                let name = asked.as_str().unwrap().trim_start_matches('#');
                problem(root, root.pointer(name).expect("a definition"), value, at)
            }
            "anyOf" => {
                let found = asked.as_array().unwrap().iter().map(|one| problem_of(one, value, ""));
                let found: Option<Vec<String>> = found.collect();
                found.map(|found| found.into_iter().max_by_key(String::len).unwrap_or_default())
            }
            "type" => {
                let is = |name: &Json| match name.as_str().unwrap() {
                    "object" => value.is_object(),
                    "array" => value.is_array(),
                    "string" => value.is_string(),
                    "number" => value.is_number(),
                    "integer" => value.is_u64(),
                    "boolean" => value.is_boolean(),
                    "null" => value.is_null(),
                    other => panic!("unknown type {other}"),
                };
                let fits = asked.as_array().map_or_else(|| is(asked), |all| all.iter().any(is));
                if fits { None } else { refused() }
            }
            "enum" if !asked.as_array().unwrap().contains(value) => refused(),
            "pattern" => {
                let text = value.as_str().unwrap_or("");
                let is_node = || text.strip_prefix('n').is_some_and(|n| n.parse::<u16>().is_ok());
                let fits = match asked.as_str().unwrap() {
                    node if node.starts_with("^n") => is_node(),
                    region if region.starts_with("^region ") => text.starts_with("region "),
                    _ => text.parse::<Time>().is_ok(),
                };
                if fits { None } else { refused() }
            }
            "items" => {
                value.as_array().into_iter().flatten().find_map(|it| problem_of(asked, it, "-"))
            }
            "properties" => {
                value.as_object().into_iter().flatten().find_map(|(key, value)| {
                    match (asked.get(key), schema.get("additionalProperties")) {
                        (Some(schema), _) => problem_of(schema, value, key),
                        (None, Some(_)) if !key.ends_with(".yaml") => {
                            Some(format!("{at}: {key} is unknown"))
                        }
                        _ => None,
                    }
                })
            }
            "required" => {
                let lacks = |key: &&Json| value.get(key.as_str().unwrap()).is_none();
                let lacking = asked.as_array().unwrap().iter().find(lacks);
                lacking.filter(|_| value.is_object()).map(|key| format!("{at}: no {key}"))
            }
            "enum"
            | "additionalProperties"
            | "patternProperties"
            | "description"
            | "title"
            | "definitions"
            | "$schema" => None,
            other => panic!("the check does not know the rule {other}"),
        };
        if found.is_some() {
            return found;
        }
    }
    None
}

fn json(text: &str) -> Json {
    serde_yaml::from_str(text).unwrap()
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

#[test]
fn every_shipped_suite_and_every_example_of_the_docs_is_valid() {
    let schema = schema();
    let mut texts = vec![include_str!("../src/suite/tests/everything.yaml").to_string()];
    for path in super::suites::suite_files() {
        texts.push(fs::read_to_string(path).unwrap());
    }
    for page in ["docs/suite-reference.md", "docs/targets.md"] {
        let page = fs::read_to_string(root().join(page)).unwrap();
        let examples = page.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next());
        texts.extend(examples.filter(|it| it.starts_with("suite:")).map(str::to_string));
    }
    assert!(texts.len() > 30, "only {} suites", texts.len());
    for text in texts {
        let problem = problem(&schema, &schema, &json(&text), "");
        assert_eq!(problem, None, "{:.200}", text);
    }
}

#[test]
fn a_misspelled_key_is_refused_wherever_it_stands() {
    let schema = schema();
    let text = include_str!("../src/suite/tests/everything.yaml");
    let mut tried = 0;
    for (at, _) in text.match_indices(": ").chain(text.match_indices(":\n")) {
        if text[..at].ends_with(|c: char| c.is_alphanumeric()) {
            let misspelled = format!("{}x{}", &text[..at], &text[at..]);
            let found = problem(&schema, &schema, &json(&misspelled), "");
            assert!(found.is_some(), "{}", &misspelled[at.saturating_sub(60)..at + 3]);
            tried += 1;
        }
    }
    assert!(tried > 200, "only {tried} keys");
}

#[test]
fn a_misspelled_word_and_a_wrong_unit_are_refused() {
    let schema = schema();
    let text = include_str!("../src/suite/tests/everything.yaml");
    for (right, wrong) in [
        ("node: leader", "node: leadr"),
        ("for: 1s", "for: 1sec"),
        ("profile: raft", "profile: rafd"),
        ("fail: lost-write", "fail: lost-writes"),
        ("clients: 12", "clients: many"),
        ("workload: { set: {", "workload: { sets: {"),
        ("expect: pass", "expect: fail"),
    ] {
        assert!(text.contains(right), "{right}");
        let found = problem(&schema, &schema, &json(&text.replacen(right, wrong, 1)), "");
        assert!(found.is_some(), "{wrong}");
    }
}
