//! Tests how `steps` are validated and planned.

use splitbrain_config::units::Time;
use splitbrain_history::seed::Seed;

use super::{kinds, parsed};
use crate::suite::plan::{self, PlannedRun};
use crate::suite::{parse, write};

fn suite(keys: &str) -> String {
    format!("suite: s\ntarget: store\ntests:\n- {{ name: a, workload: set, {keys} }}")
}

fn planned(text: &str) -> PlannedRun {
    plan::expand(&parsed(text), &kinds(), Seed(1), None).unwrap().remove(0)
}

const ROUNDS: &str = "faults: [{ pause: { node: n3, at: 9s, for: 1s } }], steps: [
    { repeat: 2, faults: [
        { partition: { isolate: leader, at: 1s, at-most: 5s, until: { trigger: { event: fault-active, label: crash } } } },
        { kill: { node: source, label: crash, for: 1s } } ] },
    { faults: [{ kill: { node: source, for: 1s } }] } ]";

#[test]
fn each_repetition_is_a_step_and_steps_come_after_the_other_faults() {
    let faults = planned(&suite(ROUNDS)).faults;

    let steps: Vec<_> = faults.iter().map(|fault| fault.step.map(|step| step.0)).collect();
    assert_eq!(steps, [None, Some(1), Some(1), Some(2), Some(2), Some(3)]);
    assert_eq!(faults[2].start.earliest(), Time::ZERO);
    assert_eq!(faults[1].fixed_start(), None);
}

#[test]
fn a_saved_plan_keeps_its_steps() {
    let plan = planned(&suite(ROUNDS));

    assert_eq!(planned(&write(&plan.to_suite("s"), &[])), plan);
}

#[test]
fn a_step_that_cannot_work_is_rejected() {
    let kill = "{ kill: { node: n1, label: first, for: 1s } }";
    let on = |trigger| format!("{{ kill: {{ node: n1, trigger: {trigger}, for: 1s }} }}");
    let cases = [
        ("{ faults: [] }".to_string(), "the step has no faults"),
        (format!("{{ repeat: 0, faults: [{kill}] }}"), "`repeat` is out of range"),
        ("{ faults: [{ kill: { node: source, for: 1s } }] }".to_string(), "selects `source`"),
        (
            "{ faults: [{ kill: { node: n1, every: 3s, for: 1s } }] }".to_string(),
            "cannot be used in a step",
        ),
        (format!("{{ faults: [{}] }}", on("{ event: became-leader }")), "needs a time limit"),
        (
            format!(
                "{{ faults: [{kill}] }}, {{ faults: [{}] }}",
                on("{ event: fault-healed, label: first }")
            ),
            "the label `first` does not name one fault",
        ),
    ];

    for (steps, expected) in cases {
        let error =
            parse("suite.yaml", &suite(&format!("steps: [{steps}]")), &kinds()).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}
