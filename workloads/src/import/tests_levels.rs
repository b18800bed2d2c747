//! Levels of consistency, asked of histories as other tools write them.

use super::tests_foreign::{one_by_one, told};
use super::*;
use crate::checker::consistency;
use crate::import::{ModelName, ParsedHistory};

/// What a level says of a history of a model, or of one that tells its model itself.
fn judged(text: &str, model: Option<ModelName>, initial: Option<&str>, level: &str) -> String {
    let reading =
        ReadOptions { model, initial: initial.map(String::from), ..ReadOptions::default() };
    let (recording, _) = open(&mut text.as_bytes(), &reading).unwrap();
    let ParsedHistory::Operations(history) = recording else { panic!("it has levels") };
    let judgement = consistency::judge(&history, level.parse().unwrap());
    let found = judgement.found.keys().map(|kind| format!(", {kind}")).collect::<String>();
    format!("{level}: {}{found}", judgement.verdict)
}

/// Each was once judged wrongly.
#[test]
fn levels_are_asked_of_what_was_there_at_first_of_whole_lists_and_of_each_key() {
    let own_write = &one_by_one(&[(0, "write", "1", "1"), (0, "read", "nil", "0")]);
    let part_of_first = "
        {:process 0, :type :invoke, :f :txn, :value [[:w :x 1] [:w :y 1]]}
        {:process 0, :type :ok, :f :txn, :value [[:w :x 1] [:w :y 1]]}
        {:process 1, :type :invoke, :f :txn, :value [[:r :y nil] [:r :x nil]]}
        {:process 1, :type :ok, :f :txn, :value [[:r :y 1] [:r :x 0]]}";
    let part_of_list = "
        {:process 0, :type :invoke, :f :txn, :value [[:append :x 1] [:append :y 1]]}
        {:process 0, :type :ok, :f :txn, :value [[:append :x 1] [:append :y 1]]}
        {:process 1, :type :invoke, :f :txn, :value [[:append :y 2]]}
        {:process 1, :type :ok, :f :txn, :value [[:append :y 2]]}
        {:process 2, :type :invoke, :f :txn, :value [[:r :y nil] [:r :x nil]]}
        {:process 2, :type :ok, :f :txn, :value [[:r :y [1 2]] [:r :x []]]}";
    let two_registers = "
        {:process 0, :type :invoke, :f :txn, :value [[:r :x nil] [:w :x 1] [:w :y 1]]}
        {:process 0, :type :ok, :f :txn, :value [[:r :x nil] [:w :x 1] [:w :y 1]]}
        {:process 1, :type :invoke, :f :txn, :value [[:r :y nil] [:w :y 2] [:w :x 2]]}
        {:process 1, :type :ok, :f :txn, :value [[:r :y nil] [:w :y 2] [:w :x 2]]}";
    let two_keys = "
        {:type :invoke, :f :txn, :value [[:append \"x\" 1]], :process 0}
        {:type :ok, :f :txn, :value [[:append \"x\" 1]], :process 0}
        {:type :invoke, :f :txn, :value [[:r :x nil]], :process 1}
        {:type :ok, :f :txn, :value [[:r :x []]], :process 1}";
    let both_first = "
        {:type :invoke, :f :txn, :value [[:r 0 nil] [:append 0 1]], :process 0}
        {:type :invoke, :f :txn, :value [[:append 0 3]], :process 3}
        {:type :invoke, :f :txn, :value [[:append 0 4] [:r 0 nil] [:append 0 5]], :process 1}
        {:type :ok, :f :txn, :value [[:append 0 4] [:r 0 [4]] [:append 0 5]], :process 1}
        {:type :ok, :f :txn, :value [[:append 0 3]], :process 3}
        {:type :ok, :f :txn, :value [[:r 0 []] [:append 0 1]], :process 0}";
    let number_and_text = "
        {:type :invoke, :f :txn, :value [[:w \"1\" 5] [:r 1 nil]], :process 0}
        {:type :ok, :f :txn, :value [[:w \"1\" 5] [:r 1 nil]], :process 0}";
    let second_key = "
        {:type :invoke, :f :write, :value [b 5], :process 0}
        {:type :ok, :f :write, :value [b 5], :process 0}
        {:type :invoke, :f :read, :value [b nil], :process 0}
        {:type :ok, :f :read, :value [b 0], :process 0}
        {:type :invoke, :f :read, :value [a nil], :process 0}
        {:type :ok, :f :read, :value [a 0], :process 0}";
    let behind_own = "
        {:type :invoke, :f :txn, :value [[:append 0 1] [:append 1 1]], :process 0}
        {:type :ok, :f :txn, :value [[:append 0 1] [:append 1 1]], :process 0}
        {:type :invoke, :f :txn, :value [[:append 0 2] [:r 0 nil] [:r 1 nil]], :process 1}
        {:type :ok, :f :txn, :value [[:append 0 2] [:r 0 [1 2]] [:r 1 []]], :process 1}";
    let judged =
        |(text, initial, level): (&str, Option<&str>, &str)| judged(text, None, initial, level);
    let cases = [
        (own_write.as_str(), Some("0"), "sequential"),
        (own_write, Some("0"), "causal"),
        (part_of_first, Some("x=0"), "serializable"),
        (part_of_first, Some("x=0"), "snapshot-isolation"),
        (part_of_list, None, "causal"),
        (part_of_list, None, "read-atomic"),
        (part_of_list, None, "pram"),
        (two_registers, None, "cursor-stability"),
        (two_keys, None, "strict-serializable"),
        (both_first, None, "strict-serializable"),
        (both_first, None, "serializable"),
        (behind_own, None, "read-atomic"),
        (behind_own, None, "causal"),
        (number_and_text, None, "serializable"),
        (second_key, Some("0"), "sequential"),
    ];
    insta::assert_snapshot!(cases.map(judged).join("\n"), @"
    sequential: fail, g-single-process
    causal: fail, g-single-process
    serializable: fail, g-single
    snapshot-isolation: fail, g-single
    causal: fail, g-single
    read-atomic: fail, g-single
    pram: fail, g-single
    cursor-stability: unknown
    strict-serializable: pass
    strict-serializable: fail, g-single
    serializable: fail, g-single
    read-atomic: fail, g-single
    causal: fail, g-single
    serializable: pass
    sequential: fail, g-single-process
    ");
}

#[test]
fn levels_are_asked_of_sets_queues_and_compare_and_set() {
    let unseen = one_by_one(&[(0, "add", "1", "1"), (0, "read", "nil", "#{}")]);
    let seen = one_by_one(&[(0, "add", "1", "1"), (1, "read", "nil", "#{}")]);
    let swapped = one_by_one(&[
        (0, "write", "1", "1"),
        (1, "cas", "[1 2]", "[1 2]"),
        (1, "read", "nil", "1"),
    ]);
    let queue = one_by_one(&[
        (0, "enqueue", "1", "1"),
        (0, "enqueue", "2", "2"),
        (1, "dequeue", "nil", "2"),
        (1, "dequeue", "nil", "1"),
    ]);
    let fifo = Some(ModelName::FifoQueue);
    let cases = [
        (&unseen, None, "read-your-writes"),
        (&unseen, None, "sequential"),
        (&seen, None, "sequential"),
        (&seen, None, "linearizable"),
        (&swapped, None, "read-your-writes"),
        (&swapped, None, "monotonic-writes"),
        (&queue, fifo, "linearizable"),
        (&queue, fifo, "sequential"),
    ];
    let judged = |(text, model, level): (&String, _, &str)| judged(text, model, None, level);
    insta::assert_snapshot!(cases.map(judged).join("\n"), @"
    read-your-writes: fail, read-your-writes
    sequential: fail, g-single-process
    sequential: pass
    linearizable: fail, lost-write
    read-your-writes: fail, read-your-writes
    monotonic-writes: pass
    linearizable: fail, out-of-order
    sequential: unknown
    ");
}

#[test]
fn a_cycle_of_versions_in_any_order_is_told_as_what_it_is() {
    // Nobody knows which of the values of x and y were written first.
    let skew = "
        {:type :invoke, :f :txn, :value [[:r :x nil] [:w :y 1]], :process 0}
        {:type :invoke, :f :txn, :value [[:w :x 2] [:w :y 3] [:w :y 4]], :process 1}
        {:type :invoke, :f :txn, :value [[:w :x 7] [:w :x 8] [:r :y nil]], :process 3}
        {:type :ok, :f :txn, :value [[:r :x 2] [:w :y 1]], :process 0}
        {:type :ok, :f :txn, :value [[:w :x 2] [:w :y 3] [:w :y 4]], :process 1}
        {:type :ok, :f :txn, :value [[:w :x 7] [:w :x 8] [:r :y 4]], :process 3}";
    insta::assert_snapshot!(told(skew), @"
    jepsen-edn of a multi-register, 3 operations: impossible
      g2: T1: c0 read x=2, wrote y=1, acknowledged at 0.005 s.
        T2: c3 wrote x=7, wrote x=8, read y=4, acknowledged at 0.007 s.
        If x=2 is older than x=8, T1 must come before T2.
        If y=4 is older than y=1, T2 must come before T1: a contradiction.
        No answer shows directly in which order these values were written, but every other order is a contradiction as well.
    ");
    for level in ["serializable", "snapshot-isolation"] {
        let verdict = judged(skew, None, None, level);
        assert_eq!(
            verdict,
            format!("{level}: {}", if level == "serializable" { "fail, g2" } else { "pass" })
        );
    }
}

#[test]
fn fencing_tokens_that_go_back_are_not_passed_and_several_locks_are_refused() {
    let tokens = |last: &str| {
        told(&one_by_one(&[
            (0, "acquire", "nil", "{:fence 5}"),
            (0, "release", "nil", "nil"),
            (1, "acquire", "nil", last),
        ]))
    };
    assert!(tokens("{:fence 6}").ends_with(": possible"), "{}", tokens("{:fence 6}"));
    // Who never gives it back held it last.
    let overlapping = "
        {:type :invoke, :f :acquire, :value nil, :process 0}
        {:type :invoke, :f :acquire, :value nil, :process 1}
        {:type :ok, :f :acquire, :value 2, :process 1}
        {:type :invoke, :f :release, :value nil, :process 1}
        {:type :ok, :f :release, :value nil, :process 1}
        {:type :ok, :f :acquire, :value 1, :process 0}";
    assert!(told(overlapping).contains("undecided"), "{}", told(overlapping));
    insta::assert_snapshot!(tokens("{:fence 4}"), @"jepsen-edn of a mutex, 3 operations: undecided, with line 5: the lock was acquired with 4, after it had been acquired with 5; if these are fencing tokens, the order is broken, and this model does not know them");
    let locks = one_by_one(&[(0, "acquire", ":a", ":a"), (1, "acquire", ":b", ":b")]);
    insta::assert_snapshot!(told(&locks), @"
    line 3, column 1: expected operations on one object, as the model mutex knows only one, got :a and :b
      = help: put the operations of each into a file of its own
    ");
}

#[test]
fn an_element_that_was_appended_twice_hides_nothing_in_other_lists() {
    let twice = "
        {:process 8, :type :ok, :value [[:append :z 1]], :f :txn}
        {:process 9, :type :ok, :value [[:append :z 1]], :f :txn}";
    let dirty = "
        {:process 0, :type :ok, :f :txn, :value [[:append :x 1] [:append :y 1]]}
        {:process 1, :type :ok, :f :txn, :value [[:append :x 2] [:append :y 2]]}
        {:process 2, :type :ok, :f :txn, :value [[:r :x [1 2]] [:r :y [2 1]]]}";
    let forked = "
        {:process 0, :type :ok, :f :txn, :value [[:append :x 1] [:append :x 2]]}
        {:process 1, :type :ok, :f :txn, :value [[:r :x [1 2]]]}
        {:process 2, :type :ok, :f :txn, :value [[:r :x [2]]]}";
    let right = "
        {:process 0, :type :ok, :f :txn, :value [[:append :x 1]]}
        {:process 1, :type :ok, :f :txn, :value [[:r :x [1]]]}";
    let both = "
        {:process 2, :type :ok, :f :txn, :value [[:r :z [1 1]]]}";
    let with = |text: &str| told(&format!("{text}{twice}{both}"));
    insta::assert_snapshot!([dirty, forked, right].map(with).join("\n"), @"
    jepsen-edn of a list-append, 6 operations: impossible
      g0: T1: c0 appended 1 to x, appended 1 to y, acknowledged at 0.002 s.
        T2: c1 appended 2 to x, appended 2 to y, acknowledged at 0.003 s.
        T1 must come before T2, because c2 read x with 1 of T1 directly before 2 of T2.
        T2 must come before T1, because c2 read y with 2 of T2 directly before 1 of T1: a contradiction.
    jepsen-edn of a list-append, 6 operations: impossible
      incompatible-order: c1 read x=[1 2] from 0.000 s to 0.003 s; c2 read x=[2] from 0.000 s to 0.004 s: both begin alike, but then one continues with 1 and the other with 2. A list never loses or moves an element.
    jepsen-edn of a list-append, 5 operations: undecided, with 1 was appended to z twice: undecided
    ");
}

#[test]
fn a_drain_takes_elements_in_their_order_also_while_others_are_added() {
    let drained = |added: &str, listed: &str| {
        let text = format!(
            "{{:type :invoke, :f :enqueue, :value 1, :process 0}}
            {{:type :ok, :f :enqueue, :value 1, :process 0}}
            {{:type :invoke, :f :enqueue, :value {added}, :process 0}}
            {{:type :invoke, :f :drain, :value nil, :process 1}}
            {{:type :ok, :f :enqueue, :value {added}, :process 0}}
            {{:type :ok, :f :drain, :value {listed}, :process 1}}
            {{:type :invoke, :f :enqueue, :value 3, :process 2}}
            {{:type :ok, :f :enqueue, :value 3, :process 2}}"
        );
        let reading = ReadOptions { model: Some(ModelName::FifoQueue), ..ReadOptions::default() };
        super::tests_foreign::told_as(&text, &reading).unwrap()
    };
    assert!(drained("2", "[1 2]").ends_with(": possible"), "{}", drained("2", "[1 2]"));
    assert!(drained("2", "[2 1]").contains("out-of-order"), "{}", drained("2", "[2 1]"));
    // It was added only later.
    assert!(drained("2", "[1 3]").contains("future-read"), "{}", drained("2", "[1 3]"));
    assert!(drained("1", "[1 1]").contains("undecided"), "{}", drained("1", "[1 1]"));
}

#[test]
fn a_drain_without_an_answer_took_any_of_what_was_left_and_nothing_else() {
    let added = one_by_one(&[(0, "enqueue", "1", "1"), (0, "enqueue", "2", "2")]);
    let text = |late: &str, end: &str, taken: &str| {
        let unknown = format!(
            "{{:type :invoke, :f :drain, :value nil, :process 9}}
            {{:type :{end}, :f :drain, :value nil, :process 9}}\n"
        );
        added.clone() + &unknown + late + &one_by_one(&[(1, "drain", "nil", taken)])
    };
    let late = one_by_one(&[(0, "enqueue", "3", "3")]);
    let texts = [
        text("", "info", "[]"),
        text("", "fail", "[]"),
        text("", "info", "[2]"),
        text("", "info", "[2 1]"),
        text(&late, "info", "[]"),
        text("", "info", "[1 2 3]"),
    ];
    let said = |model| {
        let reading = ReadOptions { model: Some(model), ..ReadOptions::default() };
        let one = |text: &String| super::tests_foreign::told_as(text, &reading).unwrap();
        texts.iter().map(one).map(|it| it.lines().next().unwrap().to_string()).collect::<Vec<_>>()
    };
    insta::assert_snapshot!(said(ModelName::UnorderedQueue).join("\n"), @"
    jepsen-edn of a unordered-queue, 4 operations: possible
    jepsen-edn of a unordered-queue, 4 operations: impossible
    jepsen-edn of a unordered-queue, 4 operations: possible
    jepsen-edn of a unordered-queue, 4 operations: possible
    jepsen-edn of a unordered-queue, 5 operations: possible
    jepsen-edn of a unordered-queue, 4 operations: impossible
    ");
    insta::assert_snapshot!(said(ModelName::FifoQueue).join("\n"), @"
    jepsen-edn of a fifo-queue, 5 operations: possible
    jepsen-edn of a fifo-queue, 3 operations: impossible
    jepsen-edn of a fifo-queue, 5 operations: possible
    jepsen-edn of a fifo-queue, 5 operations: impossible
    jepsen-edn of a fifo-queue, 7 operations: possible
    jepsen-edn of a fifo-queue, 6 operations: impossible
    ");
}

#[test]
fn a_compare_and_set_is_newer_than_what_it_replaced_for_every_client() {
    let direct = one_by_one(&[
        (2, "write", "1", "1"),
        (0, "cas", "[1 3]", "[1 3]"),
        (1, "read", "nil", "3"),
        (1, "read", "nil", "1"),
    ]);
    let behind = one_by_one(&[
        (0, "write", "1", "1"),
        (1, "cas", "[1 2]", "[1 2]"),
        (1, "write", "3", "3"),
        (2, "read", "nil", "3"),
        (2, "read", "nil", "1"),
    ]);
    for text in [direct, behind] {
        for level in ["pram", "monotonic-reads", "causal"] {
            let verdict = judged(&text, None, None, level);
            assert!(verdict.starts_with(&format!("{level}: fail")), "{verdict}: {text}");
        }
    }
}

#[test]
fn a_list_with_a_repeated_element_refutes_no_level() {
    let text = "
        {:type :invoke, :f :txn, :value [[:append :x 1] [:r :x nil]], :process 0}
        {:type :invoke, :f :txn, :value [[:append :x 1]], :process 1}
        {:type :ok, :f :txn, :value [[:append :x 1]], :process 1}
        {:type :ok, :f :txn, :value [[:append :x 1] [:r :x [1 1]]], :process 0}";
    for level in ["causal", "pram", "read-your-writes", "monotonic-writes", "cursor-stability"] {
        assert_eq!(judged(text, None, None, level), format!("{level}: unknown"));
    }
}

#[test]
fn a_cycle_is_told_by_what_was_read_rather_than_by_an_order_of_versions() {
    let text = "
        {:type :invoke, :f :txn, :value [[:r :x nil] [:w :x 1] [:w :y 1]], :process 0}
        {:type :ok, :f :txn, :value [[:r :x 2] [:w :x 1] [:w :y 1]], :process 0}
        {:type :invoke, :f :txn, :value [[:w :x 2] [:r :y nil]], :process 1}
        {:type :ok, :f :txn, :value [[:w :x 2] [:r :y 1]], :process 1}";
    insta::assert_snapshot!(told(text), @"
    jepsen-edn of a multi-register, 2 operations: impossible
      g1c: T1: c0 read x=2, wrote x=1, wrote y=1, acknowledged at 0.003 s.
        T2: c1 wrote x=2, read y=1, acknowledged at 0.005 s.
        T1 must come before T2, because T2 read y=1, which T1 wrote.
        T2 must come before T1, because T1 read x=2, which T2 wrote: a contradiction.
    ");
}

#[test]
fn who_sees_a_write_sees_what_its_client_had_read() {
    let text = |seen: &str| {
        one_by_one(&[
            (1, "txn", "[[:w :x 1]]", "[[:w :x 1]]"),
            (2, "txn", "[[:r :x nil]]", "[[:r :x 1]]"),
            (2, "txn", "[[:w :y 1]]", "[[:w :y 1]]"),
            (3, "txn", "[[:r :y nil] [:r :x nil]]", seen),
        ])
    };
    let judged = |seen: &str| judged(&text(seen), None, None, "writes-follow-reads");
    assert_eq!(judged("[[:r :y 1] [:r :x 1]]"), "writes-follow-reads: pass");
    assert!(judged("[[:r :y 1] [:r :x nil]]").starts_with("writes-follow-reads: fail"));
    assert_eq!(judged("[[:r :y nil] [:r :x nil]]"), "writes-follow-reads: pass");
}

#[test]
fn a_read_of_what_failed_breaks_no_level_that_only_orders_writes() {
    let failed = "{:time 0, :process 0, :type :fail, :f :txn, :value [[:append :x 1]]}
        {:time 0, :process 1, :type :ok, :f :txn, :value [[:append :x 2] [:append :y 2]]}
        {:time 0, :process 2, :type :ok, :f :txn, :value [[:append :x 3] [:append :y 3]]}\n";
    let read = |x: &str, y: &str| {
        format!("{{:time 0, :process 3, :type :ok, :f :txn, :value [[:r :x {x}] [:r :y {y}]]}}\n")
    };
    let undone = failed.to_string() + &read("[1 2 3]", "[2 3]") + &read("[2]", "[2]");
    let crossed = failed.to_string() + &read("[2 1 3]", "[3 2]");
    let torn = failed.to_string() + &read("[1 2 3]", "[2 3]") + &read("[3]", "[2]");
    let levels = ["read-uncommitted", "read-committed"];
    let said = [undone, crossed, torn].map(|it| levels.map(|level| judged(&it, None, None, level)));
    insta::assert_snapshot!(said.concat().join("\n"), @"
    read-uncommitted: pass
    read-committed: fail, g1a
    read-uncommitted: fail, g0
    read-committed: fail, g0, g1a
    read-uncommitted: unknown
    read-committed: fail, incompatible-order, g1a
    ");
}
