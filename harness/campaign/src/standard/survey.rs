//! Decides which standard tests are due, given the results so far. This is a pure function, so
//! a resumed command gets the same tests.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::units::Time;
use splitbrain_history::Micros;
use splitbrain_history::operation::Capability;
use splitbrain_history::seed::Seed;
use splitbrain_record::{
    Effect, FaultRecord, Obstacle, Resources, RunRecord, RunResult, StandardScope, TestId,
    Untested, Use, WaitResult,
};
use splitbrain_runner::suite::Run;
use splitbrain_runner::suite::plan::Observation;

use super::StandardSuite;
use super::configuration::{self, Configuration, Draws, LARGE};
use super::coverage::Coverage;
use super::failover::Takeovers;
use super::fit::{Fitted, Store};
use super::list::{self, Instance, Measurement, Resource, TESTS, Test};
use crate::plans::calibration::{
    Calibration, Cause, Failover, convergence_time, failover_time, rate_limit,
};
use crate::plans::catalog::{Need, check_need};
use crate::plans::space::Space;
use crate::subject::{PROGRESS, Subject, Variant};

/// What the later tests need to know about a finished test.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Outcome {
    pub(crate) result: RunResult,
    pub(crate) latency: Option<Micros>,
    /// How long the cluster took to start.
    #[serde(default)]
    pub(crate) startup: Micros,
    pub(crate) rate_limit: Option<u32>,
    pub(crate) failover: Option<Time>,
    /// Whether the store went on during every fault that waited for it to do so.
    pub(crate) went_on: bool,
    pub(crate) convergence: Option<Time>,
    pub(crate) resources: Resources,
    /// Whether the last quarter of the faults still found a new kind of request, so that there may be more.
    pub(crate) had_more_requests: bool,
    /// Whether a step's last attempt went without one of its faults.
    #[serde(default)]
    pub(crate) skipped_a_fault: bool,
}

impl Outcome {
    pub(crate) fn new(record: &RunRecord, subject: &Subject) -> Outcome {
        let late =
            record.faults.iter().filter(|fault| fault.id.0 as usize * 4 > record.faults.len() * 3);
        let mut late_triggers = late.filter_map(|fault| fault.trigger.as_ref());
        let waits: Vec<_> =
            record.faults.iter().filter_map(|fault| fault.end_wait.as_ref()).collect();
        Outcome {
            result: record.result,
            went_on: !waits.is_empty() && waits.iter().all(|wait| **wait == WaitResult::Met),
            latency: record.latency.p50,
            startup: record.load_began,
            rate_limit: rate_limit(record),
            failover: failover_time(record, subject.variants[0].description.reports_leader()),
            convergence: convergence_time(record),
            resources: record.resources.unwrap_or_default(),
            had_more_requests: late_triggers.any(|trigger| trigger.request.is_some()),
            skipped_a_fault: skipped_a_fault(&record.faults),
        }
    }

    /// Returns a pass in which nothing was measured.
    pub(crate) fn assumed() -> Outcome {
        Outcome {
            result: RunResult::Pass,
            latency: None,
            startup: Micros(0),
            rate_limit: None,
            failover: None,
            went_on: true,
            convergence: None,
            resources: Resources::default(),
            had_more_requests: false,
            skipped_a_fault: false,
        }
    }
}

fn skipped_a_fault(faults: &[FaultRecord]) -> bool {
    let was_retried = |fault: &FaultRecord| {
        faults.iter().any(|other| other.step == fault.step && other.retry > fault.retry)
    };
    faults.iter().any(|fault| matches!(fault.effect, Effect::Skipped(_)) && !was_retried(fault))
}

/// The finished tests, by name.
pub(crate) type Outcomes = BTreeMap<String, Outcome>;

/// A standard test that is ready to run.
#[derive(Clone)]
pub(crate) struct ReadyTest {
    pub id: TestId,
    pub template: &'static Test,
    pub run: Run,
    pub observes: Option<Observation>,
    /// What `run` was fitted to.
    pub(super) calibration: Calibration,
    pub(super) configuration: Configuration,
}

impl ReadyTest {
    /// Returns whether one of the faults lasts until another node takes over.
    fn awaits_new_leader(&self) -> bool {
        let mut ends = self.run.possible_faults().filter_map(|spec| spec.schedule.until.as_ref());
        ends.any(|until| until.other_leader)
    }

    /// Like `awaits_new_leader`. If the store reports no leader, its writes show that another node took over.
    pub(super) fn awaits_takeover(&self) -> bool {
        self.run.possible_faults().any(|spec| spec.schedule.until.is_some())
    }
}

/// The standard suite for one guarantee, as far as we can plan it yet.
#[derive(Clone)]
pub(crate) struct Survey {
    /// The tests whose earlier stages have ended, including the tests that have already run.
    pub tests: Vec<ReadyTest>,
    /// `None` while some tests still wait for a measurement.
    pub failover: Option<Failover>,
    pub scope: StandardScope,
    /// The test of crash images, once it is due.
    pub images: Option<&'static Test>,
    pub(super) coverage: Coverage,
}

/// What a survey takes as given.
pub(super) struct Basis {
    /// A failover time that replaces the measured one.
    pub failover: Option<Time>,
    pub seed: Seed,
    /// A test that has no draw keeps its usual form.
    pub draws: Draws,
}

impl Survey {
    /// Plans stage after stage, until one has not ended.
    pub(super) fn new(
        suite: &StandardSuite,
        variant: &Variant,
        outcomes: &Outcomes,
        basis: &Basis,
    ) -> Survey {
        let space = &suite.space;
        let scope = StandardScope {
            guarantee: guarantee_name(&space.subject, variant),
            tests: Vec::new(),
            workloads: Vec::new(),
            resources: Resources::default(),
            failover: None,
            stopped_by: None,
            untested: Vec::new(),
        };
        let coverage = Coverage::default();
        let mut survey =
            Survey { tests: Vec::new(), failover: None, scope, images: None, coverage };

        let mut by_stage: Vec<&Test> = TESTS.iter().collect();
        by_stage.sort_by_key(|test| test.stage());
        for stage in by_stage.chunk_by(|test, next| test.stage() == next.stage()) {
            let Some(measured) = survey.measurements(outcomes) else { break };
            survey.scope.resources = resources(&measured);
            let baseline = measured.first().map(|(_, baseline)| baseline);
            survey.scope.stopped_by = baseline
                .map(|baseline| baseline.result)
                .filter(|result| *result != RunResult::Pass);
            if survey.scope.stopped_by.is_some() {
                break;
            }

            if stage[0].measures.is_none() {
                let measured = || failover(&measured, variant, survey.awaits_new_leader());
                let failover = basis.failover.map_or_else(measured, Failover::Given);
                survey.failover = Some(failover);
                survey.scope.failover =
                    (failover != Failover::NotMeasurable).then(|| failover.describe());
            }

            let takeovers = Takeovers::new(&survey.tests, outcomes, variant);
            let latency = baseline.and_then(|baseline| baseline.latency);
            let rate_limit = baseline.and_then(|baseline| baseline.rate_limit);
            let convergence = measured.iter().filter_map(|(_, test)| test.convergence).max();
            let calibration = Calibration {
                convergence,
                // Without any failover, the suite is already undecided, and the target may be wrong.
                survives_a_loss: takeovers.has_any() || stage.iter().any(|test| test.insists),
                startup: baseline.map_or(Micros(0), |baseline| baseline.startup),
                rate_limit,
                resources: survey.scope.resources,
                ..Calibration::new(survey.failover, latency)
            };
            for test in stage.iter().flat_map(|test| test.instances(variant)) {
                let name = test_name(&space.subject, variant, &test);
                if !takeovers.call_for(test.template, variant, suite.selection.names(&name)) {
                    continue;
                }

                let configuration = &match basis.draws.get(&name) {
                    Some(draw) => {
                        let seed = basis.seed.child(&variant.name).child(&test.name());
                        Configuration::new(&test, variant, draw.clone(), seed)
                            .expect("it was checked")
                    }
                    None => Configuration::usual(&test, variant, Seed(0)),
                };
                let store = Store { space, variant, calibration, configuration };
                survey.add(&test, &store, store.fit(&test, &survey.coverage), outcomes);
            }
        }

        survey.scope.untested.extend(Takeovers::new(&survey.tests, outcomes, variant).untested());
        if variant.name == space.subject.variants[0].name {
            survey.scope.untested.extend(space.subject.excluded.iter().cloned());
        }
        survey.list_workloads(space, variant);
        survey.list_unchecked(variant);
        survey
    }

    /// Returns what the planned tests measured, or `None` if one of them has not ended.
    fn measurements(&self, outcomes: &Outcomes) -> Option<Vec<(&'static Test, Outcome)>> {
        let measured = |test: &ReadyTest| Some((test.template, *outcomes.get(&test.run.name)?));
        self.tests.iter().map(measured).collect()
    }

    /// Returns whether some planned fault lasts until another node takes over.
    fn awaits_new_leader(&self) -> bool {
        self.tests.iter().any(ReadyTest::awaits_new_leader)
    }

    fn add(&mut self, test: &Instance, store: &Store<'_>, fitted: Fitted, outcomes: &Outcomes) {
        let template = test.template;
        let id = test_id(&store.space.subject, store.variant, test);
        let name = id.to_string();

        let Fitted { run, mut obstacle } = fitted;
        if template.images.is_some() && obstacle.is_none() {
            self.images = Some(template);
            self.scope.tests.push(name.clone());
        }
        if outcomes.get(&name).is_some_and(|outcome| outcome.had_more_requests) {
            let why = "the test ended while it was still finding new kinds of request";
            obstacle.get_or_insert(Obstacle::Target(why.to_string()));
        }
        let has_missed =
            |outcome: &Outcome| outcome.skipped_a_fault && outcome.result == RunResult::Pass;
        if template.at_each_transition.is_some() && outcomes.get(&name).is_some_and(has_missed) {
            let why = "a task wrote no file, so no fault could hit it; `splitbrain report` shows the skipped fault";
            let obstacle = Obstacle::Target(why.to_string());
            self.scope.untested.push(Untested { name: test.name(), is_partial: true, obstacle });
        }
        if let Some(obstacle) = obstacle {
            let is_partial = run.is_some();
            self.scope.untested.push(Untested { name: test.name(), is_partial, obstacle });
        }

        let Some(run) = run else { return };
        if template.measures != Some(Measurement::Baseline) {
            self.coverage.add(&run);
        }

        let observes = template.measures.map(|measurement| observation(measurement, store));
        self.scope.tests.push(name.clone());
        self.tests.push(ReadyTest {
            id,
            template,
            run: Run { name, ..run },
            observes,
            calibration: store.calibration,
            configuration: store.configuration.clone(),
        });
    }

    /// Lists the checks that the target rules out in every test.
    fn list_unchecked(&mut self, variant: &Variant) {
        let mut unchecked = Vec::new();
        if let Some(why) = variant.why_no_progress() {
            unchecked.push((PROGRESS, why));
        }

        let has_replicas = variant.base.target.nodes > 1 && !variant.base.workload.is_commands();
        if has_replicas && !variant.description.capabilities().contains(&Capability::LocalRead) {
            unchecked.push((
                "replicas",
                "they were not compared, because the target has no local reads",
            ));
        }

        // Without these keys, whole tests or steps are left out.
        let lacks = |need| check_need(need, variant, Calibration::ASSUMED).is_err();
        if !lacks(Need::History) && lacks(Need::LargeValues) {
            unchecked.push(("large-values", "the target has no setting `value-size`"));
        }
        if has_replicas && lacks(Need::Snapshots) {
            unchecked.push(("installing a snapshot", "the target has no `snapshots`"));
        }

        if variant.guarantee.nodes.is_empty() && !lacks(Need::Minority) && variant.sizes[0] < LARGE
        {
            let why = "no guarantee under `explore` lists that size, as in `nodes: [3, 5]`";
            unchecked.push(("5 nodes", why));
        }

        // Each test then hits other nodes, and none is missing from the list.
        let spared = variant.guarantee.except.iter().filter(|(faults, _)| faults.contains(" of "));
        let spared: Vec<_> = spared
            .map(|(faults, why)| {
                (faults.replace('*', "any fault"), format!("not guaranteed: {why}"))
            })
            .collect();
        unchecked.extend(spared.iter().map(|(faults, why)| (faults.as_str(), why.as_str())));

        for (name, why) in unchecked {
            let obstacle = Obstacle::Target(why.to_string());
            self.scope.untested.push(Untested {
                name: name.to_string(),
                is_partial: false,
                obstacle,
            });
        }
    }

    /// Names the workloads that the tests run, and those that the target could run but they don't.
    fn list_workloads(&mut self, space: &Space, variant: &Variant) {
        // Under a rate limit, the baseline has workloads that meet no fault.
        let mut coverage = self.coverage.clone();
        if let [baseline] = &self.tests[..] {
            coverage.add(&baseline.run);
        }

        self.scope.workloads = coverage.names();
        self.scope.untested.extend(coverage.untested(&space.combinable_workloads(), variant));
    }
}

/// Lists the sizes, and the values in the target's `vary`, that none of these `tests` has.
pub(super) fn undrawn(subject: &Subject, variant: &Variant, tests: &[&ReadyTest]) -> Vec<Untested> {
    let targets = tests.iter().filter_map(|test| test.run.target.as_ref());
    let had: BTreeSet<(String, String)> =
        targets.flat_map(|target| target.with_defaults(&subject.kinds).all_settings()).collect();

    let mut sizes = configuration::sizes(variant);
    sizes.retain(|size| tests.iter().all(|test| test.configuration.nodes != *size));
    let mut names: Vec<String> = sizes.iter().map(|size| format!("{size} nodes")).collect();
    for (setting, mut values) in subject.varied_settings(variant) {
        values.retain(|value| !had.contains(&(setting.clone(), value.clone())));
        names.extend(values.iter().map(|value| format!("{setting}={value}")));
    }

    let obstacle = Obstacle::Target("no test that ran drew that value".to_string());
    let untested = |name| Untested { name, is_partial: false, obstacle: obstacle.clone() };
    names.into_iter().map(untested).collect()
}

/// Returns the outcomes that a guarantee's survey depends on: the measurements, and the tests that left a gap.
pub(super) fn decisive(subject: &Subject, variant: &Variant, outcomes: &Outcomes) -> Outcomes {
    let mut decisive = Outcomes::new();
    for test in list::instances(variant) {
        let name = test_name(subject, variant, &test);
        let Some(outcome) = outcomes.get(&name) else { continue };

        let has_missed = test.template.at_each_transition.is_some() && outcome.skipped_a_fault;
        if test.template.measures.is_some() || outcome.had_more_requests || has_missed {
            decisive.insert(name, *outcome);
        }
    }
    decisive
}

/// Returns a standard test's identity.
pub(super) fn test_id(subject: &Subject, variant: &Variant, test: &Instance) -> TestId {
    TestId { guarantee: guarantee_name(subject, variant), name: test.name(), is_standard: true }
}

/// Returns a test's name, which starts with its guarantee if the target has several.
pub(super) fn test_name(subject: &Subject, variant: &Variant, test: &Instance) -> String {
    test_id(subject, variant, test).to_string()
}

fn guarantee_name(subject: &Subject, variant: &Variant) -> Option<String> {
    (subject.variants.len() > 1).then(|| variant.name.clone())
}

/// Combines the resources that the measuring tests saw in use. The baseline comes first.
fn resources(measured: &[(&Test, Outcome)]) -> Resources {
    let combine = |all: Resources, seen: Resources| Resources {
        peer_links: all.peer_links.max(seen.peer_links),
        connections: all.connections.max(seen.connections),
        wall_clock: all.wall_clock.max(seen.wall_clock),
        mapped_files: all.mapped_files.max(seen.mapped_files),
        // A restart writes files even if the store keeps its data in memory.
        disks: all.disks,
    };
    measured.iter().map(|(_, outcome)| outcome.resources).reduce(combine).unwrap_or_default()
}

/// Returns the failover time for the first cause that worked.
fn failover(
    measured: &[(&Test, Outcome)],
    variant: &Variant,
    awaited_new_leader: bool,
) -> Failover {
    let mut times = BTreeMap::new();
    for (test, outcome) in measured {
        let Some(Measurement::Failover(cause)) = test.measures else { continue };
        // The later tests only cut the links between the nodes, so a cut that included services says nothing
        // about their failover time.
        let was_wider = test.insists && cause == Cause::Cut && !variant.services().is_empty();
        let time = if was_wider { None } else { outcome.failover };
        times.insert(cause, time);
    }

    if let Some((cause, time)) = times.iter().find_map(|(cause, time)| Some((*cause, (*time)?))) {
        return Failover::Measured(cause, time);
    }
    if awaited_new_leader { Failover::Missing } else { Failover::NotMeasurable }
}

/// Returns what a measuring test observes. Tracing slows the nodes down, so we only watch their
/// clocks while that could still rule out a test.
fn observation(measurement: Measurement, store: &Store<'_>) -> Observation {
    let tests = list::instances(store.variant);
    let mut clock_tests = tests.filter(|test| test.template.uses == Some(Resource::WallClock));
    let is_open = match measurement {
        Measurement::Baseline => clock_tests.any(|test| {
            let configuration = &Configuration::usual(&test, store.variant, Seed(0));
            Store { configuration, ..*store }.fit(&test, &Coverage::default()).run.is_some()
        }),
        Measurement::Failover(_) => store.calibration.resources.wall_clock == Use::Unused,
    };
    if is_open { Observation::ResourcesAndClocks } else { Observation::Resources }
}
