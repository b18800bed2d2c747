//! Handles one completion, with a breadth-first search for the configurations in which the ending
//! call has taken effect. The parent module explains why the reductions are sound.
//!
//! For example, suppose the register holds 1 when a read that returned 2 ends. We try the open
//! updates first, such as an open `write 2`, and then the unanswered calls (those that never got a
//! response). Any configuration in which the read fits moves on to the next completion.

use std::collections::VecDeque;

use super::{BEAM_SHRINK, Search, SweepPoint, SweepStop};
use crate::search::Completion;
use crate::search::configuration::{
    ClassId, Configuration, Frontier, Slots, occurrences, with_class,
};
use crate::search::lookahead::UpcomingRead;
use crate::search::model::Model;
use crate::search::space::{NOT_ALLOWED, StateId, view};

/// How many configurations we visit between limit checks. This is well under a millisecond of work.
const POLL_EVERY: u64 = 1024;

/// The search state at one completion.
pub(super) struct Expansion {
    /// The ending call's slot.
    target: usize,
    /// The ending call's completion time.
    time: u64,
    /// The configurations in which the ending call has not taken effect.
    pub(super) seen: Frontier,
    /// The configurations in which the ending call has taken effect.
    pub(super) found: Frontier,
    /// New configurations that are not in `seen` or `found` yet.
    reached: Vec<Configuration>,
    /// The configurations from which we still have to try the open calls.
    queue: VecDeque<Configuration>,
    /// The configurations from which we only have the unanswered calls left to try.
    visited: Vec<Configuration>,
}

impl Expansion {
    /// Starts from the configurations in `starts`. `reads` holds the slots of the open read-only
    /// calls.
    fn new(target: usize, time: u64, reads: Slots, starts: &[Configuration]) -> Expansion {
        Expansion {
            target,
            time,
            seen: Frontier::new(reads),
            found: Frontier::new(reads & !(1 << target)),
            reached: starts.to_vec(),
            queue: VecDeque::with_capacity(starts.len()),
            visited: Vec::new(),
        }
    }

    /// Returns the number of configurations that count against the capacity.
    #[inline]
    fn size(&self) -> usize {
        self.seen.len() + self.found.len()
    }

    /// Returns whether a beam search with room for `capacity` configurations should stop here.
    #[inline]
    fn is_enough_for_beam(&self, capacity: usize) -> bool {
        let is_full = self.size() > capacity;
        let fills_next_beam = self.found.len() >= capacity.div_ceil(BEAM_SHRINK);
        // Once we have one way to continue, finding more isn't worth another round of unanswered
        // calls, or using the second half of the capacity.
        let is_more_costly = self.queue.is_empty() || self.size() > capacity / 2;
        is_full || fills_next_beam || (!self.found.is_empty() && is_more_costly)
    }
}

/// The calls that can take effect in one state, at the current completion.
#[derive(Default)]
pub(super) struct Successors {
    /// The open read-only calls whose outputs are correct in this state.
    reads: Slots,
    /// The slots of the other open calls that may take effect, each with its resulting state.
    updates: Vec<(usize, StateId)>,
}

impl<M: Model + ?Sized> Search<'_, M> {
    /// Applies open and unanswered calls until the call in `slot` has taken effect.
    ///
    /// We only try unanswered calls after the open calls, so that configurations that use the
    /// fewest come first.
    pub(super) fn expand(&mut self, slot: usize, time: u64) -> Result<Expansion, SweepStop> {
        let starts = std::mem::take(&mut self.point.frontier);
        let mut expansion = Expansion::new(slot, time, self.point.open_reads(), &starts);
        self.enqueue_reached(&mut expansion);

        loop {
            if self.point.is_exact && expansion.size() > self.capacity() {
                self.switch_to_beam(&starts)?;
            }
            if !self.point.is_exact && expansion.is_enough_for_beam(self.capacity()) {
                break;
            }

            match expansion.queue.pop_front() {
                Some(configuration) => self.try_open_calls(configuration, &mut expansion)?,
                None if expansion.visited.is_empty() => break,
                None => self.try_unanswered_calls(&mut expansion)?,
            }
        }

        if !self.point.is_exact && expansion.found.is_empty() {
            self.try_shortcuts(starts, &mut expansion);
        }
        self.comparisons += expansion.seen.comparisons + expansion.found.comparisons;
        Ok(expansion)
    }

    /// Tries one unanswered call, directly followed by the ending call. A beam can fill up with
    /// orders of the open calls, or with useless unanswered calls, before it gets that far.
    fn try_shortcuts(&mut self, starts: Vec<Configuration>, expansion: &mut Expansion) {
        let mut prepared = Vec::new();
        for mut start in starts {
            self.apply_reads(&mut start);
            self.follow_unanswered(&start, expansion.time, &mut prepared);
        }

        for mut configuration in prepared {
            self.apply_reads(&mut configuration);
            if configuration.is_done(expansion.target) {
                expansion.reached.push(configuration);
            } else {
                self.follow_updates(&configuration, expansion);
            }
        }

        let target = expansion.target;
        expansion.reached.retain(|configuration| configuration.is_done(target));
        self.enqueue_reached(expansion);
    }

    /// Ends the exhaustive search, and saves the configurations before the current completion as
    /// the first checkpoint. Fails if the search already has the whole budget.
    fn switch_to_beam(&mut self, starts: &[Configuration]) -> Result<(), SweepStop> {
        if self.beam.is_whole_budget && self.point.ended <= self.beam.until {
            return Err(SweepStop::Overrun(self.memory_overrun()));
        }

        self.checkpoints = vec![SweepPoint { frontier: starts.to_vec(), ..self.point.clone() }];
        self.point.is_exact = false;
        Ok(())
    }

    /// Visits a configuration from the queue, and enqueues every configuration that is one open
    /// update away.
    fn try_open_calls(
        &mut self,
        configuration: Configuration,
        expansion: &mut Expansion,
    ) -> Result<(), SweepStop> {
        // A better configuration may have replaced it while it was in the queue.
        if !expansion.seen.contains(&configuration) {
            return Ok(());
        }

        self.visited += 1;
        if self.visited.is_multiple_of(POLL_EVERY) {
            self.expect_budget_left()?;
        }

        self.follow_updates(&configuration, expansion);
        self.enqueue_reached(expansion);
        expansion.visited.push(configuration);
        Ok(())
    }

    /// Enqueues every configuration that is one unanswered call away from a visited configuration.
    fn try_unanswered_calls(&mut self, expansion: &mut Expansion) -> Result<(), SweepStop> {
        for configuration in expansion.visited.drain(..) {
            if expansion.seen.contains(&configuration) {
                self.follow_unanswered(&configuration, expansion.time, &mut expansion.reached);
                self.expect_room_for_states()?;
            }
        }

        self.enqueue_reached(expansion);
        Ok(())
    }

    /// Moves each newly reached configuration to `found` if the ending call has taken effect in it,
    /// and otherwise to `seen` and the queue. Drops pruned and dominated configurations.
    fn enqueue_reached(&mut self, expansion: &mut Expansion) {
        let target: Slots = 1 << expansion.target;
        for mut configuration in expansion.reached.drain(..) {
            self.apply_reads(&mut configuration);
            if let Some(read) = self.read_that_rules_out(&configuration) {
                self.prune(configuration.state, read);
                continue;
            }

            if configuration.done & target != 0 {
                // The slot is about to be freed for another call.
                configuration.done &= !target;
                expansion.found.insert(&configuration);
            } else if expansion.seen.insert(&configuration) {
                expansion.queue.push_back(configuration);
            }
        }
    }

    /// Applies every open read-only call whose output is correct in the current state.
    fn apply_reads(&mut self, configuration: &mut Configuration) {
        let reads = self.successors_of(configuration.state).reads & !configuration.done;
        configuration.done |= reads;
        configuration.trail = self.point.extend_path(&mut self.paths, configuration.trail, reads);
    }

    /// Returns the calls that can take effect in a state.
    fn successors_of(&mut self, state: StateId) -> &Successors {
        let Search { successors: cache, space, point, .. } = self;
        cache.entry(state).or_insert_with(|| {
            let mut successors = Successors::default();
            for (slot, open) in point.open.iter().enumerate() {
                let Some(open) = open else { continue };
                let after = space.step(state, open.kind);
                let is_allowed = after != NOT_ALLOWED;
                if open.is_read_only && is_allowed {
                    successors.reads |= 1 << slot;
                } else if is_allowed {
                    successors.updates.push((slot, after));
                }
            }
            successors
        })
    }

    /// Returns the first upcoming read whose output is no longer reachable from the configuration.
    fn read_that_rules_out(&self, configuration: &Configuration) -> Option<Completion> {
        let read = self.upcoming.iter().find(|read| self.rules_out(read, configuration))?;
        Some(read.completion)
    }

    /// Returns whether `read` is still pending, the state cannot become what it returns, and no
    /// overwrite is left that could help.
    fn rules_out(&self, read: &UpcomingRead, configuration: &Configuration) -> bool {
        let state = &self.space.states[configuration.state as usize];
        let call = read.completion.call;
        if self.space.model.may_become(state, view::<M>(&self.calls[call])) {
            return false;
        }

        let is_done = |call: usize| self.point.is_in_slots(call, configuration.done);
        let has_no_reset = read.resets.iter().all(|reset| is_done(*reset));
        has_no_reset && !is_done(call)
    }

    /// Records that an upcoming call ruled out a state, in case we have to report a dead end.
    fn prune(&mut self, state: StateId, by: Completion) {
        self.pruned.insert(state);
        self.point.ruled_out_by = self.point.ruled_out_by.max(Some(by));
    }

    /// Returns whether the state may change to `to`. It may not if a pending call pins it. `by` is
    /// the slot of the call that changes the state, if that is an open call.
    fn may_leave(&mut self, from: &Configuration, by: Slots, to: StateId, time: u64) -> bool {
        let state = &self.space.states[from.state as usize];
        let is_done = |call: usize| self.point.is_in_slots(call, from.done | by);
        let Some(pending) = self.facts.pinned_by(state, time, is_done) else { return true };

        self.prune(to, pending);
        false
    }

    /// Adds to `expansion` each configuration that follows from `from` if one more open update
    /// takes effect. A configuration is a model state, plus the open calls that have taken effect.
    /// Each open call has a slot, which is its bit in a call set.
    fn follow_updates(&mut self, from: &Configuration, expansion: &mut Expansion) {
        // Take the entry out of the cache while the loop borrows `self` mutably, and put it back at
        // the end. `apply_reads` created the entry when `from` was enqueued.
        let successors = self.successors.remove(&from.state).unwrap_or_default();

        for (slot, state) in successors.updates.iter().copied() {
            let Some(open) = self.point.open[slot] else { continue };
            if from.is_done(slot) {
                continue;
            }
            // Among open calls with equal input and output (twins), the call that ends first goes
            // first.
            if from.pending_among(open.earlier_twins) != 0 {
                continue;
            }
            // Some writes don't need their own branch, because `apply_piggyback` lets them take
            // effect right before another write. But that is too late if the ending call (in slot
            // `target`) is the write or one of its readers.
            if self.only_piggybacks(slot, expansion.target) {
                continue;
            }
            // A state that occurs only once must persist while a pending call requires it.
            let bit: Slots = 1 << slot;
            if state != from.state && !self.may_leave(from, bit, state, expansion.time) {
                continue;
            }

            let mut after = from.clone();
            self.apply_piggyback(&mut after, open.kind, Some(slot));
            after.done |= bit;
            after.state = state;
            // The trail records the call order so far, in case the caller wants a linearization.
            after.trail = self.paths.push(after.trail, open.call);
            expansion.reached.push(after);
        }

        self.successors.insert(from.state, successors);
    }

    /// Adds to `reached` each configuration that follows from `from` if one more unanswered call
    /// takes effect. Unanswered calls with the same input form a class, and we only try one call
    /// per class.
    fn follow_unanswered(
        &mut self,
        from: &Configuration,
        time: u64,
        reached: &mut Vec<Configuration>,
    ) {
        // A hazard is an open call that accepts any state except one, such as a failed
        // compare-and-set.
        let has_hazard = self.point.has_pending_hazard(from.done);
        let mut has_tried_free_write = false;

        for index in 0..self.point.classes.len() {
            let class = self.point.classes[index];
            let class_id = index as ClassId;

            // A write is unread if no call requires its state. It can then only help a hazard.
            if class.is_unread && !has_hazard {
                continue;
            }
            // An unread write is also free if it is unconditional and no hazard excludes its state.
            // All free writes help equally, so trying the first is enough.
            let is_free_write = class.is_unread && class.is_free;
            if is_free_write && has_tried_free_write {
                continue;
            }

            // Each call in the class that has begun can take effect once.
            let is_used_up = occurrences(&from.used, class_id) >= class.available;
            if is_used_up {
                continue;
            }

            has_tried_free_write |= is_free_write;
            if let Some(after) = self.apply_unanswered(from, class_id, time) {
                reached.push(after);
            }
        }
    }

    /// Returns the configuration after one more call from `class`, a group of unanswered calls with
    /// the same input. Returns `None` if the model does not allow the call, if it replaces a state
    /// that a pending call requires, or if it changes nothing.
    fn apply_unanswered(
        &mut self,
        from: &Configuration,
        class: ClassId,
        time: u64,
    ) -> Option<Configuration> {
        let kind = self.point.classes[class as usize].kind;
        let state = self.space.step(from.state, kind);
        if state == NOT_ALLOWED {
            return None;
        }
        // An unanswered call has no slot among the open calls.
        let no_slot: Slots = 0;
        if state != from.state && !self.may_leave(from, no_slot, state, time) {
            return None;
        }

        // Open writes that this call would overwrite can take effect right before it ("piggyback").
        // A call that leaves the state unchanged is only useful if some write piggybacked on it.
        let mut after = from.clone();
        self.apply_piggyback(&mut after, kind, None);
        if state == from.state && after.done == from.done {
            return None;
        }

        after.state = state;
        after.used = with_class(&from.used, class);
        // The path records the same call for the whole class. `sweep::order` substitutes the actual
        // call later.
        let representative = self.space.kinds[kind as usize];
        after.trail = self.paths.push(after.trail, representative);
        Some(after)
    }
}
