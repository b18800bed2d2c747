//! Measures: numbers computed from a run's history and events.
//!
//! A measure never decides a result. For example, `outage` may find that no write succeeded for 1.2
//! s after the leader was killed. The report shows that number either way, but it only fails the
//! run if a gate such as `unavailability: "<= 1s"` forbids it.
//!
//! Each module starts by defining its measure exactly.

pub mod availability;
pub mod cluster;
pub mod convergence;
pub mod coverage;
pub mod database;
pub mod doubt;
pub mod failover;
mod fates;
pub mod faults;
pub mod gaps;
pub mod group_timeline;
pub mod groups;
pub mod lag;
pub mod latency;
pub mod leaders;
pub mod loss;
pub mod main_anomaly;
pub mod members;
pub mod operations;
pub mod outage;
pub mod progress;
pub mod rate;
pub mod recovery;
pub mod regions;
pub(crate) mod repeated_write;
pub mod schedule;
pub mod sequential_test;
pub mod serving;
pub mod timeline;

use splitbrain_history::verdict::Judgement;
use splitbrain_history::{History, Micros};
use splitbrain_record::{Event, EventRecord, FaultRecord, Interval, Phase, Window};

/// A time after all events.
pub const END: Micros = Micros(u64::MAX);

/// The inputs for measuring a run's faults.
#[derive(Clone, Copy, Debug)]
pub struct MeasureInput<'a> {
    /// The operations.
    pub history: &'a History,
    /// The load phase.
    pub load: Window,
    /// The event log.
    pub events: &'a [EventRecord],
    /// The faults, with their observed times.
    pub faults: &'a [FaultRecord],
    /// The checkers' results.
    pub judgements: &'a [Judgement],
}

/// Returns when the audit began to restart all nodes, if it got that far.
pub fn final_restart(events: &[EventRecord]) -> Option<Micros> {
    Some(events.iter().find(|record| record.event == Event::Phase(Phase::Restart))?.us)
}

/// Returns the longest recovery among measured faults; `None` if none was healed.
pub fn longest_recovery(faults: &[FaultRecord]) -> Option<Interval> {
    faults.iter().filter_map(|fault| fault.recovered_after).reduce(Interval::longer)
}

/// Returns the longest outage among measured faults; `None` if none began.
pub fn longest_outage(faults: &[FaultRecord]) -> Option<Interval> {
    faults.iter().filter_map(|fault| fault.unavailable).reduce(Interval::longer)
}

/// Returns the blocking faults, or all faults if none is blocking. "Before the faults" and "after
/// the faults" refer to these faults, so that adding a harmless fault doesn't shift either period.
pub fn main_faults(faults: &[FaultRecord]) -> impl Iterator<Item = &FaultRecord> {
    let has_blocking = faults.iter().any(|fault| fault.is_blocking() && fault.began().is_some());
    faults.iter().filter(move |fault| fault.is_blocking() || !has_blocking)
}

#[cfg(test)]
mod tests;
