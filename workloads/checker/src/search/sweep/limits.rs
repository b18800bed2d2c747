//! Keeps a sweep within its memory and time limits.

use super::{ExplainedPrefix, Search, SweepStop};
use crate::search::model::Model;
use crate::search::space::StateId;
use crate::search::{Progress, UndecidedReason};

/// Once there are more states than this, we free the unused ones. A history with growing lists
/// creates one state per event.
const STATES_MAX: usize = 4096;

/// The number of states that may be in memory for each configuration.
const STATES_PER_CONFIGURATION: usize = 4;

/// We clear the transition cache once it has more entries than this (a few tens of megabytes).
const STEPS_MAX: usize = 1 << 20;

impl<M: Model + ?Sized> Search<'_, M> {
    /// Frees the states that no configuration uses, once there are many.
    pub(super) fn free_states(&mut self) {
        if self.space.steps.len() > STEPS_MAX {
            self.space.steps.clear();
        }

        let limit = STATES_MAX.max(STATES_PER_CONFIGURATION * self.point.frontier.len());
        if self.space.states.len() <= limit {
            return;
        }

        let kept = self.states_in_use();
        self.space.keep(&kept);

        // A state's new ID is its position in `kept`.
        let renumber = |old: StateId| kept.partition_point(|state| *state < old) as StateId;
        for point in std::iter::once(&mut self.point).chain(&mut self.checkpoints) {
            for configuration in &mut point.frontier {
                configuration.state = renumber(configuration.state);
            }
            if let Some((_, state)) = &mut point.certain {
                *state = renumber(*state);
            }
        }
    }

    /// Returns the distinct states that the current point and the checkpoints refer to, sorted.
    fn states_in_use(&self) -> Vec<StateId> {
        let mut states: Vec<StateId> = Vec::new();
        for point in std::iter::once(&self.point).chain(&self.checkpoints) {
            states.extend(point.frontier.iter().map(|configuration| configuration.state));
            states.extend(point.certain.map(|(_, state)| state));
        }

        states.sort_unstable();
        states.dedup();
        states
    }

    /// Fails if the caller's time is up, or the work budget is spent.
    pub(super) fn expect_budget_left(&self) -> Result<(), SweepStop> {
        let progress = Progress { explained: self.explained.ended, of: self.ends.len() };
        let is_time_over = if self.is_helper {
            self.budget.is_time_over()
        } else {
            self.budget.report(Some(progress))
        };

        let why = if is_time_over {
            "it ran out of time".to_string()
        } else if self.visited - self.window_start >= self.budget.in_all {
            format!("more than {} configurations in total", self.budget.in_all)
        } else {
            return Ok(());
        };
        Err(SweepStop::Overrun(self.overrun(why)))
    }

    /// Fails if the states use too much memory, which happens when many calls lead to a different
    /// state in every order.
    pub(super) fn expect_room_for_states(&self) -> Result<(), SweepStop> {
        let limit = STATES_MAX + (STATES_PER_CONFIGURATION + 1) * self.budget.at_once;
        if self.space.states.len() > limit {
            return Err(SweepStop::Overrun(self.memory_overrun()));
        }
        Ok(())
    }

    pub(super) fn memory_overrun(&self) -> UndecidedReason {
        self.overrun(format!("more than {} configurations at once", self.budget.at_once))
    }

    /// Reports that the search gave up at the first completion that it had not explained.
    pub(super) fn overrun(&self, why: String) -> UndecidedReason {
        let ExplainedPrefix { time: from, ended } = self.explained;
        let to = self.ends.get(ended).map_or(from, |completion| completion.time);
        let why =
            format!("{why}; an order explains the first {ended} of {} responses", self.ends.len());
        UndecidedReason { from, to, why }
    }
}
