//! The few calls of a counterexample.
//!
//! A long history is no part of the proof if the state is known at some moment near its end. An answer
//! can tell it: right after a read of 5, a register holds 5. Let `k` be such a call. Then:
//!
//! ```text
//!   ended before k began         |---|                       no part of the proof: took effect before k
//!   k                                   |--read 5--|
//!   open while k was                |-----------------|      may have taken effect before k or after it
//!   began after k ended                              |---|   took effect after k
//! ```
//!
//! If no order explains the answers after `k` from that state on, with those in the middle free to have
//! no effect, then no order explains the whole history: the part of it after `k` would be such an order.
//! A read in the middle counts as one after `k` if no call that changes anything was open with both.
//! The nearest calls that tell the state are tried, and the beginning of the history, and the smallest
//! proof is taken.
//!
//! Then single calls are left out as long as the rest stays impossible. Leaving out a write can make a
//! read impossible that was not. So a call is left out only if a legal order of all would be a legal
//! order of the rest:
//!
//! - it only looks; or
//! - it explains no answer of the rest, see [`Model::explains`]; or
//! - whatever it explains began after another call had overwritten it.
//!
//! The last call that can explain an answer stays, so that an answer that is wrong does not look
//! like one that came out of nowhere. What is left is minimal among these: without any one more,
//! the rest is possible, or no longer says why.

use std::cell::Cell;
use std::cmp::Reverse;

use rustc_hash::FxHashSet;

use super::space::asked;
use super::sweep::{refute, refute_plainly};
use super::{Budget, Refusal, by_beginning, is_time_over};
use crate::model::{CallOf, Model};

/// The calls of a counterexample.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Core {
    /// Their indices, by order of beginning.
    pub calls: Vec<usize>,
    /// Why no order of them exists; its indices are of all calls.
    pub refusal: Refusal,
    /// The one of the calls that tells the state with which the proof begins, and that state. `None` if it
    /// begins with the initial state.
    pub since: Option<(usize, String)>,
    /// Calls that end after this place count as never answered in this counterexample: what would
    /// explain their answers may come later and is no part of it.
    pub until: u64,
    /// Whether it was tried to leave out each of them. A long one would take too long.
    pub is_minimal: bool,
}

/// How many calls are looked at for one proof, over all attempts: about a second of work.
const EFFORT_MAX: usize = 2_000_000;

/// So many of the nearest calls that tell the state are tried, and beyond them one of each distance that is
/// twice as long.
const NEAREST: usize = 24;

/// A longer history is explained from its beginning only if no call near its end tells enough.
const WHOLE_MAX: usize = 2000;

/// What takes longer to search than this is no explanation.
const EXPLAINED: Budget = Budget { at_once: 20_000, in_all: 100_000 };

/// So much is searched for a proof near one place, of which there may be many.
const NEAR: Budget = Budget { at_once: 2000, in_all: 10_000 };

/// Makes the counterexample of calls that [`super::decide`] called impossible.
///
/// # Panics
///
/// If the refusal is not of these calls.
pub fn core<M: Model + ?Sized>(model: &M, calls: &[CallOf<M>], refusal: &Refusal) -> Core {
    let part = model.partition(&calls[refusal.refused].input);
    let mut part: Vec<usize> =
        (0..calls.len()).filter(|index| model.partition(&calls[*index].input) == part).collect();
    by_beginning(&mut part, calls);
    let until = calls[refusal.refused].ended.unwrap_or(u64::MAX);
    let effort = Cell::new(0);
    let all = All { model, calls, part: &part, effort: &effort };
    let known = telling(&all, until).into_iter().map(Some).enumerate();
    let whole = (part.len() <= WHOLE_MAX).then_some((0, None));
    let mut best: Option<Proof<'_, M>> = None;
    for (at, known) in known.chain(whole) {
        // From far away, the same proof is only found more slowly.
        if best.is_some() && (at >= NEAREST || is_spent(&effort)) {
            continue;
        }
        let proof = Proof::since(all, known, until).map(Proof::with_causes);
        best = match (best, proof) {
            (Some(best), Some(proof)) if proof.size() < best.size() => Some(proof),
            (best, proof) => best.or(proof),
        };
    }
    let best = best.or_else(|| Proof::since(all, None, until));
    // A model may rule out more by the answers of open calls.
    let best = best.or_else(|| Proof::since(all, None, u64::MAX));
    match best {
        Some(proof) => proof.told(),
        // The search knows more than what is looked at for an explanation.
        None => Core {
            calls: part,
            refusal: refusal.clone(),
            since: None,
            until: u64::MAX,
            is_minimal: false,
        },
    }
}

/// Whether the search for a smaller proof must end. A small proof is still made after the time limit.
fn is_spent(effort: &Cell<usize>) -> bool {
    effort.get() > EFFORT_MAX || effort.get() > EFFORT_MAX / 200 && is_time_over()
}

/// What all attempts to find a proof begin with.
struct All<'c, M: Model + ?Sized> {
    model: &'c M,
    calls: &'c [CallOf<M>],
    /// The calls of the part that is impossible, in order of beginning.
    part: &'c [usize],
    /// How many calls were looked at.
    effort: &'c Cell<usize>,
}

impl<M: Model + ?Sized> Clone for All<'_, M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M: Model + ?Sized> Copy for All<'_, M> {}

/// The calls that tell the state shortly before a place, the nearest first, and then ever fewer.
fn telling<M: Model + ?Sized>(all: &All<'_, M>, until: u64) -> Vec<usize> {
    let tells = |index: &usize| {
        let (input, output) = asked::<M>(&all.calls[*index]);
        output.is_some() && all.model.state_after(input, output).is_some()
    };
    let ended = all.part.iter().filter_map(|index| Some((all.calls[*index].ended?, *index)));
    let mut ended: Vec<(u64, usize)> =
        ended.filter(|(end, index)| *end < until && tells(index)).collect();
    ended.sort_unstable_by_key(|it| Reverse(*it));
    let is_tried = |at: &usize| *at < NEAREST || at.is_power_of_two();
    (0..ended.len()).filter(is_tried).map(|at| ended[at].1).collect()
}

/// The state right after a call, if its answer tells it.
fn told<M: Model + ?Sized>(all: All<'_, M>, index: usize) -> Option<M::State> {
    let (input, output) = asked::<M>(&all.calls[index]);
    all.model.state_after(input, output)
}

/// The calls that count from the moment on at which one tells the state, or from the beginning, until a
/// place; with the index of each. What need not take effect in between counts as never answered.
fn between<M: Model + ?Sized>(
    all: All<'_, M>,
    known: Option<usize>,
    until: u64,
) -> (Vec<CallOf<M>>, Vec<usize>) {
    let time = known.map(|known| (all.calls[known].began, all.calls[known].ended));
    let is_read_only = |index: usize| {
        let (input, output) = asked::<M>(&all.calls[index]);
        all.model.is_read_only(input, output)
    };
    // Until here, a call may have changed the state before the known one ended.
    let begins_before = |index: &usize| {
        time.is_some_and(|(_, end)| end.is_some_and(|it| all.calls[*index].began <= it))
    };
    let changes = all.part.iter().copied().filter(begins_before).filter(|it| !is_read_only(*it));
    let changed = changes.map(|index| all.calls[index].ended.unwrap_or(u64::MAX)).max();
    let (mut calls, mut indices) = (Vec::new(), Vec::new());
    for index in all.part.iter().copied().filter(|index| Some(*index) != known) {
        let call = &all.calls[index];
        let is_before = time.is_some_and(|(began, _)| call.ended.is_some_and(|it| it < began));
        if is_before || call.began > until {
            continue;
        }
        // What explains the answer of a call that ends later may be left out with what comes later.
        let is_open = call.ended.is_none_or(|ended| ended > until);
        // A call that only looks may as well come right after the known one if the state was the same.
        let looks = is_read_only(index);
        let is_the_same = looks && changed.is_none_or(|changed| changed < call.began);
        let may_be_before = begins_before(&index) && !is_the_same;
        if (is_open || may_be_before) && looks {
            continue;
        }
        let ended = call.ended.filter(|_| !is_open && !may_be_before);
        calls.push(CallOf::<M> { ended, ..call.clone() });
        indices.push(index);
    }
    (calls, indices)
}

/// Why no order of a part exists, if the calls shortly before one show it that was refused in all
/// configurations that were tried. Of models whose states are not named by calls nothing is said: what
/// a call did that counts as never answered may not be known without its answer.
pub(super) fn is_impossible_near<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    part: &[usize],
    refused: usize,
) -> Option<Refusal> {
    if !model.describes_states() {
        return None;
    }
    let until = calls[refused].ended?;
    let all = All { model, calls, part, effort: &Cell::new(0) };
    telling(&all, until).into_iter().find_map(|known| {
        let (few, indices) = between(all, Some(known), until);
        let kept: Vec<usize> = (0..few.len()).collect();
        Some(refute(model, &few, &kept, told(all, known)?, NEAR)?.of(&indices))
    })
}

/// Calls of which no order exists from a state on.
struct Proof<'c, M: Model + ?Sized> {
    all: All<'c, M>,
    /// The calls as they count in the proof.
    calls: Vec<CallOf<M>>,
    /// The index of each among all.
    indices: Vec<usize>,
    since: Option<(usize, M::State)>,
    until: u64,
    /// Those that are left, by their place in `calls`.
    kept: Vec<usize>,
    refusal: Refusal,
    is_minimal: bool,
}

impl<'c, M: Model + ?Sized> Proof<'c, M> {
    /// The proof that begins with what a call tells, or with the initial state; `None` if there is none.
    fn since(all: All<'c, M>, known: Option<usize>, until: u64) -> Option<Self> {
        let (calls, indices) = between(all, known, until);
        let since = known.and_then(|known| Some((known, told(all, known)?)));
        Proof::of(all, calls, indices, since, until)
    }

    /// The smallest part of these calls that is impossible; `None` if they are not.
    fn of(
        all: All<'c, M>,
        calls: Vec<CallOf<M>>,
        indices: Vec<usize>,
        since: Option<(usize, M::State)>,
        until: u64,
    ) -> Option<Self> {
        let kept: Vec<usize> = (0..calls.len()).collect();
        let refusal = Refusal { refused: 0, since: None, last: Vec::new(), states: 0 };
        let (first, is_minimal) = (kept.clone(), true);
        let mut proof = Proof { all, calls, indices, since, until, kept, refusal, is_minimal };
        if !proof.is_impossible(&first) {
            return None;
        }
        proof.is_minimal = proof.leave_out_many() && proof.leave_out_single();
        Some(proof)
    }

    /// The same proof beginning with the initial state, if the states of the model are named by the calls
    /// that make them: then the last call that made what an answer tells is enough to explain it, and a
    /// reader sees who wrote what was read. What was made before the known state is no other proof: it
    /// was overwritten by then.
    fn with_causes(self) -> Self {
        let All { model, calls, part, .. } = self.all;
        let Some((known, _)) = self.since.as_ref().filter(|_| model.describes_states()) else {
            return self;
        };
        let mut kept: Vec<usize> = self.kept.iter().map(|at| self.indices[*at]).collect();
        kept.push(*known);
        let mut at = 0;
        while let Some(seen) = kept.get(at).copied() {
            at += 1;
            let explains = |index: &usize| {
                *index != seen
                    && model.explains(asked::<M>(&calls[*index]), asked::<M>(&calls[seen]))
            };
            if kept.iter().any(explains) {
                continue;
            }
            let before = part.iter().copied().filter(|index| {
                calls[*index].began <= calls[seen].ended.unwrap_or(u64::MAX) && explains(index)
            });
            // One that needs no explanation itself, and an answered one, rather than another.
            let cause = before.max_by_key(|index| {
                let (input, output) = asked::<M>(&calls[*index]);
                let is_plain = model.required_state(input, output).is_none();
                (is_plain, calls[*index].ended.is_some(), calls[*index].began)
            });
            kept.extend(cause);
        }
        by_beginning(&mut kept, calls);
        let mut few: Vec<CallOf<M>> = kept.iter().map(|index| calls[*index].clone()).collect();
        few.iter_mut().for_each(|call| call.ended = call.ended.filter(|it| *it <= self.until));
        Proof::of(self.all, few, kept, None, self.until).unwrap_or(self)
    }

    /// Smaller is better. Of equal ones, one that needs no state that was told.
    fn size(&self) -> (usize, bool) {
        (self.kept.len() + usize::from(self.since.is_some()), self.since.is_some())
    }

    fn initial(&self) -> M::State {
        self.since.as_ref().map_or_else(|| self.all.model.initial(), |(_, state)| state.clone())
    }

    /// Whether no order of these exists; then it remembers why.
    fn is_impossible(&mut self, kept: &[usize]) -> bool {
        self.all.effort.update(|effort| effort + kept.len());
        let refusal = refute(self.all.model, &self.calls, kept, self.initial(), EXPLAINED);
        let is_impossible = refusal.is_some();
        self.refusal = refusal.unwrap_or_else(|| self.refusal.clone());
        is_impossible
    }

    /// Leaves out calls that only look, and those that explain nothing, many at once where that is
    /// possible.
    fn leave_out_many(&mut self) -> bool {
        let mut size = self.kept.len();
        while size > 0 {
            let idle: Vec<usize> =
                self.kept.iter().copied().filter(|it| self.is_idle(*it)).collect();
            for chunk in idle.chunks(size) {
                if is_spent(self.all.effort) {
                    return false;
                }
                let gone: FxHashSet<usize> = chunk.iter().copied().collect();
                let rest: Vec<usize> =
                    self.kept.iter().copied().filter(|it| !gone.contains(it)).collect();
                if self.is_impossible(&rest) {
                    self.kept = rest;
                }
            }
            size /= 2;
        }
        true
    }

    /// Whether a call only looks.
    fn is_idle(&self, at: usize) -> bool {
        let (input, output) = asked::<M>(&self.calls[at]);
        self.all.model.is_read_only(input, output)
    }

    /// Leaves out single calls until no more can be.
    fn leave_out_single(&mut self) -> bool {
        loop {
            let before = self.kept.len();
            let mut at = 0;
            while at < self.kept.len() {
                if is_spent(self.all.effort) {
                    return false;
                }
                self.all.effort.update(|effort| effort + self.kept.len());
                if self.may_go(self.kept[at]) {
                    let mut rest = self.kept.clone();
                    rest.remove(at);
                    if self.is_impossible(&rest) {
                        self.kept = rest;
                        continue;
                    }
                }
                at += 1;
            }
            if self.kept.len() == before {
                return true;
            }
        }
    }

    /// Whether a legal order of the kept is one of the others.
    fn may_go(&self, index: usize) -> bool {
        let call = &self.calls[index];
        let cause = asked::<M>(call);
        if self.all.model.is_read_only(cause.0, cause.1) {
            return true;
        }
        let others = || self.kept.iter().copied().filter(|other| *other != index);
        let overwritten = call.ended.and_then(|ended| {
            others()
                .map(|other| &self.calls[other])
                .filter(|other| other.began > ended && other.ended.is_some())
                .filter(|other| self.all.model.overwrites(&other.input, other.output.as_ref()))
                .filter_map(|other| other.ended)
                .min()
        });
        others().all(|other| {
            let seen = asked::<M>(&self.calls[other]);
            if !self.all.model.explains(cause, seen) {
                return true;
            }
            let is_late = overwritten.is_some_and(|place| place < self.calls[other].began);
            is_late
                && others()
                    .filter(|third| *third != other)
                    .any(|third| self.all.model.explains(asked::<M>(&self.calls[third]), seen))
        })
    }

    fn told(self) -> Core {
        let All { model, calls, .. } = self.all;
        let told = refute_plainly(model, &self.calls, &self.kept, self.initial(), EXPLAINED);
        let refusal = told.unwrap_or(self.refusal).of(&self.indices);
        let known = self.since.as_ref().map(|(known, _)| *known);
        let kept = self.kept.iter().map(|it| self.indices[*it]);
        let mut kept: Vec<usize> = kept.chain(known).collect();
        by_beginning(&mut kept, calls);
        let since = self.since.map(|(known, state)| (known, model.show_state(&state)));
        Core { calls: kept, refusal, since, until: self.until, is_minimal: self.is_minimal }
    }
}
