//! Checks that the general search can decide long histories with deletes, and with failed
//! compare-and-sets that don't say what they saw.

use std::sync::LazyLock;

use rand::RngExt;
use splitbrain_history::operation::{Consistency, Op, Outcome, Reason, Reply, Value};
use splitbrain_history::seed::{Seed, Stream};
use splitbrain_history::testing::long_tests::cases;
use splitbrain_history::verdict::Verdict;
use splitbrain_history::{Micros, Operation, OperationId, Timestamp};

use crate::linearizable::check_registers;
use crate::linearizable::testing::witness_registers;
use crate::recheck::testing::replay;
use crate::recheck::testing::{complete, invoked, key};
use crate::search::Budget;

static OPERATIONS: LazyLock<usize> = LazyLock::new(|| cases(100_000));

/// One client's state.
enum ClientState {
    Free,
    Invoked(usize),
    Applied(usize, Reply),
}

/// Generates a history of a correct register whose clients nearly always have an operation open.
/// Three percent are deletes, and half the failed compare-and-sets do not report what they saw.
fn busy(clients: usize, seed: u64) -> Vec<Operation> {
    let mut random = Seed(seed).stream("windows");
    let mut states: Vec<ClientState> = (0..clients).map(|_| ClientState::Free).collect();
    let mut operations: Vec<Operation> = Vec::new();
    let (mut held, mut before, mut seq) = (None, None, 0);
    while operations.len() < *OPERATIONS
        || states.iter().any(|state| !matches!(state, ClientState::Free))
    {
        let client = random.random_range(0..clients);
        let stamp = Timestamp { seq, at: Micros(seq) };
        match std::mem::replace(&mut states[client], ClientState::Free) {
            ClientState::Free if operations.len() == *OPERATIONS => continue,
            ClientState::Free => {
                let expect = [held, held, before][random.random_range(0..3)];
                states[client] = ClientState::Invoked(operations.len());
                operations.push(random_operation(&mut random, operations.len(), expect, stamp));
                seq += 1;
            }
            ClientState::Invoked(index) => {
                let (reply, now) = answer(&operations[index].op, held);
                if now != held {
                    (before, held) = (held, now);
                }
                let is_lost = random.random_range(0..100) == 0 && !operations[index].op.is_read();
                if !is_lost {
                    states[client] = ClientState::Applied(index, reply);
                }
            }
            ClientState::Applied(index, reply) => {
                let is_refused = matches!(reply, Reply::Compared { swapped: false, .. });
                operations[index].outcome = if is_refused && random.random_range(0..2) == 0 {
                    Outcome::Fail(Reason::new(Reason::MISMATCH))
                } else {
                    Outcome::Ok(reply)
                };
                operations[index].completed = Some(stamp);
                seq += 1;
            }
        }
    }
    operations
}

fn random_operation(
    random: &mut Stream,
    index: usize,
    expect: Option<Value>,
    at: Timestamp,
) -> Operation {
    let value = Value(index as i64);
    let key = key("r");
    let op = match random.random_range(0..100) {
        0..3 => Op::Delete { key },
        3..40 => Op::Write { key, value },
        40..60 => Op::CompareAndSet { key, expect, value },
        _ => Op::Read { key, consistency: Consistency::Linearizable },
    };
    invoked(index as u32, op, at)
}

/// Returns a register's reply and its new value.
fn answer(op: &Op, held: Option<Value>) -> (Reply, Option<Value>) {
    match op {
        Op::Read { .. } => (Reply::Read(held), held),
        Op::Write { value, .. } => (Reply::Written, Some(*value)),
        Op::Delete { .. } => (Reply::Deleted, None),
        Op::CompareAndSet { expect, value, .. } if *expect == held => {
            (Reply::Compared { swapped: true, observed: held }, Some(*value))
        }
        _ => (Reply::Compared { swapped: false, observed: held }, held),
    }
}

#[test]
fn long_histories_with_deletes_are_decided_window_by_window() {
    for clients in [5, 20] {
        let operations = busy(clients, 1);
        let whole = complete("register", operations.clone());
        let judgement = check_registers(&whole, Budget::default());
        assert_eq!(judgement.verdict, Verdict::Pass, "{clients}: {}", judgement.summary);
        assert_eq!(judgement.counts["searched-keys"], 1);
        let orders = witness_registers(&whole, Budget::default()).unwrap();
        let orders: Vec<Vec<OperationId>> = orders.into_iter().map(|pair| pair.1).collect();
        replay::replay(&whole, &orders).unwrap();

        // Make a read in the middle return a value that was overwritten long before.
        let seen = |operation: &Operation| match operation.reply() {
            Some(Reply::Read(Some(value))) => Some(*value),
            _ => None,
        };
        let mut reads = operations
            .iter()
            .enumerate()
            .filter_map(|(at, operation)| Some((at, seen(operation)?)));
        let (_, old) = reads.find(|read| read.0 > 1_000).unwrap();
        let (middle, _) = reads.find(|read| read.0 > *OPERATIONS / 2).unwrap();
        let mut wrong = operations;
        wrong[middle].outcome = Outcome::Ok(Reply::Read(Some(old)));
        let judgement = check_registers(&complete("register", wrong), Budget::default());
        assert_eq!(judgement.verdict, Verdict::Fail, "{clients}: {}", judgement.summary);
        let anomaly = &judgement.anomalies[0];
        assert_eq!(anomaly.culprit.0 as usize, middle, "{anomaly:#?}");
        assert!(anomaly.operations.len() <= 6, "{anomaly:#?}");
    }
}
