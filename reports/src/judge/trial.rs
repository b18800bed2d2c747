//! Decides the result of a trial, which is a run of a search.
//!
//! A search makes its plans itself, so it asks less of their faults than a suite does, and it goes on
//! after failures that are already explained. It gives the facts, and [`decide`] gives the result.

use splitbrain_workloads::verdict::Verdict;

use super::result::{self, Decision, Findings};
use super::{FAULTS_TOOK_EFFECT, WAITS_MET};
use crate::record::RunResult::{Fail, Pass, Undecided};
use crate::record::{FaultRecord, GateOutcome, GateRecord, RunRecord};

/// The evidence that a correct store may lack because of the faults that were drawn.
const ABOUT_FAULTS: [&str; 4] =
    [FAULTS_TOOK_EFFECT, "traffic-into-faults", "served-around-faults", WAITS_MET];

/// What a trial has to do in order to pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// At least one fault must take effect. A search chooses faults at random, so others may have none.
    AnyFault,
    /// A node must crash at the planned file operation. A run that only records operations has none.
    CrashPoint {
        /// What happened instead; `None` if the crash came as planned, or none was planned.
        missed: Option<String>,
    },
}

/// The reason why the failure of a trial is no new finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Explanation {
    /// Only nodes with damaged files have stopped. The text describes the worst symptom.
    RefusedDamage(String),
    /// The bugs with these issues explain all symptoms.
    KnownBugs(Vec<String>),
}

/// Returns the result of a trial, a run that a search has planned. `record` has the result by the rules for
/// suites, which is adjusted here: `requirement` says what the search asks of the faults, and `explanation`
/// why a failure is no new finding.
pub fn decide(
    record: &RunRecord,
    requirement: &Requirement,
    explanation: Option<&Explanation>,
) -> Decision {
    let decision = match explanation {
        // To stop is a correct reaction to damaged files, so it is no failure. Nor does it show a pass.
        Some(Explanation::RefusedDamage(what)) => {
            let why = format!("a node stopped on its damaged or missing data, as it may: {what}");
            Decision::new(Undecided, why)
        }
        Some(Explanation::KnownBugs(issues)) => {
            // Known bugs do not fail a trial, but it must still have tested enough (`is_decided`), unless
            // a node never came back from a planned crash (`is_outage`): no repetition would test more.
            let has_tested_enough =
                record.workloads().all(is_decided) || is_outage(record, requirement);
            let is_disturbed = record.workloads().any(|workload| workload.failed_with_disturbance);
            let passes = has_tested_enough && !is_disturbed;

            let why = format!("only known bugs: {}", issues.join(", "));
            Decision::new(if passes { Pass } else { Undecided }, why)
        }
        // Random faults need not all take effect.
        None if *requirement == Requirement::AnyFault && passes_apart_from_faults(record) => {
            Decision::new(Pass, record.why.clone())
        }
        None => Decision::new(record.result, record.why.clone()),
    };

    // If a node was to crash at a certain file operation and did not, the trial never passes. `missed` says
    // what happened instead.
    let Requirement::CrashPoint { missed: Some(missed) } = requirement else { return decision };
    match decision.result {
        Pass | Undecided => Decision::new(Undecided, missed.clone()),
        Fail => Decision::new(Fail, format!("{}; but {missed}", decision.why)),
        _ => decision,
    }
}

/// Returns whether a workload has the verdicts, the measurements and the evidence to pass, if its symptoms
/// are known bugs.
fn is_decided(record: &RunRecord) -> bool {
    let is_open = |gate: &GateRecord| gate.outcome == GateOutcome::NotMeasured && gate.is_missed();
    matches!(record.result, Pass | Fail)
        && record.judgements.iter().all(|judgement| judgement.verdict != Verdict::Unknown)
        && !record.gates.iter().any(is_open)
        && !record.evidence.iter().any(|evidence| evidence.is_missed())
}

/// Returns whether a node did not come back after its crash point. If a known bug causes that, no
/// repetition could give the missing evidence.
fn is_outage(record: &RunRecord, requirement: &Requirement) -> bool {
    matches!(requirement, Requirement::CrashPoint { .. })
        && record.result == Fail
        && record.faults.iter().any(|fault| fault.failure.is_some())
}

/// Returns whether a run is undecided, although each workload has passed or [`lacks_only_faults`].
fn passes_apart_from_faults(record: &RunRecord) -> bool {
    let is_enough = |workload: &RunRecord| workload.result == Pass || workload.lacks_only_faults;
    record.result == Undecided && record.workloads().all(is_enough)
}

/// Returns whether an undecided run would pass if it were enough that one of its faults took effect.
///
/// The run is decided again without that evidence, so every other reason for doubt still counts.
pub(super) fn lacks_only_faults(findings: &Findings<'_>) -> bool {
    let mut evidence = findings.evidence.to_vec();
    evidence.retain(|check| !ABOUT_FAULTS.contains(&check.record.name.as_str()));

    findings.verdict == Verdict::Pass
        && findings.run.faults.iter().any(FaultRecord::took_effect)
        && result::decide(&Findings { evidence: &evidence, ..*findings }).result == Pass
}
