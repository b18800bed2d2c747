//! The target keys for reading a node's status.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_record::Invariant;

use super::request::Request;

/// How to ask a node for its status, and where to find each value in the response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct Status {
    /// The request that succeeds when a node is ready; by default `status` if there is one, otherwise
    /// a TCP connection.
    pub ready: Option<Request>,
    /// The request that returns a node's status.
    #[serde(rename = "status")]
    pub request: Option<Request>,
    /// A pointer into a sharded store's status: the replica's group name, as a string or a number.
    /// It must not change with the leader.
    pub group: Option<String>,
    /// A pointer into the status: the list of replicas, if a node can be in several groups. `group` and
    /// the pointers to the leader, the role, the epoch and positions are then relative to each item.
    pub replicas: Option<String>,
    /// The request that returns the group that currently owns `{key}`. It can also be a `command`,
    /// or `driver: owner`.
    pub owner: Option<Request>,
    /// A pointer into the status: the leader's name, number, address or `id`.
    pub leader: Option<String>,
    /// A pointer into the status: the node's role. `leader`, `primary`, `master` and `true` mean the
    /// leader, as whole words and in any case.
    pub role: Option<String>,
    /// The exact values of `role` that mean the leader, if the store has other words for it.
    pub leader_roles: Vec<String>,
    /// A pointer into the status: the node's own ID, if `leader` uses IDs that the store generates.
    pub id: Option<String>,
    /// A pointer into the status: the epoch or term.
    pub epoch: Option<String>,
    /// A pointer into the status: the applied position.
    pub applied: Option<String>,
    /// A pointer into the status: the committed position.
    pub committed: Option<String>,
    /// A pointer into the status: the replication lag, for a store without positions.
    pub lag: Option<String>,
    /// A pointer into the status: the replication delay in seconds, for the report.
    pub seconds_behind: Option<String>,
    /// The invariants that `epoch` and `committed` satisfy; by default all that the status has fields
    /// for, except `durable-epoch`. A store without consensus needs `[]`.
    pub invariants: Option<Vec<Invariant>>,
    /// The request that lists the members; by default `status`.
    pub members: Option<Request>,
    /// A pointer into the response to `members`: the list of voting members. A member is a name, a
    /// number or an address.
    pub voters: Option<String>,
    /// A pointer into the response to `members`: the list of non-voting members.
    pub learners: Option<String>,
}
