//! Reads what earlier suites left in a results directory: their failures, and their measurements.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use splitbrain_history::seed::Seed;
use splitbrain_results::directory::{SuiteDirectory, created_at};

use super::outstanding::outstanding;
use crate::campaign::log::Log;
use crate::campaign::request::Request;
use crate::results;
use crate::standard::Draws;

/// The results directories in `--out`, newest first.
pub struct Earlier(Vec<PathBuf>);

/// The tests that failed or were undecided in one command, and have not passed since.
pub struct Failed {
    /// The tests, by the names that `--only` takes.
    pub tests: BTreeSet<String>,
    /// What the standard tests among them drew.
    pub draws: Draws,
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
    /// Lists the results in `out`, which need not exist.
    pub fn list(out: &Path) -> Earlier {
        let entries = fs::read_dir(out).into_iter().flatten().flatten();
        let mut found: Vec<_> = entries
            .filter_map(|entry| {
                // A later directory from the same second has a number at the end of its name.
                let name = entry.file_name().into_string().ok()?;
                Some((created_at(&name)?, name.len(), entry.path()))
            })
            .filter(|(.., path)| SuiteDirectory::at(path).campaign().exists())
            .collect();
        found.sort();
        Earlier(found.into_iter().rev().map(|(.., path)| path).collect())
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

    /// Returns what has not passed in the suite that `is_wanted`, newest first.
    pub fn failed(&self, is_wanted: impl Fn(&Request) -> bool) -> anyhow::Result<Vec<Failed>> {
        let mut commands = Vec::new();
        for (path, request, log) in self.suites().filter(|(_, request, _)| is_wanted(request)) {
            let Some(directory) = SuiteDirectory::open(path) else { continue };
            commands.push((path, request, log.header.seed, results::read_summary(&directory)?));
        }

        let results: Vec<_> =
            commands.iter().map(|(_, request, _, summary)| (request, summary)).collect();
        let open = outstanding(&results);

        let mut failed = Vec::new();
        for (index, (path, request, seed, summary)) in commands.into_iter().enumerate() {
            let own = open.iter().filter(|test| test.command == index);
            let standard = own.clone().filter(|open| open.test.is_standard);
            failed.push(Failed {
                tests: own.map(|open| open.test.to_string()).collect(),
                draws: standard.map(|open| (open.test.to_string(), open.draw.clone())).collect(),
                directory: path.to_path_buf(),
                request,
                seed: Seed(seed),
                repeat: summary.repeat,
            });
        }
        failed.retain(|failed| !failed.tests.is_empty());
        Ok(failed)
    }
}
