//! Scales plans to the store, based on how long its failover takes and how much load it can serve.
//!
//! Templates give times in units of `E`, the failover time, and rates in units of `R`. For example,
//! if we cut off the leader and another node takes over after 800 ms, a `3E` pause lasts 2.4 s. If
//! operations take 40 ms, `R` is 50 operations per second.
//!
//! Without a failover, `E` is the time that the replicas take to converge. A shorter partition may
//! fall between two rounds of gossip.

use schemars::JsonSchema;
use serde::Deserialize;
use splitbrain_config::units::Time;
use splitbrain_history::Micros;
use splitbrain_history::operation::Reason;
use splitbrain_record::{Convergence, FaultRecord, Resources, RunRecord, WaitResult};

use super::template::Units;

/// The failover time that we assume if we have no measurement.
const ELECTION_ASSUMED: Time = Time::from_millis(500);

/// The minimum failover time. Any shorter, and faults would depend on the machine's scheduler.
const ELECTION_MIN: Time = Time::from_millis(250);

/// The range for the rate unit `R`. We aim for two operations in flight at a time.
const RATE_MIN: u32 = 25;
const RATE_MAX: u32 = 100;

/// The latency that we assume for the first plans.
const LATENCY_ASSUMED: Micros = Micros(40_000);

/// A way to cause a failover. We scale plans to the first one that works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Cause {
    Cut,
    Kill,
    Promotion,
}

/// Returns the failover time in a run whose faults lasted until the store had got over them.
pub(crate) fn failover_time(record: &RunRecord, reports_leader: bool) -> Option<Time> {
    let micros = if reports_leader {
        // Longer failovers may include a split vote.
        record.faults.iter().filter_map(time_until_met).min()?
    } else {
        // Writes only stop when a fault happens to hit the leader. An outage's upper bound would
        // include our own clients' timeouts, and one that outlasts its fault is due to the next fault.
        let outage = |fault: &FaultRecord| {
            let outage = fault.unavailable?.at_least.0;
            (outage <= time_until_met(fault)?).then_some(outage)
        };
        let longest = record.faults.iter().filter_map(outage).max()?;
        if longest < u64::from(ELECTION_ASSUMED.as_millis()) * 1000 {
            return None;
        }
        longest
    };
    (micros > 0).then(|| Time::from_millis((micros / 1000) as u32).max(ELECTION_MIN))
}

/// Returns how long a run's replicas took to converge at least, if it measured that.
pub(crate) fn convergence_time(record: &RunRecord) -> Option<Time> {
    let Convergence::After { at_least, .. } = record.convergence.as_ref()? else { return None };
    Some(Time::from_millis((at_least.0 / 1000) as u32))
}

/// Returns how many operations per second we can send, if the store turned some away because of
/// their rate in this run without faults. We leave some room, because arrivals come in bursts.
pub(crate) fn rate_limit(record: &RunRecord) -> Option<u32> {
    let kinds = || record.workloads().flat_map(|workload| &workload.operations);
    let reason = Reason::new(Reason::RATE_LIMITED);
    if !record.faults.is_empty() || !kinds().any(|kind| kind.reasons.contains_key(&reason)) {
        return None;
    }

    let served: u64 = kinds().map(|kind| kind.ok).sum();
    Some((0.75 * served as f64 / record.load.as_secs_f64()).max(1.0) as u32)
}

/// Returns how many microseconds a fault waited for its `until` condition, if the condition was
/// met.
pub(crate) fn time_until_met(fault: &FaultRecord) -> Option<u64> {
    let time = fault.heal_requested?.0.checked_sub(fault.in_force?.0)?;
    (fault.end_wait == Some(WaitResult::Met)).then_some(time)
}

/// What we know about a store's failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failover {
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
    /// Returns the same kind of failover, but with the default time that plans are designed for.
    pub(crate) fn at_usual_speed(self) -> Failover {
        match self {
            Failover::Measured(cause, _) => Failover::Measured(cause, ELECTION_ASSUMED),
            Failover::Given(_) => Failover::Given(ELECTION_ASSUMED),
            other => other,
        }
    }

    /// Returns how long a failover takes, if we know.
    pub(crate) fn time(self) -> Option<Time> {
        match self {
            Failover::Measured(_, time) | Failover::Given(time) => Some(time),
            Failover::Missing | Failover::NotMeasurable => None,
        }
    }

    /// Returns a sentence for the report.
    pub(crate) fn describe(self) -> String {
        match self {
            Failover::Measured(Cause::Cut, time) => {
                format!("A failover after a partition takes {time}.")
            }
            Failover::Measured(Cause::Kill, time) => {
                format!("A failover takes {time} after a kill; we saw none after a partition.")
            }
            Failover::Measured(Cause::Promotion, time) => {
                format!("A failover needs `promote`, and takes {time}.")
            }
            Failover::Given(time) => format!("A failover takes {time}, according to --election."),
            Failover::Missing => "No other node took over from the leader.".to_string(),
            Failover::NotMeasurable => "There is no failover to measure.".to_string(),
        }
    }
}

/// The measurements that we scale a plan to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Calibration {
    /// `None` until we have measured it. Until then, we assume that every kind of failover is
    /// possible.
    pub failover: Option<Failover>,
    /// Whether the store must go on without any one of its nodes.
    pub survives_a_loss: bool,
    /// The longest time that the replicas took to converge, if we know it.
    pub convergence: Option<Time>,
    pub latency: Micros,
    /// How long the cluster takes to start.
    pub startup: Micros,
    /// The most operations per second that the store accepts, if the baseline hit such a limit.
    pub rate_limit: Option<u32>,
    /// What the nodes were seen to use.
    pub resources: Resources,
    /// The factor by which we stretch this plan's times.
    pub stretch: f64,
}

impl Calibration {
    /// The calibration that we assume before the first run.
    pub(crate) const ASSUMED: Calibration = Calibration {
        failover: None,
        survives_a_loss: true,
        convergence: None,
        latency: LATENCY_ASSUMED,
        startup: Micros(0),
        rate_limit: None,
        resources: Resources::UNKNOWN,
        stretch: 1.0,
    };

    /// Calibrates from the runs so far. We use the 10th percentile of their latencies, because
    /// faults and other clusters inflate the rest.
    pub(crate) fn new(
        failover: Option<Failover>,
        latencies: impl IntoIterator<Item = Micros>,
    ) -> Calibration {
        let mut latencies: Vec<Micros> = latencies.into_iter().collect();
        latencies.sort_unstable();
        Calibration {
            failover,
            survives_a_loss: !matches!(
                failover,
                Some(
                    Failover::Missing
                        | Failover::NotMeasurable
                        | Failover::Measured(Cause::Promotion, _)
                )
            ),
            latency: latencies.get(latencies.len() / 10).copied().unwrap_or(LATENCY_ASSUMED),
            ..Calibration::ASSUMED
        }
    }

    pub(crate) fn stretched(self, time: Time) -> Time {
        Time::from_millis((f64::from(time.as_millis()) * self.stretch) as u32)
    }

    pub(crate) fn units(self) -> Units {
        let election = match self.failover {
            Some(Failover::Measured(_, time) | Failover::Given(time)) => time.max(ELECTION_MIN),
            Some(Failover::Missing | Failover::NotMeasurable) | None => {
                self.convergence.unwrap_or(ELECTION_ASSUMED).max(ELECTION_ASSUMED)
            }
        };
        let rate = (2_000_000 / self.latency.0.max(1)) as u32;
        Units { election: self.stretched(election), rate: rate.clamp(RATE_MIN, RATE_MAX) }
    }

    /// Returns whether another node takes over after this cause. If a partition causes a failover,
    /// a kill must too.
    pub(crate) fn fails_over_by(self, wanted: Cause) -> bool {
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
