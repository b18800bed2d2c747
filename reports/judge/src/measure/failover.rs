//! The evidence of a failover that an operator's command was meant to cause.

use std::collections::BTreeSet;

use splitbrain_history::operation::NodeId;
use splitbrain_history::{History, Micros};
use splitbrain_record::{Effect, Event, EventRecord, Role};

use super::doubt::Doubt;
use super::gaps;

/// Writes must stop for longer than it takes clients to reconnect.
const STOP_MIN: Micros = Micros(200_000);

/// Returns the evidence of a failover after the time `began`: another node took over or, where clients
/// cannot see that, writes stopped. A few failed requests show only that connections were closed.
pub fn effect(history: &History, events: &[EventRecord], began: Micros) -> Effect {
    if let Some(leader) = unreplaced_leader(events) {
        return Effect::None(format!("no failover was seen: no node took over from {leader}"));
    }

    let writes = gaps::writes(&history.operations);
    let acknowledged = writes.iter().filter(|write| write.reply().is_some());
    let (before, after): (Vec<&&_>, Vec<&&_>) =
        acknowledged.partition(|write| gaps::ended_at(write) < began);
    let writers: BTreeSet<NodeId> = before.iter().filter_map(|write| write.node).collect();
    let mut later_writers = after.iter().filter_map(|write| write.node);
    if let Some(node) = later_writers.find(|node| !writers.contains(node)) {
        return Effect::Seen(format!("{node} began to acknowledge writes"));
    }

    let doubt = Doubt::new(events, &[]);
    let gaps = gaps::find(&writes, began);
    if gaps.iter().any(|gap| doubt.interval(gap.certain, gap.possible).at_least >= STOP_MIN) {
        return Effect::Seen("writes stopped".to_string());
    }
    Effect::None("no failover was seen: writes continued at the same nodes".to_string())
}

/// Returns the leader if the nodes report roles, and no other node has ever claimed to lead. `None` for a
/// single address, behind which a change of the leader does not show.
fn unreplaced_leader(events: &[EventRecord]) -> Option<NodeId> {
    let mut leaders = BTreeSet::new();
    let mut has_follower = false;
    for record in events {
        if let Event::Role { node, role, .. } = record.event {
            has_follower |= role == Role::Follower && !leaders.contains(&node);
            if role == Role::Leader {
                leaders.insert(node);
            }
        }
    }

    if has_follower && leaders.len() == 1 { leaders.pop_first() } else { None }
}
