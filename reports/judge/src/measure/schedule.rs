//! Schedule accuracy: how far from their planned times the faults started.
//!
//! A fault's *miss* is the distance between its planned time and when its injection started,
//! whether early or late. For example, a kill that is planned for 3 s and starts at 3.02 s has a
//! miss of 20 ms. The miss includes any wait for a node with the selected role. Skipped faults, and
//! faults that start on a condition, have no miss.

use std::collections::BTreeMap;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, EventRecord, FaultId, FaultRecord, FaultStep, Phase};

/// The largest miss that counts as on time. It leaves room for a busy machine and is shorter than
/// any store's election.
pub const ON_TIME: Micros = Micros(50_000);

/// Returns a fault's miss, or `None` if it had no planned time or never started.
pub fn miss(load_began: Micros, fault: &FaultRecord) -> Option<Micros> {
    let planned = load_began.0.saturating_add(fault.planned?.0);
    Some(Micros(fault.requested?.0.abs_diff(planned)))
}

/// A fault's start and victims, taken from its events. The time is relative to the load's start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FaultTiming {
    /// When we started injecting the fault, or `None` if it was skipped or the run ended first.
    pub requested: Option<Micros>,
    /// The nodes that the fault was injected into.
    pub victims: Vec<NodeId>,
}

/// Returns the timing of every fault that has an event.
pub fn fault_timings(events: &[EventRecord]) -> BTreeMap<FaultId, FaultTiming> {
    let load = events.iter().find(|record| record.event == Event::Phase(Phase::Load));
    let Some(load) = load else { return BTreeMap::new() };

    let mut faults: BTreeMap<FaultId, FaultTiming> = BTreeMap::new();
    for record in events {
        let Event::Fault { fault, step } = &record.event else { continue };
        let timing = faults.entry(*fault).or_default();
        if let FaultStep::Requested { victims, .. } = step {
            timing.requested = Some(record.us.saturating_sub(load.us));
            timing.victims.clone_from(victims);
        }
    }
    faults
}

#[cfg(test)]
mod tests {
    use splitbrain_record::testing::fault;

    use super::*;

    fn planned(id: u32, at: u64, requested: u64) -> FaultRecord {
        let mut fault = fault(id, "kill", &[1], requested, requested + 1_000_000);
        (fault.planned, fault.requested) = (Some(Micros(at)), Some(Micros(requested)));
        fault
    }

    #[test]
    fn misses_count_from_the_start_of_the_load_in_both_directions() {
        let faults = [
            planned(1, 1_000_000, 1_500_900),
            planned(2, 2_000_000, 2_498_000),
            planned(3, 3_000_000, 3_560_000),
        ];
        let misses = faults.map(|fault| miss(Micros(500_000), &fault).unwrap().0);
        assert_eq!(misses, [900, 2_000, 60_000]);
    }

    #[test]
    fn conditions_and_skipped_faults_have_no_time_to_miss() {
        let mut on_condition = planned(1, 0, 900_000);
        on_condition.planned = None;
        let mut skipped = planned(2, 1_000_000, 0);
        skipped.requested = None;
        assert_eq!(miss(Micros(0), &on_condition), None);
        assert_eq!(miss(Micros(0), &skipped), None);
    }

    #[test]
    fn the_timing_of_a_fault_is_read_from_its_events() {
        let phase = |us, phase| EventRecord { us: Micros(us), event: Event::Phase(phase) };
        let step = |us, id, step| EventRecord {
            us: Micros(us),
            event: Event::Fault { fault: FaultId(id), step },
        };
        let skipped = || FaultStep::Skipped { reason: "no node led".into() };
        let victims = vec![NodeId(2)];
        let requested = || FaultStep::Requested { victims: victims.clone(), links: Vec::new() };
        let events = [
            phase(100, Phase::Start),
            phase(1_000, Phase::Load),
            step(2_000, 1, requested()),
            step(2_100, 1, FaultStep::InForce),
            step(3_000, 2, skipped()),
            step(5_100, 1, FaultStep::HealRequested),
            step(5_200, 1, FaultStep::Healed),
        ];
        let faults = fault_timings(&events);
        let first = &faults[&FaultId(1)];
        assert_eq!(first.requested, Some(Micros(1_000)));
        assert_eq!(first.victims, victims);
        assert_eq!(faults[&FaultId(2)].requested, None);
        assert_eq!(fault_timings(&events[2..]), BTreeMap::new(), "no load, no faults");
    }
}
