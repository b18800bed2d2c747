//! Tests of the checker of elements that appear in the order of their insertion.

use rand::RngExt;

use crate::checker::observation::testing;
use crate::import::{ModelName, ParsedHistory};
use crate::operation::{Op, Outcome, Reply};
use crate::verdict::Verdict;

fn all(texts: &[&str]) -> String {
    let told = |text: &&str| testing::told(text, ModelName::InsertionOrder);
    texts.iter().map(told).collect::<Vec<_>>().join("\n")
}

#[test]
fn a_read_may_be_old_but_not_without_what_was_inserted_before() {
    let old = "0 write 1 => ok
               0 write 2 => ok
               1 read => ok [1]
               1 read => ok []
               1 read => ok [2 1]";
    let later_alone = "0 write 1 => ok
                       0 write 2 => ok
                       1 read => ok [2]";
    let at_once = "0 :invoke :write 1
                   1 write 2 => ok
                   0 :ok :write 1
                   1 read => ok [2]";
    // Two readers disagree about which of them was first.
    let fork = format!("{at_once}\n2 read => ok [1]");
    let strange = "0 write 1 => ok
                   0 write 2 => fail
                   1 read => ok [1 1 2 3]";
    insta::assert_snapshot!(all(&[old, later_alone, at_once, &fork, strange]), @r"
    pass: 3 reads of 1 set, none without what had been inserted before the rest
    1 lost-write of a insertion-order, 3 operations: impossible
        lost-write: c0 added 1 to register, acknowledged at 0.002 s; only then c0 added 2 to register, sent at 0.003 s and acknowledged at 0.004 s; c1 listed register from 0.005 s to 0.006 s: 1 element, with 2 but without 1.
    pass: 1 read of 1 set, none without what had been inserted before the rest
    1 flip-flop of a insertion-order, 4 operations: impossible
        flip-flop: c1 listed register from 0.005 s to 0.006 s: 1 element, with 2 but without 1; c2 listed register from 0.007 s to 0.008 s: 1 element, with 1 but without 2: neither can be the earlier one, because nothing is ever removed.
    1 phantom, 1 aborted-read, 1 duplicate of a insertion-order, 3 operations: impossible
        phantom: c1 listed register from 0.005 s to 0.006 s: 4 elements, with 3, which nobody ever added.
        duplicate: c0 added 1 to register, acknowledged at 0.002 s; c1 listed register from 0.005 s to 0.006 s: 4 elements, with 1 twice.
        aborted-read: c0 sent an add of 2 to register at 0.003 s and was told that it failed (fail); c1 listed register from 0.005 s to 0.006 s: 4 elements, with 2.
    ");
}

#[test]
fn each_set_of_many_is_judged_by_itself() {
    let right = "0 write [7 1] => ok
                 0 write [8 2] => ok
                 0 write [9 3] => ok
                 1 read [8 nil] => ok [8 #{2}]
                 1 read [7 nil] => ok [7 #{}]";
    let wrong = "0 write [7 1] => ok
                 0 write [8 2] => ok
                 0 write [7 3] => ok
                 1 read [8 nil] => ok [8 #{2}]
                 1 read [7 nil] => ok [7 #{3}]";
    insta::assert_snapshot!(all(&[right, wrong]), @r"
    pass: 2 reads of 2 sets, none without what had been inserted before the rest
    1 lost-write of a insertion-order, 5 operations: impossible
        lost-write: c0 added 1 to 7, acknowledged at 0.002 s; only then c0 added 3 to 7, sent at 0.005 s and acknowledged at 0.006 s; c1 listed 7 from 0.009 s to 0.010 s: 1 element, with 3 but without 1.
    ");
}

#[test]
fn rows_that_were_inserted_one_by_one_are_found_from_the_first_on() {
    let right = "0 write 7 => ok
                 1 read 7 => ok [7 [nil nil nil]]
                 1 read 7 => ok [7 [nil \"7_1\" \"7_0\"]]
                 0 write 8 => info
                 1 read 8 => ok [8 [nil nil \"8_0\"]]";
    let wrong = "0 write 7 => ok
                 0 write 8 => ok
                 1 read 7 => ok [7 [nil \"7_1\" nil]]";
    // The client was cut off, but the second row proves the first.
    let cut_off = "0 write 7 => info
                   2 write 8 => ok
                   1 read 7 => ok [7 [nil \"7_1\" nil]]";
    insta::assert_snapshot!(all(&[right, wrong, cut_off]), @r#"
    pass: 3 reads of 2 sets, none without what had been inserted before the rest
    1 lost-write of a insertion-order, 7 operations: impossible
        lost-write: c0 added "7_0" to 7, acknowledged at 0.002 s; only then c0 added "7_1" to 7, sent at 0.001 s and acknowledged at 0.002 s; c1 listed 7 from 0.005 s to 0.006 s: 1 element, with "7_1" but without "7_0".
    1 lost-write of a insertion-order, 7 operations: impossible
        lost-write: c0 added "7_0" to 7, acknowledged at 0.002 s; only then c0 sent an add of "7_1" to 7 at 0.001 s and got no answer; c1 listed 7 from 0.005 s to 0.006 s: 1 element, with "7_1" but without "7_0".
    "#);
}

#[test]
fn random_histories_are_judged_as_every_order_of_the_inserts_says() {
    testing::try_all("insertion-order", |stream| {
        let count = stream.random_range(2..5);
        let mut order: Vec<usize> = (1..=count).collect();
        let mut operations: Vec<(usize, String)> = Vec::new();
        for value in 1..=count {
            let end = ["ok", "ok", "ok", "info", "fail"][stream.random_range(0..5)];
            order.retain(|it| *it != value || end != "fail");
            operations.push((stream.random_range(0..3), format!("write {value} => {end}")));
        }
        for process in [3, 3, 4] {
            if stream.random_range(0..4) == 0 && order.len() > 1 {
                order.swap(0, 1);
            }
            let seen = &order[..stream.random_range(0..=order.len())];
            operations.push((process, format!("read => ok {seen:?}").replace(',', "")));
        }
        let events = testing::overlapping(&operations, stream);
        let (recording, judgement) = testing::judge(&events, ModelName::InsertionOrder);
        let ParsedHistory::Operations(history) = &recording else { unreachable!() };
        let (mut writes, mut reads) = (Vec::new(), Vec::new());
        for operation in &history.operations {
            let ended = operation.completed.map(|it| it.seq);
            match (&operation.op, &operation.outcome) {
                (_, Outcome::Fail(_)) => {}
                (Op::Write { value, .. }, outcome) => {
                    let ended = ended.filter(|_| matches!(outcome, Outcome::Ok(_)));
                    writes.push((*value, operation.invoked.seq, ended));
                }
                (_, Outcome::Ok(Reply::Listed(seen))) => reads.push((seen.clone(), ended.unwrap())),
                (op, outcome) => panic!("{op} {outcome:?}"),
            }
        }
        let is_broken = !testing::has_order(&writes, &reads, &mut Vec::new());
        assert_eq!(judgement.verdict == Verdict::Fail, is_broken, "{judgement:#?}\n{events}");
        is_broken
    });
}
