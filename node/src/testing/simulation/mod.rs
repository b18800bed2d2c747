//! Simulates a cluster of any [`Replica`] type, with time, processes, network, disks, clocks and
//! faults all driven by one seed.
//!
//! A test takes [`Notice`]s from the [`World`], and feeds it requests, faults and the test's own
//! events. For example, a test sends a put to n1 and calls `advance` in a loop. Simulated time
//! jumps from event to event, such as a frame arriving or a sync finishing, until `Notice::Reply`
//! delivers the outcome.
//!
//! `workload.rs` does this with a real workload, so that the real checkers can judge the history.
//! `single_leader/tests/simulation/` checks Raft's invariants after every batch.

mod clients;
mod clock;
mod disk;
mod faults;
mod network;
mod process;
pub(crate) mod workload;

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

use crate::replica::{Input, LockRequest, Replica, Startup};
use crate::request::{Outcome, RequestId};
use crate::settings::Fsync;
use crate::types::{NodeId, Now};
use network::Network;
pub(crate) use network::SERVICE;
use process::Node;
pub(crate) use process::WALL_CLOCK;

/// A replication model with its settings.
pub(crate) trait Simulated {
    type Replica: Replica;

    fn open(&self, startup: &Startup) -> Self::Replica;

    fn fsync(&self) -> Fsync;

    /// Whether the network may deliver a frame twice. The real transport never does, and a frame
    /// with a receipt relies on that.
    fn may_repeat(&self, _payload: &[u8], has_receipt: bool) -> bool {
        !has_receipt
    }

    /// Formats a frame for the trace.
    fn describe(&self, payload: &[u8]) -> String {
        format!("{} bytes", payload.len())
    }
}

/// The parameters for a whole run.
#[derive(Clone, Debug)]
pub(crate) struct Conditions {
    /// The number of initial members.
    pub(crate) nodes: u16,
    /// The number of extra nodes, which wait to be added.
    pub(crate) spares: u16,
    /// Whether there is a [`SERVICE`] that nodes can be cut off from.
    pub(crate) has_service: bool,
    pub(crate) network: Latency,
    pub(crate) sync: Latency,
    /// How long a snapshot or a background job takes.
    pub(crate) background: Latency,
    /// The percentage of frames that are lost. Just as many are duplicated, and twice as many
    /// arrive very late.
    pub(crate) loss: u32,
    /// The longest pause or cut.
    pub(crate) longest_fault: Duration,
    /// How fast or slow a monotonic clock can run, in percent.
    pub(crate) drift: u32,
    /// Whether syncs sometimes fail, which crashes the node.
    pub(crate) failing_syncs: bool,
    pub(crate) damages_frames: bool,
}

/// A latency distribution, in microseconds.
#[derive(Clone, Debug)]
pub(crate) struct Latency {
    pub(crate) usual: Range<u64>,
    /// The percentage of samples drawn from [`Latency::SLOW`].
    pub(crate) slow_percent: u32,
}

impl Latency {
    /// Slow enough to be overtaken by whole requests.
    const SLOW: Range<u64> = 2_000..30_000;

    pub(crate) fn uniform(usual: Range<u64>) -> Self {
        Latency { usual, slow_percent: 0 }
    }

    fn draw(&self, random: &mut Xoshiro256PlusPlus) -> Duration {
        let is_slow = random.random_ratio(self.slow_percent, 100);
        let range = if is_slow { Self::SLOW } else { self.usual.clone() };
        Duration::from_micros(random.random_range(range))
    }
}

/// Something that the world reports to the test. No time passes until the test has taken all
/// notices.
pub(crate) enum Notice<E> {
    /// An event that the test scheduled.
    Own(E),
    Started(NodeId),
    /// A node finished a batch. Its replies follow.
    Stepped(NodeId),
    Reply {
        id: RequestId,
        outcome: Outcome,
    },
    Lock {
        node: NodeId,
        number: u64,
        request: LockRequest,
    },
    /// A node lost power, and will restart later. The test may change its disk in the meantime.
    Crashed(NodeId),
    /// A replica panicked with this message. `Crashed` follows.
    Panicked(NodeId, String),
}

enum Event<E> {
    Own(E),
    /// An input for whichever process the node is running at that time.
    Input(NodeId, Input),
    /// An event for one specific process. It is dropped if that process has crashed.
    Process {
        node: NodeId,
        process: u32,
        event: process::Event,
    },
    Start(NodeId),
    Heal,
}

/// The simulated cluster and its environment. `E` is the type for the test's own events.
pub(crate) struct World<S: Simulated, E> {
    pub(crate) model: S,
    pub(crate) random: Xoshiro256PlusPlus,
    /// The number of syncs that have failed.
    pub(crate) failed_syncs: usize,
    /// A text log of what happened; `None` unless the test asks for it.
    pub(crate) trace: Option<Vec<String>>,
    conditions: Conditions,
    now: Now,
    events: BTreeMap<(Now, u64), Event<E>>,
    scheduled: u64,
    notices: VecDeque<Notice<E>>,
    nodes: BTreeMap<NodeId, Node<S::Replica>>,
    network: Network<E>,
}

impl<S: Simulated, E> World<S, E> {
    /// Starts all nodes.
    pub(crate) fn new(model: S, conditions: Conditions, seed: u64) -> Self {
        let ids = (1..=conditions.nodes + conditions.spares).map(NodeId);
        let mut world = World {
            model,
            random: Xoshiro256PlusPlus::seed_from_u64(seed),
            failed_syncs: 0,
            trace: None,
            conditions,
            now: Now::ZERO,
            events: BTreeMap::new(),
            scheduled: 0,
            notices: VecDeque::new(),
            nodes: ids.map(|id| (id, Node::new())).collect(),
            network: Network::new(),
        };

        for id in world.ids() {
            world.drift(id);
            world.start(id);
        }
        world
    }

    /// The true time, which no node sees.
    pub(crate) fn now(&self) -> Now {
        self.now
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = NodeId> + use<S, E> {
        (1..=self.nodes.len() as u16).map(NodeId)
    }

    pub(crate) fn any_node(&mut self) -> NodeId {
        NodeId(self.random.random_range(1..=self.nodes.len() as u16))
    }

    /// Advances time until there is a notice. Returns `None` on reaching `end`.
    pub(crate) fn advance(&mut self, end: Now) -> Option<Notice<E>> {
        while self.notices.is_empty() {
            let Some(next) = self.events.first_entry().filter(|next| next.key().0 <= end) else {
                self.now = end;
                return None;
            };
            self.now = next.key().0;
            let event = next.remove();
            self.happen(event);
        }
        self.notices.pop_front()
    }

    fn happen(&mut self, event: Event<E>) {
        match event {
            Event::Own(event) => self.notices.push_back(Notice::Own(event)),
            Event::Input(node, input) => self.input(node, input),
            Event::Process { node, process, event } if process == self.process(node) => {
                self.on_process_event(node, event);
            }
            Event::Process { .. } => {}
            Event::Start(node) => self.start(node),
            Event::Heal => self.heal(),
        }
    }

    /// Schedules one of the test's own events.
    pub(crate) fn after(&mut self, delay: Duration, event: E) {
        self.schedule(delay, Event::Own(event));
    }

    /// Like [`World::after`], with a random delay in microseconds.
    pub(crate) fn after_micros(&mut self, delay: Range<u64>, event: E) {
        let delay = self.micros(delay);
        self.after(delay, event);
    }

    fn schedule(&mut self, delay: Duration, event: Event<E>) {
        self.scheduled += 1;
        self.events.insert((self.now + delay, self.scheduled), event);
    }

    fn micros(&mut self, range: Range<u64>) -> Duration {
        Duration::from_micros(self.random.random_range(range))
    }

    pub(crate) fn chance(&mut self, percent: u32) -> bool {
        percent > 0 && self.random.random_ratio(percent, 100)
    }

    /// Adds a line to the trace, if there is one.
    pub(crate) fn note(&mut self, line: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{:>9.3} ms  {}", self.now.as_secs_f64() * 1e3, line()));
        }
    }
}
