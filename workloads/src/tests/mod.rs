//! Tests the checkers on histories that our workloads generate.

mod correct_store;
mod unordered;

use super::*;

#[test]
fn defaults_are_valid_and_names_match_the_suite_syntax() {
    for (name, _) in WORKLOADS {
        let spec: WorkloadSpec = serde_json::from_value(serde_json::json!({ name: {} })).unwrap();
        assert_eq!(spec.validate(), Ok(()));
        assert_eq!(spec.name(), name);
        assert_eq!(spec.first_reads(Consistency::Linearizable).is_empty(), spec.is_commands());
    }
}

#[test]
fn descriptions_are_short() {
    let register = WorkloadSpec::Register(RegisterSpec { hot: 50, ..Default::default() });
    assert_eq!(register.describe(), "register, 8 keys, 50 % on r0");
    assert_eq!(WorkloadSpec::Set(Default::default()).describe(), "set");
}

#[test]
fn the_same_seed_and_the_same_calls_give_the_same_operations() {
    let spec = WorkloadSpec::Register(Default::default());
    let operations = |seed| {
        let mut generator = spec.generator(seed);
        (0..100).map(|i| generator.next(ClientId(i % 5))).collect::<Vec<_>>()
    };
    assert_eq!(operations(Seed(1)), operations(Seed(1)));
    assert_ne!(operations(Seed(1)), operations(Seed(2)));
}
