//! Sweeps over one partition's events in order, tracking the configurations that are still
//! possible.
//!
//! For example, suppose a register holds 1, and `write 2` begins. The invocation only gives the
//! write a slot. If a read then returns 2, the write must have taken effect. If another read begins
//! after that and returns 1, no configuration is left, and we have reached a dead end.
//!
//! These reductions keep the search small, and none of them loses a legal order:
//!
//! - **Classes.** Unanswered calls (those that never got a response) never end, so two with the
//!   same input are interchangeable once both have begun.
//! - **Eager reads.** A read-only call whose output is correct now can take effect now, since it
//!   does not change what can follow.
//! - **Twins.** Among open calls with equal input and output, the call that ends first goes first.
//!   In any other order, the two can be swapped.
//! - **Irrelevant calls.** We omit an unanswered call that cannot affect any output.
//! - **Lookahead.** We prune a state if it cannot become what the upcoming reads return, and no
//!   pending call can overwrite it. If no state remains, we blame the last such read.
//! - **Pinning.** We don't leave a state that occurs only once while a call that requires it is
//!   still pending. If no configuration remains, we blame that call.
//! - **Piggybacking.** Right before an unconditional write, any other open write can take effect
//!   together with its readers, if they have all begun. If it came later, we could move it here,
//!   because no call in between requires its state. This doesn't hold if a nearby call excludes a
//!   state that would then last longer ([`StateFacts::may_piggyback`]). Writes that can piggyback
//!   don't need their own branch.
//! - **Unread writes.** An unanswered write whose state no call requires only takes effect to help
//!   an open call that excludes the current state. Among the unconditional unread writes whose
//!   states no call excludes, trying the first is enough.
//! - **Laziness.** A call only takes effect when a completion forces it (Lowe).
//!
//! If we run out of room and have to drop configurations, the sweep becomes a beam search. Any
//! order that it finds is still a proof. A dead end is not, but `counterexample` may find a proof
//! among the nearby calls.

mod expansion;
mod limits;
mod piggyback;

use std::cell::Cell;
use std::collections::{BTreeSet, VecDeque};

use rustc_hash::FxHashMap;

use self::expansion::{Expansion, Successors};
use self::piggyback::Piggyback;
use super::configuration::{
    ClassId, Configuration, PathIndex, PathLog, Slots, UsedCalls, shared, without,
};
use super::counterexample::refute_near;
use super::lookahead::{Lookahead, UpcomingRead};
use super::space::{KindId, NOT_ALLOWED, StateId, StateSpace};
use super::state_facts::StateFacts;
use super::{
    Budget, Completion, DeadEnd, Decision, LastState, OPEN_MAX, UndecidedReason, completions,
};
use crate::search::model::{CallOf, Model};

/// The search stays exhaustive while it has visited fewer than `EASY * (completed calls +
/// EASY_CALLS)` configurations. This way, a single wide window among many narrow ones is still
/// searched in full.
const EASY: u64 = 100;
const EASY_CALLS: u64 = 200;

/// Once it exceeds the `EASY` limit, the search only stays exhaustive up to this many
/// configurations at once.
const EXHAUSTIVE_MAX: usize = 512;

/// Both limits are this many times lower once an unanswered call can matter. Such a call never ends,
/// so the configurations that differ in having used it pile up, although one of them is enough.
const UNANSWERED_DIVISOR: usize = 8;

/// The initial beam width.
const BEAM_WIDTH: usize = 64;

/// The beam shrinks by this factor from one completion to the next.
const BEAM_SHRINK: usize = 8;

/// After each dead end, the beam's width and the backtracking distance grow by this factor.
const WIDENING: usize = 4;

/// The number of completions between checkpoints.
const CHECKPOINT_EVERY: usize = 32;

/// The most checkpoints that we keep. They take a few megabytes.
const CHECKPOINTS_MAX: usize = 128;

/// After this many dead ends at one point, the search looks for a proof nearby.
const DEAD_ENDS_MAX: u32 = 2;

/// Roughly how many configuration comparisons take as long as visiting one configuration.
const COMPARISONS_PER_VISIT: usize = 4;

/// Decides one partition. `part` holds its call indices, in invocation order.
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

    let trail = search.point.frontier.first().map_or(0, |configuration| configuration.trail);
    let mut order = search.paths.calls(trail);

    // The path has one representative per class. Substitute the actual calls, in invocation order.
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

/// Returns a dead end if an exhaustive search from `initial` proves that no order exists. Adds its
/// work to `effort`, measured in visited configurations.
pub(super) fn refute<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    part: &[usize],
    initial: M::State,
    budget: Budget<'_>,
    effort: &Cell<usize>,
) -> Option<DeadEnd> {
    let mut search = Search::new(model, calls, part, initial, budget, PathLog::default());
    search.precompute(part);
    let dead_end = search.refute_exhaustively();
    effort.update(|effort| {
        effort + search.visited as usize + search.comparisons / COMPARISONS_PER_VISIT
    });
    dead_end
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
    Search::new(model, calls, part, initial, budget, PathLog::default()).refute_exhaustively()
}

/// A call that has begun but not yet ended, and that will get a response.
#[derive(Clone, Copy)]
struct OpenCall {
    call: usize,
    kind: KindId,
    end: u64,
    is_read_only: bool,
    /// Whether the call excludes a state, and no other call obviously provides a different state.
    is_hazard: bool,
    /// The equal calls that must take effect before this call.
    earlier_twins: Slots,
}

/// Unanswered calls with the same input.
#[derive(Clone, Copy)]
struct CallClass {
    kind: KindId,
    /// How many calls in the class have begun, minus the calls that all configurations have used.
    available: usize,
    /// Whether no call requires the state that these calls write.
    is_unread: bool,
    /// Whether these calls are unconditional, and no call excludes their state. If they are also
    /// unread, they are interchangeable with other free writes.
    is_free: bool,
}

/// A position in the sweep, with its configurations.
#[derive(Clone, Default)]
struct SweepPoint {
    /// The number of calls that have begun.
    begun: usize,
    /// The number of calls that have ended.
    ended: usize,
    /// The open calls by slot.
    open: Vec<Option<OpenCall>>,
    classes: Vec<CallClass>,
    class_of: FxHashMap<KindId, ClassId>,
    frontier: Vec<Configuration>,
    /// Whether `frontier` is exhaustive.
    is_exact: bool,
    /// The last time at which no call was open and the state was certain, along with that state.
    certain: Option<(u64, StateId)>,
    /// The completion of the last upcoming call that pruned a configuration.
    ruled_out_by: Option<Completion>,
}

impl SweepPoint {
    /// Returns the slots of the open read-only calls.
    fn open_reads(&self) -> Slots {
        let mut reads: Slots = 0;
        for (slot, open) in self.open.iter().enumerate() {
            if open.is_some_and(|open| open.is_read_only) {
                reads |= 1 << slot;
            }
        }
        reads
    }

    /// Returns whether `call` is open in one of `slots`.
    #[inline]
    fn is_in_slots(&self, call: usize, slots: Slots) -> bool {
        self.open.iter().enumerate().any(|(slot, open)| {
            slots & (1 << slot) != 0 && open.is_some_and(|open| open.call == call)
        })
    }

    /// Returns whether any open hazard is missing from `done`.
    #[inline]
    fn has_pending_hazard(&self, done: Slots) -> bool {
        self.open
            .iter()
            .enumerate()
            .any(|(slot, open)| done & (1 << slot) == 0 && open.is_some_and(|open| open.is_hazard))
    }

    /// Extends the path `trail` with the open calls in `slots`, in slot order.
    #[inline]
    fn extend_path(
        &self,
        paths: &mut PathLog,
        mut trail: PathIndex,
        mut slots: Slots,
    ) -> PathIndex {
        while slots != 0 {
            let slot = slots.trailing_zeros() as usize;
            slots &= slots - 1;
            if let Some(open) = self.open[slot] {
                trail = paths.push(trail, open.call);
            }
        }
        trail
    }

    /// Puts a call into a free slot, which may be a new slot at the end.
    fn occupy_slot(&mut self, slot: usize, mut new: OpenCall) {
        if !new.is_read_only {
            self.order_twins(slot, &mut new);
        }
        match self.open.get_mut(slot) {
            Some(free) => *free = Some(new),
            None => self.open.push(Some(new)),
        }
    }

    /// Orders the update `new`, which gets `slot`, among the equal open calls: whichever ends first
    /// must take effect first. Ties are broken by slot.
    fn order_twins(&mut self, slot: usize, new: &mut OpenCall) {
        for (twin_slot, open) in self.open.iter_mut().enumerate() {
            let Some(twin) = open.as_mut().filter(|open| open.kind == new.kind) else { continue };
            if (twin.end, twin_slot) < (new.end, slot) {
                new.earlier_twins |= 1 << twin_slot;
            } else {
                twin.earlier_twins |= 1 << slot;
            }
        }
    }

    /// Frees a completed call's slot, so that its twins no longer wait for it.
    fn free_slot(&mut self, slot: usize) {
        self.open[slot] = None;
        while self.open.last().is_some_and(Option::is_none) {
            self.open.pop();
        }

        for open in self.open.iter_mut().flatten() {
            open.earlier_twins &= !(1 << slot);
        }
    }

    /// Removes the unanswered calls that all configurations have used, both from the configurations
    /// and from their classes. This keeps the used-call lists short.
    fn forget_shared_calls(&mut self) {
        let shared = shared(&self.frontier);
        if shared.is_empty() {
            return;
        }

        for configuration in &mut self.frontier {
            configuration.used = without(&configuration.used, &shared);
        }
        for class in &shared {
            self.classes[*class as usize].available -= 1;
        }
    }
}

/// The beam width to use after a dead end.
#[derive(Clone, Copy)]
struct Beam {
    width: usize,
    /// The number of completions after which the initial width applies again.
    until: usize,
    /// Whether the width is the whole budget, starting from an exhaustive checkpoint.
    is_whole_budget: bool,
}

/// The longest history prefix for which we found an order.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct ExplainedPrefix {
    /// The prefix's last completion time.
    time: u64,
    /// The number of calls that end within the prefix.
    ended: usize,
}

/// The search over one partition.
struct Search<'c, M: Model + ?Sized> {
    calls: &'c [CallOf<M>],
    /// The calls in order of invocation.
    begins: &'c [usize],
    /// The calls that got a response, in completion order.
    ends: Vec<Completion>,
    budget: Budget<'c>,
    space: StateSpace<'c, M>,
    paths: PathLog,
    facts: StateFacts<M>,
    lookahead: Lookahead,
    /// The point that the sweep has reached.
    point: SweepPoint,
    /// The points that the beam can backtrack to. The first is the last point at which the search
    /// was exhaustive.
    checkpoints: Vec<SweepPoint>,
    beam: Beam,
    /// Whether this search is working for another search. If so, it reports no progress, and must
    /// stay exhaustive.
    is_helper: bool,
    /// The number of visited configurations. `window_start` is that number when the current window
    /// started.
    visited: u64,
    window_start: u64,
    /// How many configuration comparisons we made at all earlier completions.
    comparisons: usize,
    explained: ExplainedPrefix,
    /// The writes that can piggyback at the current completion.
    piggyback: Vec<Piggyback>,
    /// Caches each state's successors for the current completion.
    successors: FxHashMap<StateId, Successors>,
    /// The upcoming reads, in order of completion.
    upcoming: Vec<UpcomingRead>,
    /// The states that were pruned at the current completion.
    pruned: BTreeSet<StateId>,
}

/// The reason why a sweep stopped before the last event.
enum SweepStop {
    /// No configuration can continue.
    Refused(DeadEnd),
    /// A limit on memory, work or time was exceeded.
    Overrun(UndecidedReason),
}

impl<'c, M: Model + ?Sized> Search<'c, M> {
    /// Creates a search positioned before the first event, in the state `initial`. `part` holds its
    /// call indices, in invocation order. The search only prunes by later calls once `precompute`
    /// has run.
    fn new(
        model: &'c M,
        calls: &'c [CallOf<M>],
        part: &'c [usize],
        initial: M::State,
        budget: Budget<'c>,
        paths: PathLog,
    ) -> Self {
        let mut space = StateSpace::new(model, calls, part);
        let state = space.intern(initial);
        // No open call (`done`) or unanswered call (`used`) has taken effect yet; trail 0 is the
        // empty path.
        let start = Configuration { state, done: 0, used: UsedCalls::from([]), trail: 0 };

        let mut ends = completions(calls, part);
        ends.sort_unstable();

        Search {
            calls,
            begins: part,
            ends,
            budget,
            space,
            paths,
            facts: StateFacts::default(),
            lookahead: Lookahead::default(),
            point: SweepPoint { frontier: vec![start], is_exact: true, ..SweepPoint::default() },
            checkpoints: Vec::new(),
            beam: Beam { width: BEAM_WIDTH, until: 0, is_whole_budget: false },
            is_helper: false,
            visited: 0,
            window_start: 0,
            comparisons: 0,
            explained: ExplainedPrefix::default(),
            piggyback: Vec::new(),
            successors: FxHashMap::default(),
            upcoming: Vec::new(),
            pruned: BTreeSet::new(),
        }
    }

    /// Precomputes the facts for pruning.
    fn precompute(&mut self, part: &[usize]) {
        let initial = self.space.states[self.point.frontier[0].state as usize].clone();
        self.facts = StateFacts::new(self.space.model, self.calls, part, initial);
        self.lookahead = Lookahead::new(self.space.model, self.calls, part);
    }

    /// Returns a dead end if one exhaustive sweep proves that no order exists.
    fn refute_exhaustively(&mut self) -> Option<DeadEnd> {
        self.is_helper = true;
        self.beam = Beam { width: self.budget.at_once, until: usize::MAX, is_whole_budget: true };
        match self.sweep() {
            Err(SweepStop::Refused(dead_end)) if self.point.is_exact => Some(dead_end),
            _ => None,
        }
    }

    /// Sweeps over all events. Returns `Ok` if an order exists, and any other decision as the
    /// error.
    ///
    /// A sweep is exact as long as it keeps every configuration, that is, every possible outcome of
    /// the events so far. Once it runs out of room and drops some, it becomes a beam search, whose
    /// dead ends prove nothing. It then backtracks, going further back and using a wider beam each
    /// time.
    fn judge(&mut self) -> Result<(), Box<Decision>> {
        // The number of dead ends near the same point.
        let mut dead_ends = 0;
        loop {
            let dead_end = match self.sweep() {
                Ok(()) => return Ok(()),
                Err(SweepStop::Refused(dead_end)) => dead_end,
                Err(SweepStop::Overrun(overrun)) => {
                    return Err(Box::new(Decision::Undecided(overrun)));
                }
            };
            if self.point.is_exact {
                return Err(Box::new(Decision::Impossible(dead_end)));
            }

            // Backtracking widens the beam until `beam.until` calls have ended. A dead end within that
            // range counts as near the previous one.
            let is_new_point = self.point.ended > self.beam.until;
            dead_ends = if is_new_point { 1 } else { dead_ends + 1 };

            // Repeated dead ends suggest a real violation, which the few calls before them may prove.
            if dead_ends == DEAD_ENDS_MAX
                && let Some(proven) = self.refute_near(dead_end.refused)
            {
                return Err(Box::new(Decision::Impossible(proven)));
            }
            self.backtrack(dead_ends);
        }
    }

    /// Tries to prove a violation from the calls shortly before `refused`.
    fn refute_near(&self, refused: usize) -> Option<DeadEnd> {
        refute_near(self.space.model, self.calls, self.begins, refused, self.budget)
    }

    /// Returns to a checkpoint with a wider beam, after this many dead ends near the same point.
    fn backtrack(&mut self, dead_ends: u32) {
        let factor = WIDENING.saturating_pow(dead_ends);
        let distance = CHECKPOINT_EVERY.saturating_mul(factor);

        let back_to = self.point.ended.saturating_sub(distance);
        let kept = self.checkpoints.partition_point(|point| point.ended <= back_to).max(1);
        self.checkpoints.truncate(kept);

        let width = BEAM_WIDTH.saturating_mul(factor).min(self.budget.at_once);
        self.beam = Beam {
            width,
            until: self.beam.until.max(self.point.ended.saturating_add(distance)),
            is_whole_budget: kept == 1 && width == self.budget.at_once,
        };
        self.point = self.checkpoints[kept - 1].clone();
    }

    /// Returns the current limit on configurations.
    fn capacity(&self) -> usize {
        let width = if self.point.ended <= self.beam.until { self.beam.width } else { BEAM_WIDTH };
        let divisor = if self.point.classes.is_empty() { 1 } else { UNANSWERED_DIVISOR };
        let is_easy =
            self.visited * (divisor as u64) < EASY * (self.point.ended as u64 + EASY_CALLS);

        let wanted = if !self.point.is_exact {
            width
        } else if is_easy {
            self.budget.at_once
        } else {
            width.max(EXHAUSTIVE_MAX / divisor)
        };
        wanted.min(self.budget.at_once)
    }

    /// Processes all events from the current point on.
    fn sweep(&mut self) -> Result<(), SweepStop> {
        while let Some(completion) = self.ends.get(self.point.ended).copied() {
            // At equal times invocations come first, so the calls overlap.
            while let Some(next) = self.begins.get(self.point.begun).copied()
                && self.calls[next].began <= completion.time
            {
                match self.calls[next].ended {
                    Some(end) => self.begin_answered(next, end)?,
                    None => self.begin_unanswered(next),
                }
                self.point.begun += 1;
            }

            self.upcoming = self.lookahead.upcoming_reads(self.space.model, self.calls, completion);
            self.complete(completion)?;
            self.point.ended += 1;

            let prefix = ExplainedPrefix { time: completion.time, ended: self.point.ended };
            self.explained = self.explained.max(prefix);
            self.save_checkpoint_if_due();
        }
        Ok(())
    }

    /// Saves a beam search checkpoint at regular intervals, except while the beam is widened.
    fn save_checkpoint_if_due(&mut self) {
        let ended = self.point.ended;
        let is_due = ended.is_multiple_of(CHECKPOINT_EVERY) && ended > self.beam.until;
        if self.point.is_exact || !is_due {
            return;
        }

        self.window_start = self.visited;
        if self.checkpoints.len() > CHECKPOINTS_MAX {
            // The first checkpoint is the only exhaustive one, so keep it.
            self.checkpoints.remove(1);
        }
        self.checkpoints.push(self.point.clone());
    }

    /// Begins a call that will end at `end`, by giving it the first free slot.
    fn begin_answered(&mut self, index: usize, end: u64) -> Result<(), SweepStop> {
        let open = &self.point.open;
        let slot = open.iter().position(Option::is_none).unwrap_or(open.len());
        if slot == OPEN_MAX {
            let why = format!("more than {OPEN_MAX} calls are open at once");
            return Err(SweepStop::Overrun(self.overrun(why)));
        }

        let call = &self.calls[index];
        let new = OpenCall {
            call: index,
            kind: self.space.kind_of(index),
            end,
            is_read_only: self.space.model.is_read_only(&call.input, call.output.as_ref()),
            is_hazard: self.facts.is_hazard(index),
            earlier_twins: 0,
        };
        self.point.occupy_slot(slot, new);
        Ok(())
    }

    /// Begins a call that never ends, by counting it in its class if it can matter.
    fn begin_unanswered(&mut self, index: usize) {
        let kind = self.space.kind_of(index);
        if !self.space.is_relevant[kind as usize] {
            return;
        }

        let class = match self.point.class_of.get(&kind).copied() {
            Some(class) => class,
            None => self.add_class(kind, index),
        };
        self.point.classes[class as usize].available += 1;
    }

    /// Adds an empty class for unanswered calls of this `kind`. `index` is the first such call.
    fn add_class(&mut self, kind: KindId, index: usize) -> ClassId {
        let model = self.space.model;
        let input = &self.calls[index].input;
        let written = model.written_state(input, None);
        let is_unread = written.as_ref().is_some_and(|state| self.facts.is_unread(state));
        let is_unconditional = model.required_state(input, None).is_none();
        let is_free =
            is_unconditional && written.is_some_and(|state| !self.facts.is_avoided(&state));

        let class = self.point.classes.len() as ClassId;
        self.point.classes.push(CallClass { kind, available: 0, is_unread, is_free });
        self.point.class_of.insert(kind, class);
        class
    }

    /// Processes a completion: keeps the configurations in which the call has taken effect, and
    /// frees its slot.
    fn complete(&mut self, Completion { time, call }: Completion) -> Result<(), SweepStop> {
        let is_ending = |open: &Option<OpenCall>| open.is_some_and(|open| open.call == call);
        let slot =
            self.point.open.iter().position(is_ending).expect("a call begins before it ends");

        self.successors.clear();
        self.piggyback = self.piggyback_at(time);
        let Expansion { seen, found, .. } = self.expand(slot, time)?;

        let pruned = std::mem::take(&mut self.pruned);
        if found.is_empty() {
            // If a later call pruned configurations, blame that call.
            let refused = self.point.ruled_out_by.map_or(call, |later| later.call);
            let mut states = seen.states();
            states.extend(pruned);
            return Err(SweepStop::Refused(self.dead_end(refused, &states)));
        }

        self.point.ruled_out_by = self.point.ruled_out_by.filter(|later| later.time > time);
        self.point.free_slot(slot);
        self.replace_frontier(found.into_configurations(), time);
        self.free_states();
        Ok(())
    }

    /// Continues with the configurations that are left after the completion at `time`. A beam
    /// search only keeps the first few.
    fn replace_frontier(&mut self, mut frontier: Vec<Configuration>, time: u64) {
        if !self.point.is_exact {
            frontier.truncate(self.capacity().div_ceil(BEAM_SHRINK));
        }
        self.point.frontier = frontier;
        self.point.forget_shared_calls();

        // When only one configuration is possible, start a new budget window.
        if self.point.is_exact && self.point.frontier.len() == 1 {
            self.window_start = self.visited;
            if self.point.open.is_empty() {
                self.point.certain = Some((time, self.point.frontier[0].state));
            }
        }
    }

    /// Describes the current point, at which `refused` is impossible in all of `states`.
    fn dead_end(&mut self, refused: usize, states: &[StateId]) -> DeadEnd {
        let mut last = Vec::new();
        for state in states.iter().copied().take(DeadEnd::STATES_MAX) {
            let mut refuses = Vec::new();
            for open in self.point.open.iter().flatten() {
                if self.space.step(state, open.kind) == NOT_ALLOWED {
                    refuses.push(open.call);
                }
            }
            refuses.sort_unstable();
            last.push(LastState { state: self.space.show(state), refuses });
        }

        let since = self.point.certain.map(|(time, state)| (time, self.space.show(state)));
        DeadEnd { refused, since, last, states: states.len() }
    }
}
