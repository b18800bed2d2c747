//! Simulated time, network, disks, faults and clients around real cores.

mod clients;
mod clock;
mod disk;
mod faults;
mod forger;
mod lock_clients;
mod lock_service;
mod network;
mod operator;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::SeedableRng;

use super::safety::{ClientRequest, Kind, Operation, SafetyChecker, Violation};
use crate::settings::Settings;
use crate::single_leader::tests::*;
use clock::Clock;
use lock_service::LockService;

/// The parameters of a schedule, drawn from its seed.
#[derive(Clone, Copy, Debug)]
pub(super) struct ScheduleParameters {
    nodes: u16,
    /// The percentage of lost messages. As many are duplicated, and twice as many are delayed.
    loss: u32,
    /// Mean time between faults.
    fault_every: Duration,
    /// The longest flush of a disk.
    flush_max: Duration,
    /// The clock drift in percent.
    drift: u32,
    /// Whether clients send bounded and session reads.
    reads_anywhere: bool,
    /// Whether forwards can be duplicated, which the real transport never does.
    doubles_forwards: bool,
    wipes: Wipes,
    /// The number of nodes that start as non-members. With any, an operator changes the members.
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
    pub(super) fn of(seed: u64) -> Self {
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
        let (fault_every, flush_max) = (Duration::from_secs(1), Duration::from_millis(1));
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
}

/// The time with clients and faults, and the time that the cluster then has to converge.
const LOAD: Duration = Duration::from_millis(2500);
const SETTLE: Duration = Duration::from_secs(20);
const CLIENTS: u64 = 4;
const CLIENT_PATIENCE: Duration = Duration::from_millis(900);
const RETRIES_MAX: u32 = 3;

/// The earliest wall clock and the largest skew, in microseconds.
const CLOCK: u64 = 1_700_000_000_000_000;
const CLOCK_SKEW: u64 = 10_000_000;

/// The result of a schedule.
pub(super) struct Verdict {
    /// The first violation.
    pub(super) safety: Result<(), Violation>,
    /// The first violation of each kind.
    pub(super) violations: Vec<Violation>,
    /// The roles that got forged frames, each with the first byte of such a frame.
    pub(super) forged: BTreeSet<(RoleName, u8)>,
    /// Whether all replicas were equal in the end.
    pub(super) converged: bool,
    pub(super) acknowledged: usize,
    /// Acknowledged writes that the converged cluster lacks.
    pub(super) lost: usize,
    /// Snapshots that replaced a log.
    pub(super) installed: usize,
    /// Bounded and session reads that followers answered.
    pub(super) read_at_followers: usize,
    /// Locks that were granted.
    pub(super) grants: usize,
    /// Lost disks.
    pub(super) wiped: usize,
    /// Lost disks of voters, in schedules with changes of members.
    pub(super) wiped_voters: usize,
    /// Whether lost disks and removals have left no majority.
    pub(super) without_majority: bool,
    pub(super) failed_syncs: usize,
    /// Entries that followers relayed.
    pub(super) relayed: usize,
    /// Committed changes of members.
    pub(super) changed: usize,
    /// Crashes in which a follower lost the end of its log.
    pub(super) lost_ends: usize,
    pub(super) schedule: Vec<String>,
}

#[derive(Debug)]
enum Event {
    Deliver {
        from: NodeId,
        to: NodeId,
        message: Message,
    },
    Notice {
        to: NodeId,
        input: Input,
    },
    Flushed {
        node: NodeId,
        boot_id: u32,
        token: Token,
    },
    Timer {
        node: NodeId,
        boot_id: u32,
    },
    /// A snapshot is on disk.
    Written {
        node: NodeId,
        boot_id: u32,
        number: u64,
        saved: Saved,
    },
    /// A job has finished.
    Computed {
        node: NodeId,
        boot_id: u32,
        input: Input,
    },
    Client(u64),
    Operator,
    LockClient(u64),
    /// A client sends a request, after this many earlier attempts.
    Ask(ClientRequest, u32),
    LockAsked {
        from: NodeId,
        boot_id: u32,
        number: u64,
        ask: LockRequest,
    },
    LockAnswered {
        to: NodeId,
        boot_id: u32,
        number: u64,
        answer: LockResponse,
    },
    Fault,
    Forge,
    Restart(NodeId),
    Heal,
}

struct Node {
    core: Option<Core>,
    /// The node's wall clock at time zero. It changes at each restart.
    wall: WallTime,
    /// Counts restarts, so that events for an earlier process are dropped.
    boot_id: u32,
    paused_until: Now,
    clock: Clock,
    disk: Vec<WalRecord>,
    /// The snapshot on disk, and whether earlier records were purged.
    saved: Saved,
    purged: bool,
    /// When the last submitted snapshot is on disk.
    saves_at: Now,
    /// Snapshots with lower numbers are superseded.
    overtaken: u64,
    /// Batches on their way to disk.
    pending: VecDeque<(Token, Vec<WalRecord>)>,
    disk_busy_until: Now,
    timer: Option<Now>,
}

impl Node {
    fn remembers(&self) -> RecoveredState {
        let records = self.disk.iter().cloned();
        RecoveredState::replay(self.saved.clone(), self.purged, records).expect("a disk replays")
    }
}

pub(super) struct World {
    parameters: ScheduleParameters,
    settings: Settings,
    random: Xoshiro256PlusPlus,
    now: Now,
    events: BTreeMap<(Now, u64), Event>,
    next_event: u64,
    nodes: BTreeMap<NodeId, Node>,
    /// The directed links that are cut.
    cuts: BTreeSet<(NodeId, NodeId)>,
    /// Whether cut links deliver their messages after healing, instead of losing them.
    holds: bool,
    held: Vec<(NodeId, NodeId, Message)>,
    lock_service: LockService,
    held_locks: Vec<Event>,
    safety: SafetyChecker,
    open: BTreeMap<u64, (Operation, NodeId)>,
    next_request: u64,
    /// The last granted token, by lock and holder.
    tokens: BTreeMap<(Arc<str>, Arc<str>), u64>,
    faults_over: bool,
    installed: usize,
    read_at_followers: usize,
    wiped: usize,
    wiped_voters: usize,
    failed_syncs: usize,
    relayed: usize,
    lost_ends: usize,
    /// Whether clients send statements instead of puts.
    statements: bool,
    violations: Vec<Violation>,
    /// `None` without an attacker.
    forged: Option<BTreeSet<(RoleName, u8)>>,
    trace: bool,
    schedule: Vec<String>,
}

impl World {
    pub(super) fn new(seed: u64, settings: Settings, parameters: ScheduleParameters) -> Self {
        let mut world = World {
            parameters,
            settings,
            random: Xoshiro256PlusPlus::seed_from_u64(seed),
            now: Duration::ZERO,
            events: BTreeMap::new(),
            next_event: 0,
            nodes: BTreeMap::new(),
            cuts: BTreeSet::new(),
            holds: false,
            held: Vec::new(),
            lock_service: LockService::default(),
            held_locks: Vec::new(),
            safety: SafetyChecker::default(),
            open: BTreeMap::new(),
            next_request: 0,
            tokens: BTreeMap::new(),
            faults_over: false,
            installed: 0,
            read_at_followers: 0,
            wiped: 0,
            wiped_voters: 0,
            failed_syncs: 0,
            relayed: 0,
            lost_ends: 0,
            statements: false,
            violations: Vec::new(),
            forged: None,
            trace: false,
            schedule: Vec::new(),
        };
        for id in (1..=parameters.nodes + parameters.spares).map(NodeId) {
            let node = Node {
                core: None,
                wall: WallTime::default(),
                boot_id: 0,
                paused_until: Duration::ZERO,
                clock: Clock::TRUE,
                disk: Vec::new(),
                saved: Saved::default(),
                purged: false,
                saves_at: Duration::ZERO,
                overtaken: 0,
                pending: VecDeque::new(),
                disk_busy_until: Duration::ZERO,
                timer: None,
            };
            world.nodes.insert(id, node);
            world.drift(id);
            world.restart(id);
        }
        for client in 0..CLIENTS {
            world.at(Duration::from_millis(500 + client), Event::Client(client));
        }
        world.at(Duration::from_millis(700), Event::Fault);
        if parameters.spares > 0 {
            world.at(Duration::from_millis(600), Event::Operator);
        }
        world
    }

    pub(super) fn with_statements(mut self) -> Self {
        self.statements = true;
        self
    }

    /// Records the schedule as text.
    pub(super) fn traced(mut self) -> Self {
        self.trace = true;
        self
    }

    pub(super) fn run(mut self) -> Verdict {
        self.run_until(LOAD);
        self.end_faults();
        let mut converged = false;
        let end = LOAD + if self.forged.is_some() { SETTLE / 10 } else { SETTLE };
        while !converged && self.now < end {
            self.run_until((self.now + Duration::from_millis(100)).min(end));
            converged = self.has_converged();
        }
        let result = self.final_checks(converged);
        self.record(result);
        let acknowledged = self.safety.acknowledged.len();
        let without_majority = !converged && self.is_without_majority();
        let lost = if converged { self.lost() } else { 0 };
        let grants = self.safety.grants();
        let changed = self.safety.changes_of_members();
        let World { installed, wiped, wiped_voters, .. } = self;
        let World { failed_syncs, relayed, lost_ends, read_at_followers, schedule, .. } = self;
        Verdict {
            safety: self.violations.first().cloned().map_or(Ok(()), Err),
            violations: self.violations,
            forged: self.forged.unwrap_or_default(),
            converged,
            acknowledged,
            lost,
            installed,
            grants,
            wiped,
            wiped_voters,
            without_majority,
            failed_syncs,
            relayed,
            lost_ends,
            changed,
            read_at_followers,
            schedule,
        }
    }

    fn run_until(&mut self, end: Now) {
        while let Some(next) = self.events.first_entry().filter(|next| next.key().0 <= end) {
            let ((at, _), event) = next.remove_entry();
            self.now = self.now.max(at);
            let result = self.happen(event);
            self.record(result);
        }
        self.now = end;
    }

    fn record(&mut self, result: Result<(), Violation>) {
        if let Err(violation) = result
            && self.violations.iter().all(|known| known.kind != violation.kind)
        {
            self.note(|| format!("VIOLATION: {violation}"));
            self.violations.push(violation);
        }
    }

    fn final_checks(&mut self, converged: bool) -> Result<(), Violation> {
        if !converged {
            self.safety
                .replicas_agree(self.nodes.values().filter_map(|node| node.core.as_ref()))?;
            if self.is_without_majority() {
                return Ok(());
            }
            return Err(
                Kind::Unavailable.of("liveness: the healed cluster did not settle".to_string())
            );
        }
        self.safety.refused_stays_refused()?;
        for core in self.nodes.values().filter_map(|node| node.core.as_ref()) {
            self.safety.executed(core)?;
        }
        match self.lost() {
            0 => Ok(()),
            lost => Err(Kind::LostWrite.of(format!("{lost} acknowledged writes are lost"))),
        }
    }

    /// This happens if a member is removed while the leader cannot know that another has lost its
    /// disk.
    fn is_without_majority(&self) -> bool {
        let newest = self.nodes.values().filter_map(|node| node.core.as_ref());
        let newest = newest.map(|core| &core.membership).max_by_key(|membership| membership.id());
        let holds_log = |voter: &NodeId| self.disk_votes(*voter);
        newest.is_some_and(|newest| {
            newest.configuration().voters().filter(holds_log).count() < newest.majority()
        })
    }

    fn disk_votes(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(|node| node.remembers().disk.votes())
    }

    /// The number of acknowledged writes that the leader's log lacks.
    fn lost(&self) -> usize {
        self.leading().map_or(0, |core| self.safety.lost(core).len())
    }

    /// The leader with the highest epoch.
    fn leading(&self) -> Option<&Core> {
        let cores = self.nodes.values().filter_map(|node| node.core.as_ref());
        cores.filter(|core| core.leader() == Some(core.me)).max_by_key(|core| core.epoch())
    }

    /// Whether all members follow one leader and have applied its whole log.
    fn has_converged(&self) -> bool {
        if self.nodes.values().any(|node| node.core.is_none()) {
            return false;
        }
        let Some(leader) = self.leading() else { return false };
        let is_member = |id: &NodeId| leader.membership.configuration().member(*id).is_some();
        let members = self.nodes.iter().filter(|(id, _)| is_member(id));
        let cores: Vec<&Core> = members.filter_map(|(_, node)| node.core.as_ref()).collect();
        leader.state.applied() == leader.log.last_index()
            && cores
                .iter()
                .all(|core| core.leader() == Some(leader.me) && core.state == leader.state)
            && cores.iter().all(|core| core.may_campaign())
    }

    fn happen(&mut self, event: Event) -> Result<(), Violation> {
        let target = match &event {
            Event::Deliver { to, .. }
            | Event::Notice { to, .. }
            | Event::LockAnswered { to, .. } => Some(*to),
            Event::Flushed { node, .. }
            | Event::Timer { node, .. }
            | Event::Written { node, .. }
            | Event::Computed { node, .. } => Some(*node),
            _ => None,
        };
        if let Some(resume) = target.map(|node| self.nodes[&node].paused_until)
            && resume > self.now
        {
            // A paused process gets its waiting events in random order when it resumes.
            let micros = self.random.random_range(1..300);
            self.at(resume + Duration::from_micros(micros), event);
            return Ok(());
        }
        match event {
            Event::Deliver { from, to, message } => {
                self.note(|| format!("{from}->{to} {}", network::brief(&message)));
                self.step(to, frame(from, message))
            }
            Event::Notice { to, input } => self.step(to, input),
            Event::Flushed { node, boot_id, token } => self.flushed(node, boot_id, token),
            Event::Written { node, boot_id, number, saved } => {
                self.written(node, boot_id, number, saved)
            }
            Event::Computed { node, boot_id, input } if self.nodes[&node].boot_id == boot_id => {
                self.step(node, input)
            }
            Event::Computed { .. } => Ok(()),
            Event::Timer { node, boot_id } => self.timer(node, boot_id),
            Event::Client(client) => self.client(client),
            Event::Operator => self.operate(),
            Event::LockClient(client) => self.lock_client(client),
            Event::Ask(asked, retries) => self.ask(asked, retries),
            Event::LockAsked { from, boot_id, number, ask } => {
                self.lock_asked(from, boot_id, number, ask);
                Ok(())
            }
            Event::LockAnswered { to, boot_id, number, answer }
                if self.nodes[&to].boot_id == boot_id =>
            {
                self.step(to, Input::Lock { number, response: answer })
            }
            Event::LockAnswered { .. } => Ok(()),
            Event::Fault => self.fault(),
            Event::Forge => self.forge(),
            Event::Restart(node) => {
                self.restart(node);
                Ok(())
            }
            Event::Heal => {
                self.heal();
                Ok(())
            }
        }
    }

    fn restart(&mut self, id: NodeId) {
        let seed = self.random.random_range(0..u64::MAX);
        if self.nodes[&id].core.is_some() {
            return;
        }
        let core = self.begin(id, &self.nodes[&id], seed);
        let Some(node) = self.nodes.get_mut(&id) else { return };
        node.core = Some(core);
        node.wall = WallTime(CLOCK + seed % CLOCK_SKEW);
        node.timer = None;
        node.disk_busy_until = self.now;
        (node.saves_at, node.overtaken) = (self.now, 0);
        self.note(|| format!("{id} starts"));
        self.arm(id);
    }

    /// Creates a node's core from its disk.
    fn begin(&self, id: NodeId, node: &Node, seed: u64) -> Core {
        let founders = (1..=self.parameters.nodes).map(NodeId).filter(|peer| *peer != id).collect();
        let now = node.clock.shows(self.now);
        let peers = (id.0 <= self.parameters.nodes).then_some(founders);
        Core::new(id, peers, self.settings.clone(), node.remembers(), seed, now)
    }

    fn crash(&mut self, id: NodeId) {
        self.note(|| format!("{id} CRASHES"));
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let Some(core) = node.core.take() else { return };
        node.boot_id += 1;
        node.paused_until = Duration::ZERO;
        // A prefix of what was being written may have reached the disk.
        let records: Vec<WalRecord> =
            node.pending.drain(..).flat_map(|(_, records)| records).collect();
        let kept = self.random.random_range(0..=records.len());
        node.disk.extend(records.into_iter().take(kept));
        if !matches!(core.role, Role::Leader(_)) {
            self.lose_end_of_log(id);
        }
        let others: Vec<NodeId> = self.nodes.keys().copied().filter(|to| *to != id).collect();
        for to in others {
            if self.random.random_range(0..2) == 0 {
                self.soon(Event::Notice { to, input: Input::Closed(id) });
                self.soon(Event::Notice { to, input: Input::LinkLost(id) });
            }
        }
        let back = self.now + Duration::from_millis(self.random.random_range(20..900));
        self.at(back, Event::Restart(id));
    }

    fn timer(&mut self, id: NodeId, boot_id: u32) -> Result<(), Violation> {
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        if node.boot_id != boot_id || node.timer.is_none_or(|at| at > self.now) {
            return Ok(());
        }
        node.timer = None;
        self.step(id, Input::Tick)
    }

    fn arm(&mut self, id: NodeId) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        let Some(core) = &node.core else { return };
        let due = node.clock.when(core.next_timer()).max(self.now + Duration::from_micros(1));
        if node.timer.is_some_and(|at| at <= due && at > self.now) {
            return;
        }
        node.timer = Some(due);
        let boot_id = node.boot_id;
        self.at(due, Event::Timer { node: id, boot_id });
    }

    /// Feeds one input to a core, checks it, and carries out its actions.
    fn step(&mut self, id: NodeId, input: Input) -> Result<(), Violation> {
        let Some(node) = self.nodes.get_mut(&id) else { return Ok(()) };
        let now = node.clock.shows(self.now);
        let Some(core) = &mut node.core else { return Ok(()) };
        let wall = WallTime(node.wall.0 + now.as_micros() as u64);
        // Building a status must not panic either, but is too slow to do after every step.
        let is_forged = self.forged.is_some() && self.next_event.is_multiple_of(64);
        let fed = catch_unwind(AssertUnwindSafe(|| {
            core.step(now, Input::Clock(wall));
            core.step(now, input);
            if core.next_timer() <= now {
                core.step(now, Input::Tick);
            }
            if is_forged {
                core.status(0);
            }
            core.finish(now)
        }));
        let effects = match fed {
            Ok(effects) => effects,
            Err(panic) => {
                // A supervisor restarts the node.
                self.crash(id);
                let why = panic
                    .downcast::<String>()
                    .map_or_else(|why| format!("{:?}", why.downcast_ref::<&str>()), |why| *why);
                return Err(Kind::Panic.of(format!("{id} found itself broken: {why}")));
            }
        };
        if self.forged.is_none() {
            let result = self.safety.inspect(core);
            self.record(result);
        }
        for effect in effects {
            let result = self.carry_out(id, effect);
            self.record(result);
        }
        self.arm(id);
        Ok(())
    }

    fn carry_out(&mut self, id: NodeId, effect: Action) -> Result<(), Violation> {
        match effect {
            Action::Send { to, message } => self.send(id, to, message),
            Action::Persist { records, token } => self.persist(id, records, token),
            Action::Save { number, snapshot, received, blocks_log } => {
                let saved = Saved { snapshot, received };
                return self.save(id, number, saved, blocks_log);
            }
            Action::Compute { number: None, .. } => {}
            Action::Compute { number: Some(number), job } => {
                job.run();
                let (boot_id, input) = (self.nodes[&id].boot_id, Input::Computed { number });
                let takes = Duration::from_micros(self.random.random_range(100..50_000));
                self.at(self.now + takes, Event::Computed { node: id, boot_id, input });
            }
            Action::Purge { upto } => self.purge(id, upto),
            Action::Lock { number, request: ask } => self.ask_lock_service(id, number, ask),
            Action::Members(_) => {}
            Action::Archive { entries, .. } => return self.safety.cut(&entries, id),
            Action::Reply { .. } if self.forged.is_some() => {}
            Action::Report(Report::Rejected { from, why, .. }) => {
                return Err(Kind::Rejected.of(format!("{id} rejected a message of {from}: {why}")));
            }
            Action::Reply { id, outcome } => return self.answer(id, outcome),
            Action::Report(report) => {
                self.note(|| format!("{id}: {report:?}"));
                self.installed += usize::from(matches!(report, Report::SnapshotInstalled(_)));
                if let Report::Leads(leader_id) = report
                    && let Some(core) = &self.nodes[&id].core
                {
                    return self.safety.leads(core, leader_id);
                }
            }
        }
        Ok(())
    }

    fn any_node(&mut self) -> NodeId {
        NodeId(self.random.random_range(1..=self.parameters.nodes + self.parameters.spares))
    }

    fn chance(&mut self, percent: u32) -> bool {
        percent > 0 && self.random.random_range(0..100) < percent
    }

    fn at(&mut self, at: Now, event: Event) {
        self.next_event += 1;
        self.events.insert((at, self.next_event), event);
    }

    fn soon(&mut self, event: Event) {
        let micros = self.random.random_range(50..5_000);
        self.at(self.now + Duration::from_micros(micros), event);
    }

    fn note(&mut self, line: impl FnOnce() -> String) {
        if self.trace {
            self.schedule.push(format!("{:>9.3} ms  {}", self.now.as_secs_f64() * 1e3, line()));
        }
    }
}
