//! The strategy of a sweep: tries many points on each cluster, and each of them alone if that fails.

use std::collections::BTreeSet;

use splitbrain_reports::record::{Effect, FaultRecord, RunResult, Symptom};

use super::StallSweep;
use super::points::{Attempts, IN_TURN, Point, Tally};
use super::preparation::PAUSE;
use crate::config::units::Time;
use crate::search::campaign::log::Log;
use crate::search::campaign::trial::Trial;
use crate::search::campaign::{Campaign, Files, FinishedRun, Next, Proposal, Strategy};
use crate::search::explore::outcome::stopped_by;
use crate::search::{findings, from_yaml};
use crate::suite::plan::PlannedRun;

/// The names of runs with many points begin with this. A run that tries one of them alone adds a suffix.
const PREFIX: &str = "stalls-";

/// The points on one cluster. More would save little, and take longer to try alone after a failure.
const POINTS_OF_RUN: usize = 12;

/// The stalls of a point that is tried alone. A race does not go the same way each time.
const REPETITIONS: usize = 6;

/// The number of runs with one symptom whose points are tried alone.
const NARROWED_OF_SYMPTOM: usize = 4;

/// How often a point is tried that no thread reaches.
const MISSES_MAX: u32 = 2;

pub(super) struct Stalls<'a> {
    pub sweep: &'a StallSweep<'a>,
    pub points: &'a [Point],
    pub length: Time,
}

impl Stalls<'_> {
    /// Returns a run with the points that were tried least often.
    fn many_points(&self, campaign: &Campaign<'_>) -> Option<Proposal> {
        let tally = Tally::of(&campaign.log);
        let running: BTreeSet<&String> = campaign.running().flat_map(|one| &one.parts).collect();

        let with_attempts = self.points.iter().map(|point| (tally.of_point(point), point));
        let mut due: Vec<_> =
            with_attempts.filter(|(attempts, _)| self.is_due(*attempts)).collect();
        due.retain(|(_, point)| !running.contains(&point.to_string()));
        due.sort_by_key(|(attempts, _)| attempts.stalled + attempts.missed);

        let points: Vec<Point> =
            due.iter().take(POINTS_OF_RUN).map(|(_, point)| (*point).clone()).collect();
        let name = (1..)
            .map(|number| format!("{PREFIX}{number}"))
            .find(|name| is_unused(campaign, name))?;
        if points.is_empty() {
            return None;
        }

        let parts = std::iter::once(IN_TURN.to_string()).chain(points.iter().map(Point::to_string));
        Some(Proposal { plan: self.plan(&name, &points), parts: parts.collect() })
    }

    fn is_due(&self, Attempts { stalled, passed, missed, fails_alone }: Attempts) -> bool {
        // A point gets one more attempt if it has shared a run that did not pass.
        let has_rounds_left =
            |rounds: u32| passed < rounds && stalled <= rounds && missed < rounds + MISSES_MAX;
        let is_out_of_reach = stalled == 0 && missed >= MISSES_MAX;
        !fails_alone && !is_out_of_reach && self.sweep.scope.rounds.is_none_or(has_rounds_left)
    }

    /// Returns the next run that looks for the cause of a failed one: with plain pauses, or with one point.
    fn narrowing(&self, campaign: &Campaign<'_>) -> Option<Proposal> {
        to_narrow(&campaign.log).into_iter().find_map(|failed| {
            let points: Vec<Point> =
                failed.parts.iter().filter_map(|part| Point::parse(part)).collect();

            let name = format!("{}-{PAUSE}", failed.plan);
            if is_unused(campaign, &name) {
                let plan = self.sweep.planner.pauses(&name, &points, self.length);
                return Some(Proposal {
                    plan: plan.expect("only the kind differs"),
                    parts: vec![PAUSE.into()],
                });
            }

            let mut alone = (1..).map(|number| format!("{}-{number}", failed.plan)).zip(points);
            let (name, point) = alone.find(|(name, _)| is_unused(campaign, name))?;
            let parts = vec![point.to_string()];
            Some(Proposal { plan: self.plan(&name, &vec![point; REPETITIONS]), parts })
        })
    }

    /// Returns a plan that has missed a time limit, which only a repetition can confirm.
    fn repetition(&self, campaign: &Campaign<'_>) -> Option<Proposal> {
        let log = &campaign.log;
        let running = campaign.running().map(|proposal| proposal.plan.name.as_str()).collect();
        let names = findings::to_repeat(log, &running);

        let is_unconfirmed =
            |trial: &&Trial| names.contains(&trial.plan.as_str()) && !findings::is_proven(trial);
        let trial = log.plans().find(is_unconfirmed)?;
        let plan =
            from_yaml(&trial.plan, &trial.failure.as_ref()?.suite, &self.sweep.subject.kinds)
                .ok()?;
        Some(Proposal { plan, parts: trial.parts.clone() })
    }

    fn plan(&self, name: &str, points: &[Point]) -> PlannedRun {
        let plan = self.sweep.planner.stalls(name, points, self.length);
        plan.expect("it differs from the example only in its functions")
    }

    /// Returns whether no further points are tried.
    fn has_first_finding(&self, campaign: &Campaign<'_>) -> bool {
        let has_finding =
            || findings::of(&campaign.log, &campaign.runs).iter().any(|one| one.counts());
        self.sweep.scope.until_failure && has_finding()
    }
}

impl Strategy for Stalls<'_> {
    fn propose(&mut self, campaign: &Campaign<'_>) -> Option<Proposal> {
        let further = || (!self.has_first_finding(campaign)).then(|| self.many_points(campaign))?;
        self.narrowing(campaign).or_else(|| self.repetition(campaign)).or_else(further)
    }

    fn assess(&mut self, log: &Log, run: &mut FinishedRun) -> Files {
        self.sweep.judge(log, run);

        if !run.trial.has_part(PAUSE) {
            let stalled = points_with(run, FaultRecord::took_effect);
            let mut missed = points_with(run, |fault| matches!(fault.effect, Effect::None(_)));
            missed.retain(|point| !stalled.contains(point));

            // Otherwise a run that ends before its first stall would be planned again and again.
            let has_begun = !stalled.is_empty() || !missed.is_empty();
            let (kept, others) = run
                .trial
                .parts
                .drain(..)
                .partition(|part| part == IN_TURN || stalled.contains(part));
            run.trial.parts = kept;
            run.trial.missed = if has_begun { missed } else { others };
        }

        let is_kept = run.trial.failure.is_some() || findings::is_new(log, &run.trial);
        if is_kept { Files::Keep } else { Files::Remove }
    }

    fn observe(&mut self, campaign: &Campaign<'_>, trial: &Trial) -> anyhow::Result<Next> {
        self.sweep.announce(campaign, trial)?;

        let names_cause = trial.result == RunResult::Fail && !trial.has_part(IN_TURN);
        let is_over =
            names_cause && self.has_first_finding(campaign) || stopped_by(&campaign.log).is_some();
        Ok(if is_over { Next::Stop } else { Next::Continue })
    }
}

/// Returns the points of the stalls of a run that meet a condition.
fn points_with(run: &FinishedRun, condition: impl Fn(&FaultRecord) -> bool) -> Vec<String> {
    let faults =
        run.plan.faults.iter().zip(&run.record.faults).filter(|(_, record)| condition(record));
    let mut points: Vec<String> = faults
        .filter_map(|(planned, _)| Point::of(&planned.fault))
        .map(|point| point.to_string())
        .collect();
    points.dedup();
    points
}

fn is_unused(campaign: &Campaign<'_>, plan: &str) -> bool {
    campaign.log.runs_of(plan).next().is_none() && !campaign.is_running(plan)
}

/// Returns the failed runs with many points whose cause is still unknown.
fn to_narrow(log: &Log) -> Vec<&Trial> {
    let failed = || log.plans().filter(|trial| trial.result == RunResult::Fail);
    let by_pause: Vec<_> =
        failed().filter(|trial| trial.has_part(PAUSE)).map(worst_symptom).collect();
    let is_explained = |many: &Trial| {
        let prefix = format!("{}-", many.plan);
        by_pause.contains(&worst_symptom(many)) || failed().any(|one| one.plan.starts_with(&prefix))
    };

    let mut selected: Vec<&Trial> = Vec::new();
    for many in failed().filter(|trial| trial.has_part(IN_TURN) && trial.parts.len() > 1) {
        let alike = selected.iter().filter(|other| worst_symptom(other) == worst_symptom(many));
        if alike.count() < NARROWED_OF_SYMPTOM {
            selected.push(many);
        }
    }
    selected.retain(|many| !is_explained(many));
    selected
}

fn worst_symptom(trial: &Trial) -> Option<&Symptom> {
    Some(&trial.failure.as_ref()?.symptoms.first()?.symptom)
}
