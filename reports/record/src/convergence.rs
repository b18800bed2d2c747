//! Comparisons of the nodes' data, and their result. `measure/convergence.rs` defines how it is measured.

use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;

/// One round of local reads at all nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicaComparison {
    /// The time before its first read.
    pub began: Micros,
    /// The time after its last read.
    pub ended: Micros,
    /// The number of keys that were compared. Each element of a set or list counts as a key.
    pub compared: u64,
    /// The number of those on which the nodes differed.
    pub differing: u64,
    /// The nodes that did not answer every read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent: Vec<NodeId>,
    /// After the heal: whether any node answered differently than in an earlier round.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub changed: bool,
}

/// Whether and when the nodes came to hold the same data. Durations count from `from`, the time at
/// which the load had ended and the last fault was healed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the variants document their fields")]
pub enum Convergence {
    /// They converged after at least `at_least` and at most `at_most`.
    After { from: Micros, at_least: Micros, at_most: Micros },
    /// They had not converged after `at_least`. In the last round they differed on `differing` of `of`
    /// keys; if on none, their data was still changing.
    Never { from: Micros, at_least: Micros, differing: u64, of: u64 },
    /// The nodes in `silent` did not answer.
    Unknown { silent: Vec<NodeId> },
}
