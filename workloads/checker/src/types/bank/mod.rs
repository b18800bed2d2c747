//! Jepsen's bank test: reading all accounts must always give the same total, and every balance must
//! be within the range that the transfers so far allow.
//!
//! For example, suppose two accounts open with 50 each, and a client transfers 10 between them. A
//! read may return 50 and 50, or 40 and 60. But 40 and 50 means that it saw half a transfer.
//!
//! Reads may be stale, and need not agree with each other. In the built-in workload, a read may
//! therefore find no accounts, because it sees the state before they were opened. That proves
//! nothing unless it is a final read. The expected total comes from the transaction that opened the
//! accounts, which can only succeed once.

pub(crate) mod transfers;

use std::collections::{BTreeMap, BTreeSet};
use std::iter::Peekable;
use std::slice;

use splitbrain_history::names::counted;
use splitbrain_history::operation::{
    ClientId, Key, Op, Outcome, Reply, Step, StepReply, Transaction,
};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement, Verdict};
use splitbrain_history::{History, Operation, OperationId, SEQ_MAX};

use crate::support::findings::{Candidate, Findings, Rank};
use crate::support::{explanation, unjudged};

pub(crate) const NAME: &str = "bank";

/// Judges a bank that allows negative balances. The verdict is `unknown` if no client tried to open
/// the accounts, or if no read found them.
pub fn check(history: &History) -> Judgement {
    judge(history, false)
}

/// Judges a bank in which no balance may be negative or `nil`. This is the default in
/// `jepsen.tests.bank`.
pub fn check_solvent(history: &History) -> Judgement {
    judge(history, true)
}

/// Checks that every read of all accounts has the opening total, and only balances that the
/// transfers allow. If `is_solvent` is set, no balance may be negative or `nil` either. The
/// *opening* is the transaction that creates the accounts. Several clients may attempt it, all with
/// the same balances, but only one may succeed.
fn judge(history: &History, is_solvent: bool) -> Judgement {
    if let Some(unknown) = unjudged(NAME, history) {
        return unknown;
    }
    let Some(opening) = history.operations.iter().find_map(as_opening) else {
        let why = "the accounts were never opened, so their total is unknown";
        return Judgement::unknown(NAME, why);
    };

    let mut checker = TotalChecker::new(history, opening, is_solvent);
    for operation in &history.operations {
        checker.check_opening(operation);
        checker.check_read(operation);
    }
    let TotalChecker { mut findings, reads, .. } = checker;

    // Individual balances can be wrong even if every total is right.
    if findings.is_empty()
        && let Some((culprit, balance)) = find_impossible_balance(history, opening.id)
    {
        let proof = BankViolation { balance: Some(balance), ..BankViolation::new(opening) };
        findings.add(AnomalyKind::Phantom, culprit, Rank::operations(2), proof);
    }

    let (verdict, summary) = summarize(opening, reads);
    findings
        .judge(NAME, verdict, summary, |candidate| explain(history, candidate))
        .with_counts(&[("reads", reads)])
}

/// Returns the verdict and summary to use if there is no anomaly.
fn summarize(opening: Opening, reads: u64) -> (Verdict, String) {
    if reads == 0 {
        let why = "no read found the accounts, so nothing can be checked";
        return (Verdict::Unknown, why.to_string());
    }

    let Opening { total, accounts, .. } = opening;
    let reads = counted(reads, "read");
    (Verdict::Pass, format!("{reads} of all {accounts} accounts, each with the sum {total}"))
}

/// A transaction that opens the accounts.
#[derive(Clone, Copy)]
pub(crate) struct Opening {
    pub(crate) id: OperationId,
    /// The initial balances, added up.
    total: i128,
    accounts: usize,
}

/// Compares each read's total with the opening total, in one pass over the history.
struct TotalChecker<'h> {
    history: &'h History,
    /// The first attempt to open the accounts.
    opening: Opening,
    /// Whether no balance may be negative or `nil`.
    is_solvent: bool,
    /// Whether the history is imported. If so, its accounts exist from the start.
    is_imported: bool,
    /// The first successful opening.
    opened_by: Option<OperationId>,
    /// The first time at which the accounts were known to exist.
    open_since: u64,
    /// The number of reads that were judged.
    reads: u64,
    findings: Findings<BankViolation>,
}

impl<'h> TotalChecker<'h> {
    fn new(history: &'h History, opening: Opening, is_solvent: bool) -> Self {
        TotalChecker {
            history,
            opening,
            is_solvent,
            is_imported: history.operation(opening.id).client == ClientId::INITIAL,
            opened_by: None,
            open_since: SEQ_MAX,
            reads: 0,
            findings: Findings::new(),
        }
    }

    /// Reports an operation that opens the accounts for a second time.
    fn check_opening(&mut self, operation: &Operation) {
        let has_succeeded =
            matches!(operation.reply(), Some(Reply::Transacted { succeeded: true, .. }));
        if !has_succeeded || as_opening(operation).is_none() {
            return;
        }

        self.record_accounts_exist(operation);
        let first = *self.opened_by.get_or_insert(operation.id);
        if first != operation.id {
            let proof = BankViolation { opening: first, ..BankViolation::new(self.opening) };
            self.report(AnomalyKind::LostUpdate, operation.id, proof);
        }
    }

    /// Reports an operation that reads all accounts and finds a wrong total or an overdraft.
    fn check_read(&mut self, operation: &Operation) {
        let Some(read) = totals(operation) else { return };
        // Skip a read that only covers some accounts. In an imported history, every read is meant
        // to list them all.
        let is_partial = !self.is_imported && read.accounts != self.opening.accounts;
        if is_partial {
            return;
        }

        // A read that finds no balance may just be stale, showing the state before the accounts
        // were opened. That is only wrong in an imported history, whose accounts exist from the
        // start, or for a final read that began after they were known to exist.
        let found_no_balance = read.absent == read.accounts;
        if found_no_balance && !self.must_find_accounts(operation) {
            return;
        }
        if !found_no_balance {
            self.record_accounts_exist(operation);
        }
        self.reads += 1;

        // A solvent bank has stricter rules: every account has a balance (`absent`), only the
        // opened accounts exist (`unknown`), and no balance is negative.
        let proof = self.compare_with_opening(operation, read);
        let accounts_differ = proof.absent + proof.unknown > 0;
        if proof.sum != self.opening.total
            || found_no_balance
            || (self.is_solvent && accounts_differ)
        {
            self.report(AnomalyKind::WrongTotal, operation.id, proof);
        } else if self.is_solvent && proof.lowest < 0 {
            self.report(AnomalyKind::Overdraft, operation.id, proof);
        }
    }

    /// Returns what a read found, and how its accounts differ from the opened accounts. This
    /// becomes the proof if the read turns out to be wrong.
    fn compare_with_opening(&self, operation: &Operation, read: ReadTotals) -> BankViolation {
        let opening = self.history.operation(self.opening.id);
        let unknown = if self.is_imported { unknown_accounts(operation, opening) } else { 0 };
        // An account is absent if it was read without a balance, or if it was opened but the read
        // does not list it. The read lists `read.accounts - unknown` opened accounts.
        let absent = (read.absent + self.opening.accounts + unknown).saturating_sub(read.accounts);
        let ReadTotals { sum, lowest, .. } = read;
        BankViolation { sum, lowest, absent, unknown, ..BankViolation::new(self.opening) }
    }

    /// Returns whether a read must find the accounts, rather than the state from before the
    /// opening.
    fn must_find_accounts(&self, read: &Operation) -> bool {
        self.is_imported || (read.is_final() && self.open_since < read.invoked.seq)
    }

    /// Records that the accounts existed by the time an operation ended.
    fn record_accounts_exist(&mut self, operation: &Operation) {
        self.open_since = self.open_since.min(operation.ended().unwrap_or(SEQ_MAX));
    }

    fn report(&mut self, kind: AnomalyKind, culprit: OperationId, proof: BankViolation) {
        let rank = Rank { operations: 2, span: u64::from(culprit.0) };
        self.findings.add(kind, culprit, rank, proof);
    }
}

/// An anomaly's proof, apart from its culprit.
#[derive(Clone, Copy, Debug)]
struct BankViolation {
    opening: OperationId,
    /// The total with which the accounts were opened.
    total: i128,
    /// The total of the balances that were read. `lowest` is the lowest balance.
    sum: i128,
    lowest: i64,
    /// The number of accounts without a balance. `unknown` counts the accounts that were never
    /// opened.
    absent: usize,
    unknown: usize,
    balance: Option<ImpossibleBalance>,
}

impl BankViolation {
    /// Returns a proof in which nothing differs from the opening yet.
    fn new(opening: Opening) -> BankViolation {
        BankViolation {
            opening: opening.id,
            total: opening.total,
            sum: opening.total,
            lowest: 0,
            absent: 0,
            unknown: 0,
            balance: None,
        }
    }
}

/// A balance outside the range that the transfers allow.
#[derive(Clone, Copy, Debug)]
struct ImpossibleBalance {
    /// The account's index among the read's steps.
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

/// Returns the first read that saw a balance outside its possible range. The range goes from the
/// initial balance minus all withdrawals so far, to the initial balance plus all deposits so far.
/// `opening` is the transaction that wrote the initial balances.
fn find_impossible_balance(
    history: &History,
    opening: OperationId,
) -> Option<(OperationId, ImpossibleBalance)> {
    let mut balances = PossibleBalances::new(history, opening)?;
    // An imported history has no real opening; its initial balances were taken from its first read.
    // They may or may not include the transfers before that read, so `start_from_read` widens the
    // ranges. If there is no such read, there is nothing to check.
    if history.operation(opening).client == ClientId::INITIAL {
        let reads = history.operations.iter().filter(|operation| totals(operation).is_some());
        let first_read = reads.min_by_key(|read| read.ended())?;
        balances.start_from_read(first_read)?;
    }

    let mut latest_end = 0;
    for operation in &history.operations {
        let Some(Reply::Transacted { results, succeeded }) = operation.reply() else { continue };
        let Op::Transaction(transaction) = &operation.op else { continue };

        // A read could have seen any transfer that began before it ended. `balances` can't remove a
        // transfer once it is included, so a read that ends before an earlier read gets the earlier
        // read's wider ranges.
        latest_end = latest_end.max(operation.ended().unwrap_or(SEQ_MAX));
        balances.include_transfers_before(latest_end);

        // `side` returns the steps that ran: one branch if the conditions held, and the other if
        // not.
        if let Some(balance) = balances.find_impossible(transaction.side(*succeeded), results) {
            return Some((operation.id, balance));
        }
    }
    None
}

/// The balances that the accounts can have, given the transfers included so far.
struct PossibleBalances<'h> {
    ranges: BTreeMap<&'h Key, BalanceRange>,
    /// The operations that are not included yet, in order of invocation.
    pending: Peekable<slice::Iter<'h, Operation>>,
    opening: OperationId,
}

impl<'h> PossibleBalances<'h> {
    /// Starts with the balances that the transaction `opening` writes.
    fn new(history: &'h History, opening: OperationId) -> Option<Self> {
        let Op::Transaction(transaction) = &history.operation(opening).op else { return None };

        let mut ranges = BTreeMap::new();
        for step in &transaction.then {
            let Step::Write(key, value) = step else { continue };
            let range = BalanceRange { first: i128::from(value.0), ..BalanceRange::default() };
            ranges.insert(key, range);
        }
        Some(PossibleBalances { ranges, pending: history.operations.iter().peekable(), opening })
    }

    /// Includes the transfers that were invoked before the event `until`.
    fn include_transfers_before(&mut self, until: u64) {
        while let Some(transfer) = self.pending.next_if(|next| next.invoked.seq < until) {
            if transfer.id == self.opening {
                continue;
            }
            for (key, change) in balance_changes(transfer) {
                let Some(range) = self.ranges.get_mut(key) else { continue };
                range.withdrawn += change.min(0);
                range.deposited += change.max(0);
            }
        }
    }

    /// Adjusts the ranges for an imported history, which takes its initial balances from the first
    /// read. Returns `None` if `read` is not a transaction with a reply.
    fn start_from_read(&mut self, read: &Operation) -> Option<()> {
        // Transfers before that read may or may not be included in the initial balances, so they
        // widen the range in both directions.
        self.include_transfers_before(read.ended()?);
        for range in self.ranges.values_mut() {
            let width = range.deposited - range.withdrawn;
            range.withdrawn = -width;
            range.deposited = width;
        }

        let Op::Transaction(transaction) = &read.op else { return None };
        let Reply::Transacted { results, .. } = read.reply()? else { return None };
        for (step, seen) in transaction.then.iter().zip(results) {
            if *seen == StepReply::Read(None) {
                self.ranges.remove(step.key());
            }
        }
        Some(())
    }

    /// Returns the first out-of-range balance that a transaction's steps read.
    fn find_impossible(&self, steps: &[Step], results: &[StepReply]) -> Option<ImpossibleBalance> {
        for (account, (step, seen)) in steps.iter().zip(results).enumerate() {
            let (Step::Read(key), StepReply::Read(Some(held))) = (step, seen) else { continue };
            let Some(range) = self.ranges.get(key) else { continue };

            let held = i128::from(held.0);
            let min = range.first + range.withdrawn;
            let max = range.first + range.deposited;
            if !(min..=max).contains(&held) {
                return Some(ImpossibleBalance { account, held, min, max });
            }
        }
        None
    }
}

/// Returns the amounts that a transfer adds to accounts, unless it certainly had no effect.
pub(crate) fn balance_changes(operation: &Operation) -> impl Iterator<Item = (&Key, i128)> {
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
        transaction.then.iter().filter_map(move |step| balance_change(transaction, step))
    })
}

/// Returns the account that a transfer step changes, and the amount that it adds.
fn balance_change<'t>(transfer: &Transaction, step: &'t Step) -> Option<(&'t Key, i128)> {
    match step {
        Step::Increment(key, by) => Some((key, i128::from(*by))),
        Step::Write(key, value) => {
            // The condition on the account names its old balance.
            let held = transfer.conditions.iter().find(|condition| condition.0 == *key)?.1?;
            Some((key, i128::from(value.0) - i128::from(held.0)))
        }
        _ => None,
    }
}

/// Recognizes a transaction that opens the accounts. All openings in a run write the same balances.
pub(crate) fn as_opening(operation: &Operation) -> Option<Opening> {
    let Op::Transaction(transaction) = &operation.op else { return None };
    let must_be_absent = transaction.conditions.iter().all(|condition| condition.1.is_none());
    if transaction.conditions.is_empty() || !must_be_absent {
        return None;
    }

    let amounts = transaction.then.iter().filter_map(|step| match step {
        Step::Write(_, value) => Some(i128::from(value.0)),
        _ => None,
    });
    Some(Opening { id: operation.id, total: amounts.clone().sum(), accounts: amounts.count() })
}

/// Counts the accounts in a read that the opening did not create.
fn unknown_accounts(read: &Operation, opening: &Operation) -> usize {
    let (Op::Transaction(read), Op::Transaction(opening)) = (&read.op, &opening.op) else {
        return 0;
    };
    let read_keys = read.then.iter().map(Step::key);
    let opened_keys = opening.then.iter().map(Step::key);
    if read_keys.clone().eq(opened_keys.clone()) {
        return 0;
    }

    let opened: BTreeSet<&Key> = opened_keys.collect();
    read_keys.filter(|account| !opened.contains(account)).count()
}

struct ReadTotals {
    sum: i128,
    lowest: i64,
    accounts: usize,
    absent: usize,
}

/// Adds up the balances in a transaction that only read. This includes an opening whose condition
/// was false.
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
    let read = history.operation(candidate.culprit);
    let problem = match candidate.proof.balance {
        Some(balance) => explain_balance(read, balance),
        None => explain_total(candidate.kind, candidate.proof),
    };

    let explanation = vec![format!("{}.", explanation::operation(read)), problem];
    candidate.anomaly(read.op.key(), [candidate.proof.opening], explanation)
}

/// Explains why one balance in a read is impossible.
fn explain_balance(read: &Operation, balance: ImpossibleBalance) -> String {
    let ImpossibleBalance { account: index, held, min, max } = balance;
    let step = match &read.op {
        Op::Transaction(transaction) => transaction.then.get(index),
        _ => None,
    };
    let account = step.map_or(read.op.key(), Step::key);

    format!(
        "Account {account} holds {held}, but whichever transfers had been applied by then, it can \
         only hold {min} to {max}."
    )
}

/// Explains an anomaly that [`TotalChecker`] found.
fn explain_total(kind: AnomalyKind, proof: BankViolation) -> String {
    let BankViolation { total, sum, lowest, absent, unknown, .. } = proof;
    match kind {
        AnomalyKind::Overdraft => format!(
            "An account holds {lowest}, but in this bank no account may fall below zero: a \
             transfer took more than there was."
        ),
        AnomalyKind::LostUpdate => "It found no accounts and opened them again, although they \
                                    had been opened before: all balances were lost."
            .to_string(),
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
    }
}
