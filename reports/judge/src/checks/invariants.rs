//! The gates for the [`Invariant`]s of the nodes' status.
//!
//! Polls see only some of a node's states, so a gate that held says only that none of them saw a violation.

use std::collections::BTreeMap;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{
    Check, CheckName, Decrease, Event, EventRecord, FaultId, FaultRecord, Invariant, Leadership,
    OnData, Outcome, ProcessChange, units,
};

use crate::facts::Facts;

/// A violation of an invariant. Ordered by time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Violation {
    /// The time at which it was seen.
    at: Micros,
    /// Its description.
    what: String,
}

/// Returns a gate for each of the target's invariants.
pub(crate) fn gates(run: &Facts<'_>) -> Vec<Check> {
    // Consensus assumes that synced data is never lost, so nothing is checked after a fault that may
    // destroy such data.
    let first_destructive = first_destructive_fault(&run.faults);
    let events = match first_destructive {
        Some((requested, _)) => events_before(run.events, requested),
        None => run.events,
    };

    let held = match first_destructive {
        Some((_, fault)) => format!("no violation until fault {}, which may destroy data", fault.0),
        None => "no violation seen".to_string(),
    };

    let mut gates = Vec::new();
    for &invariant in Invariant::ALL.iter().filter(|one| run.setup.invariants.contains(one)) {
        let violations = find_violations(invariant, events, &run.faults);
        let outcome =
            describe(&violations, &run.faults).map_or(Outcome::Held(held.clone()), Outcome::broken);
        gates.push(Check::new(CheckName::Invariant(invariant), rule(invariant), outcome));
    }
    gates
}

/// Returns the time of the request and the id of the first fault that may destroy synced data.
fn first_destructive_fault(faults: &[FaultRecord]) -> Option<(Micros, FaultId)> {
    let destructive =
        faults.iter().filter(|fault| fault.on_data.is_some_and(OnData::is_destructive));
    destructive.filter_map(|fault| Some((fault.requested?, fault.id))).min()
}

fn events_before(events: &[EventRecord], end: Micros) -> &[EventRecord] {
    let count = events.iter().take_while(|record| record.us < end).count();
    &events[..count]
}

/// Returns the rule of an invariant's gate, for people.
fn rule(invariant: Invariant) -> &'static str {
    match invariant {
        Invariant::ElectionSafety => "no epoch has two leaders",
        Invariant::MonotonicEpoch => "epochs never decrease",
        Invariant::MonotonicCommit => "a running node's committed position never decreases",
    }
}

fn find_violations(
    invariant: Invariant,
    events: &[EventRecord],
    faults: &[FaultRecord],
) -> Vec<Violation> {
    match invariant {
        Invariant::ElectionSafety => two_leaders(events),
        Invariant::MonotonicEpoch => {
            let mut violations = decreases(events, faults, invariant);
            violations.extend(old_epochs(events));
            violations
        }
        Invariant::MonotonicCommit => decreases(events, faults, invariant),
    }
}

/// Describes the first violation; `None` if there is none.
fn describe(violations: &[Violation], faults: &[FaultRecord]) -> Option<String> {
    let Violation { at, what } = violations.iter().min()?;
    let mut observed = format!("{what}{}", last_fault(faults, *at));
    if violations.len() > 1 {
        observed += &format!("; {} more", violations.len() - 1);
    }

    Some(observed)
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

/// Finds the nodes that led an epoch of a group which another node had led first.
fn two_leaders(events: &[EventRecord]) -> Vec<Violation> {
    let mut first_leaders = BTreeMap::new();
    let mut violations = Vec::new();
    for (at, Leadership { node, group, epoch }) in leaderships(events) {
        let (first_at, other) = *first_leaders.entry((group, epoch)).or_insert((at, node));
        if other == node {
            continue;
        }

        let then = units::moment(first_at);
        let now = units::moment(at);
        let group = group.suffix();
        let what = format!(
            "{other} was leader in epoch {epoch}{group} at {then}, and so was {node} at {now}"
        );
        violations.push(Violation { at, what });
    }
    violations
}

/// Finds the numbers that fell within one process. A restart may lower both: the commit index is
/// volatile, and a node can report an epoch before it has stored it.
fn decreases(
    events: &[EventRecord],
    faults: &[FaultRecord],
    invariant: Invariant,
) -> Vec<Violation> {
    let mut violations = Vec::new();
    for record in events {
        let (number, decrease) = match (&record.event, invariant) {
            (Event::EpochFell(fell), Invariant::MonotonicEpoch) => ("epoch", *fell),
            (Event::CommitFell(fell), Invariant::MonotonicCommit) => ("committed position", *fell),
            _ => continue,
        };
        let Decrease { node, group, from, to, since } = decrease;
        if may_have_restarted(node, since, record.us, events, faults) {
            continue;
        }

        let at = units::moment(record.us);
        let group = group.suffix();
        let what = format!("the {number} of {node}{group} fell from {from} to {to} at {at}");
        violations.push(Violation { at: record.us, what });
    }
    violations
}

/// Returns whether a node was seen to exit or start between two times, or was then under a fault that
/// may restart it.
fn may_have_restarted(
    node: NodeId,
    from: Micros,
    to: Micros,
    events: &[EventRecord],
    faults: &[FaultRecord],
) -> bool {
    let is_under_fault = faults.iter().any(|fault| {
        fault.may_restart
            && fault.victims.contains(&node)
            && fault.requested.is_some_and(|began| began <= to)
            && fault.healed.is_none_or(|healed| from <= healed)
    });
    is_under_fault || restarts(events, node).any(|(at, _)| from <= at && at <= to)
}

/// Finds the leaders of an epoch that was already over when their process started. A majority stores
/// an epoch before it has a leader, so no earlier one can be won from then on. An older process can
/// still get late votes.
fn old_epochs(events: &[EventRecord]) -> Vec<Violation> {
    leaderships(events).filter_map(|(at, leadership)| old_epoch(events, at, leadership)).collect()
}

/// Checks one leadership, which was seen at `at`, for [`old_epochs`].
fn old_epoch(events: &[EventRecord], at: Micros, leadership: Leadership) -> Option<Violation> {
    let Leadership { node, group, epoch } = leadership;

    // The answer can be recorded after its process has exited, so it may be from the one before.
    let (started_at, change) = restarts(events, node).take_while(|(time, _)| *time <= at).last()?;
    if *change != ProcessChange::Started {
        return None;
    }

    let (higher_at, higher) = leaderships(events)
        .filter(|(then, other)| *then < started_at && other.group == group && other.epoch > epoch)
        .max_by_key(|(_, other)| other.epoch)?;

    let then = units::moment(higher_at);
    let started = units::moment(started_at);
    let now = units::moment(at);
    let what = format!(
        "{} was leader in epoch {}{} at {then}, but {node}, started at {started}, was leader in \
         epoch {epoch} at {now}",
        higher.node,
        higher.epoch,
        group.suffix()
    );
    Some(Violation { at, what })
}

/// Names the fault that began last before a violation.
fn last_fault(faults: &[FaultRecord], at: Micros) -> String {
    let earlier = faults.iter().filter(|fault| fault.requested.is_some_and(|began| began <= at));
    match earlier.max_by_key(|fault| fault.requested) {
        Some(fault) => format!(", after fault {} ({})", fault.id.0, fault.kind),
        None => ", before any fault".to_string(),
    }
}
