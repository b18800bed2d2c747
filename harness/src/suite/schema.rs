//! The JSON Schema of a suite, with which editors complete and check it. `splitbrain schema` prints it.
//!
//! No key and no name is written here a second time: at every place the types of a suite are asked
//! what they take, by giving them something wrong and reading their answer. So the schema says what
//! the reader does. What only makes sense or not, such as a node that does not exist, is left to
//! `splitbrain validate`.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json, json};
use splitbrain_reports::record::Metric;
use splitbrain_workloads::workload::WORKLOADS;

use super::Suite;
use super::advice::quoted;
use crate::config::Step;
use crate::config::form;
use crate::config::tree::{Entry, Node, Scalar, Value};
use crate::faults::KINDS;
use crate::store::spec::TargetKind;

/// No name of anything in a suite.
const NOTHING: &str = "?";

/// How a time is written.
const TIME: &str = "^[0-9]+([.][0-9]+)? *(ms|s|m|h)$";

/// How a node is written.
const NODE: &str = "^n[1-9][0-9]*$";

/// How all nodes of a region are written.
const REGION: &str = "^region .+$";

/// A map with more keys is described once and referred to. No two large maps have the same keys, and
/// those that contain themselves are large.
const INLINE_MAX: usize = 20;

/// The schema of suites for these kinds of target.
pub fn schema(kinds: &[TargetKind]) -> Json {
    let mut schema = Schema { kinds, definitions: BTreeMap::new() };
    let Json::Object(mut root) = schema.at(&[]) else { unreachable!("a suite is a map") };
    root.insert("$schema".to_string(), json!("http://json-schema.org/draft-07/schema#"));
    root.insert("title".to_string(), json!("A suite of Splitbrain"));
    let definitions: Map<String, Json> = schema.definitions.into_values().collect();
    root.insert("definitions".to_string(), Json::Object(definitions));
    Json::Object(root)
}

struct Schema<'k> {
    kinds: &'k [TargetKind],
    /// The name and the schema of each large map, by its keys.
    definitions: BTreeMap<String, (String, Json)>,
}

impl Schema<'_> {
    /// What may stand where a path leads.
    fn at(&mut self, path: &[Step]) -> Json {
        let text = |text: &str| Value::Scalar(Scalar::Text, text.to_string());
        let takes = |value| answer(path, value).is_none();
        let is_taken = |answer: &Option<String>| match answer {
            Some(answer) => !answer.starts_with("invalid type"),
            None => true,
        };
        // What is sent to a store or found in its answers can be anything.
        let free = Value::Map(vec![entry(NOTHING, text(NOTHING))]);
        if takes(free) && takes(Value::List(Vec::new())) {
            return json!({});
        }
        let mut any: Vec<Json> = Vec::new();
        let word = answer(path, text(NOTHING));
        if takes(Value::Scalar(Scalar::Unsigned(1), "1".to_string())) {
            any.push(json!({ "type": "number" }));
        }
        if takes(Value::Scalar(Scalar::Bool(true), "true".to_string())) {
            any.push(json!({ "type": "boolean" }));
        }
        match &word {
            None => any.push(json!({ "type": "string" })),
            Some(answer) if is_taken(&word) => {
                let expected = answer.split_once("expected ").map_or("", |(_, expected)| expected);
                // Behind "such as" stand examples, and behind ", or" another word.
                let (before, examples) = expected.split_once("such as").unwrap_or((expected, ""));
                let other = examples.split_once(", or ").map_or("", |(_, other)| other);
                let mut names = [quoted(before), quoted(other)].concat();
                if let Some(levels) = before.strip_prefix("one of ").filter(|_| names.is_empty()) {
                    names = levels.split([',', ' ']).collect();
                    // Some of them take a parameter.
                    any.push(json!({ "type": "string" }));
                }
                // Quantities are the ends of a range.
                let is_word = |name: &str| name.starts_with(char::is_alphabetic);
                names.retain(|name| is_word(name) && takes(text(name)));
                if !names.is_empty() {
                    any.push(json!({ "enum": names }));
                }
                any.extend(expected.starts_with("a time").then(|| json!({ "pattern": TIME })));
                any.extend(expected.contains("a node such").then(|| json!({ "pattern": NODE })));
                any.extend(takes(text("region eu")).then(|| json!({ "pattern": REGION })));
                if any.is_empty() {
                    let expected = expected.split(", got ").next();
                    any.push(json!({ "type": "string", "description": expected }));
                }
            }
            Some(_) => {}
        }
        if is_taken(&answer(path, Value::List(Vec::new()))) {
            let item = [path, &[Step::Index(0)]].concat();
            any.push(json!({ "type": "array", "items": self.at(&item) }));
        }
        if is_taken(&answer(path, Value::Map(Vec::new()))) {
            any.push(self.map(path));
        }
        match any.len() {
            1 => any.remove(0),
            _ => json!({ "anyOf": any }),
        }
    }

    /// A map with the keys that are known there, or any.
    fn map(&mut self, path: &[Step]) -> Json {
        let is_target =
            matches!(path.last(), Some(Step::Key(key)) if key == "target" || key == "control");
        let nothing = entry(NOTHING, Value::Scalar(Scalar::Unsigned(0), "0".to_string()));
        // The first key of a target tells a description from a name.
        let first = entry("name", Value::Scalar(Scalar::Text, NOTHING.to_string()));
        let entries = if is_target { vec![first, nothing] } else { vec![nothing] };
        let unknown = answer(path, Value::Map(entries)).filter(|it| it.starts_with("unknown "));
        let Some(unknown) = unknown else { return json!({ "type": "object" }) };
        let names: Vec<String> = quoted(&unknown).into_iter().skip(1).map(str::to_string).collect();
        let id = names.join(" ");
        if let Some((name, _)) = self.definitions.get(&id) {
            return json!({ "$ref": format!("#/definitions/{name}") });
        }
        let name = path.iter().rev().find_map(|step| match step {
            Step::Key(key) | Step::Name(key) => Some(key.clone()),
            Step::Index(_) => None,
        });
        let is_large = names.len() > INLINE_MAX;
        let name = name.filter(|_| is_large);
        if let Some(name) = &name {
            self.definitions.insert(id.clone(), (name.clone(), Json::Null));
        }
        let mut properties = Map::new();
        for key in names {
            let mut value = self.at(&[path, &[Step::Key(key.clone())]].concat());
            if let (Some(meaning), Json::Object(value)) = (meaning(path, &key), &mut value) {
                value.insert("description".to_string(), json!(meaning));
            }
            properties.insert(key, value);
        }
        let mut map = json!({ "type": "object", "additionalProperties": false });
        if is_target {
            properties.extend(self.kinds.iter().map(|kind| (kind.name.clone(), settings(kind))));
            map["patternProperties"] = json!({ "[.]yaml$": { "type": "object" } });
        }
        map["properties"] = Json::Object(properties);
        // The types name the first key that is missing.
        let missing = answer(path, Value::Map(Vec::new()));
        if let Some(missing) = missing.filter(|it| it.starts_with("missing field ")) {
            map["required"] = json!(quoted(&missing));
        }
        let Some(name) = name else { return map };
        let reference = json!({ "$ref": format!("#/definitions/{name}") });
        self.definitions.insert(id, (name, map));
        reference
    }
}

/// What a suite may say of a target that has a name.
fn settings(kind: &TargetKind) -> Json {
    let mut properties = Map::new();
    properties.insert("nodes".to_string(), json!({ "type": "integer" }));
    for (name, setting) in &kind.settings {
        let mut value = json!({ "description": setting.about });
        if !setting.values.is_empty() {
            let number = |value: &String| value.parse::<u64>().ok().map(Json::from);
            let numbers = setting.values.iter().filter_map(number);
            value["enum"] = setting.values.iter().map(|it| json!(it)).chain(numbers).collect();
        }
        properties.insert(name.clone(), value);
    }
    if let Some(switches) = &kind.switches {
        let switches: Map<String, Json> =
            switches.iter().map(|switch| (switch.clone(), json!({}))).collect();
        let set =
            json!({ "type": "object", "properties": switches, "additionalProperties": false });
        properties.insert("set".to_string(), set);
    }
    json!({
        "type": ["object", "null"],
        "description": kind.description.about,
        "properties": properties,
        "additionalProperties": false,
    })
}

/// One line on a fault, a workload or a gate.
fn meaning(path: &[Step], key: &str) -> Option<&'static str> {
    match path {
        [.., Step::Key(faults), Step::Index(_)] if faults == "faults" => {
            KINDS.iter().find(|kind| kind.name == key).map(|kind| kind.summary)
        }
        [.., Step::Key(workload)] if workload == "workload" => {
            WORKLOADS.iter().find(|(name, _)| *name == key).map(|(_, meaning)| *meaning)
        }
        [.., Step::Key(gates)] if gates == "gates" => key.parse().ok().map(Metric::meaning),
        _ => None,
    }
}

fn entry(key: &str, value: Value) -> Entry {
    Entry { key: key.to_string(), at: (1, 1), value: Node::new((1, 1), value) }
}

/// What the types of a suite answer to a value in an otherwise empty suite; nothing if they take it.
fn answer(path: &[Step], value: Value) -> Option<String> {
    let suite = path.iter().rev().fold(value, |value, step| match step {
        Step::Key(key) | Step::Name(key) => Value::Map(vec![entry(key, value)]),
        Step::Index(_) => Value::List(vec![Node::new((1, 1), value)]),
    });
    let (message, place) = form::error_of::<Suite>(&Node::new((1, 1), suite))?;
    place.starts_with(path).then_some(message)
}
