//! Decides which tests fit into `run --budget`, and lists the others as not tested.
//!
//! For example, with 10 s left, a test whose load takes about 6 s starts if the last cluster needed
//! at most 4 s for its start and its audit.

use std::collections::BTreeMap;
use std::time::Duration;

use splitbrain_record::{Cause, Obstacle, RunRecord, SuitePlan, Untested};
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::stop::Stop;

use crate::campaign::Campaign;
use crate::standard::Priority;

/// The time for a cluster's start and audit, until we have measured it.
const OVERHEAD_ASSUMED: Duration = Duration::from_secs(1);

/// The load that we expect at most from a suite's own test, if it ends with its faults.
const OPEN_LOAD_MAX: Duration = Duration::from_secs(15);

/// A suite's time limit.
pub(super) struct Budget {
    limit: Duration,
    /// The standard runs' priorities, by name.
    pub priorities: BTreeMap<String, Priority>,
}

impl Budget {
    pub(super) fn new(limit: Duration) -> Budget {
        Budget { limit, priorities: BTreeMap::new() }
    }

    pub(super) fn is_spent(&self, campaign: &Campaign<'_>) -> bool {
        campaign.elapsed() >= self.limit
    }

    /// Returns whether we expect a test to end in time, if it starts now.
    pub(super) fn fits(&self, test: &PlannedRun, campaign: &Campaign<'_>) -> bool {
        let load = match (self.priorities.get(&test.name), test.stop) {
            (Some(priority), _) => priority.load,
            (None, Stop::AfterFaults | Stop::AfterFailover) => {
                test.duration.duration().min(OPEN_LOAD_MAX)
            }
            (None, _) => test.duration.duration(),
        };
        // No other standard test can run without the measurements.
        test.observes.is_some() || self.has_time_for(load, campaign)
    }

    pub(super) fn has_time_for(&self, load: Duration, campaign: &Campaign<'_>) -> bool {
        campaign.elapsed() + load + campaign.overhead().unwrap_or(OVERHEAD_ASSUMED) <= self.limit
    }
}

/// Takes the runs in `left_out` off the goals, and lists them as not tested. Some of them had
/// `started`.
pub(super) fn conclude(
    left_out: &[String],
    started: &[String],
    finished: &[RunRecord],
    plan: &mut SuitePlan,
) {
    plan.over_budget.retain(|test| finished.iter().all(|run| run.name != test.name));
    for name in left_out {
        if plan.over_budget.iter().any(|listed| listed.name == *name) {
            continue;
        }
        let why = if started.contains(name) {
            "cut short by the budget, without a verdict"
        } else {
            "did not fit into the budget"
        };
        let obstacle = Obstacle::Target(why.to_string());
        plan.over_budget.push(Untested { name: name.clone(), is_partial: false, obstacle });
    }
    if left_out.is_empty() {
        return;
    }

    plan.goals.retain(|goal| !left_out.contains(&goal.name));
    // A required assertion may hold in a test that we left out.
    plan.is_part = true;
    if finished.iter().all(|run| run.faults.is_empty() && run.crash_images.is_none()) {
        plan.add_gap(Cause::FaultMissed, "no test with a fault ended in time; raise --budget");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_without_any_fault_rules_out_a_pass() {
        let names = ["kill".to_string(), "pause".to_string()];
        let mut plan = SuitePlan::for_tests(&names);

        conclude(&names, &names[..1], &[], &mut plan);

        let reasons: Vec<_> = plan.over_budget.iter().map(|test| test.obstacle.why()).collect();
        assert!(reasons[0].starts_with("cut short") && reasons[1].starts_with("did not fit"));
        assert!(plan.goals.is_empty());
        assert_eq!(plan.gaps.len(), 1);
    }
}
