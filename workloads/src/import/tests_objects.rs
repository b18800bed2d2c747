//! Histories of several objects, of which only some models know more than one.

use super::tests_foreign::{one_by_one, told};
use crate::import::{NilRead, ReadOptions, open};
use crate::verdict::Verdict;

#[test]
fn several_locks_or_queues_in_one_file_are_refused_and_one_is_judged() {
    let locks =
        one_by_one(&[(0, "acquire", "[1 nil]", "[1 nil]"), (1, "acquire", "[2 nil]", "[2 nil]")]);
    let queues =
        one_by_one(&[(0, "enqueue", "[1 5]", "[1 5]"), (1, "dequeue", "[2 nil]", "[2 nil]")]);
    let one =
        one_by_one(&[(0, "acquire", "[1 nil]", "[1 nil]"), (1, "acquire", "[1 nil]", "[1 nil]")]);
    let pairs = one_by_one(&[(0, "enqueue", "[1 5]", "[1 5]"), (1, "dequeue", "nil", "[1 5]")]);
    let sets = "{:process 0, :type :invoke, :f :add, :value 5, :key 1}
        {:process 0, :type :ok, :f :add, :value 5, :key 1}
        {:process 1, :type :invoke, :f :read, :value nil, :key 2}
        {:process 1, :type :ok, :f :read, :value #{5}, :key 2}";
    for several in [&*locks, &*queues, sets] {
        let said = told(several);
        assert!(said.contains("expected operations on one object"), "{said}");
    }
    assert!(told(&one).contains("impossible"), "{}", told(&one));
    assert!(told(&pairs).contains("possible"), "{}", told(&pairs));
}

#[test]
fn a_register_whose_reads_say_nothing_is_undecided() {
    let text = one_by_one(&[(0, "write", "1", "1"), (1, "read", "nil", "nil")]);
    let reading = ReadOptions { nil_read: Some(NilRead::Unknown), ..ReadOptions::default() };
    let (recording, _) = open(&mut text.as_bytes(), &reading).unwrap();
    let [judgement] = &crate::judge::assess(&recording).judgements[..] else {
        panic!("a register has one judge")
    };
    assert_eq!(judgement.verdict, Verdict::Unknown, "{judgement:?}");
}
