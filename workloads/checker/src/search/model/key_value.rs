//! A map from keys to strings, with get, put and append, as in Porcupine's examples.

use std::sync::Arc;

use splitbrain_history::operation::Key;

use crate::search::model::{CallView, Model};

/// Independent strings, one per key.
#[derive(Clone, Debug)]
pub struct KeyValue {
    /// Every key's initial string.
    pub initial: Arc<str>,
}

impl Default for KeyValue {
    fn default() -> Self {
        KeyValue { initial: Arc::from("") }
    }
}

/// A request for one key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Input {
    /// The key.
    pub key: Key,
    /// The operation.
    pub action: Action,
}

/// An operation on a key's string.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Reads the string.
    Get,
    /// Replaces the string.
    Put(Arc<str>),
    /// Appends to the string.
    Append(Arc<str>),
}

/// The map's response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Output {
    /// A get returned this string.
    Got(Arc<str>),
    /// A put or append succeeded.
    Done,
}

impl Model for KeyValue {
    type State = Arc<str>;
    type Input = Input;
    type Output = Output;

    fn initial(&self) -> Arc<str> {
        self.initial.clone()
    }

    fn step(&self, held: &Arc<str>, input: &Input, output: Option<&Output>) -> Option<Arc<str>> {
        match (&input.action, output) {
            (Action::Get, Some(Output::Got(seen))) => (seen == held).then(|| held.clone()),
            (Action::Get, None) => Some(held.clone()),
            (Action::Put(text), Some(Output::Done) | None) => Some(text.clone()),
            (Action::Append(text), Some(Output::Done) | None) => {
                Some(Arc::from(format!("{held}{text}")))
            }
            (Action::Get, Some(Output::Done))
            | (Action::Put(_) | Action::Append(_), Some(Output::Got(_))) => None,
        }
    }

    fn partition<'a>(&self, input: &'a Input) -> Option<&'a Key> {
        Some(&input.key)
    }

    fn is_read_only(&self, input: &Input, _: Option<&Output>) -> bool {
        input.action == Action::Get
    }

    /// A get's result contains the last put before it, and all appends since then.
    fn explains(&self, (cause, _): CallView<'_, Self>, (_, output): CallView<'_, Self>) -> bool {
        match (&cause.action, output) {
            (Action::Put(text) | Action::Append(text), Some(Output::Got(seen))) => {
                seen.contains(&**text)
            }
            _ => false,
        }
    }

    fn overwrites(&self, input: &Input, _: Option<&Output>) -> bool {
        matches!(input.action, Action::Put(_))
    }

    fn looks_ahead(&self) -> bool {
        true
    }

    /// Appends only make a string longer.
    fn may_become(&self, held: &Arc<str>, (_, output): CallView<'_, Self>) -> bool {
        match output {
            Some(Output::Got(seen)) => seen.starts_with(&**held),
            Some(Output::Done) | None => true,
        }
    }

    fn state_after(&self, input: &Input, output: Option<&Output>) -> Option<Arc<str>> {
        match (&input.action, output) {
            (_, Some(Output::Got(seen))) => Some(seen.clone()),
            (Action::Put(text), Some(Output::Done)) => Some(text.clone()),
            _ => None,
        }
    }

    fn show_state(&self, state: &Arc<str>) -> String {
        shortened(state)
    }

    fn show_call(&self, input: &Input, output: Option<&Output>) -> String {
        let key = &input.key;
        let asked = match &input.action {
            Action::Get => format!("get {key}"),
            Action::Put(text) => format!("put {key} {}", shortened(text)),
            Action::Append(text) => format!("append {key} {}", shortened(text)),
        };
        match output {
            Some(Output::Got(text)) => format!("{asked}: {}", shortened(text)),
            Some(Output::Done) => format!("{asked}: ok"),
            None => format!("{asked}, unknown"),
        }
    }
}

/// How many characters to show from a long string. We show the end, because that is where appends
/// differ.
const SHOWN: usize = 32;

fn shortened(text: &str) -> String {
    let count = text.chars().count();
    match count.checked_sub(SHOWN) {
        None | Some(0) => format!("{text:?}"),
        Some(left_out) => {
            let end: String = text.chars().skip(left_out).collect();
            format!("({left_out} more) {end:?}")
        }
    }
}
