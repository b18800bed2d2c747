//! Works out which writes to a register could have taken effect, and how early.
//!
//! A write can take effect as soon as it is sent. A compare-and-set also needs its expected value,
//! which another compare-and-set may have to write first. For example, if `cas 1->2` is sent at 1 s
//! and `write 1` at 5 s, the register can't hold 2 before 5 s. These earliest times are shortest
//! paths from the unconditional writes (E. W. Dijkstra, "A note on two problems in connexion with
//! graphs", 1959).
//!
//! A compare-and-set has taken effect by the time it is acknowledged. If its expected value cannot
//! have existed by then, we blame its own response, rather than the later reads that return its
//! value.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use rustc_hash::FxHashMap;
use splitbrain_history::Operation;
use splitbrain_history::operation::{Op, Value};

use super::{is_acknowledged, is_rejected, written};
use crate::support::time::{LogicalTime, NEVER, begin, end};

/// A write that may have taken effect, but not before `from`.
#[derive(Clone, Copy)]
pub(super) struct PossibleWrite<'h> {
    pub(super) write: &'h Operation,
    /// The value written; `None` for a delete.
    pub(super) value: Option<Value>,
    pub(super) from: LogicalTime,
}

/// Returns the writes among one register's operations that may have taken effect, ordered by
/// `from`. Assumes that a compare-and-set may have found any value, no matter how old.
pub(super) fn possible_writes<'h>(operations: &[&'h Operation]) -> Vec<PossibleWrite<'h>> {
    possible_writes_with(operations, |_| NEVER)
}

/// Like [`possible_writes`], but a compare-and-set cannot find a value that was overwritten before
/// it began. `overwritten_at` returns when a write (or, given `None`, the initial absence) was
/// overwritten. `operations` must be in invocation order.
pub(super) fn possible_writes_with<'h>(
    operations: &[&'h Operation],
    overwritten_at: impl Fn(Option<&Operation>) -> LogicalTime,
) -> Vec<PossibleWrite<'h>> {
    let mut schedule = Schedule::new(operations);
    schedule.enable_swaps(None, 0, overwritten_at(None));

    let mut possible = Vec::new();
    let mut is_taken = vec![false; operations.len()];
    while let Some(Reverse((from, index))) = schedule.pending.pop() {
        if is_taken[index] {
            continue;
        }
        is_taken[index] = true;

        let write = operations[index];
        let value = written(write).expect("only writes are pending");
        possible.push(PossibleWrite { write, value, from });
        schedule.enable_swaps(value, from, overwritten_at(Some(write)));
    }
    possible
}

/// A time and a write's index.
type Entry = (LogicalTime, usize);

/// The writes that we haven't yet marked as possible.
#[derive(Default)]
struct Schedule {
    /// When each write becomes possible, earliest first. A write can appear twice.
    pending: BinaryHeap<Reverse<Entry>>,
    /// For each value, the compare-and-sets that are still waiting for it, in invocation order.
    waiting: FxHashMap<Option<Value>, VecDeque<Entry>>,
}

impl Schedule {
    fn new(operations: &[&Operation]) -> Schedule {
        let mut schedule = Schedule::default();
        for (index, write) in operations.iter().enumerate() {
            if written(write).is_none() || is_rejected(write) {
                continue;
            }
            let Op::CompareAndSet { expect, .. } = write.op else {
                schedule.pending.push(Reverse((begin(write), index)));
                continue;
            };

            schedule.waiting.entry(expect).or_default().push_back((begin(write), index));
            if is_acknowledged(write) {
                schedule.pending.push(Reverse((end(write), index)));
            }
        }
        schedule
    }

    /// Schedules the compare-and-sets that can find `value` while it exists, between `from` and
    /// `until`.
    fn enable_swaps(&mut self, value: Option<Value>, from: LogicalTime, until: LogicalTime) {
        let Some(waiting) = self.waiting.get_mut(&value) else { return };
        let count = waiting.partition_point(|(sent, _)| *sent <= until);
        for (sent, index) in waiting.drain(..count) {
            self.pending.push(Reverse((sent.max(from), index)));
        }
    }
}
