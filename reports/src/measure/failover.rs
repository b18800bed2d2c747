//! What clients saw of a failover that the harness did not carry out itself.

use std::collections::BTreeSet;

use splitbrain_workloads::history::{History, Micros, Operation};
use splitbrain_workloads::operation::{NodeId, Outcome};

use crate::record::{Event, EventRecord, Role};
use crate::units;

/// A longer time without an acknowledged write counts as noticed, even if no request failed. A connection
/// pool can hold all requests during a switchover.
const NOTICED_GAP: Micros = Micros(1_000_000);

/// The longest time without an acknowledged write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteGap {
    /// Writes were acknowledged again afterwards.
    Ended(Micros),
    /// It lasted until the end of the load.
    Open(Micros),
}

/// Returns the operations of the load.
fn load(history: &History) -> impl Iterator<Item = &Operation> {
    history.operations.iter().filter(|operation| !operation.is_final)
}

/// Returns the time and the node of each acknowledged write of the load, by time.
pub fn acknowledgements(history: &History) -> Vec<(Micros, Option<NodeId>)> {
    let writes = load(history).filter(|write| write.op.is_acknowledged_write(&write.outcome));
    let mut all: Vec<_> =
        writes.filter_map(|write| Some((write.completed?.at, write.node))).collect();
    all.sort_unstable();
    all
}

/// Returns the longest gap between acknowledged writes that ends after `began`.
pub fn longest_write_gap(history: &History, began: Micros) -> WriteGap {
    let times: Vec<Micros> = acknowledgements(history).into_iter().map(|(at, _)| at).collect();
    let gaps = times.windows(2).filter(|pair| pair[1] >= began).map(|pair| pair[1].0 - pair[0].0);
    let longest = gaps.max().unwrap_or(0);

    let end = load(history).map(|operation| operation.invoked.at).max().unwrap_or(began);
    let last = end.0.saturating_sub(times.last().unwrap_or(&began).0);
    if last > longest.max(NOTICED_GAP.0) {
        WriteGap::Open(Micros(last))
    } else {
        WriteGap::Ended(Micros(longest))
    }
}

/// Returns the leader if the nodes report roles, and no other node has ever claimed to lead. `None` for a
/// single address, behind which a change of the leader does not show.
pub fn unreplaced_leader(events: &[EventRecord]) -> Option<NodeId> {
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

/// Describes the first sign that the nodes which took writes until `began` have changed or stopped.
pub fn noticed(history: &History, began: Micros) -> Option<String> {
    let acknowledgements = acknowledgements(history);
    let (before, after) =
        acknowledgements.split_at(acknowledgements.partition_point(|(at, _)| *at < began));
    let writers: BTreeSet<NodeId> = before.iter().filter_map(|(_, node)| *node).collect();

    let mut later_writers = after.iter().filter_map(|(_, node)| *node);
    if let Some(node) = later_writers.find(|node| !writers.contains(node)) {
        return Some(format!("{node} began to acknowledge writes"));
    }

    let errors = count_new_errors(history, &writers, began);
    if errors > 0 {
        return Some(format!("{} did not succeed", units::counted(errors, "operation")));
    }

    let (WriteGap::Ended(gap) | WriteGap::Open(gap)) = longest_write_gap(history, began);
    (gap >= NOTICED_GAP).then(|| format!("no write was acknowledged for {}", units::duration(gap)))
}

/// Counts the operations at `writers` that ended with an error which did not occur there before `began`.
/// Errors prove nothing if they also occur without the failover.
fn count_new_errors(history: &History, writers: &BTreeSet<NodeId>, began: Micros) -> u64 {
    let errors = load(history).filter(|operation| {
        let is_error = !matches!(operation.outcome, Outcome::Ok(_));
        is_error && operation.node.is_some_and(|node| writers.contains(&node))
    });
    let (earlier, later): (Vec<&Operation>, Vec<&Operation>) =
        errors.partition(|error| error.completed.is_some_and(|completed| completed.at < began));

    let is_new = |error: &&Operation| earlier.iter().all(|old| old.outcome != error.outcome);
    later.into_iter().filter(is_new).count() as u64
}
