//! The cluster's members over time.

use std::collections::BTreeMap;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, EventRecord, ProcessChange};

/// Returns the members at time `at`. If the events don't say, they are the first `nodes` nodes.
pub fn members_at(nodes: u16, events: &[EventRecord], at: Micros) -> Vec<NodeId> {
    let latest = events.iter().rev().filter(|record| record.us <= at).find_map(|record| {
        match &record.event {
            Event::Members(members) => Some(members.clone()),
            Event::Setup(setup) => Some(NodeId::first(setup.target.nodes).collect()),
            _ => None,
        }
    });
    latest.unwrap_or_else(|| NodeId::first(nodes).collect())
}

/// A change of the members that the store no longer shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Undone {
    /// This node was added.
    Addition(NodeId),
    /// This node was removed.
    Removal(NodeId),
}

/// Returns a change before `at` that these `voters` contradict. A removed node that we have started again may
/// rejoin by itself.
pub fn undone_change(events: &[EventRecord], voters: &[NodeId], at: Micros) -> Option<Undone> {
    let mut members = Vec::new();
    let mut changes = BTreeMap::new();
    for record in events.iter().filter(|record| record.us <= at) {
        match &record.event {
            Event::Setup(setup) => members = NodeId::first(setup.target.nodes).collect(),
            Event::Members(now) => {
                let added = now.iter().filter(|node| !members.contains(node));
                changes.extend(added.map(|node| (*node, Undone::Addition(*node))));
                let removed = members.iter().filter(|node| !now.contains(node));
                changes.extend(removed.map(|node| (*node, Undone::Removal(*node))));
                members.clone_from(now);
            }
            Event::Process { node, change: ProcessChange::Started, .. }
                if !members.contains(node) =>
            {
                changes.remove(node);
            }
            _ => {}
        }
    }

    changes.into_values().find(|change| match change {
        Undone::Addition(node) => !voters.contains(node),
        Undone::Removal(node) => voters.contains(node),
    })
}

/// Returns the highest number among the first `nodes` nodes and any that joined them.
pub fn highest_member(nodes: u16, events: &[EventRecord]) -> u16 {
    let joined = events.iter().filter_map(|record| match &record.event {
        Event::Members(members) => members.last().map(|node| node.0),
        _ => None,
    });
    joined.fold(nodes, u16::max)
}
