//! Piggybacking lets open writes take effect, along with their readers, right before an
//! unconditional write. For example, if `write 1` and `read 1` are both open, we can slip them in
//! just before `write 2`, instead of branching on them. The parent module explains why this is
//! sound.

use super::Search;
use crate::search::configuration::{Configuration, Slots};
use crate::search::model::Model;
use crate::search::space::{KindId, NOT_ALLOWED, StateId, view};

/// An open write that can take effect right before another write.
pub(super) struct Piggyback {
    slot: usize,
    /// The open read-only calls whose outputs are correct after this write.
    reads: Slots,
}

impl<M: Model + ?Sized> Search<'_, M> {
    /// Returns the open writes that can piggyback at the completion at `time`.
    pub(super) fn piggyback_at(&mut self, time: u64) -> Vec<Piggyback> {
        let model = self.space.model;
        let mut piggyback = Vec::new();
        for slot in 0..self.point.open.len() {
            let Some(open) = self.point.open[slot].filter(|open| !open.is_read_only) else {
                continue;
            };
            let (input, output) = view::<M>(&self.calls[open.call]);
            let Some(written) = model.written_state(input, output) else { continue };

            let is_unconditional = model.required_state(input, output).is_none();
            if is_unconditional && self.facts.may_piggyback(&written, time, open.end) {
                let state = self.space.intern(written);
                piggyback.push(Piggyback { slot, reads: self.correct_reads(state) });
            }
        }
        piggyback
    }

    /// Returns the open read-only calls whose outputs are correct in a state.
    fn correct_reads(&mut self, state: StateId) -> Slots {
        let mut reads: Slots = 0;
        for (slot, open) in self.point.open.iter().enumerate() {
            let Some(read) = open.filter(|open| open.is_read_only) else { continue };
            if self.space.step(state, read.kind) != NOT_ALLOWED {
                reads |= 1 << slot;
            }
        }
        reads
    }

    /// Returns whether the write in `slot` can do without its own branch: it can piggyback, and the
    /// ending call (in `target`) is neither that write nor one of its readers.
    pub(super) fn only_piggybacks(&self, slot: usize, target: usize) -> bool {
        let piggybacks = |write: &Piggyback| write.slot == slot && write.reads & (1 << target) == 0;
        slot != target && self.piggyback.iter().any(piggybacks)
    }

    /// Lets the open writes in `self.piggyback` take effect right before the next call, each with
    /// the open reads that return its value. For example, `write 1` and `read 1` can both go right
    /// before `write 2`. The next call overwrites them, so we don't update the state.
    ///
    /// `next_kind` identifies the next call's input and output. `next_slot` is its slot among the
    /// open calls, or `None` if it is an unanswered call.
    pub(super) fn apply_piggyback(
        &mut self,
        configuration: &mut Configuration,
        next_kind: KindId,
        next_slot: Option<usize>,
    ) {
        if self.piggyback.is_empty() {
            return;
        }

        // A conditional call must find its required state, so no write may be put before it.
        let next_call = &self.calls[self.space.kinds[next_kind as usize]];
        let (input, output) = view::<M>(next_call);
        if self.space.model.required_state(input, output).is_some() {
            return;
        }

        for piggyback in &self.piggyback {
            let is_next_call = next_slot == Some(piggyback.slot);
            if configuration.is_done(piggyback.slot) || is_next_call {
                continue;
            }

            // `Slots` is a set of open calls, with one bit for each.
            let write: Slots = 1 << piggyback.slot;
            let readers = configuration.pending_among(piggyback.reads);
            configuration.done |= write | readers;
            // Record the write first, then its readers.
            let after_write = self.point.extend_path(&mut self.paths, configuration.trail, write);
            configuration.trail = self.point.extend_path(&mut self.paths, after_write, readers);
        }
    }
}
