//! The general search: decides whether concurrent calls are linearizable for any [`Model`].
//!
//! It handles what the specialized checkers cannot, such as repeated values and deletes. The
//! problem is NP-complete. The algorithm is just-in-time linearization (G. Lowe, "Testing for
//! linearizability", Concurrency and Computation 29, 2017): it sweeps over the events and keeps the
//! set of *configurations*, each a state together with the open calls that have taken effect. Only
//! a completion forces a call to take effect. Three reductions keep the set small; `sweep` explains
//! why they are sound:
//!
//! - unanswered calls with the same input are pooled and only counted;
//! - of two configurations that differ only in those counts, the one that used fewer is kept;
//! - read-only calls take effect as early as possible.
//!
//! If there are too many configurations, a subset usually suffices to find an order, and the few
//! calls near a dead end usually suffice to prove that there is none.
//!
//! Apart from the calls, memory does not grow with the history. The [`Budget`] counts
//! configurations, not seconds, so a verdict is the same on every machine. A caller with a clock
//! can impose a time limit instead ([`Budget::observed`]).
//!
//! [`minimize`] reduces a violation to a few calls. Independent partitions, such as the keys of a
//! map, are judged separately (M. Herlihy and J. Wing, "Linearizability", 1990).

pub(crate) mod adapter;
mod budget;
mod configuration;
mod counterexample;
mod lookahead;
pub mod model;
mod space;
mod state_facts;
mod sweep;
#[cfg(test)]
pub(crate) mod tests;

use rustc_hash::FxHashMap;
use splitbrain_history::operation::Key;

use crate::search::model::{Call, CallOf, Model};

pub use self::budget::{Budget, Observer, Progress};
pub use self::counterexample::{Counterexample, minimize};

/// The limit on concurrent answered calls, so that a set of them fits in a `u128`.
pub const OPEN_MAX: usize = 128;

/// The result of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// An order exists.
    Possible,
    /// No order exists.
    Impossible(DeadEnd),
    /// The search gave up, or the input cannot be judged.
    Undecided(UndecidedReason),
}

/// The point at which no configuration could continue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadEnd {
    /// The index of the call that could not take effect before its completion.
    pub refused: usize,
    /// The last time at which no call was open and the state was certain, and that state; `None`
    /// for the start. Of the calls before then, only unanswered ones matter.
    pub since: Option<(u64, String)>,
    /// The states that were possible at that point, at most [`DeadEnd::STATES_MAX`] of them.
    pub last: Vec<LastState>,
    /// The number of all such states, listed or not.
    pub states: usize,
}

impl DeadEnd {
    /// The limit on listed states.
    pub const STATES_MAX: usize = 8;

    /// Translates the indices of a subset of calls back: call `n` becomes `indices[n]`.
    pub(crate) fn with_original_indices(mut self, indices: &[usize]) -> DeadEnd {
        self.refused = indices[self.refused];
        for index in self.last.iter_mut().flat_map(|last| &mut last.refuses) {
            *index = indices[*index];
        }
        self
    }
}

/// A state at a dead end, and the open calls that cannot take effect in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastState {
    /// The state, formatted for reports.
    pub state: String,
    /// The indices of the calls whose outputs are impossible in this state.
    pub refuses: Vec<usize>,
}

/// The reason for [`Decision::Undecided`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UndecidedReason {
    /// The calls that ended up to this time have a legal order.
    pub from: u64,
    /// The time at which the search gave up; zero if there was no search.
    pub to: u64,
    /// The reason, formatted for reports.
    pub why: String,
}

/// The end of an answered call. Completions are ordered by time, and at equal times by call.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Completion {
    time: u64,
    /// The index of the call.
    call: usize,
}

/// Decides whether calls, given in any order, are linearizable. The time is linear in their number
/// and, up to the budget, exponential in the number of concurrent updates. A call that ends before
/// it begins makes the result undecided.
pub fn decide<M: Model + ?Sized>(model: &M, calls: &[CallOf<M>], budget: Budget<'_>) -> Decision {
    if let Some(overrun) = find_backwards_call::<M>(calls) {
        return Decision::Undecided(overrun);
    }

    let mut undecided = None;
    for part in parts(model, calls) {
        match sweep::search(model, calls, &part, budget) {
            Decision::Possible => {}
            Decision::Undecided(overrun) => {
                undecided.get_or_insert(overrun);
            }
            impossible @ Decision::Impossible(_) => return impossible,
        }
    }
    undecided.map_or(Decision::Possible, Decision::Undecided)
}

/// Returns a linearization of each partition, or the decision if it is not [`Decision::Possible`].
/// Needs memory for every step of the search.
pub fn witness<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    budget: Budget<'_>,
) -> Result<Vec<Vec<usize>>, Box<Decision>> {
    if let Some(overrun) = find_backwards_call::<M>(calls) {
        return Err(Box::new(Decision::Undecided(overrun)));
    }
    parts(model, calls).iter().map(|part| sweep::order(model, calls, part, budget)).collect()
}

/// Reports the first call that ends before it begins.
fn find_backwards_call<M: Model + ?Sized>(calls: &[CallOf<M>]) -> Option<UndecidedReason> {
    let is_backwards = |call: &CallOf<M>| call.ended.is_some_and(|ended| ended < call.began);
    let index = calls.iter().position(is_backwards)?;

    let from = calls[index].ended.unwrap_or_default();
    let to = calls[index].began;
    let why = format!("call {index}, which ended at {from}, before it began at {to}");
    Some(UndecidedReason { from, to, why })
}

/// Returns the completions of the answered calls in `part`, unsorted.
fn completions<I, O>(calls: &[Call<I, O>], part: &[usize]) -> Vec<Completion> {
    part.iter().filter_map(|&call| Some(Completion { time: calls[call].ended?, call })).collect()
}

/// Sorts indices of calls by invocation. The inner function is compiled only once for all models.
fn sort_by_invocation<I, O>(indices: &mut [usize], calls: &[Call<I, O>]) {
    fn sort(indices: &mut [usize], began: &dyn Fn(usize) -> u64) {
        indices.sort_by_key(|index| began(*index));
    }
    sort(indices, &|index| calls[index].began);
}

/// Returns the indices of the calls of each partition, in order of invocation. Partitions are in
/// order of first use.
pub fn parts<M: Model + ?Sized>(model: &M, calls: &[CallOf<M>]) -> Vec<Vec<usize>> {
    let mut positions: FxHashMap<Option<&Key>, usize> = FxHashMap::default();
    let mut parts: Vec<Vec<usize>> = Vec::new();
    for (index, call) in calls.iter().enumerate() {
        let position = *positions.entry(model.partition(&call.input)).or_insert_with(|| {
            parts.push(Vec::new());
            parts.len() - 1
        });
        parts[position].push(index);
    }

    for part in &mut parts {
        sort_by_invocation(part, calls);
    }
    parts
}
