//! Tests that a suite's result is the same for every subcommand, and never a pass on partial
//! evidence.

use std::collections::BTreeSet;

use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_record::RunResult::{Environment, Fail, HarnessBug, Pass, Undecided};
use splitbrain_record::{FaultKind, Goal, RunId, RunOutcome, SuitePlan, SuiteRecord, Verified};

use super::*;

const REQUIRED: &str = "a retry happened";

fn suite(plan: SuitePlan, runs: Vec<RunRecord>) -> SuiteRecord {
    SuiteRecord { plan, runs, ..sample_suite("release-gate") }
}

/// Concludes a suite whose tests are these runs.
pub(super) fn concluded(runs: Vec<RunRecord>) -> SuiteRecord {
    conclude(suite(SuitePlan::for_tests(runs.iter().map(|run| &run.name)), runs))
}

/// Returns a search with one goal per list. Each goal has discarded runs with the listed results.
fn search(goals: &[&[RunResult]]) -> SuiteRecord {
    let mut search = suite(SuitePlan::default(), Vec::new());
    for (number, results) in (1..).zip(goals) {
        let mut goal = Goal::new(format!("fault {number}"));
        for &result in *results {
            let name = format!("plan-{}", search.discarded.len() + 1);
            goal.runs.push(name.clone());
            let (why, assertions) = ("the check aborted".to_string(), Default::default());
            let (id, verified) = (RunId::own(&name), Verified::default());
            search.discarded.push(RunOutcome { name, id, result, why, verified, assertions });
        }
        search.plan.add_goal(goal);
    }
    conclude(search)
}

#[test]
fn every_goal_needs_a_run_that_passes() {
    assert_eq!(search(&[&[Undecided, Pass], &[Environment, Pass]]).result, Pass);
    assert_eq!(search(&[&[Pass], &[Environment]]).result, Environment);
    assert_eq!(search(&[&[Pass], &[]]).result, Undecided);
    assert_eq!(search(&[]).result, Undecided);

    let outvoted = search(&[&[Pass; 20], &[Undecided]]);
    assert_eq!(outvoted.result, Undecided);
    insta::assert_snapshot!(outvoted.exit_reason, @"fault 2 was not tested, because plan-21 was undecided: the check aborted");
}

#[test]
fn a_pass_meets_a_goal_only_if_it_has_verified_what_the_goal_needs() {
    let mut search = search(&[&[Pass]]);
    search.plan.goals[0].needs.faults.insert(FaultKind::Pause);
    assert_eq!(conclude(search.clone()).result, Undecided);

    search.discarded[0].verified.faults.insert(FaultKind::Pause);
    assert_eq!(conclude(search).result, Pass);
}

#[test]
fn only_the_last_attempt_meets_a_goal_but_any_attempt_fails_it() {
    let result = |results: [RunResult; 2]| {
        let mut search = search(&[&results]);
        let first = search.discarded[0].clone();
        search.discarded[1].name = first.name;
        search.discarded[1].id = RunId { attempt: 2, ..first.id };
        conclude(search).result
    };

    assert_eq!(result([Undecided, Pass]), Pass);
    assert_eq!(result([Pass, Undecided]), Undecided);
    assert_eq!(result([Fail, Pass]), Fail);
}

#[test]
fn no_pass_makes_up_for_a_failure_or_a_bug_in_the_harness() {
    assert_eq!(search(&[&[Fail, Pass, Pass], &[]]).result, Fail);
    assert_eq!(search(&[&[HarnessBug, Pass]]).result, HarnessBug);
}

#[test]
fn the_most_severe_result_wins() {
    let order = [Pass, Undecided, Environment, HarnessBug, Fail];
    for (index, worse) in order.iter().enumerate() {
        for better in &order[..=index] {
            assert_eq!(search(&[&[*better], &[*worse], &[*better]]).result, *worse);
        }
    }
}

#[test]
fn a_single_run_answers_for_the_assertions_that_its_suite_requires() {
    let result = |other_result, other_has_held: bool| {
        let mut runs =
            ["a", "b"].map(|name| RunRecord { name: name.into(), ..judge_case("pass", &[], &[]) });
        runs[0].assertions.required.insert(REQUIRED.into());
        runs[1].assertions.held.extend(other_has_held.then(|| REQUIRED.to_string()));
        runs[1].result = other_result;

        let plan = SuitePlan::for_tests(runs.iter().map(|run| &run.name));
        conclude_run(suite(plan, runs.into()), "a").result
    };

    assert_eq!(result(Pass, false), Fail);
    assert_eq!(result(Undecided, false), Undecided);
    assert_eq!(result(Fail, true), Pass);
}

/// Draws a suite's tests from the recorded cases. A few of them never started.
fn draw_tests(cases: &[RunRecord], random: &mut Stream) -> Vec<(String, Option<RunRecord>)> {
    let passing: Vec<_> = cases.iter().filter(|run| run.result == Pass).cloned().collect();
    let required: BTreeSet<_> =
        random.random_bool(0.5).then(|| REQUIRED.to_string()).into_iter().collect();

    let mut tests = Vec::new();
    for number in 0..random.random_range(1..6) {
        let name = format!("test-{number}");
        let source = if random.random_bool(0.8) { &passing } else { cases };
        let mut run = RunRecord { name: name.clone(), ..source.choose(random).unwrap().clone() };
        run.assertions.required = required.clone();
        run.assertions.held.extend(random.random_bool(0.2).then(|| REQUIRED.to_string()));
        tests.push((name, random.random_bool(0.95).then_some(run)));
    }
    tests
}

/// Returns the summary that `run` saves for these tests, as `check` and `merge` read it back.
fn saved(
    tests: &[&(String, Option<RunRecord>)],
    is_part: bool,
    empty: &SuiteRecord,
) -> SuiteRecord {
    let plan = SuitePlan { is_part, ..SuitePlan::for_tests(tests.iter().map(|(name, _)| name)) };
    let runs = tests.iter().filter_map(|(_, run)| run.clone()).collect();
    let summary = conclude(SuiteRecord { plan, runs, ..empty.clone() });
    serde_json::from_str(&serde_json::to_string(&summary).unwrap()).unwrap()
}

fn merged(parts: &[(u64, SuiteRecord)], of: u64) -> SuiteRecord {
    let plan = SuitePlan::join(parts.iter().map(|(number, part)| (*number, &part.plan)), of);
    let runs = parts.iter().flat_map(|(_, part)| part.runs.clone()).collect();
    conclude(SuiteRecord { plan, runs, ..parts[0].1.clone() })
}

#[test]
fn run_check_and_merge_agree_over_any_split_into_parts() {
    let cases: Vec<_> = case_names().iter().map(|case| judge_case(case, &[], &[])).collect();
    let empty = suite(SuitePlan::default(), Vec::new());
    let mut seen = BTreeSet::new();

    for seed in 0..200 {
        let mut random = Seed(seed).stream("suite");
        let tests = draw_tests(&cases, &mut random);
        let whole = saved(&tests.iter().collect::<Vec<_>>(), false, &empty);
        assert_eq!(conclude(whole.clone()), whole, "check, seed {seed}");
        seen.insert(whole.result);

        let of = random.random_range(1..5);
        let mut shares = vec![Vec::new(); of as usize];
        tests.iter().for_each(|test| shares[random.random_range(0..of) as usize].push(test));
        let mut parts: Vec<_> =
            (1..).zip(shares.iter().map(|share| saved(share, of > 1, &empty))).collect();
        parts.shuffle(&mut random);

        let merge = merged(&parts, of);
        assert_eq!(merge.result, whole.result, "merge, seed {seed}");
        assert_eq!(conclude(merge).result, whole.result, "check of the merge, seed {seed}");

        // A CI matrix may never merge its parts, so they must not all pass if the whole does not.
        let worst_part = worst(parts.iter().map(|(_, part)| part.result));
        assert!(worst_part != Pass || whole.result == Pass, "parts, seed {seed}");
        assert!(worst_part != Fail || whole.result == Fail, "parts, seed {seed}");
        if parts.len() > 1 {
            assert_ne!(merged(&parts[1..], of).result, Pass, "missing part, seed {seed}");
        }
    }
    assert!(seen.is_superset(&[Pass, Undecided, Fail].into()), "{seen:?}");
}
