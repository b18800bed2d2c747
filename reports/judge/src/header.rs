//! What only a run's events can add to its history's header: the final members, and a database's level.

use splitbrain_history::Header;
use splitbrain_history::level::Level;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, EventRecord};

use crate::facts::with_facts;
use crate::measure::END;
use crate::measure::members::{highest_member, members_at};

/// Updates a history's header, so that its client nodes are those that must serve the final reads.
/// That includes new members, but neither former members nor retired nodes.
pub fn final_header(events: &[EventRecord], initial: &Header) -> Header {
    let members = members_at(initial.nodes, events, END);
    let mut header = Header { nodes: highest_member(initial.nodes, events), ..initial.clone() };

    header
        .without_clients
        .extend(NodeId::first(header.nodes).filter(|node| !members.contains(node)));
    header.consistency = level_of_server(events, initial).or(initial.consistency);
    header.without_clients.extend(with_facts(events, |run| run.retired()));
    header
}

/// Returns the level that the first database guarantees, if the test only asks for the weakest in
/// common use.
fn level_of_server(events: &[EventRecord], initial: &Header) -> Option<Level> {
    let reported = events.iter().find_map(|record| match &record.event {
        Event::Connected { identity, .. } => identity.isolation.as_ref(),
        _ => None,
    });
    reported?.parse().ok().filter(|_| initial.consistency == Some(Level::READ_COMMITTED))
}
