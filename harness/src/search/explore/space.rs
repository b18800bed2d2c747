//! The plans that a search can run on one target. A plan depends only on the seed, its number, its
//! shape and the election time, so that several machines can share a search.

use std::collections::BTreeMap;

use anyhow::Context as _;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;
use sha2::{Digest as _, Sha256};
use splitbrain_reports::record::{Expectation, Purpose};
use splitbrain_workloads::history::level::Conflicts;
use splitbrain_workloads::seed::Seed;
use splitbrain_workloads::workload::WorkloadSpec;

use super::random;
use super::shapes::{Draw, RANDOM, Shape};
use crate::config::from_json;
use crate::config::units::Time;
use crate::faults::Resource;
use crate::results::hash::hexadecimal;
use crate::run::machine;
use crate::store::description::Description;
use crate::store::spec::{DEFAULT_NODES, SPARES, TargetSpec};
use crate::suite::fault::FaultSpec;
use crate::suite::gates::Gates;
use crate::suite::plan::{self, PlannedRun};
use crate::suite::stop::Stop;
use crate::suite::{Run, limits, validate};

/// How often a plan is drawn again if the target does not support it.
const ATTEMPTS: u32 = 200;

/// The start of a fault that names none. The clients have written some data by then.
const START: Time = Time::from_millis(600);

/// The time from which the events of a trigger count: before any other fault begins.
const TRIGGERS_FROM: Time = Time::from_millis(200);

/// The number of writes that a follower must miss to need a snapshot, if the description has none.
const BEHIND: u32 = 200;

/// The most elements of a set that is read key by key. Every node is asked for each of them, which
/// would otherwise take much longer than the faults.
const ELEMENTS_BY_KEY: u32 = 600;

/// The most clients of any shape.
const CLIENTS_MAX: u16 = 60;

/// The reason why a shape gives no plan.
#[derive(Debug)]
pub(super) enum Refusal {
    /// The target or the machine lacks something.
    Unsupported(String),
    /// The shape is not valid for any target.
    Malformed(String),
}

impl From<String> for Refusal {
    fn from(why: String) -> Refusal {
        Refusal::Unsupported(why)
    }
}

/// A target, and what a search may vary about it.
pub struct Space {
    /// The plan without faults from which all plans derive.
    pub(super) base: PlannedRun,
    /// Whether the user has chosen the workload.
    has_own_workload: bool,
    /// The cluster sizes, the first of which is that of `base`.
    sizes: Vec<u16>,
    description: Description,
    kinds: Vec<Description>,
}

impl Space {
    /// Returns the space around the target, the consistency level and the checks of `plan`. Its
    /// workload and its number of nodes are kept only if the user has chosen them.
    pub fn new(
        plan: PlannedRun,
        (has_own_workload, has_own_size): (bool, bool),
        kinds: &[Description],
    ) -> anyhow::Result<Space> {
        let base = PlannedRun {
            purpose: Purpose::Test,
            faults: Vec::new(),
            in_order: false,
            // These limits were chosen for other faults.
            gates: Gates::default(),
            liveness: None,
            backup: None,
            require: Vec::new(),
            known: Vec::new(),
            stop: Stop::AfterFaults,
            expect: Expectation::Pass,
            control: None,
            ..plan
        };
        let kind = base.target.kind_in(kinds).context("a planned run has a known target")?;
        let description = kind.with(&base.target.all_settings()).map_err(anyhow::Error::msg)?;
        let is_resizable = !has_own_size
            && description.has_own_processes()
            && description.kinds.is_empty()
            && !description.is_sharded();
        // A description that names its size may assume a quorum that is too small for more nodes.
        let largest = description.size().unwrap_or(u16::MAX);
        let own = base.target.nodes;
        let others = [DEFAULT_NODES, 4, 5].into_iter();
        let others = others.filter(|size| is_resizable && *size <= largest && *size != own);
        let sizes = std::iter::once(own).chain(others).collect();
        Ok(Space { base, has_own_workload, sizes, description, kinds: kinds.to_vec() })
    }

    /// Returns a short hash of the description, and of the workload if the user has chosen one.
    pub(super) fn fingerprint(&self) -> String {
        let workload = self.has_own_workload.then_some(&self.base.workload);
        let json =
            serde_json::to_vec(&(&self.description, workload)).expect("these are plain data");
        hexadecimal(&Sha256::digest(json)[..6])
    }

    /// Returns a plan for each target that the search may start, with the most clients.
    pub fn targets(&self) -> Vec<PlannedRun> {
        let mut plans = Vec::new();
        for &nodes in &self.sizes {
            for (spare, snapshots) in [(false, false), (false, true), (true, false), (true, true)] {
                let Ok(target) = self.target(nodes, spare, snapshots) else { continue };
                let plan = PlannedRun { target, clients: CLIENTS_MAX, ..self.base.clone() };
                let is_valid = || self.validated(plan.to_suite(&plan.name).runs.remove(0)).is_ok();
                if plans.is_empty() || (!plans.contains(&plan) && is_valid()) {
                    plans.push(plan);
                }
            }
        }
        plans
    }

    /// Returns the target with this many nodes, a spare node, and frequent snapshots.
    fn target(&self, nodes: u16, spare: bool, snapshots: bool) -> Result<TargetSpec, String> {
        let mut change = TargetSpec { nodes, ..TargetSpec::of_kind("") };
        if spare && self.base.target.spares() == 0 {
            if self.description.spare.is_none() || !self.description.set.contains_key(SPARES) {
                return Err("the target has no spare node".to_string());
            }
            change.set.insert(SPARES.to_string(), "1".to_string());
        }
        // A setting that the user has changed stays.
        let given = self.base.target.all_settings();
        let is_free = |name: &String| {
            let default = self.description.set.get(name).map(|setting| &setting.default);
            given.get(name).is_none_or(|value| Some(value) == default)
        };
        let frequent = self.description.snapshots.iter().flat_map(|frequent| frequent.set.clone());
        change.set.extend(frequent.filter(|(name, _)| snapshots && is_free(name)));
        Ok(change.over(&self.base.target, &self.kinds))
    }

    /// Draws the plan with this `number`, which is the `turn`-th of its shape. The cluster has none of
    /// the sizes in `broken`.
    ///
    /// # Errors
    ///
    /// Why the target supports no plan of this shape.
    pub(super) fn draw(
        &self,
        (shape, turn): (&Shape, u64),
        (seed, number): (Seed, u64),
        election: Time,
        broken: &[u16],
    ) -> Result<PlannedRun, Refusal> {
        if !shape.leaders.is_empty() && !shape.leaders.contains(&self.description.leaders) {
            return Err(
                format!("the target has `leaders: {}`", self.description.leaders.name()).into()
            );
        }
        let mut choices = shape.choose.clone();
        let tasks = self.description.tasks.keys().map(|name| name.as_str().into());
        choices.insert("task".to_string(), tasks.collect());
        let behind = self.description.snapshots.as_ref().and_then(|snapshots| snapshots.behind);
        choices.insert("behind".to_string(), vec![behind.unwrap_or(BEHIND).into()]);
        let sizes = choices.entry("nodes".to_string()).or_default();
        let is_possible = |size: &u16| self.sizes.contains(size) && !broken.contains(size);
        sizes.retain(|size| from_json(size).is_ok_and(|size| is_possible(&size)));
        if sizes.is_empty() {
            sizes.push(self.sizes[0].into());
        }

        let name = name(number);
        let rng = &mut seed.child(&name).stream("explore");
        let mut first_error = None;
        for attempt in 0..ATTEMPTS {
            let turn = (attempt == 0).then(|| (seed.child(&shape.name), turn));
            let draw =
                &mut Draw { choices: &choices, election, rng, turn, values: BTreeMap::new() };
            let run = self.run(shape, draw).and_then(|run| {
                Ok(self.validated(Run {
                    name: name.clone(),
                    seed: Some(seed.child(&name)),
                    ..run
                })?)
            });
            match run {
                Ok(plan) => return Ok(plan),
                Err(error) => first_error.get_or_insert(error),
            };
        }
        Err(first_error.expect("there was an attempt"))
    }

    /// Fills in a shape. Makes the checks that need no other process, as validation may.
    fn run(&self, shape: &Shape, draw: &mut Draw<'_>) -> Result<Run, Refusal> {
        let nodes = read(&draw.value("nodes")?)?;
        let (spare, snapshots) = (read(&draw.value("spare")?)?, read(&draw.value("snapshots")?)?);
        let target = self.target(nodes, spare, snapshots)?;
        let duration: Time = read(&draw.fill(&shape.duration)?)?;
        let mut faults: Vec<FaultSpec> = match shape.name.as_str() {
            RANDOM => random::draw(&self.description, nodes, draw.rng),
            _ => read(&draw.fill(&shape.faults)?)?,
        };
        if faults.is_empty() {
            return Err("the target supports no fault".to_string().into());
        }
        for FaultSpec { fault, schedule } in &mut faults {
            schedule.at.get_or_insert(if schedule.trigger.is_some() {
                TRIGGERS_FROM
            } else {
                START
            });
            if schedule.until.is_some() || schedule.when.is_some() {
                schedule.at_most.get_or_insert(duration);
            }
            // The store may never do what a trigger waits for.
            schedule.drawn = true;
            if let Some(refusal) = fault.refusal(schedule, &self.description) {
                return Err(format!("{}: {}", fault.kind(), refusal.reason).into());
            }
            if let Some(problem) = fault.problems(nodes).first() {
                return Err(format!("{}: {}", fault.kind(), problem.message).into());
            }
            if nodes == 1 && fault.needs().links.is_some() {
                return Err("a single node has no links to other nodes".to_string().into());
            }
        }
        let workload = match self.has_own_workload {
            true => self.base.workload.clone(),
            false => self.supported(read(&draw.value("workload")?)?)?,
        };
        let changes_clocks = |spec: &FaultSpec| spec.fault.needs().resource() == Resource::Clock;
        if ["lock", "jobs"].contains(&workload.name()) && faults.iter().any(changes_clocks) {
            return Err("the leases of this workload need correct clocks".to_string().into());
        }
        let timeout: Time = read(&draw.value("timeout")?)?;
        let mut rate = draw.value("rate")?;
        let adapted = workload.adapted(&self.description.capabilities());
        if matches!(adapted, WorkloadSpec::Set(set) if set.by_key) {
            let most =
                u64::from(ELEMENTS_BY_KEY * 1000).div_ceil(duration.as_millis().max(1).into());
            rate = rate.as_u64().map_or(most, |rate| rate.min(most)).into();
        }
        Ok(Run {
            target: Some(target),
            workload,
            clients: Some(read::<u16>(&draw.value("clients")?)?.min(CLIENTS_MAX)),
            rate: Some(read(&rate)?),
            duration: Some(duration),
            timeout: Some(timeout.min(duration).min(limits::TIMEOUT_MAX)),
            faults,
            ..self.base.to_suite(&self.base.name).runs.remove(0)
        })
    }

    /// Returns the workload if the target can run it, and its promise can be checked with it.
    fn supported(&self, workload: WorkloadSpec) -> Result<WorkloadSpec, String> {
        let (level, can) = (self.base.consistency, self.description.capabilities());
        let adapted = workload.adapted(&can);
        let keeps_siblings = level.and_then(|level| level.conflicts()) == Some(Conflicts::Siblings);
        let is_supported = adapted.needs().iter().all(|need| can.contains(need))
            && level.is_none_or(|level| adapted.supports(level))
            && (workload.name() != "siblings" || keeps_siblings);
        is_supported.then_some(workload).ok_or_else(|| "the target lacks its workload".to_string())
    }

    /// Validates and plans a run.
    fn validated(&self, run: Run) -> Result<PlannedRun, String> {
        let mut suite = self.base.to_suite(&run.name);
        suite.runs = vec![run];
        if let Some(problem) = validate::validate(&suite, &self.kinds).first() {
            return Err(problem.message.clone());
        }
        let plans = plan::expand(&suite, &self.kinds, Seed(0), None);
        let plan = plans.map_err(|error| error.to_string())?.remove(0);
        match machine::obstacle(&plan, &self.description) {
            Some(obstacle) => Err(obstacle.what),
            None => Ok(plan),
        }
    }
}

/// Returns the name of a run, and of its directory.
pub(super) fn name(number: u64) -> String {
    format!("explored-{number:04}")
}

fn read<T: DeserializeOwned>(json: &Json) -> Result<T, Refusal> {
    from_json(json).map_err(Refusal::Malformed)
}
