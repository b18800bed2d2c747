//! The consensus invariants that we check against the nodes' status, and the observations we record
//! for them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;

use super::GroupId;

/// A property of the nodes' status that holds in every run of a consensus protocol (Raft paper,
/// figures 2 and 3). In a sharded store it holds in each group.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Invariant {
    /// No epoch has two leaders.
    ElectionSafety,
    /// A running node's epoch never decreases, and a restart does not bring back an earlier epoch.
    MonotonicEpoch,
    /// A running node's committed position never decreases.
    MonotonicCommit,
    /// A node's epoch doesn't decrease across a restart either. This only holds if a node stores
    /// its epoch before it reports it, so it is never checked by default.
    DurableEpoch,
}

impl Invariant {
    /// Every invariant, the most serious first.
    pub const ALL: [Invariant; 4] = [
        Invariant::ElectionSafety,
        Invariant::MonotonicEpoch,
        Invariant::MonotonicCommit,
        Invariant::DurableEpoch,
    ];

    /// Returns the invariant's name in target files, which is also its gate's name.
    pub fn name(self) -> &'static str {
        match self {
            Invariant::ElectionSafety => "election-safety",
            Invariant::MonotonicEpoch => "monotonic-epoch",
            Invariant::MonotonicCommit => "monotonic-commit",
            Invariant::DurableEpoch => "durable-epoch",
        }
    }
}

/// A node reported in two consecutive responses that it leads a group in an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Leadership {
    /// The node.
    pub node: NodeId,
    /// The group.
    #[serde(default, skip_serializing_if = "GroupId::is_default")]
    pub group: GroupId,
    /// The epoch.
    pub epoch: u64,
}

/// A number in a node's status was lower than in the previous poll.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Decrease {
    /// The node.
    pub node: NodeId,
    /// The group.
    #[serde(default, skip_serializing_if = "GroupId::is_default")]
    pub group: GroupId,
    /// The earlier number.
    pub from: u64,
    /// The later number.
    pub to: u64,
    /// When the earlier poll was sent.
    pub since: Micros,
    /// Whether the node failed to respond to a poll in between, so that it may have restarted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_silent: bool,
}
