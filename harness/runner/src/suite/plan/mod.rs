//! Plans a suite's runs, filling in defaults and making all random choices. Only roles such as
//! `leader`, and conditions, are resolved later, during the run.
//!
//! An ordinary test becomes one planned run, and a canary becomes up to three. For example, the
//! canary `canary-stale` becomes:
//!
//! - `canary-stale` itself, which must fail;
//! - `canary-stale-control`, with the same faults, seed and workload on the protected target;
//! - `canary-stale-fault-free`, which is shared by canaries with the same target and workload.
//!
//! [`PlannedRun::to_suite`] returns a suite that plans to the same run again.

mod imaging;
mod mix;
mod text;
mod workloads;

use std::collections::{BTreeMap, BTreeSet};

use glob::Pattern;
use rand::RngExt;
use splitbrain_config::nearest;
use splitbrain_config::units::{Rate, Time};
use splitbrain_history::level::Level;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_record::{
    CrashImage, Diagnostic, Draw, Examination, Expect, FaultId, FaultKind, KnownBug, Numbered,
    Purpose, RequiredEvidence, RunId, RunRole, StepId, Symptom,
};
use splitbrain_targets::KnownTargets;
use splitbrain_targets::Membership;
use splitbrain_targets::ProcessList;
use splitbrain_targets::ProcessRole;
use splitbrain_targets::loading::TargetSpec;
use splitbrain_testbed::Instrument;
use splitbrain_testbed::cluster::ClusterSpec;
use splitbrain_testbed::status::Polling;
use splitbrain_workloads::WorkloadSpec;
use thiserror::Error;

pub(crate) use self::imaging::CrashedDirectory;
pub use self::imaging::{ImageData, Imaging, Source};
use super::checks::Checks;
use super::fault::FaultSpec;
use super::gates::Gates;
use super::regions::Regions;
use super::steps::{self, Step};
use super::stop::Stop;
use super::{Defaults, FORMAT_VERSION, Run, Suite, limits};
use splitbrain_faults::AnyFault;
use splitbrain_faults::schedule::{Condition, FaultPlan, Schedule};
use splitbrain_faults::trigger::During;

pub use splitbrain_faults::schedule::{End, PlannedFault, Start};
pub use text::render;

/// A run with all defaults filled in and all random choices made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedRun {
    /// The run's identity, from which its name is derived.
    pub id: RunId,
    /// Whether this is a test, a canary, or a run that supports a canary.
    pub purpose: Purpose,
    /// The store under test, with every setting filled in.
    pub target: TargetSpec,
    /// The operations that the clients send.
    pub workload: WorkloadSpec,
    /// Additional workloads that run at the same time.
    pub alongside: Vec<WorkloadSpec>,
    /// The consistency level that the target guarantees; `None` is the strongest.
    pub consistency: Option<Level>,
    /// The workloads that have a different level, by name.
    pub levels: BTreeMap<String, Level>,
    /// The simulated distances between nodes.
    pub regions: Option<Regions>,
    /// The number of clients.
    pub clients: u16,
    /// The total operations per second, across all clients.
    pub rate: Rate,
    /// How long the load lasts.
    pub duration: Time,
    /// How long a client waits before giving up on an operation.
    pub timeout: Time,
    /// The seed for all randomness in the run. A control uses its canary's seed.
    pub seed: Seed,
    /// The faults, numbered by earliest start time. The faults in steps come last, in their order.
    pub faults: Vec<PlannedFault>,
    /// Whether each fault waits until all earlier faults have started or been skipped.
    pub in_order: bool,
    /// Which faults must take effect.
    pub evidence: RequiredEvidence,
    /// Whether all files are synced before the load.
    pub sync_before_load: bool,
    /// The run's role in crash image testing, if any. Suites can't set this.
    pub imaging: Option<Imaging>,
    /// What to find out about the store, for planning later runs. Suites can't set this.
    pub observes: Option<Observation>,
    /// What the seed drew for a standard test, in words. Suites can't set this.
    pub draw: Draw,
    /// Whether the faults go on after a crash, with the node restarted. Suites can't set this.
    pub outlasts_crashes: bool,
    /// The thresholds on measured values.
    pub gates: Gates,
    /// The user's checks.
    pub checks: Checks,
    /// The longest that a connected majority may take to respond to writes.
    pub liveness: Option<Time>,
    /// Whether a connected majority must accept writes even if the target doesn't guarantee it.
    pub progress: bool,
    /// When to take a backup, whose restored copy is compared with the history.
    pub backup: Option<Time>,
    /// The assertions that must hold in at least one of the suite's runs. A saved plan leaves them
    /// out.
    pub required_assertions: BTreeSet<String>,
    /// The condition that ends the run.
    pub stop: Stop,
    /// The bugs that the user tolerates.
    pub known: Vec<KnownBug>,
    /// The expected verdict.
    pub expect: Expect,
    /// Other symptoms that a canary is allowed to show.
    pub may_break: Vec<Symptom>,
    /// The control's target, if the run is a canary.
    pub control: Option<TargetSpec>,
}

/// What a run observes besides its history; see [`splitbrain_record::Resources`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Observation {
    /// The links and disks in use.
    Resources,
    /// The clocks as well, which needs the tracer.
    ResourcesAndClocks,
}

impl PlannedRun {
    /// Returns whether the test has `steps`.
    pub fn has_steps(&self) -> bool {
        self.faults.iter().any(|fault| fault.step.is_some())
    }

    /// Returns the run's name, which is unique among a suite's planned runs.
    pub fn name(&self) -> String {
        self.id.to_string()
    }

    /// Returns whether the run shows how the store behaves when nothing goes wrong.
    pub fn is_baseline(&self) -> bool {
        self.observes.is_some() && self.faults.is_empty()
    }

    /// Returns whether any fault hits the nodes' very first start.
    pub fn hits_first_start(&self) -> bool {
        self.faults.iter().any(|fault| fault.start.is_in_first_start())
    }

    /// Returns the processes that the run starts with.
    pub fn processes(&self) -> ProcessList {
        self.target.processes(self.workload.is_commands())
    }

    /// Returns the processes whose data directories make up a crash image.
    pub fn recorded_processes(&self) -> Vec<NodeId> {
        self.target.processes(false).select(|process| {
            process.membership == Membership::Member
                && !matches!(process.role, ProcessRole::Sidecar(_))
        })
    }

    fn polling(&self) -> Polling {
        let is_about_roles =
            |planned: &PlannedFault| planned.awaits_role() || planned.ends_on_role();
        if !self.gates.is_empty() || self.faults.iter().any(is_about_roles) {
            Polling::Normal
        } else if self.stop == Stop::AfterFaults {
            Polling::Slow
        } else if self.faults.is_empty() {
            Polling::Calm
        } else {
            Polling::Normal
        }
    }

    /// Returns whether crash images will be cut from this run.
    pub fn is_recorded(&self) -> bool {
        self.imaging == Some(Imaging::Record)
            || self.image().is_some_and(|image| image.examination == Examination::Recording)
    }

    /// Returns the crash image from which this run starts.
    pub fn image(&self) -> Option<&CrashImage> {
        if let Some(Imaging::Recover(image, _)) = &self.imaging { Some(image) } else { None }
    }

    /// Returns whether `known` lists an anomaly. Only the judge can then tell whether a violation fails
    /// the run, because it may follow from the known one.
    pub fn has_known_anomaly(&self) -> bool {
        self.known.iter().any(|bug| bug.anomalies().count() > 0)
    }

    /// Describes the faults that the suite lists, such as `kill for 2s`, leaving out anything
    /// chosen by the seed.
    pub fn listed_faults(&self) -> Vec<String> {
        let describe = |planned: &PlannedFault| match &planned.end {
            End::Complete => planned.fault.kind().to_string(),
            End::After(time) => format!("{} for {time}", planned.fault.kind()),
            End::Until { at_most, .. } => format!("{} for at most {at_most}", planned.fault.kind()),
        };
        let mut faults: Vec<_> =
            self.faults.iter().filter(|fault| !fault.optional).map(describe).collect();
        faults.sort();
        faults
    }

    /// Returns the plan details that the testbed needs.
    pub fn cluster_spec(&self) -> ClusterSpec {
        let observes_clocks = self.observes == Some(Observation::ResourcesAndClocks);
        let tracer = observes_clocks.then_some(Instrument::Tracer);
        let recording = self.is_recorded().then_some(Instrument::Recording);
        let mut instruments: BTreeSet<_> = tracer.into_iter().chain(recording).collect();

        let mut named_instruments: BTreeMap<String, BTreeSet<Instrument>> = BTreeMap::new();
        for planned in &self.faults {
            for (name, instrument) in planned.instruments() {
                match name {
                    Some(name) => named_instruments.entry(name).or_default().insert(instrument),
                    None => instruments.insert(instrument),
                };
            }
        }

        ClusterSpec {
            polling: self.polling(),
            instruments,
            named_instruments,
            has_commands: self.workload.is_commands(),
            required_assertions: self.required_assertions.clone(),
            distances: self.regions.iter().flat_map(Regions::distances).collect(),
        }
    }
}

/// The error when no test in a suite matches a pattern.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(transparent)]
pub struct NoMatchingRun(Diagnostic);

/// Plans a suite's runs, in execution order. `only` is a glob pattern on their names. Selecting a
/// *canary* (a test that's expected to fail) also includes its supporting runs: its control, which
/// has safe settings, and a fault-free run if needed.
///
/// The suite must come from [`parse`](super::parse) with the same target kinds.
pub fn expand(
    suite: &Suite,
    kinds: &KnownTargets,
    seed: Seed,
    only: Option<&str>,
) -> Result<Vec<PlannedRun>, NoMatchingRun> {
    expand_repeated(suite, kinds, seed, only, 1)
}

/// Like [`expand`], with each test planned several `times`. The repetitions get different plans, unless the
/// test has its own seed.
pub fn expand_repeated(
    suite: &Suite,
    kinds: &KnownTargets,
    seed: Seed,
    only: Option<&str>,
    times: u32,
) -> Result<Vec<PlannedRun>, NoMatchingRun> {
    // A malformed pattern matches nothing.
    let pattern = Pattern::new(only.unwrap_or("*")).unwrap_or_default();

    let mut planned: Vec<PlannedRun> = Vec::new();
    for run in suite.tests.iter().filter(|run| pattern.matches(&run.name)) {
        // Validation ensures that every run has a target.
        let Some(target) = run.target.as_ref().or(suite.target.as_ref()) else { continue };
        for repetition in Numbered::all(times) {
            let id = RunId { repetition, ..RunId::own(&run.name) };
            let main = plan(suite, run, id, target.with_defaults(kinds), kinds, seed);
            // Canaries can share a fault-free run, so look for one that's already planned.
            let supporting = supporting_runs(&main, &mut planned);
            planned.push(main);
            planned.extend(supporting);
        }
    }

    // If we skip any tests, we can't require the assertions, since a skipped test might be what
    // reaches them.
    if !suite.tests.iter().all(|run| pattern.matches(&run.name)) {
        planned.iter_mut().for_each(|run| run.required_assertions.clear());
    }

    if planned.is_empty()
        && let Some(pattern) = only
    {
        return Err(no_match(suite, pattern));
    }
    Ok(planned)
}

/// Returns a canary's control and fault-free run. If an `earlier` fault-free run can be shared, we
/// add the canary's name to it for the judge, instead of returning a new one. Ordinary runs have no
/// supporting runs.
fn supporting_runs(canary: &PlannedRun, earlier: &mut [PlannedRun]) -> Vec<PlannedRun> {
    let Some(protected) = &canary.control else { return Vec::new() };
    let control = plan_control(canary, protected);
    if !needs_fault_free_run(canary) {
        return vec![control];
    }

    for run in earlier {
        if is_same_without_faults(run, canary)
            && let Purpose::FaultFree { shared_with: others, .. } = &mut run.purpose
        {
            others.push(canary.name());
            return vec![control];
        }
    }

    let fault_free = PlannedRun {
        id: canary.id.with_role(RunRole::FaultFree),
        purpose: Purpose::FaultFree { of: canary.name(), shared_with: Vec::new() },
        duration: canary.duration.min(limits::FAULT_FREE),
        backup: None,
        faults: Vec::new(),
        target: canary.target.clone(),
        ..control.clone()
    };
    vec![control, fault_free]
}

/// Returns whether two runs test the same thing, ignoring their faults.
fn is_same_without_faults(run: &PlannedRun, other: &PlannedRun) -> bool {
    run.target == other.target
        && run.workload == other.workload
        && run.checks == other.checks
        && run.consistency == other.consistency
        && run.levels == other.levels
        && run.regions == other.regions
}

/// Returns a canary's control: the same run on the `protected` target, where it must pass.
fn plan_control(canary: &PlannedRun, protected: &TargetSpec) -> PlannedRun {
    PlannedRun {
        id: canary.id.with_role(RunRole::Control),
        purpose: Purpose::Control { of: canary.name() },
        target: protected.clone(),
        gates: Gates::default(),
        liveness: None,
        progress: false,
        known: Vec::new(),
        // A control proves something only if it passes the whole run.
        stop: Stop::AtEnd,
        expect: Expect::Pass,
        may_break: Vec::new(),
        control: None,
        ..canary.clone()
    }
}

/// Returns whether a canary needs a fault-free run. If it can fail without faults, it could fail
/// that run too, so it doesn't get one.
fn needs_fault_free_run(canary: &PlannedRun) -> bool {
    match canary.expect {
        Expect::FailWithoutFaults(_) => false,
        Expect::FailCheck(_) => !canary.faults.is_empty(),
        Expect::Pass | Expect::Fail(_) => true,
    }
}

/// Returns the names for a canary's control and its fault-free run.
pub fn supporting_names(canary: &str) -> [String; 2] {
    [RunRole::Control, RunRole::FaultFree]
        .map(|role| RunId::own(canary).with_role(role).to_string())
}

fn no_match(suite: &Suite, pattern: &str) -> NoMatchingRun {
    let names: Vec<&str> = suite.tests.iter().map(|run| run.name.as_str()).collect();
    let is_its_canary = |name: &&&str| supporting_names(name).contains(&pattern.to_string());
    let help = match (names.iter().find(is_its_canary), nearest(pattern, names.iter().copied())) {
        (Some(canary), _) => format!("`{pattern}` runs with its canary: choose `{canary}`"),
        (None, Some(name)) => format!("did you mean `{name}`?"),
        (None, None) => "`*` matches anything, as in `leader-*`".to_string(),
    };

    let message = format!(
        "no test in the suite `{}` matches `{pattern}`\n  = note: its tests are {}",
        suite.suite,
        names.join(", ")
    );
    NoMatchingRun(Diagnostic::new(message, help))
}

/// Plans one run on `target`. If the run has no seed of its own, we derive one from `seed`.
fn plan(
    suite: &Suite,
    run: &Run,
    id: RunId,
    target: TargetSpec,
    kinds: &KnownTargets,
    seed: Seed,
) -> PlannedRun {
    let Defaults { clients, rate, duration, timeout, checks } = run.load(suite);
    let seed = run.seed.unwrap_or_else(|| seed.child(&id.to_string()));
    let Run { workload, alongside, .. } = run.adapted_to(&target, kinds);

    // A saved plan already lists its target's bugs.
    let of_target = target
        .kind_in(kinds)
        .map(|kind| kind.tolerated_bugs(suite.accept_bugs))
        .unwrap_or_default();
    let shared = suite.known.iter().cloned().chain(of_target);
    let mut known = run.known.clone();
    known.extend(shared.filter(|bug| bug.applies_to(&run.name) && !run.known.contains(bug)));

    PlannedRun {
        id,
        purpose: match run.expect {
            Expect::Pass => Purpose::Test,
            _ => Purpose::Canary,
        },
        faults: plan_faults(run, target.nodes, duration, &mut seed.stream("plan")),
        in_order: run.in_order,
        evidence: run.evidence,
        sync_before_load: run.sync_before_load.unwrap_or(true),
        imaging: None,
        observes: None,
        draw: Draw::default(),
        outlasts_crashes: false,
        target,
        consistency: run.level(suite),
        levels: run.levels.clone(),
        workload,
        alongside,
        regions: run.regions.clone().or_else(|| suite.regions.clone()),
        clients,
        rate,
        duration,
        timeout,
        seed,
        gates: run.gates.clone(),
        checks,
        liveness: run.liveness,
        progress: run.progress,
        backup: run.backup,
        required_assertions: suite.require_assertions.clone(),
        known,
        stop: run.stop,
        expect: run.expect.clone(),
        may_break: run.may_break.clone(),
        control: run.control.as_ref().map(|control| control.with_defaults(kinds)),
    }
}

/// Returns a run's scheduled and mix faults, numbered by start time, followed by its steps' faults.
fn plan_faults(run: &Run, nodes: u16, duration: Time, rng: &mut Stream) -> Vec<PlannedFault> {
    let mut faults = Vec::new();
    for FaultSpec { fault, schedule } in &run.faults {
        for start in starts(schedule, duration, rng) {
            faults.push(plan_fault(fault.randomized(nodes, rng), start, schedule));
        }
    }
    if let Some(mix) = &run.mix {
        faults.extend(mix::draw(mix, nodes, duration, rng));
    }

    // A fault that waits for a labeled fault can't start before it.
    let mut labeled: BTreeMap<String, Time> = BTreeMap::new();
    let earliest = |fault: &PlannedFault, labeled: &BTreeMap<String, Time>| {
        let awaited = awaited_label(&fault.start).and_then(|label| labeled.get(label));
        fault.start.earliest().max(awaited.copied().unwrap_or(Time::ZERO))
    };
    for fault in &faults {
        let time = earliest(fault, &labeled);
        if let Some(label) = &fault.label {
            labeled.entry(label.clone()).or_insert(time);
        }
    }

    // The sort is stable, so faults with the same start keep their order from the suite.
    faults.sort_by_key(|fault| earliest(fault, &labeled));
    faults.extend(plan_steps(&run.steps, nodes, duration, rng));
    for (number, fault) in (1..).zip(&mut faults) {
        fault.id = FaultId(number);
    }
    faults
}

/// Returns the faults in `steps`, with every repetition written out.
fn plan_steps(steps: &[Step], nodes: u16, duration: Time, rng: &mut Stream) -> Vec<PlannedFault> {
    let mut faults = Vec::new();
    for (number, step) in (1..).zip(steps::unrolled(steps)) {
        for FaultSpec { fault, schedule } in step {
            let mut schedule =
                Schedule { at: schedule.at.or(Some(Time::ZERO)), ..schedule.clone() };
            // A store may refuse a change for good, and the load would never end.
            if fault.kind() == FaultKind::Membership && schedule.until.is_none() {
                schedule.lasts.get_or_insert(duration);
            }

            let awaits_fault = schedule.trigger.as_ref().is_some_and(|it| it.label.is_some());
            let limit = if awaits_fault { limits::DURATION_MAX } else { duration };
            for start in starts(&schedule, limit, rng) {
                let planned = plan_fault(fault.randomized(nodes, rng), start, &schedule);
                faults.push(PlannedFault { step: Some(StepId(number)), ..planned });
            }
        }
    }
    faults
}

fn awaited_label(start: &Start) -> Option<&String> {
    let Start::When { condition, .. } = start else { return None };
    condition.trigger.as_ref()?.label.as_ref()
}

/// Returns the start for each fault that a schedule produces.
fn starts(schedule: &Schedule, duration: Time, rng: &mut Stream) -> Vec<Start> {
    let at_most = schedule.at_most.unwrap_or(duration);
    let times = start_times(schedule, duration, rng).into_iter();

    if let Some(condition) = &schedule.when {
        let start = |from| Start::When { condition: condition.clone(), from, at_most };
        return times.map(start).collect();
    }
    let Some(trigger) = &schedule.trigger else { return times.map(Start::At).collect() };

    let at_most = match schedule.every {
        // Each repetition waits for the event until the next one takes over.
        Some(every) => at_most.min(every),
        // A wait for a labeled fault ends if that fault is skipped, so `at-most` is left to `until`.
        None if trigger.label.is_some() && schedule.until.is_some() => duration,
        None => at_most,
    };
    let condition = Condition { trigger: Some(trigger.clone()), ..Condition::default() };
    let start = |time| {
        let from = if trigger.during == During::FirstStart { Time::ZERO } else { time };
        Start::When { condition: condition.clone(), from, at_most }
    };
    times.map(start).collect()
}

/// Returns when each of a schedule's faults starts, or begins to wait for its condition.
fn start_times(schedule: &Schedule, duration: Time, rng: &mut Stream) -> Vec<Time> {
    let first = schedule.at.unwrap_or(limits::LEAD_IN);
    let Some(every) = schedule.every else { return vec![first] };

    let last = latest_repetition(schedule, duration);
    let jitter = schedule.jitter.unwrap_or(Time::ZERO).as_millis();
    let mut starts = Vec::new();
    for number in 0..repetitions(schedule, duration) {
        let millis = u64::from(first.as_millis()) + number as u64 * u64::from(every.as_millis());
        let regular = Time::from_millis(u32::try_from(millis).unwrap_or(u32::MAX));
        let delay = Time::from_millis(rng.random_range(0..=jitter));
        starts.push(regular.plus(delay).min(last));
    }
    starts
}

fn end(schedule: &Schedule) -> End {
    match &schedule.until {
        Some(condition) => End::Until { condition: condition.clone(), at_most: longest(schedule) },
        None => schedule.lasts.map_or(End::Complete, End::After),
    }
}

/// Returns the longest time that a fault can be active.
pub(super) fn longest(schedule: &Schedule) -> Time {
    let limit = if schedule.until.is_some() { schedule.at_most } else { schedule.lasts };
    limit.unwrap_or(Time::ZERO)
}

/// Returns the latest time that a repeated fault can start and still heal before the run's tail.
fn latest_repetition(schedule: &Schedule, duration: Time) -> Time {
    duration.minus(limits::TAIL).minus(longest(schedule))
}

/// Returns the number of faults that a schedule yields: one, unless it has `every`.
pub(super) fn repetitions(schedule: &Schedule, duration: Time) -> usize {
    let Some(every) = schedule.every.filter(|every| !every.is_zero()) else { return 1 };
    let first = schedule.at.unwrap_or(limits::LEAD_IN);
    let last = latest_repetition(schedule, duration);
    if last < first {
        return 0;
    }
    (last.minus(first).as_millis() / every.as_millis()) as usize + 1
}

impl PlannedRun {
    /// Returns a suite that plans to this same run, for writing to `plan.yaml`. A canary keeps its
    /// control. A control or fault-free run becomes an ordinary test.
    ///
    /// We lose nothing by setting keys to `None`, since planning already merged the suite's
    /// defaults into the run, `conflicts` into `consistency`, and the faults drawn from `mix` into
    /// `faults`.
    pub fn to_suite(&self, suite: &str) -> Suite {
        let (in_steps, scheduled): (Vec<&PlannedFault>, Vec<&PlannedFault>) =
            self.faults.iter().partition(|fault| fault.step.is_some());
        let steps = in_steps.chunk_by(|fault, next| fault.step == next.step).map(step_spec);

        Suite {
            version: FORMAT_VERSION,
            suite: suite.to_string(),
            seed: None,
            target: None,
            consistency: None,
            conflicts: None,
            regions: None,
            defaults: Defaults::default(),
            require_assertions: BTreeSet::new(),
            standard: false,
            workload: None,
            skip: BTreeMap::new(),
            accept_bugs: false,
            known: Vec::new(),
            tests: vec![Run {
                name: self.name(),
                target: Some(self.target.clone()),
                workload: self.workload.clone(),
                alongside: self.alongside.clone(),
                consistency: self.consistency,
                levels: self.levels.clone(),
                conflicts: None,
                regions: self.regions.clone(),
                clients: Some(self.clients),
                rate: Some(self.rate),
                duration: Some(self.duration),
                timeout: Some(self.timeout),
                seed: Some(self.seed),
                faults: scheduled.into_iter().map(fault_spec).collect(),
                steps: steps.collect(),
                mix: None,
                in_order: self.in_order,
                evidence: self.evidence,
                sync_before_load: if self.sync_before_load { None } else { Some(false) },
                gates: self.gates.clone(),
                checks: self.checks.clone(),
                liveness: self.liveness,
                progress: self.progress,
                backup: self.backup,
                known: self.known.clone(),
                stop: self.stop,
                expect: self.expect.clone(),
                may_break: self.may_break.clone(),
                control: self.control.clone(),
            }],
        }
    }

    /// Returns the fault plan for the injector to execute.
    pub fn fault_plan(&self) -> FaultPlan {
        FaultPlan {
            faults: self.faults.clone(),
            in_order: self.in_order,
            regions: self.regions.as_ref().map(|regions| regions.nodes.clone()).unwrap_or_default(),
            seed: self.seed,
        }
    }
}

/// Creates a fault; the caller numbers it after sorting.
fn plan_fault(fault: AnyFault, start: Start, schedule: &Schedule) -> PlannedFault {
    let Schedule { before, keep, follow, otherwise, optional, .. } = *schedule;
    PlannedFault {
        id: FaultId(0),
        fault,
        step: None,
        retry: 0,
        start,
        end: end(schedule),
        before,
        keep,
        follow,
        otherwise,
        // The event need not happen in every period.
        optional: optional || (schedule.every.is_some() && schedule.trigger.is_some()),
        label: schedule.label.clone(),
    }
}

/// Converts one step's faults back to their suite form.
fn step_spec(faults: &[&PlannedFault]) -> Step {
    Step { repeat: None, faults: faults.iter().copied().map(fault_spec).collect() }
}

/// Converts the fault back to its suite form. A suite has a single time limit, `at_most`, for both
/// the start and end conditions. If the plan has two, we use the end's limit.
fn fault_spec(planned: &PlannedFault) -> FaultSpec {
    let PlannedFault { before, keep, follow, otherwise, optional, .. } = *planned;
    let mut schedule = Schedule {
        before,
        keep,
        follow,
        otherwise,
        optional,
        label: planned.label.clone(),
        ..Schedule::default()
    };

    match &planned.start {
        Start::At(at) => schedule.at = Some(*at),
        Start::When { condition, from, at_most } => {
            schedule.at = Some(*from);
            // The plan stores a suite's `trigger` as a condition with no other fields.
            match &condition.trigger {
                Some(trigger) => schedule.trigger = Some(trigger.clone()),
                None => schedule.when = Some(condition.clone()),
            }
            schedule.at_most = Some(*at_most);
        }
    }

    match &planned.end {
        End::Complete => {}
        End::After(time) => schedule.lasts = Some(*time),
        End::Until { condition, at_most } => {
            schedule.until = Some(condition.clone());
            schedule.at_most = Some(*at_most);
        }
    }
    FaultSpec { fault: planned.fault.clone(), schedule }
}
