//! What a command set out to test. Together with the recorded runs, this decides the command's
//! result.
//!
//! Every command describes its work as *goals*, and each goal says what a passing run must have
//! verified. In `splitbrain run`, a goal is a test. In a search, a goal might be the fault `pause`,
//! and any complete plan with a pause can meet it. A proof's goal needs many such runs.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::{
    AssertionCoverage, Cause, FaultId, Finding, Resources, RunId, RunRecord, RunResult, Store,
    Symptom, TestId, Untested, Verified,
};

/// Everything that a suite or a search must show in order to pass.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SuitePlan {
    /// The goals, in plan order.
    pub goals: Vec<Goal>,
    /// The goal of `replay --prove`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<ProofGoal>,
    /// What could not be evaluated, apart from the goals.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<Gap>,
    /// Whether other machines run the plan's remaining goals.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_part: bool,
    /// What the standard suite covers for each of the target's guarantees. Empty for other suites.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub standard: Vec<StandardScope>,
    /// The tests that `run --budget` left out. They are not goals.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub over_budget: Vec<Untested>,
    /// The tests that lack one of their runs, such as a control or a repetition.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub incomplete: BTreeSet<TestId>,
}

/// What the standard suite covers for one guarantee, given what its first tests showed.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StandardScope {
    /// The guarantee's name, if the target has several.
    pub guarantee: Option<String>,
    /// The tests that fit the store, by name.
    pub tests: Vec<String>,
    /// The workloads, by name.
    pub workloads: Vec<String>,
    /// What the nodes use.
    pub resources: Resources,
    /// A sentence about the failover, if we measured it.
    pub failover: Option<String>,
    /// The baseline's result, if it did not pass. No other test runs in that case.
    pub stopped_by: Option<RunResult>,
    /// The tests and workloads that were left out.
    pub untested: Vec<Untested>,
}

impl SuitePlan {
    /// Returns a plan in which each of these tests must pass.
    pub fn for_tests<'a>(names: impl IntoIterator<Item = &'a String>) -> SuitePlan {
        let goals = names.into_iter().map(|name| Goal::test(name)).collect();
        SuitePlan { goals, ..SuitePlan::default() }
    }

    /// Adds a goal. If the plan already has the goal, adds the new runs to it.
    pub fn add_goal(&mut self, goal: Goal) {
        let Some(known) = self.goals.iter_mut().find(|known| known.name == goal.name) else {
            return self.goals.push(goal);
        };
        for run in goal.runs {
            if !known.runs.contains(&run) {
                known.runs.push(run);
            }
        }
        known.needs.checks.extend(goal.needs.checks);
        known.needs.faults.extend(goal.needs.faults);
        known.why_untested = goal.why_untested.or(known.why_untested.take());
    }

    /// Records that something could not be evaluated, which rules out a pass.
    pub fn add_gap(&mut self, cause: Cause, why: impl Into<String>) {
        let gap = Gap { cause, why: why.into() };
        if !self.gaps.contains(&gap) {
            self.gaps.push(gap);
        }
    }

    /// Joins the plans from a command that was split `of` ways, given its numbered `parts`. Each
    /// missing part becomes a gap.
    pub fn join<'a>(parts: impl IntoIterator<Item = (u64, &'a SuitePlan)>, of: u64) -> SuitePlan {
        let mut whole = SuitePlan::default();
        let mut missing: Vec<_> = (1..=of).collect();
        for (number, part) in parts {
            missing.retain(|other| *other != number);
            whole.extend(part);
        }

        if !missing.is_empty() {
            let names: Vec<_> =
                missing.iter().map(|number| format!("part {number}/{of}")).collect();
            whole.add_gap(Cause::Interrupted, format!("missing: {}", names.join(", ")));
            whole.is_part = true;
        }
        whole
    }

    /// Adds another plan's goals and gaps.
    pub fn extend(&mut self, other: &SuitePlan) {
        other.goals.iter().for_each(|goal| self.add_goal(goal.clone()));
        other.gaps.iter().for_each(|gap| self.add_gap(gap.cause, &gap.why));
        other.standard.iter().for_each(|scope| self.add_scope(scope));
        self.over_budget.extend(other.over_budget.iter().cloned());
        self.incomplete.extend(other.incomplete.iter().cloned());
    }

    /// Adds what one part of the standard suite covered. Each part measures the store for itself.
    fn add_scope(&mut self, scope: &StandardScope) {
        let Some(known) = self.standard.iter_mut().find(|known| known.guarantee == scope.guarantee)
        else {
            return self.standard.push(scope.clone());
        };
        for untested in &scope.untested {
            if !known.untested.contains(untested) {
                known.untested.push(untested.clone());
            }
        }
    }
}

/// Something that one passing run must show.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Goal {
    /// A test name, or a phrase such as "the fault `pause`".
    pub name: String,
    /// The runs that test this goal, by name.
    pub runs: Vec<String>,
    /// What the run must have verified, besides passing.
    #[serde(default, skip_serializing_if = "Verified::is_empty")]
    pub needs: Verified,
    /// What to tell the user if no run tested this goal.
    pub why_untested: Option<String>,
}

impl Goal {
    /// Returns a goal that no run has tested yet.
    pub fn new(name: String) -> Goal {
        Goal { name, runs: Vec::new(), needs: Verified::default(), why_untested: None }
    }

    /// Returns a goal that requires the named test to pass.
    pub fn test(name: &str) -> Goal {
        Goal { runs: vec![name.to_string()], ..Goal::new(name.to_string()) }
    }

    /// Returns whether the goal is a single test.
    pub fn is_test(&self) -> bool {
        self.runs == std::slice::from_ref(&self.name)
    }
}

/// The failure that a fix must remove, and what a replay must verify in order to count as clean.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProofGoal {
    /// The failed run's directory.
    pub of: String,
    /// The failure's main symptom.
    pub symptom: Symptom,
    /// The failure's causes.
    pub causes: Vec<Finding>,
    /// The checks that failed.
    pub needs: Verified,
    /// The faults that took effect before the failure, by their numbers in the replay.
    pub faults: BTreeSet<FaultId>,
    /// What the new build must differ from.
    pub baseline: Baseline,
}

/// The build that has the bug.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Baseline {
    /// The old build takes turns with the new one.
    OldBuild,
    /// We only know the store from the failed run.
    Recorded(Store),
}

/// Something that could not be evaluated, such as a part that is missing from a merge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Gap {
    /// Why we couldn't evaluate it.
    pub cause: Cause,
    /// The explanation for the user.
    pub why: String,
}

/// Everything we need to know about a run to decide the suite's result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RunOutcome {
    /// The run's name.
    pub name: String,
    /// The run's identity.
    pub id: RunId,
    /// The run's result.
    pub result: RunResult,
    /// The reason for the result.
    pub why: String,
    /// What the run has verified.
    #[serde(default, skip_serializing_if = "Verified::is_empty")]
    pub verified: Verified,
    /// The assertions that held in any of the run's workloads, and the assertions that were
    /// expected to.
    #[serde(default, skip_serializing_if = "AssertionCoverage::is_empty")]
    pub assertions: AssertionCoverage,
}

impl From<&RunRecord> for RunOutcome {
    fn from(run: &RunRecord) -> RunOutcome {
        RunOutcome {
            name: run.name.clone(),
            id: run.id.clone(),
            result: run.result,
            why: run.why.clone(),
            verified: run.verified(),
            assertions: AssertionCoverage::sum(run.workloads().map(|own| &own.assertions)),
        }
    }
}
