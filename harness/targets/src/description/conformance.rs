//! A target's `conformance` key: the configurations in which we test its driver.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::units::Time;
use splitbrain_history::level::Level;

use super::Description;
use crate::template;

/// A configuration in which a healthy store shows no anomaly, unless its driver is wrong.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Configuration {
    /// The number of nodes, if one is not enough.
    pub nodes: Option<u16>,
    /// The settings that differ from their defaults.
    pub set: BTreeMap<String, String>,
    /// The level that the store guarantees with these settings; by default the strongest.
    pub consistency: Option<Level>,
    /// The loads to run, by name; by default all that the driver supports.
    pub loads: Vec<String>,
    /// The length of each load, for a store that serves too few operations in the usual time.
    pub duration: Option<Time>,
}

impl Description {
    /// Returns the configurations to test: the ones in `conformance`, or just the default.
    ///
    /// We also cover every allowed value of each setting in the driver's command line. If no
    /// configuration uses a value, we add a copy of the first configuration with that value.
    pub fn configurations(&self) -> Vec<Configuration> {
        let mut all = self.client.conformance.clone();
        if all.is_empty() {
            all.push(Configuration::default());
        }

        for name in self.client.driver.iter().flat_map(|line| template::names(line)) {
            let Some(setting) = self.general.set.get(name) else { continue };
            for value in &setting.values {
                let has_value = |other: &Configuration| {
                    other.set.get(name).unwrap_or(&setting.default) == value
                };
                if !all.iter().any(has_value) {
                    let mut added = all[0].clone();
                    added.set.insert(name.to_string(), value.clone());
                    all.push(added);
                }
            }
        }
        all
    }
}
