//! The recovery after a heal: how long the nodes, and the groups of a sharded store, took to serve again.

use std::collections::BTreeMap;

use splitbrain_workloads::history::{History, Micros, Operation};
use splitbrain_workloads::operation::NodeId;

use super::excuses::{self, SilentVictims};
use super::{
    LongestDuration, NO_POSITIONS, PAUSE_MAX, STRETCH_MIN, ended_at, last_write, succeeded_at,
};
use crate::measure::Window;
use crate::measure::groups::Groups;
use crate::record::{Event, EventRecord, FaultRecord, Settling};

/// How long the nodes took to recover after a heal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recovery {
    /// Unknown: the fault was not healed, or no client sent a request after the heal.
    NotObserved,
    /// Every node served and had caught up, the last after this time.
    After(Micros),
    /// Every node served after this time, but none is known to have caught up: the target reports
    /// no positions.
    Served(Micros),
    /// The recovery took at least this time, and another fault hides the rest: it took out the node at
    /// which the writes to a group failed, or could block a group that may hold metadata.
    Unconfirmed(Micros),
    /// Some nodes got requests after the heal, but served no client or did not catch up.
    Never {
        /// These nodes.
        missing: Vec<NodeId>,
        /// How long after the heal one of them was last seen unrecovered.
        at_least: Micros,
    },
}

impl Recovery {
    pub(crate) fn duration(&self) -> LongestDuration {
        match self {
            Recovery::After(time) => LongestDuration::Exactly(*time),
            Recovery::Served(time) => LongestDuration::AtLeast(*time, NO_POSITIONS.to_string()),
            Recovery::Unconfirmed(time) => {
                let why = "another fault may have kept a group from serving";
                LongestDuration::AtLeast(*time, why.to_string())
            }
            Recovery::Never { missing, at_least } => {
                let missing: Vec<String> = missing.iter().map(ToString::to_string).collect();
                LongestDuration::AtLeast(
                    *at_least,
                    format!("{} had not come back by then", missing.join(", ")),
                )
            }
            Recovery::NotObserved => LongestDuration::Unknown,
        }
    }

    /// Returns the time if all nodes served and caught up.
    pub fn after(&self) -> Option<Micros> {
        match self {
            Recovery::After(time) => Some(*time),
            Recovery::NotObserved
            | Recovery::Served(_)
            | Recovery::Unconfirmed(_)
            | Recovery::Never { .. } => None,
        }
    }
}

/// Measures how long the nodes took to recover after the heal of `fault`, which is one of `faults`. A node
/// has recovered when it has answered a client and has *caught up*: it has applied everything that was
/// committed at the heal.
pub fn recovery(
    history: &History,
    events: &[EventRecord],
    faults: &[FaultRecord],
    fault: &FaultRecord,
) -> Recovery {
    // There is a recovery only from a fault that was in force and then healed.
    let Some(healed) = fault.in_force.and(fault.healed) else { return Recovery::NotObserved };
    let nodes = history.header.nodes;
    let load = until_end_of_load(history, events);
    let caught_up = catch_up_times(events, fault);
    let is_catch_up_reported = !caught_up.is_empty() || stayed_behind(events);
    let end_of_run = events.iter().map(|record| record.us).max().unwrap_or(healed);
    let others: Vec<&FaultRecord> = faults.iter().filter(|other| other.id != fault.id).collect();
    let groups = Groups::from_events(events);

    // Durations count from the end of TCP's backoff after the heal, since the store cannot recover sooner.
    let mut tally = RecoveryTally::new(end_of_backoff(faults, fault, healed));
    for node in NodeId::first(nodes) {
        let catch_up = match caught_up.get(&node) {
            Some(at) => CatchUp::At(*at),
            None if is_catch_up_reported => CatchUp::NotUntil(end_of_run),
            None => CatchUp::NotReported,
        };
        // If nothing is known about one node, the time until all had recovered is unknown too.
        let Some(seen) = node_recovery(load, node, healed, catch_up) else {
            return Recovery::NotObserved;
        };

        // If another fault kept the node from recovering, the time from its start is not charged to this
        // fault: the node counts as recovered then.
        let behind_until = excuses::behind_until(&others, &groups, node, catch_up, healed);
        let kept_away = others
            .iter()
            .filter(|other| excuses::can_block(other, node, nodes))
            .filter_map(|other| excuses::excused_since(other, node, healed, seen, behind_until))
            .min();
        match (kept_away, seen) {
            (Some(other_began), _) => tally.add_recovered(other_began),
            (None, NodeRecovery::Recovered(at)) => tally.add_recovered(at),
            (None, NodeRecovery::Missing(until)) => tally.add_missing(&[node], until),
        }
    }

    // The groups of a sharded store must recover too.
    if groups.is_sharded() {
        tally.add_groups(history, &groups, &others, healed);
    }

    // It is unknown whether the store needs a group without keys, so a delay after another fault could
    // block one is neither charged nor excused.
    if let Some(blocked) = excuses::metadata_blocked_from(&others, &groups, healed) {
        let certain = Window { from: tally.since, to: blocked }.length();
        if tally.slowest.max(tally.missing_for) > certain + STRETCH_MIN {
            return Recovery::Unconfirmed(certain);
        }
    }

    // A single node has nothing to catch up with.
    let is_catch_up_known = !caught_up.is_empty() || nodes <= 1;
    tally.finish(is_catch_up_known)
}

/// Returns when TCP had stopped backing off from `fault`, which was `healed` then, and from the faults that
/// were healed before it. The store cannot be expected to recover sooner.
fn end_of_backoff(faults: &[FaultRecord], fault: &FaultRecord, healed: Micros) -> Micros {
    let earlier = faults.iter().filter(|other| other.healed <= fault.healed).chain([fault]);
    earlier.filter_map(FaultRecord::ended).fold(healed, Micros::max)
}

/// Combines the recoveries of the nodes and groups after one heal.
struct RecoveryTally {
    /// The time from which durations count: the heal, plus the backoff of TCP.
    since: Micros,
    /// The longest time that a node or group took to recover.
    slowest: Micros,
    /// The nodes that did not recover, and the members of such groups.
    missing: Vec<NodeId>,
    /// The longest time for which one of them was seen unrecovered.
    missing_for: Micros,
    /// Whether a group may have recovered later than it was counted; see [`may_hide_outage`].
    has_unconfirmed_group: bool,
}

impl RecoveryTally {
    fn new(since: Micros) -> RecoveryTally {
        RecoveryTally {
            since,
            slowest: Micros(0),
            missing: Vec::new(),
            missing_for: Micros(0),
            has_unconfirmed_group: false,
        }
    }

    /// Adds a node or group that had recovered at `at`.
    fn add_recovered(&mut self, at: Micros) {
        self.slowest = self.slowest.max(Window { from: self.since, to: at }.length());
    }

    /// Adds nodes that were still missing at `until`.
    fn add_missing(&mut self, nodes: &[NodeId], until: Micros) {
        self.missing.extend_from_slice(nodes);
        self.missing_for = self.missing_for.max(Window { from: self.since, to: until }.length());
    }

    /// Adds each group of a sharded store that failed a write after the heal at `healed`, and before the
    /// `others` could keep it from serving.
    fn add_groups(
        &mut self,
        history: &History,
        groups: &Groups,
        others: &[&FaultRecord],
        healed: Micros,
    ) {
        let silent = SilentVictims::new(history, others);
        for (group, operations) in groups.operations(history) {
            let blocked = excuses::writes_blocked_from(others, groups, &operations, healed);
            let window = Window { from: healed, to: blocked.unwrap_or(Micros(u64::MAX)) };
            let (excused, counted): (Vec<&Operation>, Vec<&Operation>) =
                operations.into_iter().partition(|op| silent.explain_failure(op));

            let recovered = match group_recovery(&counted, window, last_write(history)) {
                Some(NodeRecovery::Recovered(at)) => at,
                Some(NodeRecovery::Missing(until)) => {
                    let members = groups.members(until).remove(&group).unwrap_or_default();
                    self.add_missing(&members, until);
                    continue;
                }
                None => healed,
            };
            self.add_recovered(recovered);
            self.has_unconfirmed_group |= may_hide_outage(&excused, &counted, window, recovered);
        }
    }

    /// Returns the recovery of all. Unless `is_catch_up_known`, the nodes are only known to have served.
    fn finish(mut self, is_catch_up_known: bool) -> Recovery {
        self.missing.sort();
        self.missing.dedup();

        if !self.missing.is_empty() {
            Recovery::Never { missing: self.missing, at_least: self.missing_for }
        } else if self.has_unconfirmed_group {
            Recovery::Unconfirmed(self.slowest)
        } else if is_catch_up_known {
            Recovery::After(self.slowest)
        } else {
            Recovery::Served(self.slowest)
        }
    }
}

/// Returns when each node had applied everything that was committed at the heal of `fault`.
fn catch_up_times(events: &[EventRecord], fault: &FaultRecord) -> BTreeMap<NodeId, Micros> {
    let times = events.iter().filter_map(|record| match record.event {
        Event::CaughtUp { fault: id, node } if id == fault.id => Some((node, record.us)),
        _ => None,
    });
    times.collect()
}

/// Returns whether the target is known to report positions, and the cluster never settled. If no node was
/// seen to catch up then, the cause is neither a lack of positions nor a run that ended early.
fn stayed_behind(events: &[EventRecord]) -> bool {
    let shows_position =
        |record: &EventRecord| matches!(record.event, Event::Lag { .. } | Event::CaughtUp { .. });
    let is_unsettled =
        |record: &EventRecord| matches!(record.event, Event::Settling(Settling::Never { .. }));
    events.iter().any(shows_position) && events.iter().any(is_unsettled)
}

/// Leaves out the load that the final audit resumes. No node was asked in the time before that.
fn until_end_of_load<'h>(history: &'h History, events: &[EventRecord]) -> &'h [Operation] {
    let ended = events.iter().find(|record| matches!(record.event, Event::LoadEnded { .. }));
    let is_earlier = |operation: &Operation| ended.is_none_or(|end| operation.invoked.at <= end.us);
    &history.operations[..history.operations.partition_point(is_earlier)]
}

/// When a node had applied everything that was committed at a heal.
#[derive(Clone, Copy)]
pub(super) enum CatchUp {
    At(Micros),
    /// The node had not caught up by this time, the end of the run.
    NotUntil(Micros),
    /// The target reports no positions.
    NotReported,
}

/// The observed state of a node after a heal.
#[derive(Clone, Copy)]
pub(super) enum NodeRecovery {
    /// The node had recovered at this time.
    Recovered(Micros),
    /// The node was still missing at this time, when it was last observed.
    Missing(Micros),
}

/// Determines when, after the heal, a node had both answered a client and caught up with the committed
/// data. If the target does not report the latter, the answer is enough. A node that did not recover is
/// `Missing`, with the last time at which that was observed.
///
/// Returns `None` if there is no such report, and no client asked the node after the heal.
fn node_recovery(
    load: &[Operation],
    node: NodeId,
    healed: Micros,
    catch_up: CatchUp,
) -> Option<NodeRecovery> {
    let asked =
        load.iter().filter(|op| op.first_node() == Some(node) && !op.is_final && !op.op.is_local());
    let served = asked.clone().filter_map(succeeded_at).filter(|at| *at >= healed).min();
    let last_sent = asked.clone().map(|op| op.invoked.at).max().filter(|at| *at >= healed);

    match catch_up {
        CatchUp::NotReported => match served {
            Some(at) => Some(NodeRecovery::Recovered(at)),
            None => last_sent.map(NodeRecovery::Missing),
        },
        // It had not caught up by the end of the run, so its answers do not matter.
        CatchUp::NotUntil(end) => Some(NodeRecovery::Missing(end)),
        CatchUp::At(caught_up) => {
            // If a node caught up, a refusal counts as an answer: in some stores, followers always refuse.
            let refused = asked.filter(|op| op.outcome.is_refusal()).map(ended_at);
            let answered = served.or_else(|| refused.filter(|at| *at >= healed).min());
            Some(match (answered, last_sent) {
                (Some(at), _) => NodeRecovery::Recovered(at.max(caught_up)),
                (None, Some(last)) if last >= caught_up => NodeRecovery::Missing(last),
                // No client asked the node after it had caught up, so that alone counts as its recovery.
                (None, _) => NodeRecovery::Recovered(caught_up),
            })
        }
    }
}

/// Returns when a group accepted a write again, at most the end of `window`; `None` if no write that it
/// was sent in `window` failed before that.
fn group_recovery(
    operations: &[&Operation],
    window: Window,
    last_write: Micros,
) -> Option<NodeRecovery> {
    let until = first_success(operations, window.from).map_or(window.to, |at| at.min(window.to));

    let writes = operations.iter().filter(|op| !op.op.is_read() && op.invoked.at >= window.from);
    let failed = writes.filter(|write| write.invoked.at < until && succeeded_at(write).is_none());
    let last_failed = *failed.max_by_key(|write| write.invoked.at)?;

    // A group that got no more writes is not known to have failed any longer.
    let idle = Window { from: ended_at(last_failed), to: until.min(last_write) };
    if idle.length() > PAUSE_MAX {
        return Some(NodeRecovery::Recovered(idle.from));
    }

    // No write succeeded, and no later fault ends the window.
    if until == Micros(u64::MAX) {
        return Some(NodeRecovery::Missing(last_failed.invoked.at));
    }
    Some(NodeRecovery::Recovered(until))
}

/// Returns when the first of the writes that were sent from `from` on succeeded.
fn first_success(operations: &[&Operation], from: Micros) -> Option<Micros> {
    let writes = operations.iter().filter(|op| !op.op.is_read() && op.invoked.at >= from);
    writes.filter_map(|write| succeeded_at(write)).min()
}

/// Returns whether `excused` failures in `window` may hide that a group did not serve. They do if none of
/// its `counted` operations is a successful write, or if they go on for more than [`PAUSE_MAX`] after it
/// counts as `recovered` and before the first such write.
fn may_hide_outage(
    excused: &[&Operation],
    counted: &[&Operation],
    window: Window,
    recovered: Micros,
) -> bool {
    let unconfirmed = match first_success(counted, window.from) {
        Some(served) => Window { from: recovered + PAUSE_MAX, to: served.min(window.to) },
        None => window,
    };
    excused.iter().any(|op| !op.op.is_read() && unconfirmed.contains(op.invoked.at))
}
