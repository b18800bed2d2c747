//! Random faults at random times. Every search spends some time on these, and they are the baseline
//! that the other shapes should beat.
//!
//! For example, a plan might pause the leader at 0.9 s for 2 s, and kill a follower at 1.4 s for
//! 300 ms.

use rand::RngExt;
use rand::seq::IndexedRandom;
use serde_json::Value as Json;
use splitbrain_config::units::Time;
use splitbrain_faults::schedule::Schedule;
use splitbrain_faults::{AnyFault, InRandomPlans, KINDS};
use splitbrain_history::seed::Stream;
use splitbrain_runner::suite::fault::FaultSpec;
use splitbrain_targets::description::Description;

/// The shape that uses random faults.
pub const NAME: &str = "random";

/// The maximum number of faults in a plan.
const FAULTS_MAX: usize = 5;

/// The range of start times. It is narrow enough that most faults overlap another fault.
const START_MILLIS: std::ops::RangeInclusive<u32> = 500..=3500;

/// The range of durations: from too short for an election to long enough for several.
const DURATION_MILLIS: std::ops::RangeInclusive<u32> = 100..=3000;

/// Returns the example faults, across all kinds, that can affect `nodes` nodes of this target on
/// this machine.
pub(super) fn candidates(target: &Description, nodes: u16) -> Vec<AnyFault> {
    let has_leader = target.general.leaders.is_one() && target.reports_leader();

    let mut faults = Vec::new();
    for example in KINDS.iter().flat_map(|kind| (kind.examples)()) {
        let fault = if has_leader { example } else { with_random_victim(example) };
        if is_usable(&fault, target, nodes) && !faults.contains(&fault) {
            faults.push(fault);
        }
    }
    faults
}

/// Returns whether a random plan for `nodes` nodes of `target` may contain `fault` on this machine.
fn is_usable(fault: &AnyFault, target: &Description, nodes: u16) -> bool {
    let needs = fault.needs();
    let may_be_drawn = match needs.in_random_plans {
        InRandomPlans::Allowed => true,
        InRandomPlans::Alone => target.general.leaders.is_one() && nodes >= 3,
        InRandomPlans::Never => false,
    };

    fault.refusal(&Schedule::default(), target).is_none()
        && needs.check_machine(target).is_ok()
        && fault.problems(nodes).is_empty()
        && may_be_drawn
        && (needs.links.is_none() || nodes > 1)
}

/// Draws one plan's faults. The result is empty if there are no candidates.
pub(super) fn draw(candidates: &[AnyFault], nodes: u16, rng: &mut Stream) -> Vec<FaultSpec> {
    let mut faults = Vec::new();
    for _ in 0..rng.random_range(1..=FAULTS_MAX) {
        let Some(fault) = candidates.choose(rng).cloned() else { break };
        let at = Time::from_millis(rng.random_range(START_MILLIS));
        let drawn_duration = Time::from_millis(rng.random_range(DURATION_MILLIS));
        let lasts = drawn_duration.max(fault.min_duration(nodes));
        let schedule = Schedule { at: Some(at), lasts: Some(lasts), ..Schedule::default() };
        faults.push(FaultSpec { fault, schedule });
    }

    // We only keep a fault that must run alone if it was drawn first.
    let must_be_alone =
        |spec: &FaultSpec| spec.fault.needs().in_random_plans == InRandomPlans::Alone;
    if faults.first().is_some_and(must_be_alone) {
        faults.truncate(1);
    } else {
        faults.retain(|spec| !must_be_alone(spec));
    }
    faults
}

/// Replaces a fault's `leader` and `follower` selectors with `random`.
fn with_random_victim(fault: AnyFault) -> AnyFault {
    fn replace(json: &mut Json) {
        match json {
            Json::String(role) if role == "leader" || role == "follower" => *json = "random".into(),
            Json::Object(keys) => keys.values_mut().for_each(replace),
            _ => {}
        }
    }

    let mut parameters = fault.parameters().expect("a fault is plain data");
    replace(&mut parameters);
    AnyFault::read(fault.kind().name(), parameters).and_then(Result::ok).unwrap_or(fault)
}

#[cfg(test)]
mod tests {
    use splitbrain_history::seed::Seed;
    use splitbrain_runner::suite::testing::kinds;

    use super::*;

    #[test]
    fn every_kind_of_fault_has_examples() {
        // These kinds have no examples, because the user defines what they do.
        let names = KINDS.iter().filter(|kind| (kind.examples)().is_empty()).map(|kind| kind.name);
        let defined_by_user = ["command", "task", "restore", "syscall", "stall"];
        let missing: Vec<&str> = names.filter(|name| !defined_by_user.contains(name)).collect();
        assert_eq!(missing, Vec::<&str>::new());
    }

    #[test]
    fn a_store_without_a_leader_gets_faults_of_random_nodes() {
        let faults = candidates(&Description::parse("{ run: kv, leaders: none }").unwrap(), 3);
        assert!(!faults.iter().any(AnyFault::targets_leader));
        let has = |kind| faults.iter().any(|fault| fault.kind() == kind);
        assert!(
            has(splitbrain_record::FaultKind::Pause)
                && has(splitbrain_record::FaultKind::Delay)
                && !has(splitbrain_record::FaultKind::Wipe)
        );
        assert!(faults.iter().any(|fault| fault.form() == Some("isolate")));
    }

    #[test]
    fn a_fault_that_destroys_data_is_drawn_alone() {
        let candidates = candidates(kinds().get("store").unwrap(), 3);
        let rng = &mut Seed(1).stream("test");
        let plans = (0..300).map(|_| draw(&candidates, 3, rng));
        let destroys = |spec: &FaultSpec| ["wipe", "disk-flip"].contains(&spec.fault.kind().name());
        let sizes = plans.filter(|plan| plan.iter().any(destroys)).map(|plan| plan.len());
        assert_eq!(sizes.max(), Some(1));
    }
}
