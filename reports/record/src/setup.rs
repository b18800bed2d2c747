//! A run's setup: everything that the judge needs from the plan and the target description.
//!
//! We record it as the first event, so that judging a run needs neither a YAML parser nor the
//! target file, which may have changed since.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_workloads::WorkloadSpec;

use super::{CheckName, Day, Draw, FaultKind, Gate, Invariant, KnownBug, RunId, Symptom};

/// A run's setup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RunSetup {
    /// The run's identity.
    pub id: RunId,
    /// The run's purpose within its suite.
    pub purpose: Purpose,
    /// The local time when the run started, in RFC 3339 with milliseconds.
    pub began: String,
    /// The date, in UTC, that we compare known bugs' deadlines against.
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
    /// How many leaders the target has.
    #[serde(default, skip_serializing_if = "Leaders::is_one")]
    pub leaders: Leaders,
    /// Whether the target lists log lines that mean a crash.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_crash_strings: bool,
    /// Whether each node can be asked for its own copy of the data.
    pub reads_locally: bool,
    /// Whether the target guarantees to serve while a majority is up and connected.
    pub guarantees_progress: bool,
    /// Whether the test requires progress, even if the target doesn't guarantee it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expects_progress: bool,
    /// The invariants that the target's status must satisfy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub invariants: Vec<Invariant>,
    /// The workload.
    pub workload: WorkloadSpec,
    /// The subdirectories that hold each additional workload's history and events.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alongside: Vec<String>,
    /// Whether this is such an additional workload.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_alongside: bool,
    /// The number of clients.
    pub clients: u16,
    /// Arrivals per second over all clients; `None` for a closed loop.
    pub rate: Option<u32>,
    /// Whether a user's commands replaced the load. If so, `clients` and `rate` are what a replay
    /// would use.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_hand: bool,
    /// The crash image that the run starts from. If set, the load is the recorded run's load up to
    /// the crash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<crate::CrashImage>,
    /// Whether crash images are cut from this run. They are its evidence.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_recorded: bool,
    /// The load's planned duration.
    pub duration: Micros,
    /// The faults that the suite lists, such as `kill for 2s`, without any random choices.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listed_faults: Vec<String>,
    /// What the seed drew for a standard test.
    #[serde(default, skip_serializing_if = "Draw::is_usual")]
    pub draw: Draw,
    /// The operation timeout.
    pub timeout: Micros,
    /// How long the healed cluster has to settle.
    pub settle_bound: Micros,
    /// How long the healed nodes have to converge, if the run waits for that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub convergence_timeout: Option<Micros>,
    /// How the audit restarts all nodes at its end.
    pub restart: Restart,
    /// Whether the store refuses writes after a fault until an operator steps in.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_operator: bool,
    /// The number of planned faults. A complete run has a `fault-ended` event for each.
    pub faults: usize,
    /// Which faults must take effect.
    #[serde(default, skip_serializing_if = "RequiredEvidence::is_every_fault")]
    pub evidence: RequiredEvidence,
    /// Whether a backup is planned.
    pub has_backup: bool,
    /// The expected verdict.
    pub expectation: Expect,
    /// Extra symptoms that the suite allows a canary to show, beyond its anomaly's usual
    /// consequences.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub may_break: Vec<Symptom>,
    /// The gates that the suite lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gates: Vec<Gate>,
    /// The longest that a connected majority may keep a write waiting, if the suite sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub liveness: Option<Micros>,
    /// The user checks' names. A complete run has a `check` event for each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<String>,
    /// The assertions, by message, that must hold in at least one run in the suite.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub required_assertions: BTreeSet<String>,
    /// The bugs that the user tolerates.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known: Vec<KnownBug>,
    /// The target's `bugs`, which we only recognize.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bugs: Vec<KnownBug>,
}

impl RunSetup {
    /// Returns whether clients keep sending the workload after the last heal, so that their success rate shows
    /// whether each node serves.
    pub fn has_load_after_heal(&self) -> bool {
        !self.by_hand && self.image.is_none()
    }
}

/// Which of a test's faults must take effect for it to pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RequiredEvidence {
    /// Every fault. One that is `optional` may be skipped.
    #[default]
    EveryFault,
    /// At least one fault.
    AnyFault,
    /// At least one fault of this kind.
    Any(FaultKind),
}

impl RequiredEvidence {
    /// Returns whether no fault may miss.
    pub fn is_every_fault(&self) -> bool {
        *self == RequiredEvidence::EveryFault
    }

    /// Returns the kind of fault that must be among those that take effect.
    pub fn kind(self) -> Option<FaultKind> {
        if let RequiredEvidence::Any(kind) = self { Some(kind) } else { None }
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
    /// Returns whether one node orders all writes, which makes roles and log positions meaningful.
    pub fn is_one(&self) -> bool {
        *self == Leaders::One
    }

    /// Returns the value for the `leaders` key in a target file.
    pub fn name(self) -> &'static str {
        match self {
            Leaders::One => "one",
            Leaders::Many => "many",
            Leaders::None => "none",
        }
    }
}

/// A run's purpose within its suite.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Purpose {
    /// An ordinary test, which must pass.
    Test,
    /// A run that must show a given anomaly.
    Canary,
    /// A canary's plan, seed and workload, with the safeguard enabled. It must pass.
    Control {
        /// The canary's name.
        of: String,
    },
    /// A canary's target without faults. It must pass.
    FaultFree {
        /// The canary's name.
        of: String,
        /// The other canaries that share this run.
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

    /// Returns the expected anomaly or check.
    pub fn symptom(&self) -> Option<Symptom> {
        self.anomaly().map(Symptom::Anomaly).or(self.check().map(Symptom::Check))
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
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TargetRecord {
    /// The target's name, such as `store` or `etcd`.
    pub name: String,
    /// The number of nodes.
    pub nodes: u16,
    /// The target's settings, such as `profile: raft`.
    pub settings: BTreeMap<String, String>,
    /// The settings that have their default value.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub defaults: BTreeSet<String>,
    /// The sidecar and service names, such as `sentinel-1`. Their IDs come after the nodes' IDs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sidecars: BTreeMap<NodeId, String>,
    /// The version that the store reported.
    pub version: String,
    /// The store binary's SHA-256, in hexadecimal.
    pub binary: String,
    /// A hash of the settings, and of how the target starts and calls the store. It leaves out the
    /// programs' paths, and whatever only matters to the judge.
    pub fingerprint: Option<String>,
    /// The other files that the target's commands name, such as an interpreted store's script.
    #[serde(default, skip_serializing_if = "FileHashes::is_empty")]
    pub inputs: FileHashes,
    /// What carried the traffic between nodes, or `None` if it didn't go through the harness.
    pub network: Option<super::NetworkPath>,
}

impl TargetRecord {
    /// The usual node count, which reports don't bother to mention.
    pub const USUAL_NODES: u16 = 3;

    /// Returns the settings that differ from their defaults.
    pub fn changed(&self) -> impl Iterator<Item = (&String, &String)> {
        self.settings.iter().filter(|(name, _)| !self.defaults.contains(*name))
    }

    /// Returns the node count, unless it is the usual count.
    pub fn unusual_nodes(&self) -> Option<u16> {
        Some(self.nodes).filter(|nodes| *nodes != Self::USUAL_NODES)
    }
}

/// Returns `n1` for a node, and a name such as `sentinel-1` or `db` for one of `sidecars`.
pub fn process_name(sidecars: &BTreeMap<NodeId, String>, node: NodeId) -> String {
    sidecars.get(&node).cloned().unwrap_or_else(|| node.to_string())
}

/// Files by name, each with its SHA-256 in hexadecimal. Files in different directories may have the
/// same name.
pub type FileHashes = BTreeSet<(String, String)>;
