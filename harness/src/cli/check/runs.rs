//! `splitbrain check` on a run or suite directory. We judge each run again from its files, and print how
//! the new result compares with the recorded one.

use std::path::Path;

use splitbrain_campaign::results::check::{self, Checked, compare_across_releases, in_place_of};
use splitbrain_campaign::results::{Effort, rejudge};
use splitbrain_judge as judge;
use splitbrain_record::{Diagnostic, ExitCode, RunRecord, RunResult, SuiteRecord, page};
use splitbrain_reports::text::{self, RunDetail};
use splitbrain_results::directory::{RunDirectory, SuiteDirectory};
use splitbrain_results::{plan, summary};
use splitbrain_runner::VERSION;

use super::{Args, Timer};
use crate::cli::failure::{CommandResult, Failure};
use crate::cli::screen::{eprint, print};
use crate::cli::style;

fn report_effort(args: &Args, Effort { operations, read, judged }: Effort) {
    Timer { read, judged, ..Timer::new(args) }.report(args, operations);
}

/// A run that was judged again.
pub(super) struct CheckedRun {
    pub run: RunRecord,
    detail: RunDetail,
    /// The result and its reason. If the run's suite is available, both take its requirements into
    /// account.
    pub result: RunResult,
    pub reason: String,
}

/// Judges `path` as a whole run. Returns `None` if it is not a run, or if the arguments ask us to
/// judge only its history.
pub(super) fn rejudge_run(path: &Path, args: &Args) -> Result<Option<CheckedRun>, Failure> {
    let directory = RunDirectory::open(path).filter(|run| run.plan().is_file());
    if args.consistency.is_some() {
        if directory.is_some() {
            eprint("note: with --consistency only the history is judged, not gates and evidence");
        }
        return Ok(None);
    }

    let Some((run, detail)) = rejudge(path, &|effort| report_effort(args, effort))? else {
        return match directory {
            Some(directory) => Err(incomplete_run(&directory)),
            None => Ok(None),
        };
    };

    let suite = SuiteDirectory::open(&path.join(".."));
    let mut summary = match suite {
        Some(suite) => suite.read_summary()?,
        None => summary::empty(RunResult::Undecided),
    };
    let canonical = path.canonicalize().unwrap_or_default();
    let recorded = summary.runs.iter().find(|other| canonical.ends_with(&other.directory));
    let run = recorded.iter().fold(run, |run, recorded| in_place_of(recorded, run));
    let run = match recorded {
        Some(recorded) if summary.version != VERSION && recorded.result != run.result => {
            let (run, note) = compare_across_releases(run, recorded.clone(), &summary.version);
            eprint(&format!("note: {} {note}", run.name));
            run
        }
        Some(_) => run,
        // Without the recorded result, nothing shows that a removed requirement was met.
        None => match plan::lost_requirement(&RunDirectory::at(path)) {
            Some(why) if run.result == RunResult::Pass => {
                eprint(&format!("note: {why}"));
                RunRecord { result: RunResult::Undecided, why, ..run }
            }
            _ => run,
        },
    };
    summary.runs.retain(|other| other.name != run.name);
    summary.runs.push(run.clone());

    let SuiteRecord { result, exit_reason: reason, .. } = judge::conclude_run(summary, &run.name);
    Ok(Some(CheckedRun { run, detail, result, reason }))
}

/// Returns the error for a run that has a plan, but lacks other files.
fn incomplete_run(directory: &RunDirectory) -> Failure {
    let message = format!(
        "{} is missing or does not start with the run's setup, or the files of a workload in \
         `alongside` are missing, so the run cannot be judged",
        directory.events().display()
    );
    let history = page::quoted(&directory.history().to_string_lossy());
    let help = format!("to check only its history: splitbrain check {history}");
    Failure::usage(Diagnostic::new(message, help))
}

/// Prints one run's report.
pub(super) fn print_run(checked: &CheckedRun, args: &Args) -> ExitCode {
    let CheckedRun { run, detail, result, reason } = checked;
    let code = ExitCode::from_result(*result);
    print(&text::checked_run(run, detail, code as u8, reason, &style::stdout(args.style)));
    code
}

/// Formats one line in a list of runs.
pub(super) fn line(result: RunResult, name: &str, note: &str) -> String {
    format!("{result:8} {name}  {note}\n")
}

/// Judges every run in a suite or search again, and prints how each result compares with the
/// recorded one.
pub(super) fn check_suite(suite: &SuiteDirectory, args: &Args) -> CommandResult {
    let Checked { summary, notes, stricter } =
        check::check(suite, &|effort| report_effort(args, effort))?;

    let runs = summary.runs.iter().zip(&notes);
    let mut lines: String = runs.map(|(run, note)| line(run.result, &run.name, note)).collect();
    lines.extend(stricter.map(|note| format!("note: {note}\n")));

    let gap = if lines.is_empty() { "" } else { "\n" };
    print(&format!("{lines}{gap}exit {}: {}\n", summary.exit_code, summary.exit_reason));
    Ok(ExitCode::from_result(summary.result))
}
