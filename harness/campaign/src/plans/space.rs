//! Turns a choice of parts into a plan for one store, or says why there is no such plan.
//!
//! For example, given `single-fault`, `power-failure` and `all-nodes`, we fill in the parts'
//! templates, scale the times to the store's failover, and check the result. If the guarantee has
//! the exception `power-failure of majority`, we refuse the plan as unsupported. If this machine
//! lacks FUSE, the refusal blames the machine instead.

use std::collections::BTreeSet;

use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use splitbrain_config::units::{Rate, Time};
use splitbrain_faults::trigger::EventKind;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_record::{Crash, Resources, RunId};
use splitbrain_runner::images::FileOperation;
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_runner::suite::stop::Stop;
use splitbrain_runner::suite::validate::{self, KeySpace};
use splitbrain_runner::suite::{Run, limits};
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::{SPARES, TargetSpec, VALUE_SIZE};
use splitbrain_workloads::WorkloadSpec;

use super::calibration::Calibration;
use super::catalog::{Catalog, Part, check_need};
use super::chores;
use super::faults::{FaultContext, Schedules, relies_on_leases};
use super::template::{Draw, draw_list, literal, read, value};
use super::variables::variables_of;
use crate::Refusal;
use crate::subject::{Subject, Variant};

/// With several workloads, each gets at least this many operations per second, and this many
/// clients besides one at each node.
const RATE_PER_WORKLOAD: u32 = 20;
const CLIENTS_PER_WORKLOAD: u16 = 2;

/// The longest fixed duration that we allow for a `set` workload whose elements the audit must read
/// one by one.
const KEY_BY_KEY_MAX: Time = Time::from_secs(5);

/// The maximum number of clients in any plan.
const CLIENTS_MAX: u16 = 60;

/// The operation rate to use with large values. Logs then grow by about half a megabyte a second.
const LARGE_VALUE_RATE: u32 = 30;

/// A client's timeout is at least this many times the median latency.
const TIMEOUT_IN_LATENCIES: u64 = 20;

/// The plans that a search can run.
#[derive(Clone)]
pub(crate) struct Space {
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
    pub(crate) fn targets(&self) -> Vec<PlannedRun> {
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

        if let Some(upgrade) = &variant.upgrade {
            let new = targets.clone();
            targets.extend(new.iter().map(|target| upgrade.previous(target, &self.subject.kinds)));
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
    pub(crate) fn check(&self, plan: &PlannedRun) -> Result<(), Refusal> {
        let plan = PlannedRun { id: RunId::own("plan"), ..plan.clone() };
        self.plan(plan.to_suite("plan").tests.remove(0)).map(drop)
    }

    /// Validates and plans a test.
    pub(crate) fn plan(&self, run: Run) -> Result<PlannedRun, Refusal> {
        let kinds = &self.subject.kinds;
        let mut suite = self.subject.variants[0].base.to_suite(&run.name);
        suite.consistency = None;
        suite.require_assertions.clone_from(&self.subject.variants[0].base.required_assertions);
        suite.tests = vec![run];
        if let Some(problem) = validate::validate(&suite, kinds).first() {
            return Err(Refusal::unsupported(&problem.message));
        }

        let plans = plan::expand(&suite, kinds, Seed(0), None);
        Ok(plans.map_err(Refusal::unsupported)?.remove(0))
    }

    /// Builds a test from `parts`. Each part is a template from `parts.yaml` with variables, such
    /// as `rate`, and lists the options that we draw their values from. `parts` must be sorted by
    /// `dimension`. We scale the test's times to `calibration`, which holds the store's failover
    /// time and latency.
    ///
    /// Rejects a combination that the store doesn't allow. We only do the fast checks here;
    /// [`Space::plan`] does the rest.
    pub(crate) fn draft(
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
        let mut store_variables = variables_of(variant, nodes, calibration);
        store_variables.insert("file-operation".to_string(), self.file_triggers());
        let part_variables = parts.iter().map(|part| &part.choose);
        let scopes = part_variables.chain([&self.catalog.defaults, &store_variables]);
        let draw = &mut Draw::new(scopes.collect(), calibration.units(), rng);

        // We draw each value when it is first used, so reordering the steps below changes which
        // plan a seed gives.
        let limit = calibration.rate_limit.unwrap_or(u32::MAX);
        let room = (limit / RATE_PER_WORKLOAD).clamp(1, value(draw, "workloads")?) as usize;
        let (workload, alongside) = self.draw_workloads(variant, room, draw)?;

        // Large values already reach the store's usual size limits, and might not fit under the
        // lower limits that `snapshots` sets.
        let is_large = value(draw, "large-values")?
            && variant.description.general.set.contains_key(VALUE_SIZE);
        let snapshots = value(draw, "snapshots")? && !is_large;
        let snapshots = snapshots && self.allows_snapshots(parts, variant, &workload)?;
        let mut target = self.target(variant, nodes, value(draw, "spare")?, snapshots)?;
        let mut settings = parts[0].settings.clone();
        if let Some(frequent) = variant.description.launch.snapshots.as_ref().filter(|_| snapshots)
        {
            settings.retain(|name, _| !frequent.set.contains_key(name));
        }
        if !settings.is_empty() {
            target = self.subject.with_settings(&target, &settings);
        }

        let mut rate = value(draw, "rate")?;
        if is_large {
            target = self.with_large_values(variant, &target);
            rate = Rate::PerSecond(LARGE_VALUE_RATE);
        }
        if let Some(upgrade) = &variant.upgrade
            && value(draw, "begins-old")?
        {
            target = upgrade.previous(&target, &self.subject.kinds);
        }

        let mut clients: u16 = value(draw, "clients")?;
        if let (Rate::PerSecond(rate), others @ 1..) = (&mut rate, alongside.len() as u16) {
            *rate = (*rate).max(u32::from(1 + others) * RATE_PER_WORKLOAD);
            clients = clients.max((1 + others) * (nodes + CLIENTS_PER_WORKLOAD));
        }
        if let Rate::PerSecond(rate) = &mut rate {
            *rate = limit.min(*rate);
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
            resources: calibration.resources,
        };
        let Schedules { faults, steps } = context.draw_faults(parts, calibration, draw)?;
        let mix = context.draw_mix(draw)?;

        let timeout = draw_timeout(draw, calibration, duration)?;
        Ok(Run {
            target: Some(target),
            clients: Some(variant.clients(clients.min(CLIENTS_MAX))),
            rate: Some(rate),
            duration: Some(duration),
            timeout: Some(timeout),
            stop,
            consistency: variant.base.consistency,
            levels: variant.base.levels.clone(),
            workload,
            alongside,
            faults,
            steps,
            mix,
            name: "plan".to_string(),
            ..variant.base.to_suite(&variant.name).tests.remove(0)
        })
    }

    /// Returns the workloads that we try to run together, or none if the user has their own.
    pub(crate) fn combinable_workloads(&self) -> Vec<WorkloadSpec> {
        if self.subject.given.is_suite {
            return Vec::new();
        }
        let rng = &mut Seed(0).stream("workloads");
        let draw = &mut Draw::new(vec![&self.catalog.defaults], Calibration::ASSUMED.units(), rng);
        draw_list(draw, &json!(["$without-leases", "$with-leases"])).unwrap_or_default()
    }

    /// Returns a plan's main workload, and the workloads that run alongside it. We only add
    /// optional workloads while there are fewer than `room`.
    fn draw_workloads(
        &self,
        variant: &Variant,
        room: usize,
        draw: &mut Draw<'_>,
    ) -> Result<(WorkloadSpec, Vec<WorkloadSpec>), Refusal> {
        if self.subject.given.is_suite {
            let PlannedRun { workload, alongside, .. } = variant.base.clone();
            return Ok((self.workload(variant, workload)?, alongside));
        }

        let mut chosen = Vec::new();
        for required in draw_list(draw, &json!(["$workload", "$alongside"]))? {
            chosen.push(self.workload(variant, required)?);
        }
        let required = chosen.len();

        let description = &variant.description;
        let mut chosen_keys: Vec<KeySpace> =
            chosen.iter().map(|workload| KeySpace::of(workload, description)).collect();

        // A workload that prevents snapshots is the last resort.
        let wants_snapshots: bool = value(draw, "snapshots")?;
        let mut extras: Vec<WorkloadSpec> = draw_list(draw, &json!("$if-possible"))?;
        extras.sort_by_key(|extra| wants_snapshots && prevents_snapshots(extra, description));

        for extra in extras {
            let Ok(extra) = self.workload(variant, extra) else { continue };
            let keys = KeySpace::of(&extra, description);
            let fits = |(other, other_keys): (&WorkloadSpec, &KeySpace)| {
                other.name() != extra.name()
                    && other_keys.interference(&keys).is_none()
                    && !(wants_snapshots && prevents_snapshots(&extra, description))
            };

            if let Some(same) = chosen[..required].iter().position(|own| own.name() == extra.name())
            {
                chosen[same] = extra;
                chosen_keys[same] = keys;
            } else if chosen.len() < room && chosen.iter().zip(&chosen_keys).all(fits) {
                chosen.push(extra);
                chosen_keys.push(keys);
            }
        }

        if chosen.is_empty() {
            return Err(Refusal::unsupported("no workload fits the target and its guarantee"));
        }
        Ok((chosen.remove(0), chosen))
    }

    /// Returns whether a plan can use the target's `snapshots` settings. If the workload has too
    /// many keys for them, the plan goes without, unless one of its parts depends on snapshots.
    fn allows_snapshots(
        &self,
        parts: &[&Part],
        variant: &Variant,
        workload: &WorkloadSpec,
    ) -> Result<bool, Refusal> {
        if self.subject.given.is_suite || !prevents_snapshots(workload, &variant.description) {
            return Ok(true);
        }

        if parts.iter().any(|part| part.choose.contains_key("snapshots")) {
            return Err(Refusal::unsupported("the target's snapshots need few keys"));
        }
        Ok(false)
    }

    /// Checks that we can record a guarantee's store, and start it on crash images.
    pub(crate) fn check_images(
        &self,
        variant: &Variant,
        resources: Resources,
    ) -> Result<(), Refusal> {
        FaultContext { resources, ..FaultContext::for_plan(&variant.base, variant) }.check_images()
    }

    /// Returns the whole-cluster crashes that a recorded run's store claims to survive, mildest
    /// first.
    pub(crate) fn crashes(&self, recorded: &PlannedRun, variant: &Variant) -> Vec<Crash> {
        FaultContext::for_plan(recorded, variant).crashes()
    }

    /// Returns a recorded run's plan with its faults replaced, so that it only runs each of the
    /// target's tasks on one node.
    pub(crate) fn with_tasks(
        &self,
        recorded: &PlannedRun,
        variant: &Variant,
        node: NodeId,
    ) -> Result<PlannedRun, Refusal> {
        let node = node.to_string();
        let rng = &mut recorded.seed.stream("tasks");
        let draw = &mut Draw::new(Vec::new(), Calibration::ASSUMED.units(), rng);

        let mut drawn = Schedules::default();
        let tasks = chores::tasks(&variant.description, &node);
        let context = FaultContext::for_plan(recorded, variant);
        context.add_chores(&mut drawn, &tasks, json!({ "at": "0s" }), "0s", draw)?;

        let Schedules { faults, steps } = drawn;
        self.plan(Run { faults, steps, ..recorded.to_suite(&recorded.name()).tests.remove(0) })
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

    /// Returns the target with values of mixed sizes, if it has a setting for their size.
    fn with_large_values(&self, variant: &Variant, target: &TargetSpec) -> TargetSpec {
        let Some(size) = variant.description.mixed_value_size() else { return target.clone() };
        self.subject.with_settings(target, &[(VALUE_SIZE.to_string(), size.to_string())].into())
    }

    /// Returns the workload if the user's selection and the guarantee allow it.
    fn workload(&self, variant: &Variant, workload: WorkloadSpec) -> Result<WorkloadSpec, Refusal> {
        if !self.workloads.is_empty() && !self.workloads.iter().any(|name| name == workload.name())
        {
            return Err(Refusal::unsupported("--workload selects a different one"));
        }
        if self.subject.given.is_suite {
            return Ok(workload);
        }

        let workload = variant.guarantee.with_own_parameters(workload);
        variant.check_workload(&workload)?;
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
    ) -> Result<TargetSpec, Refusal> {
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
                return Err(Refusal::unsupported("the target has no `spare`, `add` and `remove`"));
            }
            target.settings.insert(SPARES.to_string(), "1".to_string());
        }
        Ok(target)
    }
}

/// Checks that the guarantee skips none of these parts, and that the store has what they need.
fn check_parts(
    parts: &[&Part],
    variant: &Variant,
    calibration: Calibration,
) -> Result<(), Refusal> {
    if let Some(why) = parts.iter().find_map(|part| variant.guarantee.skip.get(&part.name)) {
        return Err(Refusal::unsupported(why));
    }
    for need in parts.iter().flat_map(|part| &part.needs) {
        check_need(*need, variant, calibration)?;
    }
    Ok(())
}

/// Returns whether a workload writes more keys than the target's `snapshots` settings allow.
fn prevents_snapshots(workload: &WorkloadSpec, description: &Description) -> bool {
    let snapshots = description.launch.snapshots.as_ref();
    snapshots.is_some_and(|snapshots| snapshots.few_keys)
        && matches!(workload, WorkloadSpec::Set(_) | WorkloadSpec::Batch(_))
}

/// Rejects the `set` workload if its growing key count would break the plan.
fn check_key_count(
    workload: &WorkloadSpec,
    description: &Description,
    is_long: bool,
) -> Result<(), Refusal> {
    let WorkloadSpec::Set(set) = workload.adapted(&description.capabilities()) else {
        return Ok(());
    };
    if is_long && set.by_key {
        return Err(Refusal::unsupported("without `list`, reading the set would take too long"));
    }
    Ok(())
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

/// Returns the value for a variable that a part defines with a single option.
fn constant<T: DeserializeOwned>(parts: &[&Part], name: &str) -> Result<T, Refusal> {
    let option = parts.iter().rev().find_map(|part| part.choose.get(name)?.first());
    read(option.expect("every plan has a guarantee and a size"))
}
