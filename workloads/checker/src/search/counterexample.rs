//! Reduces a violation to a counterexample with just a few calls.
//!
//! We can omit the earlier history if we know the state at some moment near the violation. A
//! response can reveal it: right after a read returns 5, the register holds 5. We call such a call
//! an *anchor*, `k`:
//!
//! ```text
//!   ended before k began         |---|                       not in the proof: took effect before k
//!   k                                   |--read 5--|
//!   open while k was                |-----------------|      may have taken effect before or after k
//!   began after k ended                              |---|   took effect after k
//! ```
//!
//! Start from that state, and treat the overlapping calls as optional. If no order explains the
//! responses after `k`, then no order explains the whole history, because its suffix after `k`
//! would be such an order. An overlapping read counts as after `k` if no update overlapped both. We
//! try the nearest anchors and the history's start, and keep the smallest proof.
//!
//! We then remove calls one by one, as long as the rest stays illegal. Removing a write can make a
//! legal read illegal, so we only remove a call if every legal order would remain legal without it:
//!
//! - it is read-only; or
//! - it explains no other response (see [`Model::explains`]); or
//! - every call that it explains began after another call had overwritten it.
//!
//! We keep the last call that can explain a response, so that a stale read does not look like a
//! phantom.

use std::cell::Cell;
use std::cmp::Reverse;

use rustc_hash::FxHashSet;

use super::space::view;
use super::sweep::{refute, refute_unpruned};
use super::{Budget, DeadEnd, completions, sort_by_invocation};
use crate::search::model::{Call, CallOf, Model};

/// A small set of calls that has no legal order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counterexample {
    /// The calls' indices, in invocation order.
    pub calls: Vec<usize>,
    /// The dead end that a search over these calls reaches. Its indices refer to the full call
    /// list.
    pub dead_end: DeadEnd,
    /// The anchor and the state that it reveals; `None` if the proof starts from the initial state.
    pub since: Option<(usize, String)>,
    /// Calls that end after this time count as having no response, because later calls outside the
    /// counterexample may explain their responses.
    pub until: u64,
    /// Whether we tried removing every call. That takes too long for a large counterexample.
    pub is_minimal: bool,
}

/// The most calls and configurations to examine for one counterexample, over all attempts. This is
/// about a second of work.
const EFFORT_MAX: usize = 2_000_000;

/// How many nearby anchors we try. Beyond those, we try one at each power of two.
const NEAREST: usize = 24;

/// If a history is longer than this, we only explain it from the start if no anchor works.
const WHOLE_MAX: usize = 2000;

/// The limits for each search during minimization: configurations at once, and in total.
const MINIMIZE_AT_ONCE: usize = 20_000;
const MINIMIZE_IN_ALL: u64 = 100_000;

/// The configuration limits for each search for a proof near a dead end.
const NEARBY_AT_ONCE: usize = 2000;
const NEARBY_IN_ALL: u64 = 10_000;

/// Reduces calls that [`super::decide`] found impossible to a few calls that still have no legal
/// order. `dead_end` is where that search stopped, at the call `dead_end.refused`.
///
/// # Panics
///
/// Panics if the dead end is not from these calls.
pub fn minimize<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    dead_end: &DeadEnd,
    budget: Budget<'_>,
) -> Counterexample {
    // Partitions, such as a map's keys, are independent. Only the refused call's partition matters.
    let partition = model.partition(&calls[dead_end.refused].input);
    let is_in_partition = |index: &usize| model.partition(&calls[*index].input) == partition;
    let mut part: Vec<usize> = (0..calls.len()).filter(is_in_partition).collect();
    sort_by_invocation(&mut part, calls);

    let until = calls[dead_end.refused].ended.unwrap_or(u64::MAX);
    let effort = Cell::new(0);
    let budget = budget.limited(MINIMIZE_AT_ONCE, MINIMIZE_IN_ALL);
    let context = Context { model, calls, part: &part, effort: &effort, budget };

    // Make three attempts, with more calls each time: the calls shortly before the refused call
    // ended, all calls up to that point, and all calls.
    let best = smallest_refutation(context, until)
        .or_else(|| Refutation::since(context, None, until))
        .or_else(|| Refutation::since(context, None, u64::MAX));

    match best {
        Some(proof) => proof.into_counterexample(),
        // These searches have a smaller budget than the main search. If they find no proof, the
        // whole partition is the counterexample.
        None => Counterexample {
            calls: part,
            dead_end: dead_end.clone(),
            since: None,
            until: u64::MAX,
            is_minimal: false,
        },
    }
}

/// Tries the anchors and then, if the history is short, its start. Returns the smallest refutation.
fn smallest_refutation<M: Model + ?Sized>(
    context: Context<'_, M>,
    until: u64,
) -> Option<Refutation<'_, M>> {
    let attempt = |anchor: Option<usize>| {
        Refutation::since(context, anchor, until).map(Refutation::with_causes)
    };

    let mut best: Option<Refutation<'_, M>> = None;
    for (tried, anchor) in anchors(&context, until).into_iter().enumerate() {
        // A distant anchor would only find the same proof more slowly.
        if best.is_some() && (tried >= NEAREST || context.is_spent()) {
            continue;
        }
        best = Refutation::smaller(best, attempt(Some(anchor)));
    }

    if context.part.len() <= WHOLE_MAX && (best.is_none() || !context.is_spent()) {
        best = Refutation::smaller(best, attempt(None));
    }
    best
}

/// The inputs that all attempts share.
struct Context<'c, M: Model + ?Sized> {
    model: &'c M,
    calls: &'c [CallOf<M>],
    /// The illegal partition's calls, in invocation order.
    part: &'c [usize],
    /// The number of calls and configurations examined so far.
    effort: &'c Cell<usize>,
    /// The budget for each search.
    budget: Budget<'c>,
}

impl<M: Model + ?Sized> Context<'_, M> {
    /// Returns whether minimization must stop. A little effort is allowed even after the time limit.
    fn is_spent(&self) -> bool {
        let effort = self.effort.get();
        effort > EFFORT_MAX || effort > EFFORT_MAX / 200 && self.budget.is_time_over()
    }

    fn is_read_only(&self, index: usize) -> bool {
        let (input, output) = view::<M>(&self.calls[index]);
        self.model.is_read_only(input, output)
    }

    /// Returns the state right after a call, if its response reveals it.
    fn revealed_state(&self, index: usize) -> Option<M::State> {
        let (input, output) = view::<M>(&self.calls[index]);
        self.model.state_after(input, output)
    }

    /// Returns whether `cause` is a different call from `seen`, and may have influenced its output.
    fn explains(&self, cause: usize, seen: usize) -> bool {
        cause != seen
            && self.model.explains(view::<M>(&self.calls[cause]), view::<M>(&self.calls[seen]))
    }

    /// Returns the call that best explains the output of `seen`, among the calls that began early
    /// enough.
    fn best_cause(&self, seen: usize) -> Option<usize> {
        let seen_ended = self.calls[seen].ended.unwrap_or(u64::MAX);
        let is_cause =
            |index: &usize| self.calls[*index].began <= seen_ended && self.explains(*index, seen);

        // Prefer an unconditional write, then a write that got a response, then the latest write.
        self.part.iter().copied().filter(is_cause).max_by_key(|index| {
            let call = &self.calls[*index];
            let (input, output) = view::<M>(call);
            let is_unconditional = self.model.required_state(input, output).is_none();
            (is_unconditional, call.ended.is_some(), call.began)
        })
    }

    /// Adds a cause for each `kept` call that no kept call explains, and repeats this for the added
    /// calls.
    fn add_causes(&self, kept: &mut Vec<usize>) {
        let mut position = 0;
        while let Some(seen) = kept.get(position).copied() {
            if !kept.iter().any(|cause| self.explains(*cause, seen)) {
                kept.extend(self.best_cause(seen));
            }
            position += 1;
        }
    }
}

impl<M: Model + ?Sized> Clone for Context<'_, M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M: Model + ?Sized> Copy for Context<'_, M> {}

/// Returns the anchors to try, nearest first. All of them ended before `until`.
fn anchors<M: Model + ?Sized>(context: &Context<'_, M>, until: u64) -> Vec<usize> {
    let is_anchor = |index: usize| {
        context.calls[index].output.is_some() && context.revealed_state(index).is_some()
    };
    let mut candidates = completions(context.calls, context.part);
    candidates.retain(|completion| completion.time < until && is_anchor(completion.call));
    candidates.sort_unstable_by_key(|completion| Reverse(*completion));

    let is_tried = |distance: &usize| *distance < NEAREST || distance.is_power_of_two();
    (0..candidates.len()).filter(is_tried).map(|distance| candidates[distance].call).collect()
}

/// When a call took effect, relative to an anchor.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Placement {
    Before,
    BeforeOrAfter,
    After,
}

/// The times that we use to place other calls before or after an anchor.
#[derive(Clone, Copy)]
struct AnchorTimes {
    began: u64,
    ended: u64,
    /// The last completion among the updates that may have taken effect before the anchor.
    last_update_end: Option<u64>,
}

impl AnchorTimes {
    fn new<M: Model + ?Sized>(context: Context<'_, M>, anchor: usize) -> Self {
        let Context { calls, part, .. } = context;
        let ended = calls[anchor].ended.expect("an anchor has ended");

        // Calls that began by the anchor's completion may have taken effect before it.
        let earlier = part.iter().copied().filter(|index| calls[*index].began <= ended);
        let updates = earlier.filter(|index| !context.is_read_only(*index));
        let last_update_end = updates.map(|index| calls[index].ended.unwrap_or(u64::MAX)).max();
        AnchorTimes { began: calls[anchor].began, ended, last_update_end }
    }

    fn place<I, O>(self, call: &Call<I, O>, is_read_only: bool) -> Placement {
        if call.ended.is_some_and(|ended| ended < self.began) {
            return Placement::Before;
        }

        // A read can be moved right after the anchor if no update overlapped both.
        let is_movable = is_read_only && self.last_update_end.is_none_or(|end| end < call.began);
        if call.began > self.ended || is_movable {
            Placement::After
        } else {
            Placement::BeforeOrAfter
        }
    }
}

/// Returns the calls between `anchor` (or the start) and the time `until`, with their original
/// indices. An anchor is a call whose response reveals the state, such as a read. If an update may
/// have taken effect outside that range, we clear its end time, so that a search may apply it or
/// leave it out.
fn between<M: Model + ?Sized>(
    context: Context<'_, M>,
    anchor: Option<usize>,
    until: u64,
) -> (Vec<CallOf<M>>, Vec<usize>) {
    let anchor_times = anchor.map(|anchor| AnchorTimes::new(context, anchor));

    let mut calls = Vec::new();
    let mut indices = Vec::new();
    for index in context.part.iter().copied() {
        let call = &context.calls[index];
        if Some(index) == anchor || call.began > until {
            continue;
        }

        let is_read_only = context.is_read_only(index);
        // A call that ended before the anchor began is omitted: the anchor's state includes its effect.
        let placement =
            anchor_times.map_or(Placement::After, |times| times.place(call, is_read_only));
        if placement == Placement::Before {
            continue;
        }

        // If a call ends after `until`, its response may depend on calls that we omit here.
        let may_be_later = call.ended.is_none_or(|ended| ended > until);
        let may_be_earlier = placement == Placement::BeforeOrAfter;
        let is_optional = may_be_later || may_be_earlier;
        // A read that need not take effect constrains nothing.
        if is_optional && is_read_only {
            continue;
        }

        let ended = if is_optional { None } else { call.ended };
        calls.push(CallOf::<M> { ended, ..call.clone() });
        indices.push(index);
    }
    (calls, indices)
}

/// Tries to prove a violation from the calls shortly before `refused`, where a beam search got
/// stuck. This needs [`Model::describes_states`]; otherwise we may not know a call's effect without
/// its response.
pub(super) fn refute_near<M: Model + ?Sized>(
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

    for anchor in anchors(&context, until) {
        let Some(initial) = context.revealed_state(anchor) else { continue };
        let (nearby, indices) = between(context, Some(anchor), until);
        let all: Vec<usize> = (0..nearby.len()).collect();
        if let Some(dead_end) = refute(model, &nearby, &all, initial, budget, context.effort) {
            return Some(dead_end.with_original_indices(&indices));
        }
    }
    None
}

/// Calls that have no legal order from a given state.
struct Refutation<'c, M: Model + ?Sized> {
    context: Context<'c, M>,
    /// The calls. Some have had their responses removed.
    calls: Vec<CallOf<M>>,
    /// Each call's original index.
    indices: Vec<usize>,
    /// The anchor and the state that it reveals; `None` for the initial state.
    since: Option<(usize, M::State)>,
    until: u64,
    /// The calls that we haven't removed, as indices into `calls`.
    kept: Vec<usize>,
    dead_end: DeadEnd,
    is_minimal: bool,
}

impl<'c, M: Model + ?Sized> Refutation<'c, M> {
    /// Returns the refutation that starts from an anchor or from the initial state, if there is
    /// one.
    fn since(context: Context<'c, M>, anchor: Option<usize>, until: u64) -> Option<Self> {
        let (calls, indices) = between(context, anchor, until);
        let since = anchor.and_then(|anchor| Some((anchor, context.revealed_state(anchor)?)));
        Refutation::minimize(context, calls, indices, since, until)
    }

    /// Removes the calls that the proof does not need, or returns `None` if the search cannot show
    /// that `calls` have no legal order. `indices` holds their original indices. The search starts
    /// from the state that the anchor in `since` revealed, or else from the initial state.
    fn minimize(
        context: Context<'c, M>,
        calls: Vec<CallOf<M>>,
        indices: Vec<usize>,
        since: Option<(usize, M::State)>,
        until: u64,
    ) -> Option<Self> {
        let all: Vec<usize> = (0..calls.len()).collect();
        let mut proof = Refutation {
            context,
            calls,
            indices,
            since,
            until,
            kept: all.clone(),
            // A placeholder, which `is_impossible` replaces.
            dead_end: DeadEnd { refused: 0, since: None, last: Vec::new(), states: 0 },
            is_minimal: true,
        };
        if !proof.is_impossible(&all) {
            return None;
        }

        // Both steps shrink `proof.kept`, and return false if the effort ran out.
        proof.is_minimal = proof.remove_reads() && proof.remove_singly();
        Some(proof)
    }

    /// Restates the proof from the initial state, so that the reader sees which call wrote each
    /// value. If calls name their states, we only need each observed value's last write, since
    /// earlier writes had been overwritten by the time the anchor ran.
    fn with_causes(self) -> Self {
        let Context { model, calls, .. } = self.context;
        let Some(anchor) = self.anchor() else { return self };
        if !model.describes_states() {
            return self;
        }

        let mut indices = self.kept_indices();
        indices.push(anchor);
        self.context.add_causes(&mut indices);
        sort_by_invocation(&mut indices, calls);

        let mut restated: Vec<CallOf<M>> =
            indices.iter().map(|index| calls[*index].clone()).collect();
        for call in &mut restated {
            call.ended = call.ended.filter(|ended| *ended <= self.until);
        }
        Refutation::minimize(self.context, restated, indices, None, self.until).unwrap_or(self)
    }

    fn anchor(&self) -> Option<usize> {
        self.since.as_ref().map(|(anchor, _)| *anchor)
    }

    /// Returns the kept calls' original indices.
    fn kept_indices(&self) -> Vec<usize> {
        self.kept.iter().map(|index| self.indices[*index]).collect()
    }

    /// Returns the smaller refutation, or the first if they tie.
    fn smaller(first: Option<Self>, second: Option<Self>) -> Option<Self> {
        match (first, second) {
            (Some(first), Some(second)) if second.size() < first.size() => Some(second),
            (first, second) => first.or(second),
        }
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

        let Context { model, budget, effort, .. } = self.context;
        let Some(dead_end) = refute(model, &self.calls, kept, self.initial(), budget, effort)
        else {
            return false;
        };
        self.dead_end = dead_end;
        true
    }

    /// Removes read-only calls in chunks of decreasing size. Returns false if the effort ran out.
    fn remove_reads(&mut self) -> bool {
        let mut chunk_size = self.kept.len();
        while chunk_size > 0 {
            let reads: Vec<usize> =
                self.kept.iter().copied().filter(|index| self.is_read(*index)).collect();
            for chunk in reads.chunks(chunk_size) {
                if self.context.is_spent() {
                    return false;
                }
                self.try_remove_chunk(chunk);
            }
            chunk_size /= 2;
        }
        true
    }

    /// Removes the calls in `chunk` if the rest still has no legal order.
    fn try_remove_chunk(&mut self, chunk: &[usize]) {
        let removed: FxHashSet<usize> = chunk.iter().copied().collect();
        let rest: Vec<usize> =
            self.kept.iter().copied().filter(|index| !removed.contains(index)).collect();
        if self.is_impossible(&rest) {
            self.kept = rest;
        }
    }

    fn is_read(&self, index: usize) -> bool {
        let (input, output) = view::<M>(&self.calls[index]);
        self.context.model.is_read_only(input, output)
    }

    /// Removes single calls until none can be removed. Returns false if the effort ran out.
    fn remove_singly(&mut self) -> bool {
        loop {
            let count_before = self.kept.len();
            let mut position = 0;
            while position < self.kept.len() {
                if self.context.is_spent() {
                    return false;
                }
                // After a removal, the next call is at the same position.
                if !self.try_remove_at(position) {
                    position += 1;
                }
            }

            if self.kept.len() == count_before {
                return true;
            }
        }
    }

    /// Removes the call at `position` in `kept` if it is removable and the rest still has no legal
    /// order. Returns whether it was removed.
    fn try_remove_at(&mut self, position: usize) -> bool {
        self.context.effort.update(|effort| effort + self.kept.len());
        if !self.is_removable(self.kept[position]) {
            return false;
        }

        let mut rest = self.kept.clone();
        rest.remove(position);
        if !self.is_impossible(&rest) {
            return false;
        }
        self.kept = rest;
        true
    }

    /// Returns whether every legal order of the kept calls stays legal without this call.
    fn is_removable(&self, index: usize) -> bool {
        if self.is_read(index) {
            return true;
        }

        // Each call that it explains must have begun after it was overwritten, and must still have
        // another cause.
        let overwritten_at = self.overwritten_at(index);
        for seen in self.kept_except(index).filter(|seen| self.explains(index, *seen)) {
            let began_too_late = overwritten_at.is_some_and(|time| time < self.calls[seen].began);
            if !began_too_late {
                return false;
            }
            if !self.kept_except(index).any(|cause| cause != seen && self.explains(cause, seen)) {
                return false;
            }
        }
        true
    }

    /// Returns the time by which a call had certainly been overwritten: the first completion among
    /// the kept overwrites that began after it had ended.
    fn overwritten_at(&self, index: usize) -> Option<u64> {
        let ended = self.calls[index].ended?;
        self.kept_except(index)
            .map(|other| &self.calls[other])
            .filter(|other| other.began > ended && other.ended.is_some())
            .filter(|other| self.context.model.overwrites(&other.input, other.output.as_ref()))
            .filter_map(|other| other.ended)
            .min()
    }

    fn kept_except(&self, index: usize) -> impl Iterator<Item = usize> {
        self.kept.iter().copied().filter(move |other| *other != index)
    }

    /// Returns whether `cause` may have influenced the output of `seen`. Both are indices in
    /// `self.calls`.
    fn explains(&self, cause: usize, seen: usize) -> bool {
        self.context.model.explains(view::<M>(&self.calls[cause]), view::<M>(&self.calls[seen]))
    }

    fn into_counterexample(self) -> Counterexample {
        let Context { model, calls, budget, .. } = self.context;
        let mut indices = self.kept_indices();
        indices.extend(self.anchor());
        sort_by_invocation(&mut indices, calls);

        // Search again without pruning, so that the dead end lists every reachable state.
        let unpruned = refute_unpruned(model, &self.calls, &self.kept, self.initial(), budget);
        let dead_end = unpruned.unwrap_or(self.dead_end).with_original_indices(&self.indices);

        Counterexample {
            calls: indices,
            dead_end,
            since: self.since.map(|(anchor, state)| (anchor, model.show_state(&state))),
            until: self.until,
            is_minimal: self.is_minimal,
        }
    }
}
