//! Tests that the fuzzer proposes valid plans and learns from feedback.

use std::collections::BTreeSet;

use splitbrain_workloads::seed::Seed;

use super::*;
use crate::suite::tests::kinds;
use crate::suite::{self, plan};

fn base(nodes: u16) -> PlannedRun {
    let text = format!(
        "suite: s\ntarget: {{ store: {{ nodes: {nodes} }} }}\nruns:\n- name: a\n  workload: set\n  \
         duration: 6s\n"
    );
    let suite = suite::parse("s.yaml", &text, &kinds()).unwrap_or_else(|error| panic!("{error}"));
    plan::expand(&suite, &kinds(), Seed(1), None).unwrap().remove(0)
}

fn fuzzer(nodes: u16) -> Fuzzer {
    let kinds = kinds();
    let store = kinds.iter().find(|kind| kind.name() == "store").unwrap();
    Fuzzer::new(base(nodes), candidates::supported(store, nodes), Seed(7))
}

#[test]
fn every_kind_of_fault_is_a_candidate() {
    let kinds = kinds();
    let candidate_kinds: BTreeSet<&str> =
        candidates::supported(&kinds[0], 3).iter().map(|fault| fault.kind()).collect();
    let missing: Vec<&str> = crate::faults::KINDS
        .iter()
        .map(|kind| kind.name)
        // These cannot be generated, because the user defines them.
        .filter(|name| {
            !candidate_kinds.contains(name) && !["command", "task", "syscall"].contains(name)
        })
        .collect();
    assert_eq!(missing, Vec::<&str>::new(), "their `examples` are missing or invalid");
}

#[test]
fn every_proposed_plan_is_a_valid_suite() {
    for nodes in [1, 3, 5] {
        let mut fuzzer = fuzzer(nodes);
        for number in 1..=200 {
            let plan = fuzzer.propose(number);
            let text = suite::write(&plan.to_suite("explored"), &[]);
            suite::parse("explored.yaml", &text, &kinds())
                .unwrap_or_else(|error| panic!("{error}\n{text}"));
            // Report new states, so that plans are also mutated.
            fuzzer.learn(&plan, &[format!("state {}", number % 50)]);
        }
        assert_eq!((fuzzer.states(), fuzzer.runs(), fuzzer.last_new()), (50, 200, Some(50)));
    }
}

#[test]
fn the_same_answers_lead_to_the_same_plans() {
    let (mut one, mut other) = (fuzzer(3), fuzzer(3));
    for number in 1..=30 {
        let plan = one.propose(number);
        assert_eq!(plan, other.propose(number));
        let states = [format!("state {}", number / 3)];
        assert_eq!(one.learn(&plan, &states), other.learn(&plan, &states));
    }
}

/// The oracle's deep states need several kinds of fault in one plan. Mutating the corpus combines
/// them sooner than generating new plans does.
#[test]
fn feedback_reaches_deeper_states_than_random_plans() {
    let reached = |plan: &PlannedRun| -> Vec<String> {
        let kinds: BTreeSet<&str> = plan.faults.iter().map(|fault| fault.fault.kind()).collect();
        (1..=kinds.len()).map(|depth| format!("{depth} kinds at once")).collect()
    };
    let deepest = |learns: bool, seed: u64| -> usize {
        let mut fuzzer = fuzzer(3);
        fuzzer.seed = Seed(seed);
        let mut deepest = 0;
        for number in 1..=60 {
            let plan = fuzzer.propose(number);
            let states = reached(&plan);
            deepest = deepest.max(states.len());
            if learns {
                fuzzer.learn(&plan, &states);
            }
        }
        deepest
    };
    let total = |learns: bool| (0..20).map(|seed| deepest(learns, seed)).sum::<usize>();
    let (learning, blind) = (total(true), total(false));
    assert!(learning > blind + 20, "learning reached {learning}, chance alone {blind}");
}
