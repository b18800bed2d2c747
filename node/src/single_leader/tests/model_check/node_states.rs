//! Interns single-node states.
//!
//! A core can't be cloned or compared, but it is deterministic. So we store a state as the list of
//! inputs that leads to it, and rebuild it by feeding them to a new core. If two lists result in
//! the same fingerprint, they get the same state number.

use std::collections::hash_map::{DefaultHasher, Entry};
use std::collections::{HashMap, VecDeque};
use std::hash::{Hash, Hasher};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::settings::Settings;
use crate::single_leader::tests::*;
use crate::state::{Command, Configuration};

pub(super) type NodeStateId = u32;

/// An interned message on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Envelope {
    /// `sender * LINKS + receiver`, both counted from 0.
    pub(super) link: u16,
    message: u32,
}

/// An upper bound on the number of nodes in a model.
const LINKS: u16 = 16;

impl Envelope {
    /// The receiver, counted from zero.
    pub(super) fn to(self) -> usize {
        usize::from(self.link % LINKS)
    }

    pub(super) fn link_in_words(link: u16) -> String {
        format!("n{}->n{}", link / LINKS + 1, link % LINKS + 1)
    }
}

/// An input to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum NodeInput {
    Envelope(Envelope),
    /// The node's next timer fires. This is the only way that its clock advances.
    Timer,
    Write,
    Add(NodeId),
    Remove(NodeId),
    /// The oldest pending batch reaches the disk.
    Flushed,
    /// The node restarts, after this many of its pending records reached the disk.
    Crash(usize),
}

/// The part of a node's state that the properties use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Observation {
    pub(super) leads: Option<LeaderId>,
    pub(super) epoch: u64,
    pub(super) log: Vec<EntryId>,
    /// The commit index.
    pub(super) committed: usize,
    /// The number of pending records.
    pub(super) unflushed: usize,
    /// The node's configuration, and the leader that appended it.
    pub(super) members: (Arc<Configuration>, LeaderId),
}

/// A node's next state, and the messages that it sent.
#[derive(Clone, Debug)]
pub(super) struct Transition {
    pub(super) node_state: NodeStateId,
    pub(super) sent: Vec<Envelope>,
}

#[derive(Debug)]
struct NodeState {
    node: NodeId,
    inputs: Vec<NodeInput>,
    seen: Observation,
}

/// All node states and messages so far.
#[derive(Debug)]
pub(super) struct NodeStates {
    settings: Settings,
    founders: u16,
    /// Whether writes are durable immediately.
    prompt: bool,
    node_states: Vec<NodeState>,
    numbers: HashMap<(NodeId, u64), NodeStateId>,
    messages: Vec<(NodeId, NodeId, Message)>,
    numbers_of_messages: HashMap<(u16, Vec<u8>), u32>,
    after: HashMap<(NodeStateId, NodeInput), Transition>,
}

impl NodeStates {
    pub(super) fn new(settings: Settings, founders: u16, prompt: bool) -> Self {
        NodeStates {
            settings,
            founders,
            prompt,
            node_states: Vec::new(),
            numbers: HashMap::new(),
            messages: Vec::new(),
            numbers_of_messages: HashMap::new(),
            after: HashMap::new(),
        }
    }

    /// The initial state for a member, or for an empty node that is waiting to be added.
    pub(super) fn newborn(&mut self, node: NodeId) -> NodeStateId {
        let machine = Machine::new(node, self.founders, &self.settings, self.prompt);
        self.number(node, Vec::new(), &machine)
    }

    pub(super) fn seen(&self, node_state: NodeStateId) -> &Observation {
        &self.node_states[node_state as usize].seen
    }

    pub(super) fn message(&self, mail: Envelope) -> &(NodeId, NodeId, Message) {
        &self.messages[mail.message as usize]
    }

    /// The number of node states.
    pub(super) fn count(&self) -> usize {
        self.node_states.len()
    }

    pub(super) fn feed(&mut self, node_state: NodeStateId, next: NodeInput) -> Transition {
        if let Some(after) = self.after.get(&(node_state, next)) {
            return after.clone();
        }
        let NodeState { node, inputs: before, .. } = &self.node_states[node_state as usize];
        let (node, mut inputs) = (*node, before.clone());
        let mut machine = Machine::new(node, self.founders, &self.settings, self.prompt);
        for input in &inputs {
            machine.feed(*input, &self.messages);
        }
        machine.sent.clear();
        machine.feed(next, &self.messages);
        inputs.push(next);
        let sent = std::mem::take(&mut machine.sent);
        let sent = sent.into_iter().map(|(to, message)| self.mail(node, to, message)).collect();
        let after = Transition { node_state: self.number(node, inputs, &machine), sent };
        self.after.insert((node_state, next), after.clone());
        after
    }

    fn number(&mut self, node: NodeId, inputs: Vec<NodeInput>, machine: &Machine) -> NodeStateId {
        let next = NodeStateId::try_from(self.node_states.len()).expect("fewer states than that");
        match self.numbers.entry((node, machine.fingerprint())) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => {
                self.node_states.push(NodeState { node, inputs, seen: machine.seen() });
                *new.insert(next)
            }
        }
    }

    fn mail(&mut self, from: NodeId, to: NodeId, message: Message) -> Envelope {
        let link = (from.0 - 1) * LINKS + to.0 - 1;
        let bytes = postcard::to_allocvec(&message).expect("a message encodes");
        let next = u32::try_from(self.messages.len()).expect("fewer messages than that");
        let message = match self.numbers_of_messages.entry((link, bytes)) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => {
                self.messages.push((from, to, message));
                *new.insert(next)
            }
        };
        Envelope { link, message }
    }
}

/// A core with its disk and clock.
struct Machine {
    settings: Settings,
    prompt: bool,
    /// The other initial members; `None` if this node is waiting to be added.
    founding: Option<Vec<NodeId>>,
    core: Core,
    now: Now,
    disk: Vec<WalRecord>,
    /// Batches on their way to disk.
    pending: VecDeque<(Token, Vec<WalRecord>)>,
    sent: Vec<(NodeId, Message)>,
    requests: u64,
    starts: u64,
}

impl Machine {
    fn new(me: NodeId, founders: u16, settings: &Settings, prompt: bool) -> Self {
        let founds = me.0 <= founders;
        let disk: Vec<WalRecord> =
            founds.then(|| WalRecord::Disk(DiskIdentity::bootstrapped())).into_iter().collect();
        let peers = (1..=founders).map(NodeId).filter(|peer| *peer != me);
        let founding = founds.then(|| peers.collect());
        Machine {
            core: start(me, founding.clone(), settings, &disk, 1),
            founding,
            settings: settings.clone(),
            prompt,
            now: Now::ZERO,
            disk,
            pending: VecDeque::new(),
            sent: Vec::new(),
            requests: 0,
            starts: 1,
        }
    }

    fn feed(&mut self, input: NodeInput, messages: &[(NodeId, NodeId, Message)]) {
        match input {
            NodeInput::Envelope(mail) => {
                let (from, _, message) = &messages[mail.message as usize];
                self.step(frame(*from, message.clone()));
            }
            NodeInput::Timer => {
                self.now = self.now.max(self.core.next_timer());
                self.step(Input::Tick);
            }
            NodeInput::Write => {
                self.requests += 1;
                let value = self.requests.to_string().into();
                let request = Request::Write(Command::Put { key: "k".into(), value }.into());
                self.request(request);
            }
            NodeInput::Add(node) => {
                self.requests += 1;
                let address = SocketAddr::from(([127, 0, 0, 1], node.0));
                self.request(Request::Configure(ConfigurationChange::Add { node, address }));
            }
            NodeInput::Remove(node) => {
                self.requests += 1;
                self.request(Request::Configure(ConfigurationChange::Remove { node }));
            }
            NodeInput::Flushed => self.flush(),
            NodeInput::Crash(kept) => {
                let records = self.pending.drain(..).flat_map(|(_, records)| records);
                self.disk.extend(records.take(kept));
                let (me, founding) = (self.core.me, self.founding.clone());
                self.starts += 1;
                self.core = start(me, founding, &self.settings, &self.disk, self.starts);
                self.now = Now::ZERO;
            }
        }
        while self.prompt && !self.pending.is_empty() {
            self.flush();
        }
    }

    fn request(&mut self, request: Request) {
        let deadline = self.now + PATIENCE;
        self.step(Input::Request { id: self.requests, request, deadline });
    }

    fn flush(&mut self) {
        if let Some((token, records)) = self.pending.pop_front() {
            self.disk.extend(records);
            self.step(Input::Flushed(token));
        }
    }

    fn step(&mut self, input: Input) {
        self.core.step(self.now, input);
        for effect in self.core.finish(self.now) {
            match effect {
                Action::Send { to, message } => self.sent.push((to, message)),
                Action::Persist { records, token } => self.pending.push_back((token, records)),
                // These do not affect other nodes.
                Action::Archive { .. }
                | Action::Compute { number: None, .. }
                | Action::Reply { .. }
                | Action::Members(_)
                | Action::Report(_) => {}
                Action::Save { .. } | Action::Purge { .. } | Action::Compute { .. } => {
                    unreachable!("so few writes make no snapshot")
                }
                Action::Lock { .. } => unreachable!("leaders are elected by votes"),
            }
        }
    }

    /// Hashes everything that determines the node's future behavior. The pattern is exhaustive, so
    /// that we can't forget a new field.
    fn fingerprint(&self) -> u64 {
        let Core { role, cx, timer, ring, lock, requests } = &self.core;
        #[rustfmt::skip]
        let Context {
            boot_id, now, started_at, wall, rng, statement_rng, hard, hard_token, membership, disk,
            log, durable, committed, delayed, state, snapshots, chain, freshness, early_answers,
            barrier,
            // These are constant, follow from the configuration, or are empty between batches.
            me: _, settings: _, invariants: _, limits: _, actions: _, jobs: _, listed: _,
            // These don't affect behavior.
            counters: _,
        } = cx;
        let time = (rng, statement_rng, now, wall, started_at, boot_id, timer, freshness);
        let log = (hard, hard_token, log, durable, committed, barrier);
        let data = (state, snapshots, delayed, early_answers);
        let others = (role, chain, membership, disk, ring, lock, requests);
        let here = (self.now, &self.disk, &self.pending, self.requests, self.starts);
        let mut hasher = DefaultHasher::new();
        format!("{time:?}{log:?}{data:?}{others:?}{here:?}").hash(&mut hasher);
        hasher.finish()
    }

    fn seen(&self) -> Observation {
        let core = &self.core;
        Observation {
            leads: match &core.role {
                Role::Leader(leader) => Some(leader.id),
                _ => None,
            },
            epoch: core.epoch(),
            log: core.log.after(0).map(|entry| entry.id).collect(),
            committed: usize::try_from(core.committed).expect("a short log"),
            unflushed: self.pending.iter().map(|(_, records)| records.len()).sum(),
            members: (Arc::clone(core.membership.configuration()), core.membership.id().leader_id),
        }
    }
}

/// A timeout long enough that no client in a model hits it.
const PATIENCE: Duration = Duration::from_secs(3600);

/// Starts a node from this disk, for the `starts`th time.
fn start(
    me: NodeId,
    founding: Option<Vec<NodeId>>,
    settings: &Settings,
    disk: &[WalRecord],
    starts: u64,
) -> Core {
    let recovered = RecoveredState::replay(Saved::default(), false, disk.iter().cloned());
    let recovered = recovered.expect("a disk replays");
    // Each process has its own seed.
    let seed = starts << 16 | u64::from(me.0);
    Core::new(me, founding, settings.clone(), recovered, seed, Now::ZERO)
}
