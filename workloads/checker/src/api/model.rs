//! Lets users define their own model, and checks calls against it with the general search.
//!
//! For example, a ticket dispenser's state is the number of tickets taken, and each call must
//! return the next number. If two calls both return 2, the search finds no legal order, and we
//! report a few calls that show why.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::hash::{BuildHasher as _, Hash};

use rustc_hash::FxBuildHasher;
use splitbrain_history::names::counted;
use splitbrain_history::operation::ClientId;
use splitbrain_history::verdict::AnomalyKind;

use super::excerpt::Excerpt;
use super::invalid_calls::InvalidCalls;
use super::recorder::{Completion, RecordedCall};
use super::report::{Counterexample, ShownCall};
use super::{Recorder, Report, Specification};
use crate::search::model::{Call, CallOf};
use crate::search::{self, Budget, DeadEnd, Decision};

/// A sequential specification: what a single copy of the object would do. Calls are checked for
/// linearizability against it, as in Porcupine.
///
/// ```
/// use consistency_checker::{Model, Recorder, Verdict, check};
///
/// /// Each call takes a ticket, and returns its number.
/// struct Tickets;
///
/// impl Model for Tickets {
///     type State = u32;
///     type Input = ();
///     type Output = u32;
///
///     fn initial(&self) -> u32 {
///         0
///     }
///
///     fn step(&self, taken: &u32, _: &(), number: Option<&u32>) -> Option<u32> {
///         let next = taken + 1;
///         number.is_none_or(|number| *number == next).then_some(next)
///     }
/// }
///
/// let recorder = Recorder::new();
/// let slow = recorder.invoke(1, ());
/// recorder.invoke(2, ()).ok(1);
/// slow.ok(2);
/// check(&Tickets, &recorder).assert_ok();
///
/// recorder.invoke(2, ()).ok(2);
/// assert_eq!(check(&Tickets, &recorder).verdict(), Verdict::Fail);
/// ```
pub trait Model {
    /// The object's state.
    type State: Clone + Eq + Hash + Debug;
    /// A call's request.
    type Input: Clone + Eq + Hash + Debug;
    /// A call's response.
    type Output: Clone + Eq + Hash + Debug;

    /// Returns the state before the first call.
    fn initial(&self) -> Self::State;

    /// Returns the state after a call, or `None` if the call cannot have this output in `state`.
    ///
    /// `output` is `None` if the outcome is unknown. In that case, return the state as if the call
    /// took effect; the checker also tries leaving the call out.
    fn step(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Option<Self::State>;

    /// Returns the name of the independent partition that a call uses, such as its key. Each
    /// partition is checked separately, starting from [`Model::initial`], which is much faster.
    /// Either all calls must have a partition, or none.
    fn partition(&self, _input: &Self::Input) -> Option<String> {
        None
    }
}

/// Like [`Model`], for an object in which a call can lead to one of several states.
///
/// The check tracks all states that are still possible. If the outputs never rule any out, the
/// number of states can double with every call, and the check ends undecided.
pub trait NondeterministicModel {
    /// The object's state.
    type State: Clone + Eq + Hash + Debug;
    /// A call's request.
    type Input: Clone + Eq + Hash + Debug;
    /// A call's response.
    type Output: Clone + Eq + Hash + Debug;

    /// Returns the states that are possible before the first call.
    fn initial(&self) -> Vec<Self::State>;

    /// Like [`Model::step`], but returns all states that are possible after the call.
    fn step(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Vec<Self::State>;

    /// Like [`Model::partition`].
    fn partition(&self, _input: &Self::Input) -> Option<String> {
        None
    }
}

impl<M: Model> NondeterministicModel for M {
    type State = M::State;
    type Input = M::Input;
    type Output = M::Output;

    fn initial(&self) -> Vec<M::State> {
        vec![Model::initial(self)]
    }

    fn step(
        &self,
        state: &M::State,
        input: &M::Input,
        output: Option<&M::Output>,
    ) -> Vec<M::State> {
        Model::step(self, state, input, output).into_iter().collect::<Vec<_>>()
    }

    fn partition(&self, input: &M::Input) -> Option<String> {
        Model::partition(self, input)
    }
}

/// Adapts a user's model for the search, which needs a deterministic model. The adapter's state is
/// the set of all possible states (M. Rabin and D. Scott, "Finite automata and their decision
/// problems", 1959).
pub(super) struct StateSets<'m, M: NondeterministicModel> {
    pub(super) model: &'m M,
    pub(super) initial: Vec<M::State>,
    pub(super) limit: &'m SetLimit<'m>,
}

/// The most configurations to keep in memory. A user's states are often much larger than our
/// built-in states.
const AT_ONCE: usize = 100_000;

/// Charges large state sets to the budget, since the search counts each set as a single state.
pub(super) struct SetLimit<'b> {
    budget: Budget<'b>,
    work: Cell<u64>,
    /// Once this is set, every call is rejected, so the search's result is meaningless.
    pub(super) is_exceeded: Cell<bool>,
}

impl<'b> SetLimit<'b> {
    fn new(budget: Budget<'b>) -> Self {
        SetLimit { budget, work: Cell::new(0), is_exceeded: Cell::new(false) }
    }

    /// Returns whether a step from this many states is allowed.
    fn allows(&self, states: usize) -> bool {
        if states > 1 {
            self.work.update(|work| work + states as u64);
            let is_spent = states > AT_ONCE || self.work.get() > self.budget.work(5);
            self.is_exceeded
                .update(|is_exceeded| is_exceeded || is_spent || self.budget.is_time_over());
        }
        !self.is_exceeded.get()
    }
}

impl<M: NondeterministicModel> crate::search::model::Model for StateSets<'_, M> {
    type State = Vec<M::State>;
    type Input = M::Input;
    type Output = M::Output;

    fn initial(&self) -> Vec<M::State> {
        self.initial.clone()
    }

    fn step(
        &self,
        states: &Self::State,
        input: &M::Input,
        output: Option<&M::Output>,
    ) -> Option<Self::State> {
        if !self.limit.allows(states.len()) {
            return None;
        }

        let mut next: Self::State =
            states.iter().flat_map(|state| self.model.step(state, input, output)).collect();

        // Sort so that equal sets become equal lists. A hash collision can break this, but that
        // only costs time.
        next.sort_by_cached_key(|state| FxBuildHasher.hash_one(state));
        next.dedup();
        (!next.is_empty()).then_some(next)
    }

    fn show_state(&self, states: &Self::State) -> String {
        states.iter().map(|state| format!("{state:?}")).collect::<Vec<_>>().join(" or ")
    }
}

type Recorded<M> =
    RecordedCall<<M as NondeterministicModel>::Input, <M as NondeterministicModel>::Output>;

impl<M: NondeterministicModel> Specification<M::Input, M::Output> for M {
    /// Checks that the recorded calls are linearizable under this model. Each partition, such as
    /// the calls on one key, is checked separately. A violation in one partition fails the check
    /// even if others are undecided.
    fn judge(&self, recorder: &Recorder<M::Input, M::Output>, budget: Budget<'_>) -> Report {
        let mut recorded = recorder.calls();
        // A failed call had no effect, so it needs no place in the order.
        recorded.retain(|call| !matches!(call.completion, Completion::Fail(_)));
        let answered = recorded.iter().filter_map(RecordedCall::ended).count() as u64;
        if answered == 0 {
            return Report::undecided("no call got a response, so nothing can be checked");
        }

        let parts = match split_by_partition(self, recorded) {
            Ok(parts) => parts,
            Err(why) => return Report::undecided(why.to_string()),
        };

        // Keep fewer states in memory than usual, because a user's states can be large.
        let budget = budget.limited(AT_ONCE, budget.in_all);
        let mut undecided_reason = None;
        for (name, calls) in &parts {
            match judge_partition(self, name.as_deref(), calls, budget) {
                PartitionResult::Linearizable => {}
                PartitionResult::Undecided(why) => undecided_reason = Some(why),
                PartitionResult::Violation(report) => return report,
            }
        }

        if let Some(why) = undecided_reason {
            return Report::undecided(why);
        }
        Report::pass(format!("linearizable: one order explains {}", counted(answered, "response")))
    }
}

/// Each partition's calls, by partition name.
type Partitions<M> = BTreeMap<Option<String>, Vec<Recorded<M>>>;

/// Groups calls by partition. Fails if some calls have a partition and others don't.
fn split_by_partition<M: NondeterministicModel>(
    model: &M,
    recorded: Vec<Recorded<M>>,
) -> Result<Partitions<M>, InvalidCalls> {
    let mut parts: Partitions<M> = BTreeMap::new();
    for call in recorded {
        parts.entry(model.partition(&call.input)).or_default().push(call);
    }

    if let Some(calls) = parts.get(&None)
        && parts.len() > 1
    {
        let input = &calls[0].input;
        return Err(InvalidCalls::NoPartition(format!("{input:?}")));
    }
    Ok(parts)
}

enum PartitionResult {
    Linearizable,
    /// The search gave up, for this reason.
    Undecided(String),
    Violation(Report),
}

/// Decides whether one partition's calls are linearizable, and explains any violation. `name` is
/// `None` if the model has no partitions.
fn judge_partition<M: NondeterministicModel>(
    model: &M,
    name: Option<&str>,
    recorded: &[Recorded<M>],
    budget: Budget<'_>,
) -> PartitionResult {
    // A call may have several next states, so the search works on sets of possible states. Once the
    // sets exceed their limit, every call is rejected, and the decision is meaningless.
    let calls: Vec<_> = recorded.iter().map(as_call).collect();
    let limit = SetLimit::new(budget);
    let state_sets = StateSets { model, initial: model.initial(), limit: &limit };

    let decision = search::decide(&state_sets, &calls, budget);
    if limit.is_exceeded.get() {
        let why = "the search gave up: too many states are possible at once";
        return PartitionResult::Undecided(why.to_string());
    }

    match decision {
        Decision::Possible => PartitionResult::Linearizable,
        Decision::Undecided(reason) => {
            PartitionResult::Undecided(search::adapter::gave_up(&reason))
        }
        Decision::Impossible(dead_end) => {
            let on_partition = name.map_or(String::new(), |part| format!(" on {part}"));
            let calls_of_part = counted(calls.len() as u64, "call");
            let summary =
                format!("not linearizable: no order explains the {calls_of_part}{on_partition}");
            let counterexample = explain(&state_sets, recorded, &calls, &dead_end, budget);
            PartitionResult::Violation(Report::fail(summary, counterexample))
        }
    }
}

fn as_call<I: Clone, O: Clone>(call: &RecordedCall<I, O>) -> Call<I, O> {
    let output = match &call.completion {
        Completion::Ok(_, output) => Some(output.clone()),
        Completion::Fail(_) | Completion::Unknown => None,
    };
    let client = ClientId(call.client);
    Call { client, input: call.input.clone(), output, began: call.began, ended: call.ended() }
}

/// Builds the counterexample for a search that failed at `dead_end`: an excerpt of a few calls,
/// including the *refused* call, whose response no order explains. `calls[n]` is `recorded[n]`
/// converted for the search.
fn explain<'m, M: NondeterministicModel>(
    model: &StateSets<'m, M>,
    recorded: &[Recorded<M>],
    calls: &[CallOf<StateSets<'m, M>>],
    dead_end: &DeadEnd,
    budget: Budget<'_>,
) -> Counterexample {
    use crate::search::model::Model as _;

    let excerpt = Excerpt::find(model, calls, dead_end.refused, budget);
    let describe =
        |index: usize| model.show_call(&calls[index].input, calls[index].output.as_ref());

    let mut sentences = Vec::new();
    if let Some(start) = &excerpt.start {
        let start = model.show_state(start);
        sentences.push(format!("Earlier calls are left out; they can lead to the state {start}."));
    }
    sentences.push(format!(
        "c{}'s \"{}\" is the first response that no order of all calls explains.",
        recorded[excerpt.refused].client,
        describe(excerpt.refused)
    ));
    if let Some(before) = &excerpt.before {
        let before = model.show_state(before);
        sentences.push(format!(
            "In one order of all calls, the state is {before} when this call begins."
        ));
    }

    let mut shown = Vec::with_capacity(excerpt.calls.len());
    for &index in &excerpt.calls {
        let is_refused = index == excerpt.refused;
        shown.push(ShownCall::new(&recorded[index], describe(index), is_refused));
    }
    Counterexample { kind: AnomalyKind::NonLinearizable, calls: shown, sentences }
}
