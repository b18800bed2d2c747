//! The general search, which decides whether concurrent calls are linearizable for any [`Model`].
//!
//! It handles what the specialized checkers cannot, such as repeated values and deletes. The
//! problem is NP-complete. We use just-in-time linearization (G. Lowe, "Testing for
//! linearizability", Concurrency and Computation 29, 2017): we sweep over the events, and keep a
//! set of *configurations*, each consisting of a state and the open calls that have taken effect.
//! Only a completion forces a call to take effect.
//!
//! For example, suppose `write 1` and `write 2` are both open when a read returns 2. That leaves
//! two configurations, both holding 2: in one, `write 1` has already taken effect, and in the other
//! it is still to come. If a completion leaves no configuration, the history is not linearizable.
//!
//! An *unanswered* call is one that never got a response. Three reductions keep the set small, and
//! `sweep` explains why they are sound:
//!
//! - We pool unanswered calls with the same input, and only count them.
//! - If two configurations differ only in those counts, we keep the one that used fewer calls.
//! - Read-only calls take effect as early as possible.
//!
//! If there are too many configurations, a subset is usually enough to find an order, and the few
//! calls near a dead end are usually enough to prove that there is none.
//!
//! Apart from the calls themselves, memory does not grow with the history. The [`Budget`] counts
//! configurations, not seconds, so the verdict is the same on every machine. A caller with a clock
//! can impose a time limit instead ([`Budget::observed`]).
//!
//! [`minimize`] reduces a violation to a few calls. Independent partitions, such as a map's keys,
//! are judged separately (M. Herlihy and J. Wing, "Linearizability", 1990).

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

/// The most calls that can be open at once, not counting calls that never get a response. This lets
/// a set of open calls fit in a `u128`.
pub const OPEN_MAX: usize = 128;

/// A search's result.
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
    /// The last time at which no call was open and the state was certain, along with that state;
    /// `None` for the start. Earlier calls only matter if they never got a response.
    pub since: Option<(u64, String)>,
    /// The states that were possible at the dead end, up to [`DeadEnd::STATES_MAX`] of them.
    pub last: Vec<LastState>,
    /// The total number of possible states, whether listed or not.
    pub states: usize,
}

impl DeadEnd {
    /// The most states that we list.
    pub const STATES_MAX: usize = 8;

    /// Translates indices within a subset back to the original calls: call `n` becomes
    /// `indices[n]`.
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
    /// The calls whose outputs are impossible in this state, by index.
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

/// The point where a call got its response. Completions are ordered by time, then by call.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Completion {
    time: u64,
    /// The call's index.
    call: usize,
}

/// Decides whether calls, given in any order, are linearizable. The running time is linear in the
/// number of calls and, up to the budget, exponential in the number of concurrent updates. If a
/// call ends before it begins, the result is undecided.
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
/// Needs memory for every search step.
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

/// Returns the completions of the calls in `part` that got a response, unsorted.
fn completions<I, O>(calls: &[Call<I, O>], part: &[usize]) -> Vec<Completion> {
    part.iter().filter_map(|&call| Some(Completion { time: calls[call].ended?, call })).collect()
}

/// Sorts call indices by invocation. The inner function is compiled only once for all models.
fn sort_by_invocation<I, O>(indices: &mut [usize], calls: &[Call<I, O>]) {
    fn sort(indices: &mut [usize], began: &dyn Fn(usize) -> u64) {
        indices.sort_by_key(|index| began(*index));
    }
    sort(indices, &|index| calls[index].began);
}

/// Returns each partition's call indices, in invocation order. Partitions are in order of first
/// use.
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
