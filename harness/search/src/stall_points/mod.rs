//! The stall point sweep, which learns which functions run under load and stalls a thread at each
//! one.
//!
//! ```text
//! preparation.rs          points.rs         stalls.rs
//! record functions, ----> order them ----> many on one cluster ----> if that fails, each alone
//! measure the failover
//! ```
//!
//! For example, say the leader checks its lease and then calls `read_local`. We stall it at that
//! function until another node has taken over and acknowledged new writes. If the old leader then
//! returns its old value, we have found a stale read.
//!
//! Every run is an ordinary run with `stall` faults, so we judge and replay it like any other.

mod plans;
mod points;
mod preparation;
mod stalls;
#[cfg(test)]
mod tests;

use std::time::Duration;

use splitbrain_config::units::Time;
use splitbrain_history::seed::Seed;
use splitbrain_judge::ExitCode;
use splitbrain_record::{Cause, Goal, SuitePlan};
use splitbrain_reports::text::{self, ExploreStep, StallOutcome, StallRow, StallSweepReport};
use splitbrain_results::directory;
use splitbrain_runner::batch::selection::Part;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_tracer::FunctionPattern;

use self::plans::Planner;
use self::points::{Point, Tally};
use self::preparation::Preparation;
use self::stalls::Stalls;
use super::campaign::Campaign;
use super::campaign::log::{Header, Kind, Log};
use super::campaign::trial::Trial;
use super::findings;
use super::subject::Subject;

/// A sweep can still pass if one in this many points is never reached. Some functions only run on
/// the first leader.
const UNREACHED_ONE_IN: usize = 10;

/// What a sweep covers.
pub struct Scope {
    /// The functions to try; all if empty.
    pub functions: Vec<FunctionPattern>,
    /// How many times to try each point, or `None` for as often as the budget allows.
    pub rounds: Option<u32>,
    /// This machine's share, if the sweep is split across machines.
    pub part: Option<Part>,
    /// The time limit for the sweep.
    pub budget: Duration,
    /// Whether to stop at the first finding, once we know which function caused it.
    pub until_failure: bool,
}

/// A sweep that is ready to run.
pub struct StallSweep<'a> {
    subject: &'a Subject,
    planner: Planner<'a>,
    scope: Scope,
    progress: &'a dyn Fn(&ExploreStep<'_>),
}

impl<'a> StallSweep<'a> {
    /// Prepares a sweep. We call `progress` with each finished run.
    ///
    /// # Errors
    ///
    /// Fails if the store does not support stalls, or guarantees nothing under them.
    pub fn new(
        subject: &'a Subject,
        scope: Scope,
        progress: &'a dyn Fn(&ExploreStep<'_>),
    ) -> anyhow::Result<Self> {
        Ok(StallSweep { subject, planner: Planner::new(subject)?, scope, progress })
    }

    /// Returns a representative plan, which has the same target and requirements as all the sweep's
    /// runs.
    pub fn example(&self) -> &PlannedRun {
        &self.planner.example
    }

    /// Returns the header for the campaign log.
    pub fn header(&self, seed: Seed) -> Header {
        let fingerprint = self.subject.fingerprint(&format!("{:?}", self.scope.functions));
        Header::new(Kind::StallSweep, self.planner.variant.describe(), fingerprint, seed)
            .with_part(self.scope.part)
    }

    /// Records which functions run under load, and then stalls at each of them.
    pub fn run(&self, mut campaign: Campaign<'_>) -> anyhow::Result<StallSweepReport> {
        campaign.save_unfinished(campaign.log.empty_plan())?;
        campaign.run(&mut Preparation::new(self)?, self.scope.budget)?;

        let failover = preparation::failover(&campaign.log);
        let length = plans::length_of_stall(failover);
        let recorded = preparation::recorded(&campaign)?;
        let seed = Seed(campaign.log.header.seed);
        let mut points =
            points::from_recording(&recorded, &self.planner.victims, &self.scope, seed);

        // One machine's share can be empty while the others are not. That is no reason to call it
        // undecided.
        let is_any_selected = !points.is_empty();
        if let Some(part) = self.scope.part {
            points.retain(|point| part.has_name(&point.to_string()));
        }

        let mut stalls = Stalls { sweep: self, points: &points, length };
        campaign.run(&mut stalls, self.scope.budget)?;

        let notes = self.notes(&campaign.log, failover, length);
        self.conclude(&campaign, &points, is_any_selected, notes)
    }

    /// Shows a finished run. Also saves a summary that cannot pass, in case this process is killed.
    fn announce(&self, campaign: &Campaign<'_>, trial: &Trial) -> anyhow::Result<()> {
        let parts = points::summary(&trial.parts);
        (self.progress)(&ExploreStep { plan: &parts.join(", "), ..trial.to_step() });
        campaign.save_unfinished(campaign.log.empty_plan()).map(drop)
    }

    fn notes(&self, log: &Log, failover: Option<Time>, length: Time) -> Vec<String> {
        let mut notes = vec![match failover {
            Some(failover) => {
                format!("A failover took up to {failover}, so each stall lasts {length}.")
            }
            None => format!("No failover was seen, so each stall lasts {length}."),
        }];
        notes.extend(self.planner.left_out.iter().cloned());
        if let Some(part) = self.scope.part {
            notes.push(format!("This is only part {part} of the points."));
        }

        let with_known = log.trials.iter().filter(|trial| !trial.known.is_empty()).count();
        if with_known > 0 {
            notes.push(format!("Known bugs appeared in {with_known} runs."));
        }
        notes
    }

    /// Finishes a sweep: writes the summary, the point list and each finding's page, and returns
    /// the report. `points` is this machine's share under `--part`, which may be empty.
    /// `is_any_selected` says whether the sweep as a whole has any points.
    fn conclude(
        &self,
        campaign: &Campaign<'_>,
        points: &[Point],
        is_any_selected: bool,
        notes: Vec<String>,
    ) -> anyhow::Result<StallSweepReport> {
        let Campaign { batch, log, .. } = campaign;
        let tally = Tally::from_log(log);
        let rows: Vec<StallRow> = points.iter().map(|point| tally.row(point)).collect();

        let summary = campaign.conclude(suite_plan(log, points, is_any_selected))?;
        let exit = batch.pool.signals.exit_code(ExitCode::from_result(summary.result));
        let findings = findings::from_log(log, &batch.directory);
        let reason = match exit {
            ExitCode::Pass if rows.is_empty() => "all points belong to other parts".to_string(),
            ExitCode::Pass => "the store survived every stall that was tried".to_string(),
            _ => findings::last_line(&findings, &summary),
        };
        findings::write_pages(&findings, &summary.runs, &batch.directory);

        let list = batch.directory.path().join(text::STALL_POINTS_FILE);
        directory::write(&list, text::stall_points(&rows))?;

        Ok(StallSweepReport {
            target: log.header.subject.clone(),
            points: rows,
            stalls: tally.stalls(),
            runs: log.trials.len(),
            notes,
            findings,
            seconds: campaign.seconds(),
            directory: summary.directory,
            exit: (exit, reason),
        })
    }
}

/// Returns what a sweep must show: that the store passes without faults, and with a stall at each
/// point that its threads reach.
fn suite_plan(log: &Log, points: &[Point], is_any_selected: bool) -> SuitePlan {
    let mut plan = log.empty_plan();
    plan.add_goal(preparation::recording_goal(log));
    if !is_any_selected && preparation::passed_recording(log).is_some() {
        plan.add_gap(Cause::FaultMissed, "none of the selected functions runs under load");
    }

    let tally = Tally::from_log(log);
    let is_unreached =
        |point: &&Point| tally.attempts_at(point).outcome() == StallOutcome::NotReached;
    let (unreached, others): (Vec<&Point>, Vec<&Point>) = points.iter().partition(is_unreached);
    if unreached.len() * UNREACHED_ONE_IN > points.len() {
        plan.add_gap(Cause::FaultMissed, "many points were not reached");
    }

    for point in others.into_iter().map(Point::to_string) {
        let trials = log.trials.iter().filter(|trial| trial.has_part(&point));
        plan.add_goal(Goal {
            name: format!("the stall point `{point}`"),
            runs: trials.map(|trial| trial.name.clone()).collect(),
            why_untested: Some("no run failed, but the budget ran out; --resume continues".into()),
        });
    }
    plan
}
