//! Answers that are known in advance: the next calls that look say what they will see, and a state that
//! can no longer become that leads nowhere. Called by `search` alone.

use super::space::asked;
use crate::model::{CallOf, Model};

/// Which answers are known in advance.
#[derive(Default)]
pub(super) struct Ahead {
    /// The calls that look, by their ends.
    looks: Vec<(u64, usize)>,
    /// The calls that overwrite, by their beginnings: each with its beginning, and the last end of
    /// all up to it.
    overwrites: Vec<(u64, u64, usize)>,
}

/// So many calls that may overwrite are looked at; with more, nothing is known in advance.
const OVERWRITES_MAX: usize = 64;

/// So many answers are known in advance. One for each open call is about what helps.
const AHEAD_MAX: usize = 64;

impl Ahead {
    pub(super) fn new<M: Model + ?Sized>(model: &M, calls: &[CallOf<M>], part: &[usize]) -> Ahead {
        let (mut looks, mut overwrites) = (Vec::new(), Vec::new());
        if !model.looks_ahead() {
            return Ahead::default();
        }
        let mut last_end = 0;
        for index in part.iter().copied() {
            let call = &calls[index];
            let (input, output) = asked::<M>(call);
            if let Some(end) = call.ended.filter(|_| model.is_read_only(input, output)) {
                looks.push((end, index));
            } else if model.overwrites(input, output) {
                last_end = last_end.max(call.ended.unwrap_or(u64::MAX));
                overwrites.push((call.began, last_end, index));
            }
        }
        looks.sort_unstable();
        Ahead { looks, overwrites }
    }

    /// The calls that look and end next, by their ends.
    pub(super) fn from<M: Model + ?Sized>(
        &self,
        model: &M,
        calls: &[CallOf<M>],
        ending: (u64, usize),
    ) -> Vec<Look> {
        // Of those that end at this place, the ones of smaller indices have ended.
        let next = self.looks.partition_point(|look| *look < ending);
        let looks = self.looks[next..].iter().take(AHEAD_MAX);
        looks
            .map_while(|(end, call)| {
                let unless = self.resets(model, calls, ending, (*end, *call))?;
                Some(Look { end: *end, call: *call, unless })
            })
            .collect()
    }

    /// The calls still open at an end that can make a state anew that becomes what a look sees.
    /// `None` if they are too many.
    fn resets<M: Model + ?Sized>(
        &self,
        model: &M,
        calls: &[CallOf<M>],
        ending: (u64, usize),
        (end, look): (u64, usize),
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
            // What overwrites leads to one state, wherever it comes from.
            let (input, output) = asked::<M>(call);
            let after = model.step(&model.initial(), input, output);
            if after.is_none_or(|after| model.may_become(&after, asked::<M>(&calls[look]))) {
                resets.push(*index);
            }
            if count == OVERWRITES_MAX {
                return None;
            }
        }
        Some(resets)
    }
}

/// An answer that is known in advance.
pub(super) struct Look {
    pub(super) end: u64,
    pub(super) call: usize,
    /// Whatever the state is, these can lead to the answer if they have not taken effect.
    pub(super) unless: Vec<usize>,
}
