//! Sets with add, remove, contains and read. Unlike [`crate::checker::linearizable::check_set`],
//! this model allows an element to be added and removed repeatedly.

use std::collections::BTreeSet;

use crate::model::{CallView, Model};
use crate::operation::{Key, Value};

/// Independent sets, one per key, all initially empty.
#[derive(Clone, Copy, Debug, Default)]
pub struct Set;

/// A request to a set.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Input {
    /// The set.
    pub key: Key,
    /// The operation.
    pub action: Action,
}

/// An operation on a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    /// Adds an element, unless it is present.
    Add(Value),
    /// Removes an element, if it is present.
    Remove(Value),
    /// Tests whether an element is present.
    Contains(Value),
    /// Reads all elements.
    Read,
}

/// A set's response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Output {
    /// An add or remove succeeded.
    Done,
    /// Whether the element was present.
    Contained(bool),
    /// All elements, in any order. A duplicate is always illegal.
    Held(Vec<Value>),
}

impl Model for Set {
    type State = BTreeSet<Value>;
    type Input = Input;
    type Output = Output;

    fn initial(&self) -> BTreeSet<Value> {
        BTreeSet::new()
    }

    /// Returns the elements after a call on a set with the elements `held`, or `None` if the call cannot
    /// have this output. An `output` of `None` is unknown, and matches any response.
    fn step(
        &self,
        held: &BTreeSet<Value>,
        input: &Input,
        output: Option<&Output>,
    ) -> Option<BTreeSet<Value>> {
        let is_right = match (input.action, output) {
            (_, None) | (Action::Add(_) | Action::Remove(_), Some(Output::Done)) => true,
            (Action::Contains(value), Some(Output::Contained(is_present))) => {
                held.contains(&value) == *is_present
            }
            // Comparing the lengths rules out duplicates.
            (Action::Read, Some(Output::Held(seen))) => {
                seen.len() == held.len()
                    && seen.iter().copied().collect::<BTreeSet<Value>>() == *held
            }
            _ => false,
        };
        if !is_right {
            return None;
        }

        let mut after = held.clone();
        match input.action {
            Action::Add(value) => {
                after.insert(value);
            }
            Action::Remove(value) => {
                after.remove(&value);
            }
            Action::Contains(_) | Action::Read => {}
        }
        Some(after)
    }

    fn partition<'a>(&self, input: &'a Input) -> Option<&'a Key> {
        Some(&input.key)
    }

    fn is_read_only(&self, input: &Input, _: Option<&Output>) -> bool {
        matches!(input.action, Action::Contains(_) | Action::Read)
    }

    fn explains(&self, (cause, _): CallView<'_, Self>, (seen, output): CallView<'_, Self>) -> bool {
        match (cause.action, seen.action, output) {
            (Action::Add(added), Action::Contains(tested), Some(Output::Contained(true))) => {
                added == tested
            }
            (Action::Remove(removed), Action::Contains(tested), Some(Output::Contained(false))) => {
                removed == tested
            }
            (Action::Add(added), Action::Read, Some(Output::Held(seen))) => seen.contains(&added),
            (Action::Remove(removed), Action::Read, Some(Output::Held(seen))) => {
                !seen.contains(&removed)
            }
            _ => false,
        }
    }

    fn state_after(&self, _: &Input, output: Option<&Output>) -> Option<BTreeSet<Value>> {
        match output {
            Some(Output::Held(seen)) => {
                let held: BTreeSet<Value> = seen.iter().copied().collect();
                (held.len() == seen.len()).then_some(held)
            }
            _ => None,
        }
    }

    fn show_state(&self, held: &BTreeSet<Value>) -> String {
        let held: Vec<String> = held.iter().map(Value::to_string).collect();
        format!("{{{}}}", held.join(" "))
    }

    fn show_call(&self, input: &Input, output: Option<&Output>) -> String {
        let asked = match input.action {
            Action::Add(value) => format!("add {value}"),
            Action::Remove(value) => format!("remove {value}"),
            Action::Contains(value) => format!("contains {value}"),
            Action::Read => "read".to_string(),
        };
        match output {
            Some(Output::Done) => format!("{asked}: ok"),
            Some(Output::Contained(is)) => format!("{asked}: {is}"),
            Some(Output::Held(seen)) => {
                let seen: Vec<String> = seen.iter().map(Value::to_string).collect();
                format!("{asked}: {{{}}}", seen.join(" "))
            }
            None => format!("{asked}, unknown"),
        }
    }
}
