//! Tests the minimizer against deterministic and random oracles.

use indoc::formatdoc;
use rand::RngExt;
use splitbrain_config::units::Time;
use splitbrain_history::seed::Seed;
use splitbrain_history::testing::long_tests;
use splitbrain_record::FaultId;
use splitbrain_runner::suite;
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_runner::suite::testing::kinds;

use super::{Minimizer, SequentialTest, reduce};

/// Returns a one-minute plan with thirty faults. Every fifth fault is a partition.
fn thirty() -> PlannedRun {
    let faults: String = (0..30)
        .map(|number| {
            let at = 1 + 2 * number;
            match number % 5 {
                4 => format!("  - partition: {{ isolate: leader, at: {at}s, for: 1s }}\n"),
                _ => format!("  - kill: {{ node: follower, at: {at}s, for: 500ms }}\n"),
            }
        })
        .collect();
    planned(&format!("  duration: 62s\n  faults:\n{faults}"))
}

fn planned(rest: &str) -> PlannedRun {
    let text = formatdoc! {"
        suite: s
        target: store
        tests:
        - name: a
          workload: {{ register: {{ keys: 16 }} }}
        {rest}"};
    let suite = suite::parse("s.yaml", &text, &kinds()).unwrap_or_else(|e| panic!("{e}"));
    plan::expand(&suite, &kinds(), Seed(1), None).unwrap().remove(0)
}

fn is_valid(plan: &PlannedRun) -> bool {
    let text = suite::write(&plan.to_suite("s"), &[]);
    suite::parse("s.yaml", &text, &kinds()).is_ok()
}

fn partitions(plan: &PlannedRun) -> usize {
    plan.faults
        .iter()
        .filter(|fault| fault.fault.kind() == splitbrain_record::FaultKind::Partition)
        .count()
}

/// Minimizes a plan with an oracle. Returns the result and the number of trials.
fn search(
    plan: PlannedRun,
    hints: Vec<Vec<FaultId>>,
    mut fails: impl FnMut(&PlannedRun) -> bool,
) -> (PlannedRun, usize) {
    let mut search = Minimizer::new(plan, hints);
    let mut trials = 0;
    while let Some(candidate) = search.propose() {
        assert!(is_valid(&candidate.plan), "{}: {:?}", candidate.change, candidate.plan);
        trials += 1;
        search.answer(fails(&candidate.plan));
    }
    (search.best(), trials)
}

#[test]
fn one_partition_of_thirty_faults_is_found_and_everything_else_is_made_small() {
    let (best, trials) = search(thirty(), Vec::new(), |plan| partitions(plan) >= 1);
    assert_eq!((best.faults.len(), partitions(&best)), (1, 1));
    assert_eq!(best.faults[0].id, FaultId(1), "numbered as it is run");
    assert_eq!(best.faults[0].start.earliest(), Time::from_secs(1), "soon after the start");
    assert_eq!(best.duration, Time::from_millis(1200));
    assert_eq!((best.clients, best.rate.per_second(), reduce::keys(&best)), (1, Some(1), Some(1)));
    assert!(trials <= 20, "{trials}");
}

#[test]
fn a_workload_that_fails_alone_is_the_only_one_kept() {
    let plan = || planned("  alongside: [set, counter]\n");
    let has = |plan: &PlannedRun, name: &str| {
        plan.by_workload().iter().any(|one| one.workload.name() == name)
    };

    let (best, _) = search(plan(), Vec::new(), |plan| has(plan, "counter"));
    assert_eq!((best.workload.name(), best.alongside.len()), ("counter", 0));

    let (best, _) = search(plan(), Vec::new(), |plan| has(plan, "set") && has(plan, "counter"));
    assert_eq!(best.alongside.len(), 2);
}

#[test]
fn a_right_hint_saves_trials_and_a_wrong_one_costs_one() {
    let fails = |plan: &PlannedRun| partitions(plan) >= 1;
    let (best, with) = search(thirty(), vec![vec![FaultId(15)]], fails);
    assert_eq!(best.faults.len(), 1);
    let (_, without) = search(thirty(), Vec::new(), fails);
    assert!(with < without, "{with} instead of {without}");
    let (best, wrong) = search(thirty(), vec![vec![FaultId(14)]], fails);
    assert_eq!(best.faults.len(), 1);
    assert_eq!(wrong, without + 1);
}

#[test]
fn everything_that_the_failure_needs_is_kept() {
    // The failure needs three partitions, six clients, two keys and a six-second workload.
    let fails = |plan: &PlannedRun| {
        partitions(plan) >= 3
            && plan.clients >= 6
            && reduce::keys(plan) >= Some(2)
            && plan.duration >= Time::from_secs(6)
    };
    let (best, _) = search(thirty(), Vec::new(), fails);
    assert!(fails(&best));
    assert_eq!((best.faults.len(), reduce::keys(&best)), (3, Some(2)));
    assert!(best.clients <= 8 && best.duration <= Time::from_secs(8), "{best:?}");
}

#[test]
fn moving_faults_closer_preserves_overlaps() {
    let plan = planned(
        "  duration: 60s\n  faults:\n  \
         - pause: { node: n1, at: 20s, for: 4s }\n  \
         - pause: { node: n2, at: 22s, for: 6s }\n  \
         - kill: { node: n3, at: 50s, for: 1s }\n",
    );
    let closer = reduce::closer(&plan);
    let starts: Vec<Time> = closer.faults.iter().map(|fault| fault.start.earliest()).collect();
    assert_eq!(starts, [1, 3, 10].map(Time::from_secs));
    assert_eq!(closer.duration, Time::from_secs(12));
}

#[test]
fn a_load_that_matters_after_the_last_fault_is_not_cut() {
    let plan = planned("  duration: 40s\n  faults:\n  - kill: { node: n1, at: 2s, for: 1s }\n");
    let (best, _) = search(plan, Vec::new(), |plan| plan.duration >= Time::from_secs(20));
    assert!(best.duration >= Time::from_secs(20) && best.duration <= Time::from_secs(27));
    assert!(best.faults.is_empty(), "no fault was needed");
}

#[test]
fn conditions_are_cut_with_the_load_and_all_faults_can_be_removed() {
    let plan = planned(
        "  duration: 30s\n  faults:\n  \
         - partition: { isolate: leader, at: 2s, until: { other-leader: true }, at-most: 20s }\n",
    );
    let fails = |plan: &PlannedRun| partitions(plan) == 1;
    let (best, _) = search(plan.clone(), Vec::new(), fails);
    assert!(is_valid(&best) && best.duration < Time::from_secs(3), "{best:?}");
    assert_eq!(search(plan, Vec::new(), |_| true).0.faults.len(), 0);
}

#[test]
fn searches_with_the_same_answers_propose_the_same_plans() {
    let answers = |candidates: &mut Vec<String>| {
        let mut search = Minimizer::new(thirty(), vec![vec![FaultId(3), FaultId(4)]]);
        while let Some(candidate) = search.propose() {
            search.answer(partitions(&candidate.plan) >= 2);
            candidates.push(suite::write(&candidate.plan.to_suite("s"), &[]));
        }
    };
    let (mut first, mut second) = (Vec::new(), Vec::new());
    answers(&mut first);
    answers(&mut second);
    assert_eq!(first, second);
}

#[test]
fn a_random_failure_nearly_always_shrinks_to_its_cause() {
    // The plan fails in three out of ten runs if it has a partition, and never otherwise.
    let rate = 0.3;
    let mut rng = Seed(3).stream("oracle");
    let (mut small, mut runs) = (0, 0);
    let cases = long_tests::cases(60);
    for _ in 0..cases {
        let (best, _) = search(thirty(), Vec::new(), |plan| {
            let mut trial = SequentialTest::new(rate);
            loop {
                runs += 1;
                let failed = partitions(plan) >= 1 && rng.random_bool(rate);
                if let Some(answer) = trial.observe(failed) {
                    return answer;
                }
            }
        });
        assert!(partitions(&best) >= 1, "what is left can fail: {best:?}");
        small += usize::from(best.faults.len() <= 3);
    }
    assert!(6 * small >= 5 * cases, "{small} of {cases} shrank to three faults or fewer");
    assert!(runs < cases * 150, "{runs} runs");
}
