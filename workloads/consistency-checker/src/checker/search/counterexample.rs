//! Reduces a violation to a counterexample of a few calls.
//!
//! The earlier history can be omitted if the state is known at some moment near the violation. An
//! answer can reveal it: right after a read of 5, a register holds 5. Call such an *anchor* `k`:
//!
//! ```text
//!   ended before k began         |---|                       no part of the proof: took effect before k
//!   k                                   |--read 5--|
//!   open while k was                |-----------------|      may have taken effect before k or after it
//!   began after k ended                              |---|   took effect after k
//! ```
//!
//! If no order explains the answers after `k`, starting from that state and with the calls in the
//! middle optional, then no order explains the whole history, because its suffix after `k` would be
//! one. A read in the middle counts as after `k` if no update overlapped both. The nearest anchors
//! and the start of the history are tried, and the smallest proof wins.
//!
//! Then calls are removed one by one while the rest stays illegal. Removing a write can make a
//! legal read illegal, so a call is removed only if every legal order of all calls remains legal
//! without it:
//!
//! - it is read-only; or
//! - it explains no other answer, see [`Model::explains`]; or
//! - every call that it explains began after another call had overwritten it.
//!
//! The last call that can explain an answer stays, so that a stale read does not look like a
//! phantom.

use std::cell::Cell;
use std::cmp::Reverse;

use rustc_hash::FxHashSet;

use super::space::view;
use super::sweep::{refute, refute_unpruned};
use super::{Budget, DeadEnd, sort_by_invocation};
use crate::model::{CallOf, Model};

/// A small set of calls that has no legal order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counterexample {
    /// The indices of the calls, in order of invocation.
    pub calls: Vec<usize>,
    /// The dead end of a search of these calls. Its indices refer to all calls.
    pub dead_end: DeadEnd,
    /// The anchor and the state that it reveals; `None` if the proof starts from the initial state.
    pub since: Option<(usize, String)>,
    /// Calls that end after this time count as unanswered, because later calls outside the
    /// counterexample may explain their answers.
    pub until: u64,
    /// Whether the removal of every call was tried. That takes too long for a large counterexample.
    pub is_minimal: bool,
}

/// The limit on calls examined for one counterexample over all attempts, about a second of work.
const EFFORT_MAX: usize = 2_000_000;

/// The number of nearest anchors that are tried. Beyond them, one is tried at each power of two.
const NEAREST: usize = 24;

/// The length above which a history is explained from its start only if no anchor works.
const WHOLE_MAX: usize = 2000;

/// The limits of each search during minimization, in configurations at once and in all.
const MINIMIZE_AT_ONCE: usize = 20_000;
const MINIMIZE_IN_ALL: u64 = 100_000;

/// The same limits of each search for a proof near a dead end.
const NEARBY_AT_ONCE: usize = 2000;
const NEARBY_IN_ALL: u64 = 10_000;

/// Returns a counterexample for calls that [`super::decide`] found impossible.
///
/// # Panics
///
/// If the dead end is not from these calls.
pub fn minimize<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    dead_end: &DeadEnd,
    budget: Budget<'_>,
) -> Counterexample {
    let part = model.partition(&calls[dead_end.refused].input);
    let mut part: Vec<usize> =
        (0..calls.len()).filter(|index| model.partition(&calls[*index].input) == part).collect();
    sort_by_invocation(&mut part, calls);
    let until = calls[dead_end.refused].ended.unwrap_or(u64::MAX);
    let effort = Cell::new(0);
    let budget = budget.limited(MINIMIZE_AT_ONCE, MINIMIZE_IN_ALL);
    let context = Context { model, calls, part: &part, effort: &effort, budget };
    let anchor = anchors(&context, until).into_iter().map(Some).enumerate();
    let whole = (part.len() <= WHOLE_MAX).then_some((0, None));
    let mut best: Option<Refutation<'_, M>> = None;
    for (at, anchor) in anchor.chain(whole) {
        // A distant anchor would only find the same proof more slowly.
        if best.is_some() && (at >= NEAREST || context.is_spent()) {
            continue;
        }
        let proof = Refutation::since(context, anchor, until).map(Refutation::with_causes);
        best = match (best, proof) {
            (Some(best), Some(proof)) if proof.size() < best.size() => Some(proof),
            (best, proof) => best.or(proof),
        };
    }
    let best = best.or_else(|| Refutation::since(context, None, until));
    // A model may rule out more by the answers of open calls.
    let best = best.or_else(|| Refutation::since(context, None, u64::MAX));
    match best {
        Some(proof) => proof.into_counterexample(),
        // The main search can prove more than these small searches.
        None => Counterexample {
            calls: part,
            dead_end: dead_end.clone(),
            since: None,
            until: u64::MAX,
            is_minimal: false,
        },
    }
}

/// The inputs that all attempts share.
struct Context<'c, M: Model + ?Sized> {
    model: &'c M,
    calls: &'c [CallOf<M>],
    /// The calls of the illegal partition, in order of invocation.
    part: &'c [usize],
    /// The number of calls examined so far.
    effort: &'c Cell<usize>,
    /// The budget of each search.
    budget: Budget<'c>,
}

impl<M: Model + ?Sized> Context<'_, M> {
    /// Returns whether minimization must stop. A little effort is allowed even after the time limit.
    fn is_spent(&self) -> bool {
        let effort = self.effort.get();
        effort > EFFORT_MAX || effort > EFFORT_MAX / 200 && self.budget.is_time_over()
    }
}

impl<M: Model + ?Sized> Clone for Context<'_, M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M: Model + ?Sized> Copy for Context<'_, M> {}

/// Returns the anchors to try that ended before `until`, nearest first.
fn anchors<M: Model + ?Sized>(context: &Context<'_, M>, until: u64) -> Vec<usize> {
    let is_anchor = |index: &usize| {
        let (input, output) = view::<M>(&context.calls[*index]);
        output.is_some() && context.model.state_after(input, output).is_some()
    };
    let ended =
        context.part.iter().filter_map(|index| Some((context.calls[*index].ended?, *index)));
    let mut ended: Vec<(u64, usize)> =
        ended.filter(|(end, index)| *end < until && is_anchor(index)).collect();
    ended.sort_unstable_by_key(|pair| Reverse(*pair));
    let is_tried = |at: &usize| *at < NEAREST || at.is_power_of_two();
    (0..ended.len()).filter(is_tried).map(|at| ended[at].1).collect()
}

/// Returns the state right after a call, if its answer reveals it.
fn revealed_state<M: Model + ?Sized>(context: Context<'_, M>, index: usize) -> Option<M::State> {
    let (input, output) = view::<M>(&context.calls[index]);
    context.model.state_after(input, output)
}

/// Returns the calls between an anchor, or the start, and `until`, with their original indices.
/// Calls that need not take effect in that range become unanswered.
fn between<M: Model + ?Sized>(
    context: Context<'_, M>,
    anchor: Option<usize>,
    until: u64,
) -> (Vec<CallOf<M>>, Vec<usize>) {
    let time = anchor.map(|anchor| (context.calls[anchor].began, context.calls[anchor].ended));
    let is_read_only = |index: usize| {
        let (input, output) = view::<M>(&context.calls[index]);
        context.model.is_read_only(input, output)
    };
    // Calls that began by the anchor's completion may have taken effect before it.
    let begins_before = |index: &usize| {
        time.is_some_and(|(_, end)| end.is_some_and(|end| context.calls[*index].began <= end))
    };
    let changes =
        context.part.iter().copied().filter(begins_before).filter(|index| !is_read_only(*index));
    let changed = changes.map(|index| context.calls[index].ended.unwrap_or(u64::MAX)).max();
    let (mut calls, mut indices) = (Vec::new(), Vec::new());
    for index in context.part.iter().copied().filter(|index| Some(*index) != anchor) {
        let call = &context.calls[index];
        let is_before =
            time.is_some_and(|(began, _)| call.ended.is_some_and(|ended| ended < began));
        if is_before || call.began > until {
            continue;
        }
        // The answer of a call that ends later may depend on omitted calls.
        let is_open = call.ended.is_none_or(|ended| ended > until);
        // A read can be moved right after the anchor if no update overlapped both.
        let reads = is_read_only(index);
        let is_the_same = reads && changed.is_none_or(|changed| changed < call.began);
        let may_be_before = begins_before(&index) && !is_the_same;
        if (is_open || may_be_before) && reads {
            continue;
        }
        let ended = call.ended.filter(|_| !is_open && !may_be_before);
        calls.push(CallOf::<M> { ended, ..call.clone() });
        indices.push(index);
    }
    (calls, indices)
}

/// Tries to prove a violation from the calls shortly before `refused`, at which a beam search was
/// stuck. This needs [`Model::describes_states`]; otherwise the effect of a call may be unknown
/// without its answer.
pub(super) fn is_impossible_near<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    part: &[usize],
    refused: usize,
    budget: Budget<'_>,
) -> Option<DeadEnd> {
    if !model.describes_states() {
        return None;
    }
    let until = calls[refused].ended?;
    let budget = budget.limited(NEARBY_AT_ONCE, NEARBY_IN_ALL);
    let context = Context { model, calls, part, effort: &Cell::new(0), budget };
    anchors(&context, until).into_iter().find_map(|anchor| {
        let (few, indices) = between(context, Some(anchor), until);
        let kept: Vec<usize> = (0..few.len()).collect();
        Some(refute(model, &few, &kept, revealed_state(context, anchor)?, budget)?.of(&indices))
    })
}

/// Calls that have no legal order from a given state.
struct Refutation<'c, M: Model + ?Sized> {
    context: Context<'c, M>,
    /// The calls, of which some have been made unanswered.
    calls: Vec<CallOf<M>>,
    /// The original index of each call.
    indices: Vec<usize>,
    since: Option<(usize, M::State)>,
    until: u64,
    /// The indices in `calls` of those that have not been removed.
    kept: Vec<usize>,
    dead_end: DeadEnd,
    is_minimal: bool,
}

impl<'c, M: Model + ?Sized> Refutation<'c, M> {
    /// Returns the refutation that starts at an anchor, or from the initial state, if there is one.
    fn since(context: Context<'c, M>, anchor: Option<usize>, until: u64) -> Option<Self> {
        let (calls, indices) = between(context, anchor, until);
        let since = anchor.and_then(|anchor| Some((anchor, revealed_state(context, anchor)?)));
        Refutation::of(context, calls, indices, since, until)
    }

    /// Minimizes these calls, or returns `None` if they have a legal order.
    fn of(
        context: Context<'c, M>,
        calls: Vec<CallOf<M>>,
        indices: Vec<usize>,
        since: Option<(usize, M::State)>,
        until: u64,
    ) -> Option<Self> {
        let kept: Vec<usize> = (0..calls.len()).collect();
        let dead_end = DeadEnd { refused: 0, since: None, last: Vec::new(), states: 0 };
        let (first, is_minimal) = (kept.clone(), true);
        let mut proof =
            Refutation { context, calls, indices, since, until, kept, dead_end, is_minimal };
        if !proof.is_impossible(&first) {
            return None;
        }
        proof.is_minimal = proof.remove_reads() && proof.remove_singly();
        Some(proof)
    }

    /// Restates the proof from the initial state, so that the reader sees which call wrote each
    /// value. If calls name their states, the last write of each observed value is enough: earlier
    /// writes had been overwritten by the anchor.
    fn with_causes(self) -> Self {
        let Context { model, calls, part, .. } = self.context;
        let Some((anchor, _)) = self.since.as_ref().filter(|_| model.describes_states()) else {
            return self;
        };
        let mut kept: Vec<usize> = self.kept.iter().map(|at| self.indices[*at]).collect();
        kept.push(*anchor);
        let mut at = 0;
        while let Some(seen) = kept.get(at).copied() {
            at += 1;
            let explains = |index: &usize| {
                *index != seen && model.explains(view::<M>(&calls[*index]), view::<M>(&calls[seen]))
            };
            if kept.iter().any(explains) {
                continue;
            }
            let before = part.iter().copied().filter(|index| {
                calls[*index].began <= calls[seen].ended.unwrap_or(u64::MAX) && explains(index)
            });
            // Prefer an unconditional write, then an answered one.
            let cause = before.max_by_key(|index| {
                let (input, output) = view::<M>(&calls[*index]);
                let is_plain = model.required_state(input, output).is_none();
                (is_plain, calls[*index].ended.is_some(), calls[*index].began)
            });
            kept.extend(cause);
        }
        sort_by_invocation(&mut kept, calls);
        let mut few: Vec<CallOf<M>> = kept.iter().map(|index| calls[*index].clone()).collect();
        few.iter_mut()
            .for_each(|call| call.ended = call.ended.filter(|ended| *ended <= self.until));
        Refutation::of(self.context, few, kept, None, self.until).unwrap_or(self)
    }

    /// Smaller is better. In a tie, prefer a proof without an anchor.
    fn size(&self) -> (usize, bool) {
        (self.kept.len() + usize::from(self.since.is_some()), self.since.is_some())
    }

    fn initial(&self) -> M::State {
        self.since.as_ref().map_or_else(|| self.context.model.initial(), |(_, state)| state.clone())
    }

    /// Returns whether these calls have no legal order, and if so records the dead end.
    fn is_impossible(&mut self, kept: &[usize]) -> bool {
        self.context.effort.update(|effort| effort + kept.len());
        let dead_end =
            refute(self.context.model, &self.calls, kept, self.initial(), self.context.budget);
        let is_impossible = dead_end.is_some();
        self.dead_end = dead_end.unwrap_or_else(|| self.dead_end.clone());
        is_impossible
    }

    /// Removes read-only calls in chunks of decreasing size. Returns false if the effort ran out.
    fn remove_reads(&mut self) -> bool {
        let mut size = self.kept.len();
        while size > 0 {
            let reads: Vec<usize> =
                self.kept.iter().copied().filter(|index| self.is_read(*index)).collect();
            for chunk in reads.chunks(size) {
                if self.context.is_spent() {
                    return false;
                }
                let gone: FxHashSet<usize> = chunk.iter().copied().collect();
                let rest: Vec<usize> =
                    self.kept.iter().copied().filter(|index| !gone.contains(index)).collect();
                if self.is_impossible(&rest) {
                    self.kept = rest;
                }
            }
            size /= 2;
        }
        true
    }

    fn is_read(&self, at: usize) -> bool {
        let (input, output) = view::<M>(&self.calls[at]);
        self.context.model.is_read_only(input, output)
    }

    /// Removes single calls until none can be removed. Returns false if the effort ran out.
    fn remove_singly(&mut self) -> bool {
        loop {
            let before = self.kept.len();
            let mut at = 0;
            while at < self.kept.len() {
                if self.context.is_spent() {
                    return false;
                }
                self.context.effort.update(|effort| effort + self.kept.len());
                if self.is_removable(self.kept[at]) {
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

    /// Returns whether every legal order of the kept calls stays legal without this one.
    fn is_removable(&self, index: usize) -> bool {
        let call = &self.calls[index];
        let cause = view::<M>(call);
        if self.context.model.is_read_only(cause.0, cause.1) {
            return true;
        }
        let others = || self.kept.iter().copied().filter(|other| *other != index);
        let overwritten = call.ended.and_then(|ended| {
            others()
                .map(|other| &self.calls[other])
                .filter(|other| other.began > ended && other.ended.is_some())
                .filter(|other| self.context.model.overwrites(&other.input, other.output.as_ref()))
                .filter_map(|other| other.ended)
                .min()
        });
        others().all(|other| {
            let seen = view::<M>(&self.calls[other]);
            if !self.context.model.explains(cause, seen) {
                return true;
            }
            let is_late = overwritten.is_some_and(|place| place < self.calls[other].began);
            is_late
                && others()
                    .filter(|third| *third != other)
                    .any(|third| self.context.model.explains(view::<M>(&self.calls[third]), seen))
        })
    }

    fn into_counterexample(self) -> Counterexample {
        let Context { model, calls, .. } = self.context;
        let unpruned =
            refute_unpruned(model, &self.calls, &self.kept, self.initial(), self.context.budget);
        let dead_end = unpruned.unwrap_or(self.dead_end).of(&self.indices);
        let anchor = self.since.as_ref().map(|(anchor, _)| *anchor);
        let kept = self.kept.iter().map(|index| self.indices[*index]);
        let mut kept: Vec<usize> = kept.chain(anchor).collect();
        sort_by_invocation(&mut kept, calls);
        let since = self.since.map(|(anchor, state)| (anchor, model.show_state(&state)));
        Counterexample {
            calls: kept,
            dead_end,
            since,
            until: self.until,
            is_minimal: self.is_minimal,
        }
    }
}
