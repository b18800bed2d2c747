//! The sweep over the events of one partition.
//!
//! Why the reductions lose no legal order:
//!
//! - **Classes.** Unanswered calls never end, so two with the same input that have both begun are
//!   interchangeable.
//! - **Eager reads.** A read-only call whose output is correct now can take effect now, since it
//!   does not change what can follow.
//! - **Twins.** Of open calls with equal input and output, the one that ends first goes first. In
//!   any other order the two can be exchanged.
//! - **Irrelevant calls.** An unanswered call that can affect no output is omitted.
//! - **Lookahead.** A state is pruned if it cannot become what the upcoming reads return, and no
//!   pending call can overwrite it. If no state remains, the last such read is blamed.
//! - **Pinning.** A state that occurs only once is not left while a call that requires it is still
//!   pending. If no configuration remains, that call is blamed.
//! - **Piggybacking.** Right before an unconditional write, any other open write can take effect
//!   together with its readers, if they have all begun: a later position can be moved here, because
//!   no call in between requires its state. That fails if a nearby call excludes a state that would
//!   then last longer ([`StateFacts::may_piggyback`]). Such writes need no branch of their own.
//! - **Unread writes.** An unanswered write whose state no call requires takes effect only to help
//!   an open call that excludes the current state. Among the unconditional ones whose states no
//!   call excludes, the first is enough.
//! - **Laziness.** A call takes effect only when a completion forces it (Lowe).
//!
//! If configurations are dropped for lack of room, the sweep becomes a beam search. An order that
//! it finds is still a proof. A dead end is not, but `counterexample` may find a proof among the
//! nearby calls.

mod limits;
mod piggyback;

use std::collections::{BTreeSet, VecDeque};

use rustc_hash::FxHashMap;

use self::piggyback::Piggyback;
use super::configuration::{Configuration, Frontier, PathLog, Slots, UsedCalls, shared, without};
use super::counterexample::is_impossible_near;
use super::lookahead::{Lookahead, UpcomingRead};
use super::state_facts::StateFacts;

use super::space::{KindId, NOT_ALLOWED, StateId, StateSpace, view};
use super::{Budget, DeadEnd, Decision, LastState, OPEN_MAX, UndecidedReason};
use crate::checker::support::bugs::{Bug, is_seeded};
use crate::model::{CallOf, Model};

/// The number of configurations, well under a millisecond of work, between polls of the limits.
const POLL_EVERY: u64 = 1024;

/// The search stays exhaustive while it has visited fewer than `EASY * (completed calls +
/// EASY_CALLS)` configurations. So one wide window among many narrow ones is searched in full.
const EASY: u64 = 100;
const EASY_CALLS: u64 = 200;

/// After that, the search stays exhaustive only up to this many configurations at once.
const EXHAUSTIVE_MAX: usize = 512;

/// The initial width of the beam.
const BEAM_WIDTH: usize = 256;

/// The beam shrinks by this factor from one completion to the next.
const BEAM_SHRINK: usize = 8;

/// After each dead end, the beam's width and the backtracking distance grow by this factor.
const WIDENING: usize = 4;

/// The number of completions between checkpoints.
const SAVED_EVERY: usize = 32;

/// The limit on checkpoints, which take a few megabytes.
const SAVED_MAX: usize = 128;

/// The number of dead ends at one point after which the search looks for a proof near it.
const DEAD_ENDS_MAX: u32 = 2;

/// Decides one partition. `part` has the indices of its calls in order of invocation.
pub(super) fn search<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    part: &[usize],
    budget: Budget<'_>,
) -> Decision {
    let mut search = Search::new(model, calls, part, model.initial(), budget, PathLog::default());
    search.precompute(part);
    search.judge().err().map_or(Decision::Possible, |decision| *decision)
}

/// Like [`search`], but returns a linearization, or any other decision as the error.
pub(super) fn order<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    part: &[usize],
    budget: Budget<'_>,
) -> Result<Vec<usize>, Box<Decision>> {
    let mut search = Search::new(model, calls, part, model.initial(), budget, PathLog::recording());
    search.precompute(part);
    search.judge()?;
    let trail = search.at.frontier.first().map_or(0, |configuration| configuration.trail);
    let mut order = search.steps.calls(trail);
    // The path has one representative per class. Substitute the actual calls in order of
    // invocation.
    let mut members: FxHashMap<KindId, VecDeque<usize>> = FxHashMap::default();
    for index in part.iter().filter(|index| calls[**index].ended.is_none()) {
        members.entry(search.space.kind_of(*index)).or_default().push_back(*index);
    }
    for call in order.iter_mut().filter(|call| calls[**call].ended.is_none()) {
        let next = members.get_mut(&search.space.kind_of(*call)).and_then(VecDeque::pop_front);
        *call = next.expect("a class has no more calls than began");
    }
    Ok(order)
}

/// Returns a dead end if an exhaustive search from `initial` proves that no order exists.
pub(super) fn refute<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    part: &[usize],
    initial: M::State,
    budget: Budget<'_>,
) -> Option<DeadEnd> {
    let mut search = Search::new(model, calls, part, initial, budget, PathLog::default());
    search.precompute(part);
    search.refuted()
}

/// Like [`refute`], but without pruning by later calls, so that the dead end lists every reachable
/// state. This is slower.
pub(super) fn refute_unpruned<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    part: &[usize],
    initial: M::State,
    budget: Budget<'_>,
) -> Option<DeadEnd> {
    Search::new(model, calls, part, initial, budget, PathLog::default()).refuted()
}

/// An answered call that has begun and has not ended.
#[derive(Clone, Copy)]
struct OpenCall {
    call: usize,
    kind: KindId,
    end: u64,
    is_read_only: bool,
    /// Whether it excludes a state, and no other call obviously provides a different one.
    is_hazard: bool,
    /// The equal calls that must take effect before it.
    earlier_twins: Slots,
}

/// Unanswered calls with the same input.
#[derive(Clone, Copy)]
struct CallClass {
    kind: KindId,
    /// The number that have begun, minus those that all configurations have used.
    available: usize,
    /// Whether no call requires the state that it writes.
    is_unread: bool,
    /// Whether it is unconditional and no call excludes its state. Such unread writes are
    /// interchangeable.
    is_free: bool,
}

/// A point of the sweep, with its configurations.
#[derive(Clone, Default)]
struct SweepPoint {
    /// The number of calls that have begun.
    begun: usize,
    /// The number of calls that have ended.
    ended: usize,
    /// The open calls by slot.
    open: Vec<Option<OpenCall>>,
    classes: Vec<CallClass>,
    class_of: FxHashMap<KindId, u32>,
    frontier: Vec<Configuration>,
    /// Whether `frontier` is exhaustive.
    is_exact: bool,
    certain: Option<(u64, StateId)>,
    /// The completion and the index of the last upcoming call that has pruned a configuration.
    ruled_out_by: Option<(u64, usize)>,
}

/// The width of the beam after a dead end.
#[derive(Clone, Copy)]
struct Beam {
    held: usize,
    /// The number of completions after which the initial width applies again.
    until: usize,
    /// Whether the width is the whole budget, starting from an exhaustive checkpoint.
    is_all: bool,
}

/// The calls that can take effect in one state, at the current completion.
#[derive(Default)]
struct Successors {
    /// The open read-only calls whose outputs are correct in this state.
    reads: Slots,
    /// The slots of the other open calls that may take effect, each with the state after it.
    open: Vec<(usize, StateId)>,
}

struct Search<'c, M: Model + ?Sized> {
    calls: &'c [CallOf<M>],
    /// The calls in order of invocation.
    begins: &'c [usize],
    /// The answered calls in order of completion.
    ends: Vec<(u64, usize)>,
    budget: Budget<'c>,
    space: StateSpace<'c, M>,
    steps: PathLog,
    facts: StateFacts<M>,
    lookahead: Lookahead,
    at: SweepPoint,
    /// The checkpoints. The first is the last exhaustive one.
    saved: Vec<SweepPoint>,
    beam: Beam,
    /// Whether this search serves another one. It then reports no progress and must stay
    /// exhaustive.
    is_helper: bool,
    /// The number of visited configurations, now and at the start of the current window.
    visited: u64,
    window_start: u64,
    /// The latest completion up to which an order was found, and the number of calls ended by then.
    explained: (u64, usize),
    /// The writes that can piggyback at the current completion.
    piggyback: Vec<Piggyback>,
    /// A cache for the current completion, by state.
    next: FxHashMap<StateId, Successors>,
    /// The upcoming reads, in order of completion.
    upcoming: Vec<UpcomingRead>,
    /// The states that were pruned at the current completion.
    pruned: BTreeSet<StateId>,
}

/// The reason why a sweep stopped before the last event.
enum SweepStop {
    /// No configuration can continue.
    Refused(DeadEnd),
    Overrun(UndecidedReason),
}

impl<'c, M: Model + ?Sized> Search<'c, M> {
    fn new(
        model: &'c M,
        calls: &'c [CallOf<M>],
        part: &'c [usize],
        initial: M::State,
        budget: Budget<'c>,
        steps: PathLog,
    ) -> Self {
        let mut space = StateSpace::new(model, calls, part);
        let state = space.state(initial);
        let initial = Configuration { state, done: 0, used: UsedCalls::from([]), trail: 0 };
        let mut ends: Vec<(u64, usize)> =
            part.iter().filter_map(|index| Some((calls[*index].ended?, *index))).collect();
        ends.sort_unstable();
        Search {
            calls,
            begins: part,
            ends,
            budget,
            space,
            steps,
            facts: StateFacts::default(),
            lookahead: Lookahead::default(),
            at: SweepPoint { frontier: vec![initial], is_exact: true, ..SweepPoint::default() },
            saved: Vec::new(),
            beam: Beam { held: BEAM_WIDTH, until: 0, is_all: false },
            is_helper: false,
            visited: 0,
            window_start: 0,
            explained: (0, 0),
            piggyback: Vec::new(),
            next: FxHashMap::default(),
            upcoming: Vec::new(),
            pruned: BTreeSet::new(),
        }
    }

    /// Precomputes the facts for pruning.
    fn precompute(&mut self, part: &[usize]) {
        let initial = self.space.states[self.at.frontier[0].state as usize].clone();
        self.facts = StateFacts::of(self.space.model, self.calls, part, initial);
        self.lookahead = Lookahead::new(self.space.model, self.calls, part);
    }

    /// Returns a dead end if one exhaustive sweep proves that no order exists.
    fn refuted(&mut self) -> Option<DeadEnd> {
        self.is_helper = true;
        self.beam = Beam { held: self.budget.at_once, until: usize::MAX, is_all: true };
        match self.walk() {
            Err(SweepStop::Refused(dead_end)) if self.at.is_exact => Some(dead_end),
            _ => None,
        }
    }

    /// Sweeps over all events, and returns any decision but [`Decision::Possible`] as the error. At
    /// a dead end of the beam it backtracks, further and with a wider beam each time, and also
    /// looks for a proof near that point.
    fn judge(&mut self) -> Result<(), Box<Decision>> {
        let (model, calls, part) = (self.space.model, self.calls, self.begins);
        // The number of dead ends near the same point.
        let mut times = 0;
        loop {
            let dead_end = match self.walk() {
                Ok(()) => return Ok(()),
                Err(SweepStop::Refused(dead_end)) => dead_end,
                Err(SweepStop::Overrun(overrun)) => {
                    return Err(Box::new(Decision::Undecided(overrun)));
                }
            };
            if self.at.is_exact {
                return Err(Box::new(Decision::Impossible(dead_end)));
            }
            times = if self.at.ended > self.beam.until { 1 } else { times + 1 };
            if times == DEAD_ENDS_MAX
                && let Some(dead_end) =
                    is_impossible_near(model, calls, part, dead_end.refused, self.budget)
            {
                return Err(Box::new(Decision::Impossible(dead_end)));
            }
            self.go_back(times);
        }
    }

    /// Returns to a checkpoint with a wider beam.
    fn go_back(&mut self, times: u32) {
        let factor = WIDENING.saturating_pow(times);
        let distance = SAVED_EVERY.saturating_mul(factor);
        let until = self.beam.until.max(self.at.ended.saturating_add(distance));
        let back_to = self.at.ended.saturating_sub(distance);
        let saved = self.saved.partition_point(|saved| saved.ended <= back_to).max(1);
        self.saved.truncate(saved);
        let held = BEAM_WIDTH.saturating_mul(factor).min(self.budget.at_once);
        let is_all = saved == 1 && held == self.budget.at_once;
        self.beam = Beam { held, until, is_all };
        self.at = self.saved[saved - 1].clone();
    }

    /// Returns the current limit on configurations.
    fn room(&self) -> usize {
        let held = if self.at.ended <= self.beam.until { self.beam.held } else { BEAM_WIDTH };
        let is_easy = self.visited < EASY * (self.at.ended as u64 + EASY_CALLS);
        let held = match self.at.is_exact {
            true if is_easy => self.budget.at_once,
            true => held.max(EXHAUSTIVE_MAX),
            false => held,
        };
        held.min(self.budget.at_once)
    }

    fn walk(&mut self) -> Result<(), SweepStop> {
        while let Some((end, index)) = self.ends.get(self.at.ended).copied() {
            // At equal times invocations come first, so the calls overlap.
            while let Some(next) = self.begins.get(self.at.begun).copied()
                && self.calls[next].began <= end
            {
                self.begin(next)?;
                self.at.begun += 1;
            }
            self.upcoming = self.lookahead.from(self.space.model, self.calls, (end, index));
            self.end(index, end)?;
            self.at.ended += 1;
            self.explained = self.explained.max((end, self.at.ended));
            let is_due =
                self.at.ended.is_multiple_of(SAVED_EVERY) && self.at.ended > self.beam.until;
            if is_due && !self.at.is_exact {
                self.window_start = self.visited;
                if self.saved.len() > SAVED_MAX {
                    self.saved.remove(1);
                }
                self.saved.push(self.at.clone());
            }
        }
        Ok(())
    }

    fn begin(&mut self, index: usize) -> Result<(), SweepStop> {
        let call = &self.calls[index];
        let kind = self.space.kind_of(index);
        let at = &mut self.at;
        let Some(end) = call.ended else {
            if self.space.is_relevant[kind as usize] {
                let (classes, facts) = (&mut at.classes, &self.facts);
                let model = self.space.model;
                let class = *at.class_of.entry(kind).or_insert_with(|| {
                    let made = model.written_state(&call.input, None);
                    let is_unread = made.as_ref().is_some_and(|state| facts.is_unread(state));
                    let is_plain = model.required_state(&call.input, None).is_none();
                    let is_free = is_plain && made.is_some_and(|state| !facts.is_avoided(&state));
                    classes.push(CallClass { kind, available: 0, is_unread, is_free });
                    classes.len() as u32 - 1
                });
                at.classes[class as usize].available += 1;
            }
            return Ok(());
        };
        let is_read_only = self.space.model.is_read_only(&call.input, call.output.as_ref());
        let is_hazard = self.facts.is_hazard(index);
        let slot = at.open.iter().position(Option::is_none).unwrap_or(at.open.len());
        if slot == OPEN_MAX {
            let why = format!("more than {OPEN_MAX} calls are open at once");
            return Err(SweepStop::Overrun(self.overrun(why)));
        }
        let mut new =
            OpenCall { call: index, kind, end, is_read_only, is_hazard, earlier_twins: 0 };
        for (other, open) in at.open.iter_mut().enumerate() {
            let Some(twin) = open.as_mut().filter(|open| open.kind == kind && !is_read_only) else {
                continue;
            };
            if (twin.end, other) < (end, slot) || is_seeded(Bug::TwinsWait) {
                new.earlier_twins |= 1 << other;
            }
            if (twin.end, other) > (end, slot) || is_seeded(Bug::TwinsWait) {
                twin.earlier_twins |= 1 << slot;
            }
        }
        match at.open.get_mut(slot) {
            Some(free) => *free = Some(new),
            None => at.open.push(Some(new)),
        }
        Ok(())
    }

    /// Processes a completion: keeps the configurations in which the call has taken effect, and
    /// frees its slot.
    fn end(&mut self, index: usize, time: u64) -> Result<(), SweepStop> {
        let is_ending = |open: &Option<OpenCall>| open.is_some_and(|open| open.call == index);
        let slot = self.at.open.iter().position(is_ending).expect("a call begins before it ends");
        self.next.clear();
        self.piggyback = self.piggyback_at(time);
        let (seen, found) = self.expand(slot, time)?;
        let room = self.room();
        if found.len() == 0 {
            let refused = self.at.ruled_out_by.map_or(index, |(_, read)| read);
            let mut states = seen.states();
            states.extend(&self.pruned);
            self.pruned.clear();
            return Err(SweepStop::Refused(self.dead_end(refused, &states)));
        }
        self.pruned.clear();
        let at = &mut self.at;
        at.ruled_out_by = at.ruled_out_by.filter(|(end, _)| *end > time);
        at.open[slot] = None;
        while at.open.last().is_some_and(Option::is_none) {
            at.open.pop();
        }
        at.open.iter_mut().flatten().for_each(|open| open.earlier_twins &= !(1 << slot));
        let mut found = found.into_configurations();
        if !at.is_exact {
            found.truncate(room.div_ceil(BEAM_SHRINK));
        }
        let shared = shared(&found);
        if !shared.is_empty() {
            for configuration in &mut found {
                configuration.used = without(&configuration.used, &shared);
            }
            for class in &shared {
                at.classes[*class as usize].available -= 1;
            }
        }
        if let [only] = found.as_slice()
            && at.is_exact
        {
            self.window_start = self.visited;
            if at.open.is_empty() {
                at.certain = Some((time, only.state));
            }
        }
        at.frontier = found;
        self.free_states();
        Ok(())
    }

    /// Applies open and unanswered calls until the call in `slot` has taken effect. Returns the
    /// configurations reached without it, and those with it.
    ///
    /// Unanswered calls are tried only after the open ones, so that configurations that use the
    /// fewest come first.
    fn expand(&mut self, slot: usize, time: u64) -> Result<(Frontier, Frontier), SweepStop> {
        let target: Slots = 1 << slot;
        let open = self.at.open.iter().enumerate();
        let reads = open.filter(|(_, open)| open.is_some_and(|open| open.is_read_only));
        let reads = reads.fold(0, |reads, (slot, _)| reads | 1 << slot);
        let (mut seen, mut found) = (Frontier::new(reads), Frontier::new(reads & !target));
        let starts = std::mem::take(&mut self.at.frontier);
        let mut queue: VecDeque<Configuration> = VecDeque::with_capacity(starts.len());
        let mut reached = starts.clone();
        self.enqueue(&mut reached, target, &mut seen, &mut found, &mut queue);
        let mut visited: Vec<Configuration> = Vec::new();
        loop {
            if self.at.is_exact && seen.len() + found.len() > self.room() {
                if self.beam.is_all && self.at.ended <= self.beam.until {
                    return Err(SweepStop::Overrun(self.full()));
                }
                self.saved = vec![SweepPoint { frontier: starts.clone(), ..self.at.clone() }];
                self.at.is_exact = false;
            }
            if !self.at.is_exact {
                let (room, held) = (self.room(), seen.len() + found.len());
                let is_enough = found.len() > 0 && (queue.is_empty() || held > room / 2);
                if is_enough || found.len() >= room.div_ceil(BEAM_SHRINK) || held > room {
                    break;
                }
            }
            let Some(configuration) = queue.pop_front() else {
                if visited.is_empty() {
                    break;
                }
                for configuration in visited.drain(..).filter(|candidate| seen.contains(candidate))
                {
                    self.follow_unanswered(&configuration, time, &mut reached);
                    self.expect_room_for_states()?;
                }
                self.enqueue(&mut reached, target, &mut seen, &mut found, &mut queue);
                continue;
            };
            if !seen.contains(&configuration) {
                continue;
            }
            self.visited += 1;
            if self.visited.is_multiple_of(POLL_EVERY) {
                self.may_go_on()?;
            }
            self.follow(&configuration, (slot, time), &mut reached);
            self.enqueue(&mut reached, target, &mut seen, &mut found, &mut queue);
            visited.push(configuration);
        }
        Ok((seen, found))
    }

    fn enqueue(
        &mut self,
        reached: &mut Vec<Configuration>,
        target: Slots,
        seen: &mut Frontier,
        found: &mut Frontier,
        queue: &mut VecDeque<Configuration>,
    ) {
        for mut configuration in reached.drain(..) {
            self.apply_reads(&mut configuration);
            if !self.passes_lookahead(&configuration) {
                continue;
            }
            if configuration.done & target != 0 {
                configuration.done &= !target;
                if is_seeded(Bug::ForgetsOpen) {
                    configuration.done = 0;
                }
                found.insert(&configuration);
            } else if seen.insert(&configuration) {
                queue.push_back(configuration);
            }
        }
    }

    /// Applies every open read-only call whose output is correct in the current state.
    fn apply_reads(&mut self, configuration: &mut Configuration) {
        let mut new = self.next(configuration.state).reads & !configuration.done;
        configuration.done |= new;
        while new != 0 {
            let slot = new.trailing_zeros() as usize;
            new &= new - 1;
            if let Some(open) = self.at.open[slot] {
                configuration.trail = self.steps.push(configuration.trail, open.call);
            }
        }
    }

    /// Returns the calls that can take effect in a state.
    fn next(&mut self, state: StateId) -> &Successors {
        let Search { next, space, at, .. } = self;
        next.entry(state).or_insert_with(|| {
            let mut next = Successors::default();
            for (slot, open) in at.open.iter().enumerate() {
                let Some(open) = open else { continue };
                match (space.step(state, open.kind), open.is_read_only) {
                    (NOT_ALLOWED, true) if is_seeded(Bug::AllowsAnyRead) => next.reads |= 1 << slot,
                    (NOT_ALLOWED, _) => {}
                    (_, true) => next.reads |= 1 << slot,
                    (after, false) => next.open.push((slot, after)),
                }
            }
            next
        })
    }

    /// Returns whether the state can still become what each upcoming read returns.
    fn passes_lookahead(&mut self, configuration: &Configuration) -> bool {
        if self.upcoming.is_empty() {
            return true;
        }
        let is_done = |call: usize| {
            let mut open = self.at.open.iter().enumerate();
            open.any(|(slot, open)| {
                configuration.done & (1 << slot) != 0 && open.is_some_and(|open| open.call == call)
            })
        };
        let state = &self.space.states[configuration.state as usize];
        let refusing = self.upcoming.iter().find(|read| {
            !self.space.model.may_become(state, view::<M>(&self.calls[read.call]))
                && (read.unless.iter().all(|reset| is_done(*reset))
                    || is_seeded(Bug::IgnoresResets))
                && !is_done(read.call)
        });
        let refusing = refusing.map(|read| (read.end, read.call));
        if refusing.is_some() {
            self.pruned.insert(configuration.state);
            self.at.ruled_out_by = self.at.ruled_out_by.max(refusing);
        }
        refusing.is_none()
    }

    /// Returns whether the state may change to `to`, or is pinned by a pending call. `by` is the
    /// slot of the call that changes it, if that is an open one.
    fn may_leave(&mut self, from: &Configuration, by: Slots, to: StateId, time: u64) -> bool {
        let is_done = |call: usize| {
            let mut open = self.at.open.iter().enumerate();
            open.any(|(slot, open)| {
                (from.done | by) & (1 << slot) != 0 && open.is_some_and(|open| open.call == call)
            })
        };
        let state = &self.space.states[from.state as usize];
        let pinned_by = self.facts.pinned_by(state, time, is_done);
        if pinned_by.is_some() {
            self.pruned.insert(to);
            self.at.ruled_out_by = self.at.ruled_out_by.max(pinned_by);
            return false;
        }
        true
    }

    /// Adds the configurations that follow if one open update takes effect, at the completion of
    /// the call in `target`.
    fn follow(
        &mut self,
        from: &Configuration,
        (target, time): (usize, u64),
        reached: &mut Vec<Configuration>,
    ) {
        // Reinserted at the end of this function.
        let next = self.next.remove(&from.state).unwrap_or_default();
        for (slot, state) in next.open.iter().copied() {
            let Some(open) = self.at.open[slot] else { continue };
            let bit: Slots = 1 << slot;
            if from.done & bit != 0 || open.earlier_twins & !from.done != 0 {
                continue;
            }
            let piggybacks =
                |write: &Piggyback| write.slot == slot && write.reads & (1 << target) == 0;
            if slot != target && self.piggyback.iter().any(piggybacks) {
                continue;
            }
            if state != from.state && !self.may_leave(from, bit, state, time) {
                continue;
            }
            let mut after = from.clone();
            self.apply_piggyback(&mut after, open.kind, Some(slot));
            after.done |= bit;
            after.state = state;
            after.trail = self.steps.push(after.trail, open.call);
            reached.push(after);
        }
        self.next.insert(from.state, next);
    }

    /// Adds the configurations that follow if one unanswered call takes effect.
    fn follow_unanswered(
        &mut self,
        from: &Configuration,
        time: u64,
        reached: &mut Vec<Configuration>,
    ) {
        let has_hazard = self.at.open.iter().enumerate().any(|(slot, open)| {
            from.done & (1 << slot) == 0 && open.is_some_and(|open| open.is_hazard)
        });
        let mut has_free = false;
        for index in 0..self.at.classes.len() {
            let CallClass { kind, available, is_unread, is_free } = self.at.classes[index];
            if is_unread
                && (!has_hazard || has_free && is_free || is_seeded(Bug::SkipsUnreadWrites))
            {
                continue;
            }
            let class = index as u32;
            let at = from.used.partition_point(|used| *used <= class);
            let taken = at - from.used[..at].partition_point(|used| *used < class);
            let beam = usize::from(is_seeded(Bug::AppliesTwice) && available > 0);
            if taken >= available + beam {
                continue;
            }
            has_free |= is_unread && is_free;
            let state = self.space.step(from.state, kind);
            if state == NOT_ALLOWED || state != from.state && !self.may_leave(from, 0, state, time)
            {
                continue;
            }
            let mut after = from.clone();
            self.apply_piggyback(&mut after, kind, None);
            // A call that changes nothing may still let others piggyback.
            if state == from.state && after.done == from.done {
                continue;
            }
            after.state = state;
            let (before, later) = from.used.split_at(at);
            after.used = before.iter().chain([&class]).chain(later).copied().collect();
            // Record a representative of the class; `order` substitutes the actual call.
            after.trail = self.steps.push(after.trail, self.space.kinds[kind as usize]);
            reached.push(after);
        }
    }

    fn dead_end(&mut self, refused: usize, states: &[StateId]) -> DeadEnd {
        let open: Vec<OpenCall> = self.at.open.iter().flatten().copied().collect();
        let mut last = Vec::new();
        for state in states.iter().copied().take(DeadEnd::STATES_MAX) {
            let mut refuses: Vec<usize> = open
                .iter()
                .filter(|open| self.space.step(state, open.kind) == NOT_ALLOWED)
                .map(|open| open.call)
                .collect();
            refuses.sort_unstable();
            last.push(LastState { state: self.space.show(state), refuses });
        }
        let since = self.at.certain.map(|(time, state)| (time, self.space.show(state)));
        DeadEnd { refused, since, last, states: states.len() }
    }
}
