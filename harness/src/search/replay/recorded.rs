//! Opens a recorded run: its plan, the timing of its faults, and its result.
//!
//! Only `plan.yaml` is required, so a run from another machine or from a killed harness also opens.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use splitbrain_config::usage::usage;
use splitbrain_judge::measure::rate;
use splitbrain_judge::measure::schedule::{self, FaultTiming};
use splitbrain_record::{Diagnostic, FaultId, RunRecord, RunResult, Symptom};
use splitbrain_results::directory::{RunDirectory, SuiteDirectory};
use splitbrain_runner::run::evaluate::read_events;
use splitbrain_runner::run::images;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_targets::KnownTargets;

use crate::search::from_yaml;

/// A run of an earlier command.
#[derive(Clone, Debug)]
pub struct RecordedRun {
    /// The directory of the run.
    pub directory: RunDirectory,
    /// The plan from `plan.yaml`.
    pub plan: PlannedRun,
    /// The times and victims of the faults, from `events.jsonl`. Empty if that file is missing.
    pub faults: BTreeMap<FaultId, FaultTiming>,
    /// The entry in the suite's summary. `None` if the directory was copied without it.
    pub record: Option<RunRecord>,
}

impl RecordedRun {
    /// Opens the directory of a run, or the run `only` in the directory of a suite. A suite with one
    /// run needs no name.
    pub fn open(path: &Path, only: Option<&str>, kinds: &KnownTargets) -> anyhow::Result<Self> {
        let directory = find_directory(path, only)?;

        let file = directory.plan().display().to_string();
        let yaml = fs::read_to_string(directory.plan())
            .map_err(|error| usage(format!("{file}: {error}")))?;
        let imaging =
            images::saved_image(&directory).map_err(|error| usage(format!("{error:#}")))?;
        let plan = PlannedRun { imaging, ..from_yaml(&file, &yaml, kinds)? };

        let events = if directory.events().exists() {
            read_events(&directory.events()).map_err(|error| usage(format!("{error:#}")))?
        } else {
            Vec::new()
        };

        let record = read_record(&directory, &plan.name);
        Ok(RecordedRun { directory, plan, faults: schedule::fault_timings(&events), record })
    }

    /// Returns the failure that a repetition must show to count as the same one.
    pub fn symptom(&self) -> Symptom {
        self.record.as_ref().map_or(Symptom::Anything, rate::symptom_of)
    }
}

/// Returns the directory of the run that `path` and `only` name. It has a plan.
fn find_directory(path: &Path, only: Option<&str>) -> anyhow::Result<RunDirectory> {
    if !path.exists() {
        return Err(not_a_run(path, "does not exist"));
    }

    // A path such as `.` does not tell the run's name.
    let resolved =
        if path.file_name().is_some() { resolve_latest(path) } else { path.canonicalize()? };
    let directory = match SuiteDirectory::open(&resolved) {
        Some(suite) => suite.run(&select(&suite, only)?.directory),
        None => {
            let name = resolved.file_name().unwrap_or_default().to_string_lossy();
            SuiteDirectory::at(resolved.parent().unwrap_or(resolved.as_path())).run(&name)
        }
    };

    if !directory.plan().is_file() {
        return Err(not_a_run(path, "is not a run directory: it has no plan.yaml"));
    }
    Ok(directory)
}

fn not_a_run(path: &Path, problem: &str) -> anyhow::Error {
    usage(Diagnostic::new(
        format!("{} {problem}", path.display()),
        "give a run directory, such as runs/latest/leader-killed, or a suite directory with --only",
    ))
}

/// Returns the entry of a run in the summary beside its directory, if there is one.
fn read_record(directory: &RunDirectory, name: &str) -> Option<RunRecord> {
    let suite = SuiteDirectory::at(directory.path().parent()?);
    suite.read_summary().ok()?.runs.into_iter().find(|run| run.name == name)
}

/// Returns the run of a suite that has the name `only`, or else its only run.
fn select(suite: &SuiteDirectory, only: Option<&str>) -> anyhow::Result<RunRecord> {
    let runs = suite.read_summary()?.runs;
    let selected = match (only, &runs[..]) {
        (Some(name), runs) => runs.iter().find(|run| run.name == name),
        (None, [run]) => Some(run),
        (None, _) => None,
    };
    if let Some(run) = selected {
        return Ok(run.clone());
    }

    if runs.is_empty() {
        return Err(usage(format!("{} has no runs", suite.path().display())));
    }

    let problem = match only {
        Some(name) => format!("it has no run `{name}`"),
        None => "--only is missing".to_string(),
    };
    let path = suite.path().display();
    let message = format!("{path} is a suite with several runs, and {problem}");
    Err(usage(Diagnostic::new(message, suggest_runs(&runs))))
}

/// Returns help that lists the runs that did not pass, or all if there are none.
fn suggest_runs(runs: &[RunRecord]) -> String {
    let failed = runs.iter().filter(|run| run.result != RunResult::Pass);
    let failed: Vec<&str> = failed.map(|run| run.name.as_str()).collect();
    if !failed.is_empty() {
        return format!("choose one that failed with --only: {}", failed.join(", "));
    }

    let all: Vec<&str> = runs.iter().map(|run| run.name.as_str()).collect();
    format!("choose one with --only: {}", all.join(", "))
}

/// Follows a link in the last or the second last component. Reports name the recorded run, and
/// `latest` will soon point elsewhere.
fn resolve_latest(path: &Path) -> PathBuf {
    let follow = |path: &Path| {
        let target = fs::read_link(path).ok()?;
        Some(path.parent().unwrap_or(Path::new("")).join(target))
    };
    let in_parent = || Some(follow(path.parent()?)?.join(path.file_name()?));
    follow(path).or_else(in_parent).unwrap_or_else(|| path.to_path_buf())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_link_latest_is_resolved() {
        let out = tempfile::tempdir().unwrap();
        let (run, latest) = (out.path().join("old/a-run"), out.path().join("latest"));
        fs::create_dir_all(&run).unwrap();
        std::os::unix::fs::symlink("old", &latest).unwrap();
        assert_eq!(resolve_latest(&latest), out.path().join("old"));
        assert_eq!(resolve_latest(&latest.join("a-run")), run);
        assert_eq!(resolve_latest(&run), run);
    }
}
