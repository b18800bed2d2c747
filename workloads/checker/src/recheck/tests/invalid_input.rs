//! Checks that no checker's public entry point passes invalid or unsupported input.

use splitbrain_history::level::Level;
use splitbrain_history::operation::{ClientId, Key, Outcome, Reply, Value};
use splitbrain_history::verdict::{Judgement, Verdict};
use splitbrain_history::{History, Timestamp};

use crate::check::level as consistency;
use crate::check::table::Role;
use crate::final_state::{agreement, lost_write};
use crate::linearizable::testing::witness_registers;
use crate::linearizable::{self, FastPath, list, witness_set};
use crate::recheck::testing::history;
use crate::search::model::register::{Action, Input, Output, Register};
use crate::search::model::{Call, CallOf};
use crate::search::{self, Budget, Decision};
use crate::transactions::{self, sessions};
use crate::types::{bank, counter, lock, queue, unique_ids};

#[test]
fn no_checker_passes_a_truncated_history() {
    type Check = fn(&History, Budget<'_>) -> Judgement;
    let register = "c1 n1 10-20 write r=1\nc1 n1 30-40 final read r=1\nc1 n1 50-60 final local read r=1\nc1 n2 70-80 final local read r=1\nc1 n3 90-99 final local read r=1";
    let set = "c1 n1 10-20 write s/1=1\nc1 n1 30-40 final list s/ 1";
    let lists = "c1 n1 10-20 append x=1\nc1 n1 30-40 final elements x 1";
    let lock = "c1 n1 10-20 acquire l0 100 under 1\nc1 n1 30-40 guarded g0=1 under 1\nc1 n1 50-60 final protected g0=1";
    let cases: [(Check, &str, &str); 15] = [
        (linearizable::check_registers, "register", register),
        (|history, _| linearizable::check_set(history), "set", set),
        (|history, _| lost_write::check_registers(history), "register", register),
        (|history, _| lost_write::check_set(history), "set", set),
        (|history, _| lost_write::check_lists(history), "append", lists),
        (|history, _| agreement::check(history), "register", register),
        (|history, _| list::check(history), "append", lists),
        (transactions::check, "append", lists),
        (|history, _| counter::check(history), "counter", "c1 n1 10-20 add n=1"),
        (|history, _| unique_ids::check(history), "unique-ids", "c1 n1 10-20 add n=1"),
        (sessions::check, "sessions", register),
        (lock::check, "lock", lock),
        (lock::check_values, "lock", lock),
        (|history, _| lock::check_lost(history), "lock", lock),
        (queue::check, "queue", "c1 n1 10-20 enqueue q=1\nc1 n1 30-40 final queue q 1"),
    ];
    let bank = "c1 n1 10-20 txn if:a if:b w:a=5 w:b=5\nc1 n1 30-40 txn r:a=5 r:b=5";
    let cases =
        cases.into_iter().chain([((|history, _| bank::check(history)) as Check, "bank", bank)]);
    for (check, workload, lines) in cases {
        let check = |history: &History| check(history, Budget::default());
        let mut whole = history(workload, lines);
        assert_eq!(check(&whole).verdict, Verdict::Pass, "{workload}: {:?}", check(&whole));
        whole.complete = false;
        let cut = check(&whole);
        assert_eq!(cut.verdict, Verdict::Unknown, "{workload}: {cut:?}");
        assert!(cut.summary.contains("truncated"), "{}", cut.summary);
    }
}

#[test]
fn registers_with_other_operations_are_undecided() {
    let mut cut = history("register", "c1 n1 10-20 write r=1");
    cut.complete = false;
    let listed = history("register", "c1 n1 10-20 write r=1\nc1 n1 30-40 list r 1");
    let appended = history("register", "c1 n1 10-20 write r=1\nc1 n1 30-40 append r=1");
    assert_eq!(
        linearizable::check_registers(&appended, Budget::default()).verdict,
        Verdict::Unknown
    );
    for history in [&cut, &listed, &appended] {
        witness_registers(history, Budget::default()).unwrap_err();
    }
    let mut cut = history("set", "c1 n1 10-20 write s/1=1\nc1 n1 30-40 list s/ 1");
    cut.complete = false;
    assert!(witness_set(&cut).unwrap_err().to_string().contains("truncated"));
}

#[test]
fn the_fast_path_does_not_pass_malformed_operations() {
    let whole = history("register", "c1 n1 10-20 write r=1\nc1 n1 30-40 read r=1");
    let is_proven = |edit: &dyn Fn(&mut splitbrain_history::Operation)| {
        let mut operations = whole.operations.clone().into_vec();
        operations.iter_mut().for_each(edit);
        let mut fast_path = FastPath::default();
        operations.iter().for_each(|operation| fast_path.record(operation));
        fast_path.finish().all(|(_, is_right)| is_right)
    };
    assert!(is_proven(&|_| {}));
    // First try a completion before its invocation, then replies that do not match the request.
    let at = whole.operations[0].invoked.at;
    assert!(!is_proven(
        &|operation| operation.invoked = Timestamp { seq: 100 + operation.invoked.seq, at }
    ));
    for reply in [Reply::Written, Reply::Read(Some(Value(1))), Reply::Deleted] {
        assert!(
            !is_proven(&|operation| operation.outcome = Outcome::Ok(reply.clone())),
            "{reply:?}"
        );
    }
}

#[test]
fn a_call_that_ends_before_it_begins_is_undecided() {
    let call = |began, ended| -> CallOf<Register> {
        let input = Input { key: Key::new("r"), action: Action::Read };
        let output = Some(Output::Held(None));
        Call { client: ClientId(1), input, output, began, ended: Some(ended) }
    };
    let calls = [call(0, 1), call(9, 4)];
    let Decision::Undecided(overrun) = search::decide(&Register, &calls, Budget::default()) else {
        panic!("undecided")
    };
    assert_eq!(overrun.why, "call 1, which ended at 4, before it began at 9");
    search::witness(&Register, &calls, Budget::default()).unwrap_err();
    let together = [call(0, 1), call(4, 4)];
    let decision = search::decide(&Register, &together, Budget::default());
    assert_eq!(decision, Decision::Possible, "an instant is an interval");
}

#[test]
fn a_session_with_concurrent_operations_is_undecided() {
    let lines = "
        c1 n1 10-50 write a=1
        c1 n1 20-30 read a=absent
        ";
    let judgement = sessions::check(&history("sessions", lines), Budget::default());
    assert_eq!(judgement.verdict, Verdict::Unknown);
    insta::assert_snapshot!(judgement.summary, @"c1 has two operations open at the same time, so their order is unknown");
}

#[test]
fn deleting_a_list_is_undecided_but_deleting_another_key_is_not() {
    let lines = |delete: &str| {
        let lines =
            format!("c1 n1 10-20 append x=1\nc1 n1 30-40 {delete}\nc1 n1 50-60 elements x 1");
        let history = history("append", &lines);
        [list::check(&history), transactions::check(&history, Budget::default())]
    };
    for delete in ["delete x", "txn d:x", "once q1 delete x", "txn if:y=1 r:y=1 else d:x"] {
        for judgement in lines(delete) {
            assert_eq!(judgement.verdict, Verdict::Unknown, "{delete}: {judgement:?}");
            assert_eq!(judgement.summary, "x is a list that was deleted: undecided");
        }
    }
    for judgement in lines("delete y") {
        assert_eq!(judgement.verdict, Verdict::Pass, "{judgement:?}");
    }
}

#[test]
fn a_checker_that_panics_is_unknown() {
    fn panics(_: &History, _: Budget<'_>) -> Judgement {
        panic!("out of range")
    }
    let history = history("register", "c1 n1 10-20 write r1=1");
    let judgement = crate::check::run(
        &crate::check::table::Checker {
            name: "panics",
            role: Role::Order,
            check: panics,
            finds: &[],
        },
        &history,
        Budget::default(),
    );
    assert_eq!(judgement.verdict, Verdict::Unknown);
    assert_eq!(judgement.summary, "the checker crashed: out of range");
}

#[test]
fn an_empty_history_keeps_no_level() {
    for (level, _) in Level::all() {
        let level = level.replace("TIME", "1s").replace('K', "2");
        let judgement =
            consistency::judge(&history("register", ""), level.parse().unwrap(), Budget::default());
        assert_eq!(judgement.verdict, Verdict::Unknown, "{level}");
    }
}
