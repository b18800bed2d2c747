//! A target's `explore` key: what the store guarantees with which settings.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::json;
use splitbrain_config::from_json;
use splitbrain_config::units::Percent;
use splitbrain_history::level::Level;
use splitbrain_workloads::WorkloadSpec;

/// What the standard suite and `splitbrain explore` must know to report only real bugs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Exploration {
    /// The settings for all plans: the safest ones, and short timeouts.
    pub set: BTreeMap<String, String>,
    /// For each of these settings, the values under which the guarantees hold too, such as a store's modes
    /// and small sizes for its caches. Each standard test draws one.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub vary: BTreeMap<String, Vec<String>>,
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
    /// The consistency level; by default the strongest.
    pub consistency: Option<Level>,
    /// The workloads for which this guarantee holds; by default all that the store supports.
    /// If you change a workload's parameters, as in `set: { lists: 0 }`, every plan uses yours.
    #[schemars(schema_with = "splitbrain_workloads::schema::workloads")]
    #[serde(serialize_with = "serialize_workloads")]
    pub workloads: Vec<WorkloadSpec>,
    /// The faults under which this guarantee does not hold, each with the reason: `KIND`, `KIND of
    /// leader` or `KIND of majority`, where `KIND` can be a pattern such as `clock-*`.
    pub except: BTreeMap<String, String>,
    /// The standard tests, and the shapes and parts of plans, that do not apply to the store, each with the reason.
    pub skip: BTreeMap<String, String>,
}

impl Guarantee {
    /// Returns the entry in `workloads` that has this name.
    pub fn workload(&self, name: &str) -> Option<&WorkloadSpec> {
        self.workloads.iter().find(|workload| workload.name() == name)
    }

    /// Returns a plan's workload, or our entry for it if that has its own parameters.
    pub fn with_own_parameters(&self, workload: WorkloadSpec) -> WorkloadSpec {
        let own = self.workload(workload.name()).filter(|own| has_parameters(own));
        own.cloned().unwrap_or(workload)
    }
}

/// Returns whether a workload differs from what its bare name means.
fn has_parameters(workload: &WorkloadSpec) -> bool {
    from_json(&workload.name().into()).ok().as_ref() != Some(workload)
}

/// Writes each workload as its bare name if it can.
fn serialize_workloads<S: Serializer>(
    workloads: &[WorkloadSpec],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(workloads.iter().map(|workload| {
        if has_parameters(workload) { json!(workload) } else { json!(workload.name()) }
    }))
}
