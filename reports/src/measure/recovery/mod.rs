//! Recovery (RTO): how long a fault interrupted the service, and how long the nodes took to recover
//! after the heal.
//!
//! **Service** is any successful write, at any node. Reads do not count, because a store without a
//! leader may still answer them. The outage of a fault is the longest gap between successful writes
//! that begins while the fault is active or within [`HEALING`] after it. A gap counts only if it
//! lasts at least [`STRETCH_MIN`] and a write failed or waited that long in it, so idle clients
//! cause no outage. If no write was sent after the fault or the heal, the result is unknown. It is also
//! unknown if the clients waited for their last writes until the load ended.
//!
//! **Recovery** is the time from the heal until every node has answered one of its clients and has
//! applied everything that was committed at the heal. Both are needed, because a follower without
//! data can serve clients by forwarding. A node that has caught up also counts as recovered if it
//! refuses its clients, as followers of some stores always do, or if the clients have already
//! stopped. Final reads do not count, because they wait for the cluster to settle. A node that a
//! later fault takes out is counted only until that fault began.
//!
//! In a sharded store the outage is that of the group with the longest one, and recovery also lasts until
//! every group that failed a write after the heal has accepted one. A group may get few writes: if
//! it got none for [`PAUSE_MAX`] within an outage, only bounds of that outage are known. A group is counted
//! only until another fault can block it, or a group with which it shares a failed transaction. If
//! another fault can block a group that owns no key, a recovery that lasts beyond its start is only a lower
//! bound.

mod excuses;
mod nodes;
mod outage;

use splitbrain_workloads::history::{History, Micros, Operation};
use splitbrain_workloads::operation::Outcome;

pub use nodes::{Recovery, recovery};
pub use outage::{Service, worst_service};
pub(super) use outage::{end_of_demand, services, unavailability, worst};

/// Shorter gaps between successful writes are normal, such as one fsync on a busy machine.
pub const STRETCH_MIN: Micros = Micros(100_000);

/// An outage that begins this soon after a heal still belongs to the fault: a node that rejoins
/// with a higher term makes the leader step down.
pub const HEALING: Micros = Micros(500_000);

/// The longest time without a write to a group for which its last failure is taken to persist.
pub const PAUSE_MAX: Micros = Micros(1_000_000);

/// The reason why it is unknown whether the nodes of a target have caught up.
pub(crate) const NO_POSITIONS: &str =
    "the target reports no `applied` and `committed`, and no `lag`";

/// The longest recovery or outage among some faults, as far as it is known.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LongestDuration {
    /// No fault was measured.
    Unknown,
    /// The exact duration.
    Exactly(Micros),
    /// A lower bound, and the reason why no more is known.
    AtLeast(Micros, String),
}

impl LongestDuration {
    /// Returns the maximum. If one duration is only a lower bound, so is the result.
    pub(super) fn combine(
        durations: impl Iterator<Item = LongestDuration> + Clone,
    ) -> LongestDuration {
        let exact = durations.clone().filter_map(|duration| duration.exact()).max();
        match durations.max().unwrap_or(LongestDuration::Unknown) {
            LongestDuration::AtLeast(time, why) => {
                LongestDuration::AtLeast(time.max(exact.unwrap_or(time)), why)
            }
            longest => longest,
        }
    }

    /// Returns the duration if it is known exactly.
    pub fn exact(&self) -> Option<Micros> {
        match self {
            LongestDuration::Exactly(time) => Some(*time),
            LongestDuration::Unknown | LongestDuration::AtLeast(..) => None,
        }
    }
}

/// Returns when the last write of the load was sent.
fn last_write(history: &History) -> Micros {
    let last = history.operations.iter().rfind(|op| !op.is_final && !op.op.is_read());
    last.map_or(Micros(0), |write| write.invoked.at)
}

/// Returns the completion time, or the maximum time for a pending operation.
pub(super) fn ended_at(operation: &Operation) -> Micros {
    operation.completed.map_or(Micros(u64::MAX), |stamp| stamp.at)
}

/// Returns the completion time of a successful operation.
pub(super) fn succeeded_at(operation: &Operation) -> Option<Micros> {
    match operation.outcome {
        Outcome::Ok(_) => operation.completed.map(|stamp| stamp.at),
        Outcome::Fail(_) | Outcome::Info(_) => None,
    }
}

#[cfg(test)]
mod tests;
