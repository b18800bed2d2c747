//! The walk along the events of one part, and what happens at the end of a call.
//!
//! Why the shortcuts lose no order:
//!
//! - **Classes.** Never-answered calls all end after everything, so two that ask the same and have
//!   both begun can stand in for each other.
//! - **Looking.** A call that leaves every state as it is and would be answered rightly now may as
//!   well take effect now: whatever follows without it follows with it too.
//! - **Twins.** Of open calls with equal inputs and outputs, the one that must end first goes first:
//!   in an order in which it does not, the two can be exchanged.
//! - **Unnoticed.** A never-answered call that explains no answer of the part is left out: an order
//!   with it is one without it.
//! - **Looking ahead.** The next calls that look say what they will see; until something can
//!   overwrite the state, a state that cannot become those leads nowhere. If none leads on, the last
//!   of those calls is the one refused, as it would be when its own end comes.
//! - **Holding.** A state that comes but once is not left as long as somebody needs it who has not
//!   taken effect. Who is blamed is whoever is held for, as above.
//! - **Passing.** A call takes effect that leaves its own state whatever was there before. Right
//!   before it, every open call may do so as well whose state all who need it have begun to look at,
//!   and they with it: in an order in which it comes later, it can be moved here with those who see
//!   it, since what came in between did not need it. Not so where somebody near avoids a state that
//!   would then stay for longer ([`Known::may_pass`]). Such a call therefore needs no turn of its own.
//! - **Idle.** A never-answered call whose state nobody needs takes effect only for an open call that
//!   avoids the state that is there; and of those that may come in every state and lead to one that
//!   nobody avoids, the first will do.
//! - **Waiting.** A call takes effect no earlier than some end demands (Lowe).
//!
//! Where configurations are left out for lack of room, only an order that is found proves anything. That
//! none leads on does not, and `core` may find a proof of few calls.

mod passing;

use std::collections::{BTreeSet, VecDeque};

use rustc_hash::FxHashMap;

use self::passing::Passing;
use super::ahead::{Ahead, Look};
use super::configuration::{Configuration, Frontier, Slots, Steps, Used, shared, without};
use super::counterexample::is_impossible_near;
use super::known::Known;
use super::progress::{Progress, is_time_over, may_go_on};
use super::space::{KindId, NOT_ALLOWED, Space, StateId, asked};
use super::{Budget, Decision, LastState, OPEN_MAX, Overrun, Refusal};
use crate::checker::support::bugs::{Bug, is_seeded};
use crate::model::{CallOf, Model};

/// Forgotten states are thrown away when there are more than this many of them. A long history of
/// growing lists has one per event.
const STATES_KEPT: usize = 4096;

/// So are remembered steps, some tens of megabytes of them.
const STEPS_KEPT: usize = 1 << 20;

/// After so many configurations, well below a millisecond, it is asked whether the search may go on.
const LOOKED_UP: u64 = 1024;

/// All configurations are held as long as so many are visited for each call that ended, on average, and for
/// so many calls more: then one wide window among many narrow ones costs little.
const EASY: u64 = 100;
const EASY_CALLS: u64 = 200;

/// Beyond that, no more than so many are held before some are forgotten.
const HELD_EXACTLY: usize = 512;

/// So many are held from then on, as long as some lead on.
const HELD: usize = 256;

/// Of those, so many times fewer are taken on from the end of a call to the next.
const TAKEN_ON: usize = 8;

/// How many times as many are held each time that those did not lead on, and how many times as far the
/// search goes back for it.
const MORE: usize = 4;

/// The search can go back to one of so many ends.
const SAVED_EVERY: usize = 32;

/// And to so many places: far enough for a mistake to be undone, and a few megabytes.
const SAVED_MAX: usize = 128;

/// When the search is stuck for so many times at one place, it looks for a proof near that place.
const STUCK_OFTEN: u32 = 2;

/// Looks for an order of the calls of one part, given by their indices in order of beginning.
pub(super) fn search<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    part: &[usize],
    budget: Budget,
) -> Decision {
    let mut search = Search::new(model, calls, part, model.initial(), budget, Steps::default());
    search.foresee(part);
    search.judge().err().map_or(Decision::Possible, |it| *it)
}

/// The same, giving an order of the calls.
///
/// # Errors
///
/// Any other decision than that one exists.
pub(super) fn order<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    part: &[usize],
    budget: Budget,
) -> Result<Vec<usize>, Box<Decision>> {
    let mut search = Search::new(model, calls, part, model.initial(), budget, Steps::written());
    search.foresee(part);
    search.judge()?;
    let trail = search.at.frontier.first().map_or(0, |configuration| configuration.trail);
    let mut order = search.steps.calls(trail);
    // Of never-answered calls that ask the same, those that began first come first.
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

/// Why no order of the calls exists from a state on, if that can be shown by holding all configurations.
pub(super) fn refute<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    part: &[usize],
    initial: M::State,
    budget: Budget,
) -> Option<Refusal> {
    let mut search = Search::new(model, calls, part, initial, budget, Steps::default());
    search.foresee(part);
    search.refuted()
}

/// The same without knowing anything in advance, so that a refusal tells of every state there can be.
/// Takes longer.
pub(super) fn refute_plainly<M: Model + ?Sized>(
    model: &M,
    calls: &[CallOf<M>],
    part: &[usize],
    initial: M::State,
    budget: Budget,
) -> Option<Refusal> {
    Search::new(model, calls, part, initial, budget, Steps::default()).refuted()
}

/// A call that has begun and must have taken effect when it ends.
#[derive(Clone, Copy)]
struct Open {
    call: usize,
    kind: KindId,
    end: u64,
    is_read_only: bool,
    /// Whether it avoids a state, and needs luck for it.
    is_hazard: bool,
    /// The equal calls that must take effect before it.
    earlier_twins: Slots,
}

/// Never-answered calls that ask the same.
#[derive(Clone, Copy)]
struct Class {
    kind: KindId,
    /// How many have begun and are not used up in every configuration.
    available: usize,
    /// Whether nobody needs its state.
    is_idle: bool,
    /// Whether nobody avoids it either, and it may come in every state: one such is as good as another.
    is_free: bool,
}

/// A place among the events, and all that may be so there.
#[derive(Clone, Default)]
struct Position {
    /// How many calls of the part have begun.
    begun: usize,
    /// How many have ended.
    ended: usize,
    /// By slot.
    open: Vec<Option<Open>>,
    classes: Vec<Class>,
    class_of: FxHashMap<KindId, u32>,
    frontier: Vec<Configuration>,
    /// Whether those are all configurations there can be.
    is_exact: bool,
    certain: Option<(u64, StateId)>,
    /// The last of the calls of which the answer was known in advance and ruled a configuration out,
    /// until it ends.
    ruled_out_by: Option<(u64, usize)>,
}

/// How many configurations are held after those that were held had not led on.
#[derive(Clone, Copy)]
struct More {
    held: usize,
    /// After so many ends, fewer will do again.
    until: usize,
    /// Whether those are as many as the budget allows, from a place on of which all are known.
    is_all: bool,
}

/// What can come next in one state, at the end at hand.
#[derive(Default)]
struct Next {
    /// The open calls that look and are answered rightly.
    looks: Slots,
    /// The slots of the other open calls that may take effect, each with the state after it.
    open: Vec<(usize, StateId)>,
}

struct Search<'c, M: Model + ?Sized> {
    calls: &'c [CallOf<M>],
    /// The calls of the part, by their beginnings.
    begins: &'c [usize],
    /// The answered calls of the part, by their ends.
    ends: Vec<(u64, usize)>,
    budget: Budget,
    space: Space<'c, M>,
    steps: Steps,
    known: Known<M>,
    ahead: Ahead,
    at: Position,
    /// Places to go back to: first the last one of which all configurations are known, then those since.
    saved: Vec<Position>,
    more: More,
    /// Whether it only helps another search: then nobody waits for it, and a part of the configurations is
    /// of no use.
    is_part_of_another: bool,
    /// How many configurations were visited, and how many of them when there was last no need for many.
    visited: u64,
    visited_easily: u64,
    /// The furthest place up to which an order was found, and how many calls have ended there.
    explained: (u64, usize),
    /// At the end at hand.
    passing: Vec<Passing>,
    /// By state.
    next: FxHashMap<StateId, Next>,
    /// The calls whose answers are known in advance, by their ends.
    looks_ahead: Vec<Look>,
    /// States of which it was found at this end that they cannot become what one of those sees.
    astray: BTreeSet<StateId>,
}

/// Why a walk ended before the last event.
enum Stop {
    /// None of the configurations leads on.
    Refused(Refusal),
    Overrun(Overrun),
}

impl<'c, M: Model + ?Sized> Search<'c, M> {
    fn new(
        model: &'c M,
        calls: &'c [CallOf<M>],
        part: &'c [usize],
        initial: M::State,
        budget: Budget,
        steps: Steps,
    ) -> Self {
        let mut space = Space::new(model, calls, part);
        let state = space.state(initial);
        let initial = Configuration { state, done: 0, used: Used::from([]), trail: 0 };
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
            known: Known::default(),
            ahead: Ahead::default(),
            at: Position { frontier: vec![initial], is_exact: true, ..Position::default() },
            saved: Vec::new(),
            more: More { held: HELD, until: 0, is_all: false },
            is_part_of_another: false,
            visited: 0,
            visited_easily: 0,
            explained: (0, 0),
            passing: Vec::new(),
            next: FxHashMap::default(),
            looks_ahead: Vec::new(),
            astray: BTreeSet::new(),
        }
    }

    /// Finds out what is known in advance.
    fn foresee(&mut self, part: &[usize]) {
        let initial = self.space.states[self.at.frontier[0].state as usize].clone();
        self.known = Known::of(self.space.model, self.calls, part, initial);
        self.ahead = Ahead::new(self.space.model, self.calls, part);
    }

    /// Why no order exists, if one walk with all configurations shows it.
    fn refuted(&mut self) -> Option<Refusal> {
        self.is_part_of_another = true;
        self.more = More { held: self.budget.at_once, until: usize::MAX, is_all: true };
        match self.walk() {
            Err(Stop::Refused(refusal)) if self.at.is_exact => Some(refusal),
            _ => None,
        }
    }

    /// Walks along all events. From where there are too many configurations it goes on with a part of
    /// them, which is enough to find an order. When none of those leads on, it goes back for others, ever
    /// farther and with ever more of them, and in between looks for a proof near that place.
    ///
    /// # Errors
    ///
    /// Any other decision than that an order exists.
    fn judge(&mut self) -> Result<(), Box<Decision>> {
        let (model, calls, part) = (self.space.model, self.calls, self.begins);
        // How often it was stuck near the same place.
        let mut times = 0;
        loop {
            let refusal = match self.walk() {
                Ok(()) => return Ok(()),
                Err(Stop::Refused(refusal)) => refusal,
                Err(Stop::Overrun(overrun)) => {
                    return Err(Box::new(Decision::Undecided(overrun)));
                }
            };
            if self.at.is_exact {
                return Err(Box::new(Decision::Impossible(refusal)));
            }
            times = if self.at.ended > self.more.until { 1 } else { times + 1 };
            if times == STUCK_OFTEN
                && let Some(refusal) = is_impossible_near(model, calls, part, refusal.refused)
            {
                return Err(Box::new(Decision::Impossible(refusal)));
            }
            self.go_back(times);
        }
    }

    /// Goes back to try more configurations than before.
    fn go_back(&mut self, times: u32) {
        let factor = MORE.saturating_pow(times);
        let distance = SAVED_EVERY.saturating_mul(factor);
        let until = self.more.until.max(self.at.ended.saturating_add(distance));
        let back_to = self.at.ended.saturating_sub(distance);
        let saved = self.saved.partition_point(|saved| saved.ended <= back_to).max(1);
        self.saved.truncate(saved);
        let held = HELD.saturating_mul(factor).min(self.budget.at_once);
        let is_all = saved == 1 && held == self.budget.at_once;
        self.more = More { held, until, is_all };
        self.at = self.saved[saved - 1].clone();
    }

    /// How many configurations may be held.
    fn room(&self) -> usize {
        let held = if self.at.ended <= self.more.until { self.more.held } else { HELD };
        let is_easy = self.visited < EASY * (self.at.ended as u64 + EASY_CALLS);
        let held = match self.at.is_exact {
            true if is_easy => self.budget.at_once,
            true => held.max(HELD_EXACTLY),
            false => held,
        };
        held.min(self.budget.at_once)
    }

    fn walk(&mut self) -> Result<(), Stop> {
        while let Some((end, index)) = self.ends.get(self.at.ended).copied() {
            // Of equal places, beginnings come first: the calls then overlap.
            while let Some(next) = self.begins.get(self.at.begun).copied()
                && self.calls[next].began <= end
            {
                self.begin(next)?;
                self.at.begun += 1;
            }
            self.looks_ahead = self.ahead.from(self.space.model, self.calls, (end, index));
            self.end(index, end)?;
            self.at.ended += 1;
            self.explained = self.explained.max((end, self.at.ended));
            let is_due =
                self.at.ended.is_multiple_of(SAVED_EVERY) && self.at.ended > self.more.until;
            if is_due && !self.at.is_exact {
                self.visited_easily = self.visited;
                if self.saved.len() > SAVED_MAX {
                    self.saved.remove(1);
                }
                self.saved.push(self.at.clone());
            }
        }
        Ok(())
    }

    fn begin(&mut self, index: usize) -> Result<(), Stop> {
        let call = &self.calls[index];
        let kind = self.space.kind_of(index);
        let at = &mut self.at;
        let Some(end) = call.ended else {
            if self.space.is_noticed[kind as usize] {
                let (classes, known) = (&mut at.classes, &self.known);
                let model = self.space.model;
                let class = *at.class_of.entry(kind).or_insert_with(|| {
                    let made = model.written_state(&call.input, None);
                    let is_idle = made.as_ref().is_some_and(|state| known.is_idle(state));
                    let is_plain = model.required_state(&call.input, None).is_none();
                    let is_free = is_plain && made.is_some_and(|state| !known.is_avoided(&state));
                    classes.push(Class { kind, available: 0, is_idle, is_free });
                    classes.len() as u32 - 1
                });
                at.classes[class as usize].available += 1;
            }
            return Ok(());
        };
        let is_read_only = self.space.model.is_read_only(&call.input, call.output.as_ref());
        let is_hazard = self.known.is_hazard(index);
        let slot = at.open.iter().position(Option::is_none).unwrap_or(at.open.len());
        if slot == OPEN_MAX {
            let why = format!("more than {OPEN_MAX} calls are open at once");
            return Err(Stop::Overrun(self.overrun(why)));
        }
        let mut new = Open { call: index, kind, end, is_read_only, is_hazard, earlier_twins: 0 };
        for (other, it) in at.open.iter_mut().enumerate() {
            let Some(twin) = it.as_mut().filter(|it| it.kind == kind && !is_read_only) else {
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

    /// Finds every configuration in which the call has taken effect, and forgets the call.
    fn end(&mut self, index: usize, place: u64) -> Result<(), Stop> {
        let is_it = |open: &Option<Open>| open.is_some_and(|open| open.call == index);
        let slot = self.at.open.iter().position(is_it).expect("a call begins before it ends");
        self.next.clear();
        self.passing = self.passing_at(place);
        let (seen, found) = self.expand(slot, place)?;
        let room = self.room();
        if found.len() == 0 {
            let refused = self.at.ruled_out_by.map_or(index, |(_, look)| look);
            let mut states = seen.states();
            states.extend(&self.astray);
            self.astray.clear();
            return Err(Stop::Refused(self.refusal(refused, &states)));
        }
        self.astray.clear();
        let at = &mut self.at;
        at.ruled_out_by = at.ruled_out_by.filter(|(end, _)| *end > place);
        at.open[slot] = None;
        while at.open.last().is_some_and(Option::is_none) {
            at.open.pop();
        }
        at.open.iter_mut().flatten().for_each(|open| open.earlier_twins &= !(1 << slot));
        let mut found = found.into_configurations();
        if !at.is_exact {
            found.truncate(room.div_ceil(TAKEN_ON));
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
            self.visited_easily = self.visited;
            if at.open.is_empty() {
                at.certain = Some((place, only.state));
            }
        }
        at.frontier = found;
        self.forget();
        Ok(())
    }

    /// Lets open and never-answered calls take effect until the one of `slot` has. Gives everything
    /// that was reached without it, and everything with it.
    ///
    /// Never-answered calls take effect only where open ones do not do, so that the configurations that
    /// used fewest come first.
    fn expand(&mut self, slot: usize, place: u64) -> Result<(Frontier, Frontier), Stop> {
        let target: Slots = 1 << slot;
        let open = self.at.open.iter().enumerate();
        let looks = open.filter(|(_, open)| open.is_some_and(|open| open.is_read_only));
        let looks = looks.fold(0, |looks, (slot, _)| looks | 1 << slot);
        let (mut seen, mut found) = (Frontier::new(looks), Frontier::new(looks & !target));
        let starts = std::mem::take(&mut self.at.frontier);
        let mut queue: VecDeque<Configuration> = VecDeque::with_capacity(starts.len());
        let mut reached = starts.clone();
        self.sort_in(&mut reached, target, &mut seen, &mut found, &mut queue);
        let mut visited: Vec<Configuration> = Vec::new();
        loop {
            if self.at.is_exact && seen.len() + found.len() > self.room() {
                if self.more.is_all && self.at.ended <= self.more.until {
                    return Err(Stop::Overrun(self.full()));
                }
                self.saved = vec![Position { frontier: starts.clone(), ..self.at.clone() }];
                self.at.is_exact = false;
            }
            if !self.at.is_exact {
                let (room, held) = (self.room(), seen.len() + found.len());
                let is_enough = found.len() > 0 && (queue.is_empty() || held > room / 2);
                if is_enough || found.len() >= room.div_ceil(TAKEN_ON) || held > room {
                    break;
                }
            }
            let Some(configuration) = queue.pop_front() else {
                if visited.is_empty() {
                    break;
                }
                for configuration in visited.drain(..).filter(|it| seen.contains(it)) {
                    self.follow_unanswered(&configuration, place, &mut reached);
                }
                self.sort_in(&mut reached, target, &mut seen, &mut found, &mut queue);
                continue;
            };
            if !seen.contains(&configuration) {
                continue;
            }
            self.visited += 1;
            if self.visited.is_multiple_of(LOOKED_UP) {
                self.may_go_on()?;
            }
            self.follow(&configuration, (slot, place), &mut reached);
            self.sort_in(&mut reached, target, &mut seen, &mut found, &mut queue);
            visited.push(configuration);
        }
        Ok((seen, found))
    }

    fn sort_in(
        &mut self,
        reached: &mut Vec<Configuration>,
        target: Slots,
        seen: &mut Frontier,
        found: &mut Frontier,
        queue: &mut VecDeque<Configuration>,
    ) {
        for mut configuration in reached.drain(..) {
            self.look(&mut configuration);
            if !self.leads_on(&configuration) {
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

    /// Lets everything that only looks and finds what it answered take effect.
    fn look(&mut self, configuration: &mut Configuration) {
        let mut new = self.next(configuration.state).looks & !configuration.done;
        configuration.done |= new;
        while new != 0 {
            let slot = new.trailing_zeros() as usize;
            new &= new - 1;
            if let Some(open) = self.at.open[slot] {
                configuration.trail = self.steps.push(configuration.trail, open.call);
            }
        }
    }

    /// What can come next in a state, at the end at hand.
    fn next(&mut self, state: StateId) -> &Next {
        let Search { next, space, at, .. } = self;
        next.entry(state).or_insert_with(|| {
            let mut next = Next::default();
            for (slot, open) in at.open.iter().enumerate() {
                let Some(open) = open else { continue };
                match (space.step(state, open.kind), open.is_read_only) {
                    (NOT_ALLOWED, true) if is_seeded(Bug::LooksAway) => next.looks |= 1 << slot,
                    (NOT_ALLOWED, _) => {}
                    (_, true) => next.looks |= 1 << slot,
                    (after, false) => next.open.push((slot, after)),
                }
            }
            next
        })
    }

    /// Whether the state can still become what each of the next calls that look has seen.
    fn leads_on(&mut self, configuration: &Configuration) -> bool {
        if self.looks_ahead.is_empty() {
            return true;
        }
        let is_done = |call: usize| {
            let mut open = self.at.open.iter().enumerate();
            open.any(|(slot, open)| {
                configuration.done & (1 << slot) != 0 && open.is_some_and(|open| open.call == call)
            })
        };
        let state = &self.space.states[configuration.state as usize];
        let refusing = self.looks_ahead.iter().find(|look| {
            !self.space.model.may_become(state, asked::<M>(&self.calls[look.call]))
                && (look.unless.iter().all(|reset| is_done(*reset)) || is_seeded(Bug::NoExcuse))
                && !is_done(look.call)
        });
        let refusing = refusing.map(|look| (look.end, look.call));
        if refusing.is_some() {
            self.astray.insert(configuration.state);
            self.at.ruled_out_by = self.at.ruled_out_by.max(refusing);
        }
        refusing.is_none()
    }

    /// Whether a state may be left for another one by a call, perhaps of an open one's bit, as far as
    /// those are concerned who still need it.
    fn may_leave(&mut self, from: &Configuration, by: Slots, to: StateId, place: u64) -> bool {
        let is_done = |call: usize| {
            let mut open = self.at.open.iter().enumerate();
            open.any(|(slot, open)| {
                (from.done | by) & (1 << slot) != 0 && open.is_some_and(|open| open.call == call)
            })
        };
        let state = &self.space.states[from.state as usize];
        let held_for = self.known.holding(state, place, is_done);
        if held_for.is_some() {
            self.astray.insert(to);
            self.at.ruled_out_by = self.at.ruled_out_by.max(held_for);
            return false;
        }
        true
    }

    /// What comes next if an open call takes effect, at the end of the call of a slot.
    fn follow(
        &mut self,
        from: &Configuration,
        (target, place): (usize, u64),
        reached: &mut Vec<Configuration>,
    ) {
        // Put back below.
        let next = self.next.remove(&from.state).unwrap_or_default();
        for (slot, state) in next.open.iter().copied() {
            let Some(open) = self.at.open[slot] else { continue };
            let bit: Slots = 1 << slot;
            if from.done & bit != 0 || open.earlier_twins & !from.done != 0 {
                continue;
            }
            let is_in_passing = |it: &Passing| it.slot == slot && it.looks & (1 << target) == 0;
            if slot != target && self.passing.iter().any(is_in_passing) {
                continue;
            }
            if state != from.state && !self.may_leave(from, bit, state, place) {
                continue;
            }
            let mut after = from.clone();
            self.pass(&mut after, open.kind, Some(slot));
            after.done |= bit;
            after.state = state;
            after.trail = self.steps.push(after.trail, open.call);
            reached.push(after);
        }
        self.next.insert(from.state, next);
    }

    /// What comes next if a never-answered call takes effect.
    fn follow_unanswered(
        &mut self,
        from: &Configuration,
        place: u64,
        reached: &mut Vec<Configuration>,
    ) {
        let is_missed = self.at.open.iter().enumerate().any(|(slot, open)| {
            from.done & (1 << slot) == 0 && open.is_some_and(|open| open.is_hazard)
        });
        let mut has_free = false;
        for index in 0..self.at.classes.len() {
            let Class { kind, available, is_idle, is_free } = self.at.classes[index];
            if is_idle && (!is_missed || has_free && is_free || is_seeded(Bug::NeverIdle)) {
                continue;
            }
            let class = index as u32;
            let at = from.used.partition_point(|used| *used <= class);
            let taken = at - from.used[..at].partition_point(|used| *used < class);
            let more = usize::from(is_seeded(Bug::HappensAgain) && available > 0);
            if taken >= available + more {
                continue;
            }
            has_free |= is_idle && is_free;
            let state = self.space.step(from.state, kind);
            if state == NOT_ALLOWED || state != from.state && !self.may_leave(from, 0, state, place)
            {
                continue;
            }
            let mut after = from.clone();
            self.pass(&mut after, kind, None);
            // What changes nothing may still let others pass.
            if state == from.state && after.done == from.done {
                continue;
            }
            after.state = state;
            let (before, later) = from.used.split_at(at);
            after.used = before.iter().chain([&class]).chain(later).copied().collect();
            // Any call of the class will do; which ones, is said at the end.
            after.trail = self.steps.push(after.trail, self.space.kinds[kind as usize]);
            reached.push(after);
        }
    }

    /// Throws away states that no configuration has, once there are many.
    fn forget(&mut self) {
        if self.space.steps.len() > STEPS_KEPT {
            self.space.steps.clear();
        }
        if self.space.states.len() <= STATES_KEPT.max(4 * self.at.frontier.len()) {
            return;
        }
        let positions = || std::iter::once(&self.at).chain(&self.saved);
        let states = |at: &Position| {
            let certain = at.certain.map(|(_, state)| state);
            at.frontier.iter().map(|it| it.state).chain(certain).collect::<Vec<StateId>>()
        };
        let mut kept: Vec<StateId> = positions().flat_map(states).collect();
        kept.sort_unstable();
        kept.dedup();
        self.space.keep(&kept);
        let new = |old: StateId| kept.partition_point(|kept| *kept < old) as StateId;
        for at in std::iter::once(&mut self.at).chain(&mut self.saved) {
            at.frontier.iter_mut().for_each(|it| it.state = new(it.state));
            if let Some((_, state)) = &mut at.certain {
                *state = new(*state);
            }
        }
    }

    fn refusal(&mut self, refused: usize, states: &[StateId]) -> Refusal {
        let open: Vec<Open> = self.at.open.iter().flatten().copied().collect();
        let mut last = Vec::new();
        for state in states.iter().copied().take(Refusal::STATES_MAX) {
            let mut refuses: Vec<usize> = open
                .iter()
                .filter(|open| self.space.step(state, open.kind) == NOT_ALLOWED)
                .map(|open| open.call)
                .collect();
            refuses.sort_unstable();
            last.push(LastState { state: self.space.show(state), refuses });
        }
        let since = self.at.certain.map(|(place, state)| (place, self.space.show(state)));
        Refusal { refused, since, last, states: states.len() }
    }

    /// Asks whoever waits; without anybody, the budget decides.
    fn may_go_on(&self) -> Result<(), Stop> {
        let progress = Progress { explained: self.explained.1, of: self.ends.len() };
        let asked = match self.is_part_of_another {
            // It keeps its own small budget, but ends with the time limit, too.
            true => is_time_over().then_some(false),
            false => may_go_on(progress),
        };
        let why = match asked {
            Some(true) => return Ok(()),
            Some(false) => "its time was over".to_string(),
            None if self.visited - self.visited_easily < self.budget.in_all => return Ok(()),
            None => format!("more than {} configurations in all", self.budget.in_all),
        };
        Err(Stop::Overrun(self.overrun(why)))
    }

    fn full(&self) -> Overrun {
        self.overrun(format!("more than {} configurations at once", self.budget.at_once))
    }

    /// That the search gave up at the first end that it has not explained.
    fn overrun(&self, why: String) -> Overrun {
        let (from, ended) = self.explained;
        let to = self.ends.get(ended).map_or(from, |(end, _)| *end);
        let why =
            format!("{why}; an order explains the first {ended} of {} answers", self.ends.len());
        Overrun { from, to, why }
    }
}
