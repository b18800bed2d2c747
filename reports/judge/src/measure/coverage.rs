//! Operation coverage: which kinds of operations succeeded, at which nodes, and during which
//! faults. The judge uses it to decide whether a run could have found an anomaly.
//!
//! Final reads are excluded, because they come after the faults.

use std::collections::BTreeMap;

use splitbrain_history::operation::{NodeId, OpKind, Outcome, Reply};
use splitbrain_history::{History, Micros};
use splitbrain_record::{FaultRecord, Window};

use super::gaps::ended_at;

/// Counts a run's successful operations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// Successes by kind of operation. A kind that never succeeded has no entry.
    pub ok_by_kind: BTreeMap<OpKind, u64>,
    /// Successes by the node that responded or redirected. Every node has an entry.
    pub ok_by_node: BTreeMap<NodeId, u64>,
    /// Compare-and-sets that swapped.
    pub swaps: u64,
    /// Compare-and-sets that reported a mismatch.
    pub mismatches: u64,
    /// Single-key reads that returned a value.
    pub reads_of_a_value: u64,
}

impl Coverage {
    /// Counts the successful operations in a history.
    pub fn from_history(history: &History) -> Coverage {
        let nodes = history.header.client_nodes().map(|node| (node, 0)).collect();
        let mut coverage = Coverage { ok_by_node: nodes, ..Coverage::default() };

        for operation in history.operations.iter().filter(|operation| operation.is_traffic()) {
            let is_swap = operation.op.kind() == OpKind::CompareAndSet;
            coverage.mismatches += u64::from(is_swap && operation.outcome.is_unmet_condition());

            let Outcome::Ok(reply) = &operation.outcome else { continue };
            *coverage.ok_by_kind.entry(operation.op.kind()).or_default() += 1;
            for node in operation.nodes() {
                *coverage.ok_by_node.entry(node).or_default() += 1;
            }
            match reply {
                Reply::Compared { swapped: true, .. } => coverage.swaps += 1,
                Reply::Read(Some(_)) => coverage.reads_of_a_value += 1,
                _ => {}
            }
        }
        coverage
    }
}

/// How soon after a task a request must reach its node.
const AFTER_TASK: Micros = Micros(2_000_000);

/// Counts the operations in flight at each victim between the fault's start and the request to heal
/// it, regardless of outcome. If the fault stops or starts processes, this includes the shutdown
/// and the restart. A task may end between two requests, but its change lasts, so the requests in the
/// [`AFTER_TASK`] period meet it too.
///
/// If a victim has no clients, such as a lock service, we count all operations, since every node
/// uses it. The result is empty if the fault never took effect.
pub fn operations_during(history: &History, fault: &FaultRecord) -> BTreeMap<NodeId, u64> {
    let Some(in_force) = fault.in_force else { return BTreeMap::new() };
    let (from, to) = if fault.may_restart {
        (fault.requested.unwrap_or(in_force), fault.healed)
    } else if fault.is_task() {
        (in_force, fault.healed.map(|healed| healed + AFTER_TASK))
    } else {
        (in_force, fault.heal_requested.or(fault.healed))
    };
    let window = Window { from, to: to.unwrap_or(Micros(u64::MAX)) };

    let client_nodes: Vec<NodeId> = history.header.client_nodes().collect();
    let mut counts: BTreeMap<NodeId, u64> = fault.victims.iter().map(|node| (*node, 0)).collect();
    for operation in history.operations.iter().filter(|operation| operation.is_traffic()) {
        if !window.touches(operation.invoked.at, ended_at(operation)) {
            continue;
        }
        for (victim, count) in &mut counts {
            if operation.nodes().any(|node| node == *victim) || !client_nodes.contains(victim) {
                *count += 1;
            }
        }
    }
    counts
}

/// Counts the load operations that succeeded within a window.
pub fn succeeded_in(history: &History, window: Window) -> u64 {
    let succeeded = history.operations.iter().filter(|op| op.is_traffic() && op.reply().is_some());
    succeeded.filter_map(|op| op.completed).filter(|stamp| window.contains(stamp.at)).count() as u64
}

#[cfg(test)]
mod tests {
    use splitbrain_record::testing::{HistoryBuilder, fault};

    use super::*;

    fn history() -> History {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write(0, 1, "r0", 1, 1_000, 2_000);
        builder.mismatch(1, 2, "r0", 7, 8, 1, 2_500, 2_600);
        builder.read(0, 1, "r0", Some(1), 3_000, 3_100);
        builder.read(0, 1, "r1", None, 3_200, 3_300);
        builder.write_unknown(0, 1, "r0", 3, 4_000, 5_000, "timeout");
        builder.final_read(0, 3, "r0", Some(1), 9_000, 9_100);
        builder.history()
    }

    #[test]
    fn a_request_soon_after_a_task_meets_its_change() {
        let reached = |fault: &FaultRecord| operations_during(&history(), fault)[&NodeId(2)];
        let pause = fault(1, "pause", &[2], 100, 200);
        let task = fault(1, "task", &[2], 100, 200);

        assert_eq!((reached(&pause), reached(&task)), (0, 1));
    }

    #[test]
    fn an_operation_during_a_shutdown_meets_the_fault() {
        let count = |may_restart| {
            let requested = Some(Micros(2_400));
            let stop =
                FaultRecord { may_restart, requested, ..fault(1, "stop", &[2], 2_700, 2_800) };
            operations_during(&history(), &stop)[&NodeId(2)]
        };

        assert_eq!((count(true), count(false)), (1, 0));
    }

    #[test]
    fn a_node_that_never_answered_is_counted_with_zero() {
        let coverage = Coverage::from_history(&history());
        let by_node = BTreeMap::from([(NodeId(1), 3), (NodeId(2), 1), (NodeId(3), 0)]);
        assert_eq!(coverage.ok_by_node, by_node);
        assert_eq!(coverage.ok_by_kind.get(&OpKind::Write), Some(&1));
        assert_eq!(coverage.ok_by_kind.get(&OpKind::List), None);
        assert_eq!((coverage.swaps, coverage.mismatches), (0, 1));
        assert_eq!(coverage.reads_of_a_value, 1);
    }

    #[test]
    fn an_operation_at_a_victim_counts_even_without_an_answer() {
        let history = history();
        let asked = |from, to, victims: &[u16]| {
            operations_during(&history, &fault(1, "pause", victims, from, to))
        };
        assert_eq!(asked(3_500, 6_000, &[1]), BTreeMap::from([(NodeId(1), 1)]));
        assert_eq!(asked(3_500, 4_000, &[1]), BTreeMap::from([(NodeId(1), 0)]));
        let both = BTreeMap::from([(NodeId(2), 1), (NodeId(3), 0)]);
        assert_eq!(asked(0, 10_000, &[2, 3]), both);
        let mut skipped = fault(1, "pause", &[1], 0, 10_000);
        skipped.in_force = None;
        assert!(operations_during(&history, &skipped).is_empty());
    }
}
