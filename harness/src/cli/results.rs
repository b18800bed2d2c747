//! Opens earlier results, for the commands that show them.

use std::path::Path;

use splitbrain_campaign::findings::{LogComparison, read_detail};
use splitbrain_campaign::results;
use splitbrain_judge as judge;
use splitbrain_record::{Diagnostic, RunRecord, RunResult, SuiteRecord, page};
use splitbrain_reports::text::RunDetail;
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_results::summary::{self, not_a_suite};
use splitbrain_runner::evaluate::read_events;

use super::failure::Failure;

/// Returns a summary's only run or, if there are several, the first run with the worst result.
pub(super) fn one_run(summary: &SuiteRecord) -> Result<&RunRecord, Failure> {
    let SuiteRecord { runs, directory, .. } = summary;
    match runs.iter().rev().max_by_key(|run| run.result) {
        None => Err(Failure::usage(format!("{directory} has no finished run"))),
        Some(run) if runs.len() == 1 || run.result != RunResult::Pass => Ok(run),
        Some(first) => Err(Failure::usage(Diagnostic::new(
            format!("this suite has {} runs, and all of them passed", runs.len()),
            format!(
                "give the directory of a run, such as {}",
                page::quoted(&format!("{directory}/{}", first.directory))
            ),
        ))),
    }
}

/// Opens a suite directory, or one of its run directories.
pub(super) fn open(path: &Path) -> anyhow::Result<(SuiteDirectory, SuiteRecord)> {
    let (directory, mut summary) =
        if SuiteDirectory::open(path).is_some() { results::open(path)? } else { open_run(path)? };
    summary.directory = current_path(&directory, &summary);
    Ok((directory, summary))
}

/// Opens the suite that contains the run at `path`, and reduces its summary to that run.
fn open_run(path: &Path) -> anyhow::Result<(SuiteDirectory, SuiteRecord)> {
    summary::refuse_if_too_old(path)?;
    let canonical = path.canonicalize().map_err(|_| not_a_suite(path))?;
    let Some(directory) = canonical.parent().and_then(SuiteDirectory::open) else {
        return Err(not_a_suite(path));
    };

    let summary = results::read_summary(&directory)?;
    let run = summary.runs.iter().find(|run| directory.run(&run.directory).path() == canonical);
    let name = run.ok_or_else(|| not_a_suite(path))?.name.clone();
    let mut single = judge::conclude_run(summary, &name);

    // The summary has only the whole suite's duration.
    let events = read_events(&directory.run(&single.runs[0].directory).events());
    if let Some(last) = events.unwrap_or_default().last() {
        single.took = last.us;
    }
    Ok((directory, single))
}

/// Returns the path to use in the commands that the report suggests. We prefer the recorded path if
/// it still leads to this directory, so that the report matches `report.txt`.
fn current_path(directory: &SuiteDirectory, summary: &SuiteRecord) -> String {
    let canonical = |path: &Path| path.canonicalize().ok();
    if canonical(Path::new(&summary.directory)) == canonical(directory.path()) {
        summary.directory.clone()
    } else {
        directory.path().display().to_string()
    }
}

/// Reads a run's history and events. If they are missing, the report says so.
pub(super) fn detail(suite: &SuiteDirectory, run: &RunRecord) -> Option<RunDetail> {
    read_detail(&suite.run(&run.directory), run)
}

/// Returns a function like [`detail`] that also compares a failed run's logs with the passing runs' logs.
pub(super) fn detail_with_logs(suite: &SuiteDirectory) -> impl Fn(&RunRecord) -> Option<RunDetail> {
    let comparison = LogComparison::new(suite);
    move |run| {
        let detail = detail(suite, run)?;
        Some(RunDetail { unusual_lines: comparison.unusual_lines(run), ..detail })
    }
}
