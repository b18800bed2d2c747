//! Which writes of a register the final value can have replaced, if all writes have one order.
//!
//! In such an order, the updates that follow a write lead from its value to the final value. An
//! unconditional write can follow any value, but a compare-and-set only the one that it expects. So a write
//! is lost if there is no such path among the updates that had not ended when it was sent:
//!
//! ```text
//!   write 1, write 2, cas 1->3, cas 3->1, final read: 1        nothing leads from 2 to 1
//! ```
//!
//! The order of the updates within a path is not checked, so only certain losses are found. One search from
//! the final values finds, for each value, the path whose earliest end is latest (M. Pollack, "The maximum
//! capacity through a network", 1960).

use std::collections::BinaryHeap;

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::Operation;
use splitbrain_history::operation::{Op, Value};

use super::{is_rejected, observed, written};
use crate::support::time::{LogicalTime, NEVER, begin, end};

/// The paths of updates that lead to a final value. The deadline of a path is the earliest end of its
/// updates: it cannot follow a write that was sent later.
#[derive(Default)]
pub(super) struct Successors<'h> {
    /// The latest deadline of the paths of compare-and-sets from each value. `None` is the absent key.
    deadlines: FxHashMap<Option<Value>, LogicalTime>,
    /// The latest deadline of the paths that begin with an unconditional write.
    unconditional_deadline: LogicalTime,
    /// The write with which that path begins.
    pub(super) unconditional_write: Option<&'h Operation>,
}

impl<'h> Successors<'h> {
    /// Finds the paths among the operations of one register to the values of its final `reads`.
    pub(super) fn new(operations: &[&'h Operation], reads: &[&Operation]) -> Self {
        let last_read_end = reads.iter().map(|read| end(read)).max().unwrap_or(NEVER);
        let mut writers: FxHashMap<Option<Value>, Vec<&'h Operation>> = FxHashMap::default();
        for &write in operations {
            let Some(value) = written(write) else { continue };
            if !is_rejected(write) && begin(write) < last_read_end {
                writers.entry(value).or_default().push(write);
            }
        }
        let written_values: FxHashSet<Option<Value>> = writers.keys().copied().collect();

        let mut successors = Successors::default();
        let final_values = reads.iter().filter_map(|read| observed(read));
        let mut pending: BinaryHeap<_> = final_values.map(|value| (NEVER, value)).collect();
        while let Some((deadline, value)) = pending.pop() {
            // The first deadline of a value is its latest, and only then are its writers still there.
            successors.deadlines.entry(value).or_insert(deadline);
            for write in writers.remove(&value).unwrap_or_default() {
                let deadline = deadline.min(end(write));
                // If nothing wrote the expected value, the anomaly is the answer of the compare-and-set,
                // and it is not known what it replaced.
                if let Op::CompareAndSet { expect, .. } = write.op
                    && (expect.is_none() || written_values.contains(&expect))
                {
                    pending.push((deadline, expect));
                } else if deadline > successors.unconditional_deadline {
                    successors.unconditional_deadline = deadline;
                    successors.unconditional_write = Some(write);
                }
            }
        }
        successors
    }

    /// Returns whether `write` wrote a final value, or a path to one can have followed it.
    pub(super) fn can_follow(&self, write: &Operation) -> bool {
        let by_swaps = written(write).and_then(|value| self.deadlines.get(&value).copied());
        begin(write) < self.unconditional_deadline.max(by_swaps.unwrap_or(0))
    }
}
