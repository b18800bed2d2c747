//! Something that a node does rarely, such as installing a snapshot.
//!
//! `tests.yaml` says once how to bring about each transition, and once how to disturb any of them.
//! A test then has one step for each transition that the store has.

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use crate::plans::catalog::{Need, StepTemplate};

/// A transition's template. `tests.yaml` explains the keys.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Transition {
    pub is: Vec<String>,
    needs: Vec<Need>,
    cause: Vec<Json>,
    /// The values of the variables that a disturbance can use, such as `$during`.
    choose: serde_json::Map<String, Json>,
}

impl Transition {
    /// Returns the step that causes this transition, and then injects the faults in `disturbance`.
    pub(super) fn step(&self, disturbance: &[Json]) -> StepTemplate {
        let mut text = json!(disturbance).to_string();
        for (name, value) in &self.choose {
            text = text.replace(&json!(format!("${name}")).to_string(), &value.to_string());
        }
        let disturbance: Vec<Json> = serde_json::from_str(&text).expect("only values have changed");

        let faults = [self.cause.clone(), disturbance].concat();
        StepTemplate { needs: self.needs.clone(), faults, ..StepTemplate::default() }
    }
}
