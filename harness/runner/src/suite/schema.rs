//! The JSON Schema for suites, which `splitbrain schema` prints for editors. The key descriptions
//! come from the types' doc comments. Errors that depend on the whole suite, such as a nonexistent
//! node, are left to `splitbrain validate`.

use std::sync::LazyLock;

use schemars::JsonSchema;
use serde_json::{Value as Json, json};
use splitbrain_config::Schema;
use splitbrain_targets::KnownTargets;
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::{TargetSpec, VALUE_SIZE};

use super::Suite;

/// Returns the schema for suites that use these target kinds.
pub fn schema(kinds: &KnownTargets) -> Schema {
    static DERIVED: LazyLock<Schema> = LazyLock::new(Schema::generate::<Suite>);
    let mut schema = DERIVED.0.clone();

    let named = json!({
        "type": "object",
        "properties": kinds.iter().map(|kind| (kind.name(), settings(kind))).collect::<Json>(),
        "patternProperties": { "[.]yaml$": { "type": ["object", "null"] } },
        "additionalProperties": false,
    });

    let forms = schema["definitions"][&*TargetSpec::schema_name()]["anyOf"].as_array_mut();
    forms.expect("a target has several forms").push(named);
    Schema(schema)
}

/// Returns the schema for a named target's settings, as in `store: { nodes: 3 }`.
fn settings(kind: &Description) -> Json {
    let mut keys = json!({ "nodes": { "type": "integer", "description": "The number of nodes." } });
    for (name, setting) in &kind.general.set {
        keys[name] = json!({ "description": setting.about });
        // The values of `value-size` are ranges, which an `enum` cannot express.
        if !setting.values.is_empty() && name != VALUE_SIZE {
            // The allowed values are stored as strings, but a suite may write `1` as well as `"1"`.
            let numbers = setting.values.iter().filter_map(|value| value.parse::<u64>().ok());
            let strings = setting.values.iter().map(|value| json!(value));
            keys[name]["enum"] = strings.chain(numbers.map(Json::from)).collect();
        }
    }

    if let Some(switches) = &kind.general.switches {
        let switch = json!({ "description": "A switch; `splitbrain list switches` explains it." });
        keys["set"] = json!({
            "type": "object",
            "description": "Individual switches that differ from the profile.",
            "properties": switches.iter().map(|name| (name, switch.clone())).collect::<Json>(),
            "additionalProperties": false,
        });
    }

    json!({
        "type": ["object", "null"],
        "description": kind.general.about.clone().unwrap_or_else(|| kind.name()),
        "properties": keys,
        "additionalProperties": false,
    })
}
