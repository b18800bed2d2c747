//! Each node's state over time, reconstructed from the events.
//!
//! `Process` events say whether a node is running, `Role` events give its role, and the fault
//! records say when its links were cut. For example, a leader that is partitioned at 3 s and steps
//! down at 4 s goes from `Leader` to `CutOffLeader` to `CutOff`. Roles are sampled, so they may lag
//! by one polling interval.
//!
//! In a sharded store, a node counts as a leader if it leads any group, and each group also has its
//! own history.

use std::collections::BTreeMap;

use splitbrain_history::operation::NodeId;
use splitbrain_history::{Micros, Operation};
use splitbrain_record::{
    Event, EventRecord, FaultRecord, GroupId, OnLinks, ProcessChange, Role, Window,
};

use super::groups::{Groups, role_in};
use crate::measure::members::highest_member;

/// A node's state at a point in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeState {
    /// There is no event for the node yet.
    Unknown,
    /// The process has exited.
    Down,
    /// The process is stopped by SIGSTOP.
    Paused,
    /// The process is running, but not responding to status requests.
    Silent,
    /// The node responds, but reports no role.
    Up,
    /// The node reports that it is a follower.
    Follower,
    /// The node reports that it is a candidate.
    Candidate,
    /// The node reports that it is the leader.
    Leader,
    /// The node has cut links, and is not a leader.
    CutOff,
    /// The node has cut links, but still reports that it is the leader.
    CutOffLeader,
}

impl NodeState {
    /// Whether the node is running and reports that it is the leader.
    pub fn leads(self) -> bool {
        matches!(self, NodeState::Leader | NodeState::CutOffLeader)
    }
}

/// The states of all nodes over time.
#[derive(Clone, Debug)]
pub struct ClusterHistory {
    /// Each node's state changes, ordered by time.
    changes: BTreeMap<NodeId, Vec<(Micros, NodeState)>>,
    split_brains: Vec<Window>,
    /// The groups, if the store is sharded.
    pub groups: Groups,
    by_group: BTreeMap<GroupId, ClusterHistory>,
}

/// An empty history, for a group that we know nothing about.
static UNKNOWN: ClusterHistory = ClusterHistory {
    changes: BTreeMap::new(),
    split_brains: Vec::new(),
    groups: Groups::NONE,
    by_group: BTreeMap::new(),
};

impl ClusterHistory {
    /// Reconstructs the states of `nodes` nodes from a run's events and faults.
    pub fn reconstruct(
        nodes: u16,
        events: &[EventRecord],
        faults: &[FaultRecord],
    ) -> ClusterHistory {
        let groups = Groups::from_events(events);
        let mut by_group = BTreeMap::new();
        for (group, members) in groups.all() {
            by_group.insert(group, ClusterHistory::for_group(group, members, events, faults));
        }

        let whole = ClusterHistory::for_group(
            GroupId::DEFAULT,
            NodeId::first(highest_member(nodes, events)),
            events,
            faults,
        );
        ClusterHistory { by_group, groups, ..whole }
    }

    /// Reconstructs the states of `members`, with their roles in `group`.
    fn for_group(
        group: GroupId,
        members: impl IntoIterator<Item = NodeId>,
        events: &[EventRecord],
        faults: &[FaultRecord],
    ) -> ClusterHistory {
        let mut cluster = UNKNOWN.clone();
        for node in members {
            cluster.changes.insert(node, replay_states(node, group, events, faults));
        }
        cluster.split_brains = cluster.find_split_brains();
        cluster
    }

    /// Returns the history for one group's nodes, with their roles in that group, or an empty
    /// history if the group is unknown. If the store is not sharded, returns `self`.
    pub fn in_group(&self, group: Option<GroupId>) -> &ClusterHistory {
        if !self.groups.is_sharded() {
            return self;
        }
        group.and_then(|group| self.by_group.get(&group)).unwrap_or(&UNKNOWN)
    }

    /// Returns the group that owned an operation's first key.
    pub fn group_of(&self, operation: &Operation) -> Option<GroupId> {
        self.groups.owner(operation.op.key(), operation.invoked.at)
    }

    /// The nodes, in order.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.changes.keys().copied()
    }

    /// Returns a node's state changes, ordered by time. Empty if the node is unknown.
    fn changes_of(&self, node: NodeId) -> &[(Micros, NodeState)] {
        self.changes.get(&node).map_or(&[][..], Vec::as_slice)
    }

    /// Returns the state of `node` at time `at`.
    pub fn at(&self, node: NodeId, at: Micros) -> NodeState {
        let changes = self.changes_of(node);
        let before = changes.partition_point(|(moment, _)| *moment <= at);
        before.checked_sub(1).map_or(NodeState::Unknown, |last| changes[last].1)
    }

    /// Returns the nodes that claimed to be the leader at time `at`.
    pub fn leaders(&self, at: Micros) -> Vec<NodeId> {
        self.nodes().filter(|node| self.at(*node, at).leads()).collect()
    }

    /// Returns the split-brain intervals, when several nodes claimed to be the leader.
    pub fn split_brains(&self) -> &[Window] {
        &self.split_brains
    }

    fn find_split_brains(&self) -> Vec<Window> {
        let changes = self.changes.values().flatten();
        let mut moments: Vec<Micros> = changes.map(|(moment, _)| *moment).collect();
        moments.sort_unstable();
        moments.dedup();

        let mut split_brains = Vec::new();
        let mut since = None;
        for at in moments {
            if self.leaders(at).len() > 1 {
                since.get_or_insert(at);
            } else if let Some(from) = since.take() {
                split_brains.push(Window { from, to: at });
            }
        }

        split_brains.extend(since.map(|from| Window { from, to: Micros(u64::MAX) }));
        split_brains
    }

    /// Returns every interval in which a node claimed to be the leader, ordered by start time.
    pub fn terms(&self) -> Vec<(NodeId, Window)> {
        let all = Window { from: Micros(0), to: Micros(u64::MAX) };
        let mut terms: Vec<(NodeId, Window)> = Vec::new();
        for node in self.nodes() {
            for (led, _) in self.led_in(node, all) {
                match terms.last_mut() {
                    // Cutting a leader's links doesn't end its interval.
                    Some((leader, before)) if *leader == node && before.to == led.from => {
                        before.to = led.to;
                    }
                    _ => terms.push((node, led)),
                }
            }
        }
        terms.sort_by_key(|(_, led)| led.from);
        terms
    }

    /// Returns the intervals within `window` in which `node` was a leader.
    pub fn led_in(&self, node: NodeId, window: Window) -> Vec<(Window, NodeState)> {
        let changes = self.changes_of(node);
        // Each state lasts until the next change.
        let ends = changes.iter().skip(1).map(|(moment, _)| *moment).chain([window.to]);

        let mut intervals = Vec::new();
        for (&(from, state), to) in changes.iter().zip(ends) {
            let clipped = Window { from: from.max(window.from), to: to.min(window.to) };
            if state.leads() && clipped.from < clipped.to {
                intervals.push((clipped, state));
            }
        }
        intervals
    }

    /// Returns the state in which `node` spent most of `window`. The last state wins a tie.
    pub fn mostly(&self, node: NodeId, window: Window) -> NodeState {
        let changes = self.changes_of(node);
        let mut spent: BTreeMap<NodeState, u64> = BTreeMap::new();
        let mut since = window.from;
        let mut state = self.at(node, window.from);
        let within = changes.iter().filter(|(at, _)| window.from < *at && *at < window.to);
        for (at, next) in within {
            *spent.entry(state).or_default() += at.0 - since.0;
            since = *at;
            state = *next;
        }
        *spent.entry(state).or_default() += window.to.0.saturating_sub(since.0);

        let longest = spent.values().copied().max().unwrap_or(0);
        if spent.get(&state) == Some(&longest) {
            return state;
        }
        spent.into_iter().find(|(_, time)| *time == longest).map_or(state, |(state, _)| state)
    }
}

/// The facts that determine a node's state, tracked as we replay the events.
#[derive(Default)]
struct NodeFacts {
    /// Whether its process exists; `None` before its first start or exit.
    up: Option<bool>,
    /// Whether its process is paused.
    stopped: bool,
    /// The role that its current process last reported.
    role: Option<Role>,
    /// The number of active faults that cut its links.
    cuts: u32,
}

impl NodeFacts {
    fn apply(&mut self, change: &Change<'_>) {
        match change {
            Change::Process(ProcessChange::Started) => self.reset_process(true),
            Change::Process(ProcessChange::Exited { .. }) => self.reset_process(false),
            Change::Process(ProcessChange::Stopped) => self.stopped = true,
            Change::Process(ProcessChange::Continued) => self.stopped = false,
            Change::Role(role) => self.role = Some(*role),
            Change::CutBegins => self.cuts += 1,
            Change::CutEnds => self.cuts = self.cuts.saturating_sub(1),
        }
    }

    /// Records a start or an exit. A restarted node has no role until it reports one.
    fn reset_process(&mut self, is_up: bool) {
        self.up = Some(is_up);
        self.stopped = false;
        self.role = None;
    }

    fn state(&self) -> NodeState {
        match (self.up, self.stopped, self.role) {
            (Some(false), _, _) => NodeState::Down,
            (_, true, _) => NodeState::Paused,
            (_, _, Some(Role::Leader)) if self.cuts > 0 => NodeState::CutOffLeader,
            _ if self.cuts > 0 => NodeState::CutOff,
            (_, _, Some(Role::Leader)) => NodeState::Leader,
            (_, _, Some(Role::Candidate)) => NodeState::Candidate,
            (_, _, Some(Role::Follower)) => NodeState::Follower,
            (_, _, Some(Role::Up)) => NodeState::Up,
            (_, _, Some(Role::Silent)) | (Some(true), _, None) => NodeState::Silent,
            (None, _, None) => NodeState::Unknown,
        }
    }
}

/// An event that changes [`NodeFacts`].
enum Change<'a> {
    Process(&'a ProcessChange),
    Role(Role),
    CutBegins,
    CutEnds,
}

/// Returns a node's state changes in a group, ordered by time.
fn replay_states(
    node: NodeId,
    group: GroupId,
    events: &[EventRecord],
    faults: &[FaultRecord],
) -> Vec<(Micros, NodeState)> {
    let mut facts = NodeFacts::default();
    let mut states: Vec<(Micros, NodeState)> = Vec::new();
    for (at, change) in collect_changes(node, group, events, faults) {
        facts.apply(&change);
        if states.last().map(|(_, state)| *state) != Some(facts.state()) {
            states.push((at, facts.state()));
        }
    }
    states
}

/// Collects the changes to a node's process, its role in a group, and its links, ordered by time.
fn collect_changes<'e>(
    node: NodeId,
    group: GroupId,
    events: &'e [EventRecord],
    faults: &[FaultRecord],
) -> Vec<(Micros, Change<'e>)> {
    let mut changes = Vec::new();
    for record in events {
        if let Event::Process { node: subject, change, .. } = &record.event
            && *subject == node
        {
            changes.push((record.us, Change::Process(change)));
        } else if let Some((subject, role)) = role_in(group, &record.event)
            && subject == node
        {
            changes.push((record.us, Change::Role(role)));
        }
    }

    for fault in faults.iter().filter(|fault| cuts_links_of(fault, node)) {
        if let Some(from) = fault.in_force {
            changes.push((from, Change::CutBegins));
            // A cut that was never healed lasts until the run ends.
            changes.extend(fault.healed.map(|to| (to, Change::CutEnds)));
        }
    }

    changes.sort_by_key(|(at, _)| *at);
    changes
}

/// Returns whether `node` is a fault's victim and had its links cut. Ignores cuts with no evidence
/// that they took effect.
fn cuts_links_of(fault: &FaultRecord, node: NodeId) -> bool {
    let is_cut =
        !fault.links.is_empty() && matches!(fault.on_links, OnLinks::Cut | OnLinks::CutByTurns);
    is_cut && fault.took_effect() && fault.victims.contains(&node)
}

#[cfg(test)]
mod tests {
    use splitbrain_record::testing::{Events, fault};

    use super::*;

    #[test]
    fn a_killed_leader_has_no_role_until_it_restarts_and_reports_one() {
        let mut events = Events::default();
        events.started(0, 1).role(500, 1, Role::Leader);
        events.exited(1_000, 1).started(2_000, 1).role(2_500, 1, Role::Follower);
        let cluster = ClusterHistory::reconstruct(1, &events.records(), &[]);
        let at = |us| cluster.at(NodeId(1), Micros(us));
        assert_eq!(at(100), NodeState::Silent);
        assert_eq!(at(999), NodeState::Leader);
        assert_eq!(at(1_000), NodeState::Down);
        assert_eq!(at(2_100), NodeState::Silent);
        assert_eq!(at(9_000), NodeState::Follower);
    }

    #[test]
    fn two_leaders_during_a_cut_are_both_named() {
        let mut events = Events::default();
        events.role(0, 1, Role::Leader).role(0, 2, Role::Follower).role(0, 3, Role::Follower);
        events.role(1_800, 3, Role::Leader).role(3_500, 1, Role::Follower);
        let mut cut = fault(1, "partition", &[1], 900, 3_000);
        cut.in_force = Some(Micros(1_000));
        cut.links = vec!["n1->n2".parse().unwrap(), "n2->n1".parse().unwrap()];
        let cluster = ClusterHistory::reconstruct(3, &events.records(), &[cut]);
        assert_eq!(cluster.leaders(Micros(500)), [NodeId(1)]);
        assert_eq!(cluster.at(NodeId(1), Micros(1_500)), NodeState::CutOffLeader);
        assert_eq!(cluster.leaders(Micros(2_000)), [NodeId(1), NodeId(3)]);
        assert_eq!(cluster.at(NodeId(1), Micros(3_200)), NodeState::Leader);
        assert_eq!(cluster.leaders(Micros(4_000)), [NodeId(3)]);
        let led = |from, to| Window { from: Micros(from), to: Micros(to) };
        assert_eq!(cluster.split_brains(), [led(1_800, 3_500)]);
        let terms = [(NodeId(1), led(0, 3_500)), (NodeId(3), led(1_800, u64::MAX))];
        assert_eq!(cluster.terms(), terms);
    }

    #[test]
    fn a_window_shows_the_state_that_lasted_longest_in_it() {
        let mut events = Events::default();
        events.started(0, 1).role(0, 1, Role::Follower).paused(600, 1).continued(1_000, 1);
        let cluster = ClusterHistory::reconstruct(1, &events.records(), &[]);
        let mostly =
            |from, to| cluster.mostly(NodeId(1), Window { from: Micros(from), to: Micros(to) });
        assert_eq!(mostly(0, 1_000), NodeState::Follower);
        assert_eq!(mostly(500, 1_000), NodeState::Paused);
        assert_eq!(mostly(700, 800), NodeState::Paused);
        assert_eq!(mostly(1_000, 2_000), NodeState::Follower);
    }
}
