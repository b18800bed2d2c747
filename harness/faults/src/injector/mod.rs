//! Executes a plan's faults: waits for each one's start, injects it, heals it, and records its
//! evidence.
//!
//! For example, with `kill: { node: leader, at: 3s, for: 2s }`, we sleep until 3 s, find that n1 is
//! the leader, reserve n1 and kill it. Two seconds later we restart n1, release it, and record that
//! it has a new process.
//!
//! Each fault has its own task, so that no heal waits for another fault. Faults planned for the
//! same time start in plan order. With `in_order`, as in a replay, a fault also waits until all
//! earlier faults have started or were skipped. The faults in [`steps`] wait for each other. When the load ends, we skip pending faults and heal
//! active ones at once.

use crate::NoEffect;

mod end;
mod shared;
mod start;
mod steps;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared, join_all};
use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_record::{Effect, Event, FaultId, FaultRecord, FaultStep, OnData, TargetFailure};
use splitbrain_targets::GroupId;
use splitbrain_testbed::Testbed;
use splitbrain_testbed::clock::{Clock, micros};
use splitbrain_testbed::events::EventLog;
use splitbrain_testbed::status::ClusterStatus;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::shared::SharedState;
use self::steps::{Place, Sequence};
use super::acknowledgements::Acknowledgements;
use super::occurrences::{Held, Origin};
use super::requests::Requests;
use super::reservations::Reservation;
use super::trigger::Awaited;
use super::wait::{Scope, WriteCounts};
use super::{Evidence, ResolvedFault, Resource, Selector, catch_up};
use crate::schedule::{FaultPlan, PlannedFault};

/// Starts a run's faults.
#[derive(Clone)]
pub struct Injector {
    /// The cluster.
    pub testbed: Arc<dyn Testbed>,
    /// The latest status of all nodes.
    pub status: watch::Receiver<ClusterStatus>,
    /// Returns the number of writes acknowledged so far by one node, or by all for `None`.
    pub acknowledged: Arc<dyn Fn(Option<NodeId>) -> u64 + Send + Sync>,
    /// Holds back a client whose write triggers a fault.
    pub acknowledgements: Arc<Acknowledgements>,
    /// Holds back a reply that triggers a fault.
    pub requests: Arc<Requests>,
    /// The event log, which receives every step of every fault.
    pub events: Arc<EventLog>,
    /// The run's clock.
    pub clock: Clock,
    /// If `testbed` is a service, the injector for the whole run.
    pub parent: Option<Arc<Injector>>,
}

/// The steps that are due, each waiting for its permission to begin. A step whose sender is dropped never
/// begins.
pub type DueSteps = mpsc::UnboundedReceiver<oneshot::Sender<()>>;

/// A handle to the running fault tasks.
pub struct Injection {
    tasks: JoinSet<(FaultRecord, anyhow::Result<()>)>,
    /// Set to true when the load has ended, so that all faults are healed or skipped.
    over: watch::Sender<bool>,
    shared: Arc<SharedState>,
    /// Each fault in the steps holds a clone until it has begun or was skipped.
    waiting: Arc<()>,
    /// The records that [`Injection::heal_all`] has collected and not yet returned.
    records: Vec<FaultRecord>,
    /// The first error among the tasks that `heal_all` has collected.
    error: Option<anyhow::Error>,
}

impl Injector {
    /// Returns the injector for the whole run.
    pub(super) fn root(&self) -> &Injector {
        self.parent.as_deref().unwrap_or(self)
    }

    /// Returns the named service's injector, or the root injector if no such service exists.
    fn within(&self, name: &str) -> Injector {
        let root = self.root().clone();
        match root.testbed.service(name) {
            Some((testbed, status)) => {
                Injector { testbed, status, parent: Some(Arc::new(root.clone())), ..root }
            }
            None => root,
        }
    }

    /// Returns the injector for the cluster that `awaited` names, or ours if it names none.
    pub(super) fn observing(&self, awaited: &Awaited) -> Injector {
        match &awaited.node {
            None | Some(Selector::Source) => self.clone(),
            Some(node) => self.within(node.name().unwrap_or_default()),
        }
    }

    /// Maps each name to its processes. Within a service, this includes the service's own names.
    pub(super) fn names(&self) -> BTreeMap<String, Vec<NodeId>> {
        let mut names = self.root().testbed.named_processes();
        for (name, processes) in self.testbed.named_processes() {
            names.entry(name).or_insert(processes);
        }
        names
    }

    /// Starts executing `plan`. Its times count from now.
    pub fn start(self, plan: &FaultPlan) -> Injection {
        self.start_under_load(plan, async {}).0
    }

    /// Like [`Injector::start`], but the first step's `at` lasts at least until `warm_up` is over, and each
    /// later step's until the caller permits it or drops the [`DueSteps`]. A step without an `at` is meant
    /// to hit the very start of the load or of a recovery, so it doesn't wait.
    pub fn start_under_load(
        self,
        plan: &FaultPlan,
        warm_up: impl Future<Output = ()> + Send + 'static,
    ) -> (Injection, DueSteps) {
        let shared = Arc::new(SharedState {
            began: self.clock.now(),
            reservations: Arc::default(),
            in_order: plan.in_order,
            regions: plan.regions.clone(),
            faults: plan.faults.iter().map(|planned| (planned.id, planned.clone())).collect(),
            failed: watch::Sender::new(false),
            injector: self,
        });

        let mut injection = Injection {
            tasks: JoinSet::new(),
            over: watch::Sender::new(false),
            shared,
            waiting: Arc::default(),
            records: Vec::new(),
            error: None,
        };
        let mut previous = None;
        let mut sequence = Sequence::default();
        let mut warm_up = Some(warm_up.boxed().shared());
        let (due, due_steps) = mpsc::unbounded_channel();
        for (index, fault) in plan.faults.iter().cloned().enumerate() {
            let before = plan.faults[..index].last().filter(|before| before.step == fault.step);
            let watches_previous = before.is_some_and(|before| fault.watches(before));
            let place = fault.step.map(|step| sequence.push(step, watches_previous));
            let mut turn = Turn { place, ..Turn::default() };
            if fault.step.is_some() {
                turn.waiting = Some(injection.waiting.clone());
                let has_delay = !fault.start.earliest().duration().is_zero();
                let is_later_step = before.is_none() && warm_up.is_none();
                turn.due = (is_later_step && has_delay).then(|| due.clone());
                turn.warm_up = warm_up.take().filter(|_| has_delay);
            }
            // Faults with a fixed time start in plan order: each waits until the previous one has
            // `passed` its turn. Conditional faults are left out, as their condition may never
            // hold.
            if fault.fixed_start().is_some() {
                turn.previous = previous.replace(turn.passed.subscribe());
            }
            let rng = plan.rng(fault.id);
            injection.spawn(fault, rng, turn);
        }
        (injection, due_steps)
    }
}

impl Injection {
    /// Starts a fault that is not in the plan. No trigger can refer to it.
    pub fn add(&mut self, fault: PlannedFault, rng: Stream) {
        self.spawn(fault, rng, Turn::default());
    }

    fn spawn(&mut self, fault: PlannedFault, rng: Stream, turn: Turn) {
        // A fault on a service sees that service's nodes and roles.
        let shared = match fault.named() {
            Some(name) => {
                let injector = self.shared.injector.within(&name);
                Arc::new(SharedState { injector, ..SharedState::clone(&self.shared) })
            }
            None => self.shared.clone(),
        };

        let task = FaultTask {
            shared,
            over: self.over.subscribe(),
            fault,
            rng,
            group: None,
            source: None,
            held: None,
            before: ClusterStatus::default(),
            turn,
        };
        self.tasks.spawn(task.run());
    }

    /// Returns a future that ends when every fault is healed, skipped or has failed.
    pub fn ended(&self) -> impl Future<Output = ()> + use<> {
        // Only the tasks hold receivers, so the channel closes when the last task ends.
        let over = self.over.clone();
        async move { over.closed().await }
    }

    /// Returns whether a fault in the steps has not had its turn yet.
    pub fn has_waiting_steps(&self) -> bool {
        Arc::strong_count(&self.waiting) > 1
    }

    /// Returns a future that ends when the target fails, as when a node does not come back.
    pub fn failed(&self) -> impl Future<Output = ()> + use<> {
        let failed = self.shared.failed.clone();
        async move { _ = failed.subscribe().wait_for(|failed| *failed).await }
    }

    /// Heals all active faults, and returns every fault record that no earlier call returned.
    /// Target failures are part of the records. More faults can be added afterwards.
    ///
    /// The second value is an error if the environment prevented an injection or a heal.
    ///
    /// If the future is dropped, the heals continue, and the next call returns their records.
    pub async fn heal_all(&mut self) -> (Vec<FaultRecord>, anyhow::Result<()>) {
        self.over.send_replace(true);
        while let Some(joined) = self.tasks.join_next().await {
            let result = match joined {
                Ok((record, result)) => {
                    self.records.push(record);
                    result
                }
                Err(panicked) => Err(panicked.into()),
            };
            if let Err(error) = result {
                self.error.get_or_insert(error);
            }
        }
        self.over.send_replace(false);

        let mut records = std::mem::take(&mut self.records);
        records.sort_by_key(|record| record.id);
        (records, self.error.take().map_or(Ok(()), Err))
    }
}

/// The task that executes one fault.
struct FaultTask {
    shared: Arc<SharedState>,
    /// Becomes true when the load has ended.
    over: watch::Receiver<bool>,
    fault: PlannedFault,
    rng: Stream,
    /// The group that roles such as `leader` refer to, once we know it.
    group: Option<GroupId>,
    /// The node where the fault's trigger fired or, before that, the previous victim in the steps.
    source: Option<NodeId>,
    /// The client or the reply that triggered the fault. It waits until the fault is active.
    held: Option<Held>,
    /// The cluster status just before the injection.
    before: ClusterStatus,
    turn: Turn,
}

/// A fault's place in the start order. By default, a fault waits for no other.
#[derive(Default)]
struct Turn {
    /// Becomes true, or is closed, when the plan's previous fault lets this one start.
    previous: Option<watch::Receiver<bool>>,
    /// Whether the plan's next fault may start.
    passed: watch::Sender<bool>,
    /// The fault's place in the steps, until it has ended.
    place: Option<Place>,
    /// See [`Injection::has_waiting_steps`].
    waiting: Option<Arc<()>>,
    /// What the first fault in the steps waits for, after its `at`.
    warm_up: Option<Shared<BoxFuture<'static, ()>>>,
    /// Where a later step's first fault asks for its permission, after its `at`.
    due: Option<mpsc::UnboundedSender<oneshot::Sender<()>>>,
}

impl Turn {
    /// Lets the plan's next fault start.
    fn pass(&self) {
        self.passed.send_replace(true);
    }
}

/// When a fault became active, and how many writes were acknowledged by then.
struct Activation {
    instant: Instant,
    baseline: WriteCounts,
}

/// Why an active period ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EndReason {
    /// It is time to heal, or the action has finished.
    Over,
    /// The fault follows the leader, and the leader has changed.
    LeaderChanged,
}

struct SkipReason(String);

impl FaultTask {
    /// Runs the fault from start to finish. Returns an error only if the environment failed.
    async fn run(mut self) -> (FaultRecord, anyhow::Result<()>) {
        let mut record = self.initial_record();
        let resolved = self.wait_and_resolve(&mut record).await;
        self.turn.waiting = None;
        let fault = match resolved {
            Ok(fault) => fault,
            Err(SkipReason(reason)) => {
                self.report(FaultStep::Skipped { reason: reason.clone() });
                record.effect = Effect::Skipped(reason);
                return (record, Ok(()));
            }
        };

        let testbed = self.shared.injector.root().testbed.clone();
        testbed.begin_fault();
        let executed = self.execute_with_timeout(fault, &mut record).await;
        testbed.end_fault(Duration::from_micros(record.backoff.map_or(0, |backoff| backoff.0)));
        if record.healed.is_none() {
            self.shared.reservations.abandon(record.id);
        }

        let result = executed.or_else(|error| self.record_target_failure(error, &mut record));
        (record, result)
    }

    /// Executes the fault, but gives up if it isn't healed in time after the load ends.
    async fn execute_with_timeout(
        &mut self,
        fault: ResolvedFault,
        record: &mut FaultRecord,
    ) -> anyhow::Result<()> {
        let mut over = self.over.clone();
        let timeout = self.shared.injector.testbed.layout().timeouts.heal();
        let too_late = async {
            over.wait_for(|over| *over).await.ok();
            tokio::time::sleep(timeout).await;
        };

        tokio::select! {
            result = self.execute(fault, record) => result,
            () = too_late => Err(anyhow::anyhow!(
                "fault {} ({}) could not be healed within {} s",
                record.id.0,
                record.kind,
                timeout.as_secs()
            )),
        }
    }

    /// Records `error` if it is a target failure. Otherwise returns it, with the fault's name.
    fn record_target_failure(
        &self,
        error: anyhow::Error,
        record: &mut FaultRecord,
    ) -> anyhow::Result<()> {
        let name = || format!("fault {} ({})", record.id.0, record.kind);
        let failure: TargetFailure = error.downcast().with_context(name)?;

        self.note(format!("hit an error: {failure}"));
        self.shared.failed.send_replace(true);
        record.failure = Some(failure);
        record.failed = Some(self.shared.injector.clock.now());
        Ok(())
    }

    /// Creates the fault's record, filled in with everything we know from the plan.
    fn initial_record(&self) -> FaultRecord {
        let PlannedFault { id, fault, step, .. } = &self.fault;
        let Injector { testbed, status, .. } = &self.shared.injector;
        let task = fault.needs().task.and_then(|name| testbed.layout().tasks.get(&name).cloned());
        let is_sharded = status.borrow().owners().is_some();
        let moves_keys = is_sharded && task.is_some_and(|task| !task.keeps_owners);

        FaultRecord {
            description: self.fault.describe(),
            parameters: fault.describe_parameters(),
            task: fault.needs().task,
            form: fault.form().unwrap_or_default().to_string(),
            classes: fault.needs().classes().iter().copied().collect(),
            on_links: fault.needs().links.unwrap_or_default(),
            optional: self.fault.optional,
            on_data: if moves_keys { Some(OnData::Moved) } else { fault.needs().data },
            may_restart: fault.needs().resource().includes_processes()
                || fault.needs().resource() == Resource::Membership,
            needs_client_evidence: fault.needs().client_evidence,
            step: *step,
            retry: self.fault.retry,
            planned: self.fault.fixed_start().map(|at| micros(at.duration())),
            ..FaultRecord::pending(*id, fault.kind())
        }
    }

    /// Injects the fault, heals it, and records its evidence. A fault that follows the leader repeats
    /// this for each new leader.
    async fn execute(
        &mut self,
        mut fault: ResolvedFault,
        record: &mut FaultRecord,
    ) -> anyhow::Result<()> {
        let shared = self.shared.clone();
        let testbed = &*shared.injector.testbed;
        let mut activation = self.begin_injection(&fault, record);

        let mut effects = Vec::new();
        let mut injections = Vec::new();
        loop {
            let ended = self.inject_and_hold(&mut fault, record, &mut activation).await;
            // After a leader change the fault just moves on, so don't record this heal as its end.
            let has_leader_changed = matches!(ended, Ok(EndReason::LeaderChanged));
            if !has_leader_changed {
                self.begin_heal(record);
            }

            // Heal even after an error: the fault may be partly active on nodes that outlive us.
            let (action, ctx) = fault.on(testbed);
            let healed = action.heal(&ctx).await;

            // After an environment error, record that error instead of the evidence.
            if let Err(error) = &ended
                && !error.is::<TargetFailure>()
            {
                self.finish_record(record, vec![Err(NoEffect(first_line(error)))], healed).ok();
                return ended.map(drop);
            }

            let evidence = action.evidence(&ctx).await;
            // Other faults may have killed victims that we paused. If so, say it in the evidence.
            let kills = ctx.reservation.map(Reservation::kills).unwrap_or_default();
            effects.push(evidence.map(|seen| with_kills(seen, &kills)));
            record.killed_by.extend(kills);
            injections.push(fault);

            if !has_leader_changed || healed.is_err() {
                // This was the last injection. Record the evidence before returning a failure.
                self.finish_record(record, effects, healed)?;
                ended?;
                break;
            }

            let Some(next) = self.follow_leader(record).await else {
                // There is no new victim, so the heal above was the final one after all.
                self.begin_heal(record);
                self.finish_record(record, effects, Ok(()))?;
                break;
            };
            fault = next;
        }

        // The next step doesn't wait for the controls.
        self.turn.place = None;
        self.check_evidence(injections, record).await;
        Ok(())
    }

    /// Records that the injection is starting, and lets the plan's next fault start.
    fn begin_injection(&mut self, fault: &ResolvedFault, record: &mut FaultRecord) -> Activation {
        self.record_victims(fault, record);
        let injector = &self.shared.injector;
        self.before = injector.status.borrow().clone();
        let baseline = WriteCounts::read(injector, &self.shared.nodes_of(&fault.victims));

        record.requested = Some(injector.clock.now());
        // This stays in the record only if we give up on the task before it has evidence.
        record.effect = Effect::None("the run ended before it was healed".to_string());
        self.report(FaultStep::Requested {
            victims: record.victims.clone(),
            links: record.links.clone(),
        });

        self.turn.pass();
        Activation { instant: Instant::now(), baseline }
    }

    /// Frees the old victims, and resolves the fault again for the new leader. Returns `None` if no new
    /// victims can be reserved.
    async fn follow_leader(&mut self, record: &mut FaultRecord) -> Option<ResolvedFault> {
        self.shared.reservations.release(record.id);
        let fault = match self.resolve().await {
            Ok(fault) => fault,
            Err(SkipReason(reason)) => {
                self.note(format!("no longer follows any node: {reason}"));
                return None;
            }
        };

        self.record_victims(&fault, record);
        let victims: Vec<String> = fault.victims.iter().map(NodeId::to_string).collect();
        self.note(format!("follows the leader, now {}", victims.join(" ")));
        Some(fault)
    }

    /// Releases a healed fault's nodes. If the fault destroyed data, the cluster is one copy short
    /// until the victims catch up, so we keep the nodes reserved until then.
    fn release(&self, record: &FaultRecord) {
        let id = record.id;
        let reservations = self.shared.reservations.clone();
        let mut behind = record.victims.clone();
        behind.retain(|node| self.before.can_show_catch_up(*node));
        if behind.is_empty() || !record.on_data.is_some_and(OnData::is_destructive) {
            return reservations.release(id);
        }

        let events = self.shared.injector.events.subscribe();
        tokio::spawn(async move {
            catch_up::wait(id, behind, events).await;
            reservations.release(id);
        });
    }

    /// Runs each injection's control, and withdraws the evidence if it appears without the fault.
    async fn check_evidence(&self, injections: Vec<ResolvedFault>, record: &mut FaultRecord) {
        // Run the controls concurrently, because they must all finish within one heal timeout.
        let mut controls = Vec::new();
        for injection in injections {
            controls.push(run_control(injection, self.shared.injector.testbed.clone()));
        }
        let results = join_all(controls).await;

        if let Some(why) = results.into_iter().find_map(Result::err) {
            self.note(format!("had no effect after all: {why}"));
            record.effect = Effect::None(why.0);
        }
    }

    /// Measures how much longer TCP's retransmission backoff will delay traffic after a heal.
    fn backoff(&self, record: &FaultRecord) -> Option<Micros> {
        if record.links.is_empty() && !self.fault.fault.needs().cuts_power() {
            return None;
        }

        // Ignore errors here. If the error persists, it ends the run when the audit asks again.
        let backoff = self.shared.injector.testbed.links().backoff().ok()?;
        (!backoff.is_zero()).then(|| micros(backoff))
    }

    /// Records that the fault's final heal is starting.
    fn begin_heal(&self, record: &mut FaultRecord) {
        record.heal_requested = Some(self.shared.injector.clock.now());
        self.shared.reservations.begin_heal(record.id);
        self.report(FaultStep::HealRequested);
    }

    /// Injects a fault and sustains it until it is time to heal or the followed leader changes.
    async fn inject_and_hold(
        &mut self,
        fault: &mut ResolvedFault,
        record: &mut FaultRecord,
        activation: &mut Activation,
    ) -> anyhow::Result<EndReason> {
        let Injector { testbed, clock, .. } = &self.shared.injector;
        let (action, ctx) = fault.on(&**testbed);

        // Whatever triggered the fault goes on as soon as the injection has returned.
        let held = self.held.take();
        action.inject(&ctx).await?;
        drop(held);

        // If we only paused the victims, other faults may now kill them without waiting for us.
        if let Some(reservation) = ctx.reservation
            && self.fault.fault.needs().resource() == Resource::Scheduling
        {
            reservation.allow_kill(ctx.victims);
        }

        // A fault that follows the leader counts its time from the first injection.
        if record.in_force.is_none() {
            record.in_force = Some(clock.now());
            self.report(FaultStep::InForce);
            activation.instant = Instant::now();
            if let Some(place) = &self.turn.place {
                place.activate(ctx.victims);
                place.await_watcher().await;
            }
        }

        self.hold(action, &ctx, activation, record).await
    }

    /// Adds the victims and links of `fault` to its record.
    fn record_victims(&self, fault: &ResolvedFault, record: &mut FaultRecord) {
        let hit: BTreeSet<NodeId> = record.victims.iter().chain(&fault.victims).copied().collect();
        record.victims = hit.into_iter().collect();
        for &link in &fault.links {
            if !record.links.contains(&link) {
                record.links.push(link);
            }
        }
        record.group = self.group.filter(|group| !group.is_default());

        let status = self.shared.injector.status.borrow();
        for &victim in &fault.victims {
            let led = status.led_by(victim);
            if !led.is_empty() {
                record.leaders.push(victim);
            }
            if led.iter().any(|group| !group.is_default()) {
                record.led.insert(victim, led);
            }
        }
    }

    /// Adds the evidence to a fault's record. If the heal succeeded, also records the heal and
    /// releases the fault's nodes. Returns `healed`.
    fn finish_record(
        &self,
        record: &mut FaultRecord,
        effects: Vec<Evidence>,
        healed: anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        if healed.is_ok() {
            let Injector { clock, events, status, .. } = &self.shared.injector;
            record.healed = Some(clock.now());
            record.backoff = self.backoff(record);
            self.report(FaultStep::Healed);
            catch_up::report(record.id, self.before.clone(), events.clone(), status.clone());
            self.release(record);
        }

        // A fault that follows the leader is injected several times, and each must take effect.
        record.effect = match effects.into_iter().collect::<Result<Vec<String>, NoEffect>>() {
            Ok(seen) => Effect::Seen(seen.join("; then ")),
            Err(NoEffect(why)) => Effect::None(why),
        };
        self.note(match &record.effect {
            Effect::Seen(evidence) => format!("took effect: {evidence}"),
            Effect::None(why) | Effect::Skipped(why) => format!("had no effect: {why}"),
        });
        healed
    }

    /// Writes a sentence about this fault to the event log.
    fn note(&self, what: String) {
        let id = self.fault.id.0;
        let kind = self.fault.fault.kind();
        self.shared.injector.events.emit(Event::Note(format!("fault {id} {kind} {what}")));
    }

    /// Returns what the fault's conditions refer to, before it has any victims.
    fn scope(&self) -> Scope {
        let origin = Origin { step: self.fault.step, source: self.source };
        Scope { group: self.group, origin, ..Scope::default() }
    }

    /// Returns a future that completes at `deadline`, at `before`, or when the load ends.
    fn time_up(&self, deadline: Instant) -> impl Future<Output = ()> + use<> {
        let deadline = self.limit().map_or(deadline, |limit| limit.min(deadline));
        let mut over = self.over.clone();
        async move { _ = tokio::time::timeout_at(deadline, over.wait_for(|over| *over)).await }
    }

    /// Awaits `wait`, unless the load ends first.
    async fn unless_load_ends<T>(&self, wait: impl Future<Output = T>) -> Result<T, SkipReason> {
        let mut over = self.over.clone();
        tokio::select! {
            // At the end of the load, each skipped fault makes the next one in the steps due.
            biased;
            _ = over.wait_for(|over| *over) => Err(SkipReason("the load had ended".to_string())),
            done = wait => Ok(done),
        }
    }

    /// Returns the latest time at which the heal may start (`before`).
    fn limit(&self) -> Option<Instant> {
        self.fault.before.map(|before| self.shared.instant_at(before.duration()))
    }

    fn report(&self, step: FaultStep) {
        self.shared.injector.events.emit(Event::Fault { fault: self.fault.id, step });
    }
}

/// Checks that a healed injection's evidence doesn't also appear without the fault.
async fn run_control(
    mut injection: ResolvedFault,
    testbed: Arc<dyn Testbed>,
) -> Result<(), NoEffect> {
    let (action, ctx) = injection.on(&*testbed);
    action.control(&ctx).await
}

/// Returns the first line of an error and its causes.
fn first_line(error: &anyhow::Error) -> String {
    format!("{error:#}").lines().next().unwrap_or_default().to_string()
}

/// Appends a note to the evidence for each victim that another fault killed.
fn with_kills(mut seen: String, kills: &[(NodeId, FaultId)]) -> String {
    for (node, by) in kills {
        seen.push_str(&format!("; then fault {} hit {node}", by.0));
    }
    seen
}
