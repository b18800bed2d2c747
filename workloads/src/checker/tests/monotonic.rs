//! Counters that grow, read several at once: cases of Elle's tests, and random ones against every order.

use std::collections::BTreeMap;

use rand::RngExt;

use crate::checker::testing::jepsen;
use crate::import::ModelName;

use crate::verdict::Verdict;

/// An operation that was answered: its beginning, its end, whether it counted, and the counters.
type Answered = (usize, usize, bool, BTreeMap<char, i64>);

#[test]
fn random_histories_are_judged_as_every_order_says() {
    jepsen::try_all("monotonic", |stream| {
        let mut counters = BTreeMap::from([('x', 0), ('y', 0)]);
        let mut operations: Vec<(usize, String)> = Vec::new();
        for _ in 0..stream.random_range(3..7) {
            let name = ['x', 'y'][stream.random_range(0..2)];
            let counts = stream.random_range(0..3) > 0;
            *counters.get_mut(&name).unwrap() += i64::from(counts);
            let mut seen = counters.clone();
            if stream.random_range(0..8) == 0 {
                *seen.get_mut(&name).unwrap() -= 1;
            }
            let text = match stream.random_range(0..6) {
                0 if counts => format!("inc {name} => info"),
                1..4 if counts => format!("inc {name} => ok {{{name} {}}}", seen[&name]),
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

fn answered(events: &str) -> Vec<Answered> {
    let (mut open, mut all) = (BTreeMap::new(), Vec::new());
    for (place, line) in events.lines().enumerate() {
        let words: Vec<&str> = line.split([' ', '{', '}']).filter(|it| !it.is_empty()).collect();
        let [process, kind, function, rest @ ..] = &words[..] else { panic!("{line}") };
        if *kind == ":invoke" {
            open.insert(*process, place);
        } else if *kind == ":ok" {
            let pairs = rest.chunks(2).map(|it| (it[0].parse().unwrap(), it[1].parse().unwrap()));
            all.push((open[process], place, *function == ":inc", pairs.collect()));
        }
    }
    all
}

/// Whether they have an order in real time in which no counter shrinks and each increment makes it grow.
/// Others may count at any time.
fn has_order(all: &[Answered], order: &mut Vec<usize>) -> bool {
    let left: Vec<usize> = (0..all.len()).filter(|it| !order.contains(it)).collect();
    left.is_empty()
        || left.iter().any(|next| {
            let (began, _, counts, counters) = &all[*next];
            let is_next = left.iter().all(|other| all[*other].1 > *began || other == next)
                && counters.iter().all(|(name, value)| {
                    let before = order.iter().filter_map(|it| all[*it].3.get(name)).max();
                    before.is_none_or(|before| before + i64::from(*counts) <= *value)
                });
            order.push(*next);
            let is_found = is_next && has_order(all, order);
            order.pop();
            is_found
        })
}
