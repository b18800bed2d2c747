//! Piggybacking: open writes that take effect, with their readers, right before an unconditional
//! write. The parent module explains why this is sound.

use super::{Configuration, KindId, NOT_ALLOWED, Search, Slots, view};
use crate::model::Model;

/// An open write that can take effect right before another one.
pub(super) struct Piggyback {
    pub(super) slot: usize,
    /// The open read-only calls whose outputs are correct in its state.
    pub(super) reads: Slots,
}

impl<M: Model + ?Sized> Search<'_, M> {
    /// Returns the open writes that can piggyback at the completion at `time`.
    pub(super) fn piggyback_at(&mut self, time: u64) -> Vec<Piggyback> {
        let mut piggyback = Vec::new();
        for slot in 0..self.at.open.len() {
            let Some(open) = self.at.open[slot].filter(|open| !open.is_read_only) else { continue };
            let (input, output) = view::<M>(&self.calls[open.call]);
            let model = self.space.model;
            let Some(state) = model.written_state(input, output) else { continue };
            if model.required_state(input, output).is_some()
                || !self.facts.may_piggyback(&state, time, open.end)
            {
                continue;
            }
            let state = self.space.state(state);
            let mut reads = 0;
            for (other, call) in self.at.open.iter().enumerate() {
                let Some(call) = call.filter(|call| call.is_read_only) else { continue };
                if self.space.step(state, call.kind) != NOT_ALLOWED {
                    reads |= 1 << other;
                }
            }
            piggyback.push(Piggyback { slot, reads });
        }
        piggyback
    }

    /// Applies all piggybacking writes right before a call of the kind `before`. `of` is that
    /// call's slot, if it is an open one.
    pub(super) fn apply_piggyback(
        &mut self,
        configuration: &mut Configuration,
        before: KindId,
        of: Option<usize>,
    ) {
        if self.piggyback.is_empty() {
            return;
        }
        // A conditional call must find its required state.
        let (input, output) = view::<M>(&self.calls[self.space.kinds[before as usize]]);
        if self.space.model.required_state(input, output).is_some() {
            return;
        }
        for piggyback in &self.piggyback {
            let bit: Slots = 1 << piggyback.slot;
            if configuration.done & bit != 0 || of == Some(piggyback.slot) {
                continue;
            }
            let mut new = bit | piggyback.reads & !configuration.done;
            configuration.done |= new;
            // Record the write first, then its readers.
            let mut slot = piggyback.slot;
            while new != 0 {
                if let Some(open) = self.at.open[slot] {
                    configuration.trail = self.steps.push(configuration.trail, open.call);
                }
                new &= !(1 << slot);
                slot = new.trailing_zeros() as usize;
            }
        }
    }
}
