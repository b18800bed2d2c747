//! The cluster's members over time.

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, EventRecord};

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

/// Returns the highest number among the first `nodes` nodes and any that joined them.
pub fn highest_member(nodes: u16, events: &[EventRecord]) -> u16 {
    let joined = events.iter().filter_map(|record| match &record.event {
        Event::Members(members) => members.last().map(|node| node.0),
        _ => None,
    });
    joined.fold(nodes, u16::max)
}
