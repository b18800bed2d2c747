//! Counters that grow, read several at once: cases of Elle's tests, and random ones against every order.

use std::collections::BTreeMap;

use rand::RngExt;

use crate::checker::observation::testing;
use crate::import::ModelName;
use crate::import::{ReadOptions, open};
use crate::verdict::{Judgement, Verdict};

/// An operation that was answered: its beginning, its end, whether it counted, and the counters.
type Answered = (usize, usize, bool, BTreeMap<char, i64>);

fn judged(text: &str) -> (Judgement, String) {
    let (recording, _) =
        open(&mut testing::events(text).as_bytes(), &ReadOptions::default()).unwrap();
    assert_eq!(recording.model(), ModelName::MultiRegister);
    let levels = crate::judge::assess(&recording).levels.unwrap();
    (crate::judge::assess(&recording).judgements.remove(0), levels.to_string())
}

#[test]
fn nobody_sees_one_counter_grow_and_another_one_shrink() {
    let valid = "0 read => ok {x 0 y 0}\n0 inc [x] => ok {x 1}\n0 read => ok {x 1 y 1}";
    let (judgement, _) = judged(valid);
    assert_eq!(judgement.verdict, Verdict::Pass, "{judgement:?}");
    let only_reads = "0 read => ok {x 0 y 0}\n1 read => ok {x 4 y 0}\n2 read => ok {x 4 y 1}";
    assert_eq!(judged(only_reads).0.verdict, Verdict::Pass);
    let (judgement, levels) = judged(&format!("{only_reads}\n3 read => ok {{x 0 y 1}}"));
    insta::assert_snapshot!(judgement.anomalies[0].explanation.join("\n"), @r#"
    T1: c1 read x=4, read y=0 from 0.003 s to 0.004 s.
    T2: c5 sent "if y=0: write y=1" at 0.000 s and got no answer.
    T3: c3 read x=0, read y=1 from 0.007 s to 0.008 s.
    T4: c4 sent "if x=0: write x=4" at 0.000 s and got no answer.
    T1 must come before T2, because T1 read y=0, which is older than 1 of T2.
    T2 must come before T3, because T3 read y=1, which T2 wrote.
    T3 must come before T4, because T3 read x=0, which is older than 4 of T4.
    T4 must come before T1, because T1 read x=4, which T4 wrote: a contradiction.
    "#);
    insta::assert_snapshot!(levels, @"parallel-snapshot-isolation and causal-convergence and causal-memory, but not snapshot-isolation and not repeatable-read: c1 missed y=1, which c5 had written");
    // Each read by itself is possible at some time.
    let (_, levels) = judged("0 read => ok {x 1}\n0 read => ok {x 0}");
    insta::assert_snapshot!(levels, @"serializable, but not causal: c0 missed x=1, which c1 had written");
}

#[test]
fn two_increments_that_made_the_same_are_one_lost_update() {
    let text = "0 inc x => ok {x 3}\n1 inc x => ok {x 3}\n0 read => ok {x 3}";
    let (judgement, _) = judged(text);
    insta::assert_snapshot!(judgement.summary, @"1 lost-update");
    insta::assert_snapshot!(judgement.anomalies[0].explanation.join("\n"), @"
    T1: c0 read x=2, wrote x=3, acknowledged at 0.002 s.
    T2: c1 read x=2, wrote x=3 again, acknowledged at 0.004 s.
    Both read x=2 and then wrote x, so one of the two updates is lost.
    ");
}

#[test]
fn an_increment_that_does_not_say_what_it_made_is_no_proof_of_anything() {
    let text = "0 inc x => ok {}\n0 read => ok {x 0}";
    assert_eq!(judged(text).0.verdict, Verdict::Unknown);
    let (judgement, _) = judged(&format!("{text}\n1 inc x => ok {{x 7}}\n0 read => ok {{x 6}}"));
    assert_eq!(judgement.verdict, Verdict::Fail);
}

#[test]
fn random_histories_are_judged_as_every_order_says() {
    testing::try_all("monotonic", |stream| {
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
        let events = testing::overlapping(&operations, stream);
        let (_, judgement) = testing::judge(&events, ModelName::MultiRegister);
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
