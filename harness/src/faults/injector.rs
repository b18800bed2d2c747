//! Carries out the faults of a plan: waits for their time or condition, injects, proves the
//! effect, heals.
//!
//! Every fault has a task of its own, so that a heal waits for nobody. Those of one moment begin in
//! the order of the plan; where the plan keeps its order, as a replay does, no fault begins before
//! one of an earlier moment has begun or was skipped. When the load is over, faults that have not
//! begun are skipped and those in force are healed at once. What a fault *is*, how it is done,
//! undone and seen, stands in its own file.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context as _;
use splitbrain_reports::record::{Effect, Event, FaultRecord, FaultStep};
use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::seed::Stream;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::{
    Action, ActivePeriod, ClusterView, Evidence, FaultContext, ResolvedFault, Resource, Skip,
    WAIT_AT_MOST, catch_up,
};
use crate::faults::schedule::{Condition, End, FaultPlan, Follow, PlannedFault, Start};
use crate::store::GroupId;
use crate::testbed::clock::{Clock, micros};
use crate::testbed::events::EventLog;
use crate::testbed::status::ClusterStatus;
use crate::testbed::{TargetFailed, Testbed};

/// Time between two looks at a condition that counts acknowledged writes. Roles are waited for
/// without polling; counters have no bell.
const LOOK: Duration = Duration::from_millis(5);

/// How long a fault may take to heal once the load is over. Each wait for the target is shorter and
/// ends as a finding about it, so that this one is reached when many nodes are slow, one after the
/// other.
const HEAL_BOUND: Duration = Duration::from_secs(60);

/// What faults act on and are judged by.
pub struct Injector {
    /// What can be done to the cluster.
    pub testbed: Arc<dyn Testbed>,
    /// Who leads.
    pub status: watch::Receiver<ClusterStatus>,
    /// Returns the number of writes acknowledged so far by one node, or by all for `None`.
    pub acknowledged: Box<dyn Fn(Option<NodeId>) -> u64 + Send + Sync>,
    /// Takes every step.
    pub events: Arc<EventLog>,
    /// The clock of the run.
    pub clock: Clock,
}

/// The faults of a run at work.
pub struct Injection {
    tasks: JoinSet<(FaultRecord, anyhow::Result<()>)>,
    over: watch::Sender<bool>,
}

impl Injector {
    /// Begins to carry out a plan; its times count from now.
    pub fn start(self, plan: &FaultPlan) -> Injection {
        let (over, is_over) = watch::channel(false);
        let shared = Arc::new(Shared {
            began: self.clock.now(),
            faulted: Mutex::default(),
            in_order: plan.in_order,
            regions: plan.regions.clone(),
            injector: self,
        });
        let mut tasks = JoinSet::new();
        let mut turn = None;
        for fault in plan.faults.iter().cloned() {
            let (after, turn) = match fault.start {
                Start::At(_) => {
                    let (taken, is_taken) = watch::channel(false);
                    (turn.replace(is_taken), taken)
                }
                // Nobody can say when a condition will hold, so nobody waits for its fault.
                Start::When { .. } => (None, watch::Sender::new(false)),
            };
            let (rng, shared) = (plan.rng(fault.id), shared.clone());
            let reserved = Vec::new();
            let over = is_over.clone();
            let before = ClusterStatus::default();
            tasks.spawn(Task { shared, over, fault, rng, reserved, before, after, turn }.run());
        }
        Injection { tasks, over }
    }
}

impl Injection {
    /// Heals everything at once and waits for it. There is a record of every fault, whatever became
    /// of it; what the target failed to do stands there.
    ///
    /// The second value is an error when the machine kept a fault from being injected or healed.
    pub async fn finish(mut self) -> (Vec<FaultRecord>, anyhow::Result<()>) {
        self.over.send_replace(true);
        let (mut records, mut trouble) = (Vec::new(), Ok(()));
        while let Some(joined) = self.tasks.join_next().await {
            match joined {
                Ok((record, done)) => {
                    records.push(record);
                    trouble = trouble.and(done);
                }
                Err(crashed) => trouble = trouble.and(Err(crashed.into())),
            }
        }
        records.sort_by_key(|record| record.id);
        (records, trouble)
    }
}

/// What the tasks of a run share.
struct Shared {
    injector: Injector,
    began: Micros,
    faulted: Mutex<BTreeSet<(Resource, NodeId)>>,
    in_order: bool,
    regions: BTreeMap<String, Vec<NodeId>>,
}

impl Shared {
    /// Resolves a fault as the cluster stands and reserves its nodes, in one step: no other fault
    /// takes a node in between.
    fn take(
        &self,
        lane: Resource,
        choose: impl FnOnce(&ClusterView) -> Result<ResolvedFault, Skip>,
    ) -> Result<ResolvedFault, Skip> {
        let mut faulted = self.faulted.lock().expect("no holder of this lock panics");
        let view = self.view(lane, &faulted);
        let fault = choose(&view)?;
        if let Some(node) = fault.reserves.iter().find(|node| view.faulted.contains(node)) {
            return Err(Skip::wait(format!("{node} is under another fault")));
        }
        faulted.extend(fault.reserves.iter().map(|node| (lane, *node)));
        Ok(fault)
    }

    fn release(&self, lane: Resource, nodes: &[NodeId]) {
        let mut faulted = self.faulted.lock().expect("no holder of this lock panics");
        for node in nodes {
            faulted.remove(&(lane, *node));
        }
    }

    fn view(&self, lane: Resource, faulted: &BTreeSet<(Resource, NodeId)>) -> ClusterView {
        let status = self.injector.status.borrow();
        let leader = status.leader(GroupId::DEFAULT);
        let nodes: Vec<NodeId> = status.nodes().collect();
        let follows = |node: &NodeId| Some(*node) != leader && status.answers(*node);
        let faulted = faulted.iter().filter(|(other, _)| *other == lane);
        ClusterView {
            followers: nodes.iter().copied().filter(follows).collect(),
            nodes,
            leader,
            spares: self.injector.testbed.spares(),
            faulted: faulted.map(|(_, node)| *node).collect(),
            regions: self.regions.clone(),
        }
    }

    fn acknowledged(&self, by: &[NodeId]) -> u64 {
        let nodes = self.owners(by).into_iter();
        nodes.map(|node| (self.injector.acknowledged)(Some(node))).sum()
    }

    /// The nodes to which processes belong.
    fn owners(&self, processes: &[NodeId]) -> BTreeSet<NodeId> {
        processes.iter().map(|process| self.injector.testbed.owner(*process)).collect()
    }
}

/// Acknowledged writes at the moment from which a condition counts.
struct Baseline {
    all: u64,
    by_victims: u64,
}

/// One fault.
struct Task {
    shared: Arc<Shared>,
    over: watch::Receiver<bool>,
    fault: PlannedFault,
    rng: Stream,
    /// The nodes that no other fault may hit at present.
    reserved: Vec<NodeId>,
    /// The status of the nodes just before it began.
    before: ClusterStatus,
    /// Becomes true when the fault before this one in the plan lets others begin; gone when that
    /// one is over.
    after: Option<watch::Receiver<bool>>,
    /// The same for the fault behind this one.
    turn: watch::Sender<bool>,
}

/// When a fault came into force, and how many writes had been acknowledged by then.
struct Since {
    instant: tokio::time::Instant,
    baseline: Baseline,
}

/// Why the time in force came to an end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ended {
    /// It is time to heal, or there is nothing more to do.
    Over,
    /// Somebody else leads, and the fault is to go after them.
    Moved,
}

/// Why a fault does not begin.
struct Skipped(String);

impl Task {
    async fn run(mut self) -> (FaultRecord, anyhow::Result<()>) {
        let mut record = self.planned();
        let fault = match self.wait_and_resolve().await {
            Ok(fault) => fault,
            Err(Skipped(reason)) => {
                self.report(FaultStep::Skipped { reason: reason.clone() });
                record.effect = Effect::Skipped(reason);
                return (record, Ok(()));
            }
        };
        let mut over = self.over.clone();
        let too_late = async {
            over.wait_for(|over| *over).await.ok();
            tokio::time::sleep(HEAL_BOUND).await;
        };
        let done = tokio::select! {
            done = self.carry_out(fault, &mut record) => done,
            () = too_late => Err(anyhow::anyhow!(
                "fault {} ({}) could not be healed within {} s",
                record.id.0,
                record.kind,
                HEAL_BOUND.as_secs()
            )),
        };
        if record.healed.is_some() {
            // Nodes that did not come back stay under this fault.
            self.shared.release(self.lane(), &self.reserved);
        }
        let done = done.or_else(|error| {
            let name = || format!("fault {} ({})", record.id.0, record.kind);
            let TargetFailed(what) = error.downcast().with_context(name)?;
            self.note(format!("met a failure: {what}"));
            record.failure = Some(what);
            Ok(())
        });
        (record, done)
    }

    fn planned(&self) -> FaultRecord {
        let PlannedFault { id, fault, start, .. } = &self.fault;
        FaultRecord {
            shape: self.fault.describe(),
            form: fault.form().to_string(),
            on_links: fault.on_links().unwrap_or_default(),
            drawn: self.fault.drawn,
            planned: match start {
                Start::At(at) => Some(micros(at.duration())),
                Start::When { .. } => None,
            },
            ..FaultRecord::to_come(*id, fault.kind())
        }
    }

    fn lane(&self) -> Resource {
        self.fault.fault.lane()
    }

    async fn wait_and_resolve(&mut self) -> Result<ResolvedFault, Skipped> {
        match self.fault.start.clone() {
            Start::At(at) => {
                self.sleep_until(at.duration()).await?;
                self.await_turn().await?;
            }
            Start::When { condition, from, at_most } => {
                self.sleep_until(from.duration()).await?;
                let baseline = Baseline { all: 0, by_victims: 0 };
                let deadline = tokio::time::Instant::now() + at_most.duration();
                if !self.holds_by(deadline, &condition, &[], &baseline).await? {
                    return Err(Skipped(format!(
                        "the condition \"{condition}\" did not become true within {at_most}"
                    )));
                }
            }
        }
        self.resolve().await
    }

    /// Waits until the fault before this one lets it begin. That one waits with a bound.
    async fn await_turn(&mut self) -> Result<(), Skipped> {
        let Some(mut after) = self.after.take() else { return Ok(()) };
        // An error is the end of that fault's task.
        self.unless_over(after.wait_for(|taken| *taken)).await.map(drop)
    }

    /// Finds the victims and reserves them; waits, bounded, for a role that nobody plays and for
    /// nodes that are under another fault. Where a stand-in is named, it is hit instead.
    async fn resolve(&mut self) -> Result<ResolvedFault, Skipped> {
        let began = tokio::time::Instant::now();
        let deadline = began + WAIT_AT_MOST;
        let mut waited_for = None;
        loop {
            if let Some((before, limit)) = self.fault.before.zip(self.limit())
                && tokio::time::Instant::now() >= limit
            {
                return Err(Skipped(format!("it could not begin before {before}")));
            }
            let reason = match self.take() {
                Ok(fault) => {
                    self.reserved.clone_from(&fault.reserves);
                    if let Some(reason) = waited_for {
                        let waited = began.elapsed().as_millis();
                        self.note(format!("waited {waited} ms: {reason}"));
                    }
                    return Ok(fault);
                }
                Err(skip) if skip.wait => skip.reason,
                Err(skip) => return Err(Skipped(skip.reason)),
            };
            if tokio::time::Instant::now() >= deadline {
                let bound = WAIT_AT_MOST.as_secs();
                return Err(Skipped(format!("{reason}, waited {bound} s")));
            }
            if !self.shared.in_order {
                self.turn.send_replace(true);
            }
            waited_for.get_or_insert(reason);
            let mut status = self.shared.injector.status.clone();
            self.unless_over(tokio::time::timeout(LOOK, status.changed())).await.map(drop)?;
        }
    }

    /// What is to be done as the cluster stands, with its nodes reserved; by a stand-in, if one is
    /// named, instead of waiting.
    fn take(&mut self) -> Result<ResolvedFault, Skip> {
        let PlannedFault { fault, otherwise, keep, .. } = &self.fault;
        let rng = &mut self.rng;
        self.shared.take(fault.lane(), |view| {
            let resolved = match (fault.resolve(view, rng), otherwise) {
                (Err(skip), Some(node)) if skip.wait => {
                    fault.resolve(&view.clone().with_stand_in(*node), rng)
                }
                (resolved, _) => resolved,
            }?;
            match keep {
                Some(keep) if !keep.leaves(view, &resolved) => Err(Skip::wait(format!(
                    "with {} under faults no majority is left",
                    view.faulted.len()
                ))),
                _ => Ok(resolved),
            }
        })
    }

    async fn carry_out(
        &mut self,
        mut fault: ResolvedFault,
        record: &mut FaultRecord,
    ) -> anyhow::Result<()> {
        let shared = self.shared.clone();
        let (testbed, clock) = (&*shared.injector.testbed, shared.injector.clock);
        self.aimed(&fault, record);
        self.before = shared.injector.status.borrow().clone();
        let baseline = Baseline {
            all: (shared.injector.acknowledged)(None),
            by_victims: shared.acknowledged(&fault.victims),
        };

        record.requested = Some(clock.now());
        record.effect = Effect::None("the run ended before it was healed".to_string());
        self.report(FaultStep::Requested {
            victims: record.victims.clone(),
            links: record.links.clone(),
        });
        self.turn.send_replace(true);
        let mut since = Since { instant: tokio::time::Instant::now(), baseline };

        let mut effects = Vec::new();
        loop {
            let ended = self.inject_and_hold(&mut fault, record, &mut since).await;
            let moved = matches!(ended, Ok(Ended::Moved));
            let failed = ended.map(drop);
            if !moved {
                self.heal_requested(record);
            }
            // Also after an error: a part of the fault may be in force, on nodes that outlive the run.
            let (action, site) = fault.on(testbed);
            let undone = action.undo(&site).await;
            if let Err(error) = &failed
                && !error.is::<TargetFailed>()
            {
                let why = format!("{error:#}");
                let why = why.lines().next().unwrap_or_default().to_string();
                self.healed(record, vec![Err(why)], undone).ok();
                return failed;
            }
            effects.push(action.effect(&site));
            if !moved || undone.is_err() {
                return self.healed(record, effects, undone).and(failed);
            }
            self.shared.release(self.lane(), &std::mem::take(&mut self.reserved));
            fault = match self.resolve().await {
                Ok(next) => next,
                Err(Skipped(reason)) => {
                    self.note(format!("follows no node any more: {reason}"));
                    self.heal_requested(record);
                    return self.healed(record, effects, Ok(()));
                }
            };
            self.aimed(&fault, record);
            let whom: Vec<String> = fault.victims.iter().map(NodeId::to_string).collect();
            self.note(format!("follows the leader, now {}", whom.join(" ")));
        }
    }

    fn heal_requested(&self, record: &mut FaultRecord) {
        record.heal_requested = Some(self.shared.injector.clock.now());
        self.report(FaultStep::HealRequested);
    }

    /// Injects a fault, and keeps at it until it is time to heal, or until the leader it is to
    /// follow is another one.
    async fn inject_and_hold(
        &self,
        fault: &mut ResolvedFault,
        record: &mut FaultRecord,
        since: &mut Since,
    ) -> anyhow::Result<Ended> {
        let Injector { testbed, clock, .. } = &self.shared.injector;
        let (action, site) = fault.on(&**testbed);
        action.inject(&site).await?;
        if record.in_force.is_none() {
            record.in_force = Some(clock.now());
            self.report(FaultStep::InForce);
            since.instant = tokio::time::Instant::now();
        }
        self.hold(action, &site, since).await
    }

    /// Adds whom a fault hits to its record.
    fn aimed(&self, fault: &ResolvedFault, record: &mut FaultRecord) {
        let hit: BTreeSet<NodeId> = record.victims.iter().chain(&fault.victims).copied().collect();
        record.victims = hit.into_iter().collect();
        for link in fault.links.iter().map(ToString::to_string) {
            if !record.links.contains(&link) {
                record.links.push(link);
            }
        }
        let status = self.shared.injector.status.borrow();
        let leaders = status.leaders(GroupId::DEFAULT).map(|(node, _)| node);
        let hit: BTreeSet<NodeId> = leaders.filter(|node| fault.victims.contains(node)).collect();
        record.leaders = record.leaders.iter().copied().chain(hit).collect();
    }

    /// Keeps at it until it is time to heal, or until the leader it is to follow is another one.
    async fn hold(
        &self,
        action: &mut dyn Action,
        site: &FaultContext<'_>,
        since: &Since,
    ) -> anyhow::Result<Ended> {
        let (end, is_over) = watch::channel(false);
        let mut force = ActivePeriod::until(is_over);
        let limit = self.limit();
        let mut work = action.sustain(site, &mut force);
        let (ended, done) = tokio::select! {
            done = &mut work => (Ended::Over, Some(done)),
            () = self.last(site.victims, since) => (Ended::Over, None),
            () = until(limit) => (Ended::Over, None),
            () = self.leader_moved(site.victims) => (Ended::Moved, None),
        };
        end.send_replace(true);
        match done {
            Some(done) => done?,
            None => work.await?,
        }
        Ok(ended)
    }

    /// Waits until a node leads that is no victim; for ever when the fault does not follow.
    async fn leader_moved(&self, victims: &[NodeId]) {
        let mut status = self.shared.injector.status.clone();
        let moved = |status: &ClusterStatus| {
            status.leader(GroupId::DEFAULT).is_some_and(|leader| !victims.contains(&leader))
        };
        match self.fault.follow {
            Some(Follow::Leader) if status.wait_for(moved).await.is_ok() => {}
            _ => std::future::pending().await,
        }
    }

    /// Ends the record of a fault with what was seen of it, wherever it was aimed, and with its heal if
    /// that was done.
    fn healed(
        &self,
        record: &mut FaultRecord,
        effects: Vec<Evidence>,
        undone: anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        if undone.is_ok() {
            let Injector { clock, events, status, .. } = &self.shared.injector;
            record.healed = Some(clock.now());
            self.report(FaultStep::Healed);
            catch_up::report(record.id, self.before.clone(), events.clone(), status.clone());
        }
        // It may have been aimed several times: each time it must have taken hold.
        record.effect = match effects.into_iter().collect::<Result<Vec<String>, String>>() {
            Ok(seen) => Effect::Seen(seen.join("; then ")),
            Err(why) => Effect::None(why),
        };
        self.note(match &record.effect {
            Effect::Seen(evidence) => format!("took effect: {evidence}"),
            Effect::None(why) | Effect::Skipped(why) => format!("had no effect: {why}"),
        });
        undone
    }

    fn note(&self, what: String) {
        let (id, kind) = (self.fault.id.0, self.fault.fault.kind());
        self.shared.injector.events.emit(Event::Note(format!("fault {id} {kind} {what}")));
    }

    /// Waits while the fault is in force: for its time, its condition or the end of the load.
    async fn last(&self, victims: &[NodeId], since: &Since) {
        match self.fault.end.clone() {
            End::After(time) => {
                let healed_at = since.instant + time.duration();
                self.unless_over(tokio::time::sleep_until(healed_at)).await.ok();
            }
            End::Until { condition, at_most } => {
                // Met, timed out or over: in each case it is time to heal.
                let deadline = since.instant + at_most.duration();
                self.holds_by(deadline, &condition, victims, &since.baseline).await.ok();
            }
        }
    }

    /// Whether a condition comes to hold by a moment.
    async fn holds_by(
        &self,
        deadline: tokio::time::Instant,
        condition: &Condition,
        victims: &[NodeId],
        baseline: &Baseline,
    ) -> Result<bool, Skipped> {
        while !self.holds(condition, victims, baseline) {
            let look = tokio::time::timeout_at(deadline, tokio::time::sleep(LOOK));
            if self.unless_over(look).await?.is_err() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn holds(&self, condition: &Condition, victims: &[NodeId], baseline: &Baseline) -> bool {
        let status = self.shared.injector.status.borrow();
        let Condition { leader_is, acknowledged, acknowledged_by_victim, other_leader } = condition;
        let enough = |count: u64, since: u64, wanted: &Option<u64>| {
            wanted.is_none_or(|wanted| count.saturating_sub(since) >= wanted)
        };
        // A node that has lost its agent may still lead.
        let hit = self.shared.owners(victims);
        let other = || status.leaders(GroupId::DEFAULT).any(|(node, _)| !hit.contains(&node));
        leader_is.is_none_or(|node| status.leader(GroupId::DEFAULT) == Some(node))
            && enough((self.shared.injector.acknowledged)(None), baseline.all, acknowledged)
            && enough(
                self.shared.acknowledged(victims),
                baseline.by_victims,
                acknowledged_by_victim,
            )
            && (!other_leader || other())
    }

    async fn sleep_until(&mut self, at: Duration) -> Result<(), Skipped> {
        let at = Micros(self.shared.began.0 + micros(at).0);
        let instant = self.shared.injector.clock.instant(at);
        self.unless_over(tokio::time::sleep_until(instant.into())).await
    }

    /// Waits for something, or for the end of the load.
    async fn unless_over<T>(&self, wait: impl Future<Output = T>) -> Result<T, Skipped> {
        let mut over = self.over.clone();
        tokio::select! {
            done = wait => Ok(done),
            _ = over.wait_for(|over| *over) => Err(Skipped("the load had ended".to_string())),
        }
    }

    /// The moment at which the heal begins at the latest.
    fn limit(&self) -> Option<tokio::time::Instant> {
        let at = Micros(self.shared.began.0 + micros(self.fault.before?.duration()).0);
        Some(self.shared.injector.clock.instant(at).into())
    }

    fn report(&self, step: FaultStep) {
        self.shared.injector.events.emit(Event::Fault { fault: self.fault.id, step });
    }
}

/// Waits for a moment; for ever where there is none.
async fn until(limit: Option<tokio::time::Instant>) {
    match limit {
        Some(limit) => tokio::time::sleep_until(limit).await,
        None => std::future::pending().await,
    }
}
