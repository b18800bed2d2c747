//! Judges the goal of `replay --prove`: whether a fix works.
//!
//! A replay is *clean* only if it has verified what the original run got wrong. For example, if the original
//! lost a write after a power failure, the replay's power failure must take effect, and its check for lost
//! writes must hold. `evidence` says how many clean replays it takes.

mod evidence;

use std::collections::BTreeSet;

use splitbrain_record::{
    Baseline, Excuse, FaultId, FaultRecord, Finding, ProofGoal, Rerun, RunRecord, RunResult,
};

pub use self::evidence::Evidence;
use crate::findings::has_same_cause;
use crate::measure::rate;

/// Whether a fix works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The new build's clean runs are significant.
    Fixed,
    /// The new build's runs were clean, but nothing shows that they reach the bug.
    DidNotRecur,
    /// The new build showed the original failure.
    NotFixed,
    /// The new build showed another failure.
    FailsDifferently,
    /// The failure did not recur even without the fix.
    OldDidNotFail,
    /// The new build is the same store as the one that failed.
    Unchanged,
    /// There is too little evidence.
    Undecided,
}

impl Answer {
    /// Returns the answer in words.
    pub fn name(self) -> &'static str {
        match self {
            Answer::Fixed => "fixed",
            Answer::DidNotRecur => "did not recur",
            Answer::NotFixed => "not fixed",
            Answer::FailsDifferently => "fails differently",
            Answer::OldDidNotFail => "the old build did not fail",
            Answer::Unchanged => "the store has not changed",
            Answer::Undecided => "too little evidence for a fix",
        }
    }

    /// Returns the result that determines the exit code.
    pub fn result(self) -> RunResult {
        match self {
            Answer::Fixed => RunResult::Pass,
            Answer::NotFixed | Answer::FailsDifferently => RunResult::Fail,
            Answer::DidNotRecur | Answer::OldDidNotFail | Answer::Unchanged | Answer::Undecided => {
                RunResult::Undecided
            }
        }
    }
}

/// What one replay says about the original failure, from worst to best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// It recurred.
    Failed,
    /// It did not recur, but the run failed.
    FailedDifferently,
    /// The run did not pass, or did not verify a check that the original broke.
    Undecided,
    /// The run passed, but without one of the faults that led to the original failure.
    MissedFault,
    /// The run passed, and verified all that the goal needs.
    Clean,
}

/// Returns whether a run of a proof tested the old build.
pub fn is_old(run: &RunRecord) -> bool {
    matches!(run.id.replay, Some(Rerun::Old(_)))
}

/// Returns what a replay says about the original failure. That failure counts even if `known` tolerates it.
pub fn outcome(goal: &ProofGoal, run: &RunRecord) -> Outcome {
    match run.result {
        _ if has_recurred(goal, run) => Outcome::Failed,
        RunResult::Fail => Outcome::FailedDifferently,
        RunResult::Pass if why_unverified(goal, run).is_some() => Outcome::Undecided,
        RunResult::Pass if missed_fault(goal, run).is_some() => Outcome::MissedFault,
        RunResult::Pass => Outcome::Clean,
        _ => Outcome::Undecided,
    }
}

/// Says why a replay that passed is not clean. Returns `None` if it is.
pub fn why_not_clean(goal: &ProofGoal, run: &RunRecord) -> Option<String> {
    let describe = |id: FaultId| {
        let kind = run.faults.iter().find(|fault| fault.id == id).map(|fault| fault.kind);
        let kind = kind.map(|kind| format!(" ({kind})")).unwrap_or_default();
        format!("fault {}{kind} took effect before the original failure, but not in this run", id.0)
    };
    why_unverified(goal, run).or_else(|| missed_fault(goal, run).map(describe))
}

fn why_unverified(goal: &ProofGoal, run: &RunRecord) -> Option<String> {
    if run.unverified_checks().next().is_some() {
        return Some("a known bug kept this run from its final checks".to_string());
    }

    let lacking = goal.needs.without(&run.verified());
    let name = lacking.checks.first()?;
    let check = run.workloads().find_map(|workload| workload.check(name));
    let why = check.map(|check| format!(": {}", check.outcome.text())).unwrap_or_default();
    Some(format!("the original run broke the check `{name}`, and this run did not verify it{why}"))
}

fn missed_fault(goal: &ProofGoal, run: &RunRecord) -> Option<FaultId> {
    // The test says that such a fault may find nothing to act on, as after a fix that syncs every write.
    let is_enough = |fault: &FaultRecord| {
        fault.took_effect() || (run.evidence.kind() == Some(fault.kind) && fault.began().is_some())
    };
    goal.faults.difference(&planned_faults(run, &is_enough)).next().copied()
}

/// Returns the wanted faults, by their numbers in the plan. A retried step's faults stand for the step's own.
pub fn planned_faults(
    run: &RunRecord,
    is_wanted: &dyn Fn(&FaultRecord) -> bool,
) -> BTreeSet<FaultId> {
    let mut ids = BTreeSet::new();
    for faults in run.workloads().map(|workload| &workload.faults) {
        for fault in faults.iter().filter(|fault| is_wanted(fault)) {
            let attempt =
                |retry| faults.iter().filter(move |it| it.step == fault.step && it.retry == retry);
            let mut pairs = attempt(fault.retry).zip(attempt(0));
            ids.extend(pairs.find(|(again, _)| again.id == fault.id).map(|(_, first)| first.id));
        }
    }
    ids
}

fn has_recurred(goal: &ProofGoal, run: &RunRecord) -> bool {
    if goal.causes.is_empty() {
        return rate::shows(&goal.symptom, run) == Some(true);
    }

    // A failure may be proven earlier or later than before, and so after other faults.
    bugs(run).any(|finding| {
        let is_alike = |cause| has_same_cause(cause, finding) || has_same_cause(finding, cause);
        goal.causes.iter().any(is_alike)
    })
}

/// Returns a run's findings that are the store's fault, whether or not they are tolerated.
pub fn bugs(run: &RunRecord) -> impl Iterator<Item = &Finding> {
    run.workloads().flat_map(|workload| &workload.findings).filter(|finding| {
        matches!(
            finding.excuse,
            None | Some(Excuse::KnownBug | Excuse::KnownConsequence | Excuse::Canary)
        )
    })
}

/// Returns whether every run of the new build has tested the store that failed.
pub fn is_unchanged(goal: &ProofGoal, runs: &[RunRecord]) -> bool {
    let failing: BTreeSet<_> = match &goal.baseline {
        Baseline::OldBuild => runs.iter().filter(|run| is_old(run)).map(RunRecord::store).collect(),
        Baseline::Recorded(store) => BTreeSet::from([store.clone()]),
    };
    let new: BTreeSet<_> = runs.iter().filter(|run| !is_old(run)).map(RunRecord::store).collect();

    // We can't see the programs of a cluster that somebody else has started.
    let is_visible = runs.iter().any(|run| !run.target.binary.is_empty());
    let is_same = |new| failing.iter().all(|failing| failing.difference(new).is_none());
    is_visible && !failing.is_empty() && !new.is_empty() && new.iter().all(is_same)
}

/// Returns the answer that these runs give. It is undecided if it takes more runs.
pub fn answer(goal: &ProofGoal, runs: &[RunRecord]) -> Answer {
    let evidence = Evidence::new(goal, runs);
    match evidence.answer() {
        Some(Answer::Fixed | Answer::DidNotRecur | Answer::OldDidNotFail)
            if is_unchanged(goal, runs) =>
        {
            Answer::Unchanged
        }
        Some(answer) => answer,
        None => Answer::Undecided,
    }
}
