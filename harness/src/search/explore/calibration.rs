//! Scales plans to the store, based on how long its failover takes and how much load it can serve.
//!
//! Templates give times in units of `E`, the failover time, and rates in units of `R`. For example,
//! if we cut off the leader and another node takes over after 800 ms, a `3E` pause lasts 2.4 s. If
//! operations take 40 ms, `R` is 50 operations per second.

use splitbrain_config::units::Time;
use splitbrain_history::Micros;
use splitbrain_record::{FaultRecord, RunRecord, RunResult, WaitResult};

use super::template::Units;
use crate::search::campaign::log::Log;

/// The failover time that we assume if we have no measurement.
const ELECTION_ASSUMED: Time = Time::from_millis(500);

/// The minimum failover time. Any shorter, and faults would depend on the machine's scheduler.
const ELECTION_MIN: Time = Time::from_millis(250);

/// The range for the rate unit `R`. We aim for two operations in flight at a time.
const RATE_MIN: u32 = 25;
const RATE_MAX: u32 = 100;

/// The latency that we assume for the first plans.
const LATENCY_ASSUMED: Micros = Micros(40_000);

/// How many times we try a measurement if its faults fail to start.
const ATTEMPTS: usize = 2;

/// A way to cause a failover. We use the first one that works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Cut,
    Kill,
    Promotion,
    /// For a store that reports no leader, we instead measure how long all writes stop when some
    /// node is cut off.
    Outage,
}

impl Cause {
    pub(super) const ALL: [Cause; 4] = [Cause::Cut, Cause::Kill, Cause::Promotion, Cause::Outage];

    /// Returns the shape that measures this kind of failover, by name.
    pub(super) fn shape(self) -> &'static str {
        match self {
            Cause::Cut => "failover-by-cut",
            Cause::Kill => "failover-by-kill",
            Cause::Promotion => "failover-by-promotion",
            Cause::Outage => "outage-by-cut",
        }
    }

    /// Returns the cause that a plan with these parts measures, if it measures one.
    pub(super) fn measured_by(parts: &[String]) -> Option<Cause> {
        Cause::ALL.into_iter().find(|cause| parts.iter().any(|part| part == cause.shape()))
    }

    /// Returns the failover time from a run that used this cause's shape. We take the shortest
    /// failover, because longer ones may include a split vote.
    pub(super) fn measure(self, record: &RunRecord) -> Option<Time> {
        let micros = match self {
            Cause::Outage => {
                record.unavailability.filter(|outage| outage.at_least.0 > 0)?.at_most?.0
            }
            _ => record.faults.iter().filter_map(time_until_met).min()?,
        };
        (micros > 0).then(|| Time::from_millis((micros / 1000) as u32).max(ELECTION_MIN))
    }

    /// Returns whether we still need a run to measure this cause.
    pub(super) fn is_open(self, log: &Log) -> bool {
        let mut runs =
            log.plans().filter(|trial| trial.has_part(self.shape()) && !trial.is_cut_short);
        runs.clone().count() < ATTEMPTS && runs.all(|trial| trial.result == RunResult::Environment)
    }
}

/// Returns how many microseconds a fault waited for its `until` condition, if the condition was
/// met.
pub(in crate::search) fn time_until_met(fault: &FaultRecord) -> Option<u64> {
    let time = fault.heal_requested?.0.checked_sub(fault.in_force?.0)?;
    (fault.end_wait == Some(WaitResult::Met)).then_some(time)
}

/// What we know about a store's failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failover {
    Measured(Cause, Time),
    /// The user gave us the time.
    Given(Time),
    /// The store has a leader, but no other node took over.
    Missing,
    /// The store reports no leader, has a single node, or doesn't guarantee that it survives a
    /// failover.
    NotMeasurable,
}

impl Failover {
    /// Returns the result for the first of `causes` that worked, or `None` if we don't know yet.
    pub(super) fn from_log(log: &Log, causes: &[Cause]) -> Option<Failover> {
        for &cause in causes {
            let mut runs = log.plans().filter(|trial| trial.has_part(cause.shape()));
            if let Some(time) = runs.find_map(|trial| trial.failover) {
                return Some(Failover::Measured(cause, time));
            }
            if cause.is_open(log) {
                return None;
            }
        }

        let has_leader = causes.iter().any(|cause| *cause != Cause::Outage);
        Some(if has_leader { Failover::Missing } else { Failover::NotMeasurable })
    }

    /// Returns the same kind of failover, but with the default time that plans are designed for.
    pub(super) fn at_usual_speed(self) -> Failover {
        match self {
            Failover::Measured(cause, _) => Failover::Measured(cause, ELECTION_ASSUMED),
            Failover::Given(_) => Failover::Given(ELECTION_ASSUMED),
            other => other,
        }
    }

    /// Returns a sentence for the report.
    pub(super) fn describe(self) -> String {
        match self {
            Failover::Measured(Cause::Cut, time) => {
                format!("A failover after a partition takes {time}.")
            }
            Failover::Measured(Cause::Kill, time) => {
                format!("A failover takes {time} after a kill; a partition caused none.")
            }
            Failover::Measured(Cause::Promotion, time) => {
                format!("A failover needs `promote`, and takes {time}.")
            }
            Failover::Measured(Cause::Outage, time) => {
                format!("Writes pause for {time} when a node is cut off.")
            }
            Failover::Given(time) => format!("A failover takes {time}, according to --election."),
            Failover::Missing => format!(
                "No other node took over from the leader, so faults are scaled to {ELECTION_ASSUMED}; --election changes that."
            ),
            Failover::NotMeasurable => format!(
                "There is no failover to measure, so faults are scaled to {ELECTION_ASSUMED}; --election changes that."
            ),
        }
    }
}

/// The measurements that we scale a plan to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Calibration {
    /// `None` until we have measured it. Until then, we assume that every kind of failover is
    /// possible.
    pub failover: Option<Failover>,
    pub latency: Micros,
    /// The factor by which we stretch this plan's times.
    pub stretch: f64,
}

impl Calibration {
    /// The calibration that we assume before the first run.
    pub(super) const ASSUMED: Calibration =
        Calibration { failover: None, latency: LATENCY_ASSUMED, stretch: 1.0 };

    /// Calibrates from the runs so far. We use the 10th percentile of their latencies, because
    /// faults and other clusters inflate the rest.
    pub(super) fn new(failover: Option<Failover>, log: &Log) -> Calibration {
        let mut latencies: Vec<Micros> =
            log.trials.iter().filter_map(|trial| trial.latency).collect();
        latencies.sort_unstable();
        Calibration {
            failover,
            latency: latencies.get(latencies.len() / 10).copied().unwrap_or(LATENCY_ASSUMED),
            stretch: 1.0,
        }
    }

    pub(super) fn stretched(self, time: Time) -> Time {
        Time::from_millis((f64::from(time.as_millis()) * self.stretch) as u32)
    }

    pub(super) fn units(self) -> Units {
        let election = match self.failover {
            Some(Failover::Measured(_, time) | Failover::Given(time)) => time.max(ELECTION_MIN),
            Some(Failover::Missing | Failover::NotMeasurable) | None => ELECTION_ASSUMED,
        };
        let rate = (2_000_000 / self.latency.0.max(1)) as u32;
        Units { election: self.stretched(election), rate: rate.clamp(RATE_MIN, RATE_MAX) }
    }

    /// Returns whether another node takes over after this cause. If a partition causes a failover,
    /// we assume that a kill does too.
    pub(super) fn fails_over_by(self, wanted: Cause) -> bool {
        match self.failover {
            None => true,
            Some(Failover::Given(_) | Failover::Measured(Cause::Cut, _)) => {
                wanted != Cause::Promotion
            }
            Some(Failover::Measured(cause, _)) => cause == wanted,
            Some(Failover::Missing | Failover::NotMeasurable) => false,
        }
    }
}
