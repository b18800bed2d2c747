//! Multi-leader and leaderless replication, without I/O. See `node/internals.md` for
//! the design.
//!
//! Both models keep one mergeable record per key (`record.rs`), and send changed records to the
//! other nodes (`replication.rs`). A leader serves its clients on its own (`requests.rs`), while a
//! leaderless node waits for a quorum of replicas (`coordinator.rs`).
//!
//! For example, during a partition, leader n1 accepts `x = 1` and leader n2 accepts `x = 2`. When
//! the partition heals, each node merges the other's record. With last-writer-wins, both keep the
//! value with the later timestamp. With siblings, both keep both values.

mod coordinator;
mod disk;
mod feed;
mod message;
mod placement;
mod quorum;
mod record;
mod replication;
mod requests;
mod status;
mod store;
#[cfg(test)]
mod tests;
mod timestamp;
mod writer;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use anyhow::{Context, Result};
use rand::{Rng, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

use crate::replica::{Effect, Input, Replica, Severity, Startup, Status};
use crate::request::{Outcome, Request, RequestId};
use crate::settings::eventual::{EventualSettings, Leaders};
use crate::state::{Configuration, Refusal};
use crate::types::{NodeId, Now};
use coordinator::Pending;
use disk::{AfterSync, Disk};
use feed::{Inbound, Outbound};
use message::{BATCH_BYTES, BootId, Frame, Message, Round};
use placement::{NodeSet, Place, Placement};
use record::{RECORD_BYTES_MAX, Record};
use status::Counts;
use store::{Entry, Sequence, Store};
use timestamp::Clock;
use writer::{Update, Writer};

/// How many requests may queue up while a starting coordinator learns which nodes are up.
const EARLY_MAX: usize = 4096;

/// One node of a multi-leader or leaderless cluster.
#[derive(Debug)]
pub(crate) struct Engine {
    settings: EventualSettings,
    me: Place,
    /// All nodes, including this one, indexed by their place in the ring.
    peers: Vec<Peer>,
    /// This node, plus the peers that responded within the failure timeout.
    up: NodeSet,
    placement: Placement,
    now: Now,
    next_heartbeat: Now,
    clock: Clock,
    writer: Writer,
    store: Store,
    disk: Disk,
    pending: BTreeMap<Round, Pending>,
    round: Round,
    /// Requests that arrived before the coordinator could know which nodes are up; `None` once it
    /// knows.
    early: Option<Vec<EarlyRequest>>,
    /// Messages that this node sent to itself.
    loopback: VecDeque<Message>,
    /// How many bytes list requests have read in this batch.
    listed: usize,
    effects: Vec<Effect>,
    counts: Counts,
}

#[derive(Debug)]
struct EarlyRequest {
    id: RequestId,
    request: Request,
    deadline: Now,
}

#[derive(Debug, Default)]
struct Peer {
    id: NodeId,
    /// The peer's boot ID, as last heard.
    boot: BootId,
    heard: Now,
    outbound: Outbound,
    inbound: Inbound,
    /// The messages for the next frame. `outbox_bytes` is their size.
    outbox: Vec<Message>,
    outbox_bytes: usize,
}

impl Engine {
    /// Creates the replica at time zero. Fails if the data cannot be decoded.
    pub(crate) fn open(startup: &Startup, settings: &EventualSettings) -> Result<Engine> {
        let mut nodes = startup.initial_peers.clone().context("the members cannot change")?;
        nodes.push(startup.me);
        nodes.sort_unstable();
        // This node's index in the sorted list.
        let me = nodes.partition_point(|node| *node < startup.me);

        let (disk, store) = Disk::recover(startup, settings)?;
        let mut clock = Clock::default();
        store.entries().iter().for_each(|(_, entry)| clock.observe(entry.record.timestamp()));

        let mut random = Xoshiro256PlusPlus::seed_from_u64(startup.seed);
        let mut peers: Vec<Peer> = nodes.iter().map(|&id| Peer { id, ..Peer::default() }).collect();
        peers[me].boot = BootId(random.next_u64());

        // Without leaders, requests wait in `early` until it is known which nodes are up.
        let (copies, early) = match settings.leaders {
            Leaders::Many(_) => (nodes.len(), None),
            Leaders::None(quorums) => (quorums.n.into(), Some(Vec::new())),
        };
        let found = format!("{} has {} keys on disk", startup.me, store.entries().len());

        Ok(Engine {
            settings: *settings,
            me,
            peers,
            up: NodeSet::single(me),
            placement: Placement { nodes: nodes.len(), copies },
            now: Now::ZERO,
            next_heartbeat: Now::ZERO,
            clock,
            store,
            disk,
            pending: BTreeMap::new(),
            // Start at a random round, so that a late response to an earlier process can't match
            // one of our rounds. The shift leaves room to count up.
            round: random.next_u64() >> 16,
            writer: Writer::new(startup.me, settings.bugs, random),
            early,
            loopback: VecDeque::new(),
            listed: 0,
            effects: vec![
                Effect::Members(Arc::new(Configuration::initial(nodes))),
                Effect::Log(Severity::Info, found),
            ],
            counts: Counts::default(),
        })
    }

    fn others(&self) -> impl Iterator<Item = Place> + use<> {
        let me = self.me;
        (0..self.peers.len()).filter(move |place| *place != me)
    }

    fn place_of(&self, node: NodeId) -> Option<Place> {
        self.others().find(|place| self.peers[*place].id == node)
    }

    fn is_replica(&self, key: &str) -> bool {
        self.placement.copies == self.placement.nodes
            || self.placement.replicas(key).contains(self.me)
    }

    /// Merges a record into the store and the log. Returns the sequence number that must be on disk
    /// before the record counts as stored, or `None` if the result would be too large.
    ///
    /// `hints` are the replicas that this node must deliver the record to. `source` is the process
    /// that sent the record, so we don't need to send it back there.
    fn merge(
        &mut self,
        key: Arc<str>,
        incoming: &Arc<Record>,
        mut hints: NodeSet,
        source: Option<BootId>,
    ) -> Option<Sequence> {
        let record = match self.store.get(&key) {
            Some(own) => {
                let merged = Record::merge(&own.record, incoming, self.settings.bugs);
                hints = hints.union(own.hints);
                if merged == own.record && hints == own.hints {
                    return Some(own.sequence);
                }
                merged
            }
            // We don't store an expired tombstone, or nodes would pass it back and forth. Changes
            // are numbered from 1, so 0 means that there is nothing to wait for.
            None if self.has_expired(incoming) => return Some(0),
            None => Arc::clone(incoming),
        };

        if record.bytes() > RECORD_BYTES_MAX {
            self.reject(format_args!("a record that would give {key} too many siblings"));
            return None;
        }

        // If the merge added something, the sender needs the record back.
        let source = if record == *incoming { source } else { None };
        // `insert` replaces the 0 with the next sequence number.
        let entry = Entry { record, hints, sequence: 0, source };
        self.disk.write(&key, &entry);
        self.store.insert(key, entry);
        Some(self.store.sequence())
    }

    /// Counts a rejected input. We log only occasionally, so that an attacker can't fill the disk.
    fn reject(&mut self, what: std::fmt::Arguments) {
        self.counts.rejected += 1;
        if self.counts.rejected.is_power_of_two() {
            self.effects.push(Effect::Log(Severity::Warning, format!("REJECTED {what}")));
        }
    }

    fn after_sync(&mut self, needs: Sequence, action: AfterSync) {
        if let Some(action) = self.disk.hold(needs, action) {
            self.carry_out(action);
        }
    }

    fn carry_out(&mut self, action: AfterSync) {
        match action {
            AfterSync::Reply(id, answer) => self.reply(id, Outcome::Answered(answer)),
            AfterSync::Send(to, message) => self.send(to, message),
            AfterSync::Confirm(to, boot, position) if boot == self.peers[to].boot => {
                self.peers[to].inbound.on_synced(position);
                self.send_position(to);
            }
            AfterSync::Confirm(..) => {}
        }
    }

    fn reply(&mut self, id: RequestId, outcome: Outcome) {
        self.effects.push(Effect::Reply { id, outcome });
    }

    fn send_position(&mut self, to: Place) {
        self.send(to, Message::Position(self.peers[to].inbound.durable()));
    }

    fn send(&mut self, to: Place, message: Message) {
        if to == self.me {
            return self.loopback.push_back(message);
        }
        let peer = &mut self.peers[to];
        peer.outbox_bytes += message.bytes();
        peer.outbox.push(message);
        if peer.outbox_bytes >= BATCH_BYTES {
            self.send_frame(to);
        }
    }

    fn send_frame(&mut self, to: Place) {
        let from = self.peers[self.me].boot;
        let peer = &mut self.peers[to];
        if peer.outbox.is_empty() {
            return;
        }

        let messages = std::mem::take(&mut peer.outbox);
        let frame = Frame { from, to: peer.boot, clock: self.clock.latest(), messages };
        let payload = frame.encode();
        self.effects.push(Effect::Send { to: peer.id, payload, replaceable: false, receipt: None });

        // The next frame reuses the memory.
        peer.outbox = frame.messages;
        peer.outbox.clear();
        peer.outbox_bytes = 0;
    }

    fn on_frame(&mut self, sender: NodeId, payload: &[u8]) {
        if let Some(from) = self.place_of(sender)
            && let Some(frame) = Frame::decode(payload, &self.settings)
        {
            self.on_valid_frame(from, frame);
        } else {
            self.reject(format_args!(
                "a frame of {sender}, which is no member or has other settings"
            ));
        }
    }

    /// Checks whether the sender restarted or came back up, then handles its messages.
    fn on_valid_frame(&mut self, from: Place, frame: Frame) {
        let sender = self.peers[from].id;
        self.clock.observe(frame.clock);

        if frame.from != self.peers[from].boot {
            // Our positions and queued messages were meant for the peer's previous process.
            self.mark_down(from);
            self.peers[from] = Peer { id: sender, boot: frame.from, ..Peer::default() };
            self.send_position(from);
        }
        if frame.to != self.peers[self.me].boot {
            // The sender doesn't know our current boot ID yet.
            return;
        }

        self.peers[from].heard = self.now;
        if !self.up.contains(from) {
            self.up = self.up.union(NodeSet::single(from));
            self.effects.push(Effect::Log(Severity::Info, format!("{sender} is up")));
            self.send_position(from);
        }

        frame.messages.into_iter().for_each(|message| self.on_message(from, message));
    }

    fn on_message(&mut self, from: Place, message: Message) {
        match message {
            Message::Position(position) => self.on_position(from, position),
            Message::Found { round, record } => self.on_found(from, round, record),
            Message::Written { round, result } => self.on_written(from, round, result),
            Message::Stored { round } => self.on_stored(from, round),
            // The remaining messages would add to the disk backlog. Dropping one is safe, since the
            // network could lose it too.
            _ if self.disk.is_overloaded() => {}
            Message::Changes { after, upto, records } => {
                self.on_changes(from, after, upto, records)
            }
            Message::Read { round, key } => self.on_read(from, round, &key),
            Message::Write { round, key, update, read, hints } => {
                let result = self.write_and_merge(key, &update, read.as_ref(), hints);
                self.send(from, Message::Written { round, result });
            }
            Message::Store { round, key, record, hints } => {
                self.on_store(from, round, key, &record, hints);
            }
        }
    }

    /// Sends a key's record to a coordinator, once the record is on disk.
    fn on_read(&mut self, from: Place, round: Round, key: &str) {
        let entry = self.store.get(key);
        let needs = entry.map_or(0, |entry| entry.sequence);
        let record = entry.map(|entry| Arc::clone(&entry.record));
        self.after_sync(needs, AfterSync::Send(from, Message::Found { round, record }));
    }

    /// Acts as the writer for a coordinator's update, and returns the resulting record.
    fn write_and_merge(
        &mut self,
        key: Arc<str>,
        update: &Update,
        read: Option<&Arc<Record>>,
        hints: NodeSet,
    ) -> Result<Arc<Record>, Refusal> {
        let record = self.write(&key, update, read)?;
        self.merge(key, &record, hints, None).ok_or(Refusal::TooManySiblings)?;
        Ok(record)
    }

    /// Merges a coordinator's record. If there is a round, confirms once the record is on disk.
    fn on_store(
        &mut self,
        from: Place,
        round: Option<Round>,
        key: Arc<str>,
        record: &Arc<Record>,
        hints: NodeSet,
    ) {
        if let Some(round) = round
            && self.is_wrong_type(&key, record)
        {
            return self.send(from, Message::Written { round, result: Err(Refusal::WrongType) });
        }

        let Some(sequence) = self.merge(key, record, hints, None) else { return };
        if let Some(round) = round {
            self.after_sync(sequence, AfterSync::Send(from, Message::Stored { round }));
        }
    }

    /// Whether the key is a counter here, so that merging a plain value would have no effect.
    fn is_wrong_type(&self, key: &str, incoming: &Record) -> bool {
        !incoming.is_number() && self.store.get(key).is_some_and(|own| own.record.is_number())
    }

    fn mark_down(&mut self, node: Place) {
        if self.up.contains(node) {
            self.up = self.up.minus(NodeSet::single(node));
            self.peers[node].outbound.rewind();
            let line = format!("{} is down", self.peers[node].id);
            self.effects.push(Effect::Log(Severity::Info, line));
        }
    }

    fn heartbeat(&mut self) {
        self.next_heartbeat = self.now + self.settings.heartbeat;

        let overdue = self.now.saturating_sub(self.settings.failure_timeout);
        for node in self.others() {
            if self.peers[node].heard < overdue {
                self.mark_down(node);
            } else if self.peers[node].outbound.is_stuck_since(overdue) {
                self.peers[node].outbound.rewind();
            }
            self.send_position(node);
        }

        self.expire_requests();
        self.drop_expired_tombstones();
    }
}

impl Replica for Engine {
    fn step(&mut self, now: Now, input: Input) {
        self.now = now;
        match input {
            Input::Clock(wall) => self.clock.wall = wall,
            Input::Frame { from, payload } => self.on_frame(from, &payload),
            // After a start, requests wait in `early` until it is known which nodes are up.
            Input::Request { id, request, deadline } => match &mut self.early {
                Some(early) if early.len() < EARLY_MAX => {
                    early.push(EarlyRequest { id, request, deadline })
                }
                _ => self.on_request(id, request, deadline),
            },
            Input::Flushed(token) => {
                self.disk.on_flushed(token);
                while let Some(action) = self.disk.next_due() {
                    self.carry_out(action);
                }
            }
            Input::Saved { .. } => self.effects.push(self.disk.on_saved()),
            Input::LinkLost(node) | Input::Closed(node) => {
                if let Some(place) = self.place_of(node) {
                    self.mark_down(place);
                }
            }
            Input::Tick if now >= self.next_heartbeat => self.heartbeat(),
            Input::Tick | Input::Computed { .. } | Input::Lock { .. } | Input::Unsent(_) => {}
        }
    }

    fn finish(&mut self, now: Now) -> Vec<Effect> {
        self.now = now;

        let knows_peers = self.up.len() == self.peers.len() || now >= self.settings.failure_timeout;
        if knows_peers && let Some(early) = self.early.take() {
            for EarlyRequest { id, request, deadline } in early {
                self.on_request(id, request, deadline);
            }
        }

        while let Some(message) = self.loopback.pop_front() {
            self.on_message(self.me, message);
        }
        for node in self.others() {
            self.send_changes(node);
            self.send_frame(node);
        }

        self.listed = 0;
        self.disk.finish(&self.store, &mut self.effects);
        std::mem::take(&mut self.effects)
    }

    fn next_timer(&self) -> Now {
        self.others()
            .filter_map(|node| self.next_batch_at(node))
            .fold(self.next_heartbeat, Now::min)
    }

    fn status(&self) -> Status {
        self.describe()
    }
}
