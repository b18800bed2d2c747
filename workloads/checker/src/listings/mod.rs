//! Decides what it means that a set's final list lacks an element.
//!
//! A list may lack an element because the store lost it, because its listing is wrong, or because
//! we only got the first page. So the audit reads the element's key. That read is a *lookup*.
//!
//! | the lookup | the list was complete | the list was [cut short](cut) |
//! |---|---|---|
//! | misses the element | lost write | lost write |
//! | finds the element | stale read | undecided |
//! | got no response, or was never sent | lost write | undecided |
//!
//! A history in which no lookup found anything is judged by its lists alone.

mod cut;
mod lookups;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use splitbrain_history::operation::{Key, Op, Reply, Value};
use splitbrain_history::{History, Operation};

pub(crate) use cut::{CutSets, NAME};
pub use cut::{has_cut_lists, have_lists_stopped_growing, without_longest_lists};
pub(crate) use lookups::{Lookups, is_lookup, is_run_of_sets};

use crate::support::elements::Prefixes;
use crate::support::time::{begin, end};

/// An acknowledged add.
#[derive(Clone, Copy)]
pub(crate) struct Add<'h> {
    pub(crate) operation: &'h Operation,
    pub(crate) element: Value,
}

impl<'h> Add<'h> {
    /// Returns `None` for any other operation.
    fn of(operation: &'h Operation) -> Option<Add<'h>> {
        let Op::Write { value, .. } = operation.op else { return None };
        operation.reply().map(|_| Add { operation, element: value })
    }

    fn is_between(self, earlier: &Operation, later: &Operation) -> bool {
        end(earlier) < begin(self.operation) && end(self.operation) < begin(later)
    }
}

/// Returns the acknowledged adds in invocation order, by their set's prefix. An add to a set that
/// was never read is filed under its own key.
pub(crate) fn adds_by_set(history: &History) -> BTreeMap<&Key, Vec<Add<'_>>> {
    let prefixes = Prefixes::from_history(history);
    let mut sets: BTreeMap<&Key, Vec<Add<'_>>> = BTreeMap::new();
    for add in history.operations.iter().filter_map(Add::of) {
        sets.entry(prefixes.read_key(add.operation.op.key())).or_default().push(add);
    }
    sets
}

/// Returns the elements that a list returned; none if it got no response.
pub(crate) fn elements(list: &Operation) -> &[Value] {
    match list.reply() {
        Some(Reply::Listed(elements)) => elements,
        _ => &[],
    }
}
