//! Ranks symptoms by severity, and decides which symptoms may be the same bug seen through
//! different workloads.

use splitbrain_history::verdict::AnomalyKind;
use splitbrain_record::{CheckName, Finding, Invariant, Metric, Symptom};

/// The gates that fail if the store is too slow.
const TIME_LIMITS: [CheckName; 5] = [
    CheckName::CameBack,
    CheckName::Settled,
    CheckName::Gate(Metric::Convergence),
    CheckName::Serving,
    CheckName::Progress,
];

/// A class of symptoms. The most severe class sorts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Acknowledged data is gone, or cannot be read.
    Loss,
    /// Any other data anomaly, such as a duplicate.
    WrongData,
    /// Transactions depend on each other in a cycle.
    Isolation,
    /// A response is older than the guarantee allows.
    Stale,
    /// A status invariant or one of the user's checks failed.
    Invariant,
    /// A node crashed.
    Crash,
    /// The store missed a time limit.
    TimeLimit,
}

impl Severity {
    /// Returns a finding's class.
    pub fn for_finding(finding: &Finding) -> Severity {
        if finding.is_lost_delete {
            Severity::Loss
        } else {
            Severity::for_symptom(&finding.symptom)
        }
    }

    /// Returns a symptom's class.
    pub fn for_symptom(symptom: &Symptom) -> Severity {
        use AnomalyKind::*;

        match symptom {
            Symptom::Anomaly(LostWrite) => Severity::Loss,
            Symptom::Anomaly(G0 | G1c | GSingle | GNonadjacent | G2) => Severity::Isolation,
            Symptom::Anomaly(
                StaleRead | FlipFlop | MonotonicReads | ReadYourWrites | GSingleRealTime
                | GNonadjacentRealTime | G2RealTime,
            ) => Severity::Stale,
            Symptom::Anomaly(_) => Severity::WrongData,
            Symptom::Check(CheckName::NoCrash) => Severity::Crash,
            Symptom::Check(name) if TIME_LIMITS.contains(name) => Severity::TimeLimit,
            Symptom::Check(_) | Symptom::Anything => Severity::Invariant,
        }
    }
}

/// Returns whether two symptoms tell us the same thing about a store.
pub(super) fn are_alike(first: &Symptom, second: &Symptom) -> bool {
    match Severity::for_symptom(first) {
        // A node that forgets its epoch breaks either invariant, depending on who wins the election.
        _ if is_about_epochs(first) => is_about_epochs(second),
        severity @ (Severity::Stale | Severity::Isolation) => {
            severity == Severity::for_symptom(second)
        }
        _ => first == second,
    }
}

fn is_about_epochs(symptom: &Symptom) -> bool {
    use Invariant::{ElectionSafety, MonotonicEpoch};

    matches!(symptom, Symptom::Check(CheckName::Invariant(ElectionSafety | MonotonicEpoch)))
}
