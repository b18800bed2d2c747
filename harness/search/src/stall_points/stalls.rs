//! The sweep's strategy. Starting a cluster is slow, so we try many points on each cluster, and
//! only try them one by one if that run fails.
//!
//! For example, suppose `stalls-3` tries twelve points and fails. We first rerun it with plain
//! pauses, in case the bug doesn't need a stall at all. We then try each point alone, six times in
//! a row, to find the function that is to blame.

use splitbrain_config::units::Time;
use splitbrain_record::{Effect, FaultRecord, RunResult, Symptom};
use splitbrain_runner::suite::plan::PlannedRun;

use super::StallSweep;
use super::points::{Attempts, IN_TURN, Point, Tally};
use super::preparation::PAUSE;
use crate::campaign::log::Log;
use crate::campaign::trial::Trial;
use crate::campaign::{Campaign, Files, FinishedRun, Next, Proposal, Strategy};
use crate::findings;

/// The name prefix for runs with many points. A run that tries one of those points alone adds a
/// suffix.
const PREFIX: &str = "stalls-";

/// How many points we try on one cluster. More would save little time, and take longer to narrow
/// down after a failure.
const POINTS_OF_RUN: usize = 12;

/// How many times we stall at a point when we try it alone. A race doesn't go the same way every
/// time.
const REPETITIONS: usize = 6;

/// How many failed runs with the same symptom we narrow down to a single point.
const NARROWED_OF_SYMPTOM: usize = 4;

/// How many times we try a point that no thread reaches.
const MISSES_MAX: u32 = 2;

pub(super) struct Stalls<'a> {
    pub sweep: &'a StallSweep<'a>,
    pub points: &'a [Point],
    pub length: Time,
}

impl Stalls<'_> {
    /// Proposes a run that stalls the store at several points in turn, choosing the least-tried
    /// points. Returns `None` if every point that needs another attempt is already being tried.
    fn many_points(&self, campaign: &Campaign<'_>) -> Option<Proposal> {
        let tally = Tally::from_log(&campaign.log);
        let running = campaign.running_parts();

        let mut points: Vec<Point> = Vec::new();
        for point in self.points {
            if self.is_due(tally.attempts_at(point))
                && !running.contains(point.to_string().as_str())
            {
                points.push(point.clone());
            }
        }
        if points.is_empty() {
            return None;
        }

        points.sort_by_cached_key(|point| {
            let attempts = tally.attempts_at(point);
            // An attempt is a miss if no thread reached the point while we waited for it.
            attempts.stalled + attempts.missed
        });
        points.truncate(POINTS_OF_RUN);

        let mut names = (1..).map(|number| format!("{PREFIX}{number}"));
        let name = names.find(|name| campaign.is_untried(name))?;
        // A proposal's parts are labels that go into the log. Here they are `IN_TURN`, which marks
        // a run with several points, followed by the points. `Tally` and `running_parts` read them
        // back.
        let parts = std::iter::once(IN_TURN.to_string()).chain(points.iter().map(Point::to_string));
        Some(Proposal { plan: self.plan(&name, &points), parts: parts.collect() })
    }

    fn is_due(&self, Attempts { stalled, passed, missed, fails_alone }: Attempts) -> bool {
        // A point gets one extra attempt if it shared a run that didn't pass.
        let has_rounds_left =
            |rounds: u32| passed < rounds && stalled <= rounds && missed < rounds + MISSES_MAX;
        let is_out_of_reach = stalled == 0 && missed >= MISSES_MAX;
        !fails_alone && !is_out_of_reach && self.sweep.scope.rounds.is_none_or(has_rounds_left)
    }

    /// Returns the next run that narrows down a failure's cause, using either plain pauses or a
    /// single point.
    fn narrowing(&self, campaign: &Campaign<'_>) -> Option<Proposal> {
        to_narrow(&campaign.log).into_iter().find_map(|failed| self.narrow(campaign, failed))
    }

    /// Returns a failed run's next untried variation: first with pauses, then with each point
    /// alone.
    fn narrow(&self, campaign: &Campaign<'_>, failed: &Trial) -> Option<Proposal> {
        let points: Vec<Point> =
            failed.parts.iter().filter_map(|part| Point::parse(part)).collect();

        let name = format!("{}-{PAUSE}", failed.plan);
        if campaign.is_untried(&name) {
            let plan = self.sweep.planner.pauses(&name, &points, self.length);
            return Some(Proposal {
                plan: plan.expect("only the kind differs"),
                parts: vec![PAUSE.into()],
            });
        }

        for (number, point) in (1..).zip(points) {
            let name = format!("{}-{number}", failed.plan);
            if campaign.is_untried(&name) {
                let parts = vec![point.to_string()];
                return Some(Proposal { plan: self.plan(&name, &vec![point; REPETITIONS]), parts });
            }
        }
        None
    }

    fn plan(&self, name: &str, points: &[Point]) -> PlannedRun {
        let plan = self.sweep.planner.stalls(name, points, self.length);
        plan.expect("it differs from the example only in its functions")
    }

    /// Returns whether we should stop trying new points, because the user only wants the first
    /// finding and we have it.
    fn has_first_finding(&self, campaign: &Campaign<'_>) -> bool {
        self.sweep.scope.until_failure
            && campaign.log.trials.iter().any(|trial| trial.result == RunResult::Fail)
    }
}

impl Strategy for Stalls<'_> {
    fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        if let Some(proposal) = self.narrowing(campaign) {
            return Some(proposal);
        }
        if self.has_first_finding(campaign) {
            return None;
        }
        self.many_points(campaign)
    }

    fn assess(&mut self, log: &Log, run: &mut FinishedRun) -> Files {
        findings::diagnose(run, log, self.sweep.subject);

        if !run.trial.has_part(PAUSE) {
            separate_missed_points(run);
        }

        let is_kept = run.trial.failure.is_some() || findings::is_new(log, &run.trial);
        if is_kept { Files::Keep } else { Files::Remove }
    }

    fn observe(&mut self, campaign: &Campaign<'_>, trial: &Trial) -> anyhow::Result<Next> {
        self.sweep.announce(campaign, trial)?;

        let names_cause = trial.result == RunResult::Fail && !trial.has_part(IN_TURN);
        let is_over = (names_cause && self.has_first_finding(campaign))
            || campaign.log.stopped_by().is_some();
        Ok(if is_over { Next::Stop } else { Next::Continue })
    }
}

/// Reduces a trial's parts to the points where we actually stalled a thread, and notes which points
/// we missed.
fn separate_missed_points(run: &mut FinishedRun) {
    let stalled = points_with(run, FaultRecord::took_effect);
    let mut missed = points_with(run, |fault| matches!(fault.effect, Effect::None(_)));
    missed.retain(|point| !stalled.contains(point));

    let is_kept = |part: &String| part == IN_TURN || stalled.contains(part);
    let (kept, others) = run.trial.parts.drain(..).partition(is_kept);
    run.trial.parts = kept;

    // If a run ends before its first stall, we count all its points as missed. Otherwise we would
    // plan it again and again.
    let has_begun = !stalled.is_empty() || !missed.is_empty();
    run.trial.missed = if has_begun { missed } else { others };
}

/// Returns the points for the run's stalls that meet a condition.
fn points_with(run: &FinishedRun, condition: impl Fn(&FaultRecord) -> bool) -> Vec<String> {
    let mut points = Vec::new();
    for (planned, record) in run.plan.faults.iter().zip(&run.record.faults) {
        if condition(record)
            && let Some(point) = Point::from_fault(&planned.fault)
        {
            points.push(point.to_string());
        }
    }
    points.dedup();
    points
}

/// Returns the failed runs with many points whose cause is still unknown.
fn to_narrow(log: &Log) -> Vec<&Trial> {
    let failed: Vec<&Trial> = log.plans().filter(|trial| trial.result == RunResult::Fail).collect();

    let mut selected: Vec<&Trial> = Vec::new();
    for &trial in &failed {
        let has_many_points = trial.has_part(IN_TURN) && trial.parts.len() > 1;
        let alike = selected.iter().filter(|other| worst_symptom(other) == worst_symptom(trial));
        if has_many_points && alike.count() < NARROWED_OF_SYMPTOM {
            selected.push(trial);
        }
    }

    selected.retain(|trial| !failed.iter().any(|other| explains(other, trial)));
    selected
}

/// Returns whether the `failed` run explains a failure with `many` points. It does if it is a
/// variation of that run, or shows the same symptom with plain pauses.
fn explains(failed: &Trial, many: &Trial) -> bool {
    let is_variation = failed.plan.starts_with(&format!("{}-", many.plan));
    is_variation || (failed.has_part(PAUSE) && worst_symptom(failed) == worst_symptom(many))
}

fn worst_symptom(trial: &Trial) -> Option<&Symptom> {
    Some(&trial.failure.as_ref()?.symptoms.first()?.symptom)
}
