//! Imports Jepsen's bank workload: transfers, and reads of all accounts.
//!
//! ```text
//! {:process 0, :type :ok, :f :transfer, :value {:from 1, :to 0, :amount 5}}
//! {:process 1, :type :ok, :f :read,     :value {0 97, 1 3}}
//! ```
//!
//! These files do not open the accounts. The total comes from `--initial`, or else from the
//! majority of reads, so that one wrong read does not make all others look wrong. A transfer does
//! not report the resulting balances, so only reads are checked.

use std::cmp::Reverse;

use rustc_hash::FxHashMap;

use super::{Keys, initial, no_answer};
use crate::history::{History, HistoryError, Kind, Operation, SEQ_MAX};
use crate::import::Remark;
use crate::import::edn::Edn;
use crate::import::events::{Completion, RawOperation};
use crate::operation::{Condition, Key, Op, Outcome, Reply, Step, StepReply, Transaction, Value};

/// Converts a transfer or a read.
pub(super) fn operation(
    raw: &RawOperation<'_>,
    keys: &mut Keys,
) -> Result<(Op, Outcome), HistoryError> {
    match raw.function {
        // A read covers the accounts that it lists; the checker detects missing ones.
        "read" => {
            let balances = match raw.end {
                Completion::Ok(Edn::Map(balances)) => balances,
                Completion::Ok(Edn::Nil) => &[],
                Completion::Ok(other) => {
                    return Err(
                        raw.malformed("balances such as {0 97, 1 3} as what was read", &other)
                    );
                }
                _ => return Ok((Op::transaction(Vec::new()), no_answer(raw))),
            };
            let mut results = Vec::with_capacity(balances.len());
            for (_, balance) in balances {
                results.push(StepReply::Read(match balance {
                    Edn::Int(amount) => Some(Value(*amount)),
                    Edn::Nil => None,
                    other => return Err(raw.malformed("whole numbers as balances", other)),
                }));
            }
            let steps =
                balances.iter().map(|(account, _)| Step::Read(key(account, keys))).collect();
            Ok((
                Op::transaction(steps),
                Outcome::Ok(Reply::Transacted { succeeded: true, results }),
            ))
        }
        "transfer" => {
            let part = |name: &str| raw.argument.get(name);
            let (Some(from), Some(to), Some(Edn::Int(amount))) =
                (part("from"), part("to"), part("amount"))
            else {
                let what = "a transfer such as {:from 1, :to 0, :amount 5}";
                return Err(raw.malformed(what, &raw.argument));
            };
            let steps = vec![
                Step::Increment(key(from, keys), amount.wrapping_neg()),
                Step::Increment(key(to, keys), *amount),
            ];
            let outcome = match &raw.end {
                Completion::Ok(_) => {
                    let results = vec![StepReply::Done, StepReply::Done];
                    Outcome::Ok(Reply::Transacted { succeeded: true, results })
                }
                _ => no_answer(raw),
            };
            Ok((Op::transaction(steps), outcome))
        }
        _ => Err(raw.malformed("a function of a bank: transfer or read", &raw.argument)),
    }
}

/// Returns an account's key. In JSON, reads name accounts by strings and transfers by numbers.
fn key(account: &Edn<'_>, keys: &mut Keys) -> Key {
    match account {
        Edn::Text(name) => keys.of(&name.parse().map_or(*account, Edn::Int)),
        _ => keys.of(account),
    }
}

/// Prepends a transaction that opens the accounts: with `total`, or else with the balances of the
/// first read that has the most common total.
pub(super) fn with_opening(
    history: History,
    total: Option<&str>,
    remarks: &mut Vec<Remark>,
) -> Result<History, HistoryError> {
    let total = total.map(|text| {
        text.parse::<i64>().map_err(|_| {
            initial::invalid_value("a whole number, the total of all accounts of a bank", text)
        })
    });
    let total = total.transpose()?;
    let reads =
        history.operations.iter().filter(|read| read.op.is_read() && !seen(read).is_empty());
    // Ignore reads without any balance, unless there are no others.
    let has_balance =
        |read: &&Operation| seen(read).iter().any(|seen| *seen != StepReply::Read(None));
    let any_has_balance = reads.clone().any(|read| has_balance(&read));
    let reads = reads.filter(|read| !any_has_balance || has_balance(read));
    // For each total, the number of reads that have it, and the first of them.
    let mut totals: FxHashMap<i128, (usize, Reverse<u64>, &Operation)> = FxHashMap::default();
    for read in reads {
        let ended = Reverse(read.ended().unwrap_or(SEQ_MAX));
        let (count, first, by) = totals.entry(sum(read)).or_insert((0, ended, read));
        *count += 1;
        if ended > *first {
            (*first, *by) = (ended, read);
        }
    }
    let most =
        totals.into_values().max_by_key(|(count, first, read)| (*count, seen(read).len(), *first));
    if let (None, Some((count, _, read))) = (total, most) {
        let help = "give it with --initial TOTAL";
        remarks.push(match sum(read) {
            _ if count == 1 => Remark::NoPass(format!(
                "only one read shows the total of the bank, so there is nothing to compare it with; {help}"
            )),
            0 if history.header.kind == Kind::SolventBank => Remark::NoPass(format!(
                "the reads find no money, and the total with which the bank began is not known; {help}"
            )),
            sum => Remark::Initial(format!("a total of {sum}, as most reads have it")),
        });
    }
    let first = most.map(|(.., read)| read);
    let Some((Op::Transaction(read), Some(Reply::Transacted { results, .. }))) =
        first.map(|read| (&read.op, read.reply()))
    else {
        return Ok(history);
    };
    // If the read's total is not the given one, its balances cannot be trusted.
    let total = total.filter(|total| first.map(sum) != Some(i128::from(*total)));
    let balance = |(index, (step, seen)): (usize, (&Step, &StepReply))| {
        let value = match (total, seen) {
            (Some(total), _) => Value(if index == 0 { total } else { 0 }),
            (None, StepReply::Read(Some(seen))) => *seen,
            _ => Value(0),
        };
        Step::Write(step.key().clone(), value)
    };
    let then: Vec<Step> = read.then.iter().zip(results).enumerate().map(balance).collect();
    let conditions = then.iter().map(|step| Condition(step.key().clone(), None)).collect();
    let results = then.iter().map(|_| StepReply::Done).collect();
    let transaction = Transaction { conditions, then, ..Transaction::default() };
    let reply = Reply::Transacted { succeeded: true, results };
    Ok(super::initial::prepend(
        [(Op::Transaction(Box::new(transaction)), reply)].into_iter(),
        history,
    ))
}

/// Returns the balances that a read returned.
fn seen(read: &Operation) -> &[StepReply] {
    match read.reply() {
        Some(Reply::Transacted { results, .. }) => results,
        _ => &[],
    }
}

/// Returns the total of a read.
fn sum(read: &Operation) -> i128 {
    let held = seen(read).iter().map(|seen| match seen {
        StepReply::Read(Some(value)) => i128::from(value.0),
        _ => 0,
    });
    held.sum()
}
