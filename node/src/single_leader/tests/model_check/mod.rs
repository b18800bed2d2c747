//! Model checking with `stateright`: tries every order of events in clusters of up to three nodes.
//!
//! We feed the real cores every interleaving of messages, timers, flushes, crashes and membership
//! changes, up to a budget for each. For example, with a budget of two election timeouts and one
//! crash, we try each pair of timeouts, with the crash on any node at any step. The properties come
//! from figure 3 in the Raft paper, and are written independently of the simulation's safety
//! checker.
//!
//! A link is FIFO, except for budgeted reorderings and losses, and can delay a message
//! indefinitely. A node's clock advances only to its next timer, so timers on different nodes fire
//! in any order.

mod checks;
mod node_states;

use std::sync::{Mutex, MutexGuard};

use stateright::{Model, Property};

use crate::settings::Settings;
use crate::single_leader::tests::*;
use crate::state::Configuration;
use node_states::{Envelope, NodeInput, NodeStateId, NodeStates, Observation};

/// How many times each kind of event may happen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Budget {
    /// Election timeouts.
    suspicions: u8,
    /// Leader timer ticks.
    heartbeats: u8,
    /// Client writes. Like membership changes, they go to any node that believes it is the leader.
    writes: u8,
    /// Added members, with one spare node for each. A removed node can be added again.
    adds: u8,
    removals: u8,
    crashes: u8,
    /// Links that break and lose their messages.
    losses: u8,
    /// Messages that overtake all earlier ones on their link.
    overtakes: u8,
}

struct Cluster {
    founders: u16,
    budget: Budget,
    node_states: Mutex<NodeStates>,
}

/// The cluster's state, with the history that the properties need.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    nodes: Vec<NodeStateId>,
    /// The messages in transit, by link and in sending order.
    network: Vec<Envelope>,
    left: Budget,
    /// All leaders so far, sorted.
    led: Vec<LeaderId>,
    /// The committed entries, each with the epoch in which it was first committed.
    committed: Vec<(EntryId, u64)>,
    broken: Option<Promise>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// Delivers a link's first message, or a later one that overtakes it.
    Deliver(Envelope),
    Lose(u16),
    Feed(usize, NodeInput),
}

/// The safety properties from figure 3 in the Raft paper.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Promise {
    /// An epoch has at most one leader.
    ElectionSafety,
    /// Logs that share an entry also share all earlier entries.
    LogMatching,
    /// Every later leader has all committed entries.
    LeaderCompleteness,
    /// At most one entry is committed at an index.
    StateMachineSafety,
}

impl Cluster {
    /// With `prompt`, writes are durable immediately; otherwise each flush is a separate event.
    fn new(founders: u16, settings: Settings, prompt: bool, budget: Budget) -> Self {
        Cluster {
            founders,
            budget,
            node_states: Mutex::new(NodeStates::new(settings, founders, prompt)),
        }
    }

    /// The initial members and the spare nodes.
    fn nodes(&self) -> impl Iterator<Item = NodeId> + use<> {
        (1..=self.founders + u16::from(self.budget.adds)).map(NodeId)
    }

    /// Whether some leader was elected under a changed configuration that satisfies `these`.
    fn is_led_among(&self, state: &State, these: fn(&Cluster, &Configuration) -> bool) -> bool {
        let node_states = self.node_states();
        state.nodes.iter().map(|node_state| node_states.seen(*node_state)).any(|seen| {
            let (members, appended) = &seen.members;
            seen.leads.is_some_and(|led| led.epoch > appended.epoch) && these(self, members)
        })
    }

    fn node_states(&self) -> MutexGuard<'_, NodeStates> {
        self.node_states.lock().expect("no step panics")
    }

    fn words(&self, action: Action) -> String {
        match action {
            Action::Deliver(mail) => {
                let node_states = self.node_states();
                let (from, to, message) = node_states.message(mail);
                format!("{from}->{to} {message:?}")
            }
            Action::Lose(link) => format!("link {} loses all", Envelope::link_in_words(link)),
            Action::Feed(node, input) => format!("n{} {input:?}", node + 1),
        }
    }
}

impl State {
    /// Records a node's new state, and checks the properties.
    fn look(&mut self, node: usize, node_states: &NodeStates) {
        let seen = node_states.seen(self.nodes[node]);
        if let Some(leader_id) = seen.leads
            && let Err(at) = self.led.binary_search(&leader_id)
        {
            self.led.insert(at, leader_id);
        }
        let mut apart = false;
        for (at, id) in seen.log[..seen.committed].iter().enumerate() {
            match self.committed.get(at) {
                Some((known, _)) => apart |= known != id,
                None => self.committed.push((*id, seen.epoch)),
            }
        }
        let others = || self.nodes.iter().map(|node_state| node_states.seen(*node_state));
        let broken = [
            (Promise::ElectionSafety, self.led.windows(2).any(|led| led[0].epoch == led[1].epoch)),
            (Promise::StateMachineSafety, apart),
            (Promise::LeaderCompleteness, others().any(|leader| self.lacks_committed(leader))),
            (Promise::LogMatching, others().any(|other| !match_each_other(&seen.log, &other.log))),
        ];
        let broken = broken.into_iter().find(|(_, broken)| *broken);
        self.broken = self.broken.or(broken.map(|(promise, _)| promise));
    }

    /// Whether a leader lacks an entry that was committed in an earlier epoch.
    fn lacks_committed(&self, seen: &Observation) -> bool {
        let Some(leader_id) = seen.leads else { return false };
        let mut earlier = self.committed.iter().enumerate();
        earlier.any(|(at, (id, epoch))| *epoch < leader_id.epoch && seen.log.get(at) != Some(id))
    }
}

fn match_each_other(one: &[EntryId], other: &[EntryId]) -> bool {
    let shared = one.iter().zip(other).rposition(|(one, other)| one == other);
    shared.is_none_or(|last| one[..last] == other[..last])
}

impl Model for Cluster {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let mut node_states = self.node_states();
        vec![State {
            nodes: self.nodes().map(|node| node_states.newborn(node)).collect(),
            network: Vec::new(),
            left: self.budget,
            led: Vec::new(),
            committed: Vec::new(),
            broken: None,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let mut link = None;
        for mail in &state.network {
            let first = link.replace(mail.link) != Some(mail.link);
            if first || state.left.overtakes > 0 {
                actions.push(Action::Deliver(*mail));
            }
            if first && state.left.losses > 0 {
                actions.push(Action::Lose(mail.link));
            }
        }
        let node_states = self.node_states();
        for (node, node_state) in state.nodes.iter().enumerate() {
            let seen = node_states.seen(*node_state);
            let leads = seen.leads.is_some();
            let timers = if leads { state.left.heartbeats } else { state.left.suspicions };
            if timers > 0 {
                actions.push(Action::Feed(node, NodeInput::Timer));
            }
            if leads && state.left.writes > 0 {
                actions.push(Action::Feed(node, NodeInput::Write));
            }
            let is_member = |other: &NodeId| seen.members.0.member(*other).is_some();
            if leads && state.left.adds > 0 {
                let others = self.nodes().filter(|other| !is_member(other));
                actions.extend(others.map(|other| Action::Feed(node, NodeInput::Add(other))));
            }
            if leads && state.left.removals > 0 {
                let members = self.nodes().filter(is_member);
                actions.extend(members.map(|member| Action::Feed(node, NodeInput::Remove(member))));
            }
            if seen.unflushed > 0 {
                actions.push(Action::Feed(node, NodeInput::Flushed));
            }
            if state.left.crashes > 0 {
                // Keeping all records would be the same as crashing after the flush.
                let kept = 0..seen.unflushed.max(1);
                actions.extend(kept.map(|kept| Action::Feed(node, NodeInput::Crash(kept))));
            }
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut next = last.clone();
        let mut node_states = self.node_states();
        let left = &mut next.left;
        let (node, input) = match action {
            Action::Lose(link) => {
                left.losses -= 1;
                next.network.retain(|mail| mail.link != link);
                return Some(next);
            }
            Action::Deliver(mail) => {
                let link = last.network.partition_point(|before| before.link < mail.link);
                let at = last.network.iter().position(|one| *one == mail);
                let at = at.expect("it is on its way");
                if at > link {
                    left.overtakes -= 1;
                }
                next.network.remove(at);
                (mail.to(), NodeInput::Envelope(mail))
            }
            Action::Feed(node, input) => (node, input),
        };
        match input {
            NodeInput::Timer if node_states.seen(last.nodes[node]).leads.is_some() => {
                left.heartbeats -= 1
            }
            NodeInput::Timer => left.suspicions -= 1,
            NodeInput::Write => left.writes -= 1,
            NodeInput::Add(_) => left.adds -= 1,
            NodeInput::Remove(_) => left.removals -= 1,
            NodeInput::Crash(_) => {
                left.crashes -= 1;
                // The node's sockets are closed, so messages to it are lost.
                next.network.retain(|mail| mail.to() != node);
            }
            NodeInput::Flushed | NodeInput::Envelope(_) => {}
        }
        let after = node_states.feed(last.nodes[node], input);
        for mail in after.sent {
            let behind = next.network.partition_point(|before| before.link <= mail.link);
            next.network.insert(behind, mail);
        }
        if after.node_state != last.nodes[node] {
            next.nodes[node] = after.node_state;
            next.look(node, &node_states);
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always("election safety", |_, state: &State| {
                state.broken != Some(Promise::ElectionSafety)
            }),
            Property::always("log matching", |_, state: &State| {
                state.broken != Some(Promise::LogMatching)
            }),
            Property::always("leader completeness", |_, state: &State| {
                state.broken != Some(Promise::LeaderCompleteness)
            }),
            Property::always("state machine safety", |_, state: &State| {
                state.broken != Some(Promise::StateMachineSafety)
            }),
            // These show that the check was not vacuous.
            Property::sometimes(COMMITS, |_, state: &State| state.committed.len() > 1),
            Property::sometimes(SUCCEEDS, |_, state: &State| {
                let committed = state.committed.last().map(|(_, epoch)| *epoch);
                committed.is_some_and(|epoch| state.led.last().is_some_and(|led| led.epoch > epoch))
            }),
        ];
        if self.budget.adds > 0 {
            properties.push(Property::sometimes(ADDED, |cluster: &Cluster, state| {
                cluster.is_led_among(state, |cluster, members| {
                    members.voters().any(|voter| voter.0 > cluster.founders)
                })
            }));
        }
        if self.budget.removals > 0 {
            properties.push(Property::sometimes(REMOVED, |cluster: &Cluster, state| {
                cluster.is_led_among(state, |cluster, members| {
                    (1..=cluster.founders).any(|founder| members.member(NodeId(founder)).is_none())
                })
            }));
        }
        properties
    }
}

const COMMITS: &str = "two entries are committed";
const SUCCEEDS: &str = "a new leader is elected after a commit";
const ADDED: &str = "a leader is elected after a voter was added";
const REMOVED: &str = "a leader is elected after a voter was removed";
