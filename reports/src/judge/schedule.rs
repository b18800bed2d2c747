//! The evidence that a run followed its schedule: every listed fault began, took effect, and ended at
//! the moment that the suite describes.
//!
//! Faults that were drawn at random may be impossible in the state that the previous ones leave, so
//! they need not begin or reach their `until`. `require` makes them mandatory.

use super::evidence::EvidenceCheck;
use super::{FAULTS_TOOK_EFFECT, WAITS_MET, wording};
use crate::record::{Effect, FaultRecord, Purpose, WaitResult};

/// Requires that every listed or injected fault took effect, and at least one.
pub(super) fn effects(faults: &[FaultRecord]) -> EvidenceCheck {
    let effective = faults.iter().filter(|fault| fault.took_effect()).count();
    let mut observed = format!("{effective} of {}", faults.len());

    let ineffective = labels(faults, |effect| matches!(effect, Effect::None(_)));
    if !ineffective.is_empty() {
        observed += &format!("; no effect: {ineffective}");
    }
    let skipped = labels(faults, |effect| matches!(effect, Effect::Skipped(_)));
    if !skipped.is_empty() {
        observed += &format!("; skipped: {skipped}");
    }

    let rule = if faults.iter().all(|fault| fault.from_mix) {
        "every injected fault, and at least one"
    } else {
        "every listed or injected fault"
    };
    let untested = faults.iter().find_map(why_untested);
    let check =
        EvidenceCheck::new(FAULTS_TOOK_EFFECT, rule, observed, effective > 0 && untested.is_none());
    EvidenceCheck { shortfall: untested.or(check.shortfall), ..check }
}

fn why_untested(fault: &FaultRecord) -> Option<String> {
    match &fault.effect {
        Effect::Seen(_) => None,
        Effect::Skipped(_) if fault.from_mix => None,
        Effect::Skipped(why) => {
            Some(format!("fault {} ({}) never began, because {why}", fault.id.0, fault.kind))
        }
        Effect::None(why) => Some(format!("{} had no effect: {why}", wording::fault(fault))),
    }
}

fn labels(faults: &[FaultRecord], is_wanted: fn(&Effect) -> bool) -> String {
    let wanted = faults.iter().filter(|fault| is_wanted(&fault.effect));
    wanted.map(|fault| format!("#{} {}", fault.id.0, fault.kind)).collect::<Vec<_>>().join(", ")
}

/// Reports the listed faults that were healed before their `until` was met, if there are any.
pub(super) fn waits(faults: &[FaultRecord], purpose: &Purpose) -> Option<EvidenceCheck> {
    let listed = faults.iter().filter(|fault| !fault.from_mix);
    let unmet: Vec<String> = listed.filter_map(|fault| unmet_end(fault, purpose)).collect();
    if unmet.is_empty() {
        return None;
    }

    let check =
        EvidenceCheck::new(WAITS_MET, "every fault ends as `until` asks", unmet.join("; "), false);
    Some(check.with_help("raise `at_most` and `duration`, or end the fault with `for`"))
}

fn unmet_end(fault: &FaultRecord, purpose: &Purpose) -> Option<String> {
    let why = match (fault.end_wait.as_ref()?, purpose) {
        // The condition was written for the canary. Its control may protect the data precisely by
        // refusing the failover or the writes.
        (WaitResult::ConditionFalse(_), Purpose::Control { .. }) => return None,
        (result, _) => result.why_unmet()?,
    };
    Some(format!("fault {}: {why}", fault.id.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::FaultId;

    fn kill(id: u32, effect: Effect) -> FaultRecord {
        FaultRecord { effect, ..FaultRecord::pending(FaultId(id), "kill") }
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

    #[test]
    fn no_other_fault_replaces_a_listed_one() {
        let check = effects(&[effective(), skipped()]);

        assert!(check.record.is_missed());
        assert_eq!(check.shortfall.unwrap(), "fault 2 (kill) never began, because no node leads");
    }

    #[test]
    fn a_drawn_fault_may_be_skipped_unless_all_are() {
        assert_eq!(effects(&[effective(), drawn(skipped())]).shortfall, None);
        assert!(effects(&[drawn(skipped())]).shortfall.is_some());
    }

    #[test]
    fn a_drawn_fault_that_was_injected_must_take_effect() {
        let record = effects(&[effective(), drawn(kill(2, Effect::None(String::new())))]).record;

        assert!(record.is_missed());
        assert_eq!(record.observed, "1 of 2; no effect: #2 kill");
    }

    #[test]
    fn an_unmet_wait_prevents_a_pass_unless_it_shows_a_protection() {
        let control = Purpose::Control { of: "canary".to_string() };
        for (result, in_test, in_control) in [
            (WaitResult::Met, false, false),
            (WaitResult::WritesRefused, false, false),
            (WaitResult::ConditionFalse(String::new()), true, false),
            (WaitResult::NoEvent(String::new()), true, true),
        ] {
            let faults = [FaultRecord { end_wait: Some(result.clone()), ..effective() }];

            assert_eq!(waits(&faults, &Purpose::Test).is_some(), in_test, "{result:?}");
            assert_eq!(waits(&faults, &control).is_some(), in_control, "{result:?}");
        }
    }
}
