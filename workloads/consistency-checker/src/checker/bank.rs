//! Jepsen's bank test: every read of all accounts has the same total, and every balance is within
//! the range that the transfers so far allow.
//!
//! Reads may be stale and need not agree with each other. In the built-in workload a read may
//! therefore find no accounts, as before they were opened. Such a read proves nothing unless it is
//! a final read. The expected total is that of the transaction that opened the accounts, which can
//! succeed only once.

use std::collections::{BTreeMap, BTreeSet};

use super::support::explanation;
use super::support::findings::{Candidate, Findings};
use super::unjudged;
use crate::history::{History, Kind, Operation, OperationId, SEQ_MAX};
use crate::names::counted;
use crate::operation::{ClientId, Key, Op, Outcome, Reply, Step, StepReply};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

pub(super) const NAME: &str = "bank";

/// Judges a bank that allows negative balances. The verdict is `unknown` if no client tried to open
/// the accounts, or if no read found them.
pub fn check(history: &History) -> Judgement {
    judge(history, false)
}

/// Judges a bank in which no balance may be negative or `nil`. That is the default of
/// `jepsen.tests.bank`.
pub fn check_solvent(history: &History) -> Judgement {
    judge(history, true)
}

/// Judges a bank of either kind. Returns `None` if the history is not that of a bank.
pub(super) fn check_either(history: &History) -> Option<Judgement> {
    match history.header.kind {
        Kind::Bank => Some(check(history)),
        Kind::SolventBank => Some(check_solvent(history)),
        _ => None,
    }
}

fn judge(history: &History, is_solvent: bool) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let opening = history.operations.iter().find_map(as_opening);
    let Some((opening, total, accounts)) = opening else {
        return Judgement::unknown(
            NAME,
            "the accounts were never opened, so their total is not known",
        );
    };
    let mut findings = Findings::new();
    let mut reads = 0;
    let proof = BankViolation {
        opening,
        total,
        sum: total,
        lowest: 0,
        absent: 0,
        unknown: 0,
        balance: None,
    };
    let mut report = |kind, culprit: OperationId, proof| {
        findings.add(kind, culprit, (2, u64::from(culprit.0)), proof);
    };
    // The accounts of an imported history exist from the start.
    let is_imported = history.operation(opening).client == ClientId::INITIAL;
    // The first successful opening, and the first time at which the accounts were known to exist.
    let (mut opened_by, mut open_since) = (None, SEQ_MAX);
    for operation in &history.operations {
        let ended = operation.ended().unwrap_or(SEQ_MAX);
        if as_opening(operation).is_some()
            && matches!(operation.reply(), Some(Reply::Transacted { succeeded: true, .. }))
        {
            open_since = open_since.min(ended);
            let opening = *opened_by.get_or_insert(operation.id);
            if opening != operation.id {
                report(AnomalyKind::LostUpdate, operation.id, BankViolation { opening, ..proof });
            }
        }
        let Some(read) = totals(operation).filter(|read| is_imported || read.accounts == accounts)
        else {
            continue;
        };
        let unknown =
            if is_imported { unknown_accounts(operation, history.operation(opening)) } else { 0 };
        let is_empty = read.absent == read.accounts;
        if !is_empty {
            open_since = open_since.min(ended);
        } else if !(is_imported || operation.is_final && open_since < operation.invoked.seq) {
            continue;
        }
        reads += 1;
        let ReadTotals { sum, lowest, .. } = read;
        let absent = (read.absent + accounts + unknown).saturating_sub(read.accounts);
        let proof = BankViolation { sum, lowest, absent, unknown, ..proof };
        if sum != total || is_empty || is_solvent && absent + unknown > 0 {
            report(AnomalyKind::WrongTotal, operation.id, proof);
        } else if is_solvent && lowest < 0 {
            report(AnomalyKind::Overdraft, operation.id, proof);
        }
    }
    // A wrong total does not show which account is wrong.
    if findings.is_empty()
        && let Some((culprit, balance)) = find_impossible_balance(history, opening)
    {
        let proof = BankViolation { balance: Some(balance), ..proof };
        findings.add(AnomalyKind::Phantom, culprit, (2, 0), proof);
    }
    let (verdict, summary) = match reads {
        0 => {
            (Verdict::Unknown, "no read found the accounts, so nothing can be checked".to_string())
        }
        _ => {
            let reads = counted(reads, "read");
            (
                Verdict::Pass,
                format!("{reads} of all {accounts} accounts, each with the sum {total}"),
            )
        }
    };
    findings
        .judge(NAME, verdict, summary, |candidate| explain(history, candidate))
        .with_counts(&[("reads", reads)])
}

#[derive(Clone, Copy, Debug)]
struct BankViolation {
    opening: OperationId,
    total: i128,
    sum: i128,
    lowest: i64,
    /// The number of accounts without a balance, and of accounts that were never opened.
    absent: usize,
    unknown: usize,
    balance: Option<ImpossibleBalance>,
}

/// A balance outside the range that the transfers allow.
#[derive(Clone, Copy, Debug)]
struct ImpossibleBalance {
    /// The index of the account among the steps of the read.
    account: usize,
    held: i128,
    min: i128,
    max: i128,
}

/// An account's initial balance, and the sums of all possible withdrawals (negative) and deposits.
#[derive(Clone, Copy, Default)]
struct BalanceRange {
    first: i128,
    withdrawn: i128,
    deposited: i128,
}

/// Returns the first read of a balance that no subset of the earlier transfers explains.
fn find_impossible_balance(
    history: &History,
    opening: OperationId,
) -> Option<(OperationId, ImpossibleBalance)> {
    let opened = history.operation(opening);
    let Op::Transaction(opened_by) = &opened.op else { return None };
    let mut bounds: BTreeMap<&Key, BalanceRange> = BTreeMap::new();
    for step in &opened_by.then {
        let Step::Write(key, value) = step else { continue };
        bounds.insert(key, BalanceRange { first: i128::from(value.0), ..BalanceRange::default() });
    }
    let mut transfers = history.operations.iter().filter(|other| other.id != opening).peekable();
    let mut apply = |until: u64, bounds: &mut BTreeMap<&Key, BalanceRange>| {
        while let Some(transfer) = transfers.next_if(|next| next.invoked.seq < until) {
            for (key, change) in balance_changes(transfer) {
                let Some(bounds) = bounds.get_mut(key) else { continue };
                bounds.withdrawn += change.min(0);
                bounds.deposited += change.max(0);
            }
        }
    };
    // An imported history takes its initial balances from the first read. Transfers before that
    // read may or may not be included in them, so they widen the range in both directions.
    if opened.client == ClientId::INITIAL {
        let reads = history.operations.iter().filter(|operation| totals(operation).is_some());
        let first = reads.min_by_key(|read| read.ended())?;
        apply(first.ended()?, &mut bounds);
        for range in bounds.values_mut() {
            (range.withdrawn, range.deposited) =
                (range.withdrawn - range.deposited, range.deposited - range.withdrawn);
        }
        let (Op::Transaction(request), Some(Reply::Transacted { results, .. })) =
            (&first.op, first.reply())
        else {
            return None;
        };
        for (step, seen) in request.then.iter().zip(results) {
            if *seen == StepReply::Read(None) {
                bounds.remove(step.key());
            }
        }
    }
    let mut ended = 0;
    for operation in &history.operations {
        let Some(Reply::Transacted { results, succeeded }) = operation.reply() else { continue };
        let Op::Transaction(transaction) = &operation.op else { continue };
        // Transfers are only ever added, so use the latest end so far. That can only widen the
        // range.
        ended = ended.max(operation.ended().unwrap_or(SEQ_MAX));
        apply(ended, &mut bounds);
        for (account, (step, seen)) in transaction.side(*succeeded).iter().zip(results).enumerate()
        {
            let (Step::Read(key), StepReply::Read(Some(held))) = (step, seen) else { continue };
            let Some(BalanceRange { first, withdrawn, deposited }) = bounds.get(key).copied()
            else {
                continue;
            };
            let (held, min, max) = (i128::from(held.0), first + withdrawn, first + deposited);
            if !(min..=max).contains(&held) {
                return Some((operation.id, ImpossibleBalance { account, held, min, max }));
            }
        }
    }
    None
}

/// Returns the amounts that a transfer adds to accounts, unless it certainly had no effect.
pub(super) fn balance_changes(operation: &Operation) -> impl Iterator<Item = (&Key, i128)> {
    let is_done = match &operation.outcome {
        Outcome::Ok(Reply::Transacted { succeeded, .. }) => *succeeded,
        Outcome::Ok(_) | Outcome::Info(_) => true,
        Outcome::Fail(_) => false,
    };
    let transaction = match &operation.op {
        Op::Transaction(transaction) if is_done => Some(transaction),
        _ => None,
    };
    transaction.into_iter().flat_map(|transaction| {
        transaction.then.iter().filter_map(move |step| match step {
            Step::Increment(key, by) => Some((key, i128::from(*by))),
            Step::Write(key, value) => {
                let held = transaction.conditions.iter().find(|condition| condition.0 == *key)?.1?;
                Some((key, i128::from(value.0) - i128::from(held.0)))
            }
            _ => None,
        })
    })
}

/// Recognizes a transaction that opens the accounts, and returns its ID, the total and the number
/// of accounts. All openings of a run write the same balances.
pub(super) fn as_opening(operation: &Operation) -> Option<(OperationId, i128, usize)> {
    let Op::Transaction(transaction) = &operation.op else { return None };
    let must_be_absent = transaction.conditions.iter().all(|condition| condition.1.is_none());
    if transaction.conditions.is_empty() || !must_be_absent {
        return None;
    }
    let amounts = transaction.then.iter().filter_map(|step| match step {
        Step::Write(_, value) => Some(i128::from(value.0)),
        _ => None,
    });
    Some((operation.id, amounts.clone().sum(), amounts.count()))
}

/// Counts the accounts of a read that the opening did not create.
fn unknown_accounts(read: &Operation, opening: &Operation) -> usize {
    let (Op::Transaction(read), Op::Transaction(opening)) = (&read.op, &opening.op) else {
        return 0;
    };
    let (read, opened) = (read.then.iter().map(Step::key), opening.then.iter().map(Step::key));
    if read.clone().eq(opened.clone()) {
        return 0;
    }
    let opened: BTreeSet<&Key> = opened.collect();
    read.filter(|account| !opened.contains(account)).count()
}

struct ReadTotals {
    sum: i128,
    lowest: i64,
    accounts: usize,
    absent: usize,
}

/// Adds up a transaction that only read. An opening whose condition was false is such a
/// transaction.
fn totals(operation: &Operation) -> Option<ReadTotals> {
    let Some(Reply::Transacted { results, .. }) = operation.reply() else { return None };
    let mut read = ReadTotals { sum: 0, lowest: i64::MAX, accounts: 0, absent: 0 };
    for result in results {
        let StepReply::Read(held) = result else { return None };
        read.accounts += 1;
        match held {
            Some(value) => {
                read.sum += i128::from(value.0);
                read.lowest = read.lowest.min(value.0);
            }
            None => read.absent += 1,
        }
    }
    Some(read)
}

fn explain(history: &History, candidate: &Candidate<BankViolation>) -> Anomaly {
    let BankViolation { opening, total, sum, lowest, absent, unknown, balance } = candidate.proof;
    let read = history.operation(candidate.culprit);
    let account = |index: usize| match &read.op {
        Op::Transaction(transaction) => transaction.then.get(index).map(Step::key),
        _ => None,
    };
    let explanation = vec![
        format!("{}.", explanation::operation(read)),
        match (balance, candidate.kind) {
            (Some(ImpossibleBalance { account: index, held, min, max }), _) => {
                let account = account(index).unwrap_or(read.op.key());
                format!(
                    "Account {account} holds {held}, but whichever transfers were done until then, it can \
                     only hold {min} to {max}."
                )
            }
            (_, AnomalyKind::Overdraft) => format!(
                "An account holds {lowest}, but in this bank no account may fall below zero: a \
                 transfer took more than there was."
            ),
            (_, AnomalyKind::LostUpdate) => {
                "It found no accounts and opened them again, although they \
                had been opened before: all balances were lost."
                    .to_string()
            }
            _ if sum == total && absent == 0 => {
                format!("Accounts that the first read with this total did not have: {unknown}.")
            }
            _ if sum == total => format!(
                "Accounts without a balance: {absent}. No account is ever closed, so the total \
                 cannot be compared."
            ),
            _ => format!(
                "The total is {sum}, but the accounts were opened with {total}, and transfers \
                 cannot change the total."
            ),
        },
    ];
    candidate.anomaly(read.op.key(), [opening], explanation)
}
