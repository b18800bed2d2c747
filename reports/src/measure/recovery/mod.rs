//! Recovery (RTO): how long a fault interrupted the service, and how long the nodes took to recover
//! after the heal.
//!
//! **Service** is any successful write, at any node. Reads do not count, because a store without a
//! leader may still answer them. The outage of a fault is the longest gap between successful writes
//! that begins while the fault is active or within [`HEALING`] after it. A gap counts only if it
//! lasts at least [`STRETCH_MIN`] and a write failed or waited that long in it, so idle clients
//! cause no outage. If no write was sent after the fault or the heal, the result is unknown.
//!
//! **Recovery** is the time from the heal until every node has answered one of its clients and has
//! applied everything that was committed at the heal. Both are needed, because a follower without
//! data can serve clients by forwarding. A node that has caught up also counts as recovered if it
//! refuses its clients, as followers of some stores always do, or if the clients have already
//! stopped. Final reads do not count, because they wait for the cluster to settle. A node that a
//! later fault takes out is counted only until that fault began.
//!
//! In a sharded store the outage is that of the group with the longest one, and recovery also lasts until
//! every group that failed a write after the heal has accepted one. A group may get few writes: if
//! it got none for [`PAUSE_MAX`] within an outage, only bounds of that outage are known.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_workloads::history::{History, Micros, Operation};
use splitbrain_workloads::operation::{NodeId, Outcome};

use super::Window;
use super::groups::Groups;
use crate::record::{Event, EventRecord, FaultRecord, GroupId};
use crate::units;

/// Shorter gaps between successful writes are normal, such as one fsync on a busy machine.
pub const STRETCH_MIN: Micros = Micros(100_000);

/// An outage that begins this soon after a heal still belongs to the fault: a node that rejoins
/// with a higher term makes the leader step down.
pub const HEALING: Micros = Micros(500_000);

/// The longest time without a write to a group for which its last failure is taken to persist.
pub const PAUSE_MAX: Micros = Micros(1_000_000);

/// Whether writes continued during a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// The fault never took effect.
    NoFault,
    /// Writes continued.
    Uninterrupted,
    /// Writes stopped and resumed.
    Lost {
        /// The start of the outage.
        from: Micros,
        /// The first successful write after it.
        until: Micros,
    },
    /// Writes stopped and did not resume after the heal, although clients kept sending them.
    NotRestored {
        /// The start of the outage.
        from: Micros,
        /// The time from then until the last write was sent.
        at_least: Micros,
    },
    /// Writes to a group stopped, but it got too few to show for how long.
    Sparse {
        /// The longest time in which its writes kept failing.
        at_least: Micros,
        /// The upper bound: the gap between two successful writes.
        at_most: Micros,
    },
    /// Unknown, because clients sent no write that could have shown it.
    NotObserved {
        /// When the last write of the run was sent; `None` when there was none.
        last_sent: Option<Micros>,
        /// A lower bound of the outage; `None` if no write went unserved.
        at_least: Option<Micros>,
    },
}

impl Service {
    /// Returns the length of the outage, as far as it is known.
    pub(super) fn outage(self) -> LongestDuration {
        match self {
            Service::Lost { from, until } => LongestDuration::Exactly(until - from),
            Service::Uninterrupted => LongestDuration::Exactly(Micros(0)),
            Service::NotRestored { at_least, .. } => LongestDuration::AtLeast(
                at_least,
                "no write succeeded until the load ended".to_string(),
            ),
            Service::NotObserved { last_sent: Some(last), at_least: Some(time) } => {
                LongestDuration::AtLeast(
                    time,
                    format!("no write was sent after {}", units::moment(last)),
                )
            }
            Service::Sparse { at_least, .. } => {
                LongestDuration::AtLeast(at_least, "a group got too few writes".to_string())
            }
            Service::NoFault | Service::NotObserved { .. } => LongestDuration::Unknown,
        }
    }

    /// Like [`Service::outage`], but with the upper bound of an outage of which only bounds are known.
    fn possible_outage(self) -> LongestDuration {
        match self {
            Service::Sparse { at_most, .. } => LongestDuration::Exactly(at_most),
            other => other.outage(),
        }
    }

    /// Like [`Service::lost_for`], but with the lower bound of an outage of which only bounds are known.
    fn certain_outage(self) -> Option<Micros> {
        match self {
            Service::Sparse { at_least, .. } => Some(at_least),
            other => other.lost_for(),
        }
    }

    /// Shortens the outage by the time in which TCP was backing off after the heals of `faults`.
    pub(super) fn without_backoff(self, faults: &[FaultRecord]) -> Service {
        let excused = |from, to| backoff_between(faults, from, to);

        match self {
            Service::Lost { from, until } => {
                Service::Lost { from, until: Micros(until.0 - excused(from.0, until.0)) }
            }
            Service::NotRestored { from, at_least: Micros(length) } => Service::NotRestored {
                from,
                at_least: Micros(length - excused(from.0, from.0 + length)),
            },
            Service::NotObserved { last_sent: Some(last), at_least: Some(Micros(length)) } => {
                let at_least = Some(Micros(length - excused(last.0 - length, last.0)));
                Service::NotObserved { last_sent: Some(last), at_least }
            }
            other => other,
        }
    }

    /// Returns the length of an outage that ended.
    pub fn lost_for(self) -> Option<Micros> {
        match self {
            Service::Lost { from, until } => Some(until - from),
            Service::NoFault
            | Service::Uninterrupted
            | Service::NotRestored { .. }
            | Service::Sparse { .. }
            | Service::NotObserved { .. } => None,
        }
    }
}

/// Returns for how many of the microseconds between `from` and `to` TCP was backing off.
fn backoff_between(faults: &[FaultRecord], mut from: u64, to: u64) -> u64 {
    let mut periods: Vec<_> =
        faults.iter().filter_map(|fault| fault.healed.zip(fault.ended())).collect();
    periods.sort_unstable();

    let mut sum = 0;
    for (healed, ended) in periods {
        sum += ended.0.min(to).saturating_sub(healed.0.max(from));
        // Periods may overlap, and their common time counts once.
        from = from.max(ended.0);
    }
    sum
}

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
    /// Some nodes got requests after the heal, but served no client or did not catch up.
    Never {
        /// These nodes.
        missing: Vec<NodeId>,
        /// How long after the heal one of them was last seen unrecovered.
        at_least: Micros,
    },
}

/// The reason why it is unknown whether the nodes of a target have caught up.
pub(crate) const NO_POSITIONS: &str =
    "the target reports no `applied` and `committed`, and no `lag`";

/// The longest recovery or outage among some faults, as far as it is known.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LongestDuration {
    /// No fault was measured.
    Unknown,
    /// The exact duration.
    Exactly(Micros),
    /// A lower bound, and the reason why no more is known.
    AtLeast(Micros, String),
}

impl LongestDuration {
    /// Returns the maximum. If one duration is only a lower bound, so is the result.
    pub(super) fn combine(
        durations: impl Iterator<Item = LongestDuration> + Clone,
    ) -> LongestDuration {
        let exact = durations.clone().filter_map(|duration| duration.exact()).max();
        match durations.max().unwrap_or(LongestDuration::Unknown) {
            LongestDuration::AtLeast(time, why) => {
                LongestDuration::AtLeast(time.max(exact.unwrap_or(time)), why)
            }
            longest => longest,
        }
    }

    /// Returns the duration if it is known exactly.
    pub fn exact(&self) -> Option<Micros> {
        match self {
            LongestDuration::Exactly(time) => Some(*time),
            LongestDuration::Unknown | LongestDuration::AtLeast(..) => None,
        }
    }
}

impl Recovery {
    pub(super) fn duration(&self) -> LongestDuration {
        match self {
            Recovery::After(time) => LongestDuration::Exactly(*time),
            Recovery::Served(time) => LongestDuration::AtLeast(*time, NO_POSITIONS.to_string()),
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
            Recovery::NotObserved | Recovery::Served(_) | Recovery::Never { .. } => None,
        }
    }
}

/// Measures the outage of one fault in the group that it hit hardest, and returns that group too.
pub fn worst_service(
    history: &History,
    groups: &Groups,
    fault: &FaultRecord,
) -> (Service, GroupId) {
    let mut services: Vec<(Service, GroupId)> = Vec::new();
    for (group, operations) in groups.operations(history) {
        let service = service_of(&operations, fault);
        services.push((bounded(service, &operations, last_write(history)), group));
    }

    match services.iter().copied().max_by_key(|(service, _)| service.possible_outage()) {
        // Without known groups, all operations count as one group.
        None => (service_of(&Vec::from_iter(&history.operations), fault), GroupId::DEFAULT),
        // The group with the highest upper bound need not have the highest lower bound.
        Some((Service::Sparse { at_least, at_most }, group)) => {
            let lower_bounds = services
                .iter()
                .filter_map(|(service, group)| Some((service.certain_outage()?, *group)));
            let (at_least, group) = lower_bounds.max().unwrap_or((at_least, group));
            (Service::Sparse { at_least, at_most }, group)
        }
        Some(worst) => worst,
    }
}

/// Returns when the last write of the load was sent.
fn last_write(history: &History) -> Micros {
    let last = history.operations.iter().rfind(|op| !op.is_final && !op.op.is_read());
    last.map_or(Micros(0), |write| write.invoked.at)
}

/// Replaces the outage of a group by a lower and an upper bound if it contains a *pause*: a time longer
/// than [`PAUSE_MAX`] in which no write to the group was pending. The group may have been able to serve
/// then, so only the longest stretch without a pause is certain.
///
/// `operations` are those of the group, and `last_write` is when the last write of the load was sent.
fn bounded(service: Service, operations: &[&Operation], last_write: Micros) -> Service {
    let (from, until) = match service {
        Service::Lost { from, until } => (from, until),
        Service::NotRestored { from, .. } => (from, last_write),
        other => return other,
    };

    let pending = operations
        .iter()
        .filter(|op| !op.op.is_read() && ended_at(op) > from && op.invoked.at < until)
        .map(|write| Window { from: write.invoked.at, to: ended_at(write).min(until) });
    // An empty interval at the end reveals a pause after the last write.
    let end = Window { from: until, to: until };

    // `stretch` grows with each write, and begins anew after a pause.
    let mut stretch = Window { from, to: from };
    let mut at_least = Micros(0);
    for write in pending.chain([end]) {
        if write.from > stretch.to + PAUSE_MAX {
            stretch.from = write.from;
        }
        stretch.to = stretch.to.max(write.to);
        at_least = at_least.max(stretch.length());
    }

    let has_paused = stretch.from != from;
    if has_paused {
        Service::Sparse { at_least, at_most: Window { from, to: until }.length() }
    } else {
        service
    }
}

/// Measures the outage that a fault caused among some operations: the longest gap between successful
/// writes in which a write failed or was slow. Gaps shorter than [`STRETCH_MIN`] are normal and do not
/// count. If the writes end in a gap, the result is that gap, of which only a lower bound is known.
fn service_of(operations: &[&Operation], fault: &FaultRecord) -> Service {
    let Some(in_force) = fault.in_force else { return Service::NoFault };
    let healed = fault.ended().unwrap_or(Micros(u64::MAX));
    // A gap that begins just after the heal still belongs to the fault: a node that rejoins can make the
    // leader step down.
    let last_gap_start = Micros(healed.0.saturating_add(HEALING.0));

    let writes: Vec<&Operation> =
        operations.iter().copied().filter(|op| !op.is_final && !op.op.is_read()).collect();
    let mut successes: Vec<Micros> =
        writes.iter().filter_map(|write| succeeded_at(write)).collect();
    successes.sort_unstable();

    let mut gap_start = in_force;
    let mut longest: Option<Window> = None;
    for success in successes.into_iter().filter(|at| *at >= in_force) {
        let gap = Window { from: gap_start, to: success };
        let is_longest = longest.is_none_or(|longest| longest.length() < gap.length());
        if gap.length() >= STRETCH_MIN && is_longest && has_unserved_write(&writes, gap) {
            longest = Some(gap);
        }

        gap_start = success;
        if gap_start > last_gap_start {
            return outage(longest);
        }
    }

    // No success ends the last gap. It is an outage only if clients were still sending writes.
    let last_sent = writes.iter().map(|write| write.invoked.at).max();
    if let Some(last) = last_sent
        && last >= gap_start + STRETCH_MIN
    {
        let at_least = Window { from: gap_start, to: last }.length();
        if last >= healed {
            return Service::NotRestored { from: gap_start, at_least };
        }
        // The clients stopped before the heal, so it is unknown whether that ended the outage.
        return Service::NotObserved { last_sent, at_least: Some(at_least) };
    }
    // All writes had ended before the fault, so none could show an outage.
    if writes.iter().all(|write| ended_at(write) < in_force) {
        return Service::NotObserved { last_sent, at_least: None };
    }
    outage(longest)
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
    let end_of_run = events.iter().map(|record| record.us).max().unwrap_or(healed);
    let others: Vec<&FaultRecord> = faults.iter().filter(|other| other.id != fault.id).collect();

    // Durations count from the end of TCP's backoff after the heal, since the store cannot recover sooner.
    let mut tally = RecoveryTally::new(end_of_backoff(faults, fault, healed));
    for node in NodeId::first(nodes) {
        let catch_up = match caught_up.get(&node) {
            Some(at) => CatchUp::At(*at),
            // If no node at all was seen to catch up, the target is taken not to report its positions.
            None if caught_up.is_empty() => CatchUp::NotReported,
            None => CatchUp::NotUntil(end_of_run),
        };
        // If nothing is known about one node, the time until all had recovered is unknown too.
        let Some(seen) = node_recovery(load, node, healed, catch_up) else {
            return Recovery::NotObserved;
        };

        // If another fault kept the node from recovering, the time from its start is not charged to this
        // fault: the node counts as recovered then.
        let blocking = others.iter().filter(|other| can_block(other, node, nodes));
        let kept_away = blocking.filter_map(|other| kept_away_since(other, healed, seen)).min();
        match (kept_away, seen) {
            (Some(other_began), _) => tally.add_recovered(other_began),
            (None, NodeRecovery::Recovered(at)) => tally.add_recovered(at),
            (None, NodeRecovery::Missing(until)) => tally.add_missing(&[node], until),
        }
    }

    // The groups of a sharded store must recover too.
    tally.add_groups(history, &Groups::from_events(events), &others, healed);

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

/// Returns the time from a heal until the `others` can keep the group of these `members` from serving.
/// What happens after that belongs to those faults. The window contains nothing if they already can.
///
/// A group must go on serving while they hit only followers, and fewer than half of its members.
fn until_group_is_blocked(others: &[&FaultRecord], members: &[NodeId], healed: Micros) -> Window {
    let mut unhealed = others.to_vec();
    unhealed.retain(|other| other.healed.is_none_or(|to| to > healed));
    unhealed.sort_by_key(|other| other.requested);

    let mut hit: BTreeSet<NodeId> = BTreeSet::new();
    for other in unhealed {
        let Some(requested) = other.requested else { continue };
        hit.extend(other.victims.iter().filter(|victim| members.contains(victim)));

        let hits_only_followers = !other.victims.is_empty() && other.leaders.is_empty();
        if !hits_only_followers || hit.len() * 2 >= members.len() {
            return Window { from: healed, to: requested };
        }
    }
    Window { from: healed, to: Micros(u64::MAX) }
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
}

impl RecoveryTally {
    fn new(since: Micros) -> RecoveryTally {
        RecoveryTally { since, slowest: Micros(0), missing: Vec::new(), missing_for: Micros(0) }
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
        let mut members_at_heal = groups.members(healed);
        for (group, operations) in groups.operations(history) {
            let members = members_at_heal.remove(&group).unwrap_or_default();
            let window = until_group_is_blocked(others, &members, healed);

            match group_recovery(&operations, window, last_write(history)) {
                Some(NodeRecovery::Recovered(at)) => self.add_recovered(at),
                Some(NodeRecovery::Missing(until)) => {
                    let members = groups.members(until).remove(&group).unwrap_or_default();
                    self.add_missing(&members, until);
                }
                None => {}
            }
        }
    }

    /// Returns the recovery of all. Unless `is_catch_up_known`, the nodes are only known to have served.
    fn finish(mut self, is_catch_up_known: bool) -> Recovery {
        self.missing.sort();
        self.missing.dedup();

        if !self.missing.is_empty() {
            Recovery::Never { missing: self.missing, at_least: self.missing_for }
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

/// Returns the start of the fault `other` if it kept a node from recovering after the heal at `healed`.
/// `seen` is what was observed of that node.
fn kept_away_since(other: &FaultRecord, healed: Micros, seen: NodeRecovery) -> Option<Micros> {
    let from = other.requested?;
    let to = other.heal_requested.unwrap_or(Micros(u64::MAX));
    if other.in_force.is_none() || to <= healed {
        return None;
    }

    let was_kept_away = match seen {
        // A node that came back during the other fault was not kept away by it.
        NodeRecovery::Recovered(at) => from < at && at >= to,
        NodeRecovery::Missing(until) => from < until,
    };
    was_kept_away.then_some(from)
}

/// Leaves out the load that the final audit resumes. No node was asked in the time before that.
fn until_end_of_load<'h>(history: &'h History, events: &[EventRecord]) -> &'h [Operation] {
    let ended = events.iter().find(|record| matches!(record.event, Event::LoadEnded { .. }));
    let is_earlier = |operation: &Operation| ended.is_none_or(|end| operation.invoked.at <= end.us);
    &history.operations[..history.operations.partition_point(is_earlier)]
}

/// When a node had applied everything that was committed at a heal.
#[derive(Clone, Copy)]
enum CatchUp {
    At(Micros),
    /// The node had not caught up by this time, the end of the run.
    NotUntil(Micros),
    /// The target reports no positions.
    NotReported,
}

/// The observed state of a node after a heal.
#[derive(Clone, Copy)]
enum NodeRecovery {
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
    let writes = operations.iter().filter(|op| !op.op.is_read() && op.invoked.at >= window.from);
    let served = writes.clone().filter_map(|write| succeeded_at(write)).min();
    let until = served.map_or(window.to, |at| at.min(window.to));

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

/// Whether a fault can keep a node from serving: it hits that node, the leader, or half of all nodes.
fn can_block(fault: &FaultRecord, node: NodeId, nodes: u16) -> bool {
    fault.victims.contains(&node)
        || !fault.leaders.is_empty()
        || fault.victims.len() * 2 >= usize::from(nodes)
}

fn outage(longest: Option<Window>) -> Service {
    longest.map_or(Service::Uninterrupted, |gap| Service::Lost { from: gap.from, until: gap.to })
}

/// Returns the completion time, or the maximum time for a pending operation.
pub(super) fn ended_at(operation: &Operation) -> Micros {
    operation.completed.map_or(Micros(u64::MAX), |stamp| stamp.at)
}

/// Returns the completion time of a successful operation.
pub(super) fn succeeded_at(operation: &Operation) -> Option<Micros> {
    match operation.outcome {
        Outcome::Ok(_) => operation.completed.map(|stamp| stamp.at),
        Outcome::Fail(_) | Outcome::Info(_) => None,
    }
}

/// Whether a write that was pending in this interval failed or was slow. If not, the clients were
/// idle.
fn has_unserved_write(writes: &[&Operation], gap: Window) -> bool {
    writes.iter().any(|write| {
        let began = write.invoked.at;
        let ended = ended_at(write);
        let unserved =
            succeeded_at(write).is_none() || ended.0.saturating_sub(began.0) >= STRETCH_MIN.0;
        began < gap.to && ended > gap.from && unserved
    })
}

#[cfg(test)]
mod tests;
