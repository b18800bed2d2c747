//! When a node holds everything again after a fault.
//!
//! A node that answers is not yet back: its disk may have lost entries, or it was cut off while
//! others committed. It is back when it has applied everything that was committed at the heal.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use splitbrain_reports::record::{Event, FaultId, Role};
use splitbrain_workloads::operation::NodeId;
use tokio::sync::watch;

use super::view::leading;
use crate::store::{NodeStatus, Position};
use crate::testbed::events::EventLog;
use crate::testbed::status::Picture;

/// Reports each node as soon as it has applied everything that is committed by now. It reads the
/// samples that the run takes anyway, and ends with them at the latest.
///
/// `before` is the picture from before the fault. A lag need never reach zero under load, so a node
/// that reports only its lag has caught up when the lag is no larger than it was then.
pub(super) fn report(
    fault: FaultId,
    before: Picture,
    events: Arc<EventLog>,
    mut picture: watch::Receiver<Picture>,
) {
    let healed = Instant::now();
    tokio::spawn(async move {
        let mut goal = None;
        let mut caught_up = BTreeSet::new();
        while picture.changed().await.is_ok() {
            let now = picture.borrow_and_update().clone();
            let fresh = now.iter().filter_map(|(node, status)| Some((*node, status.clone()?)));
            let fresh: BTreeMap<NodeId, NodeStatus> =
                fresh.filter(|(_, status)| status.asked >= healed).collect();
            let leader = leading(&fresh).map(|(_, status)| status);
            let committed = || fresh.values().filter_map(|status| status.position.committed());
            let is_leaderless = fresh.values().all(|status| status.role == Role::Up);
            goal = goal.or(match leader {
                Some(leader) => leader.position.committed(),
                None => committed().max().filter(|_| is_leaderless && fresh.len() == now.len()),
            });
            for (node, status) in &fresh {
                // The log of a node in another epoch may hold other entries at the same positions.
                let follows = leader.map_or(is_leaderless, |leader| status.epoch == leader.epoch);
                let usual = before.get(node).and_then(Option::as_ref).map(|then| then.position);
                let has_all = match (status.position, usual) {
                    (Position::Lag(lag), Some(Position::Lag(usual))) => lag <= usual,
                    (position, _) => position.has_reached(goal),
                };
                if follows && has_all && caught_up.insert(*node) {
                    events.emit(Event::CaughtUp { fault, node: *node });
                }
            }
            if now.keys().all(|node| caught_up.contains(node)) {
                return;
            }
        }
    });
}
