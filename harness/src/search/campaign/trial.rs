//! What a campaign remembers of a run, also after its files are removed.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use splitbrain_config::units::Time;
use splitbrain_history::Micros;
use splitbrain_record::{
    AssertionCoverage, Effect, FaultClass, FaultRecord, RunOutcome, RunRecord, RunResult, Symptom,
};
use splitbrain_reports::text::{ExploreStep, StoreSetup, plan_sentence};
use splitbrain_runner::run::images::{Cut, FileOperation};

/// One run of a campaign.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The name of its directory.
    pub name: String,
    /// The name of its plan, which is that of the plan's first run.
    pub plan: String,
    /// The names of the choices that led to the plan.
    pub parts: Vec<String>,
    /// What its faults did, in one sentence.
    #[serde(default)]
    pub sentence: String,
    /// The kinds of fault that took effect.
    #[serde(default)]
    pub faults: BTreeSet<splitbrain_record::FaultKind>,
    /// In a sweep over stall points: those that no thread reached. They are not among `parts`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missed: Vec<String>,
    /// The time from the start of the campaign to the end of the run.
    pub seconds: f64,
    /// The duration of the run, with its start and its judgement.
    pub took: Micros,
    /// The audit's duration, including the cluster's shutdown; zero if the run ended before its audit.
    pub audit: Micros,
    /// Its result.
    pub result: RunResult,
    /// The reason for the result.
    pub why: String,
    /// Whether it did what its plan says: the load and all faults began, and at least one took effect.
    /// In `explore`, it must also have reached its state.
    pub is_complete: bool,
    /// What it did not do, if a search has found it incomplete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why_incomplete: Option<String>,
    /// Whether the budget or a signal ended it early.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cut_short: bool,
    /// Whether it missed the harm, snapshot, stale-read window or failover that its plan aims at.
    pub missed_state: bool,
    /// Whether it showed only bugs that were known or had already been found.
    pub is_familiar: bool,
    /// The median latency of its operations.
    pub latency: Option<Micros>,
    /// The time until another node took over, if the plan measures that.
    pub failover: Option<Time>,
    /// What it offers for crash images, if it was recorded.
    pub recording: Option<Recording>,
    /// The crash image from which it has started, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut: Option<Cut>,
    /// What went wrong, apart from known bugs.
    pub failure: Option<Failure>,
    /// Its plan as a suite, if that may have to be repeated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suite: Option<String>,
    /// The judge's remarks on it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remarks: Vec<String>,
    /// The assertions that held, and those that should.
    #[serde(default, skip_serializing_if = "AssertionCoverage::is_empty")]
    pub assertions: AssertionCoverage,
    /// The known bugs that it showed, by their `issue`.
    pub known: Vec<String>,
    /// If it passed: the patterns of the log lines that no passing run had before.
    pub new_patterns: Vec<LinePattern>,
}

/// What a search has learned from the file operations of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Recording {
    /// The classes of its crash images.
    pub classes: BTreeSet<u64>,
    /// The operations that the nodes repeated under load.
    pub operations: BTreeSet<FileOperation>,
    /// Why there are no classes, if the workload is the reason.
    pub why_empty: Option<String>,
}

/// A hash of a log line without its numbers and paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LinePattern(pub u64);

/// The facts by which failed runs are grouped and explained.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Failure {
    /// The anomalies and broken gates, the most severe first. There is at least one.
    pub symptoms: Vec<Observation>,
    /// The classes of the run's faults.
    pub fault_classes: BTreeSet<FaultClass>,
    /// Whether no node answered the final read of some acknowledged write.
    pub is_unreadable: bool,
    /// The log lines that no passing run had until then.
    pub lines: Vec<LogLine>,
    /// How the store was started.
    pub setup: StoreSetup,
}

/// A symptom of a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Observation {
    /// The anomaly or the broken gate.
    pub symptom: Symptom,
    /// A sentence that describes it.
    pub what: String,
    /// For a crash: the line with which the node ended. A run has one observation for each such line.
    pub fatal_line: Option<String>,
    /// When it logged that line.
    pub crashed_at: Option<Micros>,
    /// The log lines around it, if a finding can show it.
    pub log_excerpt: Vec<String>,
}

impl Observation {
    pub(in crate::search) fn new(symptom: Symptom, what: String) -> Observation {
        Observation { symptom, what, fatal_line: None, crashed_at: None, log_excerpt: Vec::new() }
    }
}

/// The lines of a run's logs that have one pattern.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LogLine {
    /// What they have in common.
    pub pattern: LinePattern,
    /// The first of them, after the name of its node.
    pub example: String,
    /// Their number.
    pub count: u64,
}

impl Trial {
    /// Returns the first trial of a plan, without any measurement.
    pub(in crate::search) fn new(plan: String, result: RunResult, why: String) -> Trial {
        Trial {
            name: plan.clone(),
            plan,
            parts: Vec::new(),
            sentence: String::new(),
            faults: BTreeSet::new(),
            missed: Vec::new(),
            seconds: 0.0,
            took: Micros(0),
            audit: Micros(0),
            result,
            why,
            is_complete: true,
            why_incomplete: None,
            is_cut_short: false,
            missed_state: false,
            is_familiar: false,
            latency: None,
            failover: None,
            recording: None,
            cut: None,
            failure: None,
            suite: None,
            remarks: Vec::new(),
            assertions: AssertionCoverage::default(),
            known: Vec::new(),
            new_patterns: Vec::new(),
        }
    }

    pub(super) fn from_record(record: &RunRecord, plan: String) -> Trial {
        let faults = &record.faults;
        let has_effect = faults.is_empty() || faults.iter().any(FaultRecord::took_effect);
        let has_skipped = faults.iter().any(|fault| matches!(fault.effect, Effect::Skipped(_)));

        Trial {
            name: record.name.clone(),
            sentence: plan_sentence(record),
            faults: faults
                .iter()
                .filter(|fault| fault.took_effect())
                .map(|fault| fault.kind)
                .collect(),
            is_complete: record.load > Micros(0) && has_effect && !has_skipped,
            latency: record.latency.p50,
            remarks: record.remarks.clone(),
            known: record.known_bugs_seen().into_iter().map(String::from).collect(),
            assertions: splitbrain_judge::assertion_coverage(std::slice::from_ref(record)),
            ..Trial::new(plan, record.result, record.why.clone())
        }
    }

    /// Returns its line of progress.
    pub(in crate::search) fn to_step(&self) -> ExploreStep<'_> {
        ExploreStep {
            name: &self.name,
            plan: &self.sentence,
            result: self.result,
            is_known: self.result == RunResult::Pass && !self.known.is_empty(),
            is_complete: self.is_complete,
            why: self.reason(),
            seconds: self.seconds,
        }
    }

    /// Returns the reason for its result or, if it passed without being complete, what it did not do.
    pub(in crate::search) fn reason(&self) -> &str {
        let incomplete = self.why_incomplete.as_ref().filter(|_| self.result == RunResult::Pass);
        incomplete.unwrap_or(&self.why)
    }

    /// Returns whether it was complete, and passed or failed.
    pub(in crate::search) fn is_conclusive(&self) -> bool {
        self.result == RunResult::Fail || (self.result == RunResult::Pass && self.is_complete)
    }

    pub(super) fn to_outcome(&self) -> RunOutcome {
        let Trial { name, result, why, assertions, .. } = self.clone();
        RunOutcome { name, result, why, assertions }
    }

    /// Returns whether it failed, or showed a known bug.
    pub fn shows_bug(&self) -> bool {
        self.result == RunResult::Fail || !self.known.is_empty()
    }

    /// Returns whether it repeats an earlier run of its plan.
    pub fn is_repetition(&self) -> bool {
        self.name != self.plan
    }

    /// Returns whether its plan has the part with this name.
    pub fn has_part(&self, name: &str) -> bool {
        self.parts.iter().any(|part| part == name)
    }
}
