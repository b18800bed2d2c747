//! The gates that check each [`Invariant`] against the status that the nodes report.
//!
//! For example, if n1 reports that it leads epoch 4, and n2 later reports that it leads epoch 4
//! too, election safety is broken. Polling only samples a node's states, so a gate that held just
//! means that no poll saw a violation.

use std::collections::BTreeMap;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{
    Check, CheckName, Decrease, Event, EventRecord, FaultId, FaultRecord, Invariant, Leadership,
    OnData, Outcome, ProcessChange, Proof, units,
};

use crate::facts::Facts;
use crate::measure::final_restart;

/// An invariant violation. Violations sort by time.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Violation {
    /// When we saw the violation.
    at: Micros,
    /// What we saw, in words.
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
            describe(&violations, run).map_or(Outcome::Held(held.clone()), Outcome::Broken);
        gates.push(Check::new(CheckName::Invariant(invariant), rule(invariant), outcome));
    }
    gates
}

/// Returns the request time and ID of the first fault that may destroy synced data.
fn first_destructive_fault(faults: &[FaultRecord]) -> Option<(Micros, FaultId)> {
    let destructive =
        faults.iter().filter(|fault| fault.on_data.is_some_and(OnData::is_destructive));
    destructive.filter_map(|fault| Some((fault.requested?, fault.id))).min()
}

fn events_before(events: &[EventRecord], end: Micros) -> &[EventRecord] {
    let count = events.iter().take_while(|record| record.us < end).count();
    &events[..count]
}

/// Returns an invariant's rule in human-readable form.
fn rule(invariant: Invariant) -> &'static str {
    match invariant {
        Invariant::ElectionSafety => "no epoch has two leaders",
        Invariant::MonotonicEpoch => "epochs never decrease",
        Invariant::MonotonicCommit => "a running node's committed position never decreases",
        Invariant::DurableEpoch => "a node keeps its epoch across a restart",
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
        Invariant::MonotonicCommit | Invariant::DurableEpoch => {
            decreases(events, faults, invariant)
        }
    }
}

/// Describes the first violation; `None` if there is none.
fn describe(violations: &[Violation], run: &Facts<'_>) -> Option<Proof> {
    let Violation { at, what } = violations.iter().min()?;
    let mut observed = format!("{what}{}", last_fault(run, *at));
    if violations.len() > 1 {
        observed += &format!("; {} more", violations.len() - 1);
    }

    Some(Proof { at: Some(*at), ..Proof::new(observed) })
}

fn leaderships(events: &[EventRecord]) -> impl Iterator<Item = (Micros, Leadership)> {
    events.iter().filter_map(|record| match record.event {
        Event::Led(leadership) => Some((record.us, leadership)),
        _ => None,
    })
}

/// Returns the times when a node's process started or exited.
fn restarts(events: &[EventRecord], of: NodeId) -> impl Iterator<Item = (Micros, &ProcessChange)> {
    events.iter().filter_map(move |record| match &record.event {
        Event::Process { change: ProcessChange::Stopped | ProcessChange::Continued, .. } => None,
        Event::Process { node, change, .. } if *node == of => Some((record.us, change)),
        _ => None,
    })
}

/// Finds nodes that led a group in an epoch that another node had already led.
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

/// Finds epochs or commit positions that decreased. In general a restart may lower both: the commit
/// index is volatile, and a node can report an epoch before storing it. So only `durable-epoch` is
/// about the decreases across a restart, and the other invariants are about the rest.
fn decreases(
    events: &[EventRecord],
    faults: &[FaultRecord],
    invariant: Invariant,
) -> Vec<Violation> {
    let mut violations = Vec::new();
    for record in events {
        let (number, decrease) = match (&record.event, invariant) {
            (Event::EpochFell(fell), Invariant::MonotonicEpoch | Invariant::DurableEpoch) => {
                ("epoch", *fell)
            }
            (Event::CommitFell(fell), Invariant::MonotonicCommit) => ("committed position", *fell),
            _ => continue,
        };
        let Decrease { node, group, from, to, since, was_silent } = decrease;
        let spans_restart =
            was_silent || may_have_restarted(node, since, record.us, events, faults);
        if spans_restart != (invariant == Invariant::DurableEpoch) {
            continue;
        }

        let at = units::moment(record.us);
        let group = group.suffix();
        let what = format!("the {number} of {node}{group} fell from {from} to {to} at {at}");
        violations.push(Violation { at: record.us, what });
    }
    violations
}

/// Returns whether, between `from` and `to`, we saw a node exit or start, or it was under a fault
/// that may restart it.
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

/// Finds nodes that led an epoch that was already over when their process started. A majority
/// stores an epoch before it gets a leader, so from then on no earlier epoch can be won. Processes
/// that started earlier are exempt, since they can still receive late votes.
fn old_epochs(events: &[EventRecord]) -> Vec<Violation> {
    leaderships(events).filter_map(|(at, leadership)| old_epoch(events, at, leadership)).collect()
}

/// Helper for [`old_epochs`]: checks one leadership claim, seen at `at`.
fn old_epoch(events: &[EventRecord], at: Micros, leadership: Leadership) -> Option<Violation> {
    let Leadership { node, group, epoch } = leadership;

    // A status response can be recorded after the process exited, so it may come from the previous
    // process.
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

/// Names the last fault to start before a violation.
fn last_fault(run: &Facts<'_>, at: Micros) -> String {
    if final_restart(run.events).is_some_and(|restart| restart <= at) {
        return ", after the final restart of all nodes".to_string();
    }

    let earlier =
        run.faults.iter().filter(|fault| fault.requested.is_some_and(|began| began <= at));
    match earlier.max_by_key(|fault| fault.requested) {
        Some(fault) => format!(", after fault {} ({})", fault.id.0, fault.kind),
        None => ", before any fault".to_string(),
    }
}
