//! The operations that a register has.
//!
//! The general search and the version chains both get them from [`Action::of`]. So does the check
//! that leaves a history with any other operation undecided, `versions::beyond_registers`.

use splitbrain_history::operation::{Op, Value};

/// An operation on a register. `None` means absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Reads the value.
    Read,
    /// Writes a value, or deletes it.
    Write(Option<Value>),
    /// Writes the second value if the register holds the first.
    CompareAndSet(Option<Value>, Value),
}

impl Action {
    /// Returns `None` for an operation that registers don't support.
    #[inline]
    pub(crate) fn of(op: &Op) -> Option<Action> {
        match *op {
            Op::Read { .. } => Some(Action::Read),
            Op::Write { value, .. } => Some(Action::Write(Some(value))),
            Op::Delete { .. } => Some(Action::Write(None)),
            Op::CompareAndSet { expect, value, .. } => Some(Action::CompareAndSet(expect, value)),
            _ => None,
        }
    }
}
