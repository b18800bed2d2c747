//! Several registers with atomic transactions. A read sees its own transaction's earlier writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use splitbrain_history::operation::Key;

use crate::search::model::{CallView, Model};

/// A value, as written in the history file. Values are only compared for equality.
pub type Text = Arc<str>;

/// A set of registers that transactions access atomically.
#[derive(Clone, Debug, Default)]
pub struct MultiRegister {
    /// The initial values.
    pub initial: BTreeMap<Key, Text>,
    /// The initial value of registers that are not in `initial`. If `None`, it is illegal to read
    /// them before they are written.
    pub otherwise: Option<Text>,
}

/// A transaction's steps, in execution order.
pub type Transaction = Vec<Step>;

/// One step in a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Step {
    /// Reads a register.
    Read(Key),
    /// Writes a register.
    Write(Key, Text),
}

/// The value that each step read; `None` for writes and for reads with an unknown result.
pub type ReadValues = Vec<Option<Text>>;

impl Model for MultiRegister {
    /// The registers with a known value.
    type State = BTreeMap<Key, Text>;
    type Input = Transaction;
    type Output = ReadValues;

    fn initial(&self) -> BTreeMap<Key, Text> {
        self.initial.clone()
    }

    fn step(
        &self,
        state: &BTreeMap<Key, Text>,
        steps: &Transaction,
        seen: Option<&ReadValues>,
    ) -> Option<BTreeMap<Key, Text>> {
        let mut state = state.clone();
        for (index, step) in steps.iter().enumerate() {
            match step {
                Step::Write(key, value) => {
                    state.insert(key.clone(), value.clone());
                }
                Step::Read(key) => {
                    let held = state.get(key).or(self.otherwise.as_ref());
                    if read_value(seen, index).is_some_and(|read| Some(read) != held) {
                        return None;
                    }
                }
            }
        }
        Some(state)
    }

    fn is_read_only(&self, steps: &Transaction, _: Option<&ReadValues>) -> bool {
        steps.iter().all(|step| matches!(step, Step::Read(_)))
    }

    fn explains(&self, (cause, _): CallView<'_, Self>, (steps, seen): CallView<'_, Self>) -> bool {
        let Some(seen) = seen else { return false };
        let is_written = |key: &Key, value: &Text| {
            let writes = |step: &Step| matches!(step, Step::Write(k, v) if k == key && v == value);
            cause.iter().any(writes)
        };
        steps.iter().zip(seen).any(|(step, seen)| match (step, seen) {
            (Step::Read(key), Some(value)) => is_written(key, value),
            _ => false,
        })
    }

    fn show_state(&self, state: &BTreeMap<Key, Text>) -> String {
        let held: Vec<String> = state.iter().map(|(key, text)| format!("{key}={text}")).collect();
        if held.is_empty() { "as at the beginning".to_string() } else { held.join(" ") }
    }

    fn show_call(&self, steps: &Transaction, seen: Option<&ReadValues>) -> String {
        let mut shown = Vec::new();
        for (index, step) in steps.iter().enumerate() {
            shown.push(match (step, read_value(seen, index)) {
                (Step::Write(key, value), _) => format!("write {key}={value}"),
                (Step::Read(key), Some(value)) => format!("read {key}: {value}"),
                (Step::Read(key), None) => format!("read {key}"),
            });
        }

        match seen {
            Some(_) => shown.join(", "),
            None => format!("{}, unknown", shown.join(", ")),
        }
    }
}

/// Returns the value that the step at `index` read, if it is known.
fn read_value(seen: Option<&ReadValues>, index: usize) -> Option<&Text> {
    seen?.get(index)?.as_ref()
}
