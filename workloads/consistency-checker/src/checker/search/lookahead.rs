//! Lookahead: the upcoming reads rule out every state that cannot become what they return.

use super::space::view;
use crate::model::{CallOf, Model};

/// An index of the reads and the overwriting calls of a partition.
#[derive(Default)]
pub(super) struct Lookahead {
    /// The read-only calls in order of completion.
    reads: Vec<(u64, usize)>,
    /// The overwriting calls in order of invocation: the invocation, the latest completion among
    /// all so far, and the index.
    overwrites: Vec<(u64, u64, usize)>,
}

/// The limit on pending overwrites to consider. With more, lookahead stops.
const OVERWRITES_MAX: usize = 64;

/// The number of reads to look ahead. More than one per open call does not help.
const AHEAD_MAX: usize = 64;

impl Lookahead {
    pub(super) fn new<M: Model + ?Sized>(
        model: &M,
        calls: &[CallOf<M>],
        part: &[usize],
    ) -> Lookahead {
        let (mut reads, mut overwrites) = (Vec::new(), Vec::new());
        if !model.looks_ahead() {
            return Lookahead::default();
        }
        let mut last_end = 0;
        for index in part.iter().copied() {
            let call = &calls[index];
            let (input, output) = view::<M>(call);
            if let Some(end) = call.ended.filter(|_| model.is_read_only(input, output)) {
                reads.push((end, index));
            } else if model.overwrites(input, output) {
                last_end = last_end.max(call.ended.unwrap_or(u64::MAX));
                overwrites.push((call.began, last_end, index));
            }
        }
        reads.sort_unstable();
        Lookahead { reads, overwrites }
    }

    /// Returns the reads that end at or after `ending`, in order of completion.
    pub(super) fn from<M: Model + ?Sized>(
        &self,
        model: &M,
        calls: &[CallOf<M>],
        ending: (u64, usize),
    ) -> Vec<UpcomingRead> {
        // Reads with the same completion time and a smaller index have already ended.
        let next = self.reads.partition_point(|read| *read < ending);
        let reads = self.reads[next..].iter().take(AHEAD_MAX);
        reads
            .map_while(|(end, call)| {
                let unless = self.resets(model, calls, ending, (*end, *call))?;
                Some(UpcomingRead { end: *end, call: *call, unless })
            })
            .collect()
    }

    /// Returns the pending overwrites whose result can become what a read returns, or `None` if
    /// there are too many.
    fn resets<M: Model + ?Sized>(
        &self,
        model: &M,
        calls: &[CallOf<M>],
        ending: (u64, usize),
        (end, read): (u64, usize),
    ) -> Option<Vec<usize>> {
        let begun = self.overwrites.partition_point(|(began, ..)| *began <= end);
        let pending = self.overwrites[..begun].iter().rev();
        let pending = pending.take_while(|(_, last_end, _)| *last_end >= ending.0);
        let mut resets = Vec::new();
        for (count, (_, _, index)) in pending.enumerate() {
            let call = &calls[*index];
            if call.ended.is_some_and(|ended| ended < ending.0) {
                continue;
            }
            // The result of an overwrite does not depend on the previous state.
            let (input, output) = view::<M>(call);
            let after = model.step(&model.initial(), input, output);
            if after.is_none_or(|after| model.may_become(&after, view::<M>(&calls[read]))) {
                resets.push(*index);
            }
            if count == OVERWRITES_MAX {
                return None;
            }
        }
        Some(resets)
    }
}

/// An upcoming read.
pub(super) struct UpcomingRead {
    pub(super) end: u64,
    pub(super) call: usize,
    /// Overwrites that can still explain the read from any state, unless they have taken effect
    /// already.
    pub(super) unless: Vec<usize>,
}
