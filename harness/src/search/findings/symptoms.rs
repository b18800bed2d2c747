//! Ranks symptoms, and knows which of them one bug shows under different workloads.

use splitbrain_reports::record::{Invariant, Symptom, check_gate};
use splitbrain_workloads::verdict::AnomalyKind;

use crate::config::from_json;

/// The gates that are broken if the store is too slow, which a busy machine can cause.
pub(super) const TIME_LIMITS: [&str; 5] =
    ["came-back", "settled", "convergence", "serving", "progress"];

/// A class of symptoms. The most severe is the lowest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    /// Acknowledged data is gone, or cannot be read.
    Loss,
    /// Any other anomaly of the data, such as a duplicate.
    WrongData,
    /// Transactions depend on each other in a cycle.
    Isolation,
    /// An answer is older than the promise allows.
    Stale,
    /// An invariant of the status, or a check of the user's.
    Invariant,
    Crash,
    TimeLimit,
}

impl Severity {
    pub(super) fn for_symptom(symptom: &Symptom) -> Severity {
        use AnomalyKind::*;

        match symptom {
            Symptom::Anomaly(LostWrite) => Severity::Loss,
            Symptom::Anomaly(G0 | G1c | GSingle | GNonadjacent | G2) => Severity::Isolation,
            Symptom::Anomaly(
                StaleRead | FlipFlop | MonotonicReads | ReadYourWrites | GSingleRealTime
                | GNonadjacentRealTime | G2RealTime,
            ) => Severity::Stale,
            Symptom::Anomaly(_) => Severity::WrongData,
            Symptom::Gate(name) if name == "no-crash" => Severity::Crash,
            Symptom::Gate(name) if TIME_LIMITS.contains(&name.as_str()) => Severity::TimeLimit,
            Symptom::Gate(_) | Symptom::Anything => Severity::Invariant,
        }
    }
}

/// Returns whether two symptoms say the same about a store.
pub(super) fn are_alike(first: &Symptom, second: &Symptom) -> bool {
    match Severity::for_symptom(first) {
        Severity::WrongData | Severity::Invariant => first == second,
        severity => severity == Severity::for_symptom(second),
    }
}

/// Returns the name of the anomaly or the gate.
pub(super) fn name(symptom: &Symptom) -> &str {
    match symptom {
        Symptom::Anomaly(kind) => kind.name(),
        Symptom::Gate(name) => name,
        Symptom::Anything => "failure",
    }
}

/// Returns whether a finding can have a symptom with this name.
pub(in crate::search) fn is_name(name: &str) -> bool {
    from_json::<AnomalyKind>(&name.into()).is_ok()
        || Severity::for_symptom(&Symptom::Gate(name.to_string())) >= Severity::Crash
        || Invariant::ALL.iter().any(|invariant| invariant.name() == name)
        || name.starts_with(&check_gate(""))
}
