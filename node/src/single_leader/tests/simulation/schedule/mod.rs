//! One seeded schedule: the clients, operator and faults that the single-leader tests add to the
//! simulated world, and the checks after each batch.
//!
//! For example, a seed may pick three nodes with 5 percent message loss. Clients and faults then
//! run for 2.5 simulated seconds, after which we heal everything and give the cluster up to 20 s to
//! converge.

mod clients;
mod faults;
mod forger;
mod lock_clients;
mod lock_service;
mod observed;
mod operator;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::SeedableRng;

use super::safety::{ClientRequest, Kind, Operation, SafetyChecker, Violation};
use crate::settings::{Election, Settings};
use crate::single_leader::tests::*;
use crate::testing::simulation::{Conditions, Latency, Notice, World};
use lock_service::LockService;
use observed::{Model, Observation, Observed};

/// A schedule's parameters, derived from its seed.
#[derive(Clone, Copy, Debug)]
pub(super) struct ScheduleParameters {
    nodes: u16,
    /// The percentage of messages that are lost. Just as many are duplicated, and twice as many are
    /// delayed.
    loss: u32,
    /// Mean time between faults.
    fault_every: Duration,
    /// The longest that a disk flush takes.
    flush_max: Duration,
    /// The clock drift in percent.
    drift: u32,
    /// Whether clients send bounded and session reads.
    reads_anywhere: bool,
    /// Whether forwards can be duplicated, which the real transport never does.
    doubles_forwards: bool,
    wipes: Wipes,
    /// The number of nodes that start as non-members. If there are any, an operator changes the
    /// membership.
    spares: u16,
    /// Whether syncs sometimes fail, which crashes the node.
    failing_syncs: bool,
}

/// Whether disks are lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wipes {
    Never,
    /// No disk is lost while another node is still catching up.
    OneAtATime,
    /// Like `OneAtATime`, but the node believes that it has its old disk, and votes at once.
    Unnoticed,
}

impl ScheduleParameters {
    pub(super) fn from_seed(seed: u64) -> Self {
        let mut random = Xoshiro256PlusPlus::seed_from_u64(seed ^ 0x5eed);
        ScheduleParameters {
            nodes: if random.random_range(0..4) == 0 { 5 } else { 3 },
            loss: [0, 1, 5, 15][random.random_range(0..4)],
            fault_every: Duration::from_millis(random.random_range(100..600)),
            flush_max: Duration::from_millis([1, 5, 80][random.random_range(0..3)]),
            drift: 0,
            reads_anywhere: false,
            doubles_forwards: false,
            wipes: Wipes::Never,
            spares: 0,
            failing_syncs: false,
        }
    }
}

impl ScheduleParameters {
    pub(super) fn nodes(self) -> u16 {
        self.nodes
    }

    pub(super) fn with_nodes(self, nodes: u16) -> Self {
        ScheduleParameters { nodes, ..self }
    }

    pub(super) fn with_wipes(self, wipes: Wipes) -> Self {
        ScheduleParameters { wipes, ..self }
    }

    pub(super) fn with_changes_of_members(self) -> Self {
        ScheduleParameters { spares: 2, ..self }
    }

    pub(super) fn loses_disks(self) -> bool {
        self.wipes != Wipes::Never
    }

    pub(super) fn changes_members(self) -> bool {
        self.spares > 0
    }

    pub(super) fn with_failing_syncs(self) -> Self {
        ScheduleParameters { failing_syncs: true, ..self }
    }

    /// For anomalies that need a quiet second, such as an expired lease.
    pub(super) fn with_rare_faults(self) -> Self {
        let fault_every = Duration::from_secs(1);
        let flush_max = Duration::from_millis(1);
        ScheduleParameters { loss: 0, fault_every, flush_max, ..self }
    }

    pub(super) fn with_reads_anywhere(self) -> Self {
        ScheduleParameters { reads_anywhere: true, ..self }
    }

    pub(super) fn with_doubled_forwards(self) -> Self {
        ScheduleParameters { doubles_forwards: true, loss: self.loss.max(5), ..self }
    }

    pub(super) fn with_drift(self, drift: u32) -> Self {
        ScheduleParameters { drift, ..self }
    }

    fn conditions(self, settings: &Settings) -> Conditions {
        Conditions {
            nodes: self.nodes,
            spares: self.spares,
            has_service: settings.election == Election::Lease,
            network: Latency::uniform(50..1_500),
            sync: Latency::uniform(50..self.flush_max.as_micros() as u64),
            background: Latency::uniform(100..100_000),
            loss: self.loss,
            longest_fault: Duration::from_millis(1500),
            drift: self.drift,
            failing_syncs: self.failing_syncs,
            damages_frames: false,
        }
    }
}

/// How long clients and faults are active. The cluster then has `SETTLE` to converge.
const LOAD: Duration = Duration::from_millis(2500);
const SETTLE: Duration = Duration::from_secs(20);
const CLIENTS: u64 = 4;
const CLIENT_PATIENCE: Duration = Duration::from_millis(900);
const RETRIES_MAX: u32 = 3;

/// The maximum wall-clock skew, in microseconds. A node's skew changes at each restart.
const CLOCK_SKEW: i64 = 10_000_000;

/// A schedule's result.
pub(super) struct Verdict {
    /// The first violation.
    pub(super) safety: Result<(), Violation>,
    /// The first violation of each kind.
    pub(super) violations: Vec<Violation>,
    /// Which roles received forged frames, paired with each frame's first byte.
    pub(super) forged: BTreeSet<(RoleName, u8)>,
    /// Whether all replicas were equal in the end.
    pub(super) converged: bool,
    pub(super) acknowledged: usize,
    /// Acknowledged writes that the converged cluster lacks.
    pub(super) lost: usize,
    /// Snapshots that replaced a log.
    pub(super) installed: usize,
    /// Bounded and session reads that followers served.
    pub(super) read_at_followers: usize,
    /// Locks that were granted.
    pub(super) grants: usize,
    /// Lost disks.
    pub(super) wiped: usize,
    /// Disks lost by voters, in schedules with membership changes.
    pub(super) wiped_voters: usize,
    /// Whether lost disks and removals left the cluster without a majority.
    pub(super) without_majority: bool,
    pub(super) failed_syncs: usize,
    /// Entries that followers relayed.
    pub(super) relayed: usize,
    /// Committed membership changes.
    pub(super) changed: usize,
    /// Crashes in which a follower lost its log's tail.
    pub(super) lost_ends: usize,
    /// Empty unless the schedule was traced.
    pub(super) trace: Vec<String>,
}

enum Event {
    Client(u64),
    Operator,
    LockClient(u64),
    /// A client sends a request, after this many earlier attempts.
    Ask(ClientRequest, u32),
    LockAsked {
        from: NodeId,
        process: u32,
        number: u64,
        ask: LockRequest,
    },
    LockAnswered {
        to: NodeId,
        process: u32,
        number: u64,
        answer: LockResponse,
    },
    Fault,
    Forge,
}

pub(super) struct Schedule {
    world: World<Model, Event>,
    parameters: ScheduleParameters,
    lock_service: LockService,
    safety: SafetyChecker,
    open: BTreeMap<u64, (Operation, NodeId)>,
    next_request: u64,
    /// The last granted token, by lock and holder.
    tokens: BTreeMap<(Arc<str>, Arc<str>), u64>,
    /// The nodes that were leaders after their last batch.
    leaders: BTreeSet<NodeId>,
    installed: usize,
    read_at_followers: usize,
    wiped: usize,
    wiped_voters: usize,
    relayed: usize,
    lost_ends: usize,
    /// Whether clients send statements instead of puts.
    statements: bool,
    violations: Vec<Violation>,
    /// `None` without an attacker.
    forged: Option<BTreeSet<(RoleName, u8)>>,
}

impl Schedule {
    pub(super) fn new(seed: u64, settings: Settings, parameters: ScheduleParameters) -> Self {
        let conditions = parameters.conditions(&settings);
        let model = Model { settings, doubles_forwards: parameters.doubles_forwards };
        let mut world = World::new(model, conditions, seed);

        for client in 0..CLIENTS {
            world.after(Duration::from_millis(500 + client), Event::Client(client));
        }
        world.after(Duration::from_millis(700), Event::Fault);
        if parameters.spares > 0 {
            world.after(Duration::from_millis(600), Event::Operator);
        }

        Schedule {
            world,
            parameters,
            lock_service: LockService::default(),
            safety: SafetyChecker::default(),
            open: BTreeMap::new(),
            next_request: 0,
            tokens: BTreeMap::new(),
            leaders: BTreeSet::new(),
            installed: 0,
            read_at_followers: 0,
            wiped: 0,
            wiped_voters: 0,
            relayed: 0,
            lost_ends: 0,
            statements: false,
            violations: Vec::new(),
            forged: None,
        }
    }

    pub(super) fn with_statements(mut self) -> Self {
        self.statements = true;
        self
    }

    /// Records the schedule as text.
    pub(super) fn traced(mut self) -> Self {
        self.world.trace = Some(Vec::new());
        self
    }

    pub(super) fn run(mut self) -> Verdict {
        self.run_until(LOAD);
        self.world.end_faults();

        let mut converged = false;
        let end = LOAD + if self.forged.is_some() { SETTLE / 10 } else { SETTLE };
        while !converged && self.world.now() < end {
            self.run_until((self.world.now() + Duration::from_millis(100)).min(end));
            converged = self.has_converged();
        }
        let result = self.final_checks(converged);
        self.record(result);

        Verdict {
            safety: self.violations.first().cloned().map_or(Ok(()), Err),
            converged,
            acknowledged: self.safety.acknowledged.len(),
            lost: if converged { self.lost() } else { 0 },
            installed: self.installed,
            grants: self.safety.grants(),
            wiped: self.wiped,
            wiped_voters: self.wiped_voters,
            without_majority: !converged && self.is_without_majority(),
            failed_syncs: self.world.failed_syncs,
            relayed: self.relayed,
            lost_ends: self.lost_ends,
            changed: self.safety.changes_of_members(),
            read_at_followers: self.read_at_followers,
            violations: self.violations,
            forged: self.forged.unwrap_or_default(),
            trace: self.world.trace.unwrap_or_default(),
        }
    }

    fn core(&self, id: NodeId) -> Option<&Core> {
        self.world.replica(id).map(Observed::core)
    }

    /// The cores on the nodes that are up.
    fn cores(&self) -> impl Iterator<Item = &Core> {
        self.world.replicas().map(Observed::core)
    }

    fn run_until(&mut self, end: Now) {
        while let Some(notice) = self.world.advance(end) {
            match notice {
                Notice::Own(event) => self.happen(event),
                Notice::Started(id) => {
                    let skew = self.world.random.random_range(0..CLOCK_SKEW);
                    self.world.skew(id, skew);
                    self.leaders.remove(&id);
                }
                Notice::Stepped(id) => self.inspect(id),
                Notice::Reply { .. } if self.forged.is_some() => {}
                Notice::Reply { id, outcome } => {
                    let result = self.answer(id, outcome);
                    self.record(result);
                }
                Notice::Lock { node, number, request } => {
                    self.ask_lock_service(node, number, request)
                }
                Notice::Crashed(id) => self.lose_end_of_log(id),
                Notice::Panicked(id, why) => {
                    self.record(Err(
                        Kind::Panic.violation(format!("{id} found itself broken: {why}"))
                    ));
                }
            }
        }
    }

    fn record(&mut self, result: Result<(), Violation>) {
        if let Err(violation) = result
            && self.violations.iter().all(|known| known.kind != violation.kind)
        {
            self.world.note(|| format!("VIOLATION: {violation}"));
            self.violations.push(violation);
        }
    }

    fn final_checks(&mut self, converged: bool) -> Result<(), Violation> {
        if !converged {
            self.safety.replicas_agree(self.world.replicas().map(Observed::core))?;
            if self.is_without_majority() {
                return Ok(());
            }
            return Err(Kind::Unavailable
                .violation("liveness: the healed cluster did not settle".to_string()));
        }
        self.safety.refused_stays_refused()?;
        for core in self.world.replicas().map(Observed::core) {
            self.safety.executed(core)?;
        }
        match self.lost() {
            0 => Ok(()),
            lost => Err(Kind::LostWrite.violation(format!("{lost} acknowledged writes are lost"))),
        }
    }

    /// Whether no majority is left. This happens if a member is removed while the leader can't know
    /// that another member has lost its disk.
    fn is_without_majority(&self) -> bool {
        let newest = self.cores();
        let newest = newest.map(|core| &core.membership).max_by_key(|membership| membership.id());
        let holds_log = |voter: &NodeId| self.disk_votes(*voter);
        newest.is_some_and(|newest| {
            newest.configuration().voters().filter(holds_log).count() < newest.majority()
        })
    }

    /// The number of acknowledged writes that the leader's log lacks.
    fn lost(&self) -> usize {
        self.leading().map_or(0, |core| self.safety.lost(core).len())
    }

    /// The leader with the highest epoch.
    fn leading(&self) -> Option<&Core> {
        let cores = self.cores();
        cores.filter(|core| core.leader() == Some(core.me)).max_by_key(|core| core.epoch())
    }

    /// Whether all members follow one leader and have applied its whole log.
    fn has_converged(&self) -> bool {
        if self.world.ids().any(|id| self.core(id).is_none()) {
            return false;
        }
        let Some(leader) = self.leading() else { return false };
        let is_member = |core: &&Core| leader.membership.configuration().member(core.me).is_some();
        let cores: Vec<&Core> = self.cores().filter(is_member).collect();
        leader.state.applied() == leader.log.last_index()
            && cores
                .iter()
                .all(|core| core.leader() == Some(leader.me) && core.state == leader.state)
            && cores.iter().all(|core| core.may_campaign())
    }

    fn happen(&mut self, event: Event) {
        match event {
            Event::Client(client) => self.client(client),
            Event::Operator => self.operate(),
            Event::LockClient(client) => self.lock_client(client),
            Event::Ask(asked, retries) => self.ask(asked, retries),
            Event::LockAsked { from, process, number, ask } => {
                self.lock_asked(from, process, number, ask);
            }
            Event::LockAnswered { to, process, number, answer } => {
                if self.world.process(to) == process {
                    self.world.input(to, Input::Lock { number, response: answer });
                }
            }
            Event::Fault => self.fault(),
            Event::Forge => self.forge(),
        }
    }

    /// Checks a node after a batch.
    fn inspect(&mut self, id: NodeId) {
        let replica = self.world.replica(id).expect("it has just run");
        let core = replica.core();
        if core.is_leader() {
            self.leaders.insert(id);
        } else {
            self.leaders.remove(&id);
        }

        let mut results = Vec::new();
        if self.forged.is_none() {
            results.push(self.safety.inspect(core));
        }
        for observation in &replica.observations {
            match observation {
                Observation::Truncated(entries) => results.push(self.safety.cut(entries, id)),
                Observation::Leads(leader_id) => results.push(self.safety.leads(core, *leader_id)),
                Observation::Rejected { from, why } => {
                    let text = format!("{id} rejected a message of {from}: {why}");
                    results.push(Err(Kind::Rejected.violation(text)));
                }
                Observation::UnreadableSnapshot => {
                    let text =
                        format!("{id}: a snapshot is not what it was after it was read back");
                    results.push(Err(Kind::Divergence.violation(text)));
                }
                Observation::Installed => self.installed += 1,
                Observation::Relayed(entries) => self.relayed += entries,
            }
        }

        results.into_iter().for_each(|result| self.record(result));
    }
}
