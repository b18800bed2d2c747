//! What a finding needs to know about its run: the faults before it, and the size of the cluster.

use std::collections::BTreeSet;

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{
    EventRecord, FaultClass, FaultKind, FaultName, FaultRecord, Finding, Outage, Restart, RunSetup,
};

use crate::measure::END;
use crate::measure::final_restart;
use crate::measure::members::members_at;

/// A run, apart from its history.
#[derive(Clone, Copy)]
pub(crate) struct Context<'a> {
    pub setup: &'a RunSetup,
    pub events: &'a [EventRecord],
    pub faults: &'a [FaultRecord],
    /// The nodes that crashed and were not restarted.
    pub down: &'a BTreeSet<NodeId>,
}

impl Context<'_> {
    /// Fills in the faults that had begun when a finding was proven. Without a time, all faults count.
    pub(super) fn dated(&self, finding: Finding, proven: Option<Micros>) -> Finding {
        let time = proven.unwrap_or(END);
        // A crash image is older than the run's own clock.
        let has_begun = |fault: &&FaultRecord| {
            self.setup.image.is_some() || fault.requested.is_some_and(|at| at <= time)
        };
        let mut faults: BTreeSet<FaultName> =
            self.faults.iter().filter(has_begun).flat_map(FaultName::all_of).collect();
        let is_baseline = faults.is_empty();

        if final_restart(self.events).is_some_and(|at| at <= time) {
            faults
                .extend([FaultName::Class(FaultClass::Restart), FaultName::Kind(FaultKind::Kill)]);
            if self.setup.restart == Restart::PowerFailure {
                faults.insert(FaultName::Class(FaultClass::PowerFailure));
            }
        }
        Finding { proven, faults, is_baseline, ..finding }
    }

    /// Returns the time between a write that was acknowledged `at` and the nearest fault that can have lost it.
    /// A deposed leader may go on after a heal, but a restart can't lose what comes after it.
    pub(super) fn distance_to_fault(&self, at: Micros) -> Option<Micros> {
        let distance = |fault: &FaultRecord| match (fault.began()?, fault.ended()) {
            (_, Some(ended)) if ended < at => {
                (!fault.classes.contains(&FaultClass::Restart)).then(|| at - ended)
            }
            (began, _) => Some(began.saturating_sub(at)),
        };
        let restart = final_restart(self.events).filter(|restart| at <= *restart);
        let faults = self.faults.iter().filter_map(distance);
        faults.chain(restart.map(|restart| restart - at)).min()
    }

    /// Returns whether we can judge the rest of the cluster without these nodes. This requires a live
    /// majority and a single leader, since otherwise one of them might have held a write's only copy.
    pub(crate) fn can_do_without(&self, nodes: &BTreeSet<NodeId>) -> bool {
        let members = members_at(self.setup.target.nodes, self.events, END);
        2 * nodes.len() < members.len() && self.setup.leaders.is_one()
    }

    /// Returns the outage that lasts while these nodes don't serve. Without nodes, none serves.
    pub(super) fn outage_without(&self, nodes: &BTreeSet<NodeId>) -> Outage {
        let must_serve =
            self.setup.guarantees_progress && self.can_do_without(&(nodes | self.down));
        if must_serve && !nodes.is_empty() { Outage::Nodes } else { Outage::Cluster }
    }
}
