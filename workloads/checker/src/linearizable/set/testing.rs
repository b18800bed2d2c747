//! Constructs a linearization of sets, so that tests can verify a pass.

use splitbrain_history::verdict::Verdict;
use splitbrain_history::{History, OperationId};

use super::{SetHistory, check_set};
use crate::linearizable::testing::NoWitness;
use crate::listings::Lookups;
use crate::support::Undecidable;
use crate::support::time::{LogicalTime, NEVER};

/// Returns a linearization of all sets, one set after another, for `recheck::testing::replay` to
/// verify. Fails if the history has none.
pub(crate) fn witness_set(history: &History) -> Result<Vec<OperationId>, NoWitness> {
    if !history.complete {
        return Err(Undecidable::Truncated.into());
    }
    let judgement = check_set(history);
    if judgement.verdict == Verdict::Fail {
        return Err(NoWitness::NotLinearizable);
    }
    let lookups = Lookups::collect(history);
    Ok(SetHistory::all(history, &lookups)?.iter().flat_map(SetHistory::witness).collect())
}

/// An operation in a linearization. Sorting by these fields, in order, gives the operation order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Placement {
    /// For a list, its size. For an add, the size of the smallest list that contains its element.
    size: usize,
    /// An add sorts before the lists with the same size.
    is_list: bool,
    begin: LogicalTime,
    id: OperationId,
}

impl SetHistory<'_> {
    /// Returns a linearization of a set that has no violation. The set only grows, so its lists
    /// (reads) are ordered by size, and each add comes right before the smallest list with its
    /// element.
    fn witness(&self) -> Vec<OperationId> {
        const NEVER_LISTED: usize = usize::MAX;

        // For each element, the size of the smallest list that has it.
        let mut smallest = vec![NEVER_LISTED; self.elements.len()];
        let mut placements = Vec::new();
        for list in &self.lists {
            let size = list.values.len();
            placements.push(Placement { size, is_list: true, begin: list.begin, id: list.id });
            for element in list.values.iter().filter_map(|value| self.by_value.get(value)) {
                smallest[*element] = smallest[*element].min(size);
            }
        }

        for (element, size) in self.elements.iter().zip(smallest) {
            // Among the adds that were never listed, acknowledged adds come last, and the rest are
            // omitted.
            let is_acknowledged = element.end != NEVER;
            if size != NEVER_LISTED || is_acknowledged {
                placements.push(Placement {
                    size,
                    is_list: false,
                    begin: element.begin,
                    id: element.add,
                });
            }
        }

        // By size, then adds before lists, then by invocation.
        placements.sort_unstable();
        placements.into_iter().map(|placement| placement.id).collect()
    }
}
