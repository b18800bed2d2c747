//! Works out which writes a register's final value could have replaced, when there is a single
//! write order.
//!
//! With a single order, the updates after a write must lead from its value to the final value. An
//! unconditional write can follow any value, but a compare-and-set can only follow the value that
//! it expects. So a write is lost if there is no such path among the updates that had not ended
//! when it was sent:
//!
//! ```text
//!   write 1, write 2, cas 1->3, cas 3->1, final read: 1        nothing leads from 2 to 1
//! ```
//!
//! We don't check the order of updates within a path, so we only find losses that are certain. A
//! single search backward from the final values finds, for each value, the path whose earliest end
//! is latest (M. Pollack, "The maximum capacity through a network", 1960).

use std::collections::BinaryHeap;

use rustc_hash::{FxHashMap, FxHashSet};
use splitbrain_history::Operation;
use splitbrain_history::operation::{Op, Value};

use super::{is_rejected, observed, written};
use crate::support::time::{LogicalTime, NEVER, begin, end};

/// The update paths that lead to a final value. A path's deadline is the earliest end among its
/// updates: the path cannot follow a write that was sent after that.
#[derive(Default)]
pub(super) struct Successors<'h> {
    /// For each value, the latest deadline among the compare-and-set paths that start from it.
    /// `None` is the absent key.
    deadlines: FxHashMap<Option<Value>, LogicalTime>,
    /// The latest deadline among the paths that start with an unconditional write.
    unconditional_deadline: LogicalTime,
    /// The write that starts the path with `unconditional_deadline`.
    pub(super) unconditional_write: Option<&'h Operation>,
}

impl<'h> Successors<'h> {
    /// Finds the paths through one register's operations that lead to the values in its final
    /// `reads`.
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
            // We reach each value with its latest deadline first. On later visits, its writers are
            // already gone.
            successors.deadlines.entry(value).or_insert(deadline);
            for write in writers.remove(&value).unwrap_or_default() {
                let deadline = deadline.min(end(write));
                // If nothing wrote the expected value, the compare-and-set's own response is the
                // anomaly, and we don't know what it replaced.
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

    /// Returns whether `write` wrote a final value, or a path to a final value could have followed
    /// it.
    pub(super) fn can_follow(&self, write: &Operation) -> bool {
        let by_swaps = written(write).and_then(|value| self.deadlines.get(&value).copied());
        begin(write) < self.unconditional_deadline.max(by_swaps.unwrap_or(0))
    }
}
