//! Comparisons between the nodes' data, and their result. `measure/convergence.rs` defines how we
//! measure convergence.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;

/// One round of local reads at all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReplicaComparison {
    /// The time just before the round's first read.
    pub began: Micros,
    /// The time just after the round's last read.
    pub ended: Micros,
    /// How many keys were compared. Each element in a set or list counts as a key.
    pub compared: u64,
    /// How many keys the nodes differed on.
    pub differing: u64,
    /// The nodes that did not respond to every read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<NodeId>,
    /// After the heal: whether any node's response changed since an earlier round.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub changed: bool,
}

/// Whether and when the nodes converged on the same data. Durations are relative to `from`, the
/// point when the load had ended and the last fault was healed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the variants document their fields")]
pub enum Convergence {
    /// The nodes took between `at_least` and `at_most` to converge.
    After { from: Micros, at_least: Micros, at_most: Micros },
    /// The nodes had not converged after `at_least`. In the last round, they differed on
    /// `differing` out of `of` keys. If `differing` is 0, their data was still changing.
    Never { from: Micros, at_least: Micros, differing: u64, of: u64 },
    /// The nodes in `silent` did not respond.
    Unknown { silent: Vec<NodeId> },
}
