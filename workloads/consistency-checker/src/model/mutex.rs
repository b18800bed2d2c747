//! A single lock, which cannot be acquired while held or released while free. As in Knossos, the
//! model does not track the holder.

use crate::model::Model;

/// A lock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Mutex {
    /// Whether the lock is initially held.
    pub held: bool,
}

/// An operation on a lock. Its only response is that it completed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Input {
    /// Acquires the lock.
    Acquire,
    /// Tries to acquire the lock and finds it held.
    RefusedAcquire,
    /// Releases the lock.
    Release,
}

impl Model for Mutex {
    type State = bool;
    type Input = Input;
    type Output = ();

    fn initial(&self) -> bool {
        self.held
    }

    fn step(&self, held: &bool, input: &Input, _: Option<&()>) -> Option<bool> {
        match input {
            Input::Acquire => (!*held).then_some(true),
            Input::RefusedAcquire => held.then_some(true),
            Input::Release => held.then_some(false),
        }
    }

    fn state_after(&self, input: &Input, output: Option<&()>) -> Option<bool> {
        output.map(|()| *input != Input::Release)
    }

    fn show_state(&self, held: &bool) -> String {
        if *held { "held".to_string() } else { "free".to_string() }
    }

    fn show_call(&self, input: &Input, output: Option<&()>) -> String {
        let asked = match input {
            Input::Acquire => "acquire",
            Input::RefusedAcquire => return "acquire: refused".to_string(),
            Input::Release => "release",
        };
        match output {
            Some(()) => format!("{asked}: ok"),
            None => format!("{asked}, unknown"),
        }
    }
}
