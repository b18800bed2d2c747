//! Keeps a sweep within its limits of memory and time.

use super::{Search, SweepPoint, SweepStop};
use crate::checker::search::space::StateId;
use crate::checker::search::{Progress, UndecidedReason};
use crate::model::Model;

/// The number of states above which unused ones are freed. A history of growing lists creates one
/// per event.
const STATES_MAX: usize = 4096;

/// The number of states that may be in memory for each configuration.
const STATES_PER_CONFIGURATION: usize = 4;

/// The number of cached transitions, some tens of megabytes, above which the cache is cleared.
const STEPS_MAX: usize = 1 << 20;

impl<M: Model + ?Sized> Search<'_, M> {
    /// Frees the states that no configuration uses, once there are many.
    pub(super) fn free_states(&mut self) {
        if self.space.steps.len() > STEPS_MAX {
            self.space.steps.clear();
        }
        if self.space.states.len()
            <= STATES_MAX.max(STATES_PER_CONFIGURATION * self.at.frontier.len())
        {
            return;
        }
        let positions = || std::iter::once(&self.at).chain(&self.saved);
        let states = |at: &SweepPoint| {
            let certain = at.certain.map(|(_, state)| state);
            at.frontier.iter().map(|entry| entry.state).chain(certain).collect::<Vec<StateId>>()
        };
        let mut kept: Vec<StateId> = positions().flat_map(states).collect();
        kept.sort_unstable();
        kept.dedup();
        self.space.keep(&kept);
        let new = |old: StateId| kept.partition_point(|kept| *kept < old) as StateId;
        for at in std::iter::once(&mut self.at).chain(&mut self.saved) {
            at.frontier.iter_mut().for_each(|entry| entry.state = new(entry.state));
            if let Some((_, state)) = &mut at.certain {
                *state = new(*state);
            }
        }
    }

    /// Fails if the caller's time is over, or the work of the budget is done.
    pub(super) fn may_go_on(&self) -> Result<(), SweepStop> {
        let progress = Progress { explained: self.explained.1, of: self.ends.len() };
        let why = if self.budget.report((!self.is_helper).then_some(progress)) {
            "its time was over".to_string()
        } else if self.visited - self.window_start >= self.budget.in_all {
            format!("more than {} configurations in all", self.budget.in_all)
        } else {
            return Ok(());
        };
        Err(SweepStop::Overrun(self.overrun(why)))
    }

    /// Fails if the states fill the memory, as they do if each order of many calls leads to another one.
    pub(super) fn expect_room_for_states(&self) -> Result<(), SweepStop> {
        if self.space.states.len()
            > STATES_MAX + (STATES_PER_CONFIGURATION + 1) * self.budget.at_once
        {
            return Err(SweepStop::Overrun(self.full()));
        }
        Ok(())
    }

    pub(super) fn full(&self) -> UndecidedReason {
        self.overrun(format!("more than {} configurations at once", self.budget.at_once))
    }

    /// Reports that the search gave up at the first completion that it has not explained.
    pub(super) fn overrun(&self, why: String) -> UndecidedReason {
        let (from, ended) = self.explained;
        let to = self.ends.get(ended).map_or(from, |(end, _)| *end);
        let why =
            format!("{why}; an order explains the first {ended} of {} answers", self.ends.len());
        UndecidedReason { from, to, why }
    }
}
