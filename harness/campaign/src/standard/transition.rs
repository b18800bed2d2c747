//! Something that a node does rarely, such as installing a snapshot.
//!
//! `tests.yaml` says once how to bring about each transition, and once how to disturb any of them.
//! A test then has one step for each transition that the store has.

use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use crate::plans::catalog::{Need, StepTemplate};

/// The variable for the start of a fault that is aimed at a transition.
const DURING: &str = "during";

/// A transition's template. `tests.yaml` explains the keys.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Transition {
    pub is: Vec<String>,
    pub needs: Vec<Need>,
    cause: Vec<Json>,
    during: Vec<Moment>,
    /// The values of the other variables that a disturbance can use, such as `$subject`.
    choose: serde_json::Map<String, Json>,
}

/// A moment in a transition at which we aim a fault.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Moment {
    #[serde(default)]
    needs: Vec<Need>,
    /// The faults that come before the transition's cause.
    #[serde(default)]
    prepare: Vec<Json>,
    start: Json,
    /// Why we can't tell whether the fault hits the transition.
    pub caveat: Option<String>,
}

impl Transition {
    /// Returns the moments at which `disturbance` is aimed, in a store that `meets` some needs.
    pub(super) fn moments(
        &self,
        disturbance: &[Json],
        meets: impl Fn(&[Need]) -> bool,
    ) -> Vec<&Moment> {
        let is_aimed = json!(disturbance).to_string().contains(&reference(DURING));
        self.during.iter().filter(|moment| is_aimed && meets(&moment.needs)).collect()
    }

    /// Returns the step that causes this transition, and injects the faults in `disturbance`: at each
    /// of the `moments`, or once if there are none.
    pub(super) fn step(&self, disturbance: &[Json], moments: &[&Moment]) -> StepTemplate {
        let mut disturbance = disturbance.to_vec();
        for (name, value) in &self.choose {
            disturbance = substitute(&disturbance, name, value);
        }
        if !moments.is_empty() {
            let aim = |moment: &&Moment| substitute(&disturbance, DURING, &moment.start);
            disturbance = moments.iter().flat_map(aim).collect();
        }

        let preparation = moments.iter().flat_map(|moment| moment.prepare.clone()).collect();
        let faults = [preparation, self.cause.clone(), disturbance].concat();
        StepTemplate { needs: self.needs.clone(), faults, ..StepTemplate::default() }
    }
}

/// Returns how a variable appears in a template's JSON text.
fn reference(name: &str) -> String {
    json!(format!("${name}")).to_string()
}

fn substitute(faults: &[Json], name: &str, value: &Json) -> Vec<Json> {
    let text = json!(faults).to_string().replace(&reference(name), &value.to_string());
    serde_json::from_str(&text).expect("only values have changed")
}
