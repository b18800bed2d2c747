//! Tests of the checker of watches.

use std::collections::BTreeMap;

use rand::RngExt;

use super::*;
use crate::checker::observation::testing;
use crate::import::{ModelName, ParsedHistory};

fn all(texts: &[&str]) -> String {
    let told = |text: &&str| testing::told(text, ModelName::Watch);
    texts.iter().map(told).collect::<Vec<_>>().join("\n")
}

/// Three writes, one after the other.
const WRITTEN: &str = "
    0 write 1 => ok
    0 write 2 => ok
    0 write 3 => ok
    ";

fn written_and(then: &str) -> String {
    format!("{WRITTEN}{then}")
}

#[test]
fn clients_that_saw_every_change_in_one_order_pass() {
    let right = "5 watch => ok {:revision 3, :log [1 2]}
                 5 watch => fail
                 5 final-watch => ok {:revision 4, :log [3]}
                 6 final-watch => ok {:revision 4, :log [1 2 3]}";
    // Writes at the same time may come in any order, and one of unknown outcome may come or not.
    let at_once = "0 :invoke :write 1
                   1 :invoke :write 2
                   1 :ok :write 2
                   0 :ok :write 1
                   2 write 3 => info
                   3 write 4 => info
                   5 watch => ok [2 1 4]
                   6 watch => ok [2]";
    insta::assert_snapshot!(all(&[&written_and(right), at_once]), @r"
    pass: 2 clients saw 3 changes: none missed, none twice, in one order
    pass: 2 clients saw 3 changes: none missed, none twice, in one order
    ");
}

#[test]
fn each_broken_promise_of_a_watch_has_its_name() {
    let missed = "5 watch => ok [1 3]
                  6 watch => ok [1 2 3]";
    let missed_by_all = "5 watch => ok [1 3]
                         6 watch => ok [1 3]";
    let not_shown = "5 final-watch => ok {:revision 4, :log [1 2]}
                     6 final-watch => ok {:revision 4, :log [1 2 3]}";
    let twice = "5 watch => ok [1 2]
                 5 watch => ok [2 3]";
    let turned = "5 watch => ok [1 3 2]";
    let two_orders = "0 :invoke :write 1
                      1 write 2 => ok
                      0 :ok :write 1
                      5 watch => ok [1 2]
                      6 watch => ok [2 1]";
    let backwards = "5 watch => ok [1 2 3]
                     6 :invoke :watch nil
                     6 :fail :watch nil [:nonmonotonic-watch \"got 2 after 3\"]";
    insta::assert_snapshot!(
        all(&[&written_and(missed), &written_and(missed_by_all), &written_and(not_shown), &written_and(twice), &written_and(turned), two_orders, &written_and(backwards)]),
        @r"
    1 poll-skip of a watch, 5 operations: impossible
      > c5 watch: [1 3]
        c6 watch: [1 2 3]
        poll-skip: Directly after 1, c6 saw a change to 2 and c5 one to 3. So one of them missed a change.
    1 poll-skip of a watch, 5 operations: impossible
      > c0 write 2
        c0 write 3
        c5 watch: [1 3]
        poll-skip: c0 wrote 2, and only then c0 began to write 3. c5 saw the change to 3, and nobody ever saw that to 2.
    1 poll-skip of a watch, 5 operations: impossible
      > c5 watch: [1 2] up to revision 4
        c6 watch: [1 2 3] up to revision 4
        poll-skip: c5 had watched up to revision 4, like c6, but had not seen the change to 3.
    1 duplicate of a watch, 5 operations: impossible
        c5 watch: [1 2]
      > c5 watch: [2 3]
        duplicate: c5 saw the one change to 2 twice.
    1 out-of-order of a watch, 4 operations: impossible
        c0 write 2
        c0 write 3
      > c5 watch: [1 3 2]
        out-of-order: c5 saw the change to 2 after that to 3, which c0 began to write only when the write of 2 had ended.
    1 incompatible-order of a watch, 4 operations: impossible
        c5 watch: [1 2]
      > c6 watch: [2 1]
        incompatible-order: First, c5 saw a change to 1 and c6 one to 2. Later each saw the other change as well.
    1 out-of-order of a watch, 5 operations: impossible
      > c6 watch: [] (failed)
        out-of-order: c6 was shown a change whose revision is not greater than the last one.
    "
    );
    let strange = "0 write 1 => fail
                   5 watch => ok [1 2 3]
                   0 write 3 => ok";
    insta::assert_snapshot!(all(&[strange]), @r"
    1 future-read, 1 phantom, 1 aborted-read of a watch, 3 operations: impossible
      > c5 watch: [1 2 3]
        phantom: c5 saw a change to 2, but nobody ever wrote it.
      > c5 watch: [1 2 3]
        c0 write 3
        future-read: c5 saw a change to 3 before c0 began to write it.
        c0 write 1 (failed)
      > c5 watch: [1 2 3]
        aborted-read: c5 saw a change to 1, but c0 was told that its write had failed.
    ");
}

#[test]
fn what_may_still_have_been_on_its_way_is_undecided() {
    let unseen = "5 watch => ok [1 2]";
    let behind = "5 final-watch => ok {:revision 3, :log [1 2]}
                  6 final-watch => ok {:revision 4, :log [1 2 3]}";
    let nothing = "5 watch => ok {:revision 0, :log []}";
    let again = "0 write 1 => ok\n5 watch => ok [1 2 3 1]";
    insta::assert_snapshot!(all(&[&written_and(unseen), &written_and(behind), &written_and(nothing), &written_and(again)]), @r"
    unknown: nobody saw 1 acknowledged write: the watches may have ended before
    unknown: 1 client had not seen all changes when the last watch ended
    unknown: no watch showed a change, so nothing can be checked
    unknown: 1 was written more than once, so its changes look alike
    ");
}

#[test]
fn random_histories_are_judged_as_every_order_of_the_writes_says() {
    testing::try_all("watch", |stream| {
        let count = stream.random_range(2..5);
        let mut order: Vec<usize> = (1..=count).collect();
        let mut operations: Vec<(usize, String)> = Vec::new();
        for value in 1..=count {
            let end = ["ok", "ok", "ok", "info", "fail"][stream.random_range(0..5)];
            order.retain(|it| *it != value || end != "fail");
            operations.push((stream.random_range(0..3), format!("write {value} => {end}")));
        }
        for process in [3, 4] {
            if stream.random_range(0..4) == 0 && order.len() > 1 {
                order.swap(0, 1);
            }
            let all = stream.random_range(0..=order.len());
            let first = stream.random_range(0..=all);
            for seen in [&order[..first], &order[first..all]] {
                operations.push((process, format!("watch => ok {seen:?}").replace(',', "")));
            }
        }
        let events = testing::overlapping(&operations, stream);
        let (recording, judgement) = testing::judge(&events, ModelName::Watch);
        let ParsedHistory::Watch(all) = &recording else { unreachable!() };
        let (mut writes, mut reads) = (Vec::new(), Vec::new());
        let mut logs: BTreeMap<ClientId, Vec<Value>> = BTreeMap::new();
        for operation in all.iter().filter(|it| !it.is_failed) {
            match &operation.what {
                Action::Write(value) => writes.push((*value, operation.began, operation.ended)),
                Action::Watch { seen, .. } => {
                    let log = logs.entry(operation.client).or_default();
                    for value in seen {
                        log.push(*value);
                        reads.push((log.clone(), operation.ended.unwrap()));
                    }
                }
            }
        }
        let is_broken = !testing::has_order(&writes, &reads, &mut Vec::new());
        assert_eq!(judgement.verdict == Verdict::Fail, is_broken, "{judgement:#?}\n{events}");
        is_broken
    });
}
