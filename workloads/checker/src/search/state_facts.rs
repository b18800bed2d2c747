//! Facts about individual states, computed before the sweep: which calls require a state, whether
//! it occurs only once, and which calls exclude it.
//!
//! This applies to models whose calls name their states, such as registers
//! ([`Model::describes_states`]). The facts cut a long history into windows: as long as a later
//! call requires a state that only occurs once, the search has no choices to make. For example, if
//! 7 is written only once and a later read returns 7, no other write can take effect between the
//! two. `sweep` explains why each use is sound.

use rustc_hash::{FxHashMap, FxHashSet};

use super::Completion;
use super::space::view;
use crate::search::model::{CallOf, Model};

/// How many nearby calls we examine when looking for one that provides a different state.
const NEARBY_MAX: usize = 64;

/// The facts about one partition's states.
pub(super) struct StateFacts<M: Model + ?Sized> {
    states: FxHashMap<M::State, StateInfo>,
    /// The hazards' times, in completion order.
    hazard_times: Vec<HazardTimes>,
    /// The hazards: calls that exclude a state, when no other call obviously provides a different
    /// state.
    hazards: FxHashSet<usize>,
    /// The states that hazards exclude.
    avoided: FxHashSet<M::State>,
}

/// The facts about one state.
#[derive(Default)]
struct StateInfo {
    /// How many times the state can occur, including as the initial state.
    times: usize,
    /// The earliest time at which the state can occur.
    from: u64,
    /// The completed calls that require the state, in completion order.
    needed_by: Vec<Completion>,
    /// The last invocation among the calls in `needed_by`.
    last_begin: u64,
    /// Whether an update, such as a compare-and-set, requires the state.
    is_updated_from: bool,
    /// The state's zone; `None` if no completed call writes or requires it.
    zone: Option<Zone>,
}

/// The first completion and the last invocation among the calls that access a state. If the state
/// occurs only once, it certainly lasts from that completion to that invocation.
#[derive(Clone, Copy)]
struct Zone {
    first_end: u64,
    last_begin: u64,
}

/// The period in which a hazard matters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct HazardTimes {
    /// The hazard's completion.
    ended: u64,
    /// The earliest time at which any state excluded by this hazard or a later one can occur.
    excluded_from: u64,
}

/// The index and times of a call that got a response.
#[derive(Clone, Copy)]
struct AnsweredCall {
    index: usize,
    began: u64,
    ended: u64,
}

impl<M: Model + ?Sized> Default for StateFacts<M> {
    /// Returns no facts, so nothing is pruned.
    fn default() -> Self {
        StateFacts {
            states: FxHashMap::default(),
            hazard_times: Vec::new(),
            hazards: FxHashSet::default(),
            avoided: FxHashSet::default(),
        }
    }
}

impl<M: Model + ?Sized> StateFacts<M> {
    pub(super) fn new(model: &M, calls: &[CallOf<M>], part: &[usize], initial: M::State) -> Self {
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
        facts.sort_hazard_times();
        facts
    }

    /// Adds a call to the facts about the state that it requires and the state that it writes.
    fn record(&mut self, model: &M, calls: &[CallOf<M>], index: usize) {
        let call = &calls[index];
        let (input, output) = view::<M>(call);
        let written = model.written_state(input, output);

        if let Some(state) = model.required_state(input, output) {
            let info = self.states.entry(state).or_insert_with(StateInfo::unwritten);
            info.is_updated_from |= written.is_some();
            if let Some(ended) = call.ended {
                info.needed_by.push(Completion { time: ended, call: index });
                info.last_begin = info.last_begin.max(call.began);
                info.extend_zone(call.began, ended);
            }
        }

        if let Some(state) = written {
            let info = self.states.entry(state).or_insert_with(StateInfo::unwritten);
            info.times += 1;
            info.from = info.from.min(call.began);
            if let Some(ended) = call.ended {
                info.extend_zone(call.began, ended);
            }
        }
    }

    /// Records the hazards. Some responses exclude one state: if `cas 1->2` failed, the register
    /// was not 1. Such a call is a *hazard* unless another call obviously provides a different
    /// state while it is open. We may need a write whose value no call reads to explain a hazard,
    /// so the search must not skip unread writes near a hazard.
    fn find_hazards(&mut self, model: &M, calls: &[CallOf<M>], part: &[usize]) {
        let mut writes: Vec<AnsweredCall> = Vec::new();
        let mut exclusions: Vec<(AnsweredCall, M::State)> = Vec::new();
        for index in part.iter().copied() {
            let Some(ended) = calls[index].ended else { continue };
            let call = AnsweredCall { index, began: calls[index].began, ended };
            let (input, output) = view::<M>(&calls[index]);
            if let Some(excluded) = model.excluded_state(input, output) {
                exclusions.push((call, excluded));
            } else if model.written_state(input, output).is_some() {
                writes.push(call);
            }
        }
        if exclusions.is_empty() {
            return;
        }

        // The periods in which the state is known for certain.
        let zones = certain_zones(&self.states);
        for (call, excluded) in exclusions {
            // The earliest time at which the excluded state can occur. `times` says how often it
            // can occur.
            let excluded_from = match self.states.get(&excluded) {
                Some(info) if info.times > 0 => info.from,
                // The excluded state never occurs.
                _ => continue,
            };

            // The call is safe if another state is certainly present, or is written, while it is
            // open.
            let is_safe = overlaps_other_state(call, &excluded, &zones)
                || encloses_other_write(model, calls, call, &excluded, &writes);
            if !is_safe {
                self.hazards.insert(call.index);
                self.hazard_times.push(HazardTimes { ended: call.ended, excluded_from });
                // Writes with unread values are normally interchangeable, but a write of this state
                // is not.
                self.avoided.insert(excluded);
            }
        }
    }

    /// Sorts the hazards by completion, and lowers each `excluded_from` to the minimum over the
    /// later hazards, so that one lookup covers all pending hazards.
    fn sort_hazard_times(&mut self) {
        self.hazard_times.sort_unstable();

        let mut earliest = u64::MAX;
        for hazard in self.hazard_times.iter_mut().rev() {
            earliest = earliest.min(hazard.excluded_from);
            hazard.excluded_from = earliest;
        }
    }

    /// If the state occurs only once, returns the completion of the first pending call that
    /// requires it.
    pub(super) fn pinned_by(
        &self,
        state: &M::State,
        now: u64,
        is_done: impl Fn(usize) -> bool,
    ) -> Option<Completion> {
        let info = self.states.get(state)?;
        if info.times != 1 {
            return None;
        }

        let ended = info.needed_by.partition_point(|completion| completion.time < now);
        info.needed_by[ended..].iter().find(|completion| !is_done(completion.call)).copied()
    }

    /// Returns whether a write of `state` that ends at `end` can piggyback: all calls that require
    /// the state have begun, none of them is an update, and no hazard is near.
    pub(super) fn may_piggyback(&self, state: &M::State, now: u64, end: u64) -> bool {
        let ended = self.hazard_times.partition_point(|hazard| hazard.ended < now);
        let next_hazard = self.hazard_times.get(ended);
        let has_hazard = next_hazard.is_some_and(|hazard| hazard.excluded_from <= end);

        self.states
            .get(state)
            .is_some_and(|info| info.last_begin <= now && !info.is_updated_from && !has_hazard)
    }

    /// Returns whether no call requires a state. If so, the state can only help a call that
    /// excludes some other state.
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
    /// Returns the facts for a state that nothing has written yet.
    fn unwritten() -> StateInfo {
        StateInfo { from: u64::MAX, ..StateInfo::default() }
    }

    /// Extends the zone with an access that got a response.
    fn extend_zone(&mut self, began: u64, ended: u64) {
        let zone = self.zone.get_or_insert(Zone { first_end: ended, last_begin: began });
        zone.first_end = zone.first_end.min(ended);
        zone.last_begin = zone.last_begin.max(began);
    }
}

/// Returns the periods in which some state is certainly present, each with its state, sorted by
/// start time.
fn certain_zones<S>(states: &FxHashMap<S, StateInfo>) -> Vec<(Zone, &S)> {
    let mut zones = Vec::new();
    for (state, info) in states {
        if let Some(zone) = info.zone
            && info.times == 1
            && zone.first_end < zone.last_begin
        {
            zones.push((zone, state));
        }
    }

    zones.sort_unstable_by_key(|(zone, _)| zone.first_end);
    zones
}

/// Returns whether `call` overlaps a nearby zone from [`certain_zones`] whose state is not
/// `excluded`.
fn overlaps_other_state<S: Eq>(call: AnsweredCall, excluded: &S, zones: &[(Zone, &S)]) -> bool {
    let begun = zones.partition_point(|(zone, _)| zone.first_end < call.ended);
    zones[..begun].iter().rev().take(NEARBY_MAX).any(|(zone, state)| {
        *state != excluded && zone.first_end.max(call.began) < zone.last_begin.min(call.ended)
    })
}

/// Returns whether a nearby write of a state other than `excluded` begins and ends while `call` is
/// open. `writes` is in invocation order.
fn encloses_other_write<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    call: AnsweredCall,
    excluded: &M::State,
    writes: &[AnsweredCall],
) -> bool {
    let earlier = writes.partition_point(|write| write.began < call.began);
    let begun_inside = writes[earlier..].iter().take_while(|write| write.began <= call.ended);
    let mut enclosed = begun_inside.take(NEARBY_MAX).filter(|write| write.ended <= call.ended);

    enclosed.any(|write| {
        let (input, output) = view::<M>(&calls[write.index]);
        model.written_state(input, output).is_some_and(|written| written != *excluded)
    })
}
