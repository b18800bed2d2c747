//! Sweeps over stall points: learns which functions run under load, and stalls a thread at each.
//!
//! ```text
//! preparation.rs          points.rs         stalls.rs
//! record functions, ----> order them ----> many on one cluster ----> if that fails, each alone
//! measure the failover
//! ```
//!
//! Every run is an ordinary one with `stall` faults, so it is judged and replayed like any other.

mod plans;
mod points;
mod preparation;
mod stalls;

use std::time::Duration;

use splitbrain_history::seed::Seed;
use splitbrain_judge::ExitCode;
use splitbrain_record::RunResult;
use splitbrain_reports::text::{
    self, ExploreStep, Finding, StallOutcome, StallRow, StallSweepReport,
};
use splitbrain_runner::run::batch::selection::Part;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_testbed::config::units::Time;
use splitbrain_testbed::results::directory;
use splitbrain_tracer::FunctionPattern;

use self::plans::Planner;
use self::points::{Point, Tally};
use self::preparation::Preparation;
use self::stalls::Stalls;
use super::campaign::log::{Header, Kind, Log};
use super::campaign::trial::Trial;
use super::campaign::{Campaign, FinishedRun};
use super::explore::outcome::stopped_by;
use super::findings;
use super::subject::Subject;

/// A pass allows one in this many points to be out of reach. Some functions run only at the first leader.
const UNREACHED_ONE_IN: usize = 10;

/// The extent of a sweep.
pub struct Scope {
    /// The functions to try; all if empty.
    pub functions: Vec<FunctionPattern>,
    /// How often each point is tried; `None` for as often as the budget allows.
    pub rounds: Option<u32>,
    /// The share of the points that this machine tries.
    pub part: Option<Part>,
    /// The time after which the sweep ends.
    pub budget: Duration,
    /// Whether the first finding ends the sweep, once its function is known.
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
    /// Prepares a sweep. `progress` gets each finished run.
    ///
    /// # Errors
    ///
    /// If the store does not support stalls, or promises nothing under them.
    pub fn new(
        subject: &'a Subject,
        scope: Scope,
        progress: &'a dyn Fn(&ExploreStep<'_>),
    ) -> anyhow::Result<Self> {
        Ok(StallSweep { subject, planner: Planner::new(subject)?, scope, progress })
    }

    /// Returns a plan with the target and the needs of all runs.
    pub fn example(&self) -> &PlannedRun {
        &self.planner.example
    }

    /// Returns the header of its log.
    pub fn header(&self, seed: Seed) -> Header {
        let fingerprint = self.subject.fingerprint(&format!("{:?}", self.scope.functions));
        Header::new(Kind::StallSweep, self.planner.variant.describe(), fingerprint, seed)
            .with_part(self.scope.part)
    }

    /// Records the functions, and tries them.
    pub fn run(&self, mut campaign: Campaign<'_>) -> anyhow::Result<StallSweepReport> {
        campaign.save_unfinished_summary()?;
        campaign.run(&mut Preparation::new(self)?, self.scope.budget)?;

        let failover = preparation::failover(&campaign.log);
        let length = plans::length_of_stall(failover);
        let recorded = preparation::recorded(&campaign)?;
        let seed = Seed(campaign.log.header.seed);
        let mut points =
            points::from_recording(&recorded, &self.planner.victims, &self.scope, seed);

        // A part can be empty although others are not, and then has nothing to doubt.
        let is_any_selected = !points.is_empty();
        if let Some(part) = self.scope.part {
            points.retain(|point| part.has_name(&point.to_string()));
        }

        let mut stalls = Stalls { sweep: self, points: &points, length };
        campaign.run(&mut stalls, self.scope.budget)?;

        let notes = self.notes(&campaign.log, failover, length);
        self.conclude(&campaign, &points, is_any_selected, notes)
    }

    /// Gives a run of the sweep its result and its failure.
    fn judge(&self, log: &Log, run: &mut FinishedRun) {
        // The summary of a sweep has the results of its trials.
        run.record = findings::diagnose(run, log, self.subject);
    }

    /// Shows a finished run, and saves a summary that does not pass if this process is killed.
    fn announce(&self, campaign: &Campaign<'_>, trial: &Trial) -> anyhow::Result<()> {
        let parts = points::summary(&trial.parts);
        (self.progress)(&ExploreStep { plan: &parts.join(", "), ..trial.to_step() });
        campaign.save_unfinished_summary()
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

    /// Ends a sweep over stall points: writes the summary, the list of points and the pages of the
    /// findings, and returns the report. `points` is this machine's share under `--part`, which may be
    /// empty. `is_any_selected` is whether the whole sweep has a point.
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

        let findings = findings::from_log(log, &batch.directory);
        let is_interrupted = batch.pool.signals.is_interrupted();
        let (result, reason) = decide(log, &rows, &findings, is_any_selected, is_interrupted);
        let exit = batch.pool.signals.exit_code(ExitCode::from_result(result));

        // `records` has only the runs whose files are kept, so the result of their summary is replaced with
        // that of the whole sweep. With 0 planned runs, the summary reports none as missing.
        let mut summary = batch.summarize(campaign.records.clone(), 0);
        summary.result = result;
        summary.exit_code = exit as u8;
        summary.exit_reason.clone_from(&reason);
        batch.write(&summary)?;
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

/// Returns the result of a sweep, and the reason for it.
fn decide(
    log: &Log,
    rows: &[StallRow],
    findings: &[Finding],
    is_any_selected: bool,
    is_interrupted: bool,
) -> (RunResult, String) {
    if let Some(reason) = findings::reason_to_fail(findings) {
        return (RunResult::Fail, reason);
    }

    let harness_bug = log.trials.iter().find(|trial| trial.result == RunResult::HarnessBug);
    if let Some(trial) = harness_bug.or(preparation::failed_recording(log)).or(stopped_by(log)) {
        return (trial.result, format!("{}: {}", trial.name, trial.why));
    }

    if is_interrupted {
        return (RunResult::Undecided, "the sweep was interrupted".to_string());
    }
    match lack_of_evidence(rows, findings, is_any_selected) {
        Some(doubt) => (RunResult::Undecided, doubt.to_string()),
        None if rows.is_empty() => {
            (RunResult::Pass, "all points belong to other parts".to_string())
        }
        None => (RunResult::Pass, "the store survived every stall that was tried".to_string()),
    }
}

/// Returns why a sweep cannot pass although none of its findings counts.
fn lack_of_evidence(
    rows: &[StallRow],
    findings: &[Finding],
    is_any_selected: bool,
) -> Option<&'static str> {
    let count = |outcome| rows.iter().filter(|row| row.outcome == outcome).count();

    if !findings.is_empty() {
        Some("a time limit was missed, but no repetition confirmed it")
    } else if !is_any_selected {
        Some("none of the selected functions runs under load")
    } else if count(StallOutcome::NotTried) > 0 {
        Some("no run failed, but the budget ran out; --resume continues")
    } else if count(StallOutcome::Undecided) > 0 {
        Some("no run failed, but some stall points were inconclusive")
    } else if count(StallOutcome::NotReached) * UNREACHED_ONE_IN > rows.len() {
        Some("many points were not reached")
    } else {
        None
    }
}
