//! Tests of the checker of logs with offsets.

use super::random::log_case;
use crate::checker::observation::testing;
use crate::import::ModelName;

fn told(text: &str) -> String {
    testing::told(text, ModelName::Log)
}

fn all(texts: &[&str]) -> String {
    texts.iter().map(|text| told(text)).collect::<Vec<_>>().join("\n")
}

/// Three messages of x, acknowledged in their order.
const SENT: &str = "
    0 send [[:send x a]] => ok [[:send x [0 a]]]
    0 send [[:send x b]] => ok [[:send x [1 b]]]
    0 send [[:send x c]] => ok [[:send x [2 c]]]
    ";

fn sent_and(then: &str) -> String {
    format!("{SENT}{then}")
}

#[test]
fn a_log_that_every_consumer_got_in_its_order_passes() {
    let alone = "1 poll [[:poll]] => ok [[:poll {x [[0 a] [1 b]]}]]
                 1 poll [[:poll]] => ok [[:poll {x [[2 c]], y []}]]";
    // Transactions leave gaps, and one of unknown outcome may be there or not.
    let gaps = "0 txn [[:send x a] [:send y a]] => ok [[:send x [0 a]] [:send y [7 a]]]
                1 txn [[:send x b] [:send y b]] => info
                2 txn [[:send x c] [:send y c]] => info
                3 txn [[:poll] [:send z d]] => ok [[:poll {x [[0 a] [3 b]], y [[7 a] [9 b]]}] [:send z [0 d]]]
                4 poll [[:poll]] => ok [[:poll {z [[0 d]]}]]";
    // A send may not say where the message was stored.
    let silent = "0 send [[:send x a]] => ok [[:send x [nil a]]]
                  0 send [[:send x b]] => ok [[:send x b]]
                  1 poll [[:poll]] => ok [[:poll {x [[4 a] [5 b]]}]]";
    insta::assert_snapshot!(all(&[&sent_and(alone), gaps, silent]), @r"
    pass: 3 messages in 2 logs: none lost, none twice, all in their order
    pass: 5 messages in 3 logs: none lost, none twice, all in their order
    pass: 2 messages in 1 log: none lost, none twice, all in their order
    ");
}

#[test]
fn a_consumer_may_begin_elsewhere_when_it_is_assigned_anew_and_after_a_transaction_that_failed() {
    let elsewhere = "1 poll [[:poll]] => ok [[:poll {x [[0 a] [1 b] [2 c]]}]]
                     1 assign [y] => ok
                     1 assign [x] => ok
                     1 poll [[:poll]] => ok [[:poll {x [[1 b] [2 c]]}]]
                     2 assign [x] => ok
                     2 poll [[:poll]] => ok [[:poll {x [[2 c]]}]]";
    let aborted = "1 txn [[:poll]] => ok [[:poll {x [[0 a]]}]]
                   1 txn [[:poll]] => fail [[:poll {x [[1 b] [2 c]]}]]
                   1 txn [[:poll]] => ok [[:poll {x [[1 b] [2 c]]}]]";
    insta::assert_snapshot!(all(&[&sent_and(elsewhere), &sent_and(aborted)]), @r"
    pass: 3 messages in 2 logs: none lost, none twice, all in their order
    pass: 3 messages in 1 log: none lost, none twice, all in their order
    ");
    // A new consumer keeps nothing.
    let crashed = "1 poll [[:poll]] => ok [[:poll {x [[0 a] [1 b] [2 c]]}]]
                   1 crash => ok
                   1 poll [[:poll]] => ok [[:poll {x [[1 b] [2 c]]}]]";
    assert!(told(&sent_and(crashed)).starts_with("pass"));
    // It keeps its place in a log that it had before.
    let kept = "1 poll [[:poll]] => ok [[:poll {x [[0 a] [1 b] [2 c]]}]]
                1 assign [x y] => ok
                1 poll [[:poll]] => ok [[:poll {x [[2 c]]}]]";
    insta::assert_snapshot!(told(&sent_and(kept)), @r"
    1 nonmonotonic-poll of a log, 6 operations: impossible
        c1 poll: x [0 a] [1 b] [2 c]
      > c1 poll: x [2 c]
        nonmonotonic-poll: c1 got c at offset 2 of x twice in a row.
    ");
}

#[test]
fn each_broken_promise_of_a_log_has_its_name_and_its_few_operations() {
    let lost = "1 poll [[:poll]] => ok [[:poll {x [[0 a]]}]]
                1 poll [[:poll]] => ok [[:poll {x [[2 c]]}]]";
    let lost_first = "1 assign [x] => ok
                      2 poll [[:poll]] => ok [[:poll {x [[2 c]]}]]";
    // That one of its messages came proves that the transaction was committed.
    let lost_half = "0 txn [[:send x a] [:send y b]] => info [[:send x a] [:send y [0 b]]]
                     1 send [[:send y c]] => ok [[:send y [1 c]]]
                     2 poll [[:poll]] => ok [[:poll {x [[0 a]]}]]
                     3 poll [[:poll]] => ok [[:poll {y [[1 c]]}]]";
    // A consumer that had the log before gets what is sent then.
    let lost_then =
        format!("1 assign [x] => ok\n{SENT}\n1 poll [[:poll]] => ok [[:poll {{x [[1 b] [2 c]]}}]]");
    let skipped = "1 poll [[:poll]] => ok [[:poll {x [[0 a] [2 c]]}]]
                   2 poll [[:poll]] => ok [[:poll {x [[0 a] [1 b] [2 c]]}]]";
    let one_offset = "0 send [[:send x a]] => ok [[:send x [7 a]]]
                      1 send [[:send x b]] => ok [[:send x [7 b]]]
                      2 poll [[:poll]] => ok [[:poll {x [[7 b]]}]]";
    let stored_twice = "0 send [[:send x a]] => ok [[:send x [1 a]]]
                        2 poll [[:poll]] => ok [[:poll {x [[1 a] [3 a]]}]]";
    let again = "1 subscribe [x] => ok
                 1 poll [[:poll]] => ok [[:poll {x [[0 a] [1 b]]}]]
                 1 poll [[:poll]] => ok [[:poll {x [[1 b] [2 c]]}]]";
    let back = "1 poll [[:poll]] => ok [[:poll {x [[0 a] [2 c] [1 b]]}]]";
    let turned = "0 send [[:send x a]] => ok [[:send x [5 a]]]
                  1 send [[:send x b]] => ok [[:send x [3 b]]]
                  2 poll [[:poll]] => ok [[:poll {x [[3 b] [5 a]]}]]";
    insta::assert_snapshot!(all(&[&sent_and(lost), &sent_and(lost_first), lost_half, &lost_then, &sent_and(skipped), one_offset, stored_twice]), @r"
    1 lost-write of a log, 5 operations: impossible
      > c0 send b to x: offset 1
        c1 poll: x [0 a]
        c1 poll: x [2 c]
        lost-write: c0 sent b to x, where it got offset 1. c1 got offset 2 of x directly after 0, and nobody ever got b.
    2 lost-write of a log, 5 operations: impossible
      > c0 send a to x: offset 0
        c2 poll: x [2 c]
        lost-write: c0 sent a to x, where it got offset 0. c2 read x from the beginning and got offset 2 first, and nobody ever got a.
      > c0 send b to x: offset 1
        c2 poll: x [2 c]
        lost-write: c0 sent b to x, where it got offset 1. c2 read x from the beginning and got offset 2 first, and nobody ever got b.
    1 lost-write of a log, 4 operations: impossible
      > c0 send a to x; send b to y: offset 0 (no answer)
        c3 poll: y [1 c]
        lost-write: c0 sent b to y, where it got offset 0. c3 read y from the beginning and got offset 1 first, and nobody ever got b.
    1 lost-write of a log, 5 operations: impossible
        c1 assign x
      > c0 send a to x: offset 0
        c1 poll: x [1 b] [2 c]
        lost-write: c0 sent a to x, where it got offset 0. c1 had been given x before that, but got offset 1 first, and nobody ever got a.
    1 poll-skip of a log, 5 operations: impossible
      > c1 poll: x [0 a] [2 c]
        c2 poll: x [0 a] [1 b] [2 c]
        poll-skip: c1 got offset 2 of x directly after 0, but not b at offset 1, which c2 got.
    1 inconsistent-offsets of a log, 3 operations: impossible
      > c0 send a to x: offset 7
        c2 poll: x [7 b]
        inconsistent-offsets: Offset 7 of x holds a for c0, and b for c2: an offset has one message.
    1 duplicate of a log, 2 operations: impossible
      > c2 poll: x [1 a] [3 a]
        duplicate: a was sent to x once, but is stored at the offsets 1 and 3.
    ");
    insta::assert_snapshot!(all(&[&sent_and(again), &sent_and(back), turned]), @r"
    1 nonmonotonic-poll of a log, 6 operations: impossible
        c1 poll: x [0 a] [1 b]
      > c1 poll: x [1 b] [2 c]
        nonmonotonic-poll: c1 got b at offset 1 of x twice in a row.
    1 poll-skip, 1 nonmonotonic-poll of a log, 4 operations: impossible
      > c1 poll: x [0 a] [2 c] [1 b]
        poll-skip: c1 got offset 2 of x directly after 0. b at offset 1 it got only at another time.
      > c1 poll: x [0 a] [2 c] [1 b]
        nonmonotonic-poll: c1 got b at offset 1 of x after offset 2, although its consumer was not assigned anew.
    1 out-of-order of a log, 3 operations: impossible
        c0 send a to x: offset 5
      > c1 send b to x: offset 3
        out-of-order: c1 sent b to x after c0 had been told of offset 5, but it got the smaller offset 3.
    ");
}

#[test]
fn only_committed_messages_may_come() {
    let never_sent = "1 poll [[:poll]] => ok [[:poll {x [[0 a] [1 b] [2 c] [3 d]]}]]";
    let aborted = "0 txn [[:send x a] [:poll]] => fail
                   1 poll [[:poll]] => ok [[:poll {x [[0 a]]}]]";
    // Whoever tries again after a failure sends the same message.
    let tried_again = "0 send [[:send x a]] => fail
                       0 send [[:send x a]] => ok [[:send x [1 a]]]
                       1 poll [[:poll]] => ok [[:poll {x [[1 a]]}]]";
    let early = "1 poll [[:poll]] => ok [[:poll {x [[0 a]]}]]
                 0 send [[:send x a]] => ok [[:send x [0 a]]]";
    let own = "0 txn [[:send x a] [:poll]] => ok [[:send x [0 a]] [:poll {x [[0 a]]}]]";
    let cycle = "0 :invoke :txn [[:send x a] [:poll]]
                 1 :invoke :txn [[:send y b] [:poll]]
                 0 :ok :txn [[:send x [0 a]] [:poll {y [[0 b]]}]]
                 1 :ok :txn [[:send y [0 b]] [:poll {x [[0 a]]}]]";
    // The transaction of 0 needs a message of 2, which was sent only when 1 had got that of 0.
    let early_by_another = "0 :invoke :txn [[:send x a] [:poll]]
                            1 poll [[:poll]] => ok [[:poll {x [[0 a]]}]]
                            2 send [[:send y b]] => ok [[:send y [0 b]]]
                            0 :ok :txn [[:send x [0 a]] [:poll {y [[0 b]]}]]";
    let all =
        all(&[&sent_and(never_sent), aborted, tried_again, early, own, cycle, early_by_another]);
    insta::assert_snapshot!(all, @r"
    1 phantom of a log, 4 operations: impossible
      > c1 poll: x [0 a] [1 b] [2 c] [3 d]
        phantom: c1 got d at offset 3 of x, but nobody ever sent it.
    1 aborted-read of a log, 2 operations: impossible
        c0 send a to x; poll: nothing (failed)
      > c1 poll: x [0 a]
        aborted-read: c1 got a at offset 0 of x, but c0 was told that its send had failed.
    pass: 1 message in 1 log: none lost, none twice, all in their order
    1 future-read of a log, 2 operations: impossible
      > c1 poll: x [0 a]
        c0 send a to x: offset 0
        future-read: c1 got a of x before c0 began to send it.
    1 g1c of a log, 1 operations: impossible
      > c0 send a to x: offset 0; poll: x [0 a]
        g1c: c0 got a of x in the same transaction that sent it, so before it was committed.
    1 g1c of a log, 2 operations: impossible
      > c0 send a to x: offset 0; poll: y [0 b]
        c1 send b to y: offset 0; poll: x [0 a]
        g1c: Each of these 2 transactions got a message of another one, in a cycle. So each was committed before itself.
    1 future-read of a log, 3 operations: impossible
        c0 send a to x: offset 0; poll: y [0 b]
      > c1 poll: x [0 a]
        c2 send b to y: offset 0
        future-read: c1 got a of x before c0 can have committed it: that transaction depends on a message of c2, who had not begun yet.
    ");
}

#[test]
fn what_nobody_got_or_passed_over_is_undecided() {
    let unread = "1 poll [[:poll]] => ok [[:poll {x [[0 a]]}]]";
    let nothing = "1 poll [[:poll]] => ok [[:poll {}]]";
    // A consumer that was assigned a log may have begun behind a.
    let behind = "1 assign [x] => ok
                  1 poll [[:poll]] => ok [[:poll {x [[1 b] [2 c]]}]]";
    // Two that share the log may have been given it in turn.
    let shared = "1 subscribe [x] => ok
                  2 subscribe [x] => ok
                  1 poll [[:poll]] => ok [[:poll {x [[0 a] [1 b]]}]]
                  1 poll [[:poll]] => ok [[:poll {x [[1 b] [2 c]]}]]";
    insta::assert_snapshot!(all(&[&sent_and(unread), &sent_and(nothing), &sent_and(behind), &sent_and(shared)]), @r"
    unknown: nobody got 2 acknowledged messages, and nobody is known to have passed over them: they may be lost
    unknown: nobody polled a message, so nothing can be checked
    unknown: nobody got 1 acknowledged message, and nobody is known to have passed over them: they may be lost
    unknown: consumers that share their logs got messages again, 1 time: that is allowed after a rebalance, and the file does not say when there was one
    ");
    // The file says whether they were.
    let moved = |log: &str| {
        let events = testing::events(&sent_and(shared));
        let event = |line: &str| {
            let words: Vec<&str> = line.splitn(4, ' ').collect();
            let [process, kind, function, value] = words[..] else { panic!("{line}") };
            let log = if line.contains("[[1 b] [2 c]]") { log } else { "" };
            format!(
                "{{:process {process}, :type {kind}, :f {function}, :value {value}, \
                 :rebalance-log [{log}]}}\n"
            )
        };
        told(&events.lines().map(event).collect::<String>())
    };
    insta::assert_snapshot!([moved("{:keys [x]}"), moved("{:keys [y]}")].join("\n"), @r"
    pass: 3 messages in 1 log: none lost, none twice, all in their order
    1 nonmonotonic-poll of a log, 7 operations: impossible
        c1 poll: x [0 a] [1 b]
      > c1 poll: x [1 b] [2 c]
        nonmonotonic-poll: c1 got b at offset 1 of x twice in a row.
    ");
}

#[test]
fn random_histories_are_judged_as_every_pair_of_operations_is() {
    let mut case = 0;
    testing::try_all("log", |stream| {
        case += 1;
        log_case(stream, case).unwrap_or_else(|why| panic!("{why}"))
    });
}
