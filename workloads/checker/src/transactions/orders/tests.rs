//! Compares the solver with the brute-force checker. Here the solver gets every history, even those
//! that the schedule would decide.

use std::fmt::Write as _;

use rand::RngExt;
use rand::seq::SliceRandom as _;
use splitbrain_history::History;
use splitbrain_history::level::{self, LevelSpec, Rule};
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_history::testing::long_tests::cases;

use super::*;
use crate::recheck::brute_force::levels::judge_file;
use crate::recheck::testing::{self, file};
use crate::transactions::Analysis;

const CASES: usize = 3000;

/// Skips pruning at first, and restarts after the first few conflicts.
const SEARCH_FIRST: Effort = Effort { pairs: 0, conflicts: 2 };

static LEVELS: [&LevelSpec; 9] = [
    &level::STRICT_SERIALIZABLE,
    &level::STRONG_SESSION_SERIALIZABLE,
    &level::SERIALIZABLE,
    &level::STRONG_SNAPSHOT_ISOLATION,
    &level::STRONG_SESSION_SNAPSHOT_ISOLATION,
    &level::SNAPSHOT_ISOLATION,
    &level::CONSISTENT_VIEW,
    &level::CURSOR_STABILITY,
    &level::STRONG_READ_COMMITTED,
];

fn forbidden_by(level: &LevelSpec) -> Forbidden {
    match level.rule {
        Rule::Cycles(cycles) => cycles.into(),
        _ => Forbidden::LOST_UPDATES,
    }
}

/// Runs transactions one after another, and lists them in random order. Each read is stale with
/// probability `stale`.
fn shuffled(stream: &mut Stream, count: u32, keys: usize, stale: f64) -> History {
    let mut values = vec![vec![String::new()]; keys];
    let mut transactions = Vec::new();

    for number in 0..count {
        let mut steps = String::new();
        for (key, values) in values.iter_mut().enumerate() {
            if stream.random_bool(1.2 / keys as f64) {
                let age = usize::from(values.len() > 1 && stream.random_bool(stale));
                write!(steps, " r:k{key}={}", values[values.len() - 1 - age]).unwrap();
            }
            if stream.random_bool(1.2 / keys as f64) {
                write!(steps, " w:k{key}={number}").unwrap();
                values.push(number.to_string());
            }
        }
        transactions.push(steps);
    }

    transactions.retain(|steps| !steps.is_empty());
    transactions.shuffle(stream);

    // The times overlap so much that they order only some transactions.
    let clients = count * 2 / 3;
    let line = |(index, steps): (u32, String)| {
        let begin = 10 * (index + 1);
        format!("c{} n1 {begin}-{} txn{steps}\n", index % clients, begin + 10 * clients - 5)
    };
    testing::history("rw-register", &(0..).zip(transactions).map(line).collect::<String>())
}

fn solve(history: &History, level: &LevelSpec, effort: Effort) -> Option<Refutation> {
    let mut analysis = Analysis::parse(history, Budget::default()).unwrap();
    analysis.is_serial();

    let transactions = &analysis.transactions;
    let mut nodes = transactions.schedule.clone();
    nodes.sort_unstable();

    let positions = transactions.positions();
    let polygraph = Polygraph::new(transactions, &positions, &nodes, forbidden_by(level));
    let refutation = match solver::solve(&polygraph, effort, &|_| true) {
        OrderSearch::Found => return None,
        OrderSearch::Impossible(refutation) => refutation,
        OrderSearch::OverBudget => unreachable!("the search has no limit"),
    };

    let alone = Orders::new(transactions).refute(&refutation.nodes, forbidden_by(level));
    assert!(alone.is_some(), "the transactions of a refutation prove it\n{}", file(history));
    Some(refutation)
}

#[derive(Debug, Default)]
struct Counts {
    found: usize,
    /// Refutations with a forced order.
    pruned: usize,
    /// Refutations that needed a guess.
    searched: usize,
}

fn compare(count: usize) -> Counts {
    let mut stream = Seed(48).stream("orders");
    let mut counts = Counts::default();

    for _ in 0..count {
        let history = shuffled(&mut stream, 7, 3, 0.3);
        let text = file(&history);
        for level in LEVELS {
            let Ok(expected) = judge_file(&text, level.name) else { continue };
            for effort in [Effort::FIRST, SEARCH_FIRST] {
                let refutation = solve(&history, level, effort);
                assert_eq!(refutation.is_none(), expected.possible, "{}\n{text}", level.name);

                match refutation.map(|refutation| refutation.proof) {
                    None => counts.found += 1,
                    Some(None) => counts.searched += 1,
                    Some(Some(proof)) => counts.pruned += usize::from(!proof.orders.is_empty()),
                }
            }
        }
    }
    counts
}

#[test]
fn pruning_and_search_agree_with_the_brute_force() {
    let count = cases(CASES);
    let counts = compare(count);
    assert!(counts.found > count && counts.pruned > count / 2, "{counts:?}");
    assert!(counts.searched > 0, "{counts:?}");
}

#[test]
fn serializable_histories_pass_in_any_order() {
    let mut stream = Seed(48).stream("serializable");
    for _ in 0..cases(100) {
        let history = shuffled(&mut stream, 150, 8, 0.0);
        for level in [&level::SERIALIZABLE, &level::SNAPSHOT_ISOLATION, &level::CONSISTENT_VIEW] {
            for effort in [Effort::FIRST, SEARCH_FIRST] {
                let refutation = solve(&history, level, effort);
                assert!(refutation.is_none(), "{}\n{}", level.name, file(&history));
            }
        }
    }
}
