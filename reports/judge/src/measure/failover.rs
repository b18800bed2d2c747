//! Looks for evidence that an operator's command really caused a failover.
//!
//! For example, if only n1 acknowledged writes before the command, and n2 acknowledges writes
//! afterwards, there was a failover. If clients reach the store through a single address, we look
//! for a pause in writes instead.

use std::collections::BTreeSet;

use splitbrain_history::operation::NodeId;
use splitbrain_history::{History, Micros};
use splitbrain_record::{Effect, Event, EventRecord, FaultStep, Role, Window};

use super::doubt::Doubt;
use super::gaps;

/// How long writes must stop to count as a failover. This is longer than clients need to reconnect.
const STOP_MIN: Micros = Micros(200_000);

/// How long writes must succeed before a failover counts as over.
const STABLE_FOR: Micros = Micros(5_000_000);

/// Returns the evidence for a failover after `began`: another node took over or, if clients can't
/// see that, writes stopped. A few failed requests only show that connections were closed.
pub fn effect(history: &History, events: &[EventRecord], began: Micros) -> Effect {
    if let Some(leader) = unreplaced_leader(events) {
        return Effect::None(format!("no failover was seen: no node took over from {leader}"));
    }

    if let Some(node) = new_writer(history, began) {
        return Effect::Seen(format!("{node} began to acknowledge writes"));
    }

    let doubt = Doubt::new(events, &[]);
    let gaps = gaps::find(&gaps::writes(&history.operations), began);
    if gaps.iter().any(|gap| doubt.interval(gap.certain, gap.possible).at_least >= STOP_MIN) {
        return Effect::Seen("writes stopped".to_string());
    }
    Effect::None("no failover was seen: writes continued at the same nodes".to_string())
}

/// Returns whether the first fault in an ongoing load has caused a failover, and both writes and
/// roles have been stable for `STABLE_FOR`.
pub fn is_over(history: &History, events: &[EventRecord]) -> bool {
    let mut steps = events.iter().filter(|record| {
        matches!(
            record.event,
            Event::Fault { step: FaultStep::Requested { .. } | FaultStep::InForce, .. }
        )
    });
    let (Some(began), Some(active)) = (steps.next(), steps.next()) else { return false };

    let elections = events
        .iter()
        .filter(|record| matches!(record.event, Event::Role { role: Role::Leader, .. }));
    let resumed = outages(history, began.us).into_iter().map(|outage| outage.to);
    let stable_since =
        resumed.chain(elections.map(|record| record.us)).fold(active.us, Micros::max);

    let last_write =
        history.operations.iter().rfind(|write| write.op.is_acknowledged_write(&write.outcome));
    last_write.is_some_and(|write| write.invoked.at.saturating_sub(stable_since) >= STABLE_FOR)
        && matches!(effect(history, events, began.us), Effect::Seen(_))
}

/// Returns the first node that acknowledged writes after `began`, but not before.
pub(super) fn new_writer(history: &History, began: Micros) -> Option<NodeId> {
    let writes = gaps::writes(&history.operations);
    let acknowledged = writes.iter().filter(|write| write.reply().is_some());
    let (before, after): (Vec<&&_>, Vec<&&_>) =
        acknowledged.partition(|write| gaps::ended_at(write) < began);

    let writers: BTreeSet<NodeId> = before.iter().filter_map(|write| write.node).collect();
    after.iter().filter_map(|write| write.node).find(|node| !writers.contains(node))
}

/// Returns the periods since `began` in which writes stopped.
pub(super) fn outages(history: &History, began: Micros) -> Vec<Window> {
    let gaps = gaps::find(&gaps::writes(&history.operations), began);
    gaps.iter().filter(|gap| gap.certain.length() >= STOP_MIN).map(|gap| gap.possible).collect()
}

/// Returns the leader if the nodes report roles and no other node ever claimed to lead. Returns
/// `None` for a single address, since that hides leader changes.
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
