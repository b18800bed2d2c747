//! Tests the search for the faults that matter against deterministic and random oracles.

use rand::RngExt;
use splitbrain_history::seed::Seed;
use splitbrain_history::testing::long_tests;

use super::{Ddmin, RequiredRate};

/// Every fifth of thirty faults is a partition, and any partition breaks the store.
fn has_partition(faults: &[u32]) -> bool {
    faults.iter().any(|fault| fault % 5 == 0)
}

/// Minimizes thirty faults with an oracle. Returns the result and the number of tests.
fn search(hints: Vec<Vec<u32>>, mut fails: impl FnMut(&[u32]) -> bool) -> (Vec<u32>, usize) {
    let mut smallest: Vec<u32> = (1..=30).collect();
    let mut ddmin = Ddmin::new(smallest.clone()).with_hints(hints);
    let mut tests = 0;
    while let Some(faults) = ddmin.propose() {
        let has_failed = fails(&faults);
        ddmin.answer(has_failed);
        if has_failed {
            smallest = faults;
        }
        tests += 1;
    }
    (smallest, tests)
}

#[test]
fn a_right_hint_saves_tests_and_a_wrong_one_costs_one() {
    let (_, without) = search(Vec::new(), has_partition);

    let (smallest, with) = search(vec![vec![15]], has_partition);
    assert_eq!(smallest, [15]);
    assert!(with < without, "{with} instead of {without}");

    let (smallest, wrong) = search(vec![vec![14]], has_partition);
    assert_eq!(smallest.len(), 1);
    assert_eq!(wrong, without + 1);
}

#[test]
fn a_random_failure_nearly_always_shrinks_to_its_cause() {
    // The plan fails in three out of ten runs if it has a partition, and never otherwise.
    let rate = 0.3;
    let mut rng = Seed(3).stream("oracle");
    let mut small = 0;
    let mut runs = 0;

    let cases = long_tests::cases(60);
    for _ in 0..cases {
        let (smallest, _) = search(Vec::new(), |faults| {
            let mut test = RequiredRate::new(rate);
            loop {
                runs += 1;
                if let Some(answer) = test.observe(has_partition(faults) && rng.random_bool(rate)) {
                    return answer;
                }
            }
        });
        assert!(has_partition(&smallest), "what is left can fail: {smallest:?}");
        small += usize::from(smallest.len() <= 3);
    }

    assert!(6 * small >= 5 * cases, "{small} of {cases} shrank to three faults or fewer");
    assert!(runs < cases * 150, "{runs} runs");
}
