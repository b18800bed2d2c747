//! The `bank` workload: clients transfer money between accounts and read all accounts. The total
//! must never change.
//!
//! A transfer is a transaction that is conditional on the two balances we last saw. For example, to
//! move 3 from `a0` to `a1`, we send "if `a0` = 100 and `a1` = 100, write 97 and 103". If the
//! balances changed, it only reads them. Balances may become negative. Now and then we
//! expect an outdated balance on purpose, so that the store must refuse even a single client.
//!
//! Losing a whole transfer wouldn't change the total. So each transfer also writes a *receipt*, a
//! new key with the value 0, which the final reads must find.

use std::collections::BTreeSet;

use rand::RngExt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::{
    Capability, ClientId, Condition, Consistency, Key, Op, OpKind, Outcome, Reply, Step, StepReply,
    Transaction, Value,
};
use splitbrain_history::seed::{Seed, Stream};

use super::{Generator, Workload};
use crate::OutOfRange;

/// The `bank` workload's parameters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct BankSpec {
    /// The number of accounts, from 2 to 64, named `a0`, `a1` and so on. Each starts with 100.
    pub accounts: u8,
    /// The percentage of operations that read all accounts, from 1 to 99.
    pub reads: u8,
}

impl Default for BankSpec {
    fn default() -> Self {
        BankSpec { accounts: 8, reads: 40 }
    }
}

/// The maximum number of accounts. One transaction reads them all, and the built-in store and etcd
/// allow 128 steps.
const ACCOUNTS_MAX: u8 = 64;

/// Each account's initial balance.
const OPENING: i64 = 100;

/// The most that one transfer moves.
const AMOUNT_MAX: i64 = 5;

/// One in this many transfers expects an outdated balance, in turn in its first and its second
/// condition.
const OUTDATED_EVERY: u64 = 8;

impl Workload for BankSpec {
    fn describe(&self) -> String {
        format!("bank, {} accounts", self.accounts)
    }

    fn validate(&self) -> Result<(), OutOfRange> {
        let accounts = u32::from(self.accounts);
        super::in_ranges(&[
            ("accounts", accounts, 2, u32::from(ACCOUNTS_MAX), "one read covers all accounts"),
            ("reads", u32::from(self.reads), 1, 99, "both transfers and reads are needed"),
        ])
    }

    fn needs(&self) -> Vec<Capability> {
        vec![Capability::Transaction]
    }

    fn kinds(&self) -> Vec<OpKind> {
        vec![OpKind::Transaction, OpKind::ReadTransaction]
    }

    fn generator(&self, seed: Seed) -> Box<dyn Generator + Send> {
        let balances = vec![None; usize::from(self.accounts)];
        Box::new(BankGenerator {
            spec: self.clone(),
            random: seed.stream("workload"),
            outdated: balances.clone(),
            balances,
            transfers: 0,
            opening: Opening::Race,
        })
    }

    /// Only linearizable reads can use a transaction; local reads go account by account.
    fn final_reads(&self, written: &BTreeSet<Key>, consistency: Consistency) -> Vec<Op> {
        let read = |key: &Key| Op::Read { key: key.clone(), consistency };
        if consistency == Consistency::Local {
            return written.iter().map(read).collect();
        }

        let accounts: BTreeSet<Key> = self.keys().collect();
        written.difference(&accounts).map(read).chain([self.read_all()]).collect()
    }
}

impl BankSpec {
    fn read_all(&self) -> Op {
        let then = self.keys().map(Step::Read).collect();
        Op::transaction(then)
    }

    fn keys(&self) -> impl Iterator<Item = Key> + use<> {
        (0..usize::from(self.accounts)).map(key)
    }
}

fn key(account: usize) -> Key {
    Key::new(format!("a{account}"))
}

/// Returns the account with this key; `None` for a receipt.
fn account_of(key: &Key) -> Option<usize> {
    key.as_str().strip_prefix('a')?.parse().ok()
}

struct BankGenerator {
    spec: BankSpec,
    random: Stream,
    /// Each account's last observed balance.
    balances: Vec<Option<Value>>,
    /// Each account's balance before that.
    outdated: Vec<Option<Value>>,
    transfers: u64,
    opening: Opening,
}

/// Who may try to open the accounts. Attempts conflict on every account, so on a slow store they can
/// abort each other indefinitely. Clients therefore take turns after the first failure.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Opening {
    Race,
    Vacant,
    Taken(ClientId),
}

impl BankGenerator {
    /// Returns the transaction that opens all accounts unless they exist.
    fn open(&self) -> Op {
        let opened = self.spec.keys().map(|key| Step::Write(key, Value(OPENING)));
        Op::Transaction(Box::new(Transaction {
            conditions: self.spec.keys().map(|key| Condition(key, None)).collect(),
            then: opened.collect(),
            otherwise: self.spec.keys().map(Step::Read).collect(),
        }))
    }

    /// Returns a transfer between two random accounts; `None` if a balance is not known.
    fn transfer(&mut self) -> Option<Op> {
        let count = self.balances.len();
        let from = self.random.random_range(0..count);
        let to = (from + self.random.random_range(1..count)) % count;
        let mut from_balance = self.balances[from]?;
        let mut to_balance = self.balances[to]?;
        let amount = self.random.random_range(1..=AMOUNT_MAX);

        self.transfers += 1;
        match self.transfers % (2 * OUTDATED_EVERY) {
            OUTDATED_EVERY => from_balance = self.outdated[from].unwrap_or(from_balance),
            0 => to_balance = self.outdated[to].unwrap_or(to_balance),
            _ => {}
        }

        let receipt = Key::new(format!("{}-{}", key(from), self.transfers));
        Some(Op::Transaction(Box::new(Transaction {
            conditions: vec![
                Condition(key(from), Some(from_balance)),
                Condition(key(to), Some(to_balance)),
            ],
            then: vec![
                Step::Write(key(from), Value(from_balance.0 - amount)),
                Step::Write(key(to), Value(to_balance.0 + amount)),
                Step::Write(receipt, Value(0)),
            ],
            otherwise: vec![Step::Read(key(from)), Step::Read(key(to))],
        })))
    }
}

impl Generator for BankGenerator {
    fn next(&mut self, client: ClientId) -> Option<Op> {
        if self.random.random_range(0..100) < self.spec.reads {
            return Some(self.spec.read_all());
        }
        if let Some(transfer) = self.transfer() {
            return Some(transfer);
        }

        match self.opening {
            Opening::Race => {}
            Opening::Taken(other) if other != client => return Some(self.spec.read_all()),
            Opening::Vacant | Opening::Taken(_) => self.opening = Opening::Taken(client),
        }
        Some(self.open())
    }

    fn completed(&mut self, client: ClientId, op: &Op, outcome: &Outcome) {
        let ends_race = self.opening == Opening::Race
            && !matches!(outcome, Outcome::Ok(_))
            && *op == self.open();
        if ends_race || self.opening == Opening::Taken(client) {
            self.opening = Opening::Vacant;
        }

        let Op::Transaction(transaction) = op else { return };
        let Outcome::Ok(Reply::Transacted { succeeded, results }) = outcome else { return };

        for (step, result) in transaction.side(*succeeded).iter().zip(results) {
            let seen = match (step, result) {
                (Step::Write(_, value), _) => Some(*value),
                (_, StepReply::Read(value)) => *value,
                _ => continue,
            };
            if let Some(account) = account_of(step.key())
                && let Some(balance) = self.balances.get_mut(account)
                && *balance != seen
            {
                self.outdated[account] = std::mem::replace(balance, seen);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn transfers_of_one_client_preserve_the_total_and_each_condition_sometimes_fails() {
        let spec = BankSpec::default();
        let mut generator = spec.generator(Seed(2));
        let mut store: BTreeMap<Key, Value> = BTreeMap::new();
        let mut transfers = 0;
        let mut unmet = [0, 0];
        for _ in 0..500 {
            let op = generator.next(ClientId(0)).unwrap();
            let Op::Transaction(transaction) = &op else { panic!("expected a transaction") };
            let holds = |condition: &Condition| store.get(&condition.0).copied() == condition.1;
            let succeeded = transaction.conditions.iter().all(holds);
            for (count, condition) in unmet.iter_mut().zip(&transaction.conditions) {
                *count += u32::from(!holds(condition));
            }

            let mut results = Vec::new();
            for step in transaction.side(succeeded) {
                results.push(match step {
                    Step::Write(key, value) => {
                        store.insert(key.clone(), *value);
                        StepReply::Done
                    }
                    step => StepReply::Read(store.get(step.key()).copied()),
                });
            }
            transfers += u32::from(succeeded && !op.is_read());
            let outcome = Outcome::Ok(Reply::Transacted { succeeded, results });
            generator.completed(ClientId(0), &op, &outcome);
        }
        assert!(transfers > 200, "{transfers}");
        assert!(unmet.iter().all(|count| *count > 10), "{unmet:?}");
        assert_eq!(store.values().map(|value| value.0).sum::<i64>(), 800);
    }

    #[test]
    fn after_a_failed_opening_one_client_at_a_time_opens_the_accounts() {
        let mut generator = BankSpec { reads: 0, ..Default::default() }.generator(Seed(2));
        let failed = Outcome::Fail(splitbrain_history::operation::Reason::new("conflict"));
        let open = generator.next(ClientId(0)).unwrap();
        assert_eq!(generator.next(ClientId(1)).unwrap(), open);

        generator.completed(ClientId(0), &open, &failed);
        assert_eq!(generator.next(ClientId(2)).unwrap(), open);
        generator.completed(ClientId(1), &open, &failed);
        assert!(generator.next(ClientId(1)).unwrap().is_read());

        generator.completed(ClientId(2), &open, &failed);
        assert_eq!(generator.next(ClientId(0)).unwrap(), open);
    }

    #[test]
    fn invalid_parameters_are_rejected() {
        insta::assert_snapshot!(
            BankSpec { accounts: 1, ..Default::default() }.validate().unwrap_err().to_string(),
            @"accounts: expected 2 to 64 (one read covers all accounts), got 1"
        );
    }
}
