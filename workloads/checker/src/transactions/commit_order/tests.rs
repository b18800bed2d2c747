//! Compares repairs with vector clocks and the brute-force checker, on many short sessions.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use rand::RngExt;
use splitbrain_history::History;
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_history::testing::long_tests::cases;

use super::*;
use crate::recheck::brute_force::levels::judge_file;
use crate::recheck::testing::{self, file};
use crate::search::Budget;
use crate::transactions::Analysis;

const KEYS: usize = 3;
const CLIENTS: usize = 3;

/// Runs overlapping transactions, and starts a new session after about every fifth. Each read is
/// stale with probability `stale`.
fn short_sessions(stream: &mut Stream, count: usize, stale: f64) -> String {
    let mut values = vec![vec![String::new()]; KEYS];
    let mut sessions: Vec<usize> = (0..CLIENTS).collect();
    let mut lines = String::new();

    for number in 0..count {
        // Transactions take effect in another order than they are invoked.
        let client = number % CLIENTS;
        let begin = 1000 * (number / CLIENTS + 1) + 10 * stream.random_range(0..40) + client;
        write!(lines, "c{} n1 {begin}-{} txn", sessions[client], begin + 500).unwrap();

        let first_key = stream.random_range(0..KEYS);
        for step in 0..stream.random_range(1..=KEYS) {
            let key = (first_key + step) % KEYS;
            let values = &mut values[key];
            if stream.random_bool(0.5) {
                write!(lines, " w:k{key}={number}").unwrap();
                values.push(number.to_string());
            } else {
                let age = if stream.random_bool(stale) { stream.random_range(1..4) } else { 0 };
                write!(lines, " r:k{key}={}", values[values.len().saturating_sub(age + 1)])
                    .unwrap();
            }
        }
        lines.push('\n');

        if stream.random_bool(0.2) {
            sessions[client] += CLIENTS;
        }
    }
    lines
}

/// Returns whether the dependencies that `infer` finds allow a commit order.
fn is_causal(
    history: &History,
    infer: impl Fn(&CommitOrder<'_, '_>, &Rows<Step>) -> Result<Vec<Step>, Stop>,
) -> bool {
    let analysis = Analysis::parse(history, Budget::default()).unwrap();
    let mut order = CommitOrder::new(&analysis.transactions);
    order.add_direct_dependencies(true);
    infer(&order, &order.causal_steps()).is_ok_and(|steps| !order.has_cycle(&steps))
}

fn is_causal_by_repairs(history: &History, work_max: usize) -> bool {
    is_causal(history, |order, past| {
        Ok(repair::infer(order, past, work_max)?.expect("the repairs need less work"))
    })
}

#[test]
fn repairs_agree_with_the_brute_force() {
    let mut stream = Seed(7).stream("few transactions");
    let count = cases(2000);
    let mut kept = 0;

    for _ in 0..count {
        let history = testing::history("rw-register", &short_sessions(&mut stream, 7, 0.4));
        let text = file(&history);
        let expected = judge_file(&text, "causal").unwrap().possible;
        assert_eq!(is_causal_by_repairs(&history, usize::MAX), expected, "{text}");
        kept += usize::from(expected);
    }
    assert!(kept > count / 10 && kept < count * 9 / 10, "{kept} of {count}");
}

#[test]
fn repairs_agree_with_vector_clocks() {
    let mut stream = Seed(7).stream("many sessions");
    let count = cases(1000);
    let mut kept = 0;

    for _ in 0..count {
        let history = testing::history("rw-register", &short_sessions(&mut stream, 100, 0.02));
        let expected = is_causal(&history, |order, past| order.infer_with_clocks(past));
        assert_eq!(is_causal_by_repairs(&history, usize::MAX), expected, "{}", file(&history));
        kept += usize::from(expected);
    }
    assert!(kept > count / 10 && kept < count * 9 / 10, "{kept} of {count}");
}

#[test]
fn the_work_per_transaction_does_not_grow_with_the_sessions() {
    let mut stream = Seed(7).stream("growth");
    for count in [2000, 20_000] {
        let history = testing::history("rw-register", &short_sessions(&mut stream, count, 0.0));
        assert!(is_causal_by_repairs(&history, 50 * count));
    }
}

#[test]
fn a_violation_is_found_among_many_sessions() {
    let mut lines = short_sessions(&mut Seed(7).stream("violation"), 10 * FEW_SESSIONS, 0.0);
    lines.push_str(
        "c9000 n1 9000000-9000001 txn w:x=1\n\
         c9001 n1 9000010-9000011 txn r:x=1 w:x=2\n\
         c9002 n1 9000020-9000021 txn r:x=2 w:y=1\n\
         c9003 n1 9000030-9000031 txn r:y=1 r:x=1\n",
    );
    let history = testing::history("rw-register", &lines);
    let analysis = Analysis::parse(&history, Budget::default()).unwrap();

    let holds = check(&analysis.transactions, VisibleWriters::CausalPast, true);
    let Holds::No(cycle) = holds else { panic!("{holds:?}") };
    let operations: BTreeSet<_> = cycle.operations().into_iter().collect();
    assert_eq!(operations.len(), 4, "{cycle:?}");
}
