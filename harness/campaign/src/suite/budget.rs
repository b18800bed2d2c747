//! Decides which tests start under `run --budget`, and lists the others as not tested.
//!
//! A budget never cuts a test short, and the *required* tests run however long they take. For example, with
//! 10 s left, an optional test whose load takes about 6 s starts if the last cluster needed at most 4 s for its
//! start and its audit.

use std::collections::BTreeMap;
use std::time::Duration;

use splitbrain_judge::wording::row;
use splitbrain_record::{Cause, Obstacle, Purpose, RunRecord, RunRole, SuitePlan, Untested, units};
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::stop::Stop;

use super::schedule::Test;
use crate::campaign::Campaign;
use crate::standard::Priority;

/// The time for a cluster's start and audit, until we have measured it.
const OVERHEAD_ASSUMED: Duration = Duration::from_secs(1);

/// The load that we expect at most from a suite's own test, if it ends with its faults.
const OPEN_LOAD_MAX: Duration = Duration::from_secs(15);

/// The maximum number of tests to name in a note.
const NAMED_MAX: usize = 6;

/// A suite's time limit.
pub(super) struct Budget {
    limit: Duration,
    /// When each test began, by name. A test from an earlier session began at zero.
    begun: BTreeMap<String, Duration>,
    /// The required standard tests that wait for a measurement, with their loads.
    pub unplanned: Vec<(String, Duration)>,
    has_forecast_overrun: bool,
    has_reported_overrun: bool,
}

impl Budget {
    pub(super) fn new(limit: Duration) -> Budget {
        Budget {
            limit,
            begun: BTreeMap::new(),
            unplanned: Vec::new(),
            has_forecast_overrun: false,
            has_reported_overrun: false,
        }
    }

    /// Makes a test required from now on, because it may have shown something that we must not drop.
    pub(super) fn begin(&mut self, name: &str, at: Duration) {
        self.begun.insert(name.to_string(), at);
    }

    pub(super) fn is_required(&self, test: &Test) -> bool {
        let is_first = test.plan().id.repetition.is_none_or(|repetition| repetition.number == 1);
        (test.priority.is_essential && (is_first || test.measures()))
            || matches!(test.plan().id.role, RunRole::Final(_))
            || std::iter::once(&test.name)
                .chain(canaries(test.plan()))
                .any(|it| self.begun.contains_key(it))
    }

    /// Returns whether we expect an optional test to end in time, if it starts now.
    pub(super) fn fits(&self, test: &Test, campaign: &Campaign<'_>) -> bool {
        canaries(test.plan()).next().is_none() && self.has_time_for(test.priority.load, campaign)
    }

    pub(super) fn has_time_for(&self, load: Duration, campaign: &Campaign<'_>) -> bool {
        campaign.elapsed() + load + overhead(campaign) <= self.limit
    }

    /// Returns a note if the suite will take longer than the budget, and another once it does.
    pub(super) fn news(&mut self, tests: &[Test], campaign: &Campaign<'_>) -> Option<String> {
        let budget = seconds(self.limit);
        if campaign.elapsed() > self.limit && campaign.has_results() && !self.has_reported_overrun {
            let running: Vec<String> = campaign.running().map(|run| run.plan.name()).collect();
            self.has_reported_overrun = !running.is_empty();
            let note = format!("The budget of {budget} is spent. Waiting for {}.", row(&running));
            return self.has_reported_overrun.then_some(note);
        }
        if self.has_forecast_overrun || self.has_reported_overrun {
            return None;
        }

        // The baseline tells us how long a cluster takes.
        let is_open =
            |test: &&Test| self.is_required(test) && campaign.record(&test.name).is_none();
        if tests.iter().filter(is_open).any(|test| test.plan().is_baseline()) {
            return None;
        }

        let loads =
            tests.iter().filter(is_open).map(|test| (test.name.clone(), test.priority.load));
        let mut times: Vec<_> = loads.chain(self.unplanned.clone()).collect();
        times.iter_mut().for_each(|(_, load)| *load += overhead(campaign));
        times.sort_by_key(|(_, time)| std::cmp::Reverse(*time));

        let end = self.expected_end(&times, campaign).filter(|end| *end > self.limit)?;
        self.has_forecast_overrun = true;
        Some(format!(
            "The tests that always run will take about {}, although the budget is {budget}: {}.",
            seconds(end),
            breakdown(&times, campaign)
        ))
    }

    /// Returns when the last of these tests should end.
    fn expected_end(
        &self,
        times: &[(String, Duration)],
        campaign: &Campaign<'_>,
    ) -> Option<Duration> {
        let now = campaign.elapsed();
        let left = times.iter().map(|(name, time)| match self.begun.get(name) {
            Some(began) if campaign.is_running(name) => (*began + *time).saturating_sub(now),
            _ => *time,
        });
        let shared = left.clone().sum::<Duration>() / campaign.clusters() as u32;
        Some(now + left.max()?.max(shared))
    }
}

/// Says where the time goes.
fn breakdown(times: &[(String, Duration)], campaign: &Campaign<'_>) -> String {
    let (named, more) = times.split_at(times.len().min(NAMED_MAX));
    let mut items: Vec<String> =
        named.iter().map(|(name, time)| format!("{} for {name}", seconds(*time))).collect();
    items.extend((!more.is_empty()).then(|| units::counted(more.len() as u64, "shorter test")));

    let mut text = row(&items);
    if times.len() > 1 {
        text += &format!(
            ", with room for {} at a time",
            units::counted(campaign.clusters() as u64, "cluster")
        );
    }
    if let Some(overhead) = campaign.overhead() {
        text += &format!(". Starting and auditing a cluster takes {} of each", seconds(overhead));
    }
    text
}

fn seconds(time: Duration) -> String {
    format!("{:.0} s", time.as_secs_f64().max(1.0))
}

fn overhead(campaign: &Campaign<'_>) -> Duration {
    campaign.overhead().unwrap_or(OVERHEAD_ASSUMED)
}

/// Returns the canaries that a run supports. It only runs if one of them does.
fn canaries(plan: &PlannedRun) -> impl Iterator<Item = &String> {
    let (first, others) = match &plan.purpose {
        Purpose::Control { of } => (Some(of), &[][..]),
        Purpose::FaultFree { of, shared_with } => (Some(of), &shared_with[..]),
        Purpose::Test | Purpose::Canary => (None, &[][..]),
    };
    first.into_iter().chain(others)
}

/// Returns the priority for each of a suite's own tests. Beside the standard suite, all are essential.
/// Otherwise, it is the first one that shows how the store takes a fault.
pub(super) fn priorities(own: &[PlannedRun], has_standard: bool) -> Vec<Priority> {
    let tests = own.iter().filter(|test| canaries(test).next().is_none());
    let essential =
        tests.min_by_key(|test| (test.faults.is_empty(), test.purpose != Purpose::Test));

    let priority = |test: &PlannedRun| Priority {
        is_essential: has_standard || essential.is_some_and(|essential| essential.id == test.id),
        rank: usize::MAX,
        load: match test.stop {
            Stop::AfterFaults | Stop::AfterFailover => test.duration.duration().min(OPEN_LOAD_MAX),
            _ => test.duration.duration(),
        },
    };
    own.iter().map(priority).collect()
}

/// Takes the runs in `left_out` off the goals, and lists them as not tested.
pub(super) fn conclude(left_out: &[String], finished: &[RunRecord], plan: &mut SuitePlan) {
    if left_out.is_empty() {
        return;
    }

    plan.goals.retain(|goal| !left_out.contains(&goal.name));
    for name in left_out {
        let obstacle = Obstacle::Target("did not fit into the budget".to_string());
        plan.over_budget.push(Untested { name: name.clone(), is_partial: false, obstacle });
    }

    // A required assertion may hold in a test that we left out.
    plan.is_part = true;
    if finished.iter().all(|run| run.faults.is_empty() && run.crash_images.is_none()) {
        plan.add_gap(Cause::FaultMissed, "no test with a fault has run; raise --budget");
    }
}
