//! Hand-written schedules for known replication pitfalls, including some that the random simulation
//! rarely reaches.
//!
//! The test controls every message and flush. For example, `put(N1, 1)` followed by `settle(&[N1,
//! N2])` replicates a write to n2, while the messages to n3 stay in flight. Schedules that don't
//! need access to a core's internals are text files; see [`script`].

mod acknowledge;
mod carried;
mod configuration;
mod demote;
mod elections;
mod invariants;
mod lease;
mod limits;
mod lost_tail;
mod membership;
mod paxos;
mod reads;
mod relay;
mod script;
mod seeded_bugs;
mod snapshots;
mod suspicion;
mod topology;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use crate::codec;
use crate::single_leader::tests::*;
use crate::state::{Answer, Command, Configuration, Query, Transaction, VALUE_BYTES_MAX};

/// A cluster of cores in which the test decides when each message is delivered and each write is
/// flushed.
struct TestCluster {
    cores: BTreeMap<NodeId, Core>,
    wires: VecDeque<(NodeId, NodeId, Message)>,
    unflushed: VecDeque<(NodeId, Token)>,
    /// Snapshots that are being saved.
    unsaved: VecDeque<(NodeId, u64)>,
    /// The number of snapshots encoded or decoded off the event loop.
    beside: usize,
    /// Requests sent to the lock service.
    locks: Vec<(NodeId, u64, LockRequest)>,
    replies: BTreeMap<RequestId, Outcome>,
    now: Now,
}

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);

impl TestCluster {
    fn new(nodes: u16, overrides: &[&str]) -> Self {
        let overrides: Vec<String> = overrides.iter().map(ToString::to_string).collect();
        let settings = Settings::resolve("raft", &overrides).expect("the settings make sense");
        TestCluster::with(nodes, &settings)
    }

    fn with(nodes: u16, settings: &Settings) -> Self {
        let all = || (1..=nodes).map(NodeId);
        let core = |me: NodeId| {
            let peers = all().filter(|peer| *peer != me).collect();
            let recovered = RecoveredState::bootstrapped();
            Core::new(me, Some(peers), settings.clone(), recovered, me.0.into(), Duration::ZERO)
        };
        TestCluster {
            cores: all().map(|me| (me, core(me))).collect(),
            wires: VecDeque::new(),
            unflushed: VecDeque::new(),
            unsaved: VecDeque::new(),
            beside: 0,
            locks: Vec::new(),
            replies: BTreeMap::new(),
            now: Duration::ZERO,
        }
    }

    fn step(&mut self, node: NodeId, input: Input) {
        let core = self.cores.get_mut(&node).expect("it exists");
        core.step(self.now, input);
        let mut done = Vec::new();
        for effect in core.finish(self.now) {
            match effect {
                Action::Send { to, message } => self.wires.push_back((node, to, message)),
                Action::Persist { token, .. } => self.unflushed.push_back((node, token)),
                Action::Reply { id, outcome } => drop(self.replies.insert(id, outcome)),
                Action::Save { number, .. } => self.unsaved.push_back((node, number)),
                Action::Lock { number, request: ask } => self.locks.push((node, number, ask)),
                Action::Compute { number, job } => {
                    job.run();
                    done.extend(number.map(|number| Input::Computed { number }));
                }
                Action::Archive { .. }
                | Action::Purge { .. }
                | Action::Members(_)
                | Action::Report(_) => {}
            }
        }
        for input in done {
            self.beside += 1;
            self.step(node, input);
        }
    }

    fn flush(&mut self, node: NodeId) {
        let (due, rest) = self.unflushed.drain(..).partition(|(owner, _)| *owner == node);
        self.unflushed = rest;
        let due: VecDeque<(NodeId, Token)> = due;
        for (_, token) in due {
            self.step(node, Input::Flushed(token));
        }
    }

    /// Delivers messages between the given nodes and flushes their disks until they are idle. Other
    /// messages stay in flight.
    fn settle(&mut self, among: &[NodeId]) {
        loop {
            for node in among {
                self.flush(*node);
            }
            let at = self.wires.iter().position(|(a, b, _)| among.contains(a) && among.contains(b));
            let Some(at) = at else { return };
            let (from, to, message) = self.wires.remove(at).expect("it was found");
            self.step(to, frame(from, message));
        }
    }

    /// Removes the oldest in-flight message from one node to another.
    fn take(&mut self, from: NodeId, to: NodeId) -> (NodeId, NodeId, Message) {
        let at = self.wires.iter().position(|(a, b, _)| (*a, *b) == (from, to));
        at.and_then(|at| self.wires.remove(at)).expect("it was sent")
    }

    fn lose(&mut self, lost: impl Fn(NodeId, NodeId) -> bool) {
        self.wires.retain(|(from, to, _)| !lost(*from, *to));
    }

    /// Expires a node's election timer and settles the given nodes.
    fn elect(&mut self, node: NodeId, among: &[NodeId]) {
        let timeout = self.cores[&node].settings.election_timeout_max();
        self.now = (self.now + timeout).max(self.cores[&node].next_timer());
        self.cores.get_mut(&node).expect("it exists").timer.deadline = self.now;
        self.step(node, Input::Tick);
        self.settle(among);
    }

    /// Elects a node with one other vote and stops as soon as it leads, with its first messages
    /// still in flight.
    fn win(&mut self, node: NodeId, voter: NodeId) {
        self.now += self.cores[&node].settings.election_timeout_max();
        self.cores.get_mut(&node).expect("it exists").timer.deadline = self.now;
        self.step(node, Input::Tick);
        let both = [node, voter];
        for _ in 0..20 {
            self.flush(node);
            self.flush(voter);
            if self.role(node) == RoleName::Leader {
                return;
            }
            let at = self.wires.iter().position(|(a, b, _)| both.contains(a) && both.contains(b));
            let (from, to, message) =
                at.and_then(|at| self.wires.remove(at)).expect("an election goes on");
            self.step(to, frame(from, message));
        }
        panic!("{node} does not win");
    }

    fn put(&mut self, node: NodeId, id: RequestId) {
        let command = Command::Put { key: "k".into(), value: id.to_string().into() };
        let (request, deadline) = (Request::Write(command.into()), self.now + TIMEOUT_MAX);
        self.step(node, Input::Request { id, request, deadline });
    }

    fn read(&mut self, node: NodeId, id: RequestId) {
        self.request(node, id, Request::Read(Query::Get { key: "k".into() }));
    }

    fn request(&mut self, node: NodeId, id: RequestId, request: Request) {
        let deadline = self.now + Duration::from_secs(1);
        self.step(node, Input::Request { id, request, deadline });
    }

    fn role(&self, node: NodeId) -> RoleName {
        self.cores[&node].role_name()
    }

    fn value(&self, id: RequestId) -> Option<String> {
        match self.replies.get(&id)? {
            Outcome::Done { answer: Answer::Value(value), .. } => value.as_deref().map(Into::into),
            _ => None,
        }
    }

    fn is_done(&self, id: RequestId) -> bool {
        matches!(self.replies.get(&id), Some(Outcome::Done { .. }))
    }
}

/// Figure 8 in the Raft paper. n1 leads epoch 1 and replicates an entry to n2 only. n5 leads epoch
/// 2 and appends an entry that it never replicates. n1 leads again and copies its old entry to n3,
/// so a majority holds it. n5 can still win, because its last entry has a higher epoch.
fn figure_8(settings: &Settings) -> TestCluster {
    let (n4, n5) = (NodeId(4), NodeId(5));
    let all = [N1, N2, N3, n4, n5];
    let mut cluster = TestCluster::with(5, settings);
    cluster.elect(N1, &all);
    cluster.put(N1, 1);
    cluster.settle(&[N1, N2]);
    cluster.wires.clear();
    assert!(!cluster.is_done(1));

    cluster.elect(n5, &[N3, n4, n5]);
    assert_eq!(cluster.role(n5), RoleName::Leader);
    cluster.put(n5, 2);
    cluster.flush(n5);
    cluster.wires.clear();

    cluster.elect(N1, &[N1, N2, N3]);
    if cluster.role(N1) != RoleName::Leader {
        // The first attempt only discovered the current epoch.
        cluster.elect(N1, &[N1, N2, N3]);
    }
    assert_eq!(cluster.role(N1), RoleName::Leader);
    cluster
}

#[test]
fn without_commit_own_epoch_a_committed_entry_is_erased() {
    let settings = Settings::resolve("raft", &["commit-own-epoch=off".to_string()]);
    what_was_counted_is_erased(&settings.expect("the settings make sense"));
}

fn what_was_counted_is_erased(settings: &Settings) {
    let (n4, n5) = (NodeId(4), NodeId(5));
    let mut cluster = figure_8(settings);
    let counted = cluster.cores[&N1].log.last();
    let epoch = cluster.cores[&N1].epoch();
    assert!(counted.leader_id.epoch < epoch, "without an entry of its own");
    assert_eq!(cluster.cores[&N1].committed, counted.index, "the old entry was counted");
    cluster.wires.clear();
    for _ in 0..5 {
        if cluster.role(n5) != RoleName::Leader || cluster.cores[&n5].epoch() < epoch {
            cluster.elect(n5, &[N2, N3, n4, n5]);
        }
    }
    assert!(cluster.role(n5) == RoleName::Leader && cluster.cores[&n5].epoch() > epoch);
    assert!(!cluster.cores[&N2].log.contains(counted), "a committed entry is gone");
}

#[test]
fn an_entry_of_an_earlier_epoch_commits_only_with_one_of_the_current_epoch() {
    let mut cluster = TestCluster::new(3, &[]);
    cluster.elect(N1, &[N1, N2, N3]);
    cluster.put(N1, 1);
    cluster.lose(|_, to| to == N3);
    let (from, to, message) = cluster.wires.pop_front().expect("n2 is sent the entry");
    cluster.step(to, frame(from, message));
    cluster.flush(N2);
    cluster.wires.clear();
    cluster.win(N2, N3);
    cluster.wires.clear();
    let (leader_id, before) = (cluster.cores[&N2].hard.leader_id(), cluster.cores[&N2].committed);
    let own = cluster.cores[&N2].log.last();
    let old = cluster.cores[&N2].log.id_at(own.index - 1).expect("the entry of n1");
    assert!(old.leader_id < leader_id && own.leader_id == leader_id && before < old.index);
    for (upto, committed) in [(old, before), (own, own.index)] {
        let message = Message::Matched { leader_id, round: 1, boot_id: 0, upto };
        cluster.step(N2, frame(N3, message));
        cluster.flush(N2);
        assert_eq!(cluster.cores[&N2].committed, committed);
    }
}

#[test]
fn a_vote_is_granted_only_after_it_is_durable() {
    let mut cluster = TestCluster::new(3, &[]);
    let vote = Message::Vote { epoch: 7, last: EntryId::ORIGIN };
    cluster.step(N2, frame(N1, vote));
    assert!(cluster.wires.is_empty(), "the vote waits for the disk");
    cluster.flush(N2);
    let granted = Message::VoteReply { epoch: 7, granted: true };
    assert_eq!(cluster.wires.pop_front(), Some((N2, N1, granted)));
}

#[test]
fn a_delayed_append_does_not_truncate_later_entries() {
    let mut cluster = TestCluster::new(3, &[]);
    cluster.elect(N1, &[N1, N2, N3]);
    cluster.put(N1, 1);
    let late = cluster.wires.iter().find(|(_, to, _)| *to == N2).cloned().expect("an append");
    cluster.settle(&[N1, N2, N3]);
    cluster.put(N1, 2);
    cluster.settle(&[N1, N2, N3]);
    let last = cluster.cores[&N2].log.last();
    let (from, to, message) = late;
    cluster.step(to, frame(from, message));
    assert_eq!(cluster.cores[&N2].log.last(), last);
    assert_eq!(cluster.cores[&N2].counters.truncated, 0);
}

#[test]
fn an_acknowledgement_for_an_earlier_leadership_is_ignored() {
    let mut cluster = TestCluster::new(3, &[]);
    cluster.elect(N1, &[N1, N2, N3]);
    cluster.put(N1, 1);
    cluster.settle(&[N1, N2]);
    cluster.wires.clear();
    let leader_id = cluster.cores[&N1].hard.leader_id();
    let upto = cluster.cores[&N1].log.last();
    cluster.elect(N2, &[N1, N2, N3]);
    cluster.elect(N1, &[N1, N2, N3]);
    assert_eq!(cluster.role(N1), RoleName::Leader);
    cluster.wires.clear();
    cluster.put(N1, 2);
    let before = cluster.cores[&N1].view()["followers"].clone();
    let later = EntryId { index: upto.index + 50, ..upto };
    for upto in [upto, later] {
        let message = Message::Matched { leader_id, round: u64::MAX, boot_id: 0, upto };
        cluster.step(N1, frame(N3, message));
    }
    assert_eq!(cluster.cores[&N1].view()["followers"].clone(), before);
}

#[test]
fn a_failed_forward_is_definite_only_if_it_was_never_sent() {
    let mut cluster = TestCluster::new(3, &[]);
    cluster.elect(N1, &[N1, N2, N3]);
    cluster.settle(&[N1, N2, N3]);
    for (id, lost) in [(1, false), (2, true)] {
        cluster.put(N2, id);
        let Some((_, _, Message::Forward { id: forward, .. })) = cluster.wires.pop_back() else {
            panic!("n2 passes it on");
        };
        let input = if lost { Input::LinkLost(N1) } else { Input::Unsent(forward) };
        cluster.step(N2, input);
        let Some(Outcome::Failed(failure)) = cluster.replies.get(&id) else { panic!("it ended") };
        assert_eq!(failure.definite, !lost);
    }
}
