//! A target's `explore` key: what the store guarantees with which settings.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::units::Percent;
use splitbrain_history::level::Level;

/// What the standard suite and `splitbrain explore` must know to report only real bugs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Exploration {
    /// The settings for all plans: the safest ones, and short timeouts.
    pub set: BTreeMap<String, String>,
    /// The guarantees that the plans test in turn. By default there is one: the strongest, under all
    /// faults.
    pub guarantees: Vec<Guarantee>,
    /// How much slower or faster than real time a node's monotonic clock may run without breaking a
    /// guarantee. Without this key, only wall clocks are skewed.
    #[serde(rename = "max-drift")]
    pub max_drift: Option<Percent>,
    /// Text that a node logs once it has loaded its data, even if all other nodes are down. Many crash
    /// images are then first tried on just one node, which is faster.
    #[serde(rename = "up-alone")]
    pub up_alone: Option<String>,
}

/// What a store guarantees in one configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct Guarantee {
    /// The name in reports.
    pub name: Option<String>,
    /// The additional settings that this guarantee needs.
    pub set: BTreeMap<String, String>,
    /// The cluster sizes for which this guarantee holds, the usual one first; by default 3, 1 and
    /// 5.
    pub nodes: Vec<u16>,
    /// The consistency level; by default the strongest, or `eventual` without a single leader.
    pub consistency: Option<Level>,
    /// The workloads for which this guarantee holds; by default all that the store supports.
    pub workloads: Vec<String>,
    /// The faults under which this guarantee does not hold, each with the reason: `KIND`, `KIND of
    /// leader` or `KIND of majority`, where `KIND` can be a pattern such as `clock-*`.
    pub except: BTreeMap<String, String>,
    /// The standard tests, and the shapes and parts of plans, that do not apply to the store, each with the reason.
    pub skip: BTreeMap<String, String>,
}
