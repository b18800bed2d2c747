//! Checks that a run followed its fault schedule: every listed fault started, took effect, and
//! ended when the suite says it should.
//!
//! A randomly drawn fault may be impossible in the state that earlier faults left behind, so it
//! doesn't have to start or reach its `until`.

use std::collections::BTreeSet;

use splitbrain_history::Micros;
use splitbrain_record::{Cause, Check, CheckName, Effect, FaultKind, FaultRecord, Outcome, StepId};

use crate::wording;

/// Returns the checks on a run's faults. After an early stop, the remaining faults are not required.
/// With `any_of`, a fault of that kind must be among those that take effect.
pub(crate) fn checks(
    faults: &[FaultRecord],
    any_of: Option<FaultKind>,
    was_stopped: bool,
) -> Vec<Check> {
    let every = match faults.iter().find_map(why_untested) {
        Some(why) if !was_stopped => Outcome::Unknown(Cause::FaultMissed, why),
        _ => Outcome::Held(count_effective(faults)),
    };

    let mut candidates = faults.to_vec();
    candidates.retain(|fault| any_of.is_none_or(|kind| fault.kind == kind));
    let has_effect = candidates.iter().any(FaultRecord::took_effect);
    let any = match candidates.iter().find_map(why_untested) {
        Some(why) if !has_effect => Outcome::Unknown(Cause::FaultMissed, why),
        _ => Outcome::evidence(has_effect, Cause::FaultMissed, count_effective(&candidates)),
    };

    let mut checks = vec![
        Check::new(CheckName::FaultsTookEffect, "every listed or injected fault", every),
        Check::new(CheckName::AnyFault, "at least one takes effect", any),
    ];
    checks.extend(waits(faults));
    checks
}

/// Leaves out the attempts at a step in which a fault missed, if all faults of another attempt took
/// effect.
pub(crate) fn without_missed_attempts(faults: &[FaultRecord]) -> Vec<FaultRecord> {
    let has_missed = |member: &FaultRecord| {
        let attempt =
            faults.iter().filter(|own| (own.step, own.retry) == (member.step, member.retry));
        attempt.filter_map(why_untested).next().is_some()
    };
    let complete = faults.iter().filter(|fault| !has_missed(fault));
    let tested: BTreeSet<StepId> = complete.filter_map(|fault| fault.step).collect();

    let is_replaced = |fault: &FaultRecord| {
        fault.step.is_some_and(|step| tested.contains(&step)) && has_missed(fault)
    };
    faults.iter().filter(|fault| !is_replaced(fault)).cloned().collect()
}

/// Returns whether what a `check` on the faults lacks may be due to something that happened at `at`. A fault
/// that had already missed can't be.
pub(crate) fn may_follow(check: &CheckName, faults: &[FaultRecord], at: Micros) -> bool {
    let faults = without_missed_attempts(faults);
    let was_over = |fault: &FaultRecord| match fault.ended() {
        Some(ended) => ended < at,
        // A skipped fault has no times, but a later fault in the steps shows that its turn had passed.
        None if fault.began().is_none() && fault.step.is_some() => faults
            .iter()
            .any(|later| later.id > fault.id && later.began().is_some_and(|began| began < at)),
        None => false,
    };

    let mut earlier = faults.iter().filter(|fault| was_over(fault));
    match check {
        CheckName::FaultsTookEffect => earlier.all(|fault| why_untested(fault).is_none()),
        CheckName::WaitsMet => waits(&Vec::from_iter(earlier.cloned())).is_none(),
        CheckName::TrafficIntoFaults | CheckName::ServedAroundFaults => {
            earlier.count() < faults.len()
        }
        _ => true,
    }
}

fn count_effective(faults: &[FaultRecord]) -> String {
    let effective = faults.iter().filter(|fault| fault.took_effect()).count();
    format!("{effective} of {}", faults.len())
}

fn why_untested(fault: &FaultRecord) -> Option<String> {
    match &fault.effect {
        Effect::Seen(_) => None,
        Effect::Skipped(_) if fault.optional => None,
        Effect::Skipped(why) => {
            Some(format!("fault {} ({}) never began, because {why}", fault.id.0, fault.kind))
        }
        Effect::None(why) => Some(format!("{} had no effect: {why}", wording::fault(fault))),
    }
}

/// Reports the listed faults that were healed before their `until` was met, if there are any.
fn waits(faults: &[FaultRecord]) -> Option<Check> {
    let listed = faults.iter().filter(|fault| !fault.optional);
    let mut unmet =
        listed.filter_map(|fault| Some((fault.id, fault.end_wait.as_ref()?.why_unmet()?)));
    let (id, why) = unmet.next()?;

    let why = format!(
        "fault {}: {why}; raise `at-most` and `duration`, or end the fault with `for`",
        id.0
    );
    let outcome = Outcome::Unknown(Cause::FaultMissed, why);
    Some(Check::new(CheckName::WaitsMet, "every fault ends as `until` asks", outcome))
}

#[cfg(test)]
mod tests {
    use splitbrain_record::{FaultId, WaitResult};

    use super::*;

    fn kill(id: u32, effect: Effect) -> FaultRecord {
        FaultRecord { effect, ..FaultRecord::pending(FaultId(id), FaultKind::Kill) }
    }

    fn effective() -> FaultRecord {
        kill(1, Effect::Seen(String::new()))
    }

    fn skipped() -> FaultRecord {
        kill(2, Effect::Skipped("no node leads".to_string()))
    }

    fn drawn(fault: FaultRecord) -> FaultRecord {
        FaultRecord { optional: true, ..fault }
    }

    fn unknown(faults: &[FaultRecord]) -> Vec<CheckName> {
        let unknown =
            checks(faults, None, false).into_iter().filter(|check| check.outcome.is_unknown());
        unknown.map(|check| check.name).collect()
    }

    #[test]
    fn no_other_fault_replaces_a_listed_one() {
        assert_eq!(unknown(&[effective(), skipped()]), [CheckName::FaultsTookEffect]);
    }

    #[test]
    fn a_step_needs_one_attempt_in_which_all_its_faults_take_effect() {
        let attempt = |step, retry, faults: [FaultRecord; 2]| {
            faults.map(|fault| FaultRecord { step: Some(StepId(step)), retry, ..fault })
        };
        let is_enough = |later: [FaultRecord; 2]| {
            let faults = [attempt(1, 0, [effective(), skipped()]), later].concat();
            unknown(&without_missed_attempts(&faults)).is_empty()
        };

        assert!(is_enough(attempt(1, 1, [effective(), effective()])));
        assert!(!is_enough(attempt(1, 1, [skipped(), effective()])));
        assert!(!is_enough(attempt(2, 0, [effective(), effective()])));
    }

    #[test]
    fn a_drawn_fault_may_be_skipped_unless_all_are() {
        assert_eq!(unknown(&[effective(), drawn(skipped())]), []);
        assert_eq!(unknown(&[drawn(skipped())]), [CheckName::AnyFault]);
    }

    #[test]
    fn another_kind_of_fault_does_not_stand_in_for_the_one_that_a_test_is_about() {
        let is_tested = |kind| {
            let checks = checks(&[effective()], Some(kind), false);
            checks.iter().all(|check| !check.outcome.is_unknown())
        };
        assert!(is_tested(FaultKind::Kill));
        assert!(!is_tested(FaultKind::ClockJump));
    }

    #[test]
    fn a_drawn_fault_that_was_injected_must_take_effect() {
        let faults = [effective(), drawn(kill(2, Effect::None(String::new())))];
        assert_eq!(unknown(&faults), [CheckName::FaultsTookEffect]);
    }

    #[test]
    fn a_wait_is_met_if_the_store_refused_the_writes_that_it_waited_for() {
        for (result, is_met) in [
            (WaitResult::Met, true),
            (WaitResult::WritesRefused, true),
            (WaitResult::ConditionFalse(String::new()), false),
            (WaitResult::NoEvent(String::new()), false),
        ] {
            let faults = [FaultRecord { end_wait: Some(result.clone()), ..effective() }];
            assert_eq!(unknown(&faults).is_empty(), is_met, "{result:?}");
        }
    }
}
