//! A search's opening, which is the standard suite.
//!
//! With `--focus`, we only run the standard tests that measure the failover, and with `--election`
//! as well, none at all.

use std::collections::BTreeSet;

use splitbrain_config::units::Time;
use splitbrain_history::seed::Seed;
use splitbrain_record::{Resources, RunResult};
use splitbrain_runner::batch::selection::{Globs, Part};

use crate::campaign::Proposal;
use crate::campaign::log::Log;
use crate::plans::calibration::Failover;
use crate::plans::catalog::size_name;
use crate::plans::space::Space;
use crate::standard::list::Instance;
use crate::standard::selection::Selection;
use crate::standard::survey::{Outcome, Outcomes, ReadyTest, Survey, test_name};
use crate::subject::Variant;

/// The first of a standard test's parts, in place of a shape.
pub(super) const STANDARD: &str = "standard";

/// The standard tests that we can plan so far.
#[derive(Default)]
pub(super) struct Opening {
    /// This machine's tests, including those that have already run. Each plan has its test's name.
    tests: Vec<Proposal>,
    /// `None` until the measurements have ended.
    pub failover: Option<Failover>,
    /// What the first guarantee's measurements saw in use.
    pub resources: Resources,
    /// Whether a baseline failed, in which case faults would teach us nothing.
    pub fails_without_faults: bool,
}

impl Opening {
    /// Plans the tests that the results in `log` allow.
    pub(super) fn new(space: &Space, log: &Log, is_focused: bool, given: Option<Time>) -> Opening {
        let mut opening = Opening::default();
        if is_focused && given.is_some() {
            return Opening { failover: given.map(Failover::Given), ..opening };
        }

        let (number, of) = log.header.part;
        let part = Part { number: number as usize, of: of as usize };
        let selection = Selection { only: Globs::new(&[]), part: Some(part) };

        let mut outcomes = outcomes(log);
        let mut failovers = Vec::new();
        for variant in &space.subject.variants {
            if is_focused {
                if variant.base.target.nodes == 1 {
                    failovers.push(Some(Failover::NotMeasurable));
                    continue;
                }
                outcomes.insert(
                    test_name(&space.subject, variant, &Instance::baseline()),
                    Outcome::assumed(),
                );
            }

            let survey = Survey::new(space, variant, &outcomes, given);
            if failovers.is_empty() {
                opening.resources = survey.scope.resources;
            }
            opening.fails_without_faults |= survey.scope.stopped_by == Some(RunResult::Fail);
            if survey.scope.stopped_by.is_none() {
                failovers.push(survey.failover);
            }
            for test in &survey.tests {
                let is_due = if is_focused {
                    test.template.measures.is_some() && !test.is_baseline()
                } else {
                    selection.includes(&space.subject, variant, test.template, &test.run.name)
                };
                if is_due {
                    opening.tests.push(proposal(space, variant, test, Seed(log.header.seed)));
                }
            }

            // One guarantee's failover is enough to scale the plans.
            if is_focused && survey.failover != Some(Failover::NotMeasurable) {
                break;
            }
        }

        let all: Option<Vec<Failover>> = failovers.into_iter().collect();
        opening.failover =
            all.into_iter().flatten().min_by_key(|failover| *failover == Failover::NotMeasurable);
        opening
    }

    /// Returns the tests' names.
    pub(super) fn names(&self) -> Vec<String> {
        self.tests.iter().map(|test| test.plan.name.clone()).collect()
    }

    /// Returns the first test that has not started. `running` names the plans in progress.
    pub(super) fn next(&self, log: &Log, running: &BTreeSet<&str>) -> Option<Proposal> {
        let logged =
            log.trials.iter().filter(|trial| !trial.is_cut_short).map(|trial| trial.plan.as_str());
        let started: BTreeSet<&str> = logged.chain(running.iter().copied()).map(test_of).collect();
        self.tests.iter().find(|test| !started.contains(test.plan.name.as_str())).cloned()
    }
}

/// Returns the name of a plan's test, such as `kill` for `kill-0002`.
pub(super) fn test_of(plan: &str) -> &str {
    plan.rsplit_once('-').map_or(plan, |(test, _)| test)
}

/// Returns each test's outcome. If an inconclusive test was repeated, the repetition counts.
fn outcomes(log: &Log) -> Outcomes {
    let mut outcomes = Outcomes::new();
    for trial in log.trials.iter().filter(|trial| !trial.is_cut_short) {
        let Some(outcome) = trial.standard else { continue };
        let known = outcomes.entry(test_of(&trial.plan).to_string()).or_insert(outcome);
        if !matches!(known.result, RunResult::Pass | RunResult::Fail) {
            *known = outcome;
        }
    }
    outcomes
}

fn proposal(space: &Space, variant: &Variant, test: &ReadyTest, seed: Seed) -> Proposal {
    let load =
        if space.subject.given.is_suite { test.run.workload.name() } else { "all-workloads" };

    let mut parts = vec![STANDARD.to_string()];
    parts.extend(test.template.names().cloned());
    parts.extend([variant.name.clone(), load.to_string(), size_name(variant.base.target.nodes)]);
    Proposal { plan: test.plan(space, test.run.name.clone(), seed), parts }
}
