//! The standard suite: the same tests for every store, for a user who names no fault.
//!
//! ```text
//! nothing-breaks  ->  kill, partition    ->  all other tests
//! what is in use?     how long does a        scaled to that failover, and without the
//!                     failover take?         faults that can't affect the store
//! ```
//!
//! `tests.yaml` lists the tests, `fit` adapts one of them to a store, and `coverage` spreads the
//! workloads over them. `configuration` draws what varies between them, and `rest` goes on after one has failed
//! early. `failover` says what the store owes. `survey` decides which tests are due, and `selection` which of those this machine
//! runs. `reuse` lets earlier measurements stand in for the first tests. [`StandardSuite`] hands the
//! tests to a suite's schedule, which a search runs too; see `for_search`.

mod configuration;
mod coverage;
mod estimate;
mod failover;
mod fit;
mod for_search;
pub(crate) mod list;
mod rest;
mod reuse;
mod selection;
pub(crate) mod survey;
#[cfg(test)]
mod tests;
mod transition;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::Duration;

use splitbrain_config::units::Time;
use splitbrain_config::usage::usage;
use splitbrain_history::seed::Seed;
use splitbrain_record::{
    Cause, Diagnostic, Numbered, Obstacle, RunId, RunRecord, RunRole, StandardScope, SuitePlan,
    TestId, Untested, Waiver,
};
use splitbrain_runner::batch::selection::{Globs, Part};
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::{Run, Suite};

pub use self::configuration::Draws;
use self::coverage::Coverage;
pub(crate) use self::estimate::{Estimate, Priority};
pub(crate) use self::for_search::Measured;
use self::list::{Instance, Measurement, TESTS, Test, instances};
use self::selection::Selection;
use self::survey::{Basis, Outcome, Outcomes, ReadyTest, Survey, test_id};
use super::campaign::Proposal;
use super::plans::calibration::Failover;
use super::plans::catalog::{Catalog, size_name};
use super::plans::space::Space;
use super::subject::{PROGRESS, Subject, Variant};

/// The failover time that we assume in order to print the suite without running it.
pub const FAILOVER_ASSUMED: Time = Time::from_secs(1);

/// The first of a standard test's parts, in place of a search's shape.
pub(crate) const STANDARD: &str = "standard";

/// The standard suite for one target.
#[derive(Clone)]
pub struct StandardSuite {
    space: Space,
    selection: Selection,
    extent: Extent,
    /// The failover time that the user gave.
    failover: Option<Time>,
    /// How many times each test runs.
    repeat: u32,
    /// The seed that draws the tests' configurations. Without one, they have the usual configuration.
    seed: Option<Seed>,
    /// The stored draws that replace the seed's.
    draws: Draws,
    /// The earlier outcomes that stand in for measuring tests.
    reused: Outcomes,
    /// The cached result of `assumed_surveys`.
    assumed: OnceLock<Vec<Survey>>,
    /// Each guarantee's latest survey, with the outcomes that it was made from. We need a survey after every
    /// run, and making one plans all tests again.
    latest: RefCell<BTreeMap<String, (Outcomes, Survey)>>,
}

/// How much of the suite a command needs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    Whole,
    /// A search tests crash images in its own way.
    WithoutImages,
    /// A search with `--focus` only needs a failover time.
    Failover,
}

/// The tests that we can plan so far, including those that have started or ended.
#[derive(Default)]
pub(crate) struct Due {
    pub tests: Vec<(Proposal, Priority)>,
    pub images: Vec<ImagePlan>,
}

/// One guarantee's test of crash images.
pub(crate) struct ImagePlan {
    pub id: RunId,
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
        check_exploration(&space)?;

        let selection = Selection { only: Globs::new(only), part };
        let suite = StandardSuite {
            space,
            selection,
            extent: Extent::Whole,
            failover: None,
            repeat,
            seed: None,
            draws: Draws::new(),
            reused: Outcomes::new(),
            assumed: OnceLock::new(),
            latest: Default::default(),
        };
        for survey in suite.surveys(&Outcomes::new()) {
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

    /// Lets `seed` draw the tests' configurations.
    pub(crate) fn with_seed(self, seed: Seed) -> StandardSuite {
        StandardSuite { seed: Some(seed), latest: RefCell::default(), ..self }
    }

    /// Returns the names of all tests that the suite may have.
    pub fn names(&self) -> Vec<String> {
        self.ids().map(|test| test.to_string()).collect()
    }

    fn ids(&self) -> impl Iterator<Item = TestId> {
        let subject = &self.space.subject;
        let ids =
            move |variant| instances(variant).map(move |test| test_id(subject, variant, &test));
        subject.variants.iter().flat_map(ids)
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

    /// Returns the tests that these `outcomes` allow. A baseline that did not pass allows no others.
    pub(crate) fn due(&self, outcomes: &Outcomes, seed: Seed) -> Due {
        let subject = &self.space.subject;

        let mut due = Due::default();
        for (variant, survey) in self.needed_surveys(outcomes) {
            let is_due = |template: &Test, name: &str| {
                !self.reused.contains_key(name)
                    && self.selection.includes(subject, variant, template, name)
                    && self.extent.includes(template)
            };
            let failover = survey.failover.and_then(Failover::time).map(Time::duration);
            for test in survey.tests.iter().filter(|test| is_due(test.template, &test.run.name)) {
                let priority = Priority::new(test.template, failover);
                let plan = |id| (test.plan(&self.space, variant, id, seed), priority);
                due.tests.extend(self.run_ids(&test.id).into_iter().map(plan));
            }

            let Some(template) = survey.images else { continue };
            let test = test_id(subject, variant, &Instance { template, victim: None });
            if is_due(template, &test.to_string()) {
                due.images.extend(self.image_plans(&test, template, variant));
            }
        }
        due
    }

    /// Plans each repetition of a test of crash images.
    fn image_plans(&self, test: &TestId, template: &Test, variant: &Variant) -> Vec<ImagePlan> {
        let subject = &self.space.subject;
        let plan = |id: RunId| {
            let mut variant = variant.clone();
            subject.assign(id.clone(), &mut variant.base);
            ImagePlan { id, subject: subject.with_only(&variant), time: template.images }
        };
        self.run_ids(test).into_iter().map(plan).collect()
    }

    /// Returns the names of all runs that the suite may have, in order.
    pub(crate) fn all_runs(&self) -> Vec<String> {
        self.ids().flat_map(|test| self.run_ids(&test)).map(|id| id.to_string()).collect()
    }

    /// Returns the tests that will probably run under any budget once the failover is measured, with their
    /// loads.
    pub(crate) fn essential_later(&self, outcomes: &Outcomes) -> Vec<(String, Duration)> {
        let mut later = Vec::new();
        for (survey, assumed) in self.surveys(outcomes).iter().zip(self.assumed_surveys()) {
            if survey.failover.is_some() || survey.scope.stopped_by.is_some() {
                continue;
            }
            for test in assumed.tests.iter().filter(|test| test.template.measures.is_none()) {
                let Priority { is_essential, load, .. } = Priority::new(test.template, None);
                if is_essential && self.selection.only.matches(&test.run.name) {
                    later.push((test.run.name.clone(), load));
                }
            }
        }
        later
    }

    /// Estimates how long the remaining tests will take, if `clusters` run at a time, and each needs
    /// `overhead` besides its load. Returns `None` until the baseline has passed.
    pub(crate) fn estimate(
        &self,
        finished: &[RunRecord],
        overhead: Duration,
        clusters: usize,
    ) -> Option<Estimate> {
        let surveys = self.surveys(&self.outcomes(finished));
        if surveys.iter().all(|survey| survey.scope.stopped_by.is_some()) {
            return None;
        }

        let failover = surveys.iter().filter_map(|survey| survey.failover?.time()).max();
        let mut runs = self.possible_runs();
        runs.retain(|id| {
            self.selection.is_in_part(&self.space.subject, &id.test.to_string())
                && finished.iter().all(|run| !stands_for(run, id))
        });
        let failover = failover.map(Time::duration);
        Some(Estimate { tests: runs.len(), overhead, failover, clusters })
    }

    /// Records in `plan` what the `finished` runs covered. A missing failover prevents a pass, and so
    /// does anything that this machine ruled out, unless it is `waived`. `without_images` lists the image
    /// tests that found nothing to test.
    pub(crate) fn conclude(
        &self,
        finished: &[RunRecord],
        without_images: &[(TestId, Untested)],
        waived: &[Waiver],
        plan: &mut SuitePlan,
    ) {
        let surveys = self.surveys(&self.outcomes(finished));
        for (variant, survey) in self.space.subject.variants.iter().zip(surveys) {
            let mut scope = self.scope(variant, survey, finished);
            let is_own = |test: &TestId| test.is_standard && test.guarantee == scope.guarantee;
            let has_runs = finished.iter().any(|run| is_own(&run.id.test));
            let without_images = without_images.iter().filter(|(test, _)| is_own(test));
            let without_images: Vec<_> = without_images.map(|(_, why)| why.clone()).collect();
            scope.untested.extend(without_images);

            for why in scope.untested.iter().filter_map(|it| it.obstacle.objection(waived)) {
                plan.add_gap(Cause::FaultMissed, why);
            }
            if has_runs {
                plan.standard.push(scope);
            }
        }

        // The baseline alone is only enough if the user asked for nothing else.
        let mut with_faults: Vec<TestId> = self.ids().filter(|test| !is_baseline(test)).collect();
        with_faults.retain(|test| self.selection.only.matches(&test.to_string()));
        let has_run = |test: &TestId| finished.iter().any(|run| run.id.test == *test);
        if !with_faults.is_empty() && !with_faults.iter().any(has_run) {
            plan.add_gap(Cause::FaultMissed, "none of the selected faults could be tested");
        }
    }

    /// Returns a survey's scope, without any claim about the tests that did not run.
    fn scope(&self, variant: &Variant, survey: Survey, finished: &[RunRecord]) -> StandardScope {
        let Survey { mut scope, tests, .. } = survey;
        let has_run = |test: &&ReadyTest| finished.iter().any(|run| run.id.test == test.id);
        let ran: Vec<&ReadyTest> = tests.iter().filter(has_run).collect();

        // Another part may have the values that this one lacks.
        let covered =
            if self.selection.part.is_some() { tests.iter().collect() } else { ran.clone() };
        scope.untested.extend(survey::undrawn(&self.space.subject, variant, &covered));
        self.retain_selected(&mut scope);

        let mut coverage = Coverage::default();
        ran.iter().for_each(|test| coverage.add(&test.run));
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

    /// Returns what a run measured.
    pub(crate) fn outcome(&self, run: &RunRecord) -> Outcome {
        Outcome::new(run, &self.space.subject)
    }

    /// Returns a hash of everything that decides the tests.
    pub(crate) fn fingerprint(&self) -> String {
        let options = format!("{:?} {} {:?}", self.selection.only, self.repeat, self.draws);
        self.space.subject.fingerprint(&options)
    }

    /// Returns the selected runs in all parts, if the store uses every resource.
    pub(crate) fn possible_runs(&self) -> Vec<RunId> {
        let possible: Vec<&String> =
            self.assumed_surveys().iter().flat_map(|survey| &survey.scope.tests).collect();
        let is_possible =
            |name: String| possible.contains(&&name) && self.selection.only.matches(&name);
        let tests = self.ids().filter(|test| is_possible(test.to_string()));
        tests.flat_map(|test| self.run_ids(&test)).collect()
    }

    /// Drops the untested items that `only` does not select. Every selection owes the failovers that it measured.
    fn retain_selected(&self, scope: &mut StandardScope) {
        scope.untested.retain(|Untested { name, obstacle, .. }| {
            let test = TestId {
                guarantee: scope.guarantee.clone(),
                name: name.clone(),
                is_standard: true,
            };
            self.selection.only.matches(&test.to_string())
                || matches!(obstacle, Obstacle::Failover(_))
        });
    }

    fn assumed_surveys(&self) -> &[Survey] {
        self.assumed.get_or_init(|| {
            let outcome = Outcome { failover: Some(FAILOVER_ASSUMED), ..Outcome::assumed() };
            let outcomes = self.names().into_iter().map(|name| (name, outcome)).collect();
            let basis = Basis { failover: outcome.failover, seed: Seed(0), draws: Draws::new() };
            let survey = |variant| Survey::new(self, variant, &outcomes, &basis);
            self.space.subject.variants.iter().map(survey).collect()
        })
    }

    fn surveys(&self, outcomes: &Outcomes) -> Vec<Survey> {
        self.space.subject.variants.iter().map(|variant| self.survey(variant, outcomes)).collect()
    }

    fn survey(&self, variant: &Variant, outcomes: &Outcomes) -> Survey {
        let outcomes = survey::decisive(&self.space.subject, variant, outcomes);
        let mut latest = self.latest.borrow_mut();
        if let Some((basis, survey)) = latest.get(&variant.name)
            && *basis == outcomes
        {
            return survey.clone();
        }

        let dealt = self.seed.map(|seed| configuration::deal(&self.space, variant, seed));
        let draws = dealt.into_iter().flatten().chain(self.draws.clone()).collect();
        let basis = Basis { failover: self.failover, seed: self.seed.unwrap_or(Seed(0)), draws };
        let survey = Survey::new(self, variant, &outcomes, &basis);
        latest.insert(variant.name.clone(), (outcomes, survey.clone()));
        survey
    }

    /// Returns each finished test's outcome. A repeated test must have finished all its runs, and
    /// the worst one counts.
    pub(crate) fn outcomes(&self, finished: &[RunRecord]) -> Outcomes {
        let outcome = |test: TestId| {
            let run_for = |id| finished.iter().find(|run| stands_for(run, &id));
            let runs: Option<Vec<&RunRecord>> =
                self.run_ids(&test).into_iter().map(run_for).collect();
            Some((test.to_string(), self.outcome(runs?.into_iter().max_by_key(|run| run.result)?)))
        };
        let mut outcomes = self.reused.clone();
        outcomes.extend(self.ids().filter_map(outcome));
        outcomes
    }

    /// Returns a test's runs. A test that only measures for others runs once, and so does the baseline, unless
    /// `--only` names it.
    fn run_ids(&self, test: &TestId) -> Vec<RunId> {
        let only = &self.selection.only;
        let selects_all = only.matches("");
        let runs_once = !only.matches(&test.to_string()) || (is_baseline(test) && selects_all);
        let repetitions = Numbered::all(if runs_once { 1 } else { self.repeat });
        repetitions.map(|repetition| RunId { repetition, ..RunId::new(test.clone()) }).collect()
    }
}

impl Extent {
    fn includes(self, test: &Test) -> bool {
        match self {
            Extent::Whole => true,
            Extent::WithoutImages => test.images.is_none(),
            Extent::Failover => matches!(test.measures, Some(Measurement::Failover(_))),
        }
    }
}

fn is_baseline(test: &TestId) -> bool {
    test.name == TESTS[0].name
}

/// Returns whether `run` has the result for `id`, which is one repetition of a standard test.
pub(crate) fn stands_for(run: &RunRecord, id: &RunId) -> bool {
    (&run.id.test, run.id.repetition, run.id.replay) == (&id.test, id.repetition, None)
        && (run.id.role == RunRole::Test || run.crash_images.is_some())
}

impl ReadyTest {
    /// Plans one run of this test, whose own seed derives from `seed` and the run's name.
    fn plan(&self, space: &Space, variant: &Variant, id: RunId, seed: Seed) -> Proposal {
        let seed = Some(seed.child(&id.to_string()));
        let plan = space.plan(Run { name: self.template.name.clone(), seed, ..self.run.clone() });
        let draw = self.configuration.draw_in(&self.run);
        let mut plan =
            PlannedRun { observes: self.observes, draw, ..plan.expect("the test was validated") };
        space.subject.assign(id, &mut plan);

        let load =
            if space.subject.given.is_suite { self.run.workload.name() } else { "all-workloads" };
        let mut parts = vec![STANDARD.to_string()];
        parts.extend(self.template.names().cloned());
        parts.extend([variant.name.clone(), load.to_string(), size_name(self.configuration.nodes)]);
        Proposal { plan, parts }
    }

    fn is_baseline(&self) -> bool {
        self.template.measures == Some(Measurement::Baseline)
    }
}

/// Checks the values under `vary`, and that each name under a guarantee's `skip` means something.
pub(crate) fn check_exploration(space: &Space) -> anyhow::Result<()> {
    configuration::check_variations(space).map_err(usage)?;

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
