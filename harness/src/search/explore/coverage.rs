//! What the plans so far have covered, what they have cost, and what has not worked.

use std::collections::HashMap;

use splitbrain_record::RunResult;

use super::catalog::{Dimension, Part};
use crate::search::campaign::log::Log;
use crate::search::campaign::trial::Trial;

/// The plans that something gets before it has worked once, and the plans of the search that earn it another.
const TRIES: u32 = 3;
const PLANS_PER_TRY: u32 = 50;

/// How much longer a schedule gets after it has missed its state, how much shorter after it has reached it, and
/// the most that is added. All are shares of the normal length.
const SLACK_PER_MISS: f64 = 0.5;
const SLACK_PER_HIT: f64 = 0.05;
const SLACK_MAX: f64 = 1.5;

/// The experience of a search.
#[derive(Default)]
pub(super) struct Coverage {
    all: Usage,
    parts: HashMap<String, Usage>,
    /// The number of running, complete or failed plans with each pair of parts, and with each part.
    pairs: HashMap<(String, String), u32>,
    /// Whether the store does what the faults of a plan wait for, by its shape and state.
    schedules: HashMap<Vec<String>, Tries>,
}

/// The plans with one part.
#[derive(Clone, Copy, Default)]
struct Usage {
    started: u32,
    finished: u32,
    seconds: f64,
    /// The passed plans, and the total length of their audits.
    passed: u32,
    audit_seconds: f64,
    /// The plans that showed only bugs that were known by then.
    familiar: u32,
    /// See [`Coverage::stretch`].
    slack: f64,
    /// Whether clusters start.
    starts: Tries,
    /// Whether complete runs come to a result.
    results: Tries,
}

#[derive(Clone, Copy, Default)]
struct Tries {
    count: u32,
    has_worked: bool,
}

impl Coverage {
    /// Returns the coverage of the plans in a log.
    pub(super) fn from_log(log: &Log) -> Coverage {
        let mut coverage = Coverage::default();
        for trial in log.plans() {
            coverage.start(&trial.parts);
            coverage.finish(trial);
        }
        coverage
    }

    /// Counts a plan that begins.
    pub(super) fn start(&mut self, parts: &[String]) {
        self.all.started += 1;
        for part in parts {
            self.parts.entry(part.clone()).or_default().started += 1;
        }
        for pair in pairs(parts) {
            *self.pairs.entry(pair).or_default() += 1;
        }
    }

    /// Learns from the first run of a plan.
    pub(super) fn finish(&mut self, trial: &Trial) {
        self.all.add(trial);
        for part in &trial.parts {
            self.parts.entry(part.clone()).or_default().add(trial);
        }

        let has_worked = trial.is_complete || (trial.shows_bug() && !trial.missed_state);

        if trial.result != RunResult::Environment {
            self.schedules.entry(schedule(&trial.parts).to_vec()).or_default().add(has_worked);
        }

        // Its pairs are still open, so a later plan tries them again.
        if !has_worked {
            for pair in pairs(&trial.parts) {
                self.pairs.entry(pair).and_modify(|plans| *plans -= 1);
            }
        }
    }

    /// Returns the number of running, complete or failed plans with both parts, given in the order of their dimensions.
    pub(super) fn count(&self, first: &str, second: &str) -> u32 {
        self.pairs.get(&(first.to_string(), second.to_string())).copied().unwrap_or(0)
    }

    /// Returns the number of plans with a part, whatever their result.
    pub(super) fn attempts(&self, part: &str) -> u32 {
        self.usage(part).started
    }

    /// Returns the time spent on a part, in units of an average plan. A running plan counts as one.
    pub(super) fn time_spent(&self, part: &str) -> f64 {
        let Usage { started, finished, seconds, .. } = self.usage(part);
        seconds / self.all.mean_seconds() + f64::from(started - finished)
    }

    /// Returns the factor for a part's weight. It falls if the part keeps showing known bugs, or is a load with a
    /// slow audit.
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

        // A slow load gets the same time as a fast one, because it may show other bugs.
        novelty.powi(2) * speed
    }

    /// Returns the factor for the times in a plan. It grows when such plans miss their state.
    pub(super) fn stretch(&self, parts: &[String]) -> f64 {
        1.0 + schedule(parts).last().map_or(0.0, |part| self.usage(part).slack)
    }

    /// Returns the share of the pairs that are new, less a penalty for what has not worked so far. Returns
    /// `None` if that has used up its tries.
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

/// Returns the highest count among those that have never worked.
fn most_futile(all: impl Iterator<Item = Tries>) -> u32 {
    all.filter(|tries| !tries.has_worked).map(|tries| tries.count).max().unwrap_or(0)
}

/// Returns the shape of a plan, and its state if it has one.
fn schedule(parts: &[String]) -> &[String] {
    let own = parts.len().saturating_sub(Dimension::IN_EVERY_PLAN.len());
    &parts[..own.min(2)]
}

/// Returns all pairs, and each part with itself.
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
            Vec::from_iter(format!("composed {names} p l s").split(' ').map(String::from))
        };
        let run = |coverage: &mut Coverage, names, is_complete: bool| {
            let passed = Trial::new(String::new(), RunResult::Pass, String::new());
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
