//! Opens a recorded run: its plan, its fault timings and its result.
//!
//! Only `plan.yaml` is required, so we can also open a run that was copied from another machine, or
//! whose harness was killed.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use splitbrain_config::usage::usage;
use splitbrain_judge::measure::rate;
use splitbrain_judge::measure::schedule::{self, FaultTiming};
use splitbrain_record::{Diagnostic, FaultId, RunRecord, RunResult, SuiteRecord, Symptom};
use splitbrain_results::directory::{RunDirectory, SuiteDirectory};
use splitbrain_results::plan::SavedPlan;
use splitbrain_results::summary;
use splitbrain_results::withheld::Missing;
use splitbrain_runner::evaluate::read_events;
use splitbrain_runner::images;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_targets::KnownTargets;

use crate::{from_yaml, results};

/// A run that an earlier command recorded.
#[derive(Clone, Debug)]
pub struct RecordedRun {
    /// The run's directory.
    pub directory: RunDirectory,
    /// The plan from `plan.yaml`.
    pub plan: PlannedRun,
    /// Each fault's times and victims, from `events.jsonl`. Empty if that file is missing.
    pub faults: BTreeMap<FaultId, FaultTiming>,
    /// The run's result from its suite's summary, falling back to its files. `None` if it has neither.
    pub record: Option<RunRecord>,
    /// The summary of the run's suite, without its runs.
    pub suite: Option<SuiteRecord>,
    /// The comment lines at the top of `plan.yaml`, which say how the run was started.
    pub header: Vec<String>,
    /// What the run lacks, if an earlier release saved it or it comes from an archive.
    pub notes: Vec<String>,
}

impl RecordedRun {
    /// Opens a run directory, or the run named `only` in a suite directory. If the suite has a
    /// single run, `only` is optional.
    pub fn open(path: &Path, only: Option<&str>, kinds: &KnownTargets) -> anyhow::Result<Self> {
        summary::refuse_if_too_old(path)?;
        let directory = find_directory(path, only)?;

        let events = if directory.events().exists() {
            read_events(&directory.events()).map_err(|error| usage(format!("{error:#}")))?
        } else {
            Vec::new()
        };

        let file = directory.plan().display().to_string();
        let SavedPlan { yaml, mut notes } = SavedPlan::read(&directory)?;
        let imaging =
            images::saved_image(&directory).map_err(|error| usage(format!("{error:#}")))?;
        let mut plan = PlannedRun { imaging, ..from_yaml(&file, &yaml, kinds)? };
        for Missing { path, reason } in directory.missing_files() {
            notes.push(format!(
                "{path} was left out of the archive, because {reason}; a replay doesn't need it"
            ));
        }

        // A converted plan has lost its header.
        let saved = splitbrain_results::input::read_to_string(&directory.plan())?;
        let header =
            saved.lines().map_while(|line| line.strip_prefix("# ")).map(String::from).collect();

        let parent = directory.path().parent().and_then(SuiteDirectory::open);
        let mut suite = parent.map(|parent| results::read_summary(&parent)).transpose()?;
        let mut runs = suite.iter_mut().flat_map(|suite| std::mem::take(&mut suite.runs));
        let saved = runs.find(|run| directory.path().ends_with(&run.directory));
        let record = saved.or_else(|| Some(results::rejudge(directory.path(), &|_| {}).ok()??.0));
        if let Some(record) = &record {
            plan.id = record.id.with_replay(record.id.replay);
            plan.draw.clone_from(&record.draw);
        }

        let faults = schedule::fault_timings(&events);
        Ok(RecordedRun { directory, plan, faults, record, suite, header, notes })
    }

    /// Returns the symptom that a repetition must show to count as the same failure.
    pub fn symptom(&self) -> Symptom {
        self.record.as_ref().map_or(Symptom::Anything, rate::symptom_of)
    }
}

/// Returns the run directory that `path` and `only` refer to, after checking that it has a plan.
fn find_directory(path: &Path, only: Option<&str>) -> anyhow::Result<RunDirectory> {
    if !path.exists() {
        return Err(not_a_run(path, "does not exist"));
    }

    // A path such as `.` doesn't tell us the run's name.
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

/// Returns the suite's run named `only` or, without a name, the suite's single run.
fn select(suite: &SuiteDirectory, only: Option<&str>) -> anyhow::Result<RunRecord> {
    let runs = results::read_summary(suite)?.runs;
    let selected = match (only, &runs[..]) {
        (Some(name), runs) => runs.iter().find(|run| run.name == name || run.title() == name),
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

/// Returns a help text that lists the runs that didn't pass, or all runs if they all passed.
fn suggest_runs(runs: &[RunRecord]) -> String {
    let failed = runs.iter().filter(|run| run.result != RunResult::Pass);
    let failed: Vec<&str> = failed.map(|run| run.name.as_str()).collect();
    if !failed.is_empty() {
        return format!("choose one that failed with --only: {}", failed.join(", "));
    }

    let all: Vec<&str> = runs.iter().map(|run| run.name.as_str()).collect();
    format!("choose one with --only: {}", all.join(", "))
}

/// Follows a symlink in the last two path components. Reports name the recorded run by its path, and `latest`
/// will soon point elsewhere.
fn resolve_latest(path: &Path) -> PathBuf {
    let follow = |path: &Path| match fs::read_link(path) {
        Ok(target) => path.with_file_name(target),
        Err(_) => path.to_path_buf(),
    };
    match path.parent().zip(path.file_name()) {
        Some((parent, name)) => follow(&follow(parent).join(name)),
        None => path.to_path_buf(),
    }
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
