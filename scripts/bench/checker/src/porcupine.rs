//! Checks our histories with a Rust port of Porcupine, for comparison.

use std::time::Duration;

use porcupine_rs::{CheckResult, Model, Operation, check_operations_timeout};
use splitbrain_history::History;
use splitbrain_history::operation::{Op, Outcome, Reply, Value};

/// A register that starts out empty.
#[derive(Clone)]
struct Register;

#[derive(Clone, Debug)]
struct PorcupineOperation {
    op: Op,
    reply: Option<Reply>,
}

impl Model for Register {
    type State = Option<Value>;
    type Op = PorcupineOperation;
    type Metadata = ();

    fn init() -> Self::State {
        None
    }

    fn step(state: &Self::State, asked: &PorcupineOperation) -> (bool, Self::State) {
        match (&asked.op, &asked.reply) {
            (Op::Read { .. }, Some(Reply::Read(seen))) => (seen == state, *state),
            (Op::Write { value, .. }, _) => (true, Some(*value)),
            (
                Op::CompareAndSet { expect, value, .. },
                Some(Reply::Compared { swapped, observed }),
            ) => {
                let after = if *swapped { Some(*value) } else { *state };
                (observed == state && *swapped == (state == expect), after)
            }
            (Op::CompareAndSet { expect, value, .. }, _) if state == expect => (true, Some(*value)),
            _ => (true, *state),
        }
    }
}

/// Checks a history within a time limit. As Porcupine's authors recommend, operations without a
/// response complete at the end of time.
pub(crate) fn judge(history: &History, limit: Duration) -> &'static str {
    let operations: Vec<Operation<Register>> = history
        .operations
        .iter()
        .map(|operation| Operation {
            client_id: Some(operation.client.0),
            call_time: operation.invoked.seq as i64,
            return_time: operation.ended().map_or(i64::MAX, |seq| seq as i64),
            op: PorcupineOperation {
                op: operation.op.clone(),
                reply: match &operation.outcome {
                    Outcome::Ok(reply) => Some(reply.clone()),
                    Outcome::Fail(_) | Outcome::Info(_) => None,
                },
            },
            metadata: None,
        })
        .collect();
    match check_operations_timeout(&operations, limit) {
        CheckResult::Ok => "pass",
        CheckResult::Illegal => "fail",
        CheckResult::Unknown => "no answer",
    }
}
