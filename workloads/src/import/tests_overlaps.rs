//! Histories that other tools would not have written: of clients that share a process, that begin with zeros,
//! or that end too early.

use super::tests_foreign::{all, one_by_one, told};
use crate::checker::consistency;
use crate::history::level::Level;
use crate::import::{ParsedHistory, ReadOptions, Remark, open, read};
use crate::verdict::Verdict;

fn event(process: &str, kind: &str, function: &str, value: &str) -> String {
    format!("{{{process}:type :{kind}, :f :{function}, :value {value}}}\n")
}

/// Several invocations, each with its answer, whose events all overlap.
fn at_once(process: &str, function: &str, operations: &[(&str, &str)]) -> String {
    let asked = operations.iter().map(|(asked, _)| event(process, "invoke", function, asked));
    let answered = operations.iter().map(|(_, answer)| event(process, "ok", function, answer));
    asked.chain(answered).collect()
}

#[test]
fn an_answer_ends_the_one_open_operation_of_its_process_that_it_fits() {
    let skewed = [
        ("[[:append :x 1] [:append :y 1]]", "[[:append :x 1] [:append :y 1]]"),
        ("[[:append :x 2] [:append :y 2]]", "[[:append :x 2] [:append :y 2]]"),
        ("[[:r :x nil]]", "[[:r :x [1 2]]]"),
        ("[[:r :y nil]]", "[[:r :y [2 1]]]"),
    ];
    let writes = [("1", "1"), ("2", "2")];
    let reads = [("nil", "1"), ("nil", "2")];
    let texts = [
        at_once("", "txn", &skewed),
        at_once(":process 3, ", "txn", &skewed),
        at_once("", "write", &writes) + &one_by_one(&[(0, "read", "nil", "1")]),
        at_once("", "read", &reads),
        at_once("", "read", &[("nil", "1"), ("nil", "1")]) + &one_by_one(&[(0, "write", "1", "1")]),
        // The answer to the first is missing.
        event(":process 4, ", "invoke", "write", "1")
            + &at_once(":process 4, ", "read", &reads[..1]),
        event("", "invoke", "write", "1") + &at_once("", "read", &reads[..1]),
    ];
    insta::assert_snapshot!(all(&texts.iter().map(String::as_str).collect::<Vec<_>>()), @"
    jepsen-edn of a list-append, 4 operations: impossible
      g0: T1: c0 appended 1 to x, appended 1 to y, acknowledged at 0.005 s.
        T2: c1 appended 2 to x, appended 2 to y, acknowledged at 0.006 s.
        T1 must come before T2, because c2 read x with 1 of T1 directly before 2 of T2.
        T2 must come before T1, because c3 read y with 2 of T2 directly before 1 of T1: a contradiction.
    jepsen-edn of a list-append, 4 operations: impossible
      g0: T1: c3 appended 1 to x, appended 1 to y, acknowledged at 0.005 s.
        T2: c4 appended 2 to x, appended 2 to y, acknowledged at 0.006 s.
        T1 must come before T2, because c5 read x with 1 of T1 directly before 2 of T2.
        T2 must come before T1, because c6 read y with 2 of T2 directly before 1 of T1: a contradiction.
    jepsen-edn of a register, 3 operations: possible
    line 4, column 1: :read 2 may be the answer to line 2 or to another operation that was open at the same time
      = help: give each client a :process of its own
    jepsen-edn of a register, 3 operations: impossible
      future-read: c0 read register=1 from 0.001 s to 0.003 s, although 1 was only sent at 0.005 s: c2 wrote register=1, acknowledged at 0.006 s.
    line 2, column 1: process 4 still has an open operation from line 1
    jepsen-edn of a register, 2 operations: possible
    ");
    let text = texts[1].as_bytes();
    let remarks = read(&mut &*text, &ReadOptions::default()).unwrap().remarks;
    assert!(matches!(&remarks[0], Remark::Clients(why) if why.starts_with("process 3 had")));
    // Which of two equal writes failed decides how early the other one can have been.
    let write = |kind: &str| event("", kind, "write", "1");
    let mixed = write("invoke").repeat(2) + &write("fail") + &write("ok");
    insta::assert_snapshot!(told(&mixed), @"
    line 4, column 1: :write 1 may be the answer to line 2 or to another operation that was open at the same time
      = help: give each client a :process of its own
    ");
    let many = event("", "invoke", "write", "1").repeat(2000);
    insta::assert_snapshot!(told(&many), @"
    line 1002, column 1: more than 1000 operations of one process are open, the first since line 1
      = help: give each client a :process of its own
    ");
}

#[test]
fn a_file_that_ends_too_early_is_wrong_if_its_beginning_is_and_never_right() {
    let stale = [(0, "write", "1", "1"), (0, "write", "2", "2"), (1, "read", "nil", "1")];
    let strings = "{:process 0, :type :invoke, :f :put, :key 1, :value \"a\"}
        {:process 0, :type :ok, :f :put, :key 1, :value \"a\"}\n{:process 0, :type";
    let sent = one_by_one(&[(0, "send", "[[:send 1 2]]", "[[:send 1 [0 2]]]")]);
    let texts = [
        one_by_one(&stale) + "{:process 0, :type",
        one_by_one(&stale[..2]) + "{:process 0, :type",
        format!("[{}", one_by_one(&stale)),
        strings.to_string(),
        sent + "{:process 0",
        "{:process 0, :type".to_string(),
    ];
    insta::assert_snapshot!(all(&texts.iter().map(String::as_str).collect::<Vec<_>>()), @"
    jepsen-edn of a register, 3 operations: impossible
      stale-read: c0 wrote register=2, acknowledged at 0.004 s; c1 read register=1 from 0.005 s to 0.006 s, although 1 was there before 2 was sent, so 2 overwrote it.
    jepsen-edn of a register, 2 operations: undecided, with the history is cut off; no violation was found in the part that is there
    knossos of a register, 3 operations: impossible
      stale-read: c0 wrote register=2, acknowledged at 0.004 s; c1 read register=1 from 0.005 s to 0.006 s, although 1 was there before 2 was sent, so 2 overwrote it.
    porcupine-kv of a key-value, 1 operations: undecided, with no violation was found before the file ends too early
    line 3, column 1: this bracket is not closed: the file ends before its '}'
    line 1, column 1: this bracket is not closed: the file ends before its '}'
    ");
}

#[test]
fn a_condition_shows_which_value_every_row_had() {
    let txn = |steps: &str| one_by_one(&[(0, "txn", steps, steps)]);
    let init = one_by_one(&[(0, "init", "{:x 0 :y 0}", "{:x 0 :y 0}")]);
    let skew =
        init.clone() + &txn("[[:rp [:= 1] {}] [:w :x 1]]") + &txn("[[:rp [:= 1] {}] [:w :y 1]]");
    let right = init.clone()
        + &txn("[[:rp [:= 0] {:x 0 :y 0}] [:delete :x] [:insert :z 3]]")
        + &txn("[[:rp :true {:y 0 :z 3}] [:r :x nil]]");
    let missed = init.clone() + &txn("[[:rp [:mod 2 0] {:x 0}]]");
    let open =
        init.clone() + &txn("[[:w :x 1]]") + &txn("[[:w :x 3]]") + &txn("[[:rp [:= 0] {:y 0}]]");
    let absent = txn("[[:rp :true {}] [:w :x 1]]") + &txn("[[:delete :x]]") + &txn("[[:r :x nil]]");
    let own = init.clone() + &txn("[[:w :x 5] [:rp :true {:y 0}]]");
    let other = init.clone() + &txn("[[:rp [:= 3] {:y 0}]]");
    let twice = txn("[[:rp :true {}]]") + &txn("[[:insert :z 1]]") + &txn("[[:insert :z 2]]");
    let unknown = init + &txn("[[:rp [:like 1] {}]]");
    let texts = [skew, right, missed, open, absent, own, other, twice, unknown];
    insta::assert_snapshot!(all(&texts.iter().map(String::as_str).collect::<Vec<_>>()), @"
    jepsen-edn of a multi-register, 2 operations: impossible
      g2: T1: c0 read x=0, read y=0, wrote x=1, acknowledged at 0.004 s.
        T2: c0 read x=0, read y=0, wrote y=1, acknowledged at 0.006 s.
        T1 must come before T2, because T1 read y=0, which is older than 1 of T2.
        T2 must come before T1, because T2 read x=0, which is older than 1 of T1: a contradiction.
    jepsen-edn of a multi-register, 2 operations: undecided, with an answer does not show which value z had
    jepsen-edn of a multi-register, 1 operations: impossible
      phantom: c0 read x=0, read y=absent from 0.003 s to 0.004 s, but nobody ever wrote absent to y.
    jepsen-edn of a multi-register, 3 operations: undecided, with an answer does not show which value x had
    jepsen-edn of a multi-register, 3 operations: undecided, with nothing was read, so nothing can be checked
    jepsen-edn of a multi-register, 1 operations: impossible
      phantom: c0 wrote x=5, read x=absent, read y=0, acknowledged at 0.004 s, but nobody ever wrote absent to x.
      internal: c0 wrote x=5, read x=absent, read y=0, acknowledged at 0.004 s: what it read of x contradicts its own earlier steps.
    jepsen-edn of a multi-register, 1 operations: impossible
      phantom: c0 read x=0, read y=0 for [:= 3] from 0.003 s to 0.004 s, but nobody ever wrote 0 for [:= 3] to y.
    jepsen-edn of a multi-register, 3 operations: impossible
      lost-update: T1: c0 read z=absent, wrote z=1, acknowledged at 0.004 s.
        T2: c0 read z=absent, wrote z=2, acknowledged at 0.006 s.
        Both read z=absent and then wrote z, so one of the two updates is lost.
    line 3, column 1: expected a condition, :true, [:= 3] or [:mod 2 1], got :txn [:like 1]
    ");
}

#[test]
fn who_is_answered_with_false_did_not_do_what_it_asked() {
    let cas = [(0, "write", "1", "1"), (0, "cas", "[1 2]", "false"), (1, "read", "nil", "1")];
    let write = [(0, "write", "1", "false"), (0, "read", "nil", "1")];
    let keyed = [(0, "cas", "[7 [0 1]]", "[7 false]"), (0, "write", "[7 2]", "[7 true]")];
    let flag = [(0, "write", "false", "false"), (0, "read", "nil", "false")];
    insta::assert_snapshot!(all(&[&one_by_one(&cas), &one_by_one(&write), &one_by_one(&keyed), &one_by_one(&flag)]), @"
    jepsen-edn of a register, 3 operations: impossible
      spurious-mismatch: No order explains these operations: c0 sent a compare-and-set of register from 1 to 2 at 0.003 s and was told that it failed (mismatch), but before that register can only have been 1.
    jepsen-edn of a register, 2 operations: possible
    jepsen-edn of a register, 2 operations: possible
    jepsen-edn of a register, 2 operations: possible
    ");
}

#[test]
fn keyed_sets_are_held_against_every_level() {
    let judged = |seen: &str, level: &str| {
        let text = one_by_one(&[
            (0, "add", "[5 0]", "[5 0]"),
            (0, "add", "[5 1]", "[5 1]"),
            (0, "add", "[6 0]", "[6 0]"),
            (1, "read", "[5 nil]", seen),
            (1, "read", "[6 nil]", "[6 #{0}]"),
        ]);
        let (recording, _) = open(&mut text.as_bytes(), &ReadOptions::default()).unwrap();
        let ParsedHistory::Operations(history) = recording else { panic!("{recording:?}") };
        consistency::judge(&history, Level::named(level)).verdict
    };
    let prefix = "consistent-prefix";
    assert_eq!(judged("[5 #{0 1}]", "linearizable"), Verdict::Pass);
    assert_eq!(
        [prefix, "linearizable"].map(|it| judged("[5 #{0}]", it)),
        [Verdict::Pass, Verdict::Fail]
    );
    assert_eq!([prefix, "sequential"].map(|it| judged("[5 #{1}]", it)), [Verdict::Fail; 2]);
    let alone = [
        (0, "add", "[5 0]", "[5 0]"),
        (0, "add", "[6 1]", "[6 1]"),
        (1, "read", "[6 nil]", "[6 #{1}]"),
    ];
    assert!(told(&one_by_one(&alone)).ends_with(": possible"));
    // The second set shows that its writer had filled the first one.
    assert_eq!(
        ["causal", "read-committed"].map(|it| judged("[5 #{0}]", it)),
        [Verdict::Pass, Verdict::Pass]
    );
}
