//! Facts about single states, computed before the sweep: which calls require a state, whether it
//! occurs only once, and which calls exclude it.
//!
//! This applies to models whose calls name their states, such as registers
//! ([`Model::describes_states`]). It cuts a long history into windows: while a state that occurs
//! only once is required by a later call, the search has no choice. `sweep` explains why each use
//! is sound.

use rustc_hash::{FxHashMap, FxHashSet};

use super::space::view;
use crate::checker::support::bugs::{Bug, is_seeded};
use crate::model::{CallOf, Model};

/// The number of nearby calls that are examined for one that provides a different state.
const NEARBY_MAX: usize = 64;

/// The facts about the states of one partition.
pub(super) struct StateFacts<M: Model + ?Sized> {
    states: FxHashMap<M::State, StateInfo>,
    /// The hazards in order of completion: each one's completion, and the earliest time at which a
    /// state that it or a later hazard excludes can occur.
    avoiding: Vec<(u64, u64)>,
    hazards: FxHashSet<usize>,
    /// The states that hazards exclude.
    avoided: FxHashSet<M::State>,
}

/// The facts about one state.
#[derive(Default)]
struct StateInfo {
    /// The number of times that it can occur, including as the initial state.
    times: usize,
    /// The earliest time at which it can occur.
    from: u64,
    /// The answered calls that require it, in order of completion.
    needed_by: Vec<(u64, usize)>,
    /// The last invocation among them.
    last_begin: u64,
    /// Whether an update requires it, as a compare-and-set does.
    is_updated_from: bool,
    /// The first completion and the last invocation among its accesses. If it occurs only once, it
    /// certainly lasts from the one to the other.
    zone: Option<(u64, u64)>,
}

impl<M: Model + ?Sized> Default for StateFacts<M> {
    /// Returns no facts, so nothing is pruned.
    fn default() -> Self {
        StateFacts {
            states: FxHashMap::default(),
            avoiding: Vec::new(),
            hazards: FxHashSet::default(),
            avoided: FxHashSet::default(),
        }
    }
}

impl<M: Model + ?Sized> StateFacts<M> {
    pub(super) fn of(model: &M, calls: &[CallOf<M>], part: &[usize], initial: M::State) -> Self {
        let mut facts = StateFacts::default();
        if !model.describes_states() {
            return facts;
        }
        facts.states.insert(initial, StateInfo { times: 1, ..StateInfo::default() });
        for index in part.iter().copied() {
            facts.record(model, calls, index);
        }
        for info in facts.states.values_mut() {
            info.needed_by.sort_unstable();
        }
        facts.find_hazards(model, calls, part);
        facts
    }

    fn record(&mut self, model: &M, calls: &[CallOf<M>], index: usize) {
        let call = &calls[index];
        let (input, output) = view::<M>(call);
        let touched = |info: &mut StateInfo| {
            let Some(end) = call.ended else { return };
            let (first_end, last_begin) = info.zone.unwrap_or((u64::MAX, 0));
            info.zone = Some((first_end.min(end), last_begin.max(call.began)));
        };
        let made = model.written_state(input, output);
        if let Some(state) = model.required_state(input, output) {
            let info = self.states.entry(state).or_insert_with(StateInfo::unwritten);
            info.is_updated_from |= made.is_some();
            if let Some(end) = call.ended {
                info.needed_by.push((end, index));
                info.last_begin = info.last_begin.max(call.began);
            }
            touched(info);
        }
        if let Some(state) = made {
            let info = self.states.entry(state).or_insert_with(StateInfo::unwritten);
            info.times += 1;
            info.from = info.from.min(call.began);
            touched(info);
        }
    }

    /// Finds the hazards: calls that exclude a state, and for which no other call obviously
    /// provides a different one. They may depend on an unanswered or unread write.
    fn find_hazards(&mut self, model: &M, calls: &[CallOf<M>], part: &[usize]) {
        let mut writes: Vec<(u64, u64, usize)> = Vec::new();
        let mut avoiders = Vec::new();
        for index in part.iter().copied() {
            let (Some(end), began) = (calls[index].ended, calls[index].began) else { continue };
            let (input, output) = view::<M>(&calls[index]);
            if let Some(state) = model.excluded_state(input, output) {
                avoiders.push((began, end, index, state));
            } else if model.written_state(input, output).is_some() {
                writes.push((began, end, index));
            }
        }
        if avoiders.is_empty() {
            return;
        }
        let mut zones: Vec<(u64, u64, &M::State)> = Vec::new();
        for (state, info) in self.states.iter().filter(|(_, info)| info.times == 1) {
            zones.extend(
                info.zone.filter(|zone| zone.0 < zone.1).map(|zone| (zone.0, zone.1, state)),
            );
        }
        zones.sort_unstable_by_key(|zone| zone.0);
        for (began, end, index, state) in avoiders {
            let from = match self.states.get(&state) {
                Some(info) if info.times > 0 => info.from,
                // The excluded state never occurs.
                _ => continue,
            };
            // The call is safe if another state is certainly present, or is written, while it is
            // open.
            let earlier = zones.partition_point(|zone| zone.0 < end);
            let mut near = zones[..earlier].iter().rev().take(NEARBY_MAX);
            let is_safe = near.any(|zone| *zone.2 != state && zone.0.max(began) < zone.1.min(end))
                || writes[writes.partition_point(|write| write.0 < began)..]
                    .iter()
                    .take_while(|write| write.0 <= end)
                    .take(NEARBY_MAX)
                    .filter(|write| write.1 <= end)
                    .any(|write| {
                        let (input, output) = view::<M>(&calls[write.2]);
                        model.written_state(input, output).is_some_and(|made| made != state)
                    });
            if !is_safe {
                self.hazards.insert(index);
                self.avoiding.push((end, from));
                self.avoided.insert(state);
            }
        }
        self.avoiding.sort_unstable();
        let mut first = u64::MAX;
        for (_, from) in self.avoiding.iter_mut().rev() {
            first = first.min(*from);
            *from = first;
        }
    }

    /// If the state occurs only once, returns the completion and the index of the first pending
    /// call that requires it.
    pub(super) fn pinned_by(
        &self,
        state: &M::State,
        now: u64,
        is_done: impl Fn(usize) -> bool,
    ) -> Option<(u64, usize)> {
        let info = self.states.get(state);
        let info = info.filter(|info| info.times == 1 || is_seeded(Bug::PinsRecurringState))?;
        let ended = info.needed_by.partition_point(|call| call.0 < now);
        info.needed_by[ended..].iter().find(|call| !is_done(call.1)).copied()
    }

    /// Returns whether a write of `state` that ends at `end` can piggyback: all calls that require
    /// the state have begun, none of them is an update, and no hazard is near.
    pub(super) fn may_piggyback(&self, state: &M::State, now: u64, end: u64) -> bool {
        let later = self.avoiding.partition_point(|avoiding| avoiding.0 < now);
        let has_hazard = self.avoiding.get(later).is_some_and(|(_, from)| *from <= end);
        self.states.get(state).is_some_and(|info| {
            info.last_begin <= now
                && !info.is_updated_from
                && (!has_hazard || is_seeded(Bug::IgnoresHazards))
        })
    }

    /// Returns whether no call requires a state, so that it can only help a call that excludes
    /// another.
    pub(super) fn is_unread(&self, state: &M::State) -> bool {
        let info = self.states.get(state);
        info.is_some_and(|info| info.needed_by.is_empty() && !info.is_updated_from)
    }

    /// Returns whether a hazard excludes a state.
    pub(super) fn is_avoided(&self, state: &M::State) -> bool {
        self.avoided.contains(state)
    }

    /// Returns whether a call is a hazard.
    pub(super) fn is_hazard(&self, call: usize) -> bool {
        self.hazards.contains(&call)
    }
}

impl StateInfo {
    /// Returns the facts about a state with no write so far.
    fn unwritten() -> StateInfo {
        StateInfo { from: u64::MAX, ..StateInfo::default() }
    }
}
