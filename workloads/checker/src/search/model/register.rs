//! Registers with read, write, compare-and-set and delete. Unlike the fast algorithms in
//! [`crate::linearizable`], this model allows repeated values.

use splitbrain_history::operation::{Key, Outcome, Reason, Reply, Value};
use splitbrain_history::{History, Operation, OperationId};

use crate::search::model::{Call, CallOf, CallView, Model};
pub use crate::support::register_action::Action;

/// Independent registers, one per key, all initially absent.
#[derive(Clone, Copy, Debug, Default)]
pub struct Register;

/// A request to a register.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Input {
    /// The register.
    pub key: Key,
    /// The operation.
    pub action: Action,
}

/// A register's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Output {
    /// A read returned this value.
    Held(Option<Value>),
    /// A write succeeded.
    Written,
    /// A compare-and-set succeeded, and observed this previous value.
    Swapped(Option<Value>),
    /// A compare-and-set did not match, and observed this value.
    Refused(Option<Value>),
    /// A compare-and-set did not match, and did not return the value.
    RefusedSilently,
}

impl Model for Register {
    type State = Option<Value>;
    type Input = Input;
    type Output = Output;

    fn initial(&self) -> Option<Value> {
        None
    }

    fn step(
        &self,
        held: &Option<Value>,
        input: &Input,
        output: Option<&Output>,
    ) -> Option<Option<Value>> {
        let (after, is_right) = match (input.action, output) {
            (Action::Read, Some(Output::Held(seen))) => (*held, seen == held),
            (Action::Write(value), Some(Output::Written) | None) => (value, true),
            (Action::CompareAndSet(expect, value), Some(Output::Swapped(seen))) => {
                (Some(value), *held == expect && seen == held)
            }
            (Action::CompareAndSet(expect, _), Some(Output::Refused(seen))) => {
                (*held, *held != expect && seen == held)
            }
            (Action::CompareAndSet(expect, _), Some(Output::RefusedSilently)) => {
                (*held, *held != expect)
            }
            (Action::CompareAndSet(expect, value), None) if *held == expect => (Some(value), true),
            (_, None) => (*held, true),
            _ => (*held, false),
        };

        is_right.then_some(after)
    }

    fn partition<'a>(&self, input: &'a Input) -> Option<&'a Key> {
        Some(&input.key)
    }

    fn is_read_only(&self, input: &Input, output: Option<&Output>) -> bool {
        match input.action {
            Action::Read => true,
            Action::Write(_) => false,
            Action::CompareAndSet(..) => {
                matches!(output, Some(Output::Refused(_) | Output::RefusedSilently))
            }
        }
    }

    /// Returns whether the value that `cause` wrote could explain the output of `observer`, the way
    /// a write of 7 explains a read that returns 7. A counterexample keeps these causes.
    fn explains(
        &self,
        (cause, cause_output): CallView<'_, Self>,
        (observer, output): CallView<'_, Self>,
    ) -> bool {
        if self.is_read_only(cause, cause_output) {
            return false;
        }
        let written = match cause.action {
            Action::Read => return false,
            Action::Write(value) => value,
            Action::CompareAndSet(_, value) => Some(value),
        };

        match (observer.action, output) {
            (Action::Read, Some(Output::Held(value))) => *value == written,
            // `value` is the previous value that the store reported. It only differs from `expect`
            // if the response is wrong, and then writes of either value count.
            (Action::CompareAndSet(expect, _), Some(Output::Swapped(value))) => {
                written == expect || written == *value
            }
            (Action::CompareAndSet(..), Some(Output::Refused(value))) => *value == written,
            // This mismatch does not say which value it found, so any value except the expected one
            // explains it.
            (Action::CompareAndSet(expect, _), Some(Output::RefusedSilently)) => written != expect,
            // A compare-and-set with an unknown outcome can only take effect if it finds the
            // expected value.
            (Action::CompareAndSet(expect, _), None) => written == expect,
            (Action::Read | Action::Write(_), _) => false,
            // An output with the wrong form is illegal regardless of other calls.
            (Action::CompareAndSet(..), Some(Output::Held(_) | Output::Written)) => false,
        }
    }

    fn overwrites(&self, input: &Input, output: Option<&Output>) -> bool {
        match input.action {
            Action::Read => false,
            Action::Write(_) => true,
            Action::CompareAndSet(..) => matches!(output, Some(Output::Swapped(_))),
        }
    }

    fn describes_states(&self) -> bool {
        true
    }

    fn required_state(&self, input: &Input, output: Option<&Output>) -> Option<Option<Value>> {
        match (input.action, output) {
            (Action::Read, Some(Output::Held(seen))) => Some(*seen),
            (Action::CompareAndSet(..), Some(Output::Swapped(seen) | Output::Refused(seen))) => {
                Some(*seen)
            }
            (Action::CompareAndSet(expect, _), None) => Some(expect),
            _ => None,
        }
    }

    fn written_state(&self, input: &Input, output: Option<&Output>) -> Option<Option<Value>> {
        match (input.action, output) {
            (Action::Write(value), _) => Some(value),
            (Action::CompareAndSet(_, value), Some(Output::Swapped(_)) | None) => Some(Some(value)),
            _ => None,
        }
    }

    fn excluded_state(&self, input: &Input, output: Option<&Output>) -> Option<Option<Value>> {
        match (input.action, output) {
            (Action::CompareAndSet(expect, _), Some(Output::RefusedSilently)) => Some(expect),
            _ => None,
        }
    }

    fn state_after(&self, input: &Input, output: Option<&Output>) -> Option<Option<Value>> {
        output.and_then(|_| {
            self.written_state(input, output).or_else(|| self.required_state(input, output))
        })
    }

    fn show_state(&self, state: &Option<Value>) -> String {
        text(*state)
    }

    fn show_call(&self, input: &Input, output: Option<&Output>) -> String {
        let asked = match input.action {
            Action::Read => format!("read {}", input.key),
            Action::Write(Some(value)) => format!("write {}={value}", input.key),
            Action::Write(None) => format!("delete {}", input.key),
            Action::CompareAndSet(expect, value) => {
                format!("cas {} {}->{value}", input.key, text(expect))
            }
        };
        match output {
            None => format!("{asked}, unknown"),
            Some(Output::Held(value)) => format!("{asked}: {}", text(*value)),
            Some(Output::Written) => format!("{asked}: ok"),
            Some(Output::Swapped(_)) => format!("{asked}: swapped"),
            Some(Output::Refused(value)) => format!("{asked}: refused, saw {}", text(*value)),
            Some(Output::RefusedSilently) => format!("{asked}: refused"),
        }
    }
}

fn text(value: Option<Value>) -> String {
    value.map_or_else(|| "absent".to_string(), |value| value.to_string())
}

/// Converts operations to calls, each paired with its ID. Omits operations that carry no
/// information: local reads, reads without a response, failed operations, and operations on other
/// data types.
pub fn calls(history: &History, ids: &[OperationId]) -> Vec<(OperationId, CallOf<Register>)> {
    ids.iter().filter_map(|id| Some((*id, to_call(history.operation(*id))?))).collect()
}

/// Converts an operation to a register call, or returns `None` if it tells us nothing about a
/// register.
fn to_call(operation: &Operation) -> Option<CallOf<Register>> {
    // A local read may be stale, so it needs no place in the order.
    if operation.op.is_local() {
        return None;
    }
    let action = Action::of(&operation.op)?;

    let is_swap = matches!(action, Action::CompareAndSet(..));
    let output = match &operation.outcome {
        Outcome::Ok(Reply::Read(seen)) => Some(Output::Held(*seen)),
        Outcome::Ok(Reply::Written | Reply::Deleted) => Some(Output::Written),
        Outcome::Ok(Reply::Compared { swapped: true, observed }) => {
            Some(Output::Swapped(*observed))
        }
        Outcome::Ok(Reply::Compared { swapped: false, observed }) => {
            Some(Output::Refused(*observed))
        }
        // Unlike other failures, a mismatch shows that the register did not hold the expected value.
        Outcome::Fail(reason) if is_swap && &*reason.0 == Reason::MISMATCH => {
            Some(Output::RefusedSilently)
        }
        // A write with an unknown outcome may have taken effect, so it becomes a call without an
        // output.
        Outcome::Info(_) if !operation.op.is_read() => None,
        Outcome::Ok(_) | Outcome::Fail(_) | Outcome::Info(_) => return None,
    };

    Some(Call {
        client: operation.client,
        input: Input { key: operation.op.key().clone(), action },
        output,
        began: operation.invoked.seq,
        ended: operation.ended(),
    })
}
