//! Finds a few calls that show why a history is not linearizable, for a model that gives us no
//! hints.
//!
//! The search has already proven the violation. We call the first call with an impossible response
//! the *refused* call. Without that response, the history has a legal order. We follow that order,
//! and start the excerpt just before the last state in which the response would have been right:
//!
//! ```text
//!   ... write 1, read 1, | write 2, read 2, write 3, read 3, write 4       refused: read 2
//!                        '- the excerpt starts in state 1, and shrinks to: write 2, write 4, read 2
//! ```
//!
//! No order of the remaining calls explains the refused call, or else the whole history would have
//! a legal order. We then remove calls as long as that stays true and the calls still lead to the
//! same state (A. Zeller and R. Hildebrandt, "Simplifying and isolating failure-inducing input",
//! 2002). If too many calls remain, as they can between two reads of a counter, we start the
//! excerpt at the last state change instead.

use rustc_hash::FxHashSet;

use super::model::{NondeterministicModel, StateSets};
use crate::search::model::{Call, Model as _};
use crate::search::{self, Budget, Decision};

type Calls<M> = [Call<<M as NondeterministicModel>::Input, <M as NondeterministicModel>::Output>];

/// Limits shrinking: the total number of calls over all attempts. This is about a second of work.
const EFFORT_MAX: usize = 500_000;

/// If an excerpt has more calls than this, we start it later.
const CALLS_MAX: usize = 10;

/// A few calls that have no legal order when run from a given state.
pub(super) struct Excerpt<S> {
    /// The state before the excerpt's calls; `None` for the initial state.
    pub(super) start: Option<Vec<S>>,
    /// The calls' indices, sorted.
    pub(super) calls: Vec<usize>,
    pub(super) refused: usize,
    /// The state when the refused call begins, if an order is known.
    pub(super) before: Option<Vec<S>>,
}

impl<S: Clone + PartialEq> Excerpt<S> {
    /// Finds an excerpt of a history in which the search could not get past the call `stuck`. If
    /// the budget runs out, the excerpt contains only `stuck`.
    pub(super) fn find<M: NondeterministicModel<State = S>>(
        model: &StateSets<'_, M>,
        calls: &Calls<M>,
        stuck: usize,
        budget: Budget<'_>,
    ) -> Self {
        match Excerpt::search(model, calls, stuck, budget) {
            Some(excerpt) if !model.limit.is_exceeded.get() => excerpt,
            _ => Excerpt { start: None, calls: vec![stuck], refused: stuck, before: None },
        }
    }

    /// Finds the *refused* call (the first whose response no order explains), and a few calls that
    /// show why. `stuck` is the call at which the check failed. Returns `None` if any search gives
    /// up.
    ///
    /// For example, suppose a read returns 2 after the writes of 1, 2, 3 and 4 have ended. The last
    /// time that response would have been right was after the write of 2, so the excerpt starts
    /// with that write.
    fn search<M: NondeterministicModel<State = S>>(
        model: &StateSets<'_, M>,
        calls: &Calls<M>,
        stuck: usize,
        budget: Budget<'_>,
    ) -> Option<Self> {
        let refused = first_impossible(model, calls, stuck, budget)?;
        // From here on, use the history as it was when the refused call ended.
        let calls = truncated::<M>(calls, calls[refused].ended?);

        // Find an order that explains all other responses, by pretending that the refused call got
        // none.
        let mut without_answer = calls.clone();
        without_answer[refused].ended = None;
        let mut order = search::witness(model, &without_answer, budget).ok()?.concat();
        order.retain(|index| *index != refused);

        // Replay that order up to the last call that ended before the refused call began.
        // `states[n]` is the state after `n` calls.
        let precedes_refused =
            |index: &usize| calls[*index].ended.is_some_and(|ended| ended < calls[refused].began);
        let replayed = order.iter().rposition(precedes_refused).map_or(0, |last| last + 1);
        let mut states = vec![model.initial()];
        for index in &order[..replayed] {
            states.push(step(model, &states[states.len() - 1], &calls[*index])?);
        }

        // Prefer to start at the last state in which the refused response would have been right.
        let legal_order =
            LegalOrder { model, calls: &calls, refused, order: &order, states: &states, budget };
        let allows_answer = |state: &Vec<S>| step(model, state, &calls[refused]).is_some();
        if let Some(position) = states.iter().rposition(allows_answer) {
            let excerpt = legal_order.excerpt_since(position);
            if excerpt.calls.len() <= CALLS_MAX {
                return Some(excerpt);
            }
        }

        // Either there is no such state, or its excerpt is too long. Use the state in which the
        // refused call began.
        Some(legal_order.excerpt_since(replayed))
    }
}

/// An order that explains every response except the refused call's.
struct LegalOrder<'a, M: NondeterministicModel> {
    model: &'a StateSets<'a, M>,
    calls: &'a Calls<M>,
    refused: usize,
    /// The indices of all calls except the refused call, in their legal order.
    order: &'a [usize],
    /// The state before each position in the order, up to where the refused call begins.
    states: &'a [Vec<M::State>],
    budget: Budget<'a>,
}

impl<M: NondeterministicModel> LegalOrder<'_, M> {
    /// Returns a minimized excerpt that starts with the call that led to the state at `position`.
    fn excerpt_since(&self, position: usize) -> Excerpt<M::State> {
        let LegalOrder { calls, refused, order, states, .. } = *self;
        let differs = |state: &Vec<M::State>| *state != states[position];
        let skipped = states[..position].iter().rposition(differs).unwrap_or(0);
        let earlier = states.len() - 1;

        let model = StateSets { initial: states[skipped].clone(), ..*self.model };
        let mut shrinker = Shrinker {
            model: &model,
            calls,
            refused,
            earlier: order[skipped..earlier].iter().copied().collect(),
            before: &states[earlier],
            budget: self.budget.brief(),
            effort: 0,
        };

        let mut kept = order[skipped..].to_vec();
        shrinker.shrink(&mut kept);
        kept.push(refused);
        kept.sort_unstable();

        let start = if skipped > 0 { Some(model.initial) } else { None };
        Excerpt { start, calls: kept, refused, before: Some(states[earlier].clone()) }
    }
}

fn step<M: NondeterministicModel>(
    model: &StateSets<'_, M>,
    state: &Vec<M::State>,
    call: &Call<M::Input, M::Output>,
) -> Option<Vec<M::State>> {
    model.step(state, &call.input, call.ended.and(call.output.as_ref()))
}

/// Returns the history as it was at the event `until`. Indices stay the same.
fn truncated<M: NondeterministicModel>(
    calls: &Calls<M>,
    until: u64,
) -> Vec<Call<M::Input, M::Output>> {
    let begun = calls.iter().take_while(|call| call.began < until);
    begun
        .map(|call| Call { ended: call.ended.filter(|ended| *ended <= until), ..call.clone() })
        .collect()
}

/// Returns the call whose completion first makes the history impossible. This is `stuck`, or a
/// later call if the search relied on responses to calls that were still open.
fn first_impossible<M: NondeterministicModel>(
    model: &StateSets<'_, M>,
    calls: &Calls<M>,
    stuck: usize,
    budget: Budget<'_>,
) -> Option<usize> {
    let is_possible_until = |index: &usize| {
        let calls = truncated::<M>(calls, calls[*index].ended.unwrap_or(u64::MAX));
        search::decide(model, &calls, budget) == Decision::Possible
    };
    if !is_possible_until(&stuck) {
        return Some(stuck);
    }

    let mut later: Vec<usize> = (0..calls.len()).collect();
    later.retain(|index| calls[*index].ended > calls[stuck].ended);
    later.sort_unstable_by_key(|index| calls[*index].ended);
    later.get(later.partition_point(is_possible_until)).copied()
}

/// Minimizes an excerpt by removing calls.
struct Shrinker<'a, M: NondeterministicModel> {
    model: &'a StateSets<'a, M>,
    calls: &'a Calls<M>,
    refused: usize,
    /// The calls that are ordered before the refused call begins. `before` is the state after them.
    earlier: FxHashSet<usize>,
    before: &'a Vec<M::State>,
    budget: Budget<'a>,
    effort: usize,
}

/// How to treat the refused call in a trial search.
#[derive(Clone, Copy)]
enum Refused {
    AsRecorded,
    Unanswered,
    /// Pretend that the call began before all others.
    Early,
}

impl<M: NondeterministicModel> Shrinker<'_, M> {
    /// Removes chunks of decreasing size from `kept`, the calls other than the refused call.
    fn shrink(&mut self, kept: &mut Vec<usize>) {
        // A response is stale if it would have been right earlier.
        let is_stale = self.decide(kept, Refused::Early) == Decision::Possible;
        let mut size = kept.len();

        while size > 0 {
            let before = kept.len();
            let mut end = kept.len();
            while end > 0 && self.effort < EFFORT_MAX {
                let start = end.saturating_sub(size);
                let rest = [&kept[..start], &kept[end..]].concat();
                if self.shows_violation(&rest, is_stale) {
                    *kept = rest;
                }
                end = start;
            }

            // Repeat the pass over single calls until it removes none.
            if size > 1 || kept.len() == before {
                size /= 2;
            }
        }
    }

    /// Returns whether these calls are impossible with the refused response, but possible without
    /// it. A stale response must still look stale: if we dropped the call that explains it, it
    /// would look like a value that was never written.
    fn shows_violation(&mut self, others: &[usize], is_stale: bool) -> bool {
        self.effort += others.len();
        let mut earlier = others.iter().filter(|index| self.earlier.contains(index));
        let state = earlier.try_fold(self.model.initial(), |state, index| {
            step(self.model, &state, &self.calls[*index])
        });

        state.as_ref() == Some(self.before)
            && matches!(self.decide(others, Refused::AsRecorded), Decision::Impossible(_))
            && self.decide(others, Refused::Unanswered) == Decision::Possible
            && (!is_stale || self.decide(others, Refused::Early) == Decision::Possible)
    }

    fn decide(&mut self, others: &[usize], treatment: Refused) -> Decision {
        let mut refused = self.calls[self.refused].clone();
        match treatment {
            Refused::AsRecorded => {}
            Refused::Unanswered => refused.ended = None,
            Refused::Early => refused.began = 0,
        }

        let others = others.iter().map(|index| self.calls[*index].clone());
        let calls: Vec<_> = others.chain([refused]).collect();
        self.effort += calls.len();
        search::decide(self.model, &calls, self.budget)
    }
}
