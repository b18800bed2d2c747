//! Draws a plan's faults from its templates, and checks that the target supports and guarantees
//! them, and that this machine can inject them.

use serde_json::{Value as Json, json};
use splitbrain_config::units::Time;
use splitbrain_faults::schedule::Schedule;
use splitbrain_faults::{AnyFault, Feature, Selector};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_record::CommandKind;
use splitbrain_record::FaultKind;
use splitbrain_record::{Crash, Resources, Restart, Use};
use splitbrain_runner::suite::fault::FaultSpec;
use splitbrain_runner::suite::mix::Mix;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::steps::{self, Step};
use splitbrain_runner::suite::{limits, template};
use splitbrain_testbed::machine::KernelFeature;
use splitbrain_tracer::Skew;
use splitbrain_workloads::WorkloadSpec;

use super::calibration::{Calibration, Cause};
use super::catalog::{CRASH_IMAGES, MAIN_FAULT, Need, Part, StepTemplate, check_need};
use super::chores::{self, Chore};
use super::random;
use super::template::{Draw, draw_list, read, value};
use super::variables::max_drift;
use super::walk::{self, Walk};
use crate::subject::Variant;
use crate::{Refusal, exception};

/// A fault's default start time. The clients have written some data by then.
const START: Time = Time::from_millis(600);

/// When a trigger starts counting events, which is before any other fault starts.
const TRIGGERS_FROM: Time = Time::from_millis(200);

/// A trigger is overdue after this many failover times for each event, plus the time for a restart.
const ELECTIONS_PER_EVENT: u32 = 4;
const RESTART: Time = Time::from_secs(4);

/// A plan's faults, apart from its mix.
#[derive(Clone, Default)]
pub(super) struct Schedules {
    pub faults: Vec<FaultSpec>,
    pub steps: Vec<Step>,
}

/// The facts that decide whether a plan can include a fault.
pub(super) struct FaultContext<'a> {
    pub variant: &'a Variant,
    pub nodes: u16,
    /// Whether a workload relies on leases.
    pub has_leases: bool,
    pub duration: Time,
    pub election: Time,
    pub resources: Resources,
}

impl<'a> FaultContext<'a> {
    pub(super) fn for_plan(plan: &PlannedRun, variant: &'a Variant) -> Self {
        FaultContext {
            variant,
            nodes: plan.target.nodes,
            has_leases: relies_on_leases(&plan.workload),
            duration: plan.duration,
            election: Calibration::ASSUMED.units().election,
            resources: Resources::UNKNOWN,
        }
    }

    /// Returns the faults that the parts schedule, or random faults if the shape asks for them.
    pub(super) fn draw_faults(
        &self,
        parts: &[&Part],
        calibration: Calibration,
        draw: &mut Draw<'_>,
    ) -> Result<Schedules, Refusal> {
        let steps = self.draw_steps(&parts[0].steps, calibration, draw)?;
        let mut faults = Vec::new();
        for part in parts {
            faults.extend(draw_list(draw, &json!(part.faults))?);
        }
        if parts[0].name == random::NAME {
            faults = self.random_faults(calibration, draw.rng)?;
        }

        if self.variant.upgrade.is_some() && value(draw, "begins-old")? {
            faults.extend(draw_list(draw, &json!(["$upgrade"]))?);
        }
        let mut drawn = Schedules { faults, steps };
        self.complete(&mut drawn)?;

        let description = &self.variant.description;
        if parts[0].name == CRASH_IMAGES {
            self.check_images()?;
            let is_brief = !value::<bool>(draw, "outages")?;
            // The user's writer may run only once. Its recoveries are recorded on crash images instead.
            if !self.variant.base.target.runs_commands() {
                let mut tour = chores::tour(description, self.nodes, is_brief, draw.rng);
                if value(draw, "spare")? {
                    tour.push(Chore::Visit(NodeId(self.nodes + 1)));
                }
                let start = json!({ "at": "2s" });
                self.add_chores(&mut drawn, &tour, start, "1E + 500ms..1500ms", draw)?;
            }
        }
        if value(draw, "follow-up")? {
            let can_lead = self.nodes == 3
                && check_need(Need::FailoverByCut, self.variant, calibration).is_ok();
            let follow_up = chores::follow_up(description, can_lead);
            let pause = "0.5E + 300ms";
            let healed = json!({ "event": "fault-healed", "label": MAIN_FAULT, "delay": pause });
            self.add_chores(&mut drawn, &follow_up, json!({ "trigger": healed }), pause, draw)?;
        }
        Ok(drawn)
    }

    /// Fills in the steps that suit the store. Unless a step's first fault has its own `at`, it
    /// follows the warm-up or a rest.
    fn draw_steps(
        &self,
        templates: &[StepTemplate],
        calibration: Calibration,
        draw: &mut Draw<'_>,
    ) -> Result<Vec<Step>, Refusal> {
        let mut steps = Vec::new();
        for template in templates {
            if template
                .needs
                .iter()
                .any(|need| check_need(*need, self.variant, calibration).is_err())
            {
                continue;
            }

            let mut templates = template.faults.clone();
            if let Some(changes) = template.walk {
                templates.extend(self.walk(calibration, draw).draw(changes, draw.rng));
            }
            let mut faults: Vec<FaultSpec> = draw_list(draw, &json!(templates))?;
            let Some(first) = faults.first_mut() else { continue };

            let pause = value(draw, if steps.is_empty() { "warm-up" } else { "rest" })?;
            first.schedule.at.get_or_insert(pause);
            steps.push(Step { repeat: template.repeat, faults });
        }
        Ok(steps)
    }

    /// Returns the kind of walk that the store allows.
    fn walk(&self, calibration: Calibration, draw: &mut Draw<'_>) -> Walk {
        let mut crashes = walk::Crash::ALL.to_vec();
        crashes.retain(|crash| {
            let example: Result<Vec<FaultSpec>, _> = draw_list(draw, &json!(crash.example()));
            let is_allowed = example
                .is_ok_and(|faults| faults.iter().all(|spec| self.check_repeatable(spec).is_ok()));
            is_allowed && (*crash == walk::Crash::Kill || self.resources.disks != Use::Unused)
        });

        let has_history = !self.variant.base.workload.is_commands();
        Walk {
            nodes: self.nodes,
            crashes,
            awaits_writes: has_history && calibration.survives_a_loss,
        }
    }

    /// Appends a step for each chore that the store allows. The first one gets the schedule keys in
    /// `start`, and each later one follows after a `pause`.
    pub(super) fn add_chores(
        &self,
        drawn: &mut Schedules,
        chores: &[Chore<'_>],
        mut start: Json,
        pause: &str,
        draw: &mut Draw<'_>,
    ) -> Result<(), Refusal> {
        for chore in chores {
            let faults = read(&draw.fill(&chore.faults(&start))?)?;
            let mut extended = drawn.clone();
            extended.steps.push(Step { repeat: None, faults });

            if self.complete(&mut extended).is_ok() {
                *drawn = extended;
                start = json!({ "at": pause });
            }
        }
        Ok(())
    }

    /// Checks that we can record this store, and start it on crash images.
    pub(super) fn check_images(&self) -> Result<(), Refusal> {
        let description = &self.variant.description;
        if !description.has_own_processes() {
            return Err(Refusal::unsupported(
                "crash images need nodes that Splitbrain starts on this machine",
            ));
        }
        // Only a node's own processes see its file layer, as they do for a power failure.
        if !description.launch.sidecars.is_empty()
            && let Some(why) = description.general.refuses.get(&FaultKind::PowerFailure)
        {
            return Err(Refusal::unsupported(why));
        }
        if let WorkloadSpec::Commands(spec) = &self.variant.base.workload
            && !template::commands(spec)
                .iter()
                .flatten()
                .any(|command| command.kind == CommandKind::Eventually)
        {
            return Err(Refusal::unsupported(
                "a crash image needs an `eventually_` command that checks it",
            ));
        }
        if self.crashes().is_empty() {
            return Err(Refusal::unsupported(
                "the store does not claim to survive a kill of all nodes",
            ));
        }
        if self.crashes() == [Crash::Kill] && self.resources.mapped_files == Use::Used {
            return Err(Refusal::unsupported(
                "a data file has a writable shared mapping, so we can't tell what a kill would leave",
            ));
        }

        KernelFeature::CrashImages.check().map_err(Refusal::Machine)
    }

    pub(super) fn crashes(&self) -> Vec<Crash> {
        let Variant { description, services, .. } = self.variant;
        let mut all = services.values().map(|(_, service)| service).chain([description]);
        if all.all(|target| target.survives() == Restart::Nothing) {
            return Vec::new();
        }

        // The nodes aren't to blame for what their database loses in a power failure.
        let are_services_durable =
            services.values().all(|(_, service)| service.survives() == Restart::PowerFailure);

        let is_guaranteed = |crash: &Crash| {
            let spec: FaultSpec =
                read(&json!({ crash.fault().name(): { "node": "all" } })).expect("this is a fault");
            (are_services_durable || *crash == Crash::Kill)
                && self.check_target(&spec).is_ok()
                && exception::check(&self.variant.exceptions, &[&spec.fault], self.nodes).is_ok()
        };
        Crash::ALL.into_iter().take_while(is_guaranteed).collect()
    }

    /// Returns how long a fault may wait for its start or end condition.
    fn patience(&self, schedule: &Schedule, is_in_step: bool) -> Time {
        // A wait for a labeled fault ends if that fault is skipped, so it needs no limit of its
        // own.
        let events: Vec<_> = schedule.triggers().flat_map(|trigger| trigger.sequence()).collect();
        if events.iter().any(|event| event.label.is_some()) {
            return if is_in_step { limits::DURATION_MAX } else { self.duration };
        }
        if events.is_empty() {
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
    fn complete(&self, Schedules { faults, steps }: &mut Schedules) -> Result<(), Refusal> {
        for FaultSpec { fault, schedule } in faults.iter_mut() {
            if fault.role() == Some(Selector::Source) && schedule.trigger.is_none() {
                return Err(Refusal::unsupported("no event singles out a node"));
            }
            let start = if schedule.trigger.is_some() { TRIGGERS_FROM } else { START };
            schedule.at.get_or_insert(start);
        }

        let in_steps = steps.iter_mut().flat_map(|step| &mut step.faults);
        let others = faults.iter_mut().map(|spec| (spec, false));
        for (FaultSpec { schedule, .. }, is_in_step) in in_steps.map(|it| (it, true)).chain(others)
        {
            if schedule.until.is_some() || schedule.when.is_some() || schedule.trigger.is_some() {
                schedule.at_most = schedule.at_most.or(Some(self.patience(schedule, is_in_step)));
            }
            // The store may never do what a trigger waits for.
            schedule.optional = true;
        }

        let all: Vec<&FaultSpec> = faults.iter().chain(steps::unrolled(steps).flatten()).collect();
        all.iter().try_for_each(|spec| self.check_target(spec))?;
        let unscheduled: Vec<&AnyFault> = all.iter().map(|spec| &spec.fault).collect();
        exception::check(&self.variant.exceptions, &unscheduled, self.nodes)?;
        all.iter().try_for_each(|spec| self.check_machine(spec))
    }

    /// Returns the plan's fault mix, if it has one. We only keep the faults that can be injected
    /// any number of times.
    pub(super) fn draw_mix(&self, draw: &mut Draw<'_>) -> Result<Option<Mix>, Refusal> {
        let Some(mut mix) = value::<Option<Mix>>(draw, "mix")? else { return Ok(None) };

        let refusal = mix.faults.iter().find_map(|spec| self.check_repeatable(spec).err());
        mix.faults.retain(|spec| self.check_repeatable(spec).is_ok());
        match refusal {
            Some(refusal) if mix.faults.is_empty() => Err(refusal),
            _ => Ok(Some(mix)),
        }
    }

    fn check_repeatable(&self, spec: &FaultSpec) -> Result<(), Refusal> {
        self.check_target(spec)?;
        exception::check(&self.variant.exceptions, &[&spec.fault; 2], self.nodes)?;
        self.check_machine(spec)
    }

    fn random_faults(
        &self,
        calibration: Calibration,
        rng: &mut Stream,
    ) -> Result<Vec<FaultSpec>, Refusal> {
        let mut candidates = random::candidates(&self.variant.description, self.nodes);
        candidates.retain(|fault| self.allows_at_random(fault, calibration));

        if candidates.is_empty() {
            return Err(Refusal::unsupported("the target supports no fault"));
        }
        Ok(random::draw(&candidates, self.nodes, rng))
    }

    fn allows_at_random(&self, fault: &AnyFault, calibration: Calibration) -> bool {
        // Without elections, nothing stops the old leader when another node is promoted.
        if fault.needs().has(Feature::Promote) && !calibration.fails_over_by(Cause::Kill) {
            return false;
        }
        self.check_clocks(fault).is_ok()
            && self.check_resources(fault).is_ok()
            && exception::check(&self.variant.exceptions, &[fault], self.nodes).is_ok()
    }

    /// Checks that the target supports a fault, and that the fault makes sense in this plan.
    fn check_target(&self, FaultSpec { fault, schedule }: &FaultSpec) -> Result<(), Refusal> {
        let name = fault.named(schedule.trigger.as_ref());
        let (description, nodes) = match name.and_then(|name| self.variant.services.get(&name)) {
            Some((service, description)) => (description, service.nodes),
            None => {
                self.check_resources(fault)?;
                (&self.variant.description, self.nodes)
            }
        };
        if let Some(refusal) = fault.refusal(schedule, description) {
            return Err(Refusal::unsupported(refusal.reason));
        }

        if let Some(why) = exception::kinds_of(fault)
            .into_iter()
            .find_map(|kind| description.general.refuses.get(&kind))
        {
            return Err(Refusal::unsupported(why));
        }

        // Services are numbered after the nodes.
        let last = match fault.selector() {
            Some(Selector::Node(node)) => nodes.max(node.0),
            _ => nodes,
        };
        if let Some(problem) = fault.problems(last).first() {
            return Err(Refusal::unsupported(&problem.message));
        }
        if nodes == 1 && schedule.needs_leader() {
            return Err(Refusal::unsupported("a single-node cluster has no other leader"));
        }

        self.check_clocks(fault)
    }

    /// Checks that an application's workers use what a fault acts on. A store gets no such benefit of
    /// the doubt, because it may write or replicate only later.
    fn check_resources(&self, fault: &AnyFault) -> Result<(), Refusal> {
        let needs = fault.needs();
        let (usage, why) = if needs.only_peers {
            (self.resources.peer_links, "the workers don't talk to each other")
        } else if needs.data.is_some() || needs.held_call {
            (self.resources.disks, "the workers changed no file in `{data}`")
        } else if needs.skew != Skew::None {
            (self.resources.wall_clock, "no worker read its wall clock")
        } else {
            return Ok(());
        };

        let is_unused = self.variant.description.is_application() && usage == Use::Unused;
        if is_unused { Err(Refusal::unsupported(why)) } else { Ok(()) }
    }

    /// Checks that a clock fault is fair. A lease may assume that the monotonic clock's error is
    /// bounded, and only the target description knows that bound.
    fn check_clocks(&self, fault: &AnyFault) -> Result<(), Refusal> {
        match fault.needs().skew {
            Skew::None => Ok(()),
            _ if self.has_leases => {
                Err(Refusal::unsupported("this workload's leases need correct clocks"))
            }
            Skew::SteadyJump(_) => {
                Err(Refusal::unsupported("a jump in the monotonic clock can break any lease"))
            }
            Skew::Rate(percent) if percent.abs_diff(100) > max_drift(&self.variant.description) => {
                Err(Refusal::Unsupported(format!(
                    "`explore.max-drift` in the target does not allow a clock at {percent}%"
                )))
            }
            _ => Ok(()),
        }
    }

    fn check_machine(&self, FaultSpec { fault, schedule }: &FaultSpec) -> Result<(), Refusal> {
        let awaits_call = schedule
            .triggers()
            .flat_map(|trigger| trigger.sequence())
            .any(|awaited| awaited.event.call().is_some());
        if awaits_call {
            KernelFeature::HeldCalls.check().map_err(Refusal::Machine)?;
        }
        fault.needs().check_machine(&self.variant.description).map_err(Refusal::Machine)
    }
}

pub(super) fn relies_on_leases(workload: &WorkloadSpec) -> bool {
    matches!(workload, WorkloadSpec::Lock(_) | WorkloadSpec::Jobs(_))
}
