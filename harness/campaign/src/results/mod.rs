//! Opens a command's results, including any failure that it had no time to save.
//!
//! Every command that reads a summary comes through here. For example, if SIGKILL ends a run just after its
//! stale read, `check`, `report`, `merge`, `--failed` and `--resume` all see that failure.

pub mod check;
mod rejudge;

use std::path::{Path, PathBuf};

use splitbrain_judge as judge;
use splitbrain_record::{RunRecord, SuitePlan, SuiteRecord};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_results::summary;

pub use self::rejudge::{Effort, rejudge};

/// Opens a suite directory that the user named, and reads its summary.
pub fn open(path: &Path) -> anyhow::Result<(SuiteDirectory, SuiteRecord)> {
    let (directory, summary) = summary::open(path)?;
    let summary = with_unsaved_failures(&directory, summary);
    Ok((directory, summary))
}

/// Reads a directory's summary.
pub fn read_summary(directory: &SuiteDirectory) -> anyhow::Result<SuiteRecord> {
    Ok(with_unsaved_failures(directory, directory.read_summary()?))
}

fn with_unsaved_failures(directory: &SuiteDirectory, mut summary: SuiteRecord) -> SuiteRecord {
    let unsaved = unsaved_failures(directory, &summary);
    if unsaved.is_empty() {
        return summary;
    }

    summary.discarded.retain(|logged| unsaved.iter().all(|run| run.id != logged.id));
    summary.runs.extend(unsaved);
    judge::conclude(summary)
}

/// Returns the runs that prove a failure, although SIGKILL or a full disk kept them out of an unfinished
/// summary. Any other result of such a run doesn't count, since its files may be cut short.
fn unsaved_failures(directory: &SuiteDirectory, summary: &SuiteRecord) -> Vec<RunRecord> {
    if !summary.is_unfinished() {
        return Vec::new();
    }

    let is_saved = |name: &str| summary.runs.iter().any(|run| run.directory == name);
    failures_in(directory, &summary.plan, &is_saved)
}

fn failures_in(
    directory: &SuiteDirectory,
    plan: &SuitePlan,
    is_skipped: &dyn Fn(&str) -> bool,
) -> Vec<RunRecord> {
    let entries = std::fs::read_dir(directory.path()).into_iter().flatten().flatten();
    let directories = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    let mut names: Vec<String> =
        directories.filter_map(|it| it.file_name().into_string().ok()).collect();
    names.sort();

    let mut failures = Vec::new();
    for name in names.into_iter().filter(|name| !is_skipped(name)) {
        if let Ok(Some((run, _))) = rejudge(directory.run(&name).path(), &|_| {})
            && judge::stands(&run, plan)
        {
            failures.push(RunRecord { directory: name, ..run });
        }
    }
    failures
}

/// Returns the runs of a killed command that must keep their data: those that had finished, and those that
/// prove a failure.
pub fn runs_to_keep(path: &Path) -> Vec<PathBuf> {
    let directory = SuiteDirectory::at(path);
    if let Ok(summary) = read_summary(&directory) {
        let runs = summary.runs.iter().map(|run| run.directory.clone());
        let attempts = summary.discarded.iter().map(|run| run.id.superseded_directory());
        // `explore` goes on to shrink its worst finding.
        let shrunk = "shrunk".to_string();
        return runs.chain(attempts).chain([shrunk]).map(|name| path.join(name)).collect();
    }

    // `shrink` writes no summary.
    let mut kept = Vec::new();
    for parent in [directory.attempts(), directory] {
        let failures = failures_in(&parent, &SuitePlan::default(), &|_| false);
        kept.extend(failures.into_iter().map(|run| parent.path().join(run.directory)));
    }
    kept
}
