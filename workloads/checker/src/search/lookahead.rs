//! Prunes the search by looking ahead: we can drop any state that cannot become what an upcoming
//! read returns.
//!
//! For example, if a string only gets appends, and an upcoming read returns "ab", the state "b" is
//! hopeless. We keep it only if an overwrite, such as putting "a", could still explain the read.

use super::Completion;
use super::space::view;
use crate::search::model::{CallOf, Model};

/// An index over a partition's reads and overwriting calls.
#[derive(Default)]
pub(super) struct Lookahead {
    /// The read-only calls in order of completion.
    reads: Vec<Completion>,
    /// The overwriting calls in order of invocation.
    overwrites: Vec<Overwrite>,
}

/// A call whose result does not depend on the previous state.
struct Overwrite {
    call: usize,
    began: u64,
    /// The latest completion among this overwrite and all that began before it.
    latest_end: u64,
}

/// The most pending overwrites to consider. If there are more, we stop looking ahead.
const OVERWRITES_MAX: usize = 64;

/// How many reads to look ahead. More than one per open call does not help.
const AHEAD_MAX: usize = 64;

impl Lookahead {
    /// Indexes the completed reads and the overwrites among the calls in `part`, which are in
    /// invocation order. An overwrite is a call whose result does not depend on the previous state.
    ///
    /// The search uses this index to drop any state that cannot become what an upcoming read
    /// returns, unless an overwrite can still explain that read. The index is empty if the model
    /// does not use lookahead.
    pub(super) fn new<M: Model + ?Sized>(
        model: &M,
        calls: &[CallOf<M>],
        part: &[usize],
    ) -> Lookahead {
        if !model.looks_ahead() {
            return Lookahead::default();
        }

        let mut reads = Vec::new();
        let mut overwrites = Vec::new();
        let mut latest_end = 0;
        for index in part.iter().copied() {
            let call = &calls[index];
            let (input, output) = view::<M>(call);
            if let Some(time) = call.ended
                && model.is_read_only(input, output)
            {
                reads.push(Completion { time, call: index });
            } else if model.overwrites(input, output) {
                // The running maximum tells a backward scan when all earlier overwrites have ended.
                latest_end = latest_end.max(call.ended.unwrap_or(u64::MAX));
                overwrites.push(Overwrite { call: index, began: call.began, latest_end });
            }
        }

        reads.sort_unstable();
        Lookahead { reads, overwrites }
    }

    /// Returns the reads that end at or after `now`, in order of completion.
    pub(super) fn upcoming_reads<M: Model + ?Sized>(
        &self,
        model: &M,
        calls: &[CallOf<M>],
        now: Completion,
    ) -> Vec<UpcomingRead> {
        // Reads with the same completion time and a smaller index have already ended.
        let ended = self.reads.partition_point(|read| *read < now);

        let mut upcoming = Vec::new();
        for completion in self.reads[ended..].iter().copied().take(AHEAD_MAX) {
            let Some(resets) = self.resets(model, calls, now.time, completion) else { break };
            upcoming.push(UpcomingRead { completion, resets });
        }
        upcoming
    }

    /// Returns the calls that can still explain `read`, whatever the state is at `now`. These are
    /// the overwrites that can take effect between `now` and the read's end, and whose result can
    /// become what the read returns. An overwrite is a call whose result does not depend on the
    /// previous state. Returns `None` if there are too many to examine.
    fn resets<M: Model + ?Sized>(
        &self,
        model: &M,
        calls: &[CallOf<M>],
        now: u64,
        read: Completion,
    ) -> Option<Vec<usize>> {
        // Scan backward from the last overwrite that begins before the read ends. `latest_end`
        // covers an overwrite and all earlier ones, so we can stop once it is before `now`.
        let begun = self.overwrites.partition_point(|overwrite| overwrite.began <= read.time);
        let newest_first = self.overwrites[..begun].iter().rev();
        let candidates = newest_first.take_while(|overwrite| overwrite.latest_end >= now);

        let mut resets = Vec::new();
        for (count, overwrite) in candidates.enumerate() {
            let call = &calls[overwrite.call];
            if call.ended.is_some_and(|ended| ended < now) {
                continue;
            }

            if may_lead_to(model, call, &calls[read.call]) {
                resets.push(overwrite.call);
            }
            if count >= OVERWRITES_MAX {
                return None;
            }
        }
        Some(resets)
    }
}

/// Returns whether the state after `overwrite` can become what `read` returns.
fn may_lead_to<M: Model + ?Sized>(model: &M, overwrite: &CallOf<M>, read: &CallOf<M>) -> bool {
    // An overwrite's result does not depend on the previous state, so any state will do. If the
    // model rejects the step, we don't know the result, so we can't rule it out.
    let (input, output) = view::<M>(overwrite);
    let after = model.step(&model.initial(), input, output);
    after.is_none_or(|after| model.may_become(&after, view::<M>(read)))
}

/// An upcoming read.
pub(super) struct UpcomingRead {
    pub(super) completion: Completion,
    /// Overwrites that can still explain the read from any state, unless they have taken effect
    /// already.
    pub(super) resets: Vec<usize>,
}
