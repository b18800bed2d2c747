//! Counters whose additions can have any size, and do not return the sum. For increments that
//! return the sum, [`crate::types::counter`] has a near-linear checker.

use splitbrain_history::operation::Key;

use crate::search::model::{CallView, Model};

/// Independent counters, one per key.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counter {
    /// Every counter's initial value.
    pub initial: i64,
}

/// A request to a counter.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Input {
    /// The counter.
    pub key: Key,
    /// The operation.
    pub action: Action,
}

/// An operation on a counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Adds an amount, which may be negative.
    Add(i64),
    /// Reads the sum.
    Read,
}

/// A counter's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Output {
    /// An addition succeeded.
    Done,
    /// A read returned this sum.
    Sum(i64),
}

impl Model for Counter {
    type State = i64;
    type Input = Input;
    type Output = Output;

    fn initial(&self) -> i64 {
        self.initial
    }

    fn step(&self, sum: &i64, input: &Input, output: Option<&Output>) -> Option<i64> {
        match (input.action, output) {
            (Action::Add(by), None | Some(Output::Done)) => Some(sum.wrapping_add(by)),
            (Action::Read, Some(Output::Sum(seen))) => (seen == sum).then_some(*sum),
            (Action::Read, None) => Some(*sum),
            (Action::Add(_), Some(Output::Sum(_))) | (Action::Read, Some(Output::Done)) => None,
        }
    }

    fn partition<'a>(&self, input: &'a Input) -> Option<&'a Key> {
        Some(&input.key)
    }

    fn is_read_only(&self, input: &Input, _: Option<&Output>) -> bool {
        matches!(input.action, Action::Read | Action::Add(0))
    }

    fn explains(&self, (cause, _): CallView<'_, Self>, (seen, output): CallView<'_, Self>) -> bool {
        let adds = !self.is_read_only(cause, None);
        adds && seen.action == Action::Read && output.is_some()
    }

    fn state_after(&self, _: &Input, output: Option<&Output>) -> Option<i64> {
        match output {
            Some(Output::Sum(sum)) => Some(*sum),
            _ => None,
        }
    }

    fn show_state(&self, sum: &i64) -> String {
        sum.to_string()
    }

    fn show_call(&self, input: &Input, output: Option<&Output>) -> String {
        let key = &input.key;
        let is_named = key.as_str() != super::ONLY_KEY;
        let asked = match input.action {
            Action::Add(by) if is_named => format!("add {by} to {key}"),
            Action::Add(by) => format!("add {by}"),
            Action::Read if is_named => format!("read {key}"),
            Action::Read => "read".to_string(),
        };
        match output {
            Some(Output::Done) => format!("{asked}: ok"),
            Some(Output::Sum(sum)) => format!("{asked}: {sum}"),
            None => format!("{asked}, unknown"),
        }
    }
}
