//! Checks whether the healed cluster serves requests as it did before the faults.
//!
//! For example, suppose n3 served reads before it was killed, but keeps failing them after it
//! restarts. At first the result is unproven, since n3 may still recover. If n3 keeps failing past
//! the deadline, the store has failed.
//!
//! [`nodes`] looks at the load, and [`keys`] at the final audit's operations.

mod baseline;
mod catch_up;
pub mod keys;
pub mod nodes;
#[cfg(test)]
mod tests;

use splitbrain_history::operation::{Op, Outcome};
use splitbrain_history::{History, Micros, Operation};
use splitbrain_record::starvation::Starvation;

use splitbrain_record::{Event, EventRecord, FaultRecord, Phase, Proof, RunSetup, Window, units};

/// How many writes we want after the last heal, over all workloads, so that the checkers have
/// something to judge. The first 32 may all go to new keys, and some bugs only show when a key is
/// overwritten.
const WRITES_WANTED: usize = 64;

/// What a history shows about the store's service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Service {
    /// The store serves as it did before the faults.
    Restored,
    /// We need more operations to tell. The string describes what was not served.
    Unproven(String),
    /// Service was still not restored after the [`Deadline`], in each of these ways.
    Failed(Vec<Proof>),
}

/// The time by which the healed cluster must serve again. Starved time does not count.
#[derive(Clone)]
pub struct Deadline {
    /// When the last fault ended or, if there were no faults, when the load started.
    healed: Micros,
    limit: Micros,
    starvation: Starvation,
}

impl Deadline {
    /// Returns the time from the last heal to the deadline.
    pub fn limit(setup: &RunSetup) -> Micros {
        setup.settle_bound.max(setup.liveness.unwrap_or_default())
    }

    /// Returns the deadline after the faults, or `None` if the load never began.
    pub fn from_events(events: &[EventRecord]) -> Option<Deadline> {
        let Event::Setup(setup) = &events.first()?.event else { return None };
        let load = time_of(events, Phase::Load)?;
        let healed = faults(events)
            .filter_map(|fault| fault.healed.or(fault.failed))
            .fold(load, Micros::max);

        // Allow for TCP backoff, which the store can't shorten.
        let backoff = faults(events).filter_map(|fault| fault.backoff).max().unwrap_or_default();
        let limit = Deadline::limit(setup) + backoff;
        Some(Deadline { healed, limit, starvation: Starvation::from_events(events, healed) })
    }

    /// Returns the deadline after the audit's restart, or `None` if the nodes have not come back from it.
    pub fn after_restart(events: &[EventRecord]) -> Option<Deadline> {
        Deadline::after(events, time_of(events, Phase::Restarted)?)
    }

    fn after(events: &[EventRecord], healed: Micros) -> Option<Deadline> {
        let Event::Setup(setup) = &events.first()?.event else { return None };
        let starvation = Starvation::from_events(events, healed);
        Some(Deadline { healed, limit: Deadline::limit(setup), starvation })
    }

    /// Returns whether `op` `failing` throughout a period proves that the store missed the
    /// deadline. The period must end after the deadline and last at least half the limit, since
    /// even a healthy store can refuse requests briefly.
    pub fn is_missed_by(&self, failing: Window, op: &Op) -> bool {
        // A new leader may reset the TTL on a lock that the load left behind.
        let expiry =
            if let Op::Acquire { ttl_ms, .. } = op { 2_000 * u64::from(*ttl_ms) } else { 0 };
        self.has_passed(failing.to) && self.unstarved(failing).0 >= self.limit.0 / 2 + expiry
    }

    fn has_passed(&self, at: Micros) -> bool {
        self.unstarved(Window { from: self.healed, to: at }) >= self.limit
    }

    fn unstarved(&self, window: Window) -> Micros {
        window.length() - self.starvation.within(window)
    }

    /// Judges an unbroken series of failures.
    fn judge(&self, subject: &str, first: &Operation, last: &Operation) -> Service {
        self.judge_period(subject, Window { from: first.invoked.at, to: last.invoked.at }, last)
    }

    /// Judges a period of failures, and quotes one of them.
    fn judge_period(&self, subject: &str, failing: Window, quoted: &Operation) -> Service {
        let what =
            format!("{subject} for {}; {}", units::duration(failing.length()), describe(quoted));
        if self.is_missed_by(failing, &quoted.op) {
            Service::Failed(vec![proof(what, subject, quoted, failing.to)])
        } else {
            Service::Unproven(what)
        }
    }
}

/// Returns whether one of a run's `workloads` has had less than its share of writes since the last
/// heal. We want more, because a restarted node may drop writes that it acknowledges.
pub fn lacks_writes(events: &[EventRecord], history: &History, workloads: usize) -> bool {
    let Some(healed) = faults(events).filter_map(|fault| fault.healed).max() else { return false };
    let later = history.operations.iter().filter(|write| write.invoked.at > healed);
    let acknowledged = later.filter(|write| write.op.is_acknowledged_write(&write.outcome));
    acknowledged.count() < WRITES_WANTED.div_ceil(workloads)
}

/// Returns all proven failures. If there is none, returns the first unproven result.
pub fn worst(services: impl IntoIterator<Item = Service>) -> Service {
    services.into_iter().fold(Service::Restored, |worst, next| match (worst, next) {
        (Service::Failed(earlier), Service::Failed(later)) => {
            Service::Failed([earlier, later].concat())
        }
        (Service::Restored, next) | (_, next @ Service::Failed(_)) => next,
        (worst, _) => worst,
    })
}

impl Service {
    /// Adds to each proven failure.
    fn with(mut self, change: impl Fn(&mut Proof)) -> Service {
        if let Service::Failed(proofs) = &mut self {
            proofs.iter_mut().for_each(change);
        }
        self
    }
}

/// Returns the proof of a failure. Its `subject` and the error in `quoted` tell it from other failures.
fn proof(what: String, subject: &str, quoted: &Operation, at: Micros) -> Proof {
    let message = Some(format!("{subject} … {}", reason(quoted)));
    Proof { at: Some(at), message, ..Proof::new(what) }
}

/// Returns when the run entered a phase.
pub fn time_of(events: &[EventRecord], phase: Phase) -> Option<Micros> {
    events.iter().find(|record| record.event == Event::Phase(phase)).map(|record| record.us)
}

fn faults(events: &[EventRecord]) -> impl Iterator<Item = &FaultRecord> {
    events.iter().filter_map(|record| match &record.event {
        Event::FaultEnded(fault) => Some(&**fault),
        _ => None,
    })
}

fn describe(failed: &Operation) -> String {
    let node = failed.first_node().map_or(String::new(), |node| format!(" at {node}"));
    format!("the last attempt{node} was `{}`: {}", failed.op, reason(failed))
}

fn reason(failed: &Operation) -> &str {
    match &failed.outcome {
        _ if failed.completed.is_none() => "no response",
        Outcome::Fail(why) | Outcome::Info(why) => &why.0,
        Outcome::Ok(_) if failed.op.is_read() => "an empty response",
        Outcome::Ok(_) => "no effect",
    }
}
