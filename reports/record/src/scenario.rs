//! The runs of the suites that ship with a store, as the answer to `--set` refers to them.

use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::verdict::AnomalyKind;

use super::TargetRecord;

/// One run of a shipped suite.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scenario {
    /// The name of the suite.
    pub suite: String,
    /// The name of the run in that suite.
    pub run: String,
    /// Whether the command did not select it.
    pub is_left_out: bool,
    /// What it shows, if it is a canary whose control has another setting.
    pub weakness: Option<Weakness>,
}

/// A value of a setting with which a store is known to show an anomaly.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Weakness {
    /// The anomaly that the canary expects.
    pub anomaly: AnomalyKind,
    /// The name of the setting.
    pub setting: String,
    /// Its value; empty if it is not set.
    pub value: String,
}

impl Weakness {
    /// Returns whether `target` has this value.
    pub fn applies_to(&self, target: &TargetRecord) -> bool {
        target.settings.get(&self.setting).map_or("", String::as_str) == self.value
    }
}
