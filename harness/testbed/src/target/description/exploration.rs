//! The key `explore` of a description: what the store promises with which settings, and its known bugs.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::level::Level;
use splitbrain_record::Day;

use crate::config::units::Percent;

/// What `splitbrain explore` must know to report only real and new bugs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Exploration {
    /// The settings for all plans: the safest ones, and short timeouts.
    pub set: BTreeMap<String, String>,
    /// The guarantees that the plans test in turn. By default there is one: the strongest, under all
    /// faults.
    pub promises: Vec<Promise>,
    /// How much slower or faster than real time the steady clock of a node may run without breaking a
    /// guarantee. Without it, only wall clocks are skewed.
    #[serde(rename = "max-drift")]
    pub max_drift: Option<Percent>,
    /// The bugs that are reported, but do not fail a search.
    pub known: Vec<KnownFinding>,
}

/// What a store guarantees in one configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct Promise {
    /// The name in reports.
    pub name: Option<String>,
    /// The additional settings that it needs.
    pub set: BTreeMap<String, String>,
    /// The cluster sizes for which it holds, the usual one first; by default 3, 1 and 5.
    pub nodes: Vec<u16>,
    /// The consistency level; by default the strongest, or `eventual` without a single leader.
    pub consistency: Option<Level>,
    /// The workloads for which it holds; by default all that the store supports.
    pub workloads: Vec<String>,
    /// The faults under which it does not hold, each with the reason: `KIND`, `KIND of leader` or
    /// `KIND of majority`, where `KIND` can be a pattern such as `clock-*`.
    pub except: BTreeMap<String, String>,
    /// The shapes and parts of plans that do not apply to the store, each with the reason.
    pub except_parts: BTreeMap<String, String>,
}

/// A bug of the store that a search may find again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KnownFinding {
    /// The names of the anomalies and broken gates that it causes.
    #[serde(default)]
    pub symptoms: Vec<String>,
    /// The fault classes that are needed to reproduce it.
    #[serde(default)]
    pub under: Vec<Harm>,
    /// Text that a node logs when the bug occurs. For a crash, it must be in the fatal line.
    pub log: Option<String>,
    /// A reference to the bug report.
    pub issue: String,
    /// The last day, in UTC, on which it is tolerated.
    pub until: Option<Day>,
}

/// A class of faults that exercise the same code of a store.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Harm {
    /// Messages are lost or late, because of the network or because a node is paused.
    Network,
    /// A node exits and restarts.
    Restart,
    /// A node loses what it has not synced.
    PowerCut,
    /// File operations fail or are slow.
    DiskError,
    /// Synced data is changed or lost.
    Damage,
    /// A clock is wrong.
    Clock,
    /// One thread of a node is late.
    Stall,
    /// An operator runs a task, or changes the leader or the members.
    Operator,
}

impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
