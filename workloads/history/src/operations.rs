//! A history's operations, with the invariants that checkers rely on.
//!
//! Checkers index operations by ID and compare sequence numbers without validation, so misordered
//! operations could produce a false pass. [`Operations::new`] therefore sorts and validates
//! operations from outside the crate. For example, it rejects an operation that is invoked at
//! sequence number 5 but completes at 3. The file readers validate while parsing.

use std::ops::Deref;

use super::{Operation, OperationId};
use crate::operation::Outcome;

/// The largest sequence number. Checkers use larger numbers for "after all events".
pub const SEQ_MAX: u64 = u64::MAX >> 1;

/// Operations in invocation order, with consecutive IDs from 0. All sequence numbers are distinct,
/// each completion follows its invocation, and each reply fits its request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Operations(Vec<Operation>);

/// Describes which [`Operations`] invariant was violated. The field `what` names the operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages document the fields")]
pub enum InvalidOperations {
    /// An operation did not complete after its invocation.
    #[error(
        "{what}: completed at sequence number {completed}, but invoked at sequence number {invoked}; expected every \
         operation to end after it began"
    )]
    Backwards { what: String, invoked: u64, completed: u64 },
    /// Two events have the same sequence number.
    #[error(
        "{what}: sequence number {seq} is also used by another event; expected a different one for every \
         event. Number the events one by one; if events have the same time, number invocations \
         first"
    )]
    DuplicateSeq { what: String, seq: u64 },
    /// An operation has a definite outcome but no completion.
    #[error(
        "{what}: has a response, but no completion; expected the event at which the response came"
    )]
    MissingCompletion { what: String },
    /// A reply does not fit its request.
    #[error("{what}: the response {reply} does not match the operation")]
    MismatchedReply { what: String, reply: String },
    /// A sequence number exceeds [`SEQ_MAX`].
    #[error("{what}: sequence number {seq}; expected at most {SEQ_MAX}")]
    SeqTooLarge { what: String, seq: u64 },
    /// There are more operations than IDs.
    #[error("{count} operations; expected at most {}", u32::MAX)]
    TooMany { count: usize },
}

impl Operations {
    /// Sorts operations by invocation, assigns their IDs and validates them, in O(n log n) time.
    pub fn new(mut operations: Vec<Operation>) -> Result<Self, InvalidOperations> {
        if u32::try_from(operations.len()).is_err() {
            return Err(InvalidOperations::TooMany { count: operations.len() });
        }
        operations.sort_by_key(|operation| operation.invoked.seq);
        for (operation, id) in operations.iter_mut().zip(0..) {
            operation.id = OperationId(id);
        }
        check(&operations)?;
        Ok(Operations(operations))
    }

    /// Wraps operations that already satisfy the invariants.
    pub fn in_order(operations: Vec<Operation>) -> Self {
        debug_assert_eq!(check(&operations), Ok(()));
        Operations(operations)
    }

    /// Unwraps the operations.
    pub fn into_vec(self) -> Vec<Operation> {
        self.0
    }
}

impl Deref for Operations {
    type Target = [Operation];

    #[inline]
    fn deref(&self) -> &[Operation] {
        &self.0
    }
}

impl<'a> IntoIterator for &'a Operations {
    type Item = &'a Operation;
    type IntoIter = std::slice::Iter<'a, Operation>;

    #[inline]
    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

/// Checks the invariants of [`Operations`].
fn check(operations: &[Operation]) -> Result<(), InvalidOperations> {
    operations.iter().try_for_each(check_completion)?;
    check_sequence_numbers(operations)
}

/// Checks that an operation's completion follows its invocation, and that its outcome fits.
fn check_completion(operation: &Operation) -> Result<(), InvalidOperations> {
    let invoked = operation.invoked.seq;
    if let Some(completed) = operation.completed.map(|stamp| stamp.seq)
        && completed <= invoked
    {
        return Err(InvalidOperations::Backwards { what: describe(operation), invoked, completed });
    }

    match &operation.outcome {
        Outcome::Ok(_) | Outcome::Fail(_) if operation.completed.is_none() => {
            Err(InvalidOperations::MissingCompletion { what: describe(operation) })
        }
        Outcome::Ok(reply) if !operation.op.is_answered_by(reply) => {
            Err(InvalidOperations::MismatchedReply {
                what: describe(operation),
                reply: format!("{reply:?}"),
            })
        }
        _ => Ok(()),
    }
}

/// Checks that the sequence numbers of all events are distinct and at most [`SEQ_MAX`].
fn check_sequence_numbers(operations: &[Operation]) -> Result<(), InvalidOperations> {
    // Each sequence number with its operation's index.
    let mut events: Vec<(u64, usize)> = Vec::with_capacity(2 * operations.len());
    for (index, operation) in operations.iter().enumerate() {
        events.push((operation.invoked.seq, index));
        events.extend(operation.completed.map(|stamp| (stamp.seq, index)));
    }
    events.sort_unstable();

    if let Some(pair) = events.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        let (seq, index) = pair[1];
        return Err(InvalidOperations::DuplicateSeq { what: describe(&operations[index]), seq });
    }

    if let Some((seq, index)) = events.last().copied()
        && seq > SEQ_MAX
    {
        return Err(InvalidOperations::SeqTooLarge { what: describe(&operations[index]), seq });
    }
    Ok(())
}

/// Names an operation in an error: `c2 "read r1"`.
fn describe(operation: &Operation) -> String {
    format!("{} \"{}\"", operation.client, operation.op)
}

#[cfg(test)]
mod tests {
    use crate::testing;

    use super::*;
    use crate::operation::{Reason, Reply, Value};

    use crate::{Micros, Timestamp};

    /// Returns a history with a stale read, in reverse order and with wrong IDs.
    fn shuffled() -> Vec<Operation> {
        let lines = "
            c1 n1 10-20 write r1=1
            c1 n1 30-40 write r1=2
            c2 n2 50-60 read r1=1
            c2 n2 70-80 read r1=2
            ";
        let mut operations = testing::history("register", lines).operations.into_vec();
        operations.reverse();
        for operation in &mut operations {
            operation.id = OperationId(7);
        }
        operations
    }

    #[test]
    fn operations_are_sorted_by_invocation() {
        let history = crate::History {
            header: testing::header("register"),
            operations: Operations::new(shuffled()).unwrap(),
            complete: true,
        };
        let ids: Vec<(u32, u64)> =
            history.operations.iter().map(|op| (op.id.0, op.invoked.seq)).collect();
        assert_eq!(ids, [(0, 0), (1, 2), (2, 4), (3, 6)]);
    }

    #[test]
    fn contradictory_operations_are_rejected_with_the_reason() {
        let stamp = |seq| Timestamp { seq, at: Micros(0) };
        let refused = |edit: &dyn Fn(&mut Operation)| {
            let mut operations = shuffled();
            edit(&mut operations[0]);
            Operations::new(operations).unwrap_err().to_string()
        };
        let refusals = [
            refused(&|op| op.completed = Some(stamp(5))),
            refused(&|op| op.completed = Some(stamp(6))),
            refused(&|op| op.invoked = stamp(5)),
            refused(&|op| op.completed = None),
            refused(&|op| {
                op.outcome = Outcome::Fail(Reason::new("no-leader"));
                op.completed = None;
            }),
            refused(&|op| op.outcome = Outcome::Ok(Reply::Incremented(Value(1)))),
            refused(&|op| op.completed = Some(stamp(u64::MAX))),
        ];
        insta::assert_snapshot!(refusals.join("\n"), @r#"
        c2 "read r1": completed at sequence number 5, but invoked at sequence number 6; expected every operation to end after it began
        c2 "read r1": completed at sequence number 6, but invoked at sequence number 6; expected every operation to end after it began
        c2 "read r1": sequence number 5 is also used by another event; expected a different one for every event. Number the events one by one; if events have the same time, number invocations first
        c2 "read r1": has a response, but no completion; expected the event at which the response came
        c2 "read r1": has a response, but no completion; expected the event at which the response came
        c2 "read r1": the response Incremented(Value(1)) does not match the operation
        c2 "read r1": sequence number 18446744073709551615; expected at most 9223372036854775807
        "#);
    }
}
