//! The target keys for administering a cluster.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::Either;
use splitbrain_config::units::Time;
use splitbrain_record::Restart;

use super::request::Request;
use super::task::Task;

/// What an operator can do to the cluster, and when the cluster needs one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub struct Administration {
    /// The command line for an interactive client, such as `kv-cli --port {client.port}`.
    /// `splitbrain cluster up` prints it.
    pub console: Option<String>,
    /// The command that backs up the store, restores a copy, and prints the copy's data.
    pub backup: Option<String>,
    /// How to rebuild the cluster from a backup, for the `restore` step.
    pub restore: Option<Restore>,
    /// Whether the store guarantees availability while a majority is up and connected. With `leaders:
    /// many` it is true by default, and means that every running node accepts writes.
    pub progress: Option<bool>,
    /// What replaces a lost leader: `automatic`, `operator`, or `none` for a fixed leader. By default
    /// `automatic`, or `operator` with `final-write: false`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failover: Option<FailoverMode>,
    /// `false` for a store that accepts no write after a fault until an operator acts.
    pub final_write: Option<bool>,
    /// The worst failure of all nodes at once that the data survives: `power-failure`, `kill` or
    /// `nothing`. The final audit tests this. By default `power-failure`, or `nothing` if the
    /// target never uses `{data}`.
    pub survives: Option<Restart>,
    /// The request that makes a node the leader, for the `promote` fault.
    pub promote: Option<Request>,
    /// The request that makes the node `{member}` a member.
    pub add: Option<Request>,
    /// The request that gives the learner `{member}` a vote, if the store does not do that by itself.
    pub promote_learner: Option<Request>,
    /// The request that removes the node `{member}` from the cluster.
    pub remove: Option<Request>,
    /// The exit codes that a member may use after we request its removal. Any other exit fails the
    /// `no-crash` gate.
    pub exits_when_removed: Vec<i32>,
    /// Whether a removed member must rejoin without its data. Its data is then deleted, `before` runs again, and it
    /// starts with the `spare` command line.
    pub rejoin_empty: bool,
    /// The operator tasks that the `task` fault can run, by name.
    pub tasks: BTreeMap<String, Task>,
}

impl Administration {
    /// Returns what replaces a lost leader.
    pub fn failover_mode(&self) -> FailoverMode {
        let needs_operator = self.final_write == Some(false);
        let usual = if needs_operator { FailoverMode::Operator } else { FailoverMode::Automatic };
        self.failover.unwrap_or(usual)
    }
}

/// What replaces a lost leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum FailoverMode {
    /// Another node takes over, both after a kill and after a partition.
    Automatic,
    /// An operator promotes another node.
    Operator,
    /// Nothing: the leader is fixed.
    None,
}

/// How to take a backup, and how to build a new cluster from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Restore {
    /// The command that backs up a running node to `{backup}`, which may become a file or a
    /// directory.
    pub save: String,
    /// Replaces the target's `before` when the new cluster is built. Use it to fill `{data}`.
    #[serde(default)]
    pub before: Vec<String>,
    /// Replaces the target's `after` when the new cluster is built. Use it to import a dump.
    #[serde(default, deserialize_with = "super::request::steps")]
    #[schemars(with = "Vec<Either<String, Request>>")]
    pub after: Vec<Request>,
    /// How far a backup may be behind. By default, it must hold every write that was acknowledged
    /// before `save` started.
    pub lag: Option<Time>,
}
