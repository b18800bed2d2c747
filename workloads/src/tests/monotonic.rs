//! Compares the check of monotonic counters with a search of all orders, on random histories.

use std::collections::BTreeMap;

use rand::RngExt;

use super::jepsen;
use crate::import::ModelName;

use crate::verdict::Verdict;

/// An answered operation: its invocation, its completion, whether it is an increment, and the
/// counters that it returned.
type CounterOperation = (usize, usize, bool, BTreeMap<char, i64>);

#[test]
fn random_histories_agree_with_a_search_of_all_orders() {
    jepsen::try_all("monotonic", |stream| {
        let mut counters = BTreeMap::from([('x', 0), ('y', 0)]);
        let mut operations: Vec<(usize, String)> = Vec::new();
        for _ in 0..stream.random_range(3..7) {
            let name = ['x', 'y'][stream.random_range(0..2)];
            let is_increment = stream.random_range(0..3) > 0;
            *counters.get_mut(&name).unwrap() += i64::from(is_increment);
            let mut seen = counters.clone();
            if stream.random_range(0..8) == 0 {
                *seen.get_mut(&name).unwrap() -= 1;
            }
            let text = match stream.random_range(0..6) {
                0 if is_increment => format!("inc {name} => info"),
                1..4 if is_increment => format!("inc {name} => ok {{{name} {}}}", seen[&name]),
                _ => format!("read => ok {{x {} y {}}}", seen[&'x'], seen[&'y']),
            };
            operations.push((stream.random_range(0..3), text));
        }
        operations.push((3, "read => ok {x 0 y 0}".to_string()));
        let events = jepsen::overlapping(&operations, stream);
        let (_, judgement) = jepsen::judge(&events, ModelName::MultiRegister);
        let is_broken = !has_order(&answered(&events), &mut Vec::new());
        assert_eq!(judgement.verdict == Verdict::Fail, is_broken, "{judgement:#?}\n{events}");
        is_broken
    });
}

fn answered(events: &str) -> Vec<CounterOperation> {
    let (mut open, mut all) = (BTreeMap::new(), Vec::new());
    for (position, line) in events.lines().enumerate() {
        let tokens: Vec<&str> =
            line.split([' ', '{', '}']).filter(|token| !token.is_empty()).collect();
        let [process, kind, function, rest @ ..] = &tokens[..] else { panic!("{line}") };
        if *kind == ":invoke" {
            open.insert(*process, position);
        } else if *kind == ":ok" {
            let pairs =
                rest.chunks(2).map(|pair| (pair[0].parse().unwrap(), pair[1].parse().unwrap()));
            all.push((open[process], position, *function == ":inc", pairs.collect()));
        }
    }
    all
}

/// Returns whether some order respects real time, never decreases a counter, and lets each
/// increment raise it. Unrecorded increments may happen at any time.
fn has_order(all: &[CounterOperation], order: &mut Vec<usize>) -> bool {
    let left: Vec<usize> = (0..all.len()).filter(|index| !order.contains(index)).collect();
    left.is_empty()
        || left.iter().any(|next| {
            let (began, _, is_increment, counters) = &all[*next];
            let is_next = left.iter().all(|other| all[*other].1 > *began || other == next)
                && counters.iter().all(|(name, value)| {
                    let before = order.iter().filter_map(|index| all[*index].3.get(name)).max();
                    before.is_none_or(|before| before + i64::from(*is_increment) <= *value)
                });
            order.push(*next);
            let is_found = is_next && has_order(all, order);
            order.pop();
            is_found
        })
}
