//! The runs in the suites that ship with a store. The report for `--set` refers to them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::verdict::AnomalyKind;

use super::TargetRecord;

/// One run in a shipped suite.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The suite's name.
    pub suite: String,
    /// The run's name within the suite.
    pub run: String,
    /// Whether the command left this run out.
    pub is_left_out: bool,
    /// The weakness that the run shows, if it is a canary whose control uses a different setting.
    pub weakness: Option<Weakness>,
}

/// A setting value that is known to make a store show an anomaly.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Weakness {
    /// The anomaly that the canary expects.
    pub anomaly: AnomalyKind,
    /// The setting's name.
    pub setting: String,
    /// The setting's value, or empty if it is not set.
    pub value: String,
}

impl Weakness {
    /// Returns whether `target` has this value.
    pub fn applies_to(&self, target: &TargetRecord) -> bool {
        target.settings.get(&self.setting).map_or("", String::as_str) == self.value
    }
}
