//! A simulated cluster of any [`Replica`]: time, network, disks, clocks and faults, all from one
//! seed. Its clients run a real workload, so the real checkers can judge the history.

mod clients;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;
use splitbrain_workloads::history::History;
use splitbrain_workloads::operation::Consistency;
use splitbrain_workloads::seed::Seed;
use splitbrain_workloads::workload::WorkloadSpec;

use crate::replica::{Effect, Input, Replica, Startup};
use crate::request::{Request, RequestId};
use crate::settings::Fsync;
use crate::settings::eventual::Cause;
use crate::storage::wal::{Record, Token};
use crate::types::{NodeId, Now, WallTime};
use clients::Clients;

/// Clients and faults are active for this long, and the nodes then get as long to converge.
const PHASE: Duration = Duration::from_millis(1500);

const CLIENT_TIMEOUT: Duration = Duration::from_millis(250);

/// The ids of the operator's requests start here, above those of the clients.
const OPERATOR: RequestId = 1 << 32;

/// A replication model with its settings.
pub(crate) trait Simulated {
    type Replica: Replica;

    fn setup(&self) -> Setup;

    fn open(&self, startup: &Startup) -> Self::Replica;

    /// The next request of the operator. Its outcome is not recorded.
    fn operate(&self, _random: &mut Xoshiro256PlusPlus) -> Option<Request> {
        None
    }

    /// Sees a replica after each of its batches, before the effects are carried out.
    fn inspect(&mut self, _replica: &Self::Replica) {}
}

pub(crate) struct Setup {
    pub(crate) nodes: u16,
    pub(crate) workload: WorkloadSpec,
    /// `Clock` and `LostDisk` come in addition to outages.
    pub(crate) faults: Cause,
    pub(crate) fsync: Fsync,
    pub(crate) damages_frames: bool,
    pub(crate) seed: u64,
    /// Multiplies the phases, the timeout of clients and the time between faults, for a model whose
    /// requests take several round trips.
    pub(crate) pace: u32,
    pub(crate) has_operator: bool,
}

pub(crate) struct Finished {
    pub(crate) history: History,
    /// The status of each node before the final reads.
    pub(crate) statuses: Vec<serde_json::Value>,
    /// The most records that a node has in its log at the end.
    pub(crate) longest_log: usize,
}

enum Event {
    /// A frame arrives, for whichever process of the node runs then.
    Frame {
        from: usize,
        to: usize,
        payload: Vec<u8>,
    },
    /// Events of one process of a node; they are dropped if it has ended.
    Process {
        node: usize,
        process: u32,
        event: ProcessEvent,
    },
    /// A client sends its next request.
    Request(usize),
    Timeout(u64),
    Fault,
    Operate,
    Start(usize),
}

enum ProcessEvent {
    Tick,
    /// The oldest unsynced batch reaches the disk.
    Sync,
    /// The oldest unsaved snapshot reaches the disk.
    Save,
    Computed(u64),
}

#[derive(Default)]
struct Disk {
    log: Vec<Record>,
    /// Each batch with the purge that follows it, or 0.
    unsynced: VecDeque<(Vec<Record>, Token, u64)>,
    /// The records that were purged since the start of the process.
    purged: u64,
    was_purged: bool,
    snapshot: Option<Vec<u8>>,
    unsaved: VecDeque<(u64, Vec<u8>)>,
}

impl Disk {
    fn purge(&mut self, records: u64) {
        let count = records.saturating_sub(self.purged).min(self.log.len() as u64);
        self.log.drain(..count as usize);
        self.purged += count;
        self.was_purged |= count > 0;
    }
}

struct Node<R> {
    replica: Option<R>,
    process: u32,
    started: Now,
    /// The time of the earliest tick that is scheduled.
    tick: Option<Now>,
    disk: Disk,
    /// How far its wall clock is ahead, in microseconds.
    skew: i64,
}

pub(crate) struct World<'s, S: Simulated> {
    model: &'s mut S,
    setup: Setup,
    /// The end of the load and of the faults.
    phase: Now,
    random: Xoshiro256PlusPlus,
    now: Now,
    events: BTreeMap<(Now, u64), Event>,
    scheduled: u64,
    nodes: Vec<Node<S::Replica>>,
    clients: Clients,
    /// The directions in which frames are dropped.
    cuts: Vec<(usize, usize)>,
    /// The probability that any other frame is dropped.
    loss: f64,
    has_lost_disk: bool,
}

fn id(node: usize) -> NodeId {
    NodeId(node as u16 + 1)
}

impl<'s, S: Simulated> World<'s, S> {
    /// Runs the load under faults, heals, waits, and reads everything at every node.
    pub(crate) fn run(model: &'s mut S) -> Finished {
        let setup = model.setup();
        let (phase, workload) = (PHASE * setup.pace, setup.workload.clone());
        let node = |_| {
            let (process, started, tick, disk, skew) = Default::default();
            Node { replica: None, process, started, tick, disk, skew }
        };
        let mut world = World {
            model,
            phase,
            random: Xoshiro256PlusPlus::seed_from_u64(setup.seed),
            now: Now::ZERO,
            events: BTreeMap::new(),
            scheduled: 0,
            nodes: (0..setup.nodes).map(node).collect(),
            clients: Clients::new(&workload, setup.nodes, Seed(setup.seed)),
            cuts: Vec::new(),
            loss: 0.0,
            has_lost_disk: false,
            setup,
        };
        let nodes = 0..world.nodes.len();
        nodes.clone().for_each(|node| world.start(node));
        for client in 0..world.clients.count() {
            world.schedule(0..20_000, Event::Request(client));
        }
        if world.setup.faults != Cause::Concurrency {
            world.schedule(world.paced(50_000..200_000), Event::Fault);
        }
        if world.setup.has_operator {
            world.schedule(world.paced(50_000..200_000), Event::Operate);
        }
        world.run_until(phase);
        (world.cuts, world.loss) = (Vec::new(), 0.0);
        world.nodes.iter_mut().for_each(|node| node.skew = 0);
        world.run_until(2 * phase);
        let replicas = world.nodes.iter().flat_map(|node| &node.replica);
        let statuses = replicas.map(|replica| replica.status().fields).collect();

        let written = world.clients.written_keys();
        let reads = |consistency| workload.final_reads(&written, consistency).into_iter();
        let local = nodes.flat_map(|node| reads(Consistency::Local).map(move |op| (node, op)));
        for (node, op) in local.chain(reads(Consistency::Linearizable).map(|op| (0, op))) {
            let request = world.clients.invoke_final(node, op, world.now);
            world.submit(node, request);
            while world.clients.is_waiting(request) {
                world.run_until(world.now + Duration::from_millis(1));
            }
        }
        let longest_log = world.nodes.iter().map(|node| node.disk.log.len()).max().unwrap_or(0);
        Finished { history: world.clients.into_history(), statuses, longest_log }
    }

    fn paced(&self, delay: Range<u64>) -> Range<u64> {
        let pace = u64::from(self.setup.pace);
        delay.start * pace..delay.end * pace
    }

    /// Schedules an event after a random number of microseconds.
    fn schedule(&mut self, delay: Range<u64>, event: Event) {
        let delay = Duration::from_micros(self.random.random_range(delay));
        self.scheduled += 1;
        self.events.insert((self.now + delay, self.scheduled), event);
    }

    /// Most messages and syncs are fast, and a few are slow enough to be overtaken by whole requests.
    fn latency(&mut self) -> Range<u64> {
        let slow = if self.setup.seed.is_multiple_of(2) { 0.1 } else { 0.3 };
        if self.random.random_bool(slow) { 2_000..30_000 } else { 100..2_000 }
    }

    fn run_until(&mut self, end: Now) {
        while let Some(next) = self.events.first_entry().filter(|next| next.key().0 <= end) {
            self.now = next.key().0;
            match next.remove() {
                Event::Frame { from, to, payload } => {
                    self.step(to, Input::Frame { from: id(from), payload })
                }
                Event::Process { node, process, event } if process == self.nodes[node].process => {
                    self.on_process_event(node, event);
                }
                Event::Request(client) if self.now < self.phase => {
                    if let Some((node, request)) = self.clients.invoke(client, self.now) {
                        self.submit(node, request);
                    }
                }
                Event::Timeout(request) => self.complete(request, None),
                Event::Fault if self.now < self.phase => {
                    self.inject_fault();
                    self.schedule(self.paced(20_000..300_000), Event::Fault);
                }
                Event::Operate if self.now < self.phase => self.operate(),
                Event::Start(node) => self.start(node),
                Event::Process { .. } | Event::Request(_) | Event::Fault | Event::Operate => {}
            }
        }
        self.now = end;
    }

    fn operate(&mut self) {
        let node = self.random.random_range(0..self.nodes.len());
        if let Some(request) = self.model.operate(&mut self.random) {
            let deadline = self.now - self.nodes[node].started + CLIENT_TIMEOUT * self.setup.pace;
            self.step(node, Input::Request { id: OPERATOR + self.scheduled, request, deadline });
        }
        self.schedule(self.paced(20_000..300_000), Event::Operate);
    }

    fn submit(&mut self, node: usize, id: u64) {
        if self.nodes[node].replica.is_none() {
            let client = self.clients.refuse(id, self.now);
            return self.schedule(5_000..40_000, Event::Request(client));
        }
        let timeout = CLIENT_TIMEOUT * self.setup.pace;
        let micros = timeout.as_micros() as u64;
        self.schedule(micros..micros + 1, Event::Timeout(id));
        let deadline = self.now - self.nodes[node].started + timeout;
        self.step(node, Input::Request { id, request: self.clients.request(id), deadline });
    }

    fn complete(&mut self, request: u64, outcome: Option<crate::request::Outcome>) {
        if let Some(client) = self.clients.complete(request, outcome, self.now) {
            let pause = if self.random.random_bool(0.5) { 10..200 } else { 10..40_000 };
            self.schedule(pause, Event::Request(client));
        }
    }

    fn on_process_event(&mut self, node: usize, event: ProcessEvent) {
        let Node { disk, tick, .. } = &mut self.nodes[node];
        let input = match event {
            ProcessEvent::Tick if *tick != Some(self.now) => return,
            ProcessEvent::Tick => {
                *tick = None;
                Input::Tick
            }
            ProcessEvent::Sync => {
                let (records, token, purge) =
                    disk.unsynced.pop_front().expect("one event per batch");
                disk.log.extend(records);
                disk.purge(purge);
                Input::Flushed(token)
            }
            ProcessEvent::Computed(number) => Input::Computed { number },
            ProcessEvent::Save => {
                let (number, image) = disk.unsaved.pop_front().expect("one event per snapshot");
                let bytes = image.len() as u64;
                disk.snapshot = Some(image);
                Input::Saved { number, bytes }
            }
        };
        self.step(node, input);
    }

    fn step(&mut self, node: usize, input: Input) {
        let Node { replica: Some(replica), started, skew, tick, process, .. } =
            &mut self.nodes[node]
        else {
            return;
        };
        let (now, process) = (self.now - *started, *process);
        let wall =
            (1_800_000_000_000_000 + self.now.as_micros() as u64).saturating_add_signed(*skew);
        replica.step(now, Input::Clock(WallTime(wall)));
        replica.step(now, input);
        let effects = replica.finish(now);
        self.model.inspect(replica);
        // Events are scheduled in whole microseconds.
        let timer = Duration::from_micros(replica.next_timer().as_nanos().div_ceil(1000) as u64);
        let timer = (*started + timer).max(self.now);
        if tick.is_none_or(|scheduled| timer < scheduled) {
            *tick = Some(timer);
            let delay = (timer - self.now).as_micros() as u64;
            self.schedule(
                delay..delay + 1,
                Event::Process { node, process, event: ProcessEvent::Tick },
            );
        }
        effects.into_iter().for_each(|effect| self.carry_out(node, effect));
    }

    fn carry_out(&mut self, node: usize, effect: Effect) {
        let latency = self.latency();
        let Node { disk, process, .. } = &mut self.nodes[node];
        let process = *process;
        match effect {
            Effect::Send { to, mut payload, .. } => {
                let to = usize::from(to.0 - 1);
                if self.setup.damages_frames
                    && self.now < self.phase
                    && self.random.random_bool(0.2)
                {
                    let at = self.random.random_range(0..payload.len());
                    payload[at] =
                        [0, 1, 0xff, self.random.random()][self.random.random_range(0..4)];
                }
                if !self.cuts.contains(&(node, to)) && !self.random.random_bool(self.loss) {
                    self.schedule(latency, Event::Frame { from: node, to, payload });
                }
            }
            Effect::Persist { records, token } => {
                disk.unsynced.push_back((records, token, 0));
                self.schedule(latency, Event::Process { node, process, event: ProcessEvent::Sync });
            }
            Effect::Save { number, image, blocks_log, .. } => {
                disk.unsaved.push_back((number, image.run()));
                if blocks_log {
                    // It is on disk before any later record, and replaces the earlier ones.
                    let image = disk.unsaved.back().expect("just added").1.clone();
                    disk.unsaved.iter_mut().for_each(|(_, earlier)| earlier.clone_from(&image));
                    disk.snapshot = Some(image);
                }
                self.schedule(latency, Event::Process { node, process, event: ProcessEvent::Save });
            }
            Effect::Purge { records } => {
                // The real log deletes only whole segments, and after the earlier batches.
                let records = records.saturating_sub(self.random.random_range(0..4));
                match disk.unsynced.back_mut() {
                    Some((.., purge)) => *purge = records,
                    None => disk.purge(records),
                }
            }
            Effect::Compute { number, job } => {
                job.run();
                if let Some(event) = number.map(ProcessEvent::Computed) {
                    self.schedule(latency, Event::Process { node, process, event });
                }
            }
            Effect::Reply { id, outcome } if id < OPERATOR => self.complete(id, Some(outcome)),
            Effect::Reply { .. }
            | Effect::Archive { .. }
            | Effect::Members(_)
            | Effect::Log(..) => {}
            Effect::Lock { .. } => panic!("there is no lock service"),
        }
    }

    fn start(&mut self, node: usize) {
        let others = (0..self.nodes.len()).filter(|other| *other != node).map(id).collect();
        let own = &mut self.nodes[node];
        let startup = Startup {
            me: id(node),
            initial_peers: Some(others),
            seed: self.random.random(),
            snapshot: own.disk.snapshot.clone(),
            snapshot_stands_alone: self.setup.fsync != Fsync::Always,
            records: own.disk.log.clone(),
            purged: own.disk.was_purged,
            ..Startup::default()
        };
        own.replica = Some(self.model.open(&startup));
        (own.started, own.tick, own.disk.purged) = (self.now, None, 0);
        self.step(node, Input::Tick);
    }

    fn inject_fault(&mut self) {
        let count = self.nodes.len();
        let node = self.random.random_range(0..count);
        let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        match (self.random.random_range(0..12), self.setup.faults) {
            (0..3, _) => {
                let sides: u32 = self.random.random();
                self.cuts = pairs.filter(|(a, b)| (sides >> a ^ sides >> b) & 1 == 1).collect();
            }
            (3, _) => self.cuts = pairs.filter(|_| self.random.random_bool(0.3)).collect(),
            (4, _) => self.loss = 0.2,
            (5 | 6, _) => self.crash(node),
            (7, _) => (0..count).for_each(|node| self.crash(node)),
            (8 | 9, Cause::Clock) => {
                self.nodes[node].skew = self.random.random_range(-2_000_000..2_000_000)
            }
            (8 | 9, Cause::LostDisk) if !self.has_lost_disk => {
                self.crash(node);
                (self.nodes[node].disk, self.has_lost_disk) = (Disk::default(), true);
                // The node may get its data back only from a replica that was behind.
                let other = self.random.random_range(0..count);
                self.cuts = pairs.filter(|(from, to)| *from == other || *to == other).collect();
            }
            _ => (self.cuts, self.loss) = (Vec::new(), 0.0),
        }
    }

    /// A power failure: of the batches that were not synced, only a prefix remains.
    fn crash(&mut self, node: usize) {
        let Node { replica, disk, process, .. } = &mut self.nodes[node];
        if replica.take().is_none() {
            return;
        }
        *process += 1;
        let kept = self.random.random_range(0..=disk.unsynced.len());
        disk.log.extend(disk.unsynced.drain(..).take(kept).flat_map(|(records, ..)| records));
        disk.unsaved.clear();
        if self.setup.fsync != Fsync::Always {
            disk.log.truncate(self.random.random_range(0..=disk.log.len()));
        }
        for request in self.clients.waiting_at(node) {
            self.complete(request, None);
        }
        // Longer than a client's pause, so that the history shows every restart.
        self.schedule(50_000..300_000, Event::Start(node));
        for other in 0..self.nodes.len() {
            if self.random.random_bool(0.5) {
                self.step(other, Input::Closed(id(node)));
            }
        }
    }
}
