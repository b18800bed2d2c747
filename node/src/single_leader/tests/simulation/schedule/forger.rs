//! An attacker on the peer port, who poses as members and as unknown nodes. It sends plausible
//! messages with hostile fields, damaged messages, and random bytes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rand::{RngExt, SeedableRng};
use rand_xoshiro::Xoshiro256PlusPlus;

use super::{Event, LOAD, Schedule};
use crate::codec;
use crate::single_leader::tests::*;
use crate::state::{Answer, Change, Command, Configuration, LockCommand, Member, Query};

impl Schedule {
    /// Adds the attacker. Forged messages can destroy data, so only panics count as violations.
    pub(in super::super) fn with_forger(mut self) -> Self {
        self.forged = Some(Default::default());
        let start = self.world.random.random_range(0..1500);
        self.world.after(Duration::from_millis(start), Event::Forge);
        self
    }

    pub(super) fn forge(&mut self) {
        if self.world.now() >= LOAD {
            return;
        }
        // The long pauses let the cluster elect a leader again.
        let pause = [1, 1, 1, 1, 1, 1, 5, 5, 20, 150][self.world.random.random_range(0..10)];
        self.world.after(Duration::from_millis(pause), Event::Forge);

        let to = self.world.any_node();
        let mut random = Xoshiro256PlusPlus::from_rng(&mut self.world.random);
        let Some(core) = self.core(to) else { return };
        // Building a status must not panic either, but is too slow to do after every batch.
        if random.random_ratio(1, 16) {
            core.status(0);
        }

        let role = core.role_name();
        let mut forger = MessageFuzzer { random: &mut random, core };
        let (from, message) = forger.message();
        let payload = forger.damage(codec::encode(&message));
        if let (Some(forged), Some(tag)) = (&mut self.forged, payload.first()) {
            forged.insert((role, *tag));
        }
        self.world.input(to, Input::Frame { from, payload });
    }
}

/// Picks values close to the receiver's state, so that they get past its first checks.
struct MessageFuzzer<'a> {
    random: &'a mut Xoshiro256PlusPlus,
    core: &'a Core,
}

impl MessageFuzzer<'_> {
    fn one_in(&mut self, count: u32) -> bool {
        self.random.random_range(0..count) == 0
    }

    fn near(&mut self, value: u64) -> u64 {
        let extremes = [0, 1, 1 << 24, 1 << 32, 1 << 62, u64::MAX - 1, u64::MAX];
        match self.random.random_range(0..16) {
            0 => extremes[self.random.random_range(0..extremes.len())],
            1 => self.random.random_range(0..=value),
            2 | 3 => value.saturating_sub(self.random.random_range(1..4)),
            4..7 => value.saturating_add(self.random.random_range(1..4)),
            _ => value,
        }
    }

    fn node(&mut self) -> NodeId {
        NodeId([0, 1, 1, 2, 2, 3, 3, 4, 5, 99, u16::MAX][self.random.random_range(0..11)])
    }

    fn leader_id(&mut self) -> LeaderId {
        if self.one_in(3) {
            LeaderId { epoch: self.near(self.core.hard.epoch()), node: self.node() }
        } else {
            self.core.hard.leader_id()
        }
    }

    fn id(&mut self) -> EntryId {
        let entries = &self.core.log;
        let around = [entries.base().index, self.core.committed, entries.last_index()];
        let around = around[self.random.random_range(0..3)];
        let index = self.near(around);
        let held = entries.id_at(index).filter(|_| !self.one_in(4));
        held.unwrap_or_else(|| EntryId { leader_id: self.leader_id(), index })
    }

    fn change(&mut self) -> Change {
        let name: Arc<str> = "a".into();
        let command = match self.random.random_range(0..8) {
            0 => Command::Noop,
            1 => {
                let mut members = Configuration::default();
                for _ in 0..self.random.random_range(0..6) {
                    let member = Member { voter: !self.one_in(3), address: None };
                    members = members.with(self.node(), member);
                }
                Command::Configuration(members)
            }
            2 => Command::Lock(LockCommand::Expire { name, renewed: self.id().index }),
            3 => {
                let (holder, ttl_ms) = (name.clone(), self.near(200) as u32);
                Command::Lock(LockCommand::Acquire { name, holder, ttl_ms })
            }
            4 => Command::Increment { key: name, by: self.near(1) as i64 },
            _ => Command::Put { key: name, value: "forged".into() },
        };
        Change { command, key: self.one_in(4).then(|| "key".into()) }
    }

    fn entries(&mut self, leader_id: LeaderId, prev: EntryId) -> Vec<Entry> {
        let count = self.random.random_range(0..4);
        let entry = |offset| {
            let index = prev.index.wrapping_add(offset);
            let id = if self.one_in(8) { self.id() } else { EntryId { leader_id, index } };
            let written = WallTime(self.near(self.core.wall.0));
            Entry { id, written, change: SharedBytes::new(&self.change()) }
        };
        (1..=count).map(entry).collect()
    }

    /// A snapshot image with a correct checksum, but sometimes with damaged contents.
    fn image(&mut self, leader_id: LeaderId) -> (EntryId, Vec<u8>) {
        let mut state = self.core.state.clone();
        for _ in 0..self.random.random_range(0..12) {
            state.apply(state.applied() + 1, self.change());
        }
        let last = EntryId { leader_id, index: state.applied() };
        let mut epochs = self.core.log.epochs().upto(last.index.saturating_sub(1));
        epochs.push(if self.one_in(8) { self.id() } else { last });
        let mut image = Snapshot { last, written: self.core.wall, epochs, state }.encode();
        let body = self.damage(image.split_off(5));
        image[1..].copy_from_slice(&crc32c::crc32c(&body).to_le_bytes());
        (last, [image, body].concat())
    }

    fn request(&mut self) -> Request {
        let query = Query::List { prefix: "".into() };
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        match self.random.random_range(0..9) {
            0 => Request::Read(query),
            1 => Request::ReadLocal(query),
            2 => Request::ReadBounded { query, max_staleness_ms: self.near(100) },
            3 => Request::ReadAfter { query, after: self.id() },
            4 => Request::Promote,
            5 => Request::Configure(ConfigurationChange::Add { node: self.node(), address }),
            6 => Request::Configure(ConfigurationChange::Remove { node: self.node() }),
            _ => Request::Write(self.change()),
        }
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each message")]
    fn message(&mut self) -> (NodeId, Message) {
        let (leader_id, last, other) = (self.leader_id(), self.id(), self.id());
        let as_leader = leader_id.node != self.core.me && !self.one_in(4);
        let from = if as_leader { leader_id.node } else { self.node() };
        let (epoch, node, flag) = (self.near(self.core.hard.epoch()), self.node(), self.one_in(2));
        let promised = self.core.hard.acceptor(epoch).promised;
        let proposer = if flag { promised.proposer } else { from };
        let ballot = Ballot { number: self.near(promised.number), proposer };
        let (round, poll) = match &self.core.role {
            Role::Leader(leader) => (leader.round, 0),
            Role::Follower(follower) => (follower.round, 0),
            Role::Candidate(Candidate::Polling(poll)) => (0, poll.id),
            Role::Candidate(_) | Role::Idle => (0, 0),
        };
        let (round, boot_id, number) =
            (self.near(round), self.near(self.core.boot_id), self.near(1));
        let (committed, alive) = (self.id().index, self.one_in(4).then_some(leader_id));
        let message = match self.random.random_range(0..42) {
            0 => Message::PreVote { epoch, last },
            1 => Message::PreVoteReply { asked: epoch.wrapping_add(1), epoch, granted: flag },
            2 => Message::Vote { epoch, last },
            3 => Message::VoteReply { epoch, granted: flag },
            4 => Message::PositionRequest { poll, last },
            5 => Message::Position(Position { poll, epoch, last, uptime_ms: number, alive }),
            6 => Message::RingToken(RingToken {
                origin: node,
                poll,
                seen: vec![(self.node(), last)],
                epoch,
                alive,
            }),
            7 => Message::RingAck { origin: node, poll },
            8 => Message::Nominate { epoch },
            9 => Message::Alive { leader_id, round, boot_id },
            10 | 11 => Message::Matched { leader_id, round, boot_id, upto: last },
            12 => Message::Received { leader_id, upto: last },
            13 => Message::Applied { leader_id, upto: last },
            14 | 15 => Message::Mismatch { leader_id, round, prev: other.index, hint: last },
            16 => Message::SnapshotAck { leader_id, round, last, upto: number },
            17 => Message::Refused { epoch, leader_id },
            18 | 19 => {
                Message::Forward { id: boot_id, request: self.request(), timeout_ms: number }
            }
            20 => {
                let source = self.core.source(last.index);
                let outcome = Outcome::Done { answer: Answer::Written, source };
                Message::Forwarded { id: boot_id, outcome }
            }
            21 => Message::Prepare { epoch, ballot, configuration: last },
            22 => {
                Message::Promise { epoch, ballot, last, accepted: flag.then_some((ballot, node)) }
            }
            23 => Message::Accept { epoch, ballot, leader: node },
            24 => Message::Accepted { epoch, ballot },
            25 => Message::Nack { epoch, ballot },
            26 => Message::Chosen { leader_id },
            27 => {
                Message::Bootstrap { incarnation: number, heard: vec![(node, number)], asks: flag }
            }
            28 => {
                let answer = SharedBytes::from_message(&self.message().1);
                Message::WithIncarnation { incarnation: number, votes: flag, response: answer }
            }
            29 => Message::Admitted { leader_id, incarnation: number },
            30 => Message::TimeoutNow { leader_id },
            31 => Message::Removed { index: committed },
            32 => {
                Message::ChainPosition { leader_id, upstream: from, downstream: Some((node, last)) }
            }
            33 | 34 => Message::Relayed {
                leader_id,
                prev: last,
                entries: self.entries(leader_id, last),
                committed,
            },
            35..38 => {
                let (last, image) = self.image(leader_id);
                let (size, replaces) = (self.near(image.len() as u64), flag.then_some(other));
                let (offset, chunk) = (self.near(0), SharedBytes(image.into()));
                Message::Snapshot(SnapshotChunk {
                    leader_id,
                    round,
                    last,
                    replaces,
                    size,
                    offset,
                    chunk,
                })
            }
            _ => {
                let (entries, confirmed) =
                    (self.entries(leader_id, last), RoundId { boot_id, round });
                Message::Append { leader_id, round, prev: last, entries, committed, confirmed }
            }
        };
        (from, message)
    }

    /// Occasionally corrupts the bytes, but usually returns them unchanged.
    fn damage(&mut self, mut bytes: Vec<u8>) -> Vec<u8> {
        let at = self.random.random_range(0..bytes.len());
        match self.random.random_range(0..24) {
            0 => bytes.truncate(at),
            1 => self.random.fill(&mut bytes[at..]),
            2 => bytes.insert(at, self.random.random()),
            3 | 4 => bytes[at] = self.random.random_range(0..4),
            5 => bytes[at] ^= 1 << self.random.random_range(0..8),
            _ => {}
        }
        bytes
    }
}
