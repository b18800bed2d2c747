//! The setup of a run: the parts of its plan and of its target's description that the judge needs.
//!
//! It is recorded as the first event, so judging a run needs neither a YAML parser nor the
//! description of the store, which may have changed since.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_workloads::WorkloadSpec;

use super::{CheckName, Day, Gate, Invariant, KnownBug, Requirement, Symptom};

/// The setup of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RunSetup {
    /// The name of the run, unique in its suite.
    pub name: String,
    /// The purpose of the run in its suite.
    pub purpose: Purpose,
    /// The local time at which the run began, in RFC 3339 with milliseconds.
    pub began: String,
    /// The date, in UTC, with which the deadlines of known bugs are compared.
    pub day: Day,
    /// The system under test.
    pub target: TargetRecord,
    /// The number of nodes that a membership change can add.
    pub spares: u16,
    /// Whether another program started the nodes, so that the harness cannot see them exit.
    pub is_external: bool,
    /// Whether a load balancer chooses the clients' nodes, so that some nodes may get no requests.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_balancer: bool,
    /// The number of leaders that the target has.
    #[serde(default, skip_serializing_if = "Leaders::is_one")]
    pub leaders: Leaders,
    /// Whether each node can be asked for its own copy of the data.
    pub reads_locally: bool,
    /// Whether the target guarantees to serve while a majority is up and connected.
    pub guarantees_progress: bool,
    /// The invariants that the status of the target must satisfy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub invariants: Vec<Invariant>,
    /// The workload.
    pub workload: WorkloadSpec,
    /// The subdirectories with the history and the events of each further workload of the run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alongside: Vec<String>,
    /// The number of clients.
    pub clients: u16,
    /// Arrivals per second over all clients; `None` for a closed loop.
    pub rate: Option<u32>,
    /// Whether a user's commands took the place of the load. `clients` and `rate` are then those of a replay.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_hand: bool,
    /// The crash image from which the run starts. Its load is then that of the recorded run, up to the crash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<crate::CrashImage>,
    /// The planned length of the load.
    #[serde(default)]
    pub duration: Micros,
    /// The faults that the suite lists, such as `kill for 2s`, without any random choices.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listed_faults: Vec<String>,
    /// The timeout of an operation.
    pub timeout: Micros,
    /// The time that the healed cluster has to settle.
    pub settle_bound: Micros,
    /// The time that the healed nodes have to converge, if the run waits for that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub convergence_timeout: Option<Micros>,
    /// The restart of all nodes with which the audit ends.
    #[serde(default)]
    pub restart: Restart,
    /// Whether the store accepts no write after a fault until an operator acts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_operator: bool,
    /// The number of planned faults. A complete run has a `fault-ended` event for each.
    #[serde(default)]
    pub faults: usize,
    /// Whether one fault with a proven effect is enough, as in a search's plans.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional_faults: bool,
    /// Whether a backup is planned.
    pub has_backup: bool,
    /// The expected verdict.
    pub expectation: Expect,
    /// The symptoms that the suite allows a canary beyond the usual consequences of its anomaly.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub may_break: Vec<Symptom>,
    /// The gates that the suite lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gates: Vec<Gate>,
    /// The longest that a connected majority may keep a write waiting, if the suite sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub liveness: Option<Micros>,
    /// The names of the user's checks. A complete run has a `check` event for each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<String>,
    /// The required fault coverage.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub require: Vec<Requirement>,
    /// The messages of the assertions that must hold in some run of the suite.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub required_assertions: BTreeSet<String>,
    /// The known bugs of the target.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known: Vec<KnownBug>,
}

impl RunSetup {
    /// Returns whether clients keep sending the workload after the last heal, so that their success rate shows
    /// whether each node serves.
    pub fn has_load_after_heal(&self) -> bool {
        !self.by_hand && self.image.is_none()
    }
}

/// What happens to all nodes before they are restarted, from least to most severe.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Restart {
    /// There is no restart.
    #[default]
    Nothing,
    /// SIGKILL, which loses data that is only in process memory.
    Kill,
    /// A power failure, which also loses unsynced data.
    PowerFailure,
}

/// The replication model of a store, by its number of leaders.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Leaders {
    /// Single-leader replication: one node orders all writes.
    #[default]
    One,
    /// Multi-leader replication: every node accepts writes on its own, and replicates them later.
    Many,
    /// Leaderless replication: any node sends a request to several replicas.
    None,
}

impl Leaders {
    /// Returns whether one node orders all writes, so that roles and log positions have a meaning.
    pub fn is_one(&self) -> bool {
        *self == Leaders::One
    }

    /// Returns the value of the key `leaders` in a description.
    pub fn name(self) -> &'static str {
        match self {
            Leaders::One => "one",
            Leaders::Many => "many",
            Leaders::None => "none",
        }
    }
}

/// The purpose of a run in its suite.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Purpose {
    /// An ordinary test, which must pass.
    Test,
    /// A run that must show a given anomaly.
    Canary,
    /// A canary's plan, seed and workload with the protection enabled. It must pass.
    Control {
        /// The name of the canary.
        of: String,
    },
    /// A canary's target without faults. It must pass.
    FaultFree {
        /// The name of the canary.
        of: String,
        /// The names of the other canaries that it serves.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        shared_with: Vec<String>,
    },
}

/// The expected verdict of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Expect {
    /// Every checker passes.
    Pass,
    /// A fault causes this anomaly.
    Fail(AnomalyKind),
    /// This anomaly occurs even without a fault.
    FailWithoutFaults(AnomalyKind),
    /// This check fails: one of `checks`, `assert:MESSAGE` or `command:NAME`.
    FailCheck(String),
}

impl Expect {
    /// Returns the check that is expected to fail.
    pub fn check(&self) -> Option<CheckName> {
        let Expect::FailCheck(name) = self else { return None };
        Some(CheckName::user_defined(name).unwrap_or_else(|| CheckName::User(name.clone())))
    }

    /// Returns the expected anomaly.
    pub fn anomaly(&self) -> Option<AnomalyKind> {
        match self {
            Expect::Pass | Expect::FailCheck(_) => None,
            Expect::Fail(kind) | Expect::FailWithoutFaults(kind) => Some(*kind),
        }
    }
}

/// The system under test.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TargetRecord {
    /// Its name, such as `store` or `etcd`.
    pub name: String,
    /// The number of nodes.
    pub nodes: u16,
    /// Its settings, such as `profile: raft`.
    pub settings: BTreeMap<String, String>,
    /// The names of the settings that have their default value.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub defaults: BTreeSet<String>,
    /// The names of its sidecars and services, such as `sentinel-1`. They are numbered after the nodes.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sidecars: BTreeMap<NodeId, String>,
    /// The version that it reported.
    pub version: String,
    /// The SHA-256 of its program, in hexadecimal.
    pub binary: String,
    /// The SHA-256 of the other files that its commands name, such as the script of an interpreted store.
    pub inputs: Option<String>,
    /// The machines that got its nodes in turn; none if they ran beside the harness.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<String>,
    /// The path of the traffic between its nodes; `None` if that did not pass the harness.
    pub network: Option<super::NetworkPath>,
}

impl TargetRecord {
    /// The number of nodes that reports do not mention.
    pub const USUAL_NODES: u16 = 3;

    /// Returns the settings that differ from their defaults.
    pub fn changed(&self) -> impl Iterator<Item = (&String, &String)> {
        self.settings.iter().filter(|(name, _)| !self.defaults.contains(*name))
    }

    /// Returns the number of nodes, unless it is the usual one.
    pub fn unusual_nodes(&self) -> Option<u16> {
        Some(self.nodes).filter(|nodes| *nodes != Self::USUAL_NODES)
    }
}

/// Returns `n1` for a node, and `sentinel-1 (n4)` for one of `sidecars`.
pub fn process_name(sidecars: &BTreeMap<NodeId, String>, node: NodeId) -> String {
    match sidecars.get(&node) {
        Some(name) => format!("{name} ({node})"),
        None => node.to_string(),
    }
}
