//! A resource protected by fencing tokens: a register that remembers the highest token from any
//! write, and rejects writes with a lower token (Kleppmann, "How to do distributed locking", 2016).

use splitbrain_history::operation::{Token, Value};

use crate::search::model::{CallView, Model};

/// A fenced register, initially absent and without a token.
#[derive(Clone, Copy, Debug, Default)]
pub struct FencedRegister;

/// A fenced register's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FencedState {
    /// The last accepted write's value.
    pub value: Option<Value>,
    /// The highest token so far.
    pub greatest: Token,
}

/// A request to a fenced register.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// Writes a value under a token.
    Write(Value, Token),
    /// Reads the value.
    Read,
}

/// A fenced register's response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Output {
    /// The write succeeded.
    Accepted,
    /// The write was rejected because its token was stale.
    Refused,
    /// A read returned this value.
    Held(Option<Value>),
}

impl Model for FencedRegister {
    type State = FencedState;
    type Input = Input;
    type Output = Output;

    fn initial(&self) -> FencedState {
        FencedState { value: None, greatest: Token(0) }
    }

    fn step(
        &self,
        state: &FencedState,
        input: &Input,
        output: Option<&Output>,
    ) -> Option<FencedState> {
        let (answer, next) = match input {
            Input::Write(value, token) if *token >= state.greatest => {
                (Output::Accepted, FencedState { value: Some(*value), greatest: *token })
            }
            Input::Write(..) => (Output::Refused, *state),
            Input::Read => (Output::Held(state.value), *state),
        };
        output.is_none_or(|output| *output == answer).then_some(next)
    }

    fn is_read_only(&self, input: &Input, output: Option<&Output>) -> bool {
        *input == Input::Read || output == Some(&Output::Refused)
    }

    fn explains(&self, (cause, _): CallView<'_, Self>, (seen, output): CallView<'_, Self>) -> bool {
        match (cause, seen, output) {
            (Input::Write(value, _), _, Some(Output::Held(held))) => *held == Some(*value),
            (Input::Write(_, token), Input::Write(_, refused), Some(Output::Refused)) => {
                token > refused
            }
            // Removing a write cannot cause another write to be rejected.
            _ => false,
        }
    }

    fn show_state(&self, state: &FencedState) -> String {
        let value = state.value.map_or("absent".to_string(), |value| value.to_string());
        format!("{value} under token {}", state.greatest)
    }

    fn show_call(&self, input: &Input, output: Option<&Output>) -> String {
        match (input, output) {
            (Input::Write(value, token), Some(Output::Accepted)) => {
                format!("write {value} under {token}: accepted")
            }
            (Input::Write(value, token), Some(_)) => {
                format!("write {value} under {token}: refused")
            }
            (Input::Write(value, token), None) => format!("write {value} under {token}, unknown"),
            (Input::Read, Some(Output::Held(Some(value)))) => format!("read: {value}"),
            (Input::Read, Some(_)) => "read: absent".to_string(),
            (Input::Read, None) => "read, unknown".to_string(),
        }
    }
}
