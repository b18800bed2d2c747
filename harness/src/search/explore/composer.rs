//! Chooses the parts of the next plan.
//!
//! It draws a few combinations by their weights, and prefers the one with the most pairs of parts that no
//! plan has had yet. That is the greedy method of AETG (Cohen et al., IEEE TSE 1997). Once most pairs are
//! covered, only the weights remain.

use std::collections::HashMap;

use rand::seq::IndexedRandom;
use splitbrain_history::seed::Stream;
use splitbrain_record::RunResult;

use super::catalog::{Dimension, Part};
use super::file_calls::FileCalls;
use crate::search::campaign::log::Log;
use crate::search::campaign::trial::Trial;

/// The number of combinations that compete for a plan. With many more, rare parts would crowd out the others.
pub(super) const CANDIDATES: usize = 3;

/// The plans that something gets before it has worked once, and the plans of the search that earn it another.
const TRIES: u32 = 2;
const PLANS_PER_TRY: u32 = 50;

/// Returns `fixed`, which begins with a shape, together with a random one of `usable` for each other
/// dimension of that shape. Returns `None` if the choices lead to a dimension in which nothing fits.
pub(super) fn complete<'a>(
    fixed: &[&'a Part],
    usable: &[&'a Part],
    rng: &mut Stream,
) -> Option<Vec<&'a Part>> {
    let mut parts = fixed.to_vec();
    for dimension in fixed[0].dimensions() {
        if fixed.iter().any(|part| part.dimension == dimension) {
            continue;
        }

        let fits = |part: &&Part| {
            part.dimension == dimension && parts.iter().all(|other| other.combines_with(part))
        };
        let options: Vec<&Part> = usable.iter().copied().filter(fits).collect();

        // The draw fails if all weights are zero.
        let drawn = options.choose_weighted(rng, |part| part.weight()).ok();
        parts.push(drawn.or(options.first())?);
    }

    parts.sort_by_key(|part| part.dimension);
    Some(parts)
}

/// What the plans so far have tried, and what of that has worked.
#[derive(Default)]
pub(super) struct Coverage {
    plans: u32,
    pub file_calls: FileCalls,
    /// The number of plans with each pair of parts, and with each part.
    pairs: HashMap<(String, String), u32>,
    /// Whether the store does what the faults of a plan wait for, by its shape, state and moment.
    schedules: HashMap<Vec<String>, Tries>,
    /// Whether clusters start, by each part.
    starts: HashMap<String, Tries>,
    /// Whether complete runs come to a result, by each part.
    results: HashMap<String, Tries>,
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
        self.plans += 1;
        self.file_calls.start(parts);
        for pair in pairs(parts) {
            *self.pairs.entry(pair).or_default() += 1;
        }
    }

    /// Records whether a plan's first run started, completed and was decided, for the penalty in
    /// [`Self::gain`].
    pub(super) fn finish(&mut self, trial: &Trial) {
        self.file_calls.finish(trial);

        let has_started = trial.result != RunResult::Environment;
        let is_decided = matches!(trial.result, RunResult::Pass | RunResult::Fail);
        for part in &trial.parts {
            self.starts.entry(part.clone()).or_default().add(has_started);
            if trial.is_complete {
                self.results.entry(part.clone()).or_default().add(is_decided);
            }
        }

        if has_started {
            let tries = self.schedules.entry(schedule(&trial.parts).to_vec()).or_default();
            tries.add(trial.is_complete || trial.result == RunResult::Fail);
        }
    }

    /// Returns the number of plans that have had both parts, which may be the same.
    pub(super) fn count(&self, first: &str, second: &str) -> u32 {
        self.pairs.get(&(first.to_string(), second.to_string())).copied().unwrap_or(0)
    }

    /// Returns the share of the pairs that are new, less a penalty for what has not worked so far. Returns
    /// `None` if that has used up its tries.
    pub(super) fn gain(&self, parts: &[String]) -> Option<f64> {
        let starts = parts.iter().filter_map(|part| self.starts.get(part));
        let futile = most_futile(starts.chain(self.schedules.get(schedule(parts))));
        if futile >= TRIES + self.plans / PLANS_PER_TRY {
            return None;
        }

        let undecided = most_futile(parts.iter().filter_map(|part| self.results.get(part)));
        let new = pairs(parts).filter(|pair| !self.pairs.contains_key(pair)).count();
        Some(new as f64 / pairs(parts).count() as f64 - f64::from(futile + undecided))
    }
}

impl Tries {
    fn add(&mut self, has_worked: bool) {
        self.count += 1;
        self.has_worked |= has_worked;
    }
}

/// Returns the highest count among those that have never worked.
fn most_futile<'a>(all: impl Iterator<Item = &'a Tries>) -> u32 {
    all.filter(|tries| !tries.has_worked).map(|tries| tries.count).max().unwrap_or(0)
}

/// Returns the shape of a plan, with its state and its moment if it has those.
fn schedule(parts: &[String]) -> &[String] {
    let own = parts.len().saturating_sub(Dimension::OF_EVERY_PLAN.len());
    &parts[..own.min(3)]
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
    fn new_pairs_are_preferred_and_futile_ones_are_given_up() {
        let plan = |names: &str| {
            Vec::from_iter(format!("composed {names} p l s").split(' ').map(String::from))
        };
        let mut coverage = Coverage::default();
        let mut run = |names, is_complete| {
            let passed = Trial::new(String::new(), RunResult::Pass, String::new());
            coverage.start(&plan(names));
            coverage.finish(&Trial { parts: plan(names), is_complete, ..passed });
        };
        run("fresh write kill", true);
        (0..TRIES).for_each(|_| run("fresh rename kill", false));

        assert_eq!(coverage.gain(&plan("fresh write kill")), Some(0.0));
        assert_eq!(coverage.gain(&plan("fresh rename power")), None);
        assert!(coverage.gain(&plan("task rename kill")) > Some(0.0));
    }
}
