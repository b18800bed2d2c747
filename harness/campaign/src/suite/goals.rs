//! What a suite must show in order to pass: each test that its schedule has planned, apart from those that a
//! budget has left out. The judge decides whether it did.

use splitbrain_record::{Cause, Goal, RunId, RunRecord, RunRole, SuitePlan, Waiver};

use super::budget;
use super::schedule::{Schedule, is_scheduled};
use crate::campaign::Campaign;
use crate::standard::{StandardSuite, stands_for};

impl Schedule {
    /// Returns the goals that we know of so far.
    pub(super) fn goals(&self, campaign: &Campaign<'_>) -> SuitePlan {
        let mut plan = SuitePlan::default();
        let mut goals: Vec<(RunId, Goal)> = Vec::new();
        for test in &self.tests {
            goals.push((test.plan().id.clone(), Goal::test(&test.name)));
            if campaign.record(&test.name).is_none() {
                plan.incomplete.insert(test.plan().id.test.clone());
            }
        }

        for id in &self.images.planned {
            let name = id.to_string();
            let has_nothing_to_test =
                self.images.untested.iter().any(|(_, test)| test.name == name);
            if has_nothing_to_test || campaign.records.iter().any(|run| stands_for(run, id)) {
                continue;
            }
            let unfinished = self.images.unfinished.iter().find(|(other, _)| other == id);
            let why_untested = unfinished.map(|(_, why)| why.clone());
            goals.push((id.clone(), Goal { why_untested, ..Goal::new(name) }));
            plan.incomplete.insert(id.test.clone());
        }

        // An earlier session may have run tests that we have not planned.
        let is_test = |run: &&RunRecord| is_scheduled(&run.id) || run.crash_images.is_some();
        for run in campaign.records.iter().filter(is_test) {
            let id = if run.crash_images.is_some() {
                run.id.with_role(RunRole::Test)
            } else {
                run.id.clone()
            };
            goals.push((id, Goal::test(&run.name)));
        }

        // Timing must not change the report's order.
        let order = self.standard.as_ref().map(StandardSuite::all_runs).unwrap_or_default();
        goals.sort_by_cached_key(|(id, _)| {
            let name = id.to_string();
            order.iter().position(|other| *other == name).unwrap_or(usize::MAX)
        });
        goals.into_iter().for_each(|(_, goal)| plan.add_goal(goal));
        plan
    }

    /// Returns the goals once no more tests will run. An obstacle to a standard test prevents a pass, unless it
    /// is `waived`.
    pub(crate) fn final_goals(&self, campaign: &Campaign<'_>, waived: &[Waiver]) -> SuitePlan {
        let mut plan = self.goals(campaign);
        if campaign.batch.is_interrupted() {
            if self.standard.is_some() {
                plan.add_gap(Cause::Interrupted, "the standard suite has not finished");
            }
            return plan;
        }

        if let Some(budget) = &self.budget {
            let optional = self.tests.iter().filter(|test| !budget.is_required(test));
            let images = self.images.waiting.iter().map(|test| test.id.to_string());
            let left_out: Vec<String> =
                optional.map(|test| test.name.clone()).chain(images).collect();
            budget::conclude(&left_out, &campaign.records, &mut plan);
        }
        if let Some(standard) = &self.standard {
            standard.conclude(&campaign.records, &self.images.untested, waived, &mut plan);
        }
        plan
    }
}
