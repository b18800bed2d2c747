//! The outage of a fault: for how long no write succeeded, in the store or in one of its groups.

use splitbrain_workloads::history::{History, Micros, Operation};

use super::{HEALING, LongestDuration, PAUSE_MAX, STRETCH_MIN, ended_at, last_write, succeeded_at};
use crate::measure::Window;
use crate::measure::groups::Groups;
use crate::record::{Event, EventRecord, FaultRecord, GroupId};
use crate::units;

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
        /// The start of the longest time in which its writes kept failing.
        from: Micros,
        /// The length of that time.
        at_least: Micros,
        /// The upper bound: the gap between two successful writes; `None` if no success ended it.
        at_most: Option<Micros>,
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
    fn outage(self) -> LongestDuration {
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
            Service::Sparse { at_most: Some(at_most), .. } => LongestDuration::Exactly(at_most),
            other => other.outage(),
        }
    }

    /// Returns the part of the outage that was observed; `None` if there was none.
    fn certain_outage(self) -> Option<Window> {
        match self {
            Service::Lost { from, until } => Some(Window { from, to: until }),
            Service::NotRestored { from, at_least } | Service::Sparse { from, at_least, .. } => {
                Some(Window { from, to: from + at_least })
            }
            Service::NotObserved { last_sent: Some(last), at_least: Some(length) } => {
                Some(Window { from: last - length, to: last })
            }
            Service::NoFault | Service::Uninterrupted | Service::NotObserved { .. } => None,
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

/// Returns the length of an outage without the time in which TCP was backing off after the heals of
/// `faults`.
pub(super) fn length_without_backoff(outage: Window, faults: &[FaultRecord]) -> Micros {
    outage.length() - Micros(backoff_between(faults, outage.from.0, outage.to.0))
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

/// Measures the outage of one fault in the group that it hit hardest, and returns that group too.
pub fn worst_service(
    history: &History,
    events: &[EventRecord],
    fault: &FaultRecord,
) -> (Service, GroupId) {
    let groups = Groups::from_events(events);
    worst(&services(history, &groups, end_of_demand(history, events), fault))
}

/// Returns until when the clients are known to have had work for the store: until they sent their last
/// operation or, if all of them were waiting then, until the first was free again.
///
/// [`Event::LoadEnded`] is too late for that, because it waits for the timeouts of the open operations.
pub(crate) fn end_of_demand(history: &History, events: &[EventRecord]) -> Micros {
    let load = history.operations.iter().filter(|op| !op.is_final);
    let last_sent = load.clone().map(|op| op.invoked.at).max().unwrap_or_default();
    let open_until: Vec<Micros> = load.map(ended_at).filter(|end| *end > last_sent).collect();

    match events.first().map(|record| &record.event) {
        Some(Event::Setup(setup)) if open_until.len() >= usize::from(setup.clients) => {
            open_until.into_iter().min().unwrap_or(last_sent)
        }
        _ => last_sent,
    }
}

/// Measures the outages of one fault in every group. A group can have two; see [`services_of`].
pub(crate) fn services(
    history: &History,
    groups: &Groups,
    end_of_demand: Micros,
    fault: &FaultRecord,
) -> Vec<(Service, GroupId)> {
    let mut services = Vec::new();
    for (group, operations) in groups.operations(history) {
        for service in services_of(&operations, end_of_demand, fault) {
            services.push((bounded(service, &operations, last_write(history)), group));
        }
    }

    // Without known groups, all operations count as one group.
    if services.is_empty() {
        for service in services_of(&Vec::from_iter(&history.operations), end_of_demand, fault) {
            services.push((service, GroupId::DEFAULT));
        }
    }
    services
}

/// Returns the outage that may have been the longest. One without an end comes before all that ended.
pub(crate) fn worst(services: &[(Service, GroupId)]) -> (Service, GroupId) {
    match services.iter().copied().max_by_key(|(service, _)| service.possible_outage()) {
        None => (Service::NoFault, GroupId::DEFAULT),
        // The group with the highest upper bound need not have the highest lower bound.
        Some((Service::Sparse { from, at_least, at_most }, group)) => {
            let certain = services
                .iter()
                .filter_map(|(service, group)| Some((service.certain_outage()?, *group)));
            let lower_bounds = certain.map(|(outage, group)| (outage.length(), group, outage.from));
            let (at_least, group, from) = lower_bounds.max().unwrap_or((at_least, group, from));
            (Service::Sparse { from, at_least, at_most }, group)
        }
        Some(worst) => worst,
    }
}

/// Returns the longest of a fault's outages, without the time in which TCP was backing off after the heals
/// of `faults`. If the length of the [`worst`] is unknown, the others can still raise the lower bound.
pub(crate) fn unavailability(
    services: &[(Service, GroupId)],
    faults: &[FaultRecord],
) -> LongestDuration {
    let certain = services.iter().filter_map(|(service, _)| service.certain_outage());
    let lengths = certain.map(|outage| length_without_backoff(outage, faults));
    let longest = lengths.max().unwrap_or_default();

    let (service, _) = worst(services);
    match service.outage() {
        LongestDuration::Unknown => LongestDuration::Unknown,
        LongestDuration::Exactly(_) => LongestDuration::Exactly(longest),
        LongestDuration::AtLeast(_, why) => LongestDuration::AtLeast(longest, why),
    }
}

/// Replaces the outage of a group by a lower and an upper bound if it contains a *pause*: a time longer
/// than [`PAUSE_MAX`] in which no write to the group was pending. The group may have been able to serve
/// then, so only the longest stretch without a pause is certain.
///
/// `operations` are those of the group, and `last_write` is when the last write of the load was sent.
pub(super) fn bounded(service: Service, operations: &[&Operation], last_write: Micros) -> Service {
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
    let mut longest = stretch;
    for write in pending.chain([end]) {
        if write.from > stretch.to + PAUSE_MAX {
            stretch.from = write.from;
        }
        stretch.to = stretch.to.max(write.to);
        if stretch.length() > longest.length() {
            longest = stretch;
        }
    }

    let has_paused = stretch.from != from;
    if !has_paused {
        return service;
    }
    Service::Sparse { from: longest.from, at_least: longest.length(), at_most: service.lost_for() }
}

/// Measures the outage that a fault caused among some operations: the longest gap between successful
/// writes in which a write failed or was slow. Gaps shorter than [`STRETCH_MIN`] are normal and do not
/// count. If the writes end in a gap, that gap is a second result, of which only a lower bound is known.
fn services_of(
    operations: &[&Operation],
    end_of_demand: Micros,
    fault: &FaultRecord,
) -> Vec<Service> {
    let Some(in_force) = fault.in_force else { return vec![Service::NoFault] };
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
            return vec![outage(longest)];
        }
    }

    // No success ends the last gap. It is an outage only if clients were still sending writes.
    let last_sent = writes.iter().map(|write| write.invoked.at).max();
    if let Some(last) = last_sent
        && last >= gap_start + STRETCH_MIN
    {
        let at_least = Window { from: gap_start, to: last }.length();
        if last >= healed {
            return vec![outage(longest), Service::NotRestored { from: gap_start, at_least }];
        }
        // The clients stopped before the heal, so it is unknown whether that ended the outage.
        return vec![outage(longest), Service::NotObserved { last_sent, at_least: Some(at_least) }];
    }

    // Clients that wait for their writes send no new ones, which could have shown the length of the outage.
    let waited_until = writes.iter().map(|write| ended_at(write).min(end_of_demand)).max();
    if waited_until.is_some_and(|until| until >= gap_start + STRETCH_MIN) {
        let at_least = last_sent.map(|last| last.saturating_sub(gap_start));
        return vec![outage(longest), Service::NotObserved { last_sent, at_least }];
    }

    // All writes had ended before the fault, so none could show an outage.
    if writes.iter().all(|write| ended_at(write) < in_force) {
        return vec![Service::NotObserved { last_sent, at_least: None }];
    }
    vec![outage(longest)]
}

fn outage(longest: Option<Window>) -> Service {
    longest.map_or(Service::Uninterrupted, |gap| Service::Lost { from: gap.from, until: gap.to })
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
