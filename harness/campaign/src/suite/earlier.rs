//! Reads what earlier suites left in a results directory: their failures, and their measurements.
//!
//! For example, a suite fails `pause` and `walk`, and `--only pause` then passes. We read those
//! results from the newest to the oldest, and find that `walk` has still not passed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use splitbrain_history::seed::Seed;
use splitbrain_record::{Cause, Purpose, RunResult, SuiteRecord};
use splitbrain_results::directory::{SuiteDirectory, created_at};

use super::final_commands;
use crate::campaign::log::Log;
use crate::campaign::request::Request;

/// The results directories in `--out`, newest first.
pub struct Earlier(Vec<PathBuf>);

/// A suite's tests that have not passed since they failed or were undecided.
pub struct Failed {
    /// The tests, by the names that `--only` takes.
    pub tests: BTreeSet<String>,
    /// The newest results in which one of them did not pass.
    pub directory: PathBuf,
    /// The arguments behind those results.
    pub request: Request,
    /// Their seed.
    pub seed: Seed,
    /// Their `--repeat`.
    pub repeat: Option<u32>,
}

impl Earlier {
    /// Lists the results in `out`, which need not exist. A resumed suite counts as new.
    pub fn list(out: &Path) -> Earlier {
        let entries = fs::read_dir(out).into_iter().flatten().flatten();
        let mut found: Vec<_> = entries
            .filter(|entry| entry.file_name().to_str().and_then(created_at).is_some())
            .filter_map(|entry| {
                let log = SuiteDirectory::at(&entry.path()).campaign();
                Some((log.metadata().ok()?.modified().ok()?, entry.path()))
            })
            .collect();
        found.sort();
        Earlier(found.into_iter().rev().map(|(_, path)| path).collect())
    }

    /// Returns the results of `splitbrain run`. We pass over those that we can't read.
    pub(crate) fn suites(&self) -> impl Iterator<Item = (&Path, Request, Log)> {
        self.0.iter().filter_map(|path| {
            let log = Log::read(path).ok()?;
            Some((path.as_path(), log.header.request.clone()?, log))
        })
    }

    /// Returns the arguments behind the newest results for a suite that `is_wanted`.
    pub fn last_request(&self, is_wanted: impl Fn(&Request) -> bool) -> Option<Request> {
        self.suites().map(|(_, request, _)| request).find(is_wanted)
    }

    /// Returns what has not passed in the suite that `is_wanted`, going back to its last complete
    /// run. Returns `None` if there is nothing.
    pub fn failed(&self, is_wanted: impl Fn(&Request) -> bool) -> anyhow::Result<Option<Failed>> {
        let mut decided = BTreeSet::new();
        let mut failed: Option<Failed> = None;
        for (path, request, log) in self.suites().filter(|(_, request, _)| is_wanted(request)) {
            let Some(directory) = SuiteDirectory::open(path) else { continue };
            let summary = directory.read_summary()?;

            for (test, has_passed) in verdicts(&summary) {
                if !decided.insert(test.clone()) || has_passed {
                    continue;
                }
                let newest = || Failed {
                    tests: BTreeSet::new(),
                    directory: path.to_path_buf(),
                    request: request.clone(),
                    seed: Seed(log.header.seed),
                    repeat: summary.repeat,
                };
                failed.get_or_insert_with(newest).tests.insert(test);
            }

            if !request.is_partial && is_complete(&summary) {
                break;
            }
        }
        Ok(failed)
    }
}

/// Returns whether a suite got through all the tests that it selected.
fn is_complete(summary: &SuiteRecord) -> bool {
    let plan = &summary.plan;
    plan.over_budget.is_empty()
        && plan.gaps.iter().all(|gap| gap.cause != Cause::Interrupted)
        && plan.standard.iter().all(|scope| scope.stopped_by.is_none())
}

/// Returns whether each test passed. A test has no verdict if some of its runs are missing, and the
/// others passed.
fn verdicts(summary: &SuiteRecord) -> BTreeMap<String, bool> {
    let mut verdicts = BTreeMap::new();
    for run in &summary.runs {
        let name = match &run.purpose {
            Purpose::Control { of } | Purpose::FaultFree { of, .. } => of,
            Purpose::Test | Purpose::Canary => &run.name,
        };
        *verdicts.entry(test_of(name, summary)).or_insert(true) &= run.result == RunResult::Pass;
    }

    let over_budget = summary.plan.over_budget.iter().map(|test| test.name.as_str());
    for run in summary.not_started().into_iter().chain(over_budget) {
        let test = test_of(run, summary);
        verdicts.retain(|name, has_passed| *name != test || !*has_passed);
    }
    verdicts
}

/// Returns the test that a run such as `kill-3-final-2` belongs to.
fn test_of(run: &str, summary: &SuiteRecord) -> String {
    let has_run = |name: &&str| summary.runs.iter().any(|other| other.name == *name);
    let run = final_commands::first_run(run).filter(has_run).unwrap_or(run);
    if summary.repeat.is_some() { without_number(run) } else { run }.to_string()
}

/// Removes the number that `--repeat` adds to a name, if it has one.
pub(crate) fn without_number(run: &str) -> &str {
    let numbered = run.rsplit_once('-').filter(|(_, number)| number.parse::<u32>().is_ok());
    numbered.map_or(run, |(test, _)| test)
}
