//! Independent locks, which cannot be acquired while held or released while free. As in Knossos, the
//! model does not track the holder.

use splitbrain_history::operation::Key;

use crate::search::model::{Model, ONLY_KEY};

/// A lock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Mutex {
    /// Whether the lock is initially held.
    pub held: bool,
}

/// An operation on a lock. Its only response is that it completed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Input {
    /// The lock's name.
    pub key: Key,
    /// The request.
    pub action: Action,
}

/// A request to a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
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
        match input.action {
            Action::Acquire => (!*held).then_some(true),
            Action::RefusedAcquire => held.then_some(true),
            Action::Release => held.then_some(false),
        }
    }

    fn partition<'a>(&self, input: &'a Input) -> Option<&'a Key> {
        Some(&input.key)
    }

    fn state_after(&self, input: &Input, output: Option<&()>) -> Option<bool> {
        output.map(|()| input.action != Action::Release)
    }

    fn show_state(&self, held: &bool) -> String {
        if *held { "held".to_string() } else { "free".to_string() }
    }

    fn show_call(&self, input: &Input, output: Option<&()>) -> String {
        let name =
            if input.key.as_str() == ONLY_KEY { String::new() } else { format!(" {}", input.key) };
        let asked = match input.action {
            Action::Acquire => "acquire",
            Action::RefusedAcquire => return format!("acquire{name}: refused"),
            Action::Release => "release",
        };
        match output {
            Some(()) => format!("{asked}{name}: ok"),
            None => format!("{asked}{name}, unknown"),
        }
    }
}
