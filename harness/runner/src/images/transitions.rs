//! Finds the *transitions* in a recorded run: the rare changes of a node's state, whose code has had
//! the least testing. They are a task, a change of members, and a snapshot's installation.
//!
//! Each is a fault's work on a node, and lasts until that node has caught up. For example, if n2
//! is down while the others acknowledge 300 writes, it installs a snapshot between its restart at
//! 4 s and the moment at 4.6 s when it has applied them all.

use std::ops::Range;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, EventRecord, FaultKind, FaultRecord};

use super::cuts::hash;

/// How long a transition lasts after the heal, if the node doesn't report that it has caught up.
const CATCH_UP: Micros = Micros(1_000_000);

/// One rare change at one node.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Transition {
    pub node: NodeId,
    pub period: Range<Micros>,
    /// A hash that similar transitions share, such as the runs of one task.
    pub kind: u64,
}

/// Lists the transitions in a run that began with these `members`. A node needs a snapshot once it has
/// missed `behind` of the `acknowledgements`.
pub(super) fn find(
    events: &[EventRecord],
    members: &[NodeId],
    acknowledgements: &[Micros],
    behind: Option<u32>,
) -> Vec<Transition> {
    let mut transitions = Vec::new();
    for record in events {
        let Event::FaultEnded(fault) = &record.event else { continue };
        let Some((start, kind)) = start_and_kind(fault, acknowledgements, behind) else { continue };

        // Every member stores the list of members, whichever node joins or leaves.
        let nodes = if fault.kind == FaultKind::Membership { members } else { &fault.victims };
        for &node in nodes {
            let end = end(events, fault, node).unwrap_or(record.us);
            transitions.push(Transition { node, period: start..end, kind });
        }
    }
    transitions
}

/// Returns when a fault's transition began and its kind, if it caused one.
fn start_and_kind(
    fault: &FaultRecord,
    acknowledgements: &[Micros],
    behind: Option<u32>,
) -> Option<(Micros, u64)> {
    if matches!(fault.kind, FaultKind::Task | FaultKind::Membership) {
        return Some((fault.requested?, hash((&fault.task, &fault.form))));
    }

    let is_absent = fault.may_restart || !fault.links.is_empty();
    let absence = fault.in_force?..fault.heal_requested?;
    let missed = acknowledgements.iter().filter(|at| absence.contains(at)).count();
    (is_absent && missed >= behind? as usize).then(|| (absence.end, hash("snapshot")))
}

fn end(events: &[EventRecord], fault: &FaultRecord, node: NodeId) -> Option<Micros> {
    let caught_up = Event::CaughtUp { fault: fault.id, node };
    let reported = events.iter().find(|record| record.event == caught_up);
    reported.map(|record| record.us).or(fault.healed.map(|healed| healed + CATCH_UP))
}

#[cfg(test)]
mod tests {
    use splitbrain_record::FaultId;

    use super::*;

    const NODE: NodeId = NodeId(2);

    /// Returns the periods of the transitions around a fault that lasts from 10 to 20 µs.
    fn periods(kind: FaultKind, writes: usize, caught_up: Option<u64>) -> Vec<Range<Micros>> {
        // A member that leaves has no recording of its own.
        let victim = if kind == FaultKind::Membership { NodeId(4) } else { NODE };
        let fault = FaultRecord {
            victims: vec![victim],
            may_restart: kind == FaultKind::Kill,
            requested: Some(Micros(9)),
            in_force: Some(Micros(10)),
            heal_requested: Some(Micros(20)),
            healed: Some(Micros(21)),
            ..FaultRecord::pending(FaultId(1), kind)
        };
        let event = Event::CaughtUp { fault: fault.id, node: NODE };
        let mut events = Vec::from_iter(caught_up.map(|us| EventRecord { us: Micros(us), event }));
        events.push(EventRecord { us: Micros(99), event: Event::FaultEnded(Box::new(fault)) });

        let transitions = find(&events, &[NODE], &vec![Micros(15); writes], Some(3));
        transitions.into_iter().map(|transition| transition.period).collect()
    }

    #[test]
    fn only_a_node_that_missed_enough_writes_installs_a_snapshot() {
        assert_eq!(periods(FaultKind::Kill, 3, Some(30)), vec![Micros(20)..Micros(30); 1]);
        assert_eq!(periods(FaultKind::Kill, 2, Some(30)), []);
        assert_eq!(periods(FaultKind::DiskSlow, 3, Some(30)), []);
    }

    #[test]
    fn an_operators_change_is_a_transition_from_its_start() {
        let end = Micros(21) + CATCH_UP;
        assert_eq!(periods(FaultKind::Task, 0, None), vec![Micros(9)..end; 1]);
        assert_eq!(periods(FaultKind::Membership, 0, Some(30)), vec![Micros(9)..Micros(30); 1]);
    }
}
