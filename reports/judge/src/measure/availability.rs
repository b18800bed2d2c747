//! Availability: the share of requested operations that succeeded.
//!
//! Requested operations include everything invoked during the load, plus arrivals that were dropped
//! because no client was free (`shed`). A compare-and-set mismatch and a read that finds no key are
//! successes; a failed, unknown or pending operation is not. For example, 90 successes, 5 timeouts
//! and 5 shed arrivals give 90 %.
//!
//! Clients are pinned to nodes, so one node that serves no requests lowers the availability even
//! while the others keep serving.

use std::collections::BTreeMap;

use splitbrain_history::operation::{NodeId, Outcome};
use splitbrain_history::{History, Operation};
use splitbrain_record::{FaultRecord, Window};

/// The counts from which availability is computed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Availability {
    /// Successful operations.
    pub ok: u64,
    /// Requested operations, including shed arrivals.
    pub asked: u64,
}

impl Availability {
    /// Returns the availability from 0 to 1, or `None` if no operation was requested.
    pub fn share(self) -> Option<f64> {
        (self.asked > 0).then(|| self.ok as f64 / self.asked as f64)
    }

    /// Counts an operation, unless it was never sent because the target doesn't support it.
    fn count(&mut self, operation: &Operation) {
        if operation.outcome.is_unsupported() {
            return;
        }
        self.asked += 1;
        self.ok += u64::from(matches!(operation.outcome, Outcome::Ok(_)));
    }
}

/// Measures the availability during the load.
pub fn over_load(history: &History, load: Window, shed: u64) -> Availability {
    let mut availability = Availability::default();
    for operation in &history.operations {
        if operation.is_load() && load.contains(operation.invoked.at) {
            availability.count(operation);
        }
    }
    availability.asked += shed;
    availability
}

/// Returns the success percentage, rounded down, for load operations invoked while no fault was
/// active, or `None` if there were none. This includes the recovery after a heal. Shed arrivals are
/// left out, since they have no timestamp.
pub fn percent_outside_faults(
    history: &History,
    load: Window,
    faults: &[FaultRecord],
) -> Option<u8> {
    let faults: Vec<Window> = faults.iter().filter_map(Window::from_fault).collect();
    let is_outside = |at| load.contains(at) && !faults.iter().any(|fault| fault.contains(at));

    let mut outside = Availability::default();
    for operation in &history.operations {
        if operation.is_load() && is_outside(operation.invoked.at) {
            outside.count(operation);
        }
    }
    (100 * outside.ok).checked_div(outside.asked).map(|percent| percent as u8)
}

/// Measures each node's availability. Shed arrivals are left out, since they belong to no node.
pub fn by_node(history: &History) -> BTreeMap<NodeId, Availability> {
    let mut nodes = BTreeMap::<NodeId, Availability>::new();
    for operation in history.operations.iter().filter(|operation| operation.is_load()) {
        let Some(node) = operation.first_node() else { continue };
        nodes.entry(node).or_default().count(operation);
    }
    nodes
}

#[cfg(test)]
mod tests {
    use splitbrain_history::Micros;
    use splitbrain_record::testing::{HistoryBuilder, fault};

    use super::*;

    const LOAD: Window = Window { from: Micros(0), to: Micros(10_000_000) };

    #[test]
    fn a_cas_mismatch_is_a_success_and_a_shed_arrival_is_not() {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write(0, 1, "r0", 1, 1_000_000, 1_001_000);
        builder.mismatch(1, 2, "r0", 7, 8, 1, 2_000_000, 2_001_000);
        builder.read_failed(2, 3, "r0", 3_000_000, 3_001_000, "no-leader");
        builder.final_read(0, 1, "r0", Some(1), 9_000_000, 9_001_000);
        let availability = over_load(&builder.history(), LOAD, 1);
        assert_eq!(availability, Availability { ok: 2, asked: 4 });
        assert_eq!(availability.share(), Some(0.5));
    }

    #[test]
    fn a_failure_during_a_fault_does_not_count_outside_faults_and_one_after_the_heal_does() {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write(0, 1, "r0", 1, 1_000_000, 1_001_000);
        builder.read_failed(1, 2, "r0", 2_500_000, 2_501_000, "no-leader");
        builder.read_failed(1, 2, "r0", 3_500_000, 3_501_000, "no-leader");
        builder.write(0, 1, "r0", 2, 4_000_000, 4_001_000);
        let percent = |from, to| {
            percent_outside_faults(&builder.history(), LOAD, &[fault(1, "kill", &[1], from, to)])
        };
        assert_eq!(percent(2_000_000, 3_000_000), Some(66));
        assert_eq!(percent(500_000, 9_000_000), None);
    }

    #[test]
    fn an_operation_that_the_target_does_not_offer_is_not_counted() {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write(0, 1, "r0", 1, 1_000_000, 1_001_000);
        builder.read_failed(1, 2, "r0", 2_000_000, 2_001_000, "unsupported");
        assert_eq!(over_load(&builder.history(), LOAD, 0), Availability { ok: 1, asked: 1 });
    }

    #[test]
    fn availability_is_unknown_without_operations() {
        let empty = HistoryBuilder::new("register", 3).history();
        assert_eq!(over_load(&empty, LOAD, 0).share(), None);
    }
}
