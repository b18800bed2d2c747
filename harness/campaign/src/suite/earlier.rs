//! Reads what earlier suites left in a results directory: their failures, and their measurements.
//!
//! For example, a suite fails `pause` and `walk`, and `--only pause` then passes. We read those
//! results from the newest to the oldest, and find that `walk` has still not passed. A pass only makes up for a
//! failure under the same settings, the same draw and the same kinds of fault, and not if a known bug appeared in it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use splitbrain_history::seed::Seed;
use splitbrain_record::{FaultKind, RunResult, RunRole, SuiteRecord, TestId};
use splitbrain_results::directory::{SuiteDirectory, created_at};

use crate::campaign::log::Log;
use crate::campaign::request::Request;
use crate::results;

/// The results directories in `--out`, newest first.
pub struct Earlier(Vec<PathBuf>);

/// The tests that failed or were undecided in one command, and have not passed since.
pub struct Failed {
    /// The tests, by the names that `--only` takes.
    pub tests: BTreeSet<String>,
    /// What each of them drew.
    pub drawn: BTreeMap<String, Vec<String>>,
    /// That command's results.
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
            let log =
                Log::read(path).inspect_err(|error| tracing::warn!("skipped {error:#}")).ok()?;
            Some((path.as_path(), log.header.request.clone()?, log))
        })
    }

    /// Returns the arguments behind the newest results for a suite that `is_wanted`.
    pub fn last_request(&self, is_wanted: impl Fn(&Request) -> bool) -> Option<Request> {
        self.suites().map(|(_, request, _)| request).find(is_wanted)
    }

    /// Returns what has not passed in the suite that `is_wanted`, newest first. For each choice of settings, we
    /// go back to its last complete run.
    pub fn failed(&self, is_wanted: impl Fn(&Request) -> bool) -> anyhow::Result<Vec<Failed>> {
        let (mut listed, mut completed) = (BTreeSet::new(), BTreeSet::new());
        let mut passes: BTreeMap<_, Vec<BTreeSet<FaultKind>>> = BTreeMap::new();
        let mut failed = Vec::new();
        for (path, request, log) in self.suites().filter(|(_, request, _)| is_wanted(request)) {
            let settings = settings(&request);
            let directory = SuiteDirectory::open(path).filter(|_| !completed.contains(&settings));
            let Some(directory) = directory else { continue };
            let summary = results::read_summary(&directory)?;

            let mut tests = BTreeSet::new();
            for (test, has_passed) in verdicts(&summary) {
                let runs = || summary.runs.iter().filter(|run| run.id.test == *test);
                let faults = runs().flat_map(|run| &run.faults).filter(|fault| !fault.optional);
                let kinds: BTreeSet<FaultKind> = faults.map(|fault| fault.kind).collect();

                let drawn = runs().next().map(|run| run.drawn.clone());
                let key = (settings.clone(), test.clone(), drawn);
                let later = passes.entry(key.clone()).or_default();
                if has_passed {
                    let is_clean = runs().all(|run| run.known_bugs_seen().is_empty());
                    later.extend(is_clean.then_some(kinds));
                } else if !later.iter().any(|had| had.is_superset(&kinds)) && listed.insert(key) {
                    tests.insert(test.to_string());
                }
            }
            if !request.is_partial && is_complete(&summary) {
                completed.insert(settings);
            }
            if !tests.is_empty() {
                let (seed, repeat) = (Seed(log.header.seed), summary.repeat);
                let runs = summary.runs.iter().filter(|run| run.id.role == RunRole::Test);
                let mut drawn: BTreeMap<_, _> =
                    runs.map(|run| (run.id.test.to_string(), run.drawn.clone())).collect();
                drawn.retain(|test, _| tests.contains(test));

                let directory = path.to_path_buf();
                failed.push(Failed { tests, drawn, directory, request, seed, repeat });
            }
        }
        Ok(failed)
    }
}

/// Returns the options that change what a test's pass means.
fn settings(request: &Request) -> ([BTreeSet<String>; 2], bool, bool) {
    let sets = [&request.set, &request.upgrade_from].map(|set| set.iter().cloned().collect());
    (sets, request.rollback, request.accept_bugs)
}

/// Returns whether a suite got through all the tests that it selected.
fn is_complete(summary: &SuiteRecord) -> bool {
    let plan = &summary.plan;
    plan.incomplete.is_empty()
        && !summary.is_unfinished()
        && plan.standard.iter().all(|scope| scope.stopped_by.is_none())
}

/// Returns whether each test passed. A test has no verdict if some of its runs are missing, and the
/// others passed.
fn verdicts(summary: &SuiteRecord) -> BTreeMap<&TestId, bool> {
    let mut verdicts = BTreeMap::new();
    for run in &summary.runs {
        *verdicts.entry(&run.id.test).or_insert(true) &= run.result == RunResult::Pass;
    }
    verdicts.retain(|test, has_passed| !(*has_passed && summary.plan.incomplete.contains(*test)));
    verdicts
}
