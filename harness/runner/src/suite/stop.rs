//! The `stop` key: whether a run ends with its load, with its faults, or as soon as a violation is
//! proven.
//!
//! By default, we run the whole load, even for a canary, because data loss and recovery can only be
//! measured over a complete run. `run::live_check` does the stopping.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::verdict::AnomalyKind;
use splitbrain_record::Expect;

/// The condition that ends a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Stop {
    /// The run ends with its load.
    #[default]
    AtEnd,
    /// The load ends when all faults are healed and writes succeed again, or at its planned end.
    AfterFaults,
    /// Like `after-faults`, but the faults are healed early once clients have seen a failover and writes have
    /// then succeeded for 5 s.
    AfterFailover,
    /// The run ends at the first violation, or at the expected anomaly if it is a canary.
    OnViolation,
    /// The run ends as soon as this anomaly is proven.
    Proven(AnomalyKind),
}

/// The anomaly that stops a run once it's proven.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StopTrigger {
    /// The kind of anomaly, or `None` for any.
    pub kind: Option<AnomalyKind>,
    /// Whether the anomaly must have started after a fault took effect, as a canary's anomaly must.
    pub after_effect: bool,
}

impl Stop {
    /// Returns the `stop` for a repetition that only asks whether `kind` appears. It may end as soon as that
    /// is proven, but never later than the original, because more load could repair the damage.
    pub fn for_repetition(self, kind: AnomalyKind) -> Stop {
        match self {
            Stop::AfterFaults | Stop::AfterFailover => self,
            _ if is_provable_early(kind) => Stop::Proven(kind),
            _ => Stop::AtEnd,
        }
    }

    /// Returns the anomaly that stops a run with this expectation, or `None` if it runs to
    /// completion.
    pub fn trigger(self, expect: &Expect) -> Option<StopTrigger> {
        let after_effect = matches!(expect, Expect::Fail(_));
        match self {
            Stop::AtEnd | Stop::AfterFaults | Stop::AfterFailover => None,
            Stop::OnViolation if !expect.anomaly().is_none_or(is_provable_early) => None,
            Stop::OnViolation => Some(StopTrigger { kind: expect.anomaly(), after_effect }),
            Stop::Proven(kind) => {
                let is_expected = expect.anomaly() == Some(kind);
                Some(StopTrigger { kind: Some(kind), after_effect: after_effect && is_expected })
            }
        }
    }
}

/// Returns whether an anomaly can be identified before the final reads. Until then, a write that
/// looks lost may only be late.
pub fn is_provable_early(kind: AnomalyKind) -> bool {
    !matches!(kind, AnomalyKind::LostWrite | AnomalyKind::Divergence)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_trigger_depends_on_stop_and_expectation() {
        let stale = AnomalyKind::StaleRead;
        let any = StopTrigger { kind: None, after_effect: false };
        let of = |kind, after_effect| Some(StopTrigger { kind: Some(kind), after_effect });
        assert_eq!(Stop::AtEnd.trigger(&Expect::Pass), None);
        assert_eq!(Stop::OnViolation.trigger(&Expect::Pass), Some(any));
        assert_eq!(Stop::OnViolation.trigger(&Expect::Fail(stale)), of(stale, true));
        let fault_free = Expect::FailWithoutFaults(stale);
        assert_eq!(Stop::OnViolation.trigger(&fault_free), of(stale, false));
        assert_eq!(Stop::Proven(stale).trigger(&Expect::Pass), of(stale, false));
        assert_eq!(Stop::Proven(stale).trigger(&Expect::Fail(stale)), of(stale, true));
        let dirty = AnomalyKind::G0;
        assert_eq!(Stop::Proven(dirty).trigger(&Expect::Fail(stale)), of(dirty, false));
    }

    #[test]
    fn a_lost_write_never_stops_a_run_early() {
        let lost = AnomalyKind::LostWrite;
        assert_eq!(Stop::OnViolation.trigger(&Expect::Fail(lost)), None);
        assert_eq!(Stop::AtEnd.for_repetition(lost), Stop::AtEnd);
        let stale = AnomalyKind::StaleRead;
        assert_eq!(Stop::AtEnd.for_repetition(stale), Stop::Proven(stale));
    }

    #[test]
    fn a_repetition_never_runs_longer_than_the_original() {
        for kind in [AnomalyKind::LostWrite, AnomalyKind::StaleRead] {
            assert_eq!(Stop::AfterFaults.for_repetition(kind), Stop::AfterFaults);
        }
    }
}
