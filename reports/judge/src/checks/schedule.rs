//! Checks that a run followed its fault schedule: every listed fault started, took effect, and
//! ended when the suite says it should.
//!
//! A randomly drawn fault may be impossible in the state that earlier faults left behind, so it
//! doesn't have to start or reach its `until`. Use `require` to make such faults mandatory.

use splitbrain_record::{Cause, Check, CheckName, Effect, FaultRecord, Outcome};

use crate::wording;

/// Returns the checks on a run's faults. After an early stop, the remaining faults are not required.
pub(crate) fn checks(faults: &[FaultRecord], was_stopped: bool) -> Vec<Check> {
    let effective = faults.iter().filter(|fault| fault.took_effect()).count();
    let count = format!("{effective} of {}", faults.len());
    let every = match faults.iter().find_map(why_untested) {
        Some(why) if !was_stopped => Outcome::Unknown(Cause::FaultMissed, why),
        _ => Outcome::Held(count.clone()),
    };
    let any = match faults.iter().find_map(why_untested) {
        Some(why) if effective == 0 => Outcome::Unknown(Cause::FaultMissed, why),
        _ => Outcome::evidence(effective > 0, Cause::FaultMissed, count),
    };

    let mut checks = vec![
        Check::new(CheckName::FaultsTookEffect, "every listed or injected fault", every),
        Check::new(CheckName::AnyFault, "at least one takes effect", any),
    ];
    checks.extend(waits(faults));
    checks
}

pub(super) fn why_untested(fault: &FaultRecord) -> Option<String> {
    match &fault.effect {
        Effect::Seen(_) => None,
        Effect::Skipped(_) if fault.from_mix => None,
        Effect::Skipped(why) => {
            Some(format!("fault {} ({}) never began, because {why}", fault.id.0, fault.kind))
        }
        Effect::None(why) => Some(format!("{} had no effect: {why}", wording::fault(fault))),
    }
}

/// Reports the listed faults that were healed before their `until` was met, if there are any.
fn waits(faults: &[FaultRecord]) -> Option<Check> {
    let listed = faults.iter().filter(|fault| !fault.from_mix);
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
        FaultRecord {
            effect,
            ..FaultRecord::pending(FaultId(id), splitbrain_record::FaultKind::Kill)
        }
    }

    fn effective() -> FaultRecord {
        kill(1, Effect::Seen(String::new()))
    }

    fn skipped() -> FaultRecord {
        kill(2, Effect::Skipped("no node leads".to_string()))
    }

    fn drawn(fault: FaultRecord) -> FaultRecord {
        FaultRecord { from_mix: true, ..fault }
    }

    fn unknown(faults: &[FaultRecord]) -> Vec<CheckName> {
        let unknown = checks(faults, false).into_iter().filter(|check| check.outcome.is_unknown());
        unknown.map(|check| check.name).collect()
    }

    #[test]
    fn no_other_fault_replaces_a_listed_one() {
        assert_eq!(unknown(&[effective(), skipped()]), [CheckName::FaultsTookEffect]);
    }

    #[test]
    fn a_drawn_fault_may_be_skipped_unless_all_are() {
        assert_eq!(unknown(&[effective(), drawn(skipped())]), []);
        assert_eq!(unknown(&[drawn(skipped())]), [CheckName::AnyFault]);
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
