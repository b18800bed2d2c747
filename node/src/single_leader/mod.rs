//! Single-leader replication, with a switch for each safeguard.
//!
//! The leader appends entries to a log and sends them to its followers. Committed entries are
//! applied to the state machine. With all safeguards on, this is Raft (Ongaro and Ousterhout, "In
//! search of an understandable consensus algorithm", 2014). Other settings give, for example,
//! asynchronous replication with failover. All settings run the same code.
//!
//! A [`Core`] has a [`Role`], and a [`Context`] for the state that survives role changes.
//! Role-specific logic lives in [`Leader`], [`Follower`] and [`Candidate`]. `Core`'s own methods
//! dispatch inputs, change roles, and handle what is common to all roles, such as votes.
//! `adapter.rs` encodes the typed [`Action`]s for the server, while the tests use them directly.
//!
//! An *epoch* is Raft's term. An entry is *received* when it is in the in-memory log, *durable*
//! when it is on disk, *committed* when it may be applied, and *applied* when reads see it. For
//! example, when leader n1 sends entry 8 to n2, it is received there, and becomes durable after
//! n2's next sync. Once n1 has it on disk too, a majority of three holds it, so n1 commits and
//! applies it. The next message tells n2 to do the same.

mod action;
mod adapter;
mod backpressure;
mod barrier;
mod context;
mod disk_identity;
mod election;
mod fencing;
mod follower;
mod hard_state;
mod invariants;
mod leader;
mod log;
mod membership;
mod message;
mod point_in_time;
mod restore;
mod routing;
mod status;
#[cfg(test)]
mod tests;
mod validate;

pub(crate) use adapter::SingleLeader;
pub(crate) use point_in_time::Point;
pub(crate) use restore::restore;

use crate::replica::Input;
use crate::request::RoleName;
use crate::settings::{Bug, Settings};
use crate::types::{LeaderId, NodeId, Now};
use action::{Action, Computed};
use barrier::AfterSync;
use context::Context;
use election::{Candidate, ElectionTimer, LeaderLock, Promise, Ring};
use follower::Follower;
use leader::Leader;
use log::RecoveredState;
use message::Message;
use routing::Requests;

/// One node, as a deterministic state machine.
#[derive(Debug)]
struct Core {
    role: Role,
    cx: Context,
    timer: ElectionTimer,
    ring: Ring,
    lock: LeaderLock,
    requests: Requests,
}

#[derive(Debug)]
enum Role {
    /// A follower that doesn't know a leader.
    Idle,
    Follower(Follower),
    Candidate(Candidate),
    Leader(Box<Leader>),
}

impl Core {
    /// Starts a node from its disk. `initial_peers` are the other members, unless the log has a
    /// configuration. It is `None` for a node that is waiting to be added.
    fn new(
        me: NodeId,
        initial_peers: Option<Vec<NodeId>>,
        settings: Settings,
        recovered: RecoveredState,
        seed: u64,
        now: Now,
    ) -> Self {
        // We number forwarded requests from a random start, so that a response to an earlier
        // process matches none of them. Both `Bug`s in this function are seeded bugs, and normally
        // off.
        let first_forward = if settings.bugs.has(Bug::ReuseRequestNumber) { 0 } else { seed };
        let disk = recovered.disk.clone();
        // A node can help to bootstrap the cluster only if it has no data and isn't waiting to be
        // added.
        let may_bootstrap = recovered.is_empty() && initial_peers.is_some();

        let mut core = Core {
            role: Role::Idle,
            cx: Context::new(me, initial_peers, settings, recovered, seed, now),
            timer: ElectionTimer::default(),
            ring: Ring::default(),
            lock: LeaderLock::default(),
            requests: Requests::new(first_forward),
        };

        core.reset_timer();
        if core.cx.has_bug(Bug::ApplyTwice) {
            core.cx.apply_log_uncounted();
        }
        core.load_disk_identity(disk, may_bootstrap);
        // With `resume`, a node that was the leader before its restart leads again, without an
        // election.
        core.resume_leadership();
        core
    }

    fn step(&mut self, now: Now, input: Input) {
        self.advance_clock(now);

        match input {
            Input::Frame { from, payload } => match crate::codec::decode(&payload) {
                Some(message) => self.receive(from, message),
                None => self.cx.reject(from, "the frame holds no message of this version"),
            },
            Input::Request { id, request, deadline } => self.on_request(id, request, deadline),
            Input::Flushed(token) => {
                for action in self.cx.barrier.on_flushed(token) {
                    self.on_synced(action);
                }
            }
            Input::Saved { number, bytes } => {
                // We install a snapshot from the leader only once it is on disk. For our own
                // snapshots, this returns `None`.
                if let Some(received) = self.cx.on_saved(number, bytes) {
                    self.install_snapshot(received);
                }
            }
            Input::Computed { number } => self.on_computed(number),
            Input::Lock { number, response } => self.on_lock_response(number, response),
            // These two inputs concern client requests that we forwarded to the leader.
            Input::Unsent(forward) => self.on_forward_unsent(forward),
            Input::LinkLost(peer) => self.fail_forwards(Some(peer)),
            Input::Closed(peer) => self.on_connection_closed(peer),
            Input::Clock(wall) => self.cx.wall = wall,
            Input::Tick => self.tick(),
        }
    }

    /// Handles the result from a background job that encoded or decoded a snapshot.
    fn on_computed(&mut self, number: u64) {
        match self.cx.take_computed(number) {
            Some(Computed::Image(last, image)) => {
                if let Role::Leader(leader) = &mut self.role {
                    leader.on_encoded(&mut self.cx, last, &image);
                }
            }
            Some(Computed::Snapshot(last, snapshot)) => self.cx.on_decoded(last, snapshot),
            None => {}
        }
    }

    /// Ends a batch of inputs. A leader sends its messages before writing to its own log, so that
    /// all disks work in parallel (Raft thesis, section 10.2.1).
    fn finish(&mut self, now: Now) -> Vec<Action> {
        self.advance_clock(now);
        if let Role::Leader(leader) = &mut self.role {
            leader.finish_batch(&mut self.cx);
            self.hand_over_if_removed();
        }
        self.serve_session_reads();
        self.cx.finish_batch()
    }

    fn next_timer(&self) -> Now {
        let due = match &self.role {
            Role::Leader(leader) => leader.next_timer(&self.cx),
            _ => self.timer.deadline,
        };
        let others = [self.ring.next_timer(), self.lock_timer(), self.cx.delayed.next_timer()];
        others.into_iter().flatten().fold(due, Now::min)
    }

    fn advance_clock(&mut self, now: Now) {
        self.cx.now = self.cx.now.max(now);
        self.check_lock_expiry();
    }

    fn tick(&mut self) {
        self.requests.expire_forwards(self.cx.now);
        self.cx.apply_due();
        self.tick_ring();
        self.renew_lock();

        if let Role::Leader(leader) = &mut self.role {
            if let Err(why) = leader.tick(&mut self.cx) {
                self.become_idle(why.describe());
            }
        } else if self.cx.now >= self.timer.deadline {
            if self.cx.may_campaign() { self.on_election_timeout() } else { self.tick_non_voter() }
        }
    }

    /// Validates a message from another node, and dispatches it to its handler.
    fn receive(&mut self, from: NodeId, message: Message) {
        if !self.accepts(from, &message) {
            return;
        }

        match message {
            // Elections by votes, by a poll, or around the ring.
            Message::PreVote { epoch, last } => self.on_pre_vote(from, epoch, last),
            Message::PreVoteReply { asked, epoch, granted } => {
                self.on_pre_vote_reply(from, asked, epoch, granted);
            }
            Message::Vote { epoch, last } => self.on_vote(from, epoch, last),
            Message::VoteReply { epoch, granted } => self.on_vote_reply(from, epoch, granted),
            Message::PositionRequest { poll, last } => self.on_position_request(from, poll, last),
            Message::Position(position) => self.on_position(from, position),
            Message::RingToken(token) => self.on_ring_token(from, token),
            Message::RingAck { origin, poll } => self.ring.on_ack(origin, poll),
            Message::Nominate { epoch } => self.on_nominate(epoch),

            // Elections by Paxos.
            Message::Prepare { epoch, ballot, configuration } => {
                self.on_prepare(from, epoch, ballot, configuration);
            }
            Message::Promise { epoch, ballot, last, accepted } => {
                self.on_promise(from, epoch, ballot, Promise { last, accepted });
            }
            Message::Accept { epoch, ballot, leader } => {
                self.on_accept(from, epoch, ballot, leader)
            }
            Message::Accepted { epoch, ballot } => self.on_accepted(from, epoch, ballot),
            Message::Nack { epoch, ballot } => self.on_nack(epoch, ballot),
            Message::Chosen { leader_id } => self.on_chosen(leader_id),

            // Fencing and membership.
            Message::Refused { epoch, leader_id } => self.on_refused(epoch, leader_id),
            Message::TimeoutNow { leader_id } => self.on_timeout_now(from, leader_id),
            Message::Removed { index } => self.on_removed(index),
            Message::Bootstrap { incarnation, heard, asks } => {
                self.on_bootstrap(from, incarnation, &heard, asks);
            }
            Message::Admitted { leader_id, incarnation } => {
                self.on_admitted(from, leader_id, incarnation);
            }

            // Client requests.
            Message::Forward { id, request, timeout_ms } => {
                self.on_forward(from, id, request, timeout_ms);
            }
            Message::Forwarded { id, outcome } => self.on_forwarded(from, id, outcome),

            // Replication, to a follower.
            Message::Append { leader_id, .. }
            | Message::Snapshot(message::SnapshotChunk { leader_id, .. }) => {
                if self.recognize_leader(leader_id) {
                    self.on_leader_heard(leader_id);
                    self.pass_to_follower(from, leader_id, message);
                }
            }
            // With `topology=chain`. We accept these only if we already follow that leader. They
            // don't count as heartbeats, since relayed entries come from another follower.
            Message::ChainPosition { leader_id, .. } | Message::Relayed { leader_id, .. } => {
                self.pass_to_follower(from, leader_id, message);
            }

            // Followers' responses to their leader.
            Message::Alive { .. }
            | Message::Matched { .. }
            | Message::Received { .. }
            | Message::Applied { .. }
            | Message::Mismatch { .. }
            | Message::SnapshotAck { .. }
            | Message::WithIncarnation { .. } => {
                if let Role::Leader(leader) = &mut self.role {
                    leader.on_response(&mut self.cx, from, message);
                }
            }
        }
    }

    fn pass_to_follower(&mut self, from: NodeId, leader_id: LeaderId, message: Message) {
        if let Role::Follower(follower) = &mut self.role
            && follower.leader_id == leader_id
        {
            follower.on_message(&mut self.cx, from, message);
        }
    }

    /// Runs an action once everything that was written so far is on disk.
    fn after_sync(&mut self, action: AfterSync) {
        if let Some(action) = self.cx.hold(action) {
            self.on_synced(action);
        }
    }

    fn on_synced(&mut self, action: AfterSync) {
        match action {
            AfterSync::Send(to, message) => self.cx.send(to, message),
            AfterSync::Durable(id) => {
                if self.cx.mark_durable(id)
                    && let Role::Leader(leader) = &mut self.role
                {
                    leader.on_progress(&mut self.cx);
                }
            }
            AfterSync::OwnVote(epoch) => self.count_vote(self.cx.me, epoch),
            AfterSync::OwnPromise(epoch, ballot) => self.count_own_promise(epoch, ballot),
            AfterSync::OwnAcceptance(epoch, ballot) => self.on_accepted(self.cx.me, epoch, ballot),
            AfterSync::Lead(leader_id) => self.on_own_epoch_durable(leader_id),
            AfterSync::BecomeVoter => self.on_voter_status_durable(),
        }
    }

    fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// The leader that this node follows.
    fn followed(&self) -> Option<LeaderId> {
        match &self.role {
            Role::Follower(follower) => Some(follower.leader_id),
            _ => None,
        }
    }

    fn follows(&self, node: NodeId) -> bool {
        self.followed().is_some_and(|leader_id| leader_id.node == node)
    }

    /// The current leader: the one that this node follows, or this node itself.
    fn leader_id(&self) -> Option<LeaderId> {
        match &self.role {
            Role::Leader(leader) => Some(leader.id),
            _ => self.followed(),
        }
    }

    fn leader(&self) -> Option<NodeId> {
        self.leader_id().map(|leader_id| leader_id.node)
    }

    /// The epoch that clients see. Without fencing, it can be lower than the hard state's epoch.
    fn epoch(&self) -> u64 {
        self.leader_id().map_or(self.cx.hard.epoch(), |leader_id| leader_id.epoch)
    }

    fn role_name(&self) -> RoleName {
        match self.role {
            Role::Idle | Role::Follower(_) => RoleName::Follower,
            Role::Candidate(_) => RoleName::Candidate,
            Role::Leader(_) => RoleName::Leader,
        }
    }
}
