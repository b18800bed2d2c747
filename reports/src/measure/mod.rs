//! Measures: numbers computed from the history and the events of a run.
//!
//! A measure never decides a result: the judge compares measures with gates, and reports show them.
//! Each module begins with the exact definition of its measure.

pub mod availability;
pub mod cluster;
pub mod convergence;
pub mod coverage;
pub mod failover;
pub mod fault_coverage;
pub mod group_timeline;
pub mod groups;
pub mod lag;
pub mod latency;
pub mod leaders;
pub mod loss;
pub mod main_anomaly;
pub mod operations;
pub mod progress;
pub mod rate;
pub mod recovery;
pub mod regions;
pub mod regression;
pub mod restored;
pub mod schedule;
pub mod starvation;
pub mod timeline;

use splitbrain_workloads::history::{History, Micros};
use splitbrain_workloads::verdict::Judgement;

use crate::record::{
    Convergence, EventRecord, FaultId, FaultRecord, LatencyRecord, OperationStats,
};
use availability::Availability;
use cluster::ClusterHistory;
use loss::Loss;
use recovery::{LongestDuration, Recovery, Service};
use restored::ServiceLevel;

/// A half-open time interval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Window {
    /// The start, inclusive.
    pub from: Micros,
    /// The end, exclusive.
    pub to: Micros,
}

impl Window {
    /// Whether the window contains `at`.
    pub fn contains(self, at: Micros) -> bool {
        self.from <= at && at < self.to
    }

    /// Whether the window overlaps the closed interval from `from` to `to`.
    pub fn touches(self, from: Micros, to: Micros) -> bool {
        self.from <= to && from < self.to
    }

    /// The duration of the window.
    pub fn length(self) -> Micros {
        self.to.saturating_sub(self.from)
    }

    /// Returns the interval from the request of a fault to its confirmed heal, which is unbounded
    /// if it was never healed. Returns `None` if the fault was never started.
    pub fn from_fault(fault: &FaultRecord) -> Option<Window> {
        let from = fault.requested.or(fault.in_force)?;
        Some(Window { from, to: fault.healed.unwrap_or(Micros(u64::MAX)) })
    }
}

/// The input of [`RunMeasures::compute`].
#[derive(Clone, Copy, Debug)]
pub struct MeasureInput<'a> {
    /// The operations.
    pub history: &'a History,
    /// The load phase.
    pub load: Window,
    /// The number of arrivals that were dropped because no client became free.
    pub shed: u64,
    /// The event log.
    pub events: &'a [EventRecord],
    /// The faults, with their observed times filled in.
    pub faults: &'a [FaultRecord],
    /// The results of the checkers.
    pub judgements: &'a [Judgement],
}

/// All measures of one run.
#[derive(Clone, Debug, PartialEq)]
pub struct RunMeasures {
    /// Counts by kind of operation, without final reads.
    pub operations: Vec<OperationStats>,
    /// The latency of all kinds together.
    pub latency: LatencyRecord,
    /// Availability during the load.
    pub availability: Availability,
    /// One for each fault, in the order of the plan.
    pub faults: Vec<FaultMeasures>,
    /// `None` if no write is known to be lost.
    pub loss: Option<Loss>,
    /// The longest time that a node was behind the leader; `None` unless every node reports its position.
    pub lag: Option<Micros>,
    /// The number of leader changes; `None` if no node reported to be the leader.
    pub leader_changes: Option<u64>,
    /// The service level in each second after the last heal, or the reason why it is unknown.
    pub restored: Result<Vec<ServiceLevel>, &'static str>,
    /// `None` if the nodes were not compared after the heal.
    pub convergence: Option<Convergence>,
}

/// The measures of one fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultMeasures {
    /// The fault.
    pub fault: FaultId,
    /// Whether writes continued during the fault.
    pub service: Service,
    /// The longest outage of the fault, without the backoff of TCP.
    pub unavailability: LongestDuration,
    /// How long the nodes took to recover after the heal.
    pub recovery: Recovery,
    /// The lost writes attributed to the fault; `None` if the checkers did not decide.
    pub lost_writes: Option<u64>,
}

impl RunMeasures {
    /// Computes all measures of a run.
    pub fn compute(run: MeasureInput<'_>) -> RunMeasures {
        let MeasureInput { history, load, shed, events, faults, judgements } = run;
        let cluster = ClusterHistory::reconstruct(history.header.nodes, events, faults);
        let lost = loss::lost_writes(judgements);
        let loss = lost.as_ref().and_then(|lost| loss::summarize(history, lost, faults, &cluster));

        let end_of_demand = recovery::end_of_demand(history, events);
        let mut fault_measures = Vec::new();
        for fault in faults {
            let services = recovery::services(history, &cluster.groups, end_of_demand, fault);
            let (service, _) = recovery::worst(&services);
            let is_loss_known = lost.is_some() && Window::from_fault(fault).is_some();
            let lost_writes = loss.as_ref().map_or(0, |loss| loss.by(fault.id));
            fault_measures.push(FaultMeasures {
                fault: fault.id,
                service,
                unavailability: recovery::unavailability(&services, faults),
                recovery: recovery::recovery(history, events, faults, fault),
                lost_writes: is_loss_known.then_some(lost_writes),
            });
        }

        RunMeasures {
            operations: operations::count(history),
            latency: latency::summarize(history),
            availability: availability::over_load(history, load, shed),
            faults: fault_measures,
            loss,
            lag: lag::longest(history.header.nodes, events, load),
            leader_changes: leaders::changes(events, load),
            restored: restored::restored(history, load, faults),
            convergence: convergence::measure(events),
        }
    }

    /// Returns the recovery of the run: the longest over all faults.
    pub fn recovery(&self) -> LongestDuration {
        LongestDuration::combine(self.faults.iter().map(|fault| fault.recovery.duration()))
    }

    /// Returns the unavailability of the run: the longest over all faults, without the backoff of TCP.
    pub fn unavailability(&self) -> LongestDuration {
        LongestDuration::combine(self.faults.iter().map(|fault| fault.unavailability.clone()))
    }

    /// Copies the measures of each fault into its record.
    pub fn fill(&self, faults: &mut [FaultRecord]) {
        for measured in &self.faults {
            if let Some(fault) = faults.iter_mut().find(|fault| fault.id == measured.fault) {
                fault.unavailable = measured.service.lost_for();
                fault.recovered_after = measured.recovery.after();
                fault.lost_writes = measured.lost_writes;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{HistoryBuilder, fault};

    fn measured(builder: &HistoryBuilder, faults: &[FaultRecord]) -> RunMeasures {
        let history = builder.history();
        let load = Window { from: Micros(0), to: Micros(10_000_000) };
        let run =
            MeasureInput { history: &history, load, shed: 0, events: &[], faults, judgements: &[] };
        RunMeasures::compute(run)
    }

    /// A history with an outage from 2 s until `back_at`, at all three nodes.
    fn outage(back_at: u64) -> HistoryBuilder {
        let mut builder = HistoryBuilder::new("register", 3);
        for node in 1..=3_u16 {
            let (client, value) = (u32::from(node), i64::from(node));
            builder.write(client, node, "r0", value, 1_900_000, 1_901_000);
            builder.write_unknown(client, node, "r0", value + 10, 2_100_000, 2_900_000, "timeout");
            builder.write(client, node, "r0", value + 20, back_at, back_at + 1_000);
        }
        builder
    }

    #[test]
    fn fill_copies_only_the_measures_that_exist() {
        let faults = [fault(1, "kill", &[1], 2_000_000, 3_000_000)];
        let measures = measured(&outage(3_400_000), &faults);
        let mut filled = faults.to_vec();
        measures.fill(&mut filled);
        assert_eq!(filled[0].unavailable, Some(Micros(1_401_000)));
        assert_eq!(filled[0].recovered_after, None, "no node reported a position");
        assert_eq!(filled[0].lost_writes, None, "no checker decided");
    }
}
