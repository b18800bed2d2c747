//! The standard suite: the same tests for every store, for a user who names no fault.
//!
//! ```text
//! nothing-breaks  ->  kill, partition    ->  all other tests
//! what is in use?     how long does a        scaled to that failover, and without the
//!                     failover take?         faults that can't affect the store
//! ```
//!
//! `tests.yaml` lists the tests, `fit` adapts one of them to a store, and `coverage` spreads the
//! workloads over them. `survey` decides which are due, and `selection` which of those this machine
//! runs. `reuse` lets earlier measurements stand in for the first tests. [`StandardSuite`] hands the
//! tests to a suite's campaign. A search opens with the same tests.

mod coverage;
mod estimate;
mod fit;
pub(crate) mod list;
mod reuse;
pub(crate) mod selection;
pub(crate) mod survey;
#[cfg(test)]
mod tests;
mod transition;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::Duration;

use splitbrain_config::units::Time;
use splitbrain_config::usage::usage;
use splitbrain_history::seed::Seed;
use splitbrain_record::{Cause, Diagnostic, RunRecord, StandardScope, SuitePlan, Untested, Waiver};
use splitbrain_runner::batch::selection::{Globs, Part, numbered_names};
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::{Run, Suite};

use self::coverage::Coverage;
pub(crate) use self::estimate::{Estimate, Priority};
use self::list::{Instance, Measurement, TESTS, Test, instances};
use self::selection::Selection;
use self::survey::{Outcome, Outcomes, ReadyTest, Survey, test_name};
use super::plans::calibration::Failover;
use super::plans::catalog::Catalog;
use super::plans::space::Space;
use super::subject::{PROGRESS, Subject, Variant};

/// The failover time that we assume in order to print the suite without running it.
pub const FAILOVER_ASSUMED: Time = Time::from_secs(1);

/// The standard suite for one target.
pub struct StandardSuite {
    space: Space,
    selection: Selection,
    /// How many times each test runs.
    repeat: u32,
    /// The earlier outcomes that stand in for measuring tests.
    reused: Outcomes,
    /// The cached result of `assumed_surveys`.
    assumed: OnceLock<Vec<Survey>>,
}

/// The tests that can start, including those that are in progress.
#[derive(Default)]
pub(crate) struct Due {
    pub tests: Vec<PlannedRun>,
    pub images: Vec<ImagePlan>,
    /// The tests' priorities, by name.
    pub priorities: BTreeMap<String, Priority>,
}

/// One guarantee's test of crash images.
pub(crate) struct ImagePlan {
    pub name: String,
    pub subject: Subject,
    pub time: Option<Time>,
}

impl StandardSuite {
    /// Prepares the tests whose names match `only`.
    ///
    /// # Errors
    ///
    /// If the target's `explore` key is invalid, or leaves a guarantee without any workload.
    pub fn new(
        subject: Subject,
        only: &[String],
        repeat: u32,
        part: Option<Part>,
    ) -> anyhow::Result<StandardSuite> {
        let catalog = Catalog::load(&subject, None)?;
        let space =
            Space { subject, catalog, workloads: Vec::new(), file_operations: BTreeSet::new() };
        check_skips(&space)?;

        let selection = Selection { only: Globs::new(only), part };
        let suite = StandardSuite {
            space,
            selection,
            repeat,
            reused: Outcomes::new(),
            assumed: OnceLock::new(),
        };
        for survey in suite.surveys(&Outcomes::new(), None) {
            if survey.tests.first().is_none_or(|first| !first.is_baseline()) {
                let why = survey.scope.untested[0].obstacle.why();
                let message = format!("the standard suite cannot test this target: {why}");
                return Err(usage(Diagnostic::new(
                    message,
                    "see docs/reference/standard-suite.md",
                )));
            }
        }
        Ok(suite)
    }

    /// Returns the names of all tests that the suite may have.
    pub fn names(&self) -> Vec<String> {
        let subject = &self.space.subject;
        let names =
            |variant| instances(variant).map(move |test| test_name(subject, variant, &test));
        subject.variants.iter().flat_map(names).collect()
    }

    /// Checks that none of the user's own tests has the name of a standard test.
    pub fn check_names(&self, own: &Suite) -> anyhow::Result<()> {
        let names = self.names();
        let Some(test) = own.tests.iter().find(|test| names.contains(&test.name)) else {
            return Ok(());
        };

        let message = format!("the standard suite already has a test named `{}`", test.name);
        Err(usage(Diagnostic::new(message, "rename your test")))
    }

    /// Returns the tests as an ordinary suite. We assume that the store uses every resource, and
    /// that its failover takes [`FAILOVER_ASSUMED`].
    pub fn preview(&self, name: &str) -> Suite {
        let ready = self.assumed_surveys().iter().flat_map(|survey| &survey.tests);
        let mut tests: Vec<Run> = ready.map(|test| test.run.clone()).collect();

        let base = &self.space.subject.variants[0].base;
        for test in &mut tests {
            test.target.take_if(|target| *target == base.target);
        }
        Suite { target: Some(base.target.clone()), tests, ..base.to_suite(name) }
    }

    /// Returns the selected tests that cannot run, as far as we know before the first run.
    pub fn untestable(&self) -> Vec<Untested> {
        let mut all = Vec::new();
        for survey in self.assumed_surveys() {
            let mut scope = survey.scope.clone();
            self.retain_selected(&mut scope);
            all.extend(scope.untested);
        }
        all
    }

    /// Returns the tests that the `finished` runs allow, apart from those that have ended. There are
    /// none once the suite is complete, or its baseline did not pass.
    pub(crate) fn due(&self, finished: &[RunRecord], seed: Seed) -> Due {
        let outcomes = self.outcomes(finished);
        let subject = &self.space.subject;

        let mut due = Due::default();
        for (variant, survey) in subject.variants.iter().zip(self.surveys(&outcomes, None)) {
            let is_due = |template: &Test, name: &str| {
                !outcomes.contains_key(name)
                    && self.selection.includes(subject, variant, template, name)
            };
            let failover = survey.failover.and_then(Failover::time).map(Time::duration);
            for test in survey.tests.iter().filter(|test| is_due(test.template, &test.run.name)) {
                for name in self.run_names(&test.run.name) {
                    due.priorities.insert(name.clone(), Priority::new(test.template, failover));
                    due.tests.push(test.plan(&self.space, name, seed));
                }
            }

            let Some(template) = survey.images else { continue };
            let name = test_name(subject, variant, &Instance { template, victim: None });
            if is_due(template, &name) {
                due.images.extend(self.image_plans(&name, template, variant));
            }
        }
        due
    }

    /// Plans each repetition of the test of crash images named `test`.
    fn image_plans(&self, test: &str, template: &Test, variant: &Variant) -> Vec<ImagePlan> {
        let subject = &self.space.subject;
        let mut variant = variant.clone();
        subject.add_known_bugs(test, &mut variant.base);

        let plan =
            |name| ImagePlan { name, subject: subject.with_only(&variant), time: template.images };
        self.run_names(test).into_iter().map(plan).collect()
    }

    /// Returns the names of all runs that the suite may have, in order.
    pub(crate) fn all_runs(&self) -> Vec<String> {
        self.names().iter().flat_map(|test| self.run_names(test)).collect()
    }

    /// Estimates how long the remaining tests will take, if `clusters` run at a time, and each needs
    /// `overhead` besides its load. Returns `None` until the baseline has passed.
    pub(crate) fn estimate(
        &self,
        finished: &[RunRecord],
        overhead: Duration,
        clusters: usize,
    ) -> Option<Estimate> {
        let surveys = self.surveys(&self.outcomes(finished), None);
        if surveys.iter().all(|survey| survey.scope.stopped_by.is_some()) {
            return None;
        }

        let failover = surveys.iter().filter_map(|survey| survey.failover?.time()).max();
        let mut runs = self.possible_runs();
        runs.retain(|name| {
            self.selection.is_in_part(&self.space.subject, name)
                && finished.iter().all(|run| run.name != *name)
        });
        let failover = failover.map(Time::duration);
        Some(Estimate { tests: runs.len(), overhead, failover, clusters })
    }

    /// Records in `plan` what the `finished` runs covered. Anything that this machine or a missing
    /// failover ruled out prevents a pass, unless it is `waived`. `without_images` lists the image
    /// tests that found nothing to test.
    pub(crate) fn conclude(
        &self,
        finished: &[RunRecord],
        without_images: &[Untested],
        waived: &[Waiver],
        plan: &mut SuitePlan,
    ) {
        let outcomes = self.outcomes(finished);
        for survey in self.surveys(&outcomes, None) {
            let mut scope = self.scope(survey, finished);
            let prefix = prefix(&scope);
            scope.untested.extend(
                without_images.iter().filter(|test| test.name.starts_with(&prefix)).cloned(),
            );

            let needed = scope.untested.iter().filter_map(|untested| untested.obstacle.waiver());
            for waiver in needed.filter(|waiver| !waived.contains(waiver)) {
                plan.add_gap(Cause::FaultMissed, waiver.request());
            }
            if finished.iter().any(|run| run.name.starts_with(&prefix)) {
                plan.standard.push(scope);
            }
        }

        // The baseline alone is only enough if the user asked for nothing else.
        let selected = self.names().into_iter().filter(|name| self.selection.only.matches(name));
        let with_faults: Vec<String> =
            selected.filter(|name| !name.ends_with(&TESTS[0].name)).collect();
        if !with_faults.is_empty() && !with_faults.iter().any(|name| outcomes.contains_key(name)) {
            plan.add_gap(Cause::FaultMissed, "none of the selected faults could be tested");
        }
    }

    /// Returns a survey's scope, without any claim about the tests that did not run.
    fn scope(&self, survey: Survey, finished: &[RunRecord]) -> StandardScope {
        let Survey { mut scope, tests, .. } = survey;
        self.retain_selected(&mut scope);

        let has_run = |test: &&ReadyTest| {
            let names = self.run_names(&test.run.name);
            finished.iter().any(|run| names.contains(&run.name))
        };
        let mut coverage = Coverage::default();
        tests.iter().filter(has_run).for_each(|test| coverage.add(&test.run));
        let used = coverage.names();
        if scope.workloads.iter().any(|workload| used.contains(workload)) {
            scope.workloads.retain(|workload| used.contains(workload));
        }

        if tests.iter().any(|test| self.reused.contains_key(&test.run.name)) {
            let note = "Some of this was measured in an earlier run.".to_string();
            scope.failover =
                Some(Vec::from_iter(scope.failover.take().into_iter().chain([note])).join(" "));
        }
        scope
    }

    /// Returns the selected runs that fit the store, as far as we know, but have not `finished`.
    pub(crate) fn remaining_runs(&self, finished: &[RunRecord]) -> Vec<String> {
        let surveys = self.surveys(&self.outcomes(finished), None);
        let mut runs = Vec::new();
        for (survey, assumed) in surveys.iter().zip(self.assumed_surveys()) {
            let known = if survey.failover.is_some() { survey } else { assumed };
            let selected =
                known.scope.tests.iter().filter(|test| self.selection.only.matches(test));
            if survey.scope.stopped_by.is_none() {
                runs.extend(selected.flat_map(|test| self.run_names(test)));
            }
        }
        runs.retain(|name| finished.iter().all(|run| run.name != *name));
        runs
    }

    /// Returns what a run measured.
    pub(crate) fn outcome(&self, run: &RunRecord) -> Outcome {
        Outcome::new(run, &self.space.subject)
    }

    /// Returns a hash of everything that decides the tests.
    pub(crate) fn fingerprint(&self) -> String {
        self.space.subject.fingerprint(&format!("{:?} {}", self.selection.only, self.repeat))
    }

    /// Returns the names of the selected runs in all parts, if the store uses every resource.
    pub(crate) fn possible_runs(&self) -> Vec<String> {
        let tests = self.assumed_surveys().iter().flat_map(|survey| &survey.scope.tests);
        tests
            .filter(|test| self.selection.only.matches(test))
            .flat_map(|test| self.run_names(test))
            .collect()
    }

    /// Drops the untested items that `only` does not select.
    fn retain_selected(&self, scope: &mut StandardScope) {
        let prefix = prefix(scope);
        scope
            .untested
            .retain(|untested| self.selection.only.matches(&format!("{prefix}{}", untested.name)));
    }

    fn assumed_surveys(&self) -> &[Survey] {
        self.assumed.get_or_init(|| {
            let outcomes = self.names().into_iter().map(|name| (name, Outcome::assumed()));
            self.surveys(&outcomes.collect(), Some(FAILOVER_ASSUMED))
        })
    }

    fn surveys(&self, outcomes: &Outcomes, failover: Option<Time>) -> Vec<Survey> {
        let variants = self.space.subject.variants.iter();
        variants.map(|variant| Survey::new(&self.space, variant, outcomes, failover)).collect()
    }

    /// Returns each finished test's outcome. A repeated test must have finished all its runs, and
    /// the worst one counts.
    fn outcomes(&self, finished: &[RunRecord]) -> Outcomes {
        let outcome = |test: String| {
            let names = self.run_names(&test);
            let runs = finished.iter().filter(|run| names.contains(&run.name));
            if runs.clone().count() < names.len() {
                return None;
            }
            Some((test, self.outcome(runs.max_by_key(|run| run.result)?)))
        };
        let mut outcomes = self.reused.clone();
        outcomes.extend(self.names().into_iter().filter_map(outcome));
        outcomes
    }

    /// Returns the names of a test's runs. A test that only measures for others runs once, and so
    /// does the baseline, unless `--only` names it.
    fn run_names(&self, test: &str) -> Vec<String> {
        let only = &self.selection.only;
        let is_baseline = test.ends_with(&TESTS[0].name);
        let selects_all = only.matches("");
        if self.repeat == 1 || !only.matches(test) || (is_baseline && selects_all) {
            return vec![test.to_string()];
        }
        numbered_names(test, self.repeat).collect()
    }
}

/// Returns the start of all test names for a guarantee.
fn prefix(scope: &StandardScope) -> String {
    scope.guarantee.as_ref().map(|name| format!("{name}.")).unwrap_or_default()
}

impl ReadyTest {
    /// Plans one run of this test, whose own seed derives from `seed` and `name`.
    pub(crate) fn plan(&self, space: &Space, name: String, seed: Seed) -> PlannedRun {
        let seed = Some(seed.child(&name));
        let plan = space.plan(Run { name: self.template.name.clone(), seed, ..self.run.clone() });
        let mut plan = plan.expect("the test was validated");
        space.subject.add_known_bugs(&self.run.name, &mut plan);
        PlannedRun { name, observes: self.observes, ..plan }
    }

    pub(crate) fn is_baseline(&self) -> bool {
        self.template.measures == Some(Measurement::Baseline)
    }
}

/// Checks that each name under a guarantee's `skip` means something.
pub(crate) fn check_skips(space: &Space) -> anyhow::Result<()> {
    let tests: Vec<Instance> = space.subject.variants.iter().flat_map(instances).collect();
    let is_known = |name: &String| {
        name == PROGRESS
            || space.catalog.find(name).is_some()
            || TESTS[1..].iter().any(|test| test.name == *name)
            || tests[1..].iter().any(|test| test.victim.is_some() && test.name() == *name)
    };
    let mut names = space.subject.variants.iter().flat_map(|variant| variant.guarantee.skip.keys());
    let Some(unknown) = names.find(|name| !is_known(name)) else { return Ok(()) };

    Err(usage(Diagnostic::new(
        format!("`skip`: expected a standard test, a shape or a part, got `{unknown}`"),
        "docs/reference/standard-suite.md and search.md list them",
    )))
}
