//! Fits one standard test to a store.
//!
//! We add the test's steps one at a time, and keep those that give a valid plan. For example, if a
//! guarantee excepts `power-failure of majority`, the power failure of all nodes is left out, and
//! the leader's power failure remains.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use splitbrain_history::operation::NodeId;
use splitbrain_record::RequiredEvidence;
use splitbrain_record::{Obstacle, Use};
use splitbrain_runner::suite::Run;
use splitbrain_runner::suite::fault::FaultSpec;
use splitbrain_targets::description::FileRole;
use splitbrain_workloads::WorkloadSpec;

use super::configuration::Configuration;
use super::coverage::Coverage;
use super::list::{Instance, TRANSITIONS, Test};
use super::transition::Transition;
use crate::Refusal;
use crate::application::Victim;
use crate::plans::calibration::Calibration;
use crate::plans::catalog::Need;
use crate::plans::catalog::{Part, StepTemplate, check_need, size_name};
use crate::plans::space::Space;
use crate::plans::template::{Choices, literal};
use crate::plans::variables::{max_drift, patience};
use crate::subject::Variant;

/// The byte counts for `$every-size`. Each is about half as large again as the one before.
const SIZES: [u32; 8] = [3_000, 4_500, 6_700, 10_000, 15_000, 22_000, 33_000, 50_000];

/// The longest `$long-lease`, which is the limit for the workload `lock`.
const LEASE_MAX_MS: u64 = 60_000;

/// A store under one guarantee, and what we have measured so far.
#[derive(Clone, Copy)]
pub(super) struct Store<'a> {
    pub space: &'a Space,
    pub variant: &'a Variant,
    pub calibration: Calibration,
    /// What the test that we fit has drawn.
    pub configuration: &'a Configuration,
}

/// What remains of a test. If both fields are `None`, the test is for another kind of store, or
/// consists of crash images.
#[derive(Default)]
pub(super) struct Fitted {
    pub run: Option<Run>,
    /// Why some or all of the steps were left out.
    pub obstacle: Option<Obstacle>,
}

impl Store<'_> {
    pub(super) fn fit(&self, instance: &Instance, coverage: &Coverage) -> Fitted {
        let test = instance.template;
        if !self.meets(&test.needs) {
            return Fitted { run: None, obstacle: self.shortfall(&test.needs) };
        }
        if let Some(obstacle) = self.obstacle_to(instance) {
            return Fitted { run: None, obstacle: Some(obstacle) };
        }

        if test.images.is_some() {
            let refusal = self.space.check_images(self.variant, self.calibration.resources).err();
            return Fitted { run: None, obstacle: refusal.map(|refusal| obstacle(refusal, test)) };
        }

        let mut shape = Part::shape(&test.name, self.configuration.variables.clone());
        shape.faults.clone_from(&test.faults);
        shape.settings.clone_from(&self.configuration.draw.set);
        shape.choose.extend(self.variables(test));
        for (name, value) in instance.victim.iter().flat_map(Victim::variables) {
            shape.choose.insert(name.to_string(), vec![value]);
        }

        if !test.prefers_workloads {
            let mut candidates = self.space.combinable_workloads();
            coverage.prioritize(&mut candidates);
            shape.choose.insert("if-possible".to_string(), vec![literal(json!(candidates))]);
        }

        let steps = self.steps(test);

        // Most stores allow every step, and validating a plan is slow.
        let mut whole = shape.clone();
        whole.steps.clone_from(&steps);
        if !steps.is_empty()
            && let Ok(run) = self.draft(test, &whole)
        {
            return Fitted { run: Some(run), obstacle: self.limitation(test) };
        }

        let mut run = None;
        let mut obstacles = Vec::new();
        for step in steps {
            if test.needs_first_step && run.is_none() && !obstacles.is_empty() {
                break;
            }

            shape.steps.push(step);
            match self.draft(test, &shape) {
                Ok(longer) => run = Some(longer),
                Err(obstacle) => {
                    shape.steps.pop();
                    obstacles.push(obstacle);
                }
            }
        }

        if run.is_none()
            && let Some(milder) = &test.otherwise
        {
            shape.steps.push(StepTemplate { faults: milder.clone(), ..StepTemplate::default() });
            run = self.draft(test, &shape).map_err(|obstacle| obstacles.push(obstacle)).ok();
        }
        obstacles.extend(self.limitation(test));

        // An obstacle that prevents a pass matters most.
        let obstacle =
            obstacles.into_iter().min_by_key(|obstacle| obstacle.objection(&[]).is_none());
        Fitted { run, obstacle }
    }

    /// Returns the test's steps that make sense for this store.
    fn steps(&self, test: &Test) -> Vec<StepTemplate> {
        self.templates(test).iter().flat_map(|step| self.expand(step)).collect()
    }

    fn templates(&self, test: &Test) -> Vec<StepTemplate> {
        match &test.at_each_transition {
            Some(disturbance) => {
                let step = |transition: &Transition| {
                    let moments = transition.moments(disturbance, |needs| self.meets(needs));
                    transition.step(disturbance, &moments)
                };
                self.transitions().map(step).collect()
            }
            None if test.steps.is_empty() => vec![StepTemplate::default()],
            None => test.steps.clone(),
        }
    }

    /// Returns the transitions that the guarantee doesn't skip.
    fn transitions(&self) -> impl Iterator<Item = &'static Transition> {
        let is_skipped = |name| self.variant.guarantee.skip.contains_key(name);
        TRANSITIONS.iter().filter(move |transition| !transition.is.iter().any(is_skipped))
    }

    /// Says why a test does less for this store than for others, although its plan is valid.
    fn limitation(&self, test: &Test) -> Option<Obstacle> {
        let caveat = |transition: &Transition| {
            let disturbance = test.at_each_transition.as_ref()?;
            let moments = transition.moments(disturbance, |needs| self.meets(needs));
            let caveat = moments.iter().find_map(|moment| moment.caveat.clone())?;
            let is_used = !self.expand(&transition.step(disturbance, &moments)).is_empty();
            is_used.then_some(Obstacle::Target(caveat))
        };

        let for_larger =
            || self.templates(test).iter().find_map(|step| self.shortfall(&step.needs));
        self.transitions().find_map(caveat).or_else(for_larger).or_else(|| self.unasked(test))
    }

    /// Says that a step may never reach the store, because a `remove` command must refuse without a quorum.
    fn unasked(&self, test: &Test) -> Option<Obstacle> {
        self.variant.description.admin.remove.as_ref()?.command.as_ref()?;
        let abandons = |fault: &Json| fault["membership"]["change"] == "abandon";
        let why = "an isolated leader is told to remove the others through the target's `remove` command, \
                   which may refuse before the store is asked";
        let has_step = self.steps(test).iter().any(|step| step.faults.iter().any(abandons));
        has_step.then(|| Obstacle::Target(why.to_string()))
    }

    /// Returns an obstacle if these needs are meant for such a store, but its cluster is too small, or it lacks
    /// a failover. Any other unmet need means that they are for another kind of store.
    fn shortfall(&self, needs: &[Need]) -> Option<Obstacle> {
        let Variant { description, base, .. } = self.variant;
        let has_leader = description.general.leaders.is_one() && base.target.nodes > 1;

        let (mut nodes, mut lack) = (None, None);
        for need in needs {
            let Err(refusal) = check_need(*need, self.variant, self.calibration) else { continue };
            match need {
                Need::Minority => nodes = Some(3),
                Need::Peers => nodes = nodes.or(Some(2)),
                Need::KnownLeader | Need::Failover | Need::FailoverByCut => lack = Some(refusal),
                _ => return None,
            }
        }
        let lack = lack.filter(|_| has_leader).map(|why| Obstacle::Target(why.to_string()));
        nodes.map(needs_nodes).or(lack)
    }

    fn meets(&self, needs: &[Need]) -> bool {
        needs.iter().all(|need| check_need(*need, self.variant, self.calibration).is_ok())
    }

    /// Returns what rules out the whole test, if anything does.
    fn obstacle_to(&self, instance: &Instance) -> Option<Obstacle> {
        let test = instance.template;
        let skip = &self.variant.guarantee.skip;
        if let Some(why) =
            test.names().find_map(|name| skip.get(name)).or(skip.get(&instance.name()))
        {
            return Some(Obstacle::Target(why.clone()));
        }
        let why = test.uses?.why_unused(self.calibration.resources)?;
        Some(Obstacle::NotApplicable(why.to_string()))
    }

    /// Returns a copy of a step for each process that it hits in turn, or for each task.
    fn expand(&self, step: &StepTemplate) -> Vec<StepTemplate> {
        if !self.meets(&step.needs) {
            return Vec::new();
        }

        let size = self.configuration.nodes;
        let nodes: Vec<Json> = NodeId::first(size).map(|node| json!(node)).collect();
        let leader = [json!("leader")];
        let possible_leaders =
            if self.variant.description.reports_leader() { &leader[..] } else { &nodes };

        let faults = copy_for_each(&step.faults, "$every-node", &nodes);
        let faults = copy_for_each(&faults, "$every-size", &SIZES.map(Json::from));
        let copies = copy_for_each(&[faults], "$each", possible_leaders);

        let smallest = self.variant.sizes.iter().min().copied().unwrap_or(size);
        let surplus = vec![json!("follower"); size.saturating_sub(smallest).into()];
        let copies = copy_for_each(&copies, "$each-surplus", &surplus);

        let tasks = self.variant.description.admin.tasks.keys();
        let tasks: Vec<Json> = tasks.map(|name| literal(name.as_str())).collect();
        let copies = copy_for_each(&copies, "$each-task", &tasks);
        copies.into_iter().map(|faults| StepTemplate { faults, ..step.clone() }).collect()
    }

    /// Returns whether a test requires progress, because the store owes a failover.
    fn infers_progress(&self, test: &Test) -> bool {
        self.calibration.survives_a_loss
            && self.variant.why_no_progress().is_none()
            && test.progress.as_ref().is_some_and(|needs| self.meets(needs))
    }

    /// Returns the variables that only the standard tests use.
    fn variables(&self, test: &Test) -> Choices {
        let Variant { description, base, .. } = self.variant;
        let has_leader = description.reports_leader();

        let must_serve = self.infers_progress(test) || description.admin.progress == Some(true);
        let patience = patience(description, must_serve);
        let limit = |otherwise: &str| if must_serve { patience.clone() } else { json!(otherwise) };

        let until_failover = if base.target.nodes == 1 {
            json!({ "for": "1s" })
        } else if !self.variant.fails_over() {
            json!({ "for": "2s" })
        } else if has_leader {
            json!({ "until": { "other-leader": true }, "at-most": limit("20s") })
        } else if base.workload.is_commands() || !description.general.leaders.is_one() {
            json!({ "for": "2E + 2s" })
        } else {
            json!({ "until": { "acknowledged": 25 }, "at-most": limit("8s") })
        };
        let talks_to_peers = self.calibration.resources.peer_links != Use::Unused;

        // A store may not log that it installs a snapshot, but its catch-up begins with it.
        let snapshots = description.launch.snapshots.as_ref();
        let installing = match snapshots.and_then(|snapshots| snapshots.log.as_deref()) {
            Some(text) => json!({ "event": "log-line", "match": literal(text), "node": "source" }),
            None => json!({ "event": "byte-received", "nth": 3000, "node": "source" }),
        };

        let log_files = description.launch.on_disk.get(&FileRole::Log);
        let log_files = log_files.map(|files| literal(String::from(files.clone())));

        let variables = [
            ("log-files", json!(log_files)),
            ("installing", installing),
            ("has-spare", json!(self.meets(&[Need::Spare]))),
            ("newcomer", json!(NodeId(self.configuration.nodes + 1))),
            ("slowest-clock", json!(format!("{}%", 100 - max_drift(description).min(99)))),
            ("leader", json!(if has_leader { "leader" } else { "n1" })),
            ("follower", json!(if has_leader { "follower" } else { "n2" })),
            ("until-failover", until_failover),
            ("peers", json!(if talks_to_peers { "peers" } else { "$widest-scope" })),
            ("patience", patience),
            ("long-lease", json!((2 * self.calibration.startup.0 / 1000 + 2000).min(LEASE_MAX_MS))),
        ];
        variables.into_iter().map(|(name, value)| (name.to_string(), vec![value])).collect()
    }

    /// Returns a valid test with the steps that `shape` has so far.
    fn draft(&self, test: &Test, shape: &Part) -> Result<Run, Obstacle> {
        if self.variant.base.target.nodes == 1 && shape.steps.iter().any(hits_follower) {
            return Err(needs_nodes(2));
        }

        let names = [self.variant.name.clone(), size_name(self.configuration.nodes)];
        let parts = [vec![shape], self.space.catalog.named(&names)].concat();

        let rng = &mut self.configuration.seed.stream("standard");
        let drafted = self.space.draft(&parts, self.calibration, rng);
        let mut run = drafted.map_err(|refusal| obstacle(refusal, test))?;
        run.seed = None;
        run.progress = self.infers_progress(test);
        require_faults(&mut run, test);
        if !test.prefers_workloads {
            restore_order(&mut run, &self.space.combinable_workloads());
        }

        self.space.plan(run.clone()).map_err(|refusal| obstacle(refusal, test))?;
        Ok(run)
    }
}

fn needs_nodes(nodes: u16) -> Obstacle {
    Obstacle::Target(format!("needs at least {nodes} nodes"))
}

fn hits_follower(step: &StepTemplate) -> bool {
    json!(step.faults).to_string().contains(&json!("$follower").to_string())
}

fn obstacle(refusal: Refusal, test: &Test) -> Obstacle {
    match refusal {
        Refusal::Machine(why) => Obstacle::Machine(why),
        Refusal::Unsupported(why) => Obstacle::Target(why),
        Refusal::Malformed(why) => panic!("the standard test {} is invalid: {why}", test.name),
    }
}

/// Sorts a test's workloads like `listed`. The faults' conditions count the first workload's writes,
/// so that must be one which writes steadily.
fn restore_order(run: &mut Run, listed: &[WorkloadSpec]) {
    let mut all = std::mem::take(&mut run.alongside);
    all.insert(0, run.workload.clone());
    all.sort_by_key(|workload| listed.iter().position(|other| other.name() == workload.name()));

    run.workload = all.remove(0);
    run.alongside = all;
}

/// Replaces each template that mentions `variable` with one copy for each value.
fn copy_for_each<T>(templates: &[T], variable: &str, values: &[Json]) -> Vec<T>
where
    T: Clone + Serialize + DeserializeOwned,
{
    let variable = json!(variable).to_string();
    let mut copies = Vec::new();
    for template in templates {
        let text = json!(template).to_string();
        if !text.contains(&variable) {
            copies.push(template.clone());
            continue;
        }
        for value in values {
            let copy = text.replace(&variable, &value.to_string());
            copies.push(serde_json::from_str(&copy).expect("only a value has changed"));
        }
    }
    copies
}

/// A search's plan may miss some of its faults, but a standard test must do what its name says.
fn require_faults(run: &mut Run, test: &Test) {
    let in_steps = run.steps.iter_mut().flat_map(|step| &mut step.faults);
    let mut is_certain = false;
    for FaultSpec { fault, schedule } in in_steps.chain(&mut run.faults) {
        // A transition may end without the event that we aim at. The survey lists that as not tested.
        let may_miss = schedule.trigger.as_ref().is_some_and(|trigger| trigger.within.is_some());
        is_certain |= !may_miss && test.any_of == Some(fault.kind());

        // It's up to the store whether it fails over, or is back in time for a repetition.
        schedule.optional = may_miss || schedule.until.is_some() || schedule.every.is_some();
    }

    run.evidence = match test.any_of {
        Some(_) if test.at_each_transition.is_some() && !is_certain => RequiredEvidence::AnyFault,
        Some(kind) => RequiredEvidence::Any(kind),
        None => RequiredEvidence::EveryFault,
    };
}
