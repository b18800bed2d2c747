//! A run's record in `summary.json`: its checks, its measurements and its result.
//!
//! The judge fills this in, and the reports and CI read it. For example, after a lost write,
//! `judgements` has the counterexample, `checks` has the broken `lost-write` check, `result` is
//! `Fail`, and `why` explains it in one sentence.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::Micros;
use splitbrain_history::operation::{Key, NodeId, OpKind, Reason};
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};

use super::{
    AssertionCoverage, Check, CheckEnd, CheckName, CommandStats, Convergence, Draw, Expect,
    FaultClass, FaultRecord, Finding, Incident, Interval, Leaders, LoadedFile, Purpose,
    RequiredEvidence, Resources, RunId, RunRole, RunSetup, Symptom, TargetRecord, UserCheckRecord,
};

/// The results of one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RunRecord {
    /// The run's name, which is derived from `id`.
    pub name: String,
    /// The run's identity.
    pub id: RunId,
    /// The run's purpose within its suite.
    pub purpose: Purpose,
    /// The local time when the run started, in RFC 3339 with milliseconds.
    pub began: String,
    /// The system under test.
    pub target: TargetRecord,
    /// How many leaders the target has.
    #[serde(default, skip_serializing_if = "Leaders::is_one")]
    pub leaders: Leaders,
    /// The workload in words, such as "register, 8 keys".
    pub workload: String,
    /// The number of clients.
    pub clients: u16,
    /// Arrivals per second over all clients; `None` for a closed loop.
    pub rate: Option<u32>,
    /// Whether a user's commands replaced the load. If so, `clients` and `rate` are what a replay
    /// would use.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_hand: bool,
    /// The operation timeout.
    pub timeout: Micros,
    /// The load's planned duration.
    pub duration: Micros,
    /// The faults that the suite lists, without any random choices.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listed_faults: Vec<String>,
    /// What the seed drew for a standard test.
    #[serde(default, skip_serializing_if = "Draw::is_usual")]
    pub draw: Draw,
    /// The load's measured duration.
    pub load: Micros,
    /// When the load started, relative to the run's start.
    pub load_began: Micros,
    /// The suite's `expect`.
    pub expect: Expect,
    /// The suite's `may-break`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub may_break: Vec<Symptom>,
    /// Which faults had to take effect.
    #[serde(default, skip_serializing_if = "RequiredEvidence::is_every_fault")]
    pub evidence: RequiredEvidence,
    /// The consistency level that was checked; `None` is the strongest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<String>,
    /// The checkers' combined verdict.
    pub verdict: Verdict,
    /// The result, which follows from `checks` and `expect` alone.
    pub result: RunResult,
    /// The reason for the result.
    pub why: String,
    /// Each checker's output.
    pub judgements: Vec<Judgement>,
    /// For a failed run, the consistency levels that the history satisfies and violates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub levels: Option<String>,
    /// Facts that the result doesn't show, for example that no other node replaced the leader. Each
    /// is a sentence without a final period.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remarks: Vec<String>,
    /// The remarks on safe stops and panics, which a user must see even after a pass.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quotes: Vec<String>,
    /// Whether a child process exited, and we could not tell whether it crashed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_hidden_exit: bool,
    /// Every check, with its outcome.
    pub checks: Vec<Check>,
    /// What went wrong, including whatever is excused.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Finding>,
    /// The programs, libraries and scripts that the nodes loaded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub loaded: Vec<LoadedFile>,
    /// Each known bug's `issue`, and whether the bug appeared.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub known_bugs: BTreeMap<String, bool>,
    /// The exit status and output from each user check that ran.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub user_checks: Vec<UserCheckRecord>,
    /// The commands in the user's workload.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commands: Vec<CommandStats>,
    /// Details for each assertion or command that did not hold.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub incidents: Vec<Incident>,
    /// The assertions that held, and the assertions that were expected to.
    #[serde(default, skip_serializing_if = "AssertionCoverage::is_empty")]
    pub assertions: AssertionCoverage,
    /// The operations by kind.
    pub operations: Vec<OperationStats>,
    /// The latency over all kinds of operation.
    pub latency: LatencyRecord,
    /// The number of arrivals that timed out waiting for a free client.
    pub shed: u64,
    /// The success percentage for operations sent while no fault was active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ok_outside_faults: Option<u8>,
    /// How long the harness or a node was waiting for a CPU during the load, or during the whole
    /// run if the load never began.
    pub starved: Micros,
    /// Every planned fault.
    pub faults: Vec<FaultRecord>,
    /// The classes of faults that were injected.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub fault_classes: BTreeSet<FaultClass>,
    /// The longest recovery from a fault; `None` if no fault was healed.
    pub recovery: Option<Interval>,
    /// The longest outage from any fault; `None` if no fault started.
    pub unavailability: Option<Interval>,
    /// The time from the last heal until every node had applied all committed entries.
    pub settled_after: Option<Micros>,
    /// How the nodes converged, if the run waited for that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub convergence: Option<Convergence>,
    /// What the nodes used during the load, if the run observed that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,
    /// If this run stands for a test of many crash images, how many were tested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crash_images: Option<crate::ImageCoverage>,
    /// The brute-force check on the reported anomaly.
    pub recheck: Option<Recheck>,
    /// The nodes' regions, if the suite has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub regions: Option<RegionsRecord>,
    /// The live check's findings.
    #[serde(default, skip_serializing_if = "LiveCheckRecord::is_empty")]
    pub live_check: LiveCheckRecord,
    /// The run directory, relative to the suite directory.
    pub directory: String,
    /// The subdirectory with the history and the events, if this is not the run's first workload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subdirectory: Option<String>,
    /// The records for the run's other workloads. None has a worse result than this record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alongside: Vec<RunRecord>,
}

impl RunRecord {
    /// Returns an undecided record with no checks or measurements.
    pub fn new(setup: &RunSetup) -> RunRecord {
        RunRecord {
            name: setup.id.to_string(),
            id: setup.id.clone(),
            purpose: setup.purpose.clone(),
            began: setup.began.clone(),
            target: setup.target.clone(),
            leaders: setup.leaders,
            workload: setup.workload.describe(),
            clients: setup.clients,
            rate: setup.rate,
            by_hand: setup.by_hand,
            timeout: setup.timeout,
            duration: setup.duration,
            listed_faults: setup.listed_faults.clone(),
            draw: setup.draw.clone(),
            load: Micros(0),
            load_began: Micros(0),
            expect: setup.expectation.clone(),
            may_break: setup.may_break.clone(),
            evidence: setup.evidence,
            consistency: None,
            findings: Vec::new(),
            loaded: Vec::new(),
            verdict: Verdict::Unknown,
            result: RunResult::Undecided,
            why: String::new(),
            judgements: Vec::new(),
            levels: None,
            remarks: Vec::new(),
            quotes: Vec::new(),
            has_hidden_exit: false,
            checks: Vec::new(),
            known_bugs: BTreeMap::new(),
            user_checks: Vec::new(),
            commands: Vec::new(),
            incidents: Vec::new(),
            assertions: Default::default(),
            operations: Vec::new(),
            latency: LatencyRecord::default(),
            shed: 0,
            ok_outside_faults: None,
            starved: Micros(0),
            faults: Vec::new(),
            fault_classes: BTreeSet::new(),
            recovery: None,
            unavailability: None,
            settled_after: None,
            convergence: None,
            resources: None,
            crash_images: None,
            recheck: None,
            regions: None,
            live_check: LiveCheckRecord::default(),
            directory: setup.id.to_string(),
            subdirectory: None,
            alongside: Vec::new(),
        }
    }

    /// Returns the name for the run's line in a list of tests. One run stands for many crash images.
    pub fn title(&self) -> String {
        match self.crash_images {
            Some(_) => self.id.with_role(RunRole::Test).to_string(),
            None => self.name.clone(),
        }
    }

    /// Returns the record for each of the run's workloads, starting with this record.
    pub fn workloads(&self) -> impl Iterator<Item = &RunRecord> {
        std::iter::once(self).chain(&self.alongside)
    }

    /// Returns the first check with this name.
    pub fn check(&self, name: &CheckName) -> Option<&Check> {
        self.checks.iter().find(|check| check.name == *name)
    }

    /// Returns whether the run has this check, and it held.
    pub fn has_held(&self, name: &CheckName) -> bool {
        self.check(name).is_some_and(|check| check.outcome.is_held())
    }

    /// Returns whether the run has this check, and its outcome is unknown.
    pub fn lacks(&self, name: &CheckName) -> bool {
        self.check(name).is_some_and(|check| check.outcome.is_unknown())
    }

    /// Returns the checks that are gates.
    pub fn gates(&self) -> impl Iterator<Item = &Check> {
        self.checks.iter().filter(|check| check.name.is_gate())
    }

    /// Returns the checks that are evidence requirements.
    pub fn evidence(&self) -> impl Iterator<Item = &Check> {
        self.checks.iter().filter(|check| check.name.is_evidence())
    }

    /// Returns the `issue` of each known bug that appeared in any workload.
    pub fn known_bugs_seen(&self) -> BTreeSet<&str> {
        let all = self.workloads().flat_map(|workload| &workload.known_bugs);
        all.filter(|(_, appeared)| **appeared).map(|(issue, _)| issue.as_str()).collect()
    }

    /// Returns the findings that fail this workload.
    pub fn failures(&self) -> impl Iterator<Item = &Finding> {
        self.findings.iter().filter(|finding| finding.excuse.is_none())
    }

    /// Returns whether this symptom fails this workload.
    pub fn fails_for(&self, symptom: &Symptom) -> bool {
        self.failures().any(|finding| finding.symptom == *symptom)
    }

    /// Returns the anomaly kind that a report should lead with, preferring one that fails the run over
    /// the expected kind. Returns `None` if no anomaly is expected or excused.
    pub fn main_kind(&self) -> Option<AnomalyKind> {
        let is_excused_anomaly =
            |finding: &Finding| finding.excuse.is_some() && finding.symptom.anomaly().is_some();
        if self.expect == Expect::Pass && !self.findings.iter().any(is_excused_anomaly) {
            return None;
        }

        let failing = self.failures().filter_map(|finding| finding.symptom.anomaly());
        failing.min().or(self.expect.anomaly())
    }

    /// Returns the first failed assertion or command, preferring one that the run does not expect.
    pub fn main_incident(&self) -> Option<&Incident> {
        let failures = self.incidents.iter().filter_map(|incident| {
            let check = self.check(&incident.check).filter(|check| check.outcome.is_broken())?;
            Some((incident, check.is_accepted()))
        });
        failures.min_by_key(|(_, is_expected)| *is_expected).map(|(incident, _)| incident)
    }

    /// Returns the user checks that did not hold.
    pub fn missed_user_checks(&self) -> impl Iterator<Item = &UserCheckRecord> {
        self.user_checks.iter().filter(|check| check.end != CheckEnd::Exited(0))
    }
}

/// A run's result, ordered by severity.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum RunResult {
    /// The run met its expectation, with enough evidence.
    Pass,
    /// No failure is proven, but there is not enough evidence.
    Undecided,
    /// A problem with the machine or the setup prevented the test.
    Environment,
    /// The harness contradicted itself.
    HarnessBug,
    /// The run provably failed to meet its expectation.
    Fail,
}

impl fmt::Display for RunResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            RunResult::Pass => "pass",
            RunResult::Undecided => "undecided",
            RunResult::Environment => "environment",
            RunResult::HarnessBug => "harness-bug",
            RunResult::Fail => "fail",
        })
    }
}

/// Latency for successful operations, measured from their intended start. See `measure/latency.rs`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LatencyRecord {
    /// The median.
    pub p50: Option<Micros>,
    /// The 99th percentile.
    pub p99: Option<Micros>,
    /// The maximum.
    pub max: Option<Micros>,
}

/// Counts and latencies for one kind of operation, excluding the final reads.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OperationStats {
    /// The kind.
    pub kind: OpKind,
    /// How many operations succeeded.
    pub ok: u64,
    /// How many operations definitely had no effect.
    pub fail: u64,
    /// How many operations have an unknown outcome.
    pub info: u64,
    /// The median latency, as in [`LatencyRecord`].
    pub p50: Option<Micros>,
    /// The 99th percentile latency.
    pub p99: Option<Micros>,
    /// The maximum latency.
    pub max: Option<Micros>,
    /// The number of `fail` and `info` outcomes by reason.
    pub reasons: BTreeMap<Reason, u64>,
    /// How each reason was classified, and what became of its writes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<ErrorStats>,
}

/// The operations that ended with one error.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ErrorStats {
    /// The error, without its numbers.
    pub reason: Reason,
    /// Whether it counted as failed, and not as unknown.
    pub is_definite: bool,
    /// How many operations got it.
    pub count: u64,
    /// How many of those wrote a value that no other operation wrote.
    pub writes: u64,
    /// How many of those values a read returned.
    pub appeared: u64,
}

/// The regions in a run.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RegionsRecord {
    /// The nodes in each region.
    pub nodes: BTreeMap<String, Vec<NodeId>>,
    /// The distance between each pair of regions.
    pub distances: Vec<DistanceRecord>,
    /// The region that all clients are in, or `None` if each client is in its node's region.
    pub clients: Option<String>,
}

/// The round-trip time between two regions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DistanceRecord {
    /// The two regions.
    pub between: (String, String),
    /// The round-trip time that the suite sets.
    pub planned: Micros,
    /// The mean round-trip time that the proxies measured; `None` unless traffic flowed both ways.
    pub measured: Option<Micros>,
}

/// The live check's findings. These are only an early warning; the verdict is decided at the end.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LiveCheckRecord {
    /// The first violation.
    pub violation: Option<EarlyViolation>,
    /// Why the live check ended prematurely.
    pub failure: Option<String>,
    /// The early stop that the live check caused.
    pub stopped: Option<StopRecord>,
}

impl LiveCheckRecord {
    fn is_empty(&self) -> bool {
        *self == LiveCheckRecord::default()
    }
}

/// A violation that the live check found in the history so far.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EarlyViolation {
    /// The anomaly kind. The full history may classify it differently.
    pub kind: AnomalyKind,
    /// The affected key.
    pub key: Key,
    /// When the response that proved the violation arrived.
    pub at: Micros,
    /// A short explanation.
    pub what: String,
}

/// Records that a run was stopped early because of a violation.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StopRecord {
    /// When the nodes were paused.
    pub at: Micros,
    /// The anomaly that caused the stop.
    pub kind: AnomalyKind,
    /// The nodes whose data was copied at that time.
    pub frozen: Vec<NodeId>,
    /// The cluster's name, which a store may need to open the copies.
    pub cluster: String,
    /// Why the other nodes' data was not copied.
    pub not_frozen: Option<String>,
}

/// The result of brute-force checking an anomaly's minimal history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Recheck {
    /// The minimal history's file in the run directory, if it was written.
    pub file: Option<String>,
    /// The outcome.
    pub opinion: Opinion,
    /// An explanation, such as "no order of these 4 operations is possible, 24 tried".
    pub how: String,
}

/// The brute-force checker's opinion on an anomaly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Opinion {
    /// The second checker also finds the history impossible.
    Confirmed,
    /// The second checker finds a legal order. One of the two checkers is wrong, which is a bug in
    /// Splitbrain.
    Contradicted,
    /// The history is too large for the second checker, or is a kind that it can't check.
    NotGiven,
}
