//! Simulated node processes. Like the real event loop, each one passes batches of inputs to its
//! replica, and carries out the effects.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use rand::RngExt;

use super::clock::Clock;
use super::disk::{Disk, Snapshot};
use super::{Notice, Simulated, World};
use crate::replica::{Effect, Input, Replica, Startup};
use crate::request::{Request, RequestId};
use crate::settings::Fsync;
use crate::types::{NodeId, Now, WallTime};

/// The true wall clock at time zero, in microseconds.
pub(crate) const WALL_CLOCK: u64 = 1_700_000_000_000_000;

/// A process without a timer is woken after this time, which keeps the arithmetic in range.
const LONGEST_SLEEP: Duration = Duration::from_secs(60);

pub(super) struct Node<R> {
    pub(super) replica: Option<R>,
    /// How many of this node's processes have crashed so far.
    pub(super) process: u32,
    pub(super) clock: Clock,
    /// How far the node's wall clock is ahead, in microseconds.
    pub(super) skew: i64,
    pub(super) paused_until: Now,
    pub(super) disk: Disk,
    pub(super) inbox: Vec<Input>,
    /// When the node runs its next batch.
    pub(super) wakes_at: Option<Now>,
}

pub(super) enum Event {
    Wake,
    Synced,
    Saved,
    Computed(u64),
}

impl<R> Node<R> {
    pub(super) fn new() -> Self {
        Node {
            replica: None,
            process: 0,
            clock: Clock::TRUE,
            skew: 0,
            paused_until: Now::ZERO,
            disk: Disk::default(),
            inbox: Vec::new(),
            wakes_at: None,
        }
    }
}

/// Where an input comes from, in the order that the real event loop handles a batch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Network,
    Completion,
    Client,
}

fn source(input: &Input) -> Source {
    match input {
        Input::Flushed(_) | Input::Saved { .. } | Input::Computed { .. } => Source::Completion,
        Input::Request { .. } => Source::Client,
        _ => Source::Network,
    }
}

fn panic_message(panic: Box<dyn Any + Send>) -> String {
    match panic.downcast::<String>() {
        Ok(message) => *message,
        Err(other) => format!("{:?}", other.downcast_ref::<&str>()),
    }
}

impl<S: Simulated, E> World<S, E> {
    pub(super) fn node(&mut self, id: NodeId) -> &mut Node<S::Replica> {
        self.nodes.get_mut(&id).expect("the node exists")
    }

    /// `None` while the node is down.
    pub(crate) fn replica(&self, id: NodeId) -> Option<&S::Replica> {
        self.nodes[&id].replica.as_ref()
    }

    /// The replicas on the nodes that are up.
    pub(crate) fn replicas(&self) -> impl Iterator<Item = &S::Replica> {
        self.nodes.values().flat_map(|node| &node.replica)
    }

    /// A number that changes each time the node restarts.
    pub(crate) fn process(&self, id: NodeId) -> u32 {
        self.nodes[&id].process
    }

    pub(crate) fn disk(&mut self, id: NodeId) -> &mut Disk {
        &mut self.node(id).disk
    }

    /// What a node would start from now, except for the seed.
    pub(crate) fn startup(&self, id: NodeId) -> Startup {
        let members = self.conditions.nodes;
        let peers = (1..=members).map(NodeId).filter(|peer| *peer != id);
        let Disk { log, snapshot, was_purged, .. } = &self.nodes[&id].disk;
        let stands_alone = snapshot.as_ref().is_some_and(|snapshot| snapshot.stands_alone);

        Startup {
            me: id,
            initial_peers: (id.0 <= members).then(|| peers.collect()),
            snapshot: snapshot.as_ref().map(|snapshot| snapshot.image.clone()),
            snapshot_stands_alone: stands_alone || self.model.fsync() != Fsync::Always,
            records: log.clone(),
            purged: *was_purged,
            ..Startup::default()
        }
    }

    pub(super) fn start(&mut self, id: NodeId) {
        let startup = Startup { seed: self.random.random(), ..self.startup(id) };
        let replica = self.model.open(&startup);

        let now = self.now;
        let node = self.node(id);
        node.replica = Some(replica);
        node.clock.restart(now);

        self.note(|| format!("{id} starts"));
        self.notices.push_back(Notice::Started(id));
        self.wake_after(id, Duration::ZERO);
    }

    /// Sends a client's request. It is lost if the node is down.
    pub(crate) fn request(&mut self, to: NodeId, id: RequestId, request: Request, timeout: Now) {
        let deadline = self.nodes[&to].clock.shows(self.now) + timeout;
        self.input(to, Input::Request { id, request, deadline });
    }

    /// Gives a node an input for one of its next batches. It is lost if the node is down.
    pub(crate) fn input(&mut self, id: NodeId, input: Input) {
        if self.replica(id).is_none() {
            return;
        }
        self.node(id).inbox.push(input);

        // Sometimes the process isn't scheduled immediately, so more inputs pile up.
        let delay = if self.chance(20) { self.micros(1..1_000) } else { Duration::ZERO };
        self.wake_after(id, delay);
    }

    /// Schedules the next batch, unless an earlier one is scheduled.
    pub(super) fn wake_after(&mut self, id: NodeId, delay: Duration) {
        let now = self.now;
        let node = self.node(id);
        let at = node.paused_until.max(now + delay);

        if node.wakes_at.is_none_or(|scheduled| at < scheduled) {
            node.wakes_at = Some(at);
            self.schedule_own(id, at - now, Event::Wake);
        }
    }

    fn schedule_own(&mut self, node: NodeId, delay: Duration, event: Event) {
        let process = self.process(node);
        self.schedule(delay, super::Event::Process { node, process, event });
    }

    pub(super) fn on_process_event(&mut self, id: NodeId, event: Event) {
        match event {
            Event::Wake => self.wake(id),
            Event::Synced => self.end_sync(id),
            Event::Saved => {
                let input = self.disk(id).end_save();
                self.input(id, input);
            }
            Event::Computed(number) => self.input(id, Input::Computed { number }),
        }
    }

    /// Runs one batch on a node, unless this wake-up was superseded or the node is paused.
    fn wake(&mut self, id: NodeId) {
        let now = self.now;
        let node = self.node(id);
        if node.wakes_at != Some(now) {
            return;
        }
        node.wakes_at = None;
        if node.paused_until > now {
            return self.wake_after(id, Duration::ZERO);
        }

        let batch = self.take_batch(id);
        match self.step(id, batch) {
            Ok(effects) => {
                self.notices.push_back(Notice::Stepped(id));
                effects.into_iter().for_each(|effect| self.carry_out(id, effect));
                self.sleep(id);
            }
            Err(message) => {
                self.notices.push_back(Notice::Panicked(id, message));
                self.crash(id);
            }
        }
    }

    /// Takes a batch from the inbox. We leave some inputs for a later batch, as happens when
    /// sockets are read one by one. Only completions stay in order.
    fn take_batch(&mut self, id: NodeId) -> Vec<Input> {
        let inbox = std::mem::take(&mut self.node(id).inbox);
        let percent = if inbox.len() > 1 && self.chance(50) { 30 } else { 100 };
        let takes_completions = self.chance(percent);

        let (mut batch, rest): (Vec<Input>, _) = inbox.into_iter().partition(|input| {
            if source(input) == Source::Completion {
                takes_completions
            } else {
                self.chance(percent)
            }
        });
        self.node(id).inbox = rest;

        batch.sort_by_key(source);
        batch
    }

    /// Runs a batch, and returns its effects or the panic message.
    fn step(&mut self, id: NodeId, batch: Vec<Input>) -> Result<Vec<Effect>, String> {
        self.trace_frames(id, &batch);

        let time = self.now;
        let node = self.node(id);
        let now = node.clock.shows(time);
        let wall = (WALL_CLOCK + time.as_micros() as u64).saturating_add_signed(node.skew);
        let replica = node.replica.as_mut().expect("the events of an ended process are dropped");

        let stepped = catch_unwind(AssertUnwindSafe(|| {
            replica.step(now, Input::Clock(WallTime(wall)));
            batch.into_iter().for_each(|input| replica.step(now, input));
            if replica.next_timer() <= now {
                replica.step(now, Input::Tick);
            }
            replica.finish(now)
        }));
        stepped.map_err(panic_message)
    }

    fn trace_frames(&mut self, to: NodeId, batch: &[Input]) {
        if self.trace.is_none() {
            return;
        }
        for input in batch {
            if let Input::Frame { from, payload } = input {
                let frame = self.model.describe(payload);
                self.note(|| format!("{from}->{to} {frame}"));
            }
        }
    }

    /// Schedules the next batch for the inputs that are left, or for the replica's timer.
    pub(super) fn sleep(&mut self, id: NodeId) {
        let node = &self.nodes[&id];
        let Some(replica) = &node.replica else { return };

        let delay = if node.inbox.is_empty() {
            let timer = replica.next_timer().min(node.clock.shows(self.now) + LONGEST_SLEEP);
            node.clock.when(timer).saturating_sub(self.now)
        } else {
            Duration::ZERO
        };
        self.wake_after(id, delay.max(Duration::from_micros(1)));
    }

    /// Simulates what the real event loop does with an effect.
    fn carry_out(&mut self, id: NodeId, effect: Effect) {
        match effect {
            Effect::Send { to, payload, receipt, .. } => self.send(id, to, payload, receipt),
            Effect::Persist { records, token } => {
                self.disk(id).persist(records, token);
                self.begin_sync(id);
            }
            Effect::Purge { records } => {
                // The real log deletes only whole segments, so it may keep some of these records.
                let records = records.saturating_sub(self.random.random_range(0..4));
                self.disk(id).purge(records);
            }
            Effect::Save { number, image, stands_alone, blocks_log } => {
                let snapshot = Snapshot { image: image.run(), stands_alone };
                self.disk(id).begin_save(number, snapshot, blocks_log);
                self.run_in_background(id, Event::Saved);
            }
            Effect::Compute { number, job } => {
                // The job runs immediately; we only delay reporting its completion.
                job.run();
                if let Some(number) = number {
                    self.run_in_background(id, Event::Computed(number));
                }
            }
            Effect::Reply { id, outcome } => self.notices.push_back(Notice::Reply { id, outcome }),
            Effect::Lock { number, request } => {
                self.notices.push_back(Notice::Lock { node: id, number, request });
            }
            Effect::Log(_, line) => self.note(|| format!("{id}: {line}")),
            Effect::Archive { .. } | Effect::Members(_) => {}
        }
    }

    fn run_in_background(&mut self, id: NodeId, event: Event) {
        let delay = self.conditions.background.draw(&mut self.random);
        self.schedule_own(id, delay, event);
    }

    fn begin_sync(&mut self, id: NodeId) {
        if self.disk(id).begin_sync() {
            let delay = self.conditions.sync.draw(&mut self.random);
            self.schedule_own(id, delay, Event::Synced);
        }
    }

    fn end_sync(&mut self, id: NodeId) {
        if self.conditions.failing_syncs && self.chance(1) {
            self.note(|| format!("a sync of {id} FAILS"));
            self.failed_syncs += 1;
            return self.crash(id);
        }

        for input in self.disk(id).end_sync() {
            self.input(id, input);
        }
        self.begin_sync(id);
    }
}
