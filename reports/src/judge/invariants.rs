//! The gates for the [`Invariant`]s of the nodes' status.
//!
//! Polls see only some of a node's states, so they can prove that an invariant is broken but not that
//! it held. A gate is therefore listed only if it is broken, or was not checked to the end.

use std::collections::BTreeMap;

use splitbrain_workloads::history::Micros;
use splitbrain_workloads::operation::NodeId;

use super::facts::Facts;
use super::gates::{implicit, not_measured};
use crate::record::{
    Decrease, Event, EventRecord, FaultRecord, GateOutcome, GateRecord, Invariant, Leadership,
    OnData, ProcessChange, Quantity,
};
use crate::units;

/// The time at which a violation was seen, and its description.
type Violation = (Micros, String);

/// Returns a gate for each of the target's invariants that is violated, or was checked only in part.
pub(super) fn gates(run: &Facts<'_>) -> Vec<GateRecord> {
    // Consensus assumes that synced data is never lost, so nothing is checked after such a fault.
    let destructive =
        run.faults.iter().filter(|fault| fault.on_data.is_some_and(OnData::is_destructive));
    let first = destructive.filter_map(|fault| Some((fault.requested?, fault.id))).min();
    let end = first.map(|(at, _)| at);
    let count =
        run.events.iter().take_while(|record| end.is_none_or(|end| record.us < end)).count();
    let events = &run.events[..count];
    let decreases = |invariant| decreases(events, &run.faults, invariant);
    let gate = |invariant: Invariant| {
        let (rule, violations) = match invariant {
            Invariant::ElectionSafety => ("no epoch has two leaders", two_leaders(events)),
            Invariant::MonotonicEpoch => {
                ("epochs never fall", [decreases(invariant), old_epochs(events)].concat())
            }
            Invariant::MonotonicCommit => {
                ("a running node's committed position never falls", decreases(invariant))
            }
        };
        let Some((at, what)) = violations.iter().min() else {
            let (_, fault) = first?;
            let why = format!("not checked after fault {}, which may destroy data", fault.0);
            return Some(implicit(invariant.name(), rule, Quantity::Count(0), not_measured(why)));
        };
        let mut observed = format!("{what}{}", last_fault(&run.faults, *at));
        if violations.len() > 1 {
            observed += &format!("; {} more", violations.len() - 1);
        }
        let count = Some(Quantity::Count(violations.len() as u64));
        let reading = (GateOutcome::Broken, observed, count);
        Some(implicit(invariant.name(), rule, Quantity::Count(0), reading))
    };
    let checked = Invariant::ALL.into_iter().filter(|one| run.setup.invariants.contains(one));
    checked.filter_map(gate).collect()
}

fn leaderships(events: &[EventRecord]) -> impl Iterator<Item = (Micros, Leadership)> {
    events.iter().filter_map(|record| match record.event {
        Event::Led(leadership) => Some((record.us, leadership)),
        _ => None,
    })
}

/// Returns the times at which the process of a node exited or was started.
fn restarts(events: &[EventRecord], of: NodeId) -> impl Iterator<Item = (Micros, &ProcessChange)> {
    events.iter().filter_map(move |record| match &record.event {
        Event::Process { change: ProcessChange::Stopped | ProcessChange::Continued, .. } => None,
        Event::Process { node, change, .. } if *node == of => Some((record.us, change)),
        _ => None,
    })
}

fn two_leaders(events: &[EventRecord]) -> Vec<Violation> {
    let mut first = BTreeMap::new();
    let second = leaderships(events).filter_map(|(at, Leadership { node, group, epoch })| {
        let (then, other) = *first.entry((group, epoch)).or_insert((at, node));
        let (then, now, group) = (units::moment(then), units::moment(at), group.suffix());
        (other != node).then(|| {
            (at, format!("{other} led epoch {epoch}{group} at {then}, and so did {node} at {now}"))
        })
    });
    second.collect()
}

/// Finds the numbers that fell within one process. A restart may lower both: the commit index is
/// volatile, and a node can report an epoch before it has stored it.
fn decreases(
    events: &[EventRecord],
    faults: &[FaultRecord],
    invariant: Invariant,
) -> Vec<Violation> {
    let violation = |record: &EventRecord| {
        let (what, Decrease { node, group, from, to, since }) = match (&record.event, invariant) {
            (Event::EpochFell(fell), Invariant::MonotonicEpoch) => ("epoch", *fell),
            (Event::CommitFell(fell), Invariant::MonotonicCommit) => ("committed position", *fell),
            _ => return None,
        };
        let is_restarting = |fault: &FaultRecord| {
            fault.may_restart
                && fault.victims.contains(&node)
                && fault.requested.is_some_and(|began| began <= record.us)
                && fault.healed.is_none_or(|healed| since <= healed)
        };
        let has_restarted = faults.iter().any(is_restarting)
            || restarts(events, node).any(|(at, _)| since <= at && at <= record.us);
        let (at, group) = (units::moment(record.us), group.suffix());
        let text = format!("the {what} of {node}{group} fell from {from} to {to} at {at}");
        (!has_restarted).then_some((record.us, text))
    };
    events.iter().filter_map(violation).collect()
}

/// Finds the leaders of an epoch that was already over when their process started. A majority stores
/// an epoch before it has a leader, so no earlier one can be won from then on. An older process can
/// still get late votes.
fn old_epochs(events: &[EventRecord]) -> Vec<Violation> {
    let violation = |(at, Leadership { node, group, epoch }): (Micros, Leadership)| {
        // The answer can be recorded after its process has exited, so it may be from the one before.
        let (started, _) = restarts(events, node)
            .take_while(|(time, _)| *time <= at)
            .last()
            .filter(|(_, change)| **change == ProcessChange::Started)?;
        let (then, later) = leaderships(events)
            .filter(|(then, other)| *then < started && other.group == group && other.epoch > epoch)
            .max_by_key(|(_, other)| other.epoch)?;
        let (then, started, now) = (units::moment(then), units::moment(started), units::moment(at));
        let text = format!(
            "{} led epoch {}{} at {then}, but {node}, started at {started}, led epoch {epoch} at {now}",
            later.node,
            later.epoch,
            group.suffix()
        );
        Some((at, text))
    };
    leaderships(events).filter_map(violation).collect()
}

/// Names the fault that began last before a violation.
fn last_fault(faults: &[FaultRecord], at: Micros) -> String {
    let earlier = faults.iter().filter(|fault| fault.requested.is_some_and(|began| began <= at));
    match earlier.max_by_key(|fault| fault.requested) {
        Some(fault) => format!(", after fault {} ({})", fault.id.0, fault.kind),
        None => ", before any fault".to_string(),
    }
}
