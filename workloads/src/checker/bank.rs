//! A bank: every read of all accounts has the same sum, and no account holds more or less than the transfers
//! until then can have left there.
//!
//! A read may be old, and need not fit to other reads. So in our workload it may find no accounts, as before
//! their opening, unless it is a final read; such a read is no evidence. The sum is that of the transaction
//! that opened the accounts, which can succeed only once. Accounts may be overdrawn, unless they are those of
//! another tool's bank that does not allow it. Called through `workload` and by `recording`.

use std::collections::{BTreeMap, BTreeSet};

use super::support::explanation;
use super::support::findings::{Candidate, Findings, Rank};
use super::unjudged;
use crate::history::Kind;
use crate::history::{History, Operation, OperationId, SEQ_MAX};
use crate::names::counted;
use crate::operation::{ClientId, Key, Op, Outcome, Reply, Step, StepReply};
use crate::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};

pub(super) const NAME: &str = "bank";

/// Adds up every read of all accounts, and holds each account against all transfers. `unknown` without one, or if nobody tried to open accounts.
pub fn check(history: &History) -> Judgement {
    judge(history, false)
}

/// The same of a bank that lets nobody overdraw an account, as Jepsen's does unless it is told
/// `:negative-balances? true`, and in which no account holds `nil` (`jepsen.tests.bank`).
pub fn check_solvent(history: &History) -> Judgement {
    judge(history, true)
}

/// The same of either bank; `None` of a history of something else.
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
    let opening = history.operations.iter().find_map(opened);
    let Some((opening, total, accounts)) = opening else {
        return Judgement::unknown(
            NAME,
            "the accounts were never opened, so their total is not known",
        );
    };
    let mut findings = Findings::new();
    let mut reads = 0;
    let proof =
        Proof { opening, total, sum: total, lowest: 0, absent: 0, unknown: 0, balance: None };
    let mut report = |kind, culprit: OperationId, proof| {
        let rank = Rank { operations: 2, span: u64::from(culprit.0) };
        findings.push(Candidate { kind, culprit, rank, proof });
    };
    // The accounts of another tool's bank are there from the beginning.
    let is_imported = history.operation(opening).client == ClientId::INITIAL;
    // The first opening that succeeded, and when the accounts were first known to be there.
    let (mut opened_by, mut there_since) = (None, SEQ_MAX);
    for operation in &history.operations {
        let ended = operation.ended().unwrap_or(SEQ_MAX);
        if opened(operation).is_some()
            && matches!(operation.reply(), Some(Reply::Transacted { succeeded: true, .. }))
        {
            there_since = there_since.min(ended);
            let opening = *opened_by.get_or_insert(operation.id);
            if opening != operation.id {
                report(AnomalyKind::LostUpdate, operation.id, Proof { opening, ..proof });
            }
        }
        let Some(read) = read(operation).filter(|read| is_imported || read.accounts == accounts)
        else {
            continue;
        };
        let unknown = if is_imported { unknown(operation, history.operation(opening)) } else { 0 };
        let is_empty = read.absent == read.accounts;
        if !is_empty {
            there_since = there_since.min(ended);
        } else if !(is_imported || operation.is_final && there_since < operation.invoked.seq) {
            continue;
        }
        reads += 1;
        let Read { sum, lowest, .. } = read;
        let absent = (read.absent + accounts + unknown).saturating_sub(read.accounts);
        let proof = Proof { sum, lowest, absent, unknown, ..proof };
        if sum != total || is_empty || is_solvent && absent + unknown > 0 {
            report(AnomalyKind::WrongTotal, operation.id, proof);
        } else if is_solvent && lowest < 0 {
            report(AnomalyKind::Overdraft, operation.id, proof);
        }
    }
    // A wrong total does not show which account is wrong.
    if findings.is_empty()
        && let Some((culprit, balance)) = unexplained(history, opening)
    {
        let proof = Proof { balance: Some(balance), ..proof };
        let rank = Rank { operations: 2, span: 0 };
        findings.push(Candidate { kind: AnomalyKind::Phantom, culprit, rank, proof });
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
    let mut judgement =
        findings.judge(NAME, verdict, summary, |candidate| tell(history, candidate));
    judgement.counts = BTreeMap::from([("reads".to_string(), reads)]);
    judgement
}

#[derive(Clone, Copy, Debug)]
struct Proof {
    opening: OperationId,
    total: i128,
    sum: i128,
    lowest: i64,
    /// Accounts without a balance, and accounts that the bank does not have.
    absent: usize,
    unknown: usize,
    balance: Option<Balance>,
}

/// An account that holds what no transfers can have left there.
#[derive(Clone, Copy, Debug)]
struct Balance {
    /// Its place among those that were read.
    account: usize,
    held: i128,
    least: i128,
    most: i128,
}

/// What an account held at first, and how far transfers can have changed that.
#[derive(Clone, Copy, Default)]
struct Bounds {
    first: i128,
    taken: i128,
    given: i128,
}

/// The first read of an account that no choice of the transfers until then explains, whatever their order.
fn unexplained(history: &History, opening: OperationId) -> Option<(OperationId, Balance)> {
    let opened = history.operation(opening);
    let Op::Transaction(opened_by) = &opened.op else { return None };
    let mut bounds: BTreeMap<&Key, Bounds> = BTreeMap::new();
    for step in &opened_by.then {
        let Step::Write(key, value) = step else { continue };
        bounds.insert(key, Bounds { first: i128::from(value.0), ..Bounds::default() });
    }
    let mut transfers = history.operations.iter().filter(|it| it.id != opening).peekable();
    let mut apply = |until: u64, bounds: &mut BTreeMap<&Key, Bounds>| {
        while let Some(transfer) = transfers.next_if(|it| it.invoked.seq < until) {
            for (key, change) in changes(transfer) {
                let Some(bounds) = bounds.get_mut(key) else { continue };
                bounds.taken += change.min(0);
                bounds.given += change.max(0);
            }
        }
    };
    // What nobody opened held at first what the first answer says, which some transfers may have changed.
    if opened.client == ClientId::INITIAL {
        let reads = history.operations.iter().filter(|it| read(it).is_some());
        let first = reads.min_by_key(|it| it.ended())?;
        apply(first.ended()?, &mut bounds);
        for it in bounds.values_mut() {
            (it.taken, it.given) = (it.taken - it.given, it.given - it.taken);
        }
        let (Op::Transaction(asked), Some(Reply::Transacted { results, .. })) =
            (&first.op, first.reply())
        else {
            return None;
        };
        for (step, seen) in asked.then.iter().zip(results) {
            if *seen == StepReply::Read(None) {
                bounds.remove(step.key());
            }
        }
    }
    let mut ended = 0;
    for operation in &history.operations {
        let Some(Reply::Transacted { results, succeeded }) = operation.reply() else { continue };
        let Op::Transaction(transaction) = &operation.op else { continue };
        // Those before any later end are no fewer than those before this one.
        ended = ended.max(operation.ended().unwrap_or(SEQ_MAX));
        apply(ended, &mut bounds);
        for (account, (step, seen)) in transaction.side(*succeeded).iter().zip(results).enumerate()
        {
            let (Step::Read(key), StepReply::Read(Some(held))) = (step, seen) else { continue };
            let Some(Bounds { first, taken, given }) = bounds.get(key).copied() else { continue };
            let (held, least, most) = (i128::from(held.0), first + taken, first + given);
            if !(least..=most).contains(&held) {
                return Some((operation.id, Balance { account, held, least, most }));
            }
        }
    }
    None
}

/// What a transfer that may have been done adds to accounts.
fn changes(operation: &Operation) -> impl Iterator<Item = (&Key, i128)> {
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
                let held = transaction.conditions.iter().find(|it| it.0 == *key)?.1?;
                Some((key, i128::from(value.0) - i128::from(held.0)))
            }
            _ => None,
        })
    })
}

/// A transaction that writes accounts that must all be absent: the sum and how many there are.
/// Every one of a run writes the same.
fn opened(operation: &Operation) -> Option<(OperationId, i128, usize)> {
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

/// How many of the accounts of a read were not opened.
fn unknown(read: &Operation, opening: &Operation) -> usize {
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

struct Read {
    sum: i128,
    lowest: i64,
    accounts: usize,
    absent: usize,
}

/// What a transaction that only read saw, also one whose condition to open did not hold.
fn read(operation: &Operation) -> Option<Read> {
    let Some(Reply::Transacted { results, .. }) = operation.reply() else { return None };
    let mut read = Read { sum: 0, lowest: i64::MAX, accounts: 0, absent: 0 };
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

fn tell(history: &History, candidate: &Candidate<Proof>) -> Anomaly {
    let Proof { opening, total, sum, lowest, absent, unknown, balance } = candidate.proof;
    let read = history.operation(candidate.culprit);
    let account = |place: usize| match &read.op {
        Op::Transaction(transaction) => transaction.then.get(place).map(Step::key),
        _ => None,
    };
    let explanation = vec![
        format!("{}.", explanation::operation(read)),
        match (balance, candidate.kind) {
            (Some(Balance { account: place, held, least, most }), _) => {
                let account = account(place).unwrap_or(read.op.key());
                format!(
                    "Account {account} holds {held}, but whichever transfers were done until then, it can \
                     only hold {least} to {most}."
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
    let mut operations = vec![opening, candidate.culprit];
    operations.sort_unstable();
    operations.dedup();
    Anomaly {
        kind: candidate.kind,
        key: read.op.key().clone(),
        culprit: candidate.culprit,
        operations,
        swaps: Vec::new(),
        explanation,
    }
}
