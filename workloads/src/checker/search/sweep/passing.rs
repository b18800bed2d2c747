//! Open calls that take effect right before another one, together with who looks at what they leave, and so
//! need no turn of their own. `search` says why this loses no order.

use super::{Configuration, KindId, NOT_ALLOWED, Search, Slots, asked};
use crate::model::Model;

/// An open call that may take effect right before another one, and so needs no turn of its own.
pub(super) struct Passing {
    pub(super) slot: usize,
    /// The open calls that look and are answered rightly in its state.
    pub(super) looks: Slots,
}

impl<M: Model + ?Sized> Search<'_, M> {
    /// The open calls that may take effect right before another one that ends at this place or later.
    pub(super) fn passing_at(&mut self, place: u64) -> Vec<Passing> {
        let mut passing = Vec::new();
        for slot in 0..self.at.open.len() {
            let Some(open) = self.at.open[slot].filter(|open| !open.is_read_only) else { continue };
            let (input, output) = asked::<M>(&self.calls[open.call]);
            let model = self.space.model;
            let Some(state) = model.written_state(input, output) else { continue };
            if model.required_state(input, output).is_some()
                || !self.known.may_pass(&state, place, open.end)
            {
                continue;
            }
            let state = self.space.state(state);
            let mut looks = 0;
            for (other, it) in self.at.open.iter().enumerate() {
                let Some(it) = it.filter(|it| it.is_read_only) else { continue };
                if self.space.step(state, it.kind) != NOT_ALLOWED {
                    looks |= 1 << other;
                }
            }
            passing.push(Passing { slot, looks });
        }
        passing
    }

    /// Lets what may pass right before this call, perhaps of a slot, do so.
    pub(super) fn pass(
        &mut self,
        configuration: &mut Configuration,
        before: KindId,
        of: Option<usize>,
    ) {
        if self.passing.is_empty() {
            return;
        }
        // A call that needs a state must find it there.
        let (input, output) = asked::<M>(&self.calls[self.space.kinds[before as usize]]);
        if self.space.model.required_state(input, output).is_some() {
            return;
        }
        for passing in &self.passing {
            let bit: Slots = 1 << passing.slot;
            if configuration.done & bit != 0 || of == Some(passing.slot) {
                continue;
            }
            let mut new = bit | passing.looks & !configuration.done;
            configuration.done |= new;
            // The call first, then who looks.
            let mut slot = passing.slot;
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
