//! Turns a choice of parts into a plan for one store, or says why there is no such plan.
//!
//! For example, given `single-fault`, `power-failure` and `all-nodes`, we fill in the parts'
//! templates, scale the times to the store's failover, and check the result. If the guarantee has
//! the exception `power-failure of majority`, we refuse the plan as unsupported. If this machine
//! lacks FUSE, the refusal blames the machine instead.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use splitbrain_config::from_json;
use splitbrain_config::units::{Rate, Time};
use splitbrain_faults::schedule::Schedule;
use splitbrain_faults::trigger::EventKind;
use splitbrain_faults::{AnyFault, Feature, Selector};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_record::{Crash, Leaders, Restart};
use splitbrain_runner::run::images::FileOperation;
use splitbrain_runner::suite::fault::FaultSpec;
use splitbrain_runner::suite::mix::Mix;
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_runner::suite::stop::Stop;
use splitbrain_runner::suite::{Run, limits, validate};
use splitbrain_targets::description::Description;
use splitbrain_targets::disk;
use splitbrain_targets::loading::{SPARES, TargetSpec, VALUE_SIZE};
use splitbrain_testbed::host::local::intercept;
use splitbrain_testbed::linux::sandbox;
use splitbrain_tracer::Skew;
use splitbrain_workloads::WorkloadSpec;

use super::calibration::{Calibration, Cause};
use super::catalog::{CRASH_POINT, Catalog, MAIN_FAULT, Need, Part};
use super::random;
use super::steps::{self, Step};
use super::template::{Choices, Draw, literal};
use crate::search::exception;
use crate::search::subject::{Subject, Variant};

/// A fault's default start time. The clients have written some data by then.
const START: Time = Time::from_millis(600);

/// When a trigger starts counting events, which is before any other fault starts.
const TRIGGERS_FROM: Time = Time::from_millis(200);

/// The range for how long a lagging follower misses writes.
const LAG_MIN: Time = Time::from_millis(1500);
const LAG_MAX: Time = Time::from_secs(12);

/// A trigger is overdue after this many failover times for each event, plus the time for a restart.
const ELECTIONS_PER_EVENT: u32 = 4;
const RESTART: Time = Time::from_secs(4);

/// The longest fixed duration that we allow for a `set` workload whose elements the audit must read
/// one by one.
const KEY_BY_KEY_MAX: Time = Time::from_secs(5);

/// The maximum number of clients in any plan.
const CLIENTS_MAX: u16 = 60;

/// How many bytes a large value has, and the operation rate to use with large values. Logs then
/// grow by about a megabyte a second, so they roll over and get compacted within one run.
const LARGE_VALUE: u32 = 50_000;
const LARGE_VALUE_RATE: u32 = 30;

/// A client's timeout is at least this many times the median latency.
const TIMEOUT_IN_LATENCIES: u64 = 20;

/// The reason why a choice of parts gives no plan.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Refusal {
    /// The target lacks something, or does not guarantee it.
    Unsupported(String),
    /// The target supports the plan, but this machine does not.
    Machine(String),
    /// A part is not valid for any target.
    Malformed(String),
}

impl From<String> for Refusal {
    fn from(why: String) -> Refusal {
        Refusal::Unsupported(why)
    }
}

/// The plans that a search can run.
pub(super) struct Space {
    pub subject: Subject,
    pub catalog: Catalog,
    /// The workloads that the user selected, by name; empty for all.
    pub workloads: Vec<String>,
    /// The file operations that we saw in recordings.
    pub file_operations: BTreeSet<FileOperation>,
}

impl Space {
    /// Returns a plan for each target that the search may start, each with the maximum number of
    /// clients.
    pub(super) fn targets(&self) -> Vec<PlannedRun> {
        let mut plans: Vec<PlannedRun> = Vec::new();
        for variant in &self.subject.variants {
            for &nodes in &variant.sizes {
                for plan in self.plans_of_size(variant, nodes) {
                    if !plans.contains(&plan) && self.check(&plan).is_ok() {
                        plans.push(plan);
                    }
                }
            }
        }
        plans
    }

    /// Returns plans with this many nodes: with and without a spare node, snapshots and large values.
    fn plans_of_size(&self, variant: &Variant, nodes: u16) -> Vec<PlannedRun> {
        let mut targets = Vec::new();
        for spare in [false, true] {
            let Ok(plain) = self.target(variant, nodes, spare, false) else { continue };
            targets.extend([self.with_large_values(variant, &plain), plain]);
            targets.extend(self.target(variant, nodes, spare, true));
        }

        let plan = |target| PlannedRun {
            target,
            clients: CLIENTS_MAX,
            consistency: None,
            ..variant.base.clone()
        };
        targets.into_iter().map(plan).collect()
    }

    /// Validates a plan as we would any suite.
    pub(super) fn check(&self, plan: &PlannedRun) -> Result<(), String> {
        self.plan(plan.to_suite(&plan.name).tests.remove(0)).map(drop)
    }

    /// Validates and plans a test.
    pub(super) fn plan(&self, run: Run) -> Result<PlannedRun, String> {
        let kinds = &self.subject.kinds;
        let mut suite = self.subject.variants[0].base.to_suite(&run.name);
        suite.consistency = None;
        suite.require_assertions.clone_from(&self.subject.variants[0].base.required_assertions);
        suite.tests = vec![run];
        if let Some(problem) = validate::validate(&suite, kinds).first() {
            return Err(problem.message.clone());
        }

        let plans = plan::expand(&suite, kinds, Seed(0), None);
        Ok(plans.map_err(|error| error.to_string())?.remove(0))
    }

    /// Builds a test from `parts`. Each part is a template from `parts.yaml` with variables, such
    /// as `rate`, and lists the options that we draw their values from. `parts` must be sorted by
    /// `dimension`. We scale the test's times to `calibration`, which holds the store's failover
    /// time and latency.
    ///
    /// Rejects a combination that the store doesn't allow. We only do the fast checks here;
    /// [`Space::plan`] does the rest.
    pub(super) fn draft(
        &self,
        parts: &[&Part],
        calibration: Calibration,
        rng: &mut Stream,
    ) -> Result<Run, Refusal> {
        // The parts already determine the guarantee and the cluster size, so we don't draw those.
        let variant_index: usize = constant(parts, "guarantee")?;
        let variant = &self.subject.variants[variant_index];
        let nodes: u16 = constant(parts, "nodes")?;
        check_parts(parts, variant, calibration)?;

        // A variable's options come from the first scope that defines it.
        let mut of_store = variables_of(variant, nodes, calibration);
        of_store.insert("file-operation".to_string(), self.file_triggers());
        let of_parts = parts.iter().map(|part| &part.choose);
        let scopes = of_parts.chain([&self.catalog.defaults, &of_store]);
        let draw = &mut Draw::new(scopes.collect(), calibration.units(), rng);

        // We draw each value when it is first used, so reordering the steps below changes which
        // plan a seed gives.
        let mut workload = self.workload(variant, value(draw, "workload")?)?;
        let mut alongside = Vec::new();
        for other in value::<Vec<WorkloadSpec>>(draw, "alongside")? {
            alongside.push(self.workload(variant, other)?);
        }
        if let Some(extra) = value(draw, "alongside-if-possible")?
            && !self.subject.given.is_suite
            && let Ok(extra) = self.workload(variant, extra)
        {
            // Two workloads of the same kind would see each other's keys.
            if extra.name() == workload.name() {
                workload = extra;
            } else {
                alongside.push(extra);
            }
        }

        // Large values already reach the store's usual size limits, and might not fit under the
        // lower limits that `snapshots` sets.
        let is_large = value(draw, "large-values")?
            && variant.description.general.set.contains_key(VALUE_SIZE);
        let snapshots = value(draw, "snapshots")? && !is_large;
        let snapshots = snapshots && self.allows_snapshots(parts, variant, &workload)?;
        let mut target = self.target(variant, nodes, value(draw, "spare")?, snapshots)?;
        let mut rate = value(draw, "rate")?;
        if is_large {
            target = self.with_large_values(variant, &target);
            rate = Rate::PerSecond(LARGE_VALUE_RATE);
        }
        let duration = value::<Time>(draw, "duration")?.min(limits::DURATION_MAX);

        let stop = value(draw, "stop")?;
        if !self.subject.given.is_suite {
            let is_long = stop == Stop::AtEnd && duration > KEY_BY_KEY_MAX;
            check_key_count(&workload, &variant.description, is_long)?;
        }

        let has_leases = relies_on_leases(&workload) || alongside.iter().any(relies_on_leases);
        let context = FaultContext {
            variant,
            nodes,
            has_leases,
            duration,
            election: calibration.units().election,
        };
        let faults = context.draw_faults(parts, calibration, draw)?;
        let mix = context.draw_mix(draw)?;

        let timeout = draw_timeout(draw, calibration, duration)?;
        Ok(Run {
            target: Some(target),
            clients: Some(variant.clients(value::<u16>(draw, "clients")?.min(CLIENTS_MAX))),
            rate: Some(rate),
            duration: Some(duration),
            timeout: Some(timeout),
            stop,
            consistency: variant.base.consistency,
            workload,
            alongside,
            faults,
            mix,
            ..variant.base.to_suite(&variant.base.name).tests.remove(0)
        })
    }

    /// Returns whether a plan can use the target's `snapshots` settings. If the workload has too
    /// many keys for them, the plan goes without, unless one of its parts depends on snapshots.
    fn allows_snapshots(
        &self,
        parts: &[&Part],
        variant: &Variant,
        workload: &WorkloadSpec,
    ) -> Result<bool, String> {
        let description = &variant.description;
        let needs_few_keys =
            description.launch.snapshots.as_ref().is_some_and(|snapshots| snapshots.few_keys);
        let is_set = matches!(workload.adapted(&description.capabilities()), WorkloadSpec::Set(_));
        if self.subject.given.is_suite || !(needs_few_keys && is_set) {
            return Ok(true);
        }

        if parts.iter().any(|part| part.choose.contains_key("snapshots")) {
            return Err("the target's snapshots need few keys".to_string());
        }
        Ok(false)
    }

    /// Returns the whole-cluster crashes that a recorded run's store claims to survive, mildest
    /// first.
    pub(super) fn crashes(&self, recorded: &PlannedRun, variant: &Variant) -> Vec<Crash> {
        FaultContext::for_plan(recorded, variant).crashes()
    }

    /// Returns a recorded run's plan with its faults replaced, so that it only runs each of the
    /// target's tasks on one node.
    pub(super) fn with_tasks(
        &self,
        recorded: &PlannedRun,
        variant: &Variant,
        node: NodeId,
    ) -> Result<PlannedRun, Refusal> {
        let node = node.to_string();
        let rng = &mut recorded.seed.stream("tasks");
        let draw = &mut Draw::new(Vec::new(), Calibration::ASSUMED.units(), rng);

        let mut faults = Vec::new();
        let steps = steps::tasks(&variant.description, &node);
        FaultContext::for_plan(recorded, variant).add_steps(
            &mut faults,
            &steps,
            json!({ "at": "0s" }),
            "0s",
            draw,
        )?;
        Ok(self.plan(Run { faults, ..recorded.to_suite(&recorded.name).tests.remove(0) })?)
    }

    /// Returns a trigger for each recorded file operation. Until there is a recording, any write will do.
    fn file_triggers(&self) -> Vec<Json> {
        if self.file_operations.is_empty() {
            return vec![json!({ "event": EventKind::FileWrite })];
        }

        let trigger = |FileOperation { call, pattern }: &FileOperation| {
            literal(json!({ "event": EventKind::for_call(*call), "match": pattern }))
        };
        self.file_operations.iter().map(trigger).collect()
    }

    /// Returns the target with large values, if it has a setting for their size.
    fn with_large_values(&self, variant: &Variant, target: &TargetSpec) -> TargetSpec {
        if !variant.description.general.set.contains_key(VALUE_SIZE) {
            return target.clone();
        }
        self.subject
            .with_settings(target, &[(VALUE_SIZE.to_string(), LARGE_VALUE.to_string())].into())
    }

    /// Returns the workload if the user's selection and the guarantee allow it.
    fn workload(&self, variant: &Variant, workload: WorkloadSpec) -> Result<WorkloadSpec, String> {
        if !self.workloads.is_empty() && !self.workloads.iter().any(|name| name == workload.name())
        {
            return Err("--workload selects a different one".to_string());
        }
        if !self.subject.given.is_suite {
            variant.check_workload(&workload)?;
        }
        Ok(workload)
    }

    /// Returns the target with this many nodes, optionally with a spare node and frequent
    /// snapshots.
    fn target(
        &self,
        variant: &Variant,
        nodes: u16,
        spare: bool,
        snapshots: bool,
    ) -> Result<TargetSpec, String> {
        let mut target = if snapshots {
            self.subject.with_snapshots(variant)
        } else {
            variant.base.target.clone()
        };
        target.nodes = nodes;

        if spare && target.spares() == 0 {
            if variant.description.launch.spare.is_none()
                || !variant.description.general.set.contains_key(SPARES)
            {
                return Err("the target has no spare node".to_string());
            }
            target.settings.insert(SPARES.to_string(), "1".to_string());
        }
        Ok(target)
    }
}

/// The facts that decide whether a plan can include a fault.
struct FaultContext<'a> {
    variant: &'a Variant,
    nodes: u16,
    /// Whether a workload relies on leases.
    has_leases: bool,
    duration: Time,
    election: Time,
}

impl<'a> FaultContext<'a> {
    fn for_plan(plan: &PlannedRun, variant: &'a Variant) -> Self {
        FaultContext {
            variant,
            nodes: plan.target.nodes,
            has_leases: relies_on_leases(&plan.workload),
            duration: plan.duration,
            election: Calibration::ASSUMED.units().election,
        }
    }

    /// Returns the faults that the parts schedule, or random faults if the shape asks for them.
    fn draw_faults(
        &self,
        parts: &[&Part],
        calibration: Calibration,
        draw: &mut Draw<'_>,
    ) -> Result<Vec<FaultSpec>, Refusal> {
        let mut faults: Vec<FaultSpec> = Vec::new();
        for template in parts.iter().flat_map(|part| &part.faults) {
            match draw.fill(template)? {
                Json::Null => {}
                several @ Json::Array(_) => faults.extend(read::<Vec<FaultSpec>>(&several)?),
                single => faults.push(read(&single)?),
            }
        }
        if parts[0].name == random::NAME {
            faults = self.random_faults(calibration, draw.rng)?;
        }

        self.complete(&mut faults)?;

        let description = &self.variant.description;
        if parts[0].name == CRASH_POINT {
            self.check_images()?;
            let steps = steps::walk(description, self.nodes, draw.rng);
            self.add_steps(&mut faults, &steps, json!({ "at": "2s" }), "1E + 500ms..1500ms", draw)?;
        }
        if value(draw, "follow-up")? {
            let can_lead = self.nodes == 3
                && check_need(Need::FailoverByCut, self.variant, calibration).is_ok();
            let pause = "0.5E + 300ms";
            let start = after_heal(MAIN_FAULT, pause);
            self.add_steps(
                &mut faults,
                &steps::follow_up(description, can_lead),
                start,
                pause,
                draw,
            )?;
        }
        Ok(faults)
    }

    /// Appends each step that the store allows. The first step gets the schedule keys in `start`,
    /// and each later step follows after a `pause`.
    fn add_steps(
        &self,
        faults: &mut Vec<FaultSpec>,
        steps: &[Step<'_>],
        mut start: Json,
        pause: &str,
        draw: &mut Draw<'_>,
    ) -> Result<(), Refusal> {
        for (number, step) in (1..).zip(steps) {
            let label = format!("step-{number}");
            let mut extended = faults.clone();
            extended.extend(read::<Vec<FaultSpec>>(&draw.fill(&step.faults(&label, &start))?)?);

            if self.complete(&mut extended).is_ok() {
                *faults = extended;
                start = after_heal(&label, pause);
            }
        }
        Ok(())
    }

    /// Checks that we can record this store, and start it on crash images.
    fn check_images(&self) -> Result<(), Refusal> {
        let description = &self.variant.description;
        if !description.has_own_processes() || !self.variant.base.hosts.is_empty() {
            return Err("crash images need nodes that Splitbrain starts on this machine"
                .to_string()
                .into());
        }
        if !description.numbered_sidecars(self.nodes).is_empty()
            || description.service_names().next().is_some()
        {
            return Err("the files of sidecars and services cannot be recorded".to_string().into());
        }
        if self.crashes().is_empty() {
            return Err("the store does not claim to survive a kill of all nodes"
                .to_string()
                .into());
        }

        let why = disk::cannot_mount().map(String::from).or_else(sandbox::unavailable);
        why.map_or(Ok(()), |why| Err(Refusal::Machine(why)))
    }

    fn crashes(&self) -> Vec<Crash> {
        if self.variant.description.survives() == Restart::Nothing {
            return Vec::new();
        }

        let is_guaranteed = |crash: &Crash| {
            let spec: FaultSpec =
                read(&json!({ crash.fault().name(): { "node": "all" } })).expect("this is a fault");
            self.check_target(&spec).is_ok()
                && exception::check(&self.variant.exceptions, &[&spec.fault], self.nodes).is_ok()
        };
        Crash::ALL.into_iter().take_while(is_guaranteed).collect()
    }

    /// Returns how long a fault may wait for its start or end condition.
    fn patience(&self, schedule: &Schedule) -> Time {
        // A wait for a labeled fault ends if that fault is skipped, so it needs no limit of its
        // own.
        let events = Vec::from_iter(schedule.triggers().flat_map(|trigger| trigger.sequence()));
        if events.is_empty() || events.iter().any(|event| event.label.is_some()) {
            return self.duration;
        }

        let count = events.iter().filter_map(|event| event.nth).max().unwrap_or(1);
        let elections = Time::from_millis(
            self.election.as_millis().saturating_mul(ELECTIONS_PER_EVENT).saturating_mul(count),
        );
        let delays = events.iter().filter_map(|event| event.delay);
        delays.fold(elections.plus(RESTART), Time::plus).min(self.duration)
    }

    /// Fills in the template defaults for the faults, and checks them.
    fn complete(&self, faults: &mut [FaultSpec]) -> Result<(), Refusal> {
        for FaultSpec { schedule, .. } in faults.iter_mut() {
            let start = if schedule.trigger.is_some() { TRIGGERS_FROM } else { START };
            schedule.at.get_or_insert(start);
            if schedule.until.is_some() || schedule.when.is_some() || schedule.trigger.is_some() {
                schedule.at_most = schedule.at_most.or(Some(self.patience(schedule)));
            }
            // The store may never do what a trigger waits for.
            schedule.drawn = true;
        }

        faults.iter().try_for_each(|spec| self.check_target(spec))?;
        let unscheduled: Vec<&AnyFault> = faults.iter().map(|spec| &spec.fault).collect();
        exception::check(&self.variant.exceptions, &unscheduled, self.nodes)?;
        faults.iter().try_for_each(|spec| self.check_machine(spec))
    }

    /// Returns the plan's fault mix, if it has one. We only keep the faults that can be injected
    /// any number of times.
    fn draw_mix(&self, draw: &mut Draw<'_>) -> Result<Option<Mix>, Refusal> {
        let Some(mut mix) = value::<Option<Mix>>(draw, "mix")? else { return Ok(None) };

        mix.faults.retain(|spec| self.is_repeatable(spec));
        if mix.faults.is_empty() {
            return Err(Refusal::Unsupported("the target supports none of its faults".to_string()));
        }
        Ok(Some(mix))
    }

    fn is_repeatable(&self, spec: &FaultSpec) -> bool {
        self.check_target(spec).is_ok()
            && exception::check(&self.variant.exceptions, &[&spec.fault; 2], self.nodes).is_ok()
            && self.check_machine(spec).is_ok()
    }

    fn random_faults(
        &self,
        calibration: Calibration,
        rng: &mut Stream,
    ) -> Result<Vec<FaultSpec>, String> {
        let mut candidates = random::candidates(&self.variant.description, self.nodes);
        candidates.retain(|fault| self.allows_at_random(fault, calibration));

        if candidates.is_empty() {
            return Err("the target supports no fault".to_string());
        }
        Ok(random::draw(&candidates, self.nodes, rng))
    }

    fn allows_at_random(&self, fault: &AnyFault, calibration: Calibration) -> bool {
        // Without elections, nothing stops the old leader when another node is promoted.
        if fault.needs().has(Feature::Promote) && !calibration.fails_over_by(Cause::Kill) {
            return false;
        }
        self.check_clocks(fault).is_ok()
            && exception::check(&self.variant.exceptions, &[fault], self.nodes).is_ok()
    }

    /// Checks that the target supports a fault, and that the fault makes sense in this plan.
    fn check_target(&self, FaultSpec { fault, schedule }: &FaultSpec) -> Result<(), String> {
        let description = &self.variant.description;
        if let Some(refusal) = fault.refusal(schedule, description) {
            return Err(refusal.reason);
        }

        if let Some(why) = exception::kinds_of(fault)
            .into_iter()
            .find_map(|kind| description.general.refuses.get(&kind))
        {
            return Err(why.clone());
        }

        // Services are numbered after the nodes.
        let last = match fault.selector() {
            Some(Selector::Node(node)) => self.nodes.max(node.0),
            _ => self.nodes,
        };
        if let Some(problem) = fault.problems(last).first() {
            return Err(problem.message.clone());
        }
        if self.nodes == 1 && schedule.needs_leader() {
            return Err("a single-node cluster has no other leader".to_string());
        }
        if fault.role() == Some(Selector::Source) && schedule.trigger.is_none() {
            return Err("no event singles out a node".to_string());
        }

        self.check_clocks(fault)
    }

    /// Checks that a clock fault is fair. A lease may assume that the monotonic clock's error is
    /// bounded, and only the target description knows that bound.
    fn check_clocks(&self, fault: &AnyFault) -> Result<(), String> {
        match fault.needs().skew {
            Skew::None => Ok(()),
            _ if self.has_leases => Err("this workload's leases need correct clocks".to_string()),
            Skew::SteadyJump(_) => {
                Err("a jump in the monotonic clock can break any lease".to_string())
            }
            Skew::Rate(percent) if percent.abs_diff(100) > max_drift(&self.variant.description) => {
                Err(format!(
                    "`explore.max-drift` in the target does not allow a clock at {percent}%"
                ))
            }
            _ => Ok(()),
        }
    }

    fn check_machine(&self, FaultSpec { fault, schedule }: &FaultSpec) -> Result<(), Refusal> {
        if !self.variant.base.hosts.is_empty() {
            return Ok(());
        }

        let awaits_call =
            schedule.trigger.as_ref().is_some_and(|trigger| trigger.event.call().is_some());
        if awaits_call && let Some(why) = intercept::unavailable() {
            return Err(Refusal::Machine(why.to_string()));
        }
        fault
            .needs()
            .unavailable_here(&self.variant.description)
            .map_or(Ok(()), |why| Err(Refusal::Machine(why)))
    }
}

/// Returns the schedule keys for a fault that starts `delay` after the fault with this label is
/// healed.
fn after_heal(label: &str, delay: &str) -> Json {
    json!({ "trigger": { "event": "fault-healed", "label": label, "delay": delay } })
}

/// Checks that the guarantee skips none of these parts, and that the store has what they need.
fn check_parts(parts: &[&Part], variant: &Variant, calibration: Calibration) -> Result<(), String> {
    if let Some(why) = parts.iter().find_map(|part| variant.guarantee.skip.get(&part.name)) {
        return Err(why.clone());
    }
    for need in parts.iter().flat_map(|part| &part.needs) {
        check_need(*need, variant, calibration)?;
    }
    Ok(())
}

fn check_need(need: Need, variant: &Variant, calibration: Calibration) -> Result<(), String> {
    let has_leader = variant.description.reports_leader();
    let (is_met, otherwise) = match need {
        Need::NoSingleLeader => {
            (variant.description.general.leaders != Leaders::One, "the target has one leader")
        }
        Need::NoKnownLeader => (!has_leader, "the target has one leader"),
        _ if !has_leader => (false, "the target reports no leader"),
        Need::KnownLeader => return Ok(()),
        Need::Failover => {
            (calibration.fails_over_by(Cause::Kill), "no node took over automatically")
        }
        Need::FailoverByCut => {
            (calibration.fails_over_by(Cause::Cut), "no node took over after a partition")
        }
        Need::ManualFailover => {
            (calibration.fails_over_by(Cause::Promotion), "no failover needed `promote`")
        }
    };
    if is_met { Ok(()) } else { Err(otherwise.to_string()) }
}

/// Returns the template variables that depend on the target description, each with the options that
/// we draw its value from. The comment at the top of `parts.yaml` explains them.
fn variables_of(variant: &Variant, nodes: u16, calibration: Calibration) -> Choices {
    let description = &variant.description;
    let tasks = description.admin.tasks.keys().map(|name| literal(name.as_str())).collect();

    // A service is an extra process that belongs to no node.
    let processes = description.numbered_sidecars(nodes + variant.base.target.spares());
    let services = processes.iter().filter(|(_, process)| process.parent.is_none());
    let services: Vec<Json> = services.map(|(node, _)| json!(node.to_string())).collect();

    // A scope says which links a network fault affects. If there are services, we list the scope
    // that includes them twice, so that it is drawn twice as often.
    let widest_scope = json!(if services.is_empty() { "peers" } else { "peers+services" });
    let mut scopes = vec![json!("peers")];
    if !services.is_empty() {
        scopes.extend([widest_scope.clone(), widest_scope.clone()]);
    }

    // A lagging node only gets a snapshot if the others have dropped their old log entries. Some
    // stores only do that on restart, so their plans need the `$restart-others` fault from
    // `parts.yaml`.
    let snapshots = description.launch.snapshots.as_ref();
    let restarts_others = snapshots.is_some_and(|snapshots| snapshots.restart_others);
    let drop_old_entries = if restarts_others { json!("$restart-others") } else { Json::Null };
    let replica = if description.reports_leader() && nodes > 1 { "follower" } else { "random" };

    let variables = [
        ("task", tasks),
        ("service", services),
        ("widest-scope", vec![widest_scope]),
        ("scope", scopes),
        ("lag", vec![json!(lag(description, calibration))]),
        ("drop-old-entries", vec![drop_old_entries]),
        ("replica", vec![json!(replica)]),
        ("slow-clock", slow_clocks(description)),
    ];
    variables.into_iter().map(|(name, options)| (name.to_string(), options)).collect()
}

/// Returns how long a follower must be away to miss as many writes as the target's `snapshots` key
/// asks for.
fn lag(description: &Description, calibration: Calibration) -> Time {
    let behind = description.launch.snapshots.as_ref().map_or(0, |snapshots| snapshots.behind());

    // The parts that use this time send `2R` operations a second, of which about half are writes.
    let millis = behind.saturating_mul(1000) / calibration.units().rate;
    calibration.stretched(Time::from_millis(millis).clamp(LAG_MIN, LAG_MAX))
}

/// Rejects the `set` workload if its growing key count would break the plan.
fn check_key_count(
    workload: &WorkloadSpec,
    description: &Description,
    is_long: bool,
) -> Result<(), String> {
    let WorkloadSpec::Set(set) = workload.adapted(&description.capabilities()) else {
        return Ok(());
    };
    if is_long && set.by_key {
        return Err("without `list`, reading the set would take too long".to_string());
    }
    Ok(())
}

fn relies_on_leases(workload: &WorkloadSpec) -> bool {
    matches!(workload, WorkloadSpec::Lock(_) | WorkloadSpec::Jobs(_))
}

/// Returns the client timeout, which is long enough for the store's latency but no longer than the
/// workload.
fn draw_timeout(
    draw: &mut Draw<'_>,
    calibration: Calibration,
    duration: Time,
) -> Result<Time, Refusal> {
    let least = Time::from_millis((calibration.latency.0 * TIMEOUT_IN_LATENCIES / 1000) as u32);
    let drawn: Time = value(draw, "timeout")?;
    Ok(drawn.max(least).min(duration).min(limits::TIMEOUT_MAX))
}

/// Returns how much a node's monotonic clock may drift, in whole percent.
fn max_drift(description: &Description) -> u16 {
    description.general.explore.max_drift.map_or(0, |drift| drift.hundredths() / 100)
}

/// Returns the parameter options for `clock-drift`. Usually both clocks run as slowly as the target
/// allows; otherwise only the wall clock is slow.
fn slow_clocks(description: &Description) -> Vec<Json> {
    let drift = max_drift(description).min(99);
    let both = json!({ "rate": format!("{}%", 100 - drift) });

    let mut options = vec![both; if drift > 0 { 3 } else { 0 }];
    options.push(json!({ "rate": "50%", "clock": "wall" }));
    options
}

/// Returns the value for a variable that a part defines with a single option.
fn constant<T: DeserializeOwned>(parts: &[&Part], name: &str) -> Result<T, Refusal> {
    let option = parts.iter().rev().find_map(|part| part.choose.get(name)?.first());
    read(option.expect("every plan has a guarantee and a size"))
}

fn value<T: DeserializeOwned>(draw: &mut Draw<'_>, name: &str) -> Result<T, Refusal> {
    read(&draw.value(name)?)
}

fn read<T: DeserializeOwned>(json: &Json) -> Result<T, Refusal> {
    from_json(json).map_err(Refusal::Malformed)
}
