//! What a campaign remembers about a run, even after the run's files are removed.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::Micros;
use splitbrain_record::{
    AssertionCoverage, CrashImage, Effect, FaultRecord, Finding, Rerun, RunId, RunOutcome,
    RunRecord, RunResult, Symptom, Verified,
};
use splitbrain_reports::text::{ExploreStep, StoreSetup, plan_sentence};
use splitbrain_runner::images::FileOperation;

use crate::standard::survey::Outcome;

/// One run in a campaign.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Trial {
    /// The run's identity.
    pub id: RunId,
    /// The run's name.
    pub name: String,
    /// The plan's name, which is also the name of its first run.
    pub plan: String,
    /// The choices that led to the plan, by name.
    pub parts: Vec<String>,
    /// What the run's faults did, in one sentence.
    pub sentence: String,
    /// The kinds of fault that took effect.
    pub faults: BTreeSet<splitbrain_record::FaultKind>,
    /// What the run has verified.
    pub verified: Verified,
    /// The run's workloads, as `--workload` names them.
    pub workloads: BTreeSet<String>,
    /// When the run ended, in seconds since the campaign started.
    pub seconds: f64,
    /// How long the run took, including startup and judging.
    pub took: Micros,
    /// The audit's duration, including the cluster's shutdown; zero if the run ended before its audit.
    pub audit: Micros,
    /// The run's result.
    pub result: RunResult,
    /// The reason for the result.
    pub why: String,
    /// Whether the run did what its plan says: the workload and all faults started, and at least
    /// one fault took effect. In `explore`, the run must also have reached the cluster state that
    /// the plan aims for.
    pub is_complete: bool,
    /// What the run failed to do, if a search found it incomplete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why_incomplete: Option<String>,
    /// Whether the budget or a signal ended the run early.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cut_short: bool,
    /// Whether the run had no result because the machine was overloaded.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_overloaded: bool,
    /// Whether the run missed the main fault, snapshot, stale-read window or failover that its plan
    /// aims for.
    pub missed_state: bool,
    /// Whether the run only showed known bugs, or bugs that the search had already found.
    pub is_familiar: bool,
    /// The run's median operation latency.
    pub latency: Option<Micros>,
    /// What the run measured, if it was a standard test.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standard: Option<Outcome>,
    /// What the run offers for crash images, if it was recorded.
    pub recording: Option<Recording>,
    /// The crash image that the run started from, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut: Option<TestedImage>,
    /// What went wrong, apart from known bugs.
    pub failure: Option<Failure>,
    /// The run's plan as a suite, if we may need to repeat it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suite: Option<String>,
    /// The judge's remarks on the run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remarks: Vec<String>,
    /// Which assertions held, and which are required to.
    #[serde(default, skip_serializing_if = "AssertionCoverage::is_empty")]
    pub assertions: AssertionCoverage,
    /// The known bugs that the run showed, identified by their `issue`.
    pub known: Vec<String>,
    /// If the run passed, the log line patterns that no earlier passing run had.
    pub new_patterns: Vec<LinePattern>,
}

/// What a search learned from a recorded run's file operations.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Recording {
    /// The recording's crash image classes.
    pub classes: BTreeSet<u64>,
    /// The operations that the nodes repeated under load.
    pub operations: BTreeSet<FileOperation>,
    /// How many crash images the recording offers, including duplicates.
    pub images: u64,
    /// What the recording lacks, such as a snapshot transfer.
    pub gaps: Vec<String>,
}

/// The crash image that a run started from.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TestedImage {
    /// The image's description.
    pub image: CrashImage,
    /// A hash of the image's files and acknowledgements, and of the store's settings.
    pub digest: u64,
    /// A hash that similar images share.
    pub class: u64,
    /// Whether this run is the image's turn among all images. A lone start is not, for example.
    pub is_counted: bool,
}

/// A log line's hash, ignoring numbers and paths.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
pub struct LinePattern(pub u64);

/// The facts that we use to group and explain failed runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Failure {
    /// The findings that follow from no other, most severe first.
    pub causes: Vec<FailureCause>,
    /// All anomalies and broken gates, most severe first.
    pub symptoms: Vec<Symptom>,
    /// Whether some acknowledged write was unreadable, because no node responded to its final read.
    pub is_unreadable: bool,
    /// The log lines that no passing run had shown so far.
    pub lines: Vec<LogLine>,
    /// How the store was started.
    pub setup: StoreSetup,
}

/// One of the judge's findings, with the log lines that a bug report quotes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FailureCause {
    /// What went wrong.
    pub finding: Finding,
    /// When a crashed node logged the finding's message.
    pub crashed_at: Option<Micros>,
    /// The log lines around the finding.
    pub log_excerpt: Vec<String>,
}

/// A group of lines in a run's logs that share a pattern.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LogLine {
    /// The pattern that the lines share.
    pub pattern: LinePattern,
    /// The first matching line, prefixed with its node's name.
    pub example: String,
    /// How many lines match.
    pub count: u64,
}

impl Trial {
    /// Creates a trial with no measurements yet.
    pub(crate) fn new(id: RunId, result: RunResult, why: String) -> Trial {
        Trial {
            name: id.to_string(),
            plan: plan_name(&id),
            id,
            verified: Verified::default(),
            was_overloaded: false,
            parts: Vec::new(),
            sentence: String::new(),
            faults: BTreeSet::new(),
            workloads: BTreeSet::new(),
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
            standard: None,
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

    pub(super) fn from_record(record: &RunRecord) -> Trial {
        let faults = &record.faults;
        let has_effect = faults.is_empty() || faults.iter().any(FaultRecord::took_effect);
        let has_skipped = faults.iter().any(|fault| matches!(fault.effect, Effect::Skipped(_)));

        Trial {
            verified: record.verified(),
            was_overloaded: splitbrain_judge::was_overloaded(record),
            sentence: plan_sentence(record),
            faults: faults
                .iter()
                .filter(|fault| fault.took_effect())
                .map(|fault| fault.kind)
                .collect(),
            is_complete: record.load > Micros(0) && has_effect && !has_skipped,
            latency: record.latency.p50,
            remarks: splitbrain_judge::notes(record),
            known: record.known_bugs_seen().into_iter().map(String::from).collect(),
            assertions: splitbrain_judge::assertion_coverage(std::slice::from_ref(record)),
            ..Trial::new(record.id.clone(), record.result, record.why.clone())
        }
    }

    /// Returns the trial's progress line.
    pub(crate) fn to_step(&self) -> ExploreStep<'_> {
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

    /// Returns the reason for the run's result. If the run passed but was incomplete, returns what
    /// it failed to do.
    pub(crate) fn reason(&self) -> &str {
        let incomplete = self.why_incomplete.as_ref().filter(|_| self.result == RunResult::Pass);
        incomplete.unwrap_or(&self.why)
    }

    /// Returns whether the run tells us something: it either failed, or was complete and passed.
    pub(crate) fn is_conclusive(&self) -> bool {
        self.result == RunResult::Fail || (self.result == RunResult::Pass && self.is_complete)
    }

    pub(crate) fn to_outcome(&self) -> RunOutcome {
        let Trial { name, id, result, why, verified, assertions, .. } = self.clone();
        RunOutcome { name, id, result, why, verified, assertions }
    }

    /// Returns whether `record` is this trial's.
    pub(crate) fn has_record(&self, record: &RunRecord) -> bool {
        self.name == record.name && self.id.attempt == record.id.attempt
    }

    /// Returns whether the run failed or showed a known bug.
    pub fn shows_bug(&self) -> bool {
        self.result == RunResult::Fail || !self.known.is_empty()
    }

    /// Returns whether this run repeats an earlier run's plan.
    pub fn is_repetition(&self) -> bool {
        self.name != self.plan || self.id.attempt > 1
    }

    /// Returns whether the run's plan has the part with this name.
    pub fn has_part(&self, name: &str) -> bool {
        self.parts.iter().any(|part| part == name)
    }
}

/// Returns the name of the first run with this run's plan.
pub(super) fn plan_name(id: &RunId) -> String {
    match id.replay {
        Some(Rerun::Again(_)) => id.with_replay(None).to_string(),
        _ => id.to_string(),
    }
}
