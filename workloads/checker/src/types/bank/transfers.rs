//! The durability rule for a bank: every acknowledged transfer must be in the final state.
//!
//! A transfer is lost if its receipt (an extra key that it writes) is gone or changed. If all
//! receipts are there, each final balance must equal the opening balance plus the acknowledged
//! transfers, give or take the transfers with unknown outcomes. For example, if an account opened
//! with 50, received an acknowledged 10, and was sent 5 in a transfer that timed out, it must end
//! between 60 and 65.

use std::collections::BTreeMap;

use splitbrain_history::operation::{Key, Op, Reply, Step, StepReply};
use splitbrain_history::verdict::{Anomaly, AnomalyKind, Judgement};
use splitbrain_history::{History, Operation, OperationId};

use crate::final_state::final_reads::FinalReads;
use crate::final_state::lost_write::NAME;
use crate::final_state::tally::Tally;
use crate::support::explanation;
use crate::support::findings::{Candidate, Findings, Rank};
use crate::types::bank::{Opening, as_opening, balance_changes};

/// The proof that a transfer is lost.
#[derive(Clone, Copy)]
enum Loss<'h> {
    /// This final read did not find the transfer's receipt.
    Receipt(&'h Operation),
    /// A final read found a balance that the transfers do not explain.
    Balance { read: &'h Operation, account: &'h Key, held: i64, expected: Balance },
}

/// The final balances that an account may have.
#[derive(Clone, Copy)]
struct Balance {
    min: i128,
    max: i128,
    /// The account's last acknowledged transfer, or its opening if there is none.
    last_change: OperationId,
}

/// Judges the transfers in the `bank` workload.
pub(crate) fn check(history: &History) -> Judgement {
    let is_transfer = |write: &&Operation| balance_changes(write).next().is_some();
    let transfers = history.operations.iter().filter(is_transfer);
    let acknowledged: Vec<&Operation> = transfers.filter(|write| write.reply().is_some()).collect();

    let finals = FinalReads::for_durability(history);
    let balances = expected_balances(history);
    let first_account = balances.keys().next().map_or("the accounts", |account| account.as_str());

    let mut tally = Tally::default();
    let mut findings = Findings::new();
    if let Some(reads) = tally.admit(&acknowledged, finals.reads_of(first_account)) {
        for transfer in acknowledged {
            check_receipt(transfer, &finals, &mut tally, &mut findings);
        }
        if findings.is_empty()
            && let [read] = reads
            && let Some(loss @ Loss::Balance { expected, .. }) = wrong_balance(read, &balances)
        {
            tally.lost += 1;
            tally.is_loss_inexact = true;
            findings.add(AnomalyKind::LostWrite, expected.last_change, Rank::operations(2), loss);
        }
    }
    tally.judge(NAME, findings, |found| explain(history, found))
}

/// Counts an acknowledged transfer as observed or lost, depending on whether the final read found
/// its receipt. The receipt is the key that a transfer writes besides its accounts.
fn check_receipt<'h>(
    transfer: &'h Operation,
    finals: &FinalReads<'h>,
    tally: &mut Tally,
    findings: &mut Findings<Loss<'h>>,
) {
    let is_account = |key: &Key| balance_changes(transfer).any(|(account, _)| account == key);
    let Some(Step::Write(receipt, value)) =
        steps(transfer).iter().find(|step| !is_account(step.key()))
    else {
        // Without a receipt, the final reads cannot verify this transfer on its own. `superseded`
        // counts the writes that are neither verified nor proven lost.
        tally.superseded += 1;
        return;
    };

    let has_receipt = |read: &&Operation| read.reply() == Some(&Reply::Read(Some(*value)));
    match finals.reads_of(receipt.as_str()) {
        // The receipt has no usable final read, so the transfer counts as unjudged.
        Err(why) => tally.skip(1, why.to_string()),
        Ok(reads @ [.., read]) if !reads.iter().any(has_receipt) => {
            tally.lost += 1;
            findings.add(
                AnomalyKind::LostWrite,
                transfer.id,
                Rank::operations(2),
                Loss::Receipt(read),
            );
        }
        Ok(_) => tally.observed += 1,
    }
}

/// Returns the final balances that the transfers allow, by account.
fn expected_balances(history: &History) -> BTreeMap<&Key, Balance> {
    let mut balances = BTreeMap::new();
    let Some(Opening { id: opening, .. }) = history.operations.iter().find_map(as_opening) else {
        return balances;
    };
    for step in steps(history.operation(opening)) {
        if let Step::Write(account, value) = step {
            let value = i128::from(value.0);
            balances.insert(account, Balance { min: value, max: value, last_change: opening });
        }
    }

    for transfer in &history.operations {
        for (account, change) in balance_changes(transfer) {
            let Some(balance) = balances.get_mut(account) else { continue };
            if transfer.reply().is_some() {
                balance.min += change;
                balance.max += change;
                balance.last_change = transfer.id;
            } else {
                // The outcome must be unknown, since `balance_changes` returns nothing for a failed
                // transfer.
                balance.min += change.min(0);
                balance.max += change.max(0);
            }
        }
    }
    balances
}

/// Returns the first out-of-range balance in a read. The `bank` checker reports absent balances.
fn wrong_balance<'h>(read: &'h Operation, balances: &BTreeMap<&Key, Balance>) -> Option<Loss<'h>> {
    let Reply::Transacted { results, .. } = read.reply()? else { return None };

    for (step, result) in steps(read).iter().zip(results) {
        let StepReply::Read(Some(held)) = result else { continue };
        let Some(&expected) = balances.get(step.key()) else { continue };
        if !(expected.min..=expected.max).contains(&i128::from(held.0)) {
            return Some(Loss::Balance { read, account: step.key(), held: held.0, expected });
        }
    }
    None
}

fn steps(operation: &Operation) -> &[Step] {
    match &operation.op {
        Op::Transaction(transaction) => &transaction.then,
        _ => &[],
    }
}

fn explain(history: &History, found: &Candidate<Loss<'_>>) -> Anomaly {
    match found.proof {
        Loss::Receipt(read) => {
            let sentence = format!(
                "{}; at the end {}. Only this transfer writes that key, so the transfer is lost.",
                explanation::operation(history.operation(found.culprit)),
                explanation::saw(read),
            );
            found.anomaly(read.op.key(), [read.id], vec![sentence])
        }
        Loss::Balance { read, account, held, expected: Balance { min, max, .. } } => {
            let expected = if min == max { min.to_string() } else { format!("{min} to {max}") };
            let sentence = format!(
                "At the end {account} holds {held}, but its transfers give {expected}. The balance \
                 does not show which of them is lost; this is the last one."
            );
            found.anomaly(account, [read.id], vec![sentence])
        }
    }
}
