//! Banks as other tools write them.

use super::tests_foreign::{all, one_by_one, told, told_as};
use super::*;
use crate::checker::consistency;
use crate::import::{ModelName, ParsedHistory};
use crate::verdict::Verdict;

#[test]
fn banks_keep_the_total_of_most_reads_or_of_the_caller() {
    let transfer = "{:from 0, :to 1, :amount 3}";
    let right = one_by_one(&[
        (0, "read", "nil", "{0 10, 1 0}"),
        (0, "transfer", transfer, transfer),
        (1, "read", "nil", "{0 7, 1 3}"),
    ]);
    let wrong = right.replace("1 3}}\n", "1 4}}\n");
    let json = r#"[{"process":0,"type":"invoke","f":"transfer","value":{"from":0,"to":1,"amount":3}},
        {"process":1,"type":"invoke","f":"read"},
        {"process":1,"type":"ok","f":"read","value":{"0":10,"1":0}},
        {"process":0,"type":"fail","f":"transfer","value":{"from":0,"to":1,"amount":3}}]"#;
    insta::assert_snapshot!(all(&[&right, &wrong, json]), @"
    jepsen-edn of a bank, 3 operations: possible
    jepsen-edn of a bank, 3 operations: impossible
      wrong-total: c1 read 0=7, read 1=4 from 0.005 s to 0.006 s.
        The total is 11, but the accounts were opened with 10, and transfers cannot change the total.
    jepsen-json of a bank, 2 operations: possible
    ");
    let first_is_wrong = one_by_one(&[
        (0, "read", "nil", "{0 10, 1 9}"),
        (0, "transfer", transfer, transfer),
        (1, "read", "nil", "{0 7, 1 13}"),
        (1, "read", "nil", "{0 7, 1 13}"),
    ]);
    assert!(told(&first_is_wrong).contains("c0 read 0=10, read 1=9"), "{}", told(&first_is_wrong));
    let said = |total: &str| {
        told_as(&right, &ReadOptions { initial: Some(total.to_string()), ..ReadOptions::default() })
    };
    assert!(said("10").unwrap().contains("possible"));
    assert!(said("100").unwrap().contains("wrong-total"));
    assert!(said("x").unwrap_err().contains("the total of all accounts"));
    let other = one_by_one(&[
        (0, "transfer", transfer, transfer),
        (0, "read", "nil", "{0 10, 1 0}"),
        (0, "read", "nil", "{0 10, 2 0}"),
    ]);
    insta::assert_snapshot!(told(&other), @"
    jepsen-edn of a bank, 3 operations: impossible
      wrong-total: c0 read 0=10, read 2=0 from 0.005 s to 0.006 s.
        Accounts without a balance: 1. No account is ever closed, so the total cannot be compared.
    ");
}

#[test]
fn no_account_holds_what_no_transfers_left_there() {
    let transfer = "{:from 0, :to 1, :amount 5}";
    let text = |last: &str| {
        one_by_one(&[
            (0, "transfer", transfer, transfer),
            (0, "read", "nil", "{0 45, 1 55}"),
            (1, "transfer", transfer, transfer),
            (0, "read", "nil", last),
        ])
    };
    // An old read is no matter of money.
    let right = ["{0 40, 1 60}", "{0 45, 1 55}", "{0 50, 1 50}"].map(text);
    let wrong = ["{0 34, 1 66}", "{0 51, 1 49}"].map(text);
    let [one, two, three] = &right;
    let isolated = |text: &str| {
        let (recording, _) = open(&mut text.as_bytes(), &ReadOptions::default()).unwrap();
        let ParsedHistory::Operations(history) = recording else { panic!("expected operations") };
        consistency::judge(&history, "snapshot-isolation".parse().unwrap()).verdict
    };
    assert_eq!([isolated(one), isolated(&wrong[0])], [Verdict::Unknown, Verdict::Fail]);
    insta::assert_snapshot!(all(&[one, two, three, &wrong[0], &wrong[1]]), @"
    jepsen-edn of a bank, 4 operations: possible
    jepsen-edn of a bank, 4 operations: possible
    jepsen-edn of a bank, 4 operations: possible
    jepsen-edn of a bank, 4 operations: impossible
      phantom: c0 read 0=34, read 1=66 from 0.007 s to 0.008 s.
        Account 0 holds 34, but whichever transfers were done until then, it can only hold 35 to 50.
    jepsen-edn of a bank, 4 operations: impossible
      phantom: c0 read 0=51, read 1=49 from 0.007 s to 0.008 s.
        Account 0 holds 51, but whichever transfers were done until then, it can only hold 35 to 50.
    ");
}

#[test]
fn banks_let_nobody_overdraw_unless_they_are_told_to() {
    let transfer = "{:from 1, :to 0, :amount 5}";
    let overdrawn = one_by_one(&[
        (0, "read", "nil", "{0 10, 1 0}"),
        (0, "transfer", transfer, transfer),
        (1, "read", "nil", "{0 15, 1 -5}"),
    ]);
    let closed = one_by_one(&[
        (0, "read", "nil", "{0 6, 1 4}"),
        (0, "read", "nil", "{0 10, 1 nil}"),
        (0, "transfer", transfer, transfer),
    ]);
    insta::assert_snapshot!(all(&[&overdrawn, &closed]), @"
    jepsen-edn of a bank, 3 operations: impossible
      overdraft: c1 read 0=15, read 1=-5 from 0.005 s to 0.006 s.
        An account holds -5, but in this bank no account may fall below zero: a transfer took more than there was.
    jepsen-edn of a bank, 3 operations: impossible
      wrong-total: c0 read 0=10, read 1=absent from 0.003 s to 0.004 s.
        Accounts without a balance: 1. No account is ever closed, so the total cannot be compared.
    ");
    let reading = ReadOptions { model: Some(ModelName::BankWithDebts), ..ReadOptions::default() };
    let told = told_as(&overdrawn, &reading).unwrap();
    assert_eq!(told, "jepsen-edn of a bank-with-debts, 3 operations: possible");
}
