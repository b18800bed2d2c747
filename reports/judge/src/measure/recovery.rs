//! Recovery: the time from a heal until the outage is over at every node and in every group, and
//! every node has applied everything that was committed at the heal.
//!
//! A single response doesn't end an outage. If a later gap is unusually long, and longer than the
//! store had been serving before it, the outage continues. For example, if the store serves a write
//! 1 s after the heal, but 100 ms later fails all writes for 2 s, recovery took about 3 s, not 1 s.
//!
//! If another fault starts before the store has recovered, the lower bound stops there, while the
//! upper bound keeps growing.

use std::collections::BTreeMap;

use splitbrain_history::operation::{NodeId, OpKind};
use splitbrain_history::{History, Micros, Operation};
use splitbrain_record::{Event, EventRecord, FaultRecord, Interval, Window};

use super::doubt::Doubt;
use super::gaps::{self, Gap, OUTAGE_MIN};
use super::outage::{Outages, STABLE, is_caused_at};
use super::{END, MeasureInput};
use crate::measure::members::members_at;

/// Any longer wait may continue an outage, no matter how slow the store was before the faults.
const USUAL_MAX: Micros = Micros(1_000_000);

/// Measures the recovery from each fault in a run.
pub struct Recoveries<'a> {
    run: MeasureInput<'a>,
    /// The gaps for the whole store, for each group, and for each node that serves clients.
    services: Vec<Vec<Gap>>,
    /// When the first fault started. The store was healthy until then.
    first_fault: Micros,
}

/// Bounds on when something recovered. `latest` is [`END`] if we never saw it recover.
#[derive(Clone, Copy)]
struct Moment {
    earliest: Micros,
    latest: Micros,
}

impl<'a> Recoveries<'a> {
    /// Finds each node's gaps.
    pub fn new(run: MeasureInput<'a>, outages: &Outages) -> Recoveries<'a> {
        let first_fault = super::main_faults(run.faults).filter_map(FaultRecord::began).min();
        let first_fault = first_fault.unwrap_or(END);

        let mut services: Vec<Vec<Gap>> =
            outages.gaps.iter().map(|(_, gaps)| gaps.clone()).collect();

        // In a sharded store, a node may only serve the groups it leads, so we look at groups
        // instead of nodes.
        if outages.gaps.iter().all(|(group, _)| group.is_default()) {
            let nodes = served_by_every_node(run.history, first_fault);
            services.extend(nodes.iter().map(|requests| gaps::find(requests, run.load.from)));
        }
        Recoveries { run, services, first_fault }
    }

    /// Returns the recovery from a fault, or `None` if it was not healed.
    pub fn after(&self, fault: &FaultRecord, doubt: &Doubt) -> Option<Interval> {
        let healed = fault.in_force.and(fault.healed)?;
        let outlasts =
            |other: &&FaultRecord| other.ended().is_none_or(|end| Some(end) > fault.ended());
        let later = self.run.faults.iter().filter(outlasts);
        let next_fault = later.clone().filter_map(FaultRecord::began).min().unwrap_or(END);
        let blocking = later.filter(|other| other.is_blocking());
        let blocked: Vec<Window> = blocking.filter_map(Window::from_fault).collect();

        let mut moments = self.catch_ups(fault);
        moments.extend(self.services.iter().map(|gaps| self.end_of_outage(gaps, healed, &blocked)));

        let intervals = moments.into_iter().map(|moment| {
            let certain = Window { from: healed, to: moment.earliest.min(next_fault) };
            doubt.interval(certain, Window { from: healed, to: moment.latest })
        });
        intervals.reduce(Interval::longer)
    }

    /// Returns when one service was back for good. If a gap starts while a later fault has
    /// `blocked` the store, we blame that fault instead.
    fn end_of_outage(&self, gaps: &[Gap], healed: Micros, blocked: &[Window]) -> Moment {
        // A slow or rate-limited store keeps its clients waiting even when it is healthy.
        let healthy = gaps.iter().take_while(|gap| gap.possible.to < self.first_fault);
        let usual = healthy.map(|gap| gap.waited.length()).max().unwrap_or_default();
        let unusual = OUTAGE_MIN.max(usual + usual);

        let mut back = Moment { earliest: healed, latest: healed };
        for gap in gaps.iter().filter(|gap| gap.possible.to > healed) {
            let spans_heal = gap.possible.contains(healed);
            let owns =
                |fault: &Window| fault.contains(gap.possible.from) || is_caused_at(gap, fault.from);
            if !spans_heal && blocked.iter().any(owns) {
                continue;
            }

            let served_since = |time| gap.possible.from.saturating_sub(time);
            if spans_heal || gap.certain.length() > served_since(back.earliest).max(unusual) {
                back.earliest = back.earliest.max(gap.certain.to);
            }

            let served = served_since(back.latest);
            let is_cut_short = gap.possible.to == END && served < STABLE;
            if spans_heal
                || is_cut_short
                || gap.waited.length() > served.max(unusual.min(USUAL_MAX))
            {
                back.latest = gap.possible.to;
            }
        }
        back
    }

    /// Returns when each node had applied everything that was committed when `fault` was healed.
    fn catch_ups(&self, fault: &FaultRecord) -> Vec<Moment> {
        let MeasureInput { history, events, load, .. } = self.run;
        if !reports_positions(events) {
            // A single node has nothing to catch up with.
            let latest = if history.header.nodes > 1 { END } else { Micros(0) };
            return vec![Moment { earliest: Micros(0), latest }];
        }

        let members = |at| members_at(history.header.nodes, events, at);
        let mut lasting_members = members(fault.healed.unwrap_or(END));
        lasting_members.retain(|node| members(END).contains(node));

        let never = Moment { earliest: load.to, latest: END };
        let mut moments: BTreeMap<NodeId, Moment> =
            lasting_members.into_iter().map(|node| (node, never)).collect();
        for record in events {
            if let Event::CaughtUp { fault: id, node } = record.event
                && id == fault.id
            {
                moments.insert(node, Moment { earliest: record.us, latest: record.us });
            }
        }
        moments.into_values().collect()
    }
}

/// Returns whether the nodes' status shows when they have caught up.
pub fn reports_positions(events: &[EventRecord]) -> bool {
    events.iter().any(|record| matches!(record.event, Event::Lag { .. } | Event::CaughtUp { .. }))
}

/// Returns each node's writes if healthy followers serve writes, and likewise each node's reads.
fn served_by_every_node(history: &History, first_fault: Micros) -> Vec<Vec<&Operation>> {
    // Lists are too rare to show when a node was back.
    let reads = history
        .operations
        .iter()
        .filter(|read| read.is_load() && read.op.kind() == OpKind::Read && !read.op.is_local());

    let mut served = Vec::new();
    for requests in [gaps::writes(&history.operations), reads.collect()] {
        let mut by_node = BTreeMap::<_, Vec<_>>::new();
        for request in requests {
            by_node.entry(request.first_node()).or_default().push(request);
        }
        if by_node.values().all(|requests| serves_when_healthy(requests, first_fault)) {
            served.extend(by_node.into_values());
        }
    }
    served
}

/// Returns whether a node served any request before the first fault. If it got no requests by then,
/// we consider all its requests.
fn serves_when_healthy(requests: &[&Operation], first_fault: Micros) -> bool {
    let is_early = |request: &Operation| gaps::ended_at(request) < first_fault;
    let has_early = requests.iter().any(|request| is_early(request));
    requests.iter().any(|request| request.reply().is_some() && (is_early(request) || !has_early))
}
