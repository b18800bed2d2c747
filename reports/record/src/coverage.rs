//! Fault coverage: which faults took effect, on which roles, and in which cluster states.
//! `measure/fault_coverage.rs` defines how we count it.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::FaultKind;

/// The coverage for one fault kind and form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CoverageRecord {
    /// The kind, such as `partition`.
    pub fault: FaultKind,
    /// The form, such as `isolate`. Empty if the kind has only one form.
    pub form: String,
    /// The number of planned faults.
    pub planned: u64,
    /// The number of faults that took effect.
    pub seen: u64,
    /// The faults that took effect, by role and state, including the empty cells. A fault counts in
    /// every cell that applies to it, so the sum can exceed `seen`.
    pub cells: Vec<CoverageCell>,
}

/// One cell in the coverage matrix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CoverageCell {
    /// A victim's role when the fault was requested.
    pub victim: VictimRole,
    /// The cluster's state when the fault was requested.
    pub cluster: ClusterState,
    /// The number of faults.
    pub count: u64,
}

/// The role of a fault's victim when the fault was injected.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum VictimRole {
    /// It reported itself as the leader.
    Leader,
    /// It was a follower.
    Follower,
    /// It was a candidate in an election.
    Candidate,
    /// It did not respond to the status poll.
    Silent,
    /// It responded, but its status has no role.
    Node,
}

impl VictimRole {
    /// Every role, in the order that reports list them.
    pub const ALL: [VictimRole; 5] = [
        VictimRole::Leader,
        VictimRole::Follower,
        VictimRole::Candidate,
        VictimRole::Silent,
        VictimRole::Node,
    ];
}

impl fmt::Display for VictimRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            VictimRole::Leader => "leader",
            VictimRole::Follower => "follower",
            VictimRole::Candidate => "candidate",
            VictimRole::Silent => "silent",
            VictimRole::Node => "node",
        })
    }
}

/// The cluster's state when a fault was injected.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum ClusterState {
    /// None of the other states.
    Steady,
    /// No node was the leader, or some node was a candidate.
    Electing,
    /// Another fault was active.
    OtherFault,
    /// An earlier fault was healed, and some node had not served its clients since.
    Recovering,
}

impl ClusterState {
    /// Every state, in the order that reports list them.
    pub const ALL: [ClusterState; 4] = [
        ClusterState::Steady,
        ClusterState::Electing,
        ClusterState::OtherFault,
        ClusterState::Recovering,
    ];
}

impl fmt::Display for ClusterState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            ClusterState::Steady => "steady",
            ClusterState::Electing => "electing",
            ClusterState::OtherFault => "other-fault",
            ClusterState::Recovering => "recovering",
        })
    }
}
