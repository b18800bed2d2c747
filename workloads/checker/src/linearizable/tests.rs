//! Compares the register and set checkers with the brute-force checker, on small random histories.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use splitbrain_history::seed::Seed;
use splitbrain_history::testing::long_tests::cases;
use splitbrain_history::verdict::{AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, jsonl};

use crate::check::table::{Checker, Role};
use crate::check::{check_run, run};
use crate::recheck::testing::{self, Model, file, random};
use crate::recheck::{brute_force, minimal};
use crate::search::Budget;

/// Enough cases to produce every anomaly often, within seconds.
static CASES: LazyLock<usize> = LazyLock::new(|| cases(40_000));

fn checker(name: &str, workload: &str) -> Checker {
    let check: fn(&History, Budget<'_>) -> Judgement = match (name, workload) {
        ("linearizable", "register") => super::check_registers,
        ("linearizable", "set") => |history, _| super::check_set(history),
        ("lost-write", "register") => {
            |history, _| crate::final_state::lost_write::check_registers(history)
        }
        ("lost-write", "set") => |history, _| crate::final_state::lost_write::check_set(history),
        other => panic!("no checker {other:?}"),
    };
    Checker { name: "under-test", role: Role::Order, check, finds: &[] }
}

/// Asserts that the brute-force checker confirms the minimal histories of the first few anomalies.
fn confirm(history: &History, judgement: &Judgement) {
    let checker = checker(&judgement.checker, history.header.kind.name());
    for anomaly in judgement.anomalies.iter().take(3) {
        assert!(anomaly.operations.len() <= 6, "{anomaly:#?}\n{}", file(history));
        assert!(anomaly.operations.contains(&anomaly.culprit), "{anomaly:#?}");
        assert!(anomaly.operations.is_sorted(), "{anomaly:#?}");
        assert!(!anomaly.explanation.is_empty());
        let small = minimal::minimal(history, anomaly, &checker);
        let contents = file(&small);
        let judged = brute_force::judge_file(&contents).unwrap();
        assert!(!judged.possible, "{anomaly:#?}\n{contents}\nof\n{}", file(history));
        let again = run(&checker, &small, Budget::default());
        let same = again.found.contains_key(&anomaly.kind);
        assert!(same || anomaly.kind == AnomalyKind::FlipFlop, "{anomaly:#?}\n{contents}");
    }
}

fn agrees_with_brute_force(name: &str, model: impl Fn(usize) -> Model) {
    let mut stream = Seed(20_261_121).stream(name);
    let mut kinds: BTreeMap<AnomalyKind, usize> = BTreeMap::new();
    let (mut illegal, mut lost) = (0, 0);
    for case in 0..*CASES {
        let history = random(&mut stream, model(case));
        let contents = file(&history);
        let truth = brute_force::judge_file(&contents).unwrap();
        let judgements = check_run(&history).judgements;
        let linearizable = &judgements[0];
        let agreed = match linearizable.verdict {
            Verdict::Pass => truth.possible,
            Verdict::Fail => !truth.possible,
            Verdict::Unknown => {
                truth.possible && linearizable.summary.contains("nothing can be checked")
            }
        };
        assert!(agreed, "case {case}: {linearizable:#?}, {truth:?}\n{contents}");
        confirm(&history, linearizable);
        for kind in linearizable.found.keys() {
            *kinds.entry(*kind).or_default() += 1;
        }
        illegal += usize::from(!truth.possible);
        // The final reads may be wrong here, but then the history is illegal too.
        let lost_write = &judgements[1];
        assert!(
            lost_write.verdict != Verdict::Fail || !truth.possible,
            "{lost_write:#?}\n{contents}"
        );
        confirm(&history, lost_write);
        lost += usize::from(lost_write.verdict == Verdict::Fail);
    }
    #[allow(clippy::print_stdout)]
    {
        println!("{name}: {illegal} of {} illegal, {lost} with lost writes, {kinds:?}", *CASES);
    }
    assert!(illegal * 3 > *CASES, "only {illegal} of {} are illegal", *CASES);
    assert!(illegal * 5 < *CASES * 4, "{illegal} of {} are illegal", *CASES);
    assert!(lost * 50 > *CASES, "only {lost} of {} lose writes", *CASES);
}

#[test]
fn registers_agree_with_the_brute_force() {
    agrees_with_brute_force("register", |case| Model::Registers { keys: 1 + case % 2 });
}

#[test]
fn sets_agree_with_the_brute_force() {
    agrees_with_brute_force("set", |_| Model::Set);
}

#[test]
fn repeated_values_deletes_and_silent_refusals_agree_with_the_brute_force() {
    let mut stream = Seed(20_261_121).stream("residue");
    let mut kinds: BTreeMap<AnomalyKind, usize> = BTreeMap::new();
    let mut illegal = 0;
    let checker = checker("linearizable", "register");
    for case in 0..*CASES / 2 {
        let history = random(&mut stream, Model::Repeats { keys: 1 + case % 2 });
        let contents = file(&history);
        let truth = brute_force::judge_file(&contents).unwrap();
        let judgement = (checker.check)(&history, Budget::default());
        let agreed = match judgement.verdict {
            Verdict::Pass => truth.possible,
            Verdict::Fail => !truth.possible,
            Verdict::Unknown => {
                truth.possible && judgement.summary.contains("nothing can be checked")
            }
        };
        assert!(agreed, "case {case}: {judgement:#?}, {truth:?}\n{contents}");
        for anomaly in &judgement.anomalies {
            *kinds.entry(anomaly.kind).or_default() += 1;
            assert!(anomaly.operations.contains(&anomaly.culprit), "{anomaly:#?}\n{contents}");
            let small = file(&minimal::minimal(&history, anomaly, &checker));
            let judged = brute_force::judge_file(&small).unwrap();
            assert!(!judged.possible, "{anomaly:#?}\n{small}\nof\n{contents}");
        }
        illegal += usize::from(!truth.possible);
    }
    assert!(illegal * 3 > *CASES / 2, "only {illegal} of {} are illegal", *CASES / 2);
    assert!(kinds[&AnomalyKind::NonLinearizable] * 80 > *CASES, "{kinds:?}");
    assert!(kinds[&AnomalyKind::StaleRead] * 80 > *CASES, "{kinds:?}");
}

#[test]
#[ignore = "long"]
fn a_search_over_budget_is_undecided_and_reports_where() {
    let mut lines = "c1 n1 10-20 write r1=0\nc1 n1 30-40 write r1=0\n".to_string();
    // Each value has as many compare-and-sets leaving it as reaching it, so the last value must
    // equal the first. Trying orders one by one cannot show that within the budget.
    for client in 0..100 {
        let (begin, end, old) = (100 + client, 1000 + client, client % 20);
        let new = (old + [1, 3, 7, 9, 11][client / 20]) % 20;
        lines += &format!("c{} n1 {begin}-{end} cas r1 {old}>{new}\n", 10 + client);
    }
    lines += "c200 n1 2000-3000 read r1=5\n";
    let judgement = &check_run(&testing::history("register", &lines)).judgements[0];
    assert_eq!(judgement.verdict, Verdict::Unknown);
    insta::assert_snapshot!(
        judgement.summary,
        @"1 of 1 keys with 103 operations are undecided: for r1, the search gave up between the events 203 and 205: more than 2000000 configurations in total; an order explains the first 102 of 103 responses; the others are linearizable"
    );
}

#[test]
fn a_refusal_without_an_observed_value_is_checked() {
    let history =
        testing::history("register", "c1 n1 10-20 write r=1\nc1 n1 30-40 cas r 1>2 mismatch");
    assert_eq!(super::check_registers(&history, Budget::default()).verdict, Verdict::Fail);
}

#[test]
fn random_histories_survive_a_round_trip_through_their_file() {
    let mut stream = Seed(7).stream("files");
    for case in 0..500 {
        let model = if case % 2 == 0 { Model::Set } else { Model::Registers { keys: 2 } };
        let history = random(&mut stream, model);
        assert_eq!(jsonl::read(file(&history).as_bytes()).unwrap(), history);
    }
}

#[test]
fn an_operation_that_registers_lack_leaves_their_checkers_undecided() {
    let registers = "c1 n1 10-20 write r=1\nc1 n1 50-60 final read r=1";
    let verdicts = |lines: &str| {
        let history = splitbrain_history::testing::history("register", lines);
        ["linearizable", "lost-write"]
            .map(|name| (checker(name, "register").check)(&history, Budget::default()).verdict)
    };
    assert_eq!(verdicts(registers), [Verdict::Pass; 2]);

    // A write, a read, and a register's own write inside a wrapper.
    for other in ["renew r 7", "protected r=1", "once q1 write r=2"] {
        let lines = registers.replace('\n', &format!("\nc2 n1 30-40 {other}\n"));
        assert_eq!(verdicts(&lines), [Verdict::Unknown; 2], "{other}");
    }
}
