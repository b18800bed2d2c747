//! Measures: numbers taken from a history and the faults of its run. Pure.
//!
//! A measure never judges. The harness fills its records with them ([`RunMeasures`]), its gates
//! compare them with rules, and the text report draws them ([`timeline`], [`cluster`]).
//! Each file opens with the definition of what it measures, for a number without its definition
//! cannot be argued with.

pub mod availability;
pub mod cluster;
pub mod coverage;
pub mod fault_coverage;
pub mod lag;
pub mod latency;
pub mod leaders;
pub mod loss;
pub mod operations;
pub mod progress;
pub mod rate;
pub mod recovery;
pub mod regions;
pub mod regression;
pub mod restored;
pub mod schedule;
pub mod shown;
pub mod starvation;
pub mod timeline;

use splitbrain_workloads::history::{History, Micros};
use splitbrain_workloads::verdict::Judgement;

use crate::record::{CountedOperations, EventRecord, FaultId, FaultRecord, LatencyRecord};
use availability::Availability;
use cluster::Cluster;
use loss::Loss;
use recovery::{Recovery, Service};
use restored::Served;

/// A stretch of a run: from its first moment up to, not including, its last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The first moment in it.
    pub from: Micros,
    /// The first moment after it.
    pub to: Micros,
}

impl Window {
    /// Whether a moment lies in it.
    pub fn contains(self, at: Micros) -> bool {
        self.from <= at && at < self.to
    }

    /// Whether it shares a moment with the stretch from `from` to `to`, both ends included.
    pub fn touches(self, from: Micros, to: Micros) -> bool {
        self.from <= to && from < self.to
    }

    /// How long it is.
    pub fn length(self) -> Micros {
        Micros(self.to.0.saturating_sub(self.from.0))
    }

    /// From the request of a fault to its confirmed end; a fault without an end lasts for ever.
    /// `None` when the fault was never begun.
    pub fn of_fault(fault: &FaultRecord) -> Option<Window> {
        let from = fault.requested.or(fault.in_force)?;
        Some(Window { from, to: fault.healed.unwrap_or(Micros(u64::MAX)) })
    }
}

/// What the measures of one run are taken from.
#[derive(Clone, Copy, Debug)]
pub struct Measured<'a> {
    /// The operations.
    pub history: &'a History,
    /// When clients and faults were at work.
    pub load: Window,
    /// The arrivals that waited in vain for a free client, from when to when.
    pub shed: &'a [Window],
    /// What happened around them.
    pub events: &'a [EventRecord],
    /// The faults, with their observed times filled in.
    pub faults: &'a [FaultRecord],
    /// What the checkers said, for the writes that are lost.
    pub judgements: &'a [Judgement],
}

/// Every measure of one run.
#[derive(Clone, Debug, PartialEq)]
pub struct RunMeasures {
    /// The operations by kind, final reads left out.
    pub operations: Vec<CountedOperations>,
    /// The latency of all kinds together.
    pub latency: LatencyRecord,
    /// Over the whole load.
    pub availability: Availability,
    /// Over the load without what touched a fault.
    pub availability_outside_faults: Availability,
    /// One for each fault, in the order of the plan.
    pub faults: Vec<FaultMeasures>,
    /// The acknowledged writes that are lost; `None` when none is.
    pub loss: Option<Loss>,
    /// The longest time that a node was behind the leader; `None` unless every node reports its position.
    pub lag: Option<Micros>,
    /// How often another node became the leader; `None` when no node says who leads.
    pub leader_changes: Option<u64>,
    /// How well the service was after the last heal, or why that is not known.
    pub restored: Result<Vec<Served>, &'static str>,
}

/// What one fault did to the service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultMeasures {
    /// Which fault.
    pub fault: FaultId,
    /// Whether writes went on.
    pub service: Service,
    /// How fast every node was back.
    pub recovery: Recovery,
    /// Lost writes laid at its door (see [`loss`]); `None` when no checker decided.
    pub lost_writes: Option<u64>,
}

impl RunMeasures {
    /// Takes every measure of a run.
    pub fn of(run: Measured<'_>) -> RunMeasures {
        let lost = loss::lost_writes(run.history, run.judgements);
        let cluster = Cluster::of(run.history.header.nodes, run.events, run.faults);
        let loss = |lost: &Vec<_>| loss::of(run.history, lost, run.faults, &cluster);
        let loss = lost.as_ref().map(loss);
        RunMeasures {
            operations: operations::count(run.history),
            latency: latency::of(run.history),
            availability: availability::over_load(run.history, run.load, run.shed),
            availability_outside_faults: availability::outside_faults(
                run.history,
                run.load,
                run.shed,
                run.faults,
            ),
            faults: run
                .faults
                .iter()
                .map(|fault| FaultMeasures {
                    fault: fault.id,
                    service: recovery::service(run.history, fault),
                    recovery: recovery::recovery(run.history, run.events, run.faults, fault),
                    lost_writes: Window::of_fault(fault)
                        .and(loss.as_ref())
                        .map(|loss| loss.as_ref().map_or(0, |loss| loss.by(fault.id))),
                })
                .collect(),
            loss: loss.flatten(),
            lag: lag::longest(run.history.header.nodes, run.events, run.load),
            leader_changes: leaders::changes(run.events, run.load),
            restored: restored::restored(run.history, run.load, run.faults),
        }
    }

    /// Writes the measures of the faults into their records, matched by number.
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
    use crate::samples::{Tape, fault};

    fn measured(tape: &Tape, faults: &[FaultRecord]) -> RunMeasures {
        let history = tape.history();
        let load = Window { from: Micros(0), to: Micros(10_000_000) };
        let run =
            Measured { history: &history, load, shed: &[], events: &[], faults, judgements: &[] };
        RunMeasures::of(run)
    }

    /// Writes at all three nodes before, and from some moment on after, a fault from 2 s to 3 s.
    fn outage(back_at: u64) -> Tape {
        let mut tape = Tape::new("register", 3);
        for node in 1..=3_u16 {
            let (client, value) = (u32::from(node), i64::from(node));
            tape.write(client, node, "r0", value, 1_900_000, 1_901_000);
            tape.write_unknown(client, node, "r0", value + 10, 2_100_000, 2_900_000, "timeout");
            tape.write(client, node, "r0", value + 20, back_at, back_at + 1_000);
        }
        tape
    }

    #[test]
    fn the_records_of_faults_get_only_what_was_measured() {
        let faults = [fault(1, "kill", &[1], 2_000_000, 3_000_000)];
        let measures = measured(&outage(3_400_000), &faults);
        let mut filled = faults.to_vec();
        measures.fill(&mut filled);
        assert_eq!(filled[0].unavailable, Some(Micros(1_401_000)));
        assert_eq!(filled[0].recovered_after, None, "no node reported a position");
        assert_eq!(filled[0].lost_writes, None, "no checker decided");
    }
}
