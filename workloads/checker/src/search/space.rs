//! Assigns numbers to a model's states and call kinds, and caches the transitions between states.
//! For example, once we know that `write 2` leads from state 0 to state 1, we never ask the model
//! that again.

use rustc_hash::FxHashMap;

use crate::search::model::{CallOf, CallView, Model};

/// Identifies a model state.
pub(super) type StateId = u32;

/// Identifies a call kind: a distinct pair of input and output.
pub(super) type KindId = u32;

/// A step that the model does not allow.
pub(super) const NOT_ALLOWED: StateId = StateId::MAX;

/// The most comparisons to spend on finding irrelevant unanswered calls (about a tenth of a
/// second). If it would take more, we keep them all.
const COMPARISONS_MAX: usize = 20_000_000;

/// Returns a call's input and output. If the call never ended, its output is unknown.
pub(super) fn view<M: Model + ?Sized>(call: &CallOf<M>) -> CallView<'_, M> {
    let output = if call.ended.is_some() { call.output.as_ref() } else { None };
    (&call.input, output)
}

/// Returns, for each kind, whether it is unanswered and can affect any call's output. `kinds` holds
/// one call of each kind.
fn find_relevant_kinds<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    kinds: &[usize],
) -> Vec<bool> {
    let unanswered = kinds.iter().filter(|index| calls[**index].ended.is_none()).count();
    let keeps_all = unanswered.saturating_mul(kinds.len()) > COMPARISONS_MAX;

    let mut is_relevant = vec![false; kinds.len()];
    for (kind, index) in kinds.iter().enumerate() {
        let call = &calls[*index];
        // A read with no response constrains nothing.
        if call.ended.is_some() || model.is_read_only(&call.input, None) {
            continue;
        }

        let cause = view::<M>(call);
        let explains = |other: &usize| model.explains(cause, view::<M>(&calls[*other]));
        is_relevant[kind] = keeps_all || kinds.iter().any(explains);
    }
    is_relevant
}

/// The states and transitions that the search has encountered.
pub(super) struct StateSpace<'c, M: Model + ?Sized> {
    pub(super) model: &'c M,
    calls: &'c [CallOf<M>],
    pub(super) states: Vec<M::State>,
    index: FxHashMap<M::State, StateId>,
    /// One call of each kind.
    pub(super) kinds: Vec<usize>,
    /// The kind of each call in the partition, by call index.
    kind_of: FxHashMap<usize, KindId>,
    /// For each kind, whether an unanswered call of that kind can matter.
    pub(super) is_relevant: Vec<bool>,
    /// The cached results of [`StateSpace::step`].
    pub(super) steps: FxHashMap<(StateId, KindId), StateId>,
}

impl<'c, M: Model + ?Sized> StateSpace<'c, M> {
    /// Groups the calls in `part` into kinds, where calls of the same kind have the same input and
    /// output. States and steps are added later, as the search encounters them.
    pub(super) fn new(model: &'c M, calls: &'c [CallOf<M>], part: &[usize]) -> Self {
        let mut kind_ids: FxHashMap<CallView<'_, M>, KindId> = FxHashMap::default();
        let mut kinds = Vec::new();
        let mut kind_of = FxHashMap::default();
        kind_of.reserve(part.len());
        for index in part {
            let call = &calls[*index];
            // The first call of each kind represents it, and its position in `kinds` is the kind's
            // ID.
            let kind = *kind_ids.entry(view::<M>(call)).or_insert_with(|| {
                kinds.push(*index);
                kinds.len() as KindId - 1
            });
            kind_of.insert(*index, kind);
        }

        // The search omits an unanswered call unless its kind is relevant, meaning that it can
        // affect some output.
        let is_relevant = find_relevant_kinds(model, calls, &kinds);
        StateSpace {
            model,
            calls,
            states: Vec::new(),
            index: FxHashMap::default(),
            kinds,
            kind_of,
            is_relevant,
            steps: FxHashMap::default(),
        }
    }

    pub(super) fn kind_of(&self, call: usize) -> KindId {
        self.kind_of[&call]
    }

    /// Returns a state's ID, assigning the next ID if the state is new.
    pub(super) fn intern(&mut self, state: M::State) -> StateId {
        if let Some(id) = self.index.get(&state) {
            return *id;
        }
        let id = self.states.len() as StateId;
        self.states.push(state.clone());
        self.index.insert(state, id);
        id
    }

    /// Returns the state after a call of this kind, or [`NOT_ALLOWED`].
    pub(super) fn step(&mut self, state: StateId, kind: KindId) -> StateId {
        if let Some(next) = self.steps.get(&(state, kind)) {
            return *next;
        }

        let (input, output) = view::<M>(&self.calls[self.kinds[kind as usize]]);
        let after = self.model.step(&self.states[state as usize], input, output);
        let next = after.map_or(NOT_ALLOWED, |after| self.intern(after));
        self.steps.insert((state, kind), next);
        next
    }

    pub(super) fn show(&self, state: StateId) -> String {
        self.model.show_state(&self.states[state as usize])
    }

    /// Keeps only these states, which must be sorted, and renumbers them in that order.
    pub(super) fn keep(&mut self, kept: &[StateId]) {
        self.states = kept.iter().map(|id| self.states[*id as usize].clone()).collect();
        let numbered = self.states.iter().cloned().zip(0..);
        self.index = numbered.collect();
        self.steps.clear();
    }
}
