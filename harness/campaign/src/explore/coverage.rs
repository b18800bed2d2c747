//! Tracks what the plans so far have covered, what they cost, and what didn't work. The planner
//! uses this to steer the search.
//!
//! For example, if a plan is meant to force a snapshot but misses it, its pairs of parts still
//! count as untried, and the next such plan gets 50% more time. After three misses without a
//! success we give up on it, apart from an occasional retry.

use std::collections::HashMap;

use splitbrain_record::RunResult;

use crate::campaign::log::Log;
use crate::campaign::trial::Trial;
use crate::plans::catalog::{Dimension, Part};

/// A part or schedule that has never worked gets `TRIES` plans, plus one more for every
/// `PLANS_PER_TRY` plans in the search.
const TRIES: u32 = 3;
const PLANS_PER_TRY: u32 = 50;

/// How much longer a schedule gets after it misses its state, how much shorter after it reaches its
/// state, and the most that we add in total. All three are fractions of its normal length.
const SLACK_PER_MISS: f64 = 0.5;
const SLACK_PER_HIT: f64 = 0.05;
const SLACK_MAX: f64 = 1.5;

/// What a search has learned from its plans so far.
#[derive(Default)]
pub(super) struct Coverage {
    all: Usage,
    parts: HashMap<String, Usage>,
    /// How many running, complete or failed plans have each pair of parts. Each part is also paired
    /// with itself.
    pairs: HashMap<(String, String), u32>,
    /// For each shape and state, whether the store ever did what the plan's faults wait for.
    schedules: HashMap<Vec<String>, Tries>,
}

/// Statistics for the plans that use one part.
#[derive(Clone, Copy, Default)]
struct Usage {
    started: u32,
    finished: u32,
    seconds: f64,
    /// How many plans passed, and how long their audits took in total.
    passed: u32,
    audit_seconds: f64,
    /// How many plans only showed bugs that we already knew about.
    familiar: u32,
    /// See [`Coverage::stretch`].
    slack: f64,
    /// Whether clusters with this part manage to start.
    starts: Tries,
    /// Whether complete runs with this part get decided, as a pass or a failure.
    results: Tries,
}

#[derive(Clone, Copy, Default)]
struct Tries {
    count: u32,
    has_worked: bool,
}

impl Coverage {
    /// Computes the coverage from the plans in a log.
    pub(super) fn from_log(log: &Log) -> Coverage {
        let mut coverage = Coverage::default();
        for trial in log.plans() {
            coverage.start(&trial.parts);
            coverage.finish(trial);
        }
        coverage
    }

    /// Counts a plan that is starting.
    pub(super) fn start(&mut self, parts: &[String]) {
        self.all.started += 1;
        for part in parts {
            self.parts.entry(part.clone()).or_default().started += 1;
        }
        for pair in pairs(parts) {
            *self.pairs.entry(pair).or_default() += 1;
        }
    }

    /// Learns from a plan's first run.
    pub(super) fn finish(&mut self, trial: &Trial) {
        self.all.add(trial);
        for part in &trial.parts {
            self.parts.entry(part.clone()).or_default().add(trial);
        }

        let has_worked = trial.is_complete || (trial.shows_bug() && !trial.missed_state);

        if trial.result != RunResult::Environment {
            self.schedules.entry(schedule(&trial.parts).to_vec()).or_default().add(has_worked);
        }

        // The plan's pairs are still untested, so let a later plan try them again.
        if !has_worked {
            for pair in pairs(&trial.parts) {
                self.pairs.entry(pair).and_modify(|plans| *plans -= 1);
            }
        }
    }

    /// Returns how many running, complete or failed plans have both parts. The parts must be in
    /// dimension order.
    pub(super) fn count(&self, first: &str, second: &str) -> u32 {
        self.pairs.get(&(first.to_string(), second.to_string())).copied().unwrap_or(0)
    }

    /// Returns the time spent on a part, measured in average plans. A running plan counts as one.
    pub(super) fn time_spent(&self, part: &str) -> f64 {
        let Usage { started, finished, seconds, .. } = self.usage(part);
        seconds / self.all.mean_seconds() + f64::from(started - finished)
    }

    /// Returns a factor to apply to a part's weight. The factor drops if the part keeps showing
    /// known bugs, or is a workload with a slow audit.
    pub(super) fn preference(&self, part: &Part) -> f64 {
        let usage = self.usage(&part.name);
        let novelty = 1.0 - f64::from(usage.familiar) / f64::from(usage.finished + 1);
        let speed = match (part.dimension, usage.mean_audit(), self.all.mean_audit()) {
            (Dimension::Workload, Some(own), Some(usual)) => {
                let plan = self.all.mean_seconds().max(usual);
                plan / (plan - usual + own)
            }
            _ => 1.0,
        };

        // A slow workload still gets as much total time as a fast one, because it may show
        // different bugs.
        novelty.powi(2) * speed
    }

    /// Returns the factor by which to stretch a plan's times. It grows when similar plans miss
    /// their state.
    pub(super) fn stretch(&self, parts: &[String]) -> f64 {
        1.0 + schedule(parts).last().map_or(0.0, |part| self.usage(part).slack)
    }

    /// Scores a combination as its fraction of new pairs, minus a penalty for anything that has
    /// never worked. Returns `None` if one of its parts or its schedule has used up all its tries.
    pub(super) fn gain(&self, parts: &[String]) -> Option<f64> {
        let starts = parts.iter().map(|part| self.usage(part).starts);
        let futile = most_futile(starts.chain(self.schedules.get(schedule(parts)).copied()));
        if futile >= TRIES + self.all.started / PLANS_PER_TRY {
            return None;
        }

        let undecided = most_futile(parts.iter().map(|part| self.usage(part).results));
        let new = pairs(parts).filter(|(first, second)| self.count(first, second) == 0).count();
        // One miss costs nothing, because the next plan gets more time.
        Some(
            new as f64 / pairs(parts).count() as f64
                - f64::from(futile.saturating_sub(1) + undecided),
        )
    }

    /// Returns whether every plan with this part was incomplete, and it deserves another try.
    pub(super) fn needs_another_plan(&self, part: &str) -> bool {
        let Usage { started, finished, results, .. } = self.usage(part);
        started == finished && (1..TRIES).contains(&finished) && results.count == 0
    }

    fn usage(&self, part: &str) -> Usage {
        self.parts.get(part).copied().unwrap_or_default()
    }
}

impl Usage {
    fn add(&mut self, trial: &Trial) {
        self.finished += 1;
        self.seconds += trial.took.as_secs_f64();
        self.familiar += u32::from(trial.is_familiar);
        if trial.result == RunResult::Pass {
            self.passed += 1;
            self.audit_seconds += trial.audit.as_secs_f64();
        }

        let change = if trial.missed_state { SLACK_PER_MISS } else { -SLACK_PER_HIT };
        self.slack = (self.slack + change).clamp(0.0, SLACK_MAX);

        self.starts.add(trial.result != RunResult::Environment);
        if trial.is_complete {
            self.results.add(matches!(trial.result, RunResult::Pass | RunResult::Fail));
        }
    }

    fn mean_seconds(&self) -> f64 {
        self.seconds.max(1.0) / f64::from(self.finished.max(1))
    }

    fn mean_audit(&self) -> Option<f64> {
        (self.audit_seconds > 0.0).then(|| self.audit_seconds / f64::from(self.passed))
    }
}

impl Tries {
    fn add(&mut self, has_worked: bool) {
        self.count += 1;
        self.has_worked |= has_worked;
    }
}

/// Returns the highest try count among the entries that have never worked.
fn most_futile(all: impl Iterator<Item = Tries>) -> u32 {
    all.filter(|tries| !tries.has_worked).map(|tries| tries.count).max().unwrap_or(0)
}

/// Returns a plan's shape, and its state if it has one.
fn schedule(parts: &[String]) -> &[String] {
    let own = parts.len().saturating_sub(Dimension::IN_EVERY_PLAN.len());
    &parts[..own.min(2)]
}

/// Returns all pairs of parts, including each part paired with itself.
fn pairs(parts: &[String]) -> impl Iterator<Item = (String, String)> {
    let with_later = move |index: usize| {
        parts[index..].iter().map(move |later| (parts[index].clone(), later.clone()))
    };
    (0..parts.len()).flat_map(with_later)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missed_state_is_retried_with_more_time_and_then_given_up() {
        let plan = |names: &str| {
            format!("composed {names} p l s").split(' ').map(String::from).collect::<Vec<_>>()
        };
        let run = |coverage: &mut Coverage, names, is_complete: bool| {
            let passed =
                Trial::new(splitbrain_record::RunId::own(""), RunResult::Pass, String::new());
            coverage.start(&plan(names));
            coverage.finish(&Trial {
                parts: plan(names),
                is_complete,
                missed_state: !is_complete,
                ..passed
            });
        };
        let coverage = &mut Coverage::default();

        run(coverage, "fresh kill", true);
        run(coverage, "lagging kill", false);
        assert_eq!(coverage.gain(&plan("fresh kill")), Some(0.0));
        assert!(coverage.gain(&plan("lagging kill")) > Some(0.0));
        assert_eq!(
            ["fresh kill", "lagging cut"].map(|names| coverage.stretch(&plan(names))),
            [1.0, 1.5]
        );

        (1..TRIES).for_each(|_| run(coverage, "lagging kill", false));
        assert_eq!(coverage.gain(&plan("lagging cut")), None);
    }
}
