//! Imports Jepsen's bank workload: transfers, and reads of all accounts.
//!
//! ```text
//! {:process 0, :type :ok, :f :transfer, :value {:from 1, :to 0, :amount 5}}
//! {:process 1, :type :ok, :f :read,     :value {0 97, 1 3}}
//! ```
//!
//! These files don't record the opening balances. We take the total from `--initial`, or else from
//! the majority of reads, so that one wrong read doesn't make all the others look wrong. Transfers
//! don't report the resulting balances, so we can only detect a lost transfer if the file has both
//! a read before the first transfer and a final read.

use std::cmp::Reverse;

use rustc_hash::FxHashMap;
use splitbrain_history::operation::{
    Condition, Key, Op, Outcome, Reply, Step, StepReply, Transaction, Value,
};
use splitbrain_history::{History, HistoryError, Kind, Operation, Operations, Origin, SEQ_MAX};

use super::{Keys, initial, no_answer, outcome};
use crate::Remark;
use crate::edn::Edn;
use crate::events::{Completion, RawOperation};

const ONLY_TOTALS: &str = "lost transfers: only the totals were checked. Finding a lost transfer needs a read \
                           before the first transfer, and a read with :final? true";

/// Converts a transfer or a read.
pub(super) fn operation(
    raw: &RawOperation<'_>,
    keys: &mut Keys,
) -> Result<(Op, Outcome), HistoryError> {
    super::objects::expect_no_argument(raw)?;
    match raw.function {
        "read" => read_accounts(raw, keys),
        "transfer" => transfer(raw, keys),
        _ => Err(raw.malformed("a bank function: transfer or read", &raw.argument)),
    }
}

/// Converts a read. It covers the accounts that it lists; the checker detects missing ones.
fn read_accounts(raw: &RawOperation<'_>, keys: &mut Keys) -> Result<(Op, Outcome), HistoryError> {
    let balances = match raw.end {
        Completion::Ok(Edn::Map(balances)) => balances,
        Completion::Ok(Edn::Nil) => &[],
        Completion::Ok(other) => {
            return Err(raw.malformed("balances such as {0 97, 1 3} as the read result", &other));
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

    let steps = balances.iter().map(|(account, _)| Step::Read(key(account, keys))).collect();
    Ok((Op::transaction(steps), Outcome::Ok(Reply::Transacted { succeeded: true, results })))
}

/// Converts a transfer to a transaction of two increments.
fn transfer(raw: &RawOperation<'_>, keys: &mut Keys) -> Result<(Op, Outcome), HistoryError> {
    let field = |name: &str| raw.argument.get(name);
    let (Some(from), Some(to), Some(Edn::Int(amount)), Edn::Map([_, _, _])) =
        (field("from"), field("to"), field("amount"), raw.argument)
    else {
        let what = "a transfer such as {:from 1, :to 0, :amount 5}";
        return Err(raw.malformed(what, &raw.argument));
    };

    let steps = vec![
        Step::Increment(key(from, keys), amount.wrapping_neg()),
        Step::Increment(key(to, keys), *amount),
    ];
    let reply =
        Reply::Transacted { succeeded: true, results: vec![StepReply::Done, StepReply::Done] };
    Ok((Op::transaction(steps), outcome(raw, reply)))
}

/// Returns an account's key. In JSON, reads name accounts by strings and transfers by numbers.
fn key(account: &Edn<'_>, keys: &mut Keys) -> Key {
    match account {
        Edn::Text(name) => keys.intern(&name.parse().map_or(*account, Edn::Int)),
        _ => keys.intern(account),
    }
}

/// Prepends a transaction that opens the accounts, so that the checker knows how much money there
/// is. The amount is `total` (from `--initial`), or else the total that most reads found. The
/// accounts come from the first read with that most common total. Does nothing if there are no
/// reads.
pub(super) fn with_opening(
    mut history: History,
    total: Option<&str>,
    remarks: &mut Vec<Remark>,
) -> Result<History, HistoryError> {
    let total = total.map(parse_total).transpose()?;
    let Some(majority) = most_common_total(&history.operations) else { return Ok(history) };
    if total.is_none() {
        match remark_on_total(&majority, &history.header.kind) {
            Ok(remark) => remarks.push(remark),
            Err(why) => {
                history.header.no_pass_reason = Some(format!("{why}; give it with --initial TOTAL"))
            }
        }
    }

    let Op::Transaction(read) = &majority.first.op else { return Ok(history) };
    let then = opening_writes(&read.then, majority.first, total);

    let mut transfers = history.operations.iter().filter(|transfer| !transfer.op.is_read());
    let knows_opening =
        transfers.all(|transfer| majority.first.ended() < Some(transfer.invoked.seq));
    if !knows_opening || !history.has_final_reads() {
        remarks.push(Remark::Unchecked(ONLY_TOTALS.to_string()));
        // Without the opening balances, a final read tells us no more than any other read.
        let mut operations = history.operations.into_vec();
        operations.iter_mut().for_each(|read| read.origin = Origin::LOAD);
        history.operations = Operations::in_order(operations);
    }

    // The opening transaction requires all accounts to be absent.
    let conditions = then.iter().map(|step| Condition(step.key().clone(), None)).collect();
    let reply = Reply::Transacted { succeeded: true, results: vec![StepReply::Done; then.len()] };
    let transaction = Transaction { conditions, then, ..Transaction::default() };
    Ok(initial::prepend([(Op::Transaction(Box::new(transaction)), reply)], history))
}

/// Returns the writes that open the accounts in `steps`, with the balances that `read` found. If
/// `total` is given and those balances don't add up to it, we can't trust them, and put all the
/// money in the first account.
fn opening_writes(steps: &[Step], read: &Operation, total: Option<i64>) -> Vec<Step> {
    let differing_total = total.filter(|total| sum(read) != i128::from(*total));
    let mut writes = Vec::new();
    for (index, (step, seen)) in steps.iter().zip(balances(read)).enumerate() {
        let balance = match (differing_total, seen) {
            (Some(total), _) if index == 0 => Value(total),
            (None, StepReply::Read(Some(seen))) => *seen,
            _ => Value(0),
        };
        writes.push(Step::Write(step.key().clone(), balance));
    }
    writes
}

/// Parses the `--initial` argument.
fn parse_total(text: &str) -> Result<i64, HistoryError> {
    text.parse().map_err(|_| {
        initial::invalid_value("a whole number, the total of all accounts of a bank", text)
    })
}

/// The reads that have the same total.
struct ReadsOfTotal<'h> {
    count: usize,
    /// The read that ended first.
    first: &'h Operation,
}

/// Returns the reads with the most common total. A tie goes to the total whose first read has more
/// accounts, and then to the one that was read first.
fn most_common_total(operations: &[Operation]) -> Option<ReadsOfTotal<'_>> {
    let mut reads: Vec<&Operation> =
        operations.iter().filter(|read| read.op.is_read() && !balances(read).is_empty()).collect();
    // Ignore reads without any balance, unless there are no others.
    if reads.iter().any(|read| has_balance(read)) {
        reads.retain(|read| has_balance(read));
    }

    let ended = |read: &Operation| read.ended().unwrap_or(SEQ_MAX);
    let mut totals: FxHashMap<i128, ReadsOfTotal<'_>> = FxHashMap::default();
    for read in reads {
        let group = totals.entry(sum(read)).or_insert(ReadsOfTotal { count: 0, first: read });
        group.count += 1;
        if ended(read) < ended(group.first) {
            group.first = read;
        }
    }

    totals
        .into_values()
        .max_by_key(|group| (group.count, balances(group.first).len(), Reverse(ended(group.first))))
}

/// Returns a remark on which total we assumed, or an explanation if the reads don't establish one.
fn remark_on_total(majority: &ReadsOfTotal<'_>, kind: &Kind) -> Result<Remark, UnknownTotal> {
    let sum = sum(majority.first);
    if majority.count == 1 {
        Err(UnknownTotal::OneRead)
    } else if sum == 0 && *kind == Kind::SolventBank {
        Err(UnknownTotal::NoMoney)
    } else {
        Ok(Remark::Initial(format!("a total of {sum}, according to most reads")))
    }
}

/// Why the reads don't establish the bank's total.
#[derive(Debug, thiserror::Error)]
enum UnknownTotal {
    #[error("only one read shows the bank's total, so there is nothing to compare it with")]
    OneRead,
    #[error("the reads find no money, and the bank's initial total is unknown")]
    NoMoney,
}

fn has_balance(read: &Operation) -> bool {
    balances(read).iter().any(|balance| *balance != StepReply::Read(None))
}

/// Returns the balances that a read returned.
fn balances(read: &Operation) -> &[StepReply] {
    match read.reply() {
        Some(Reply::Transacted { results, .. }) => results,
        _ => &[],
    }
}

/// Sums the balances that a read returned.
fn sum(read: &Operation) -> i128 {
    let held = balances(read).iter().map(|seen| match seen {
        StepReply::Read(Some(value)) => i128::from(value.0),
        _ => 0,
    });
    held.sum()
}
