//! `splitbrain check` on the directory of a run or of a suite: recomputes whole results with the judge,
//! and compares them with the recorded ones.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use splitbrain_history::verdict::Verdict;
use splitbrain_judge::{self as judge, ExitCode};
use splitbrain_record::{
    Cause, Check, CheckName, Diagnostic, Event, EventRecord, Expectation, Outcome, Purpose,
    RunRecord, RunResult,
};
use splitbrain_reports::text::{self, RunDetail};
use splitbrain_runner::run::evaluate::{read_events, read_history};
use splitbrain_testbed::results::directory::{RunDirectory, SuiteDirectory};

use super::{Args, Timer};
use crate::cli::{CommandResult, Failure, eprint, print, style};

/// Judges the files of a run. Returns `None` if one of its workloads has no history, or no events with a setup.
fn rejudge(path: &Path, args: &Args) -> Result<Option<(RunRecord, RunDetail)>, Failure> {
    let Some((first, detail)) = rejudge_workload(path, args)? else { return Ok(None) };

    let mut others = Vec::new();
    let mut details = BTreeMap::new();
    for name in subdirectories(&detail.events) {
        let Some((other, detail)) = rejudge_workload(&path.join(name), args)? else {
            return Ok(None);
        };
        others.push((name.clone(), other));
        details.insert(name.clone(), detail);
    }

    let run = judge::with_workloads(first, others);
    // If the record is that of a further workload, the report needs the files of that workload.
    let of_other = run.subdirectory.as_ref().and_then(|name| details.remove(name));
    Ok(Some((run, of_other.unwrap_or(detail))))
}

/// Returns the subdirectories of the further workloads that the setup of a run names.
fn subdirectories(events: &[EventRecord]) -> impl Iterator<Item = &String> {
    events.iter().flat_map(|record| match &record.event {
        Event::Setup(setup) => setup.alongside.as_slice(),
        _ => &[],
    })
}

/// Judges the history and the events in one directory. Returns `None` if they cannot be judged.
fn rejudge_workload(path: &Path, args: &Args) -> Result<Option<(RunRecord, RunDetail)>, Failure> {
    let Some(directory) = RunDirectory::open(path).filter(|run| run.events().is_file()) else {
        return Ok(None);
    };

    let unreadable = |error| Failure::usage(format!("{error:#}"));
    let began = Instant::now();
    let history = read_history(&directory.history()).map_err(unreadable)?;
    let events = read_events(&directory.events()).map_err(unreadable)?;
    let read = began.elapsed();

    let evaluation = judge::evaluate(&events, &history).ok();
    let judged = began.elapsed().saturating_sub(read);
    Timer { read, judged, ..Timer::new(args) }.report(args, history.operations.len());

    Ok(evaluation.map(|evaluation| (evaluation.record, RunDetail { history, events })))
}

/// Judges `path` as a whole run. Returns `None` if it is no run, or if the arguments concern only its
/// history. A canary is compared with the recorded results of its controls, if its suite is there.
pub(super) fn rejudge_run(
    path: &Path,
    args: &Args,
) -> Result<Option<(RunRecord, RunDetail)>, Failure> {
    let directory = RunDirectory::open(path).filter(|run| run.plan().is_file());
    if args.consistency.is_some() {
        if directory.is_some() {
            eprint("note: with --consistency only the history is judged, not gates and evidence");
        }
        return Ok(None);
    }

    let Some((run, detail)) = rejudge(path, args)? else {
        return match directory {
            Some(directory) => Err(incomplete_run(&directory)),
            None => Ok(None),
        };
    };
    Ok(Some((judge_with_recorded_controls(run, path)?, detail)))
}

/// Returns the error for a run that has a plan, but lacks other files.
fn incomplete_run(directory: &RunDirectory) -> Failure {
    let message = format!(
        "{} is missing or does not start with the run's setup, or the files of a workload in \
         `alongside` are missing, so the run cannot be judged",
        directory.events().display()
    );
    let help =
        format!("to check only its history: splitbrain check {}", directory.history().display());
    Failure::usage(Diagnostic::new(message, help))
}

/// Decides the result of the run at `path` together with the recorded runs of the suite around it.
fn judge_with_recorded_controls(mut run: RunRecord, path: &Path) -> Result<RunRecord, Failure> {
    let suite = SuiteDirectory::open(&path.join(".."));
    let summary = suite.map(|suite| suite.read_summary()).transpose()?;

    let is_unfinished = summary.as_ref().is_some_and(|summary| summary.planned.is_some());
    if is_unfinished && run.purpose == Purpose::Canary {
        let why = "its suite did not finish, so its controls may be missing";
        run = with_unknown(&run, CheckName::Controls, Cause::ControlFailed, why);
    }

    let mut runs = summary.map_or(Vec::new(), |summary| summary.runs);
    runs.insert(0, run);
    Ok(judge::with_controls(runs).swap_remove(0))
}

/// Prints the report of one run.
pub(super) fn print_run(run: &RunRecord, detail: &RunDetail, args: &Args) -> ExitCode {
    let code = ExitCode::from_result(run.result);
    let reason = judge::exit_reason(code, std::slice::from_ref(run), 1);
    print(&text::checked_run(run, detail, code as u8, &reason, &style::stdout(args.style)));
    code
}

/// Formats a line of a list of runs.
pub(super) fn line(run: &RunRecord, name: &str, note: &str) -> String {
    format!("{:8} {name}  {note}\n", run.result)
}

/// Judges every run of a suite again, and prints for each how the result compares with the recorded one.
pub(super) fn check_suite(suite: &SuiteDirectory, args: &Args) -> CommandResult {
    let summary = suite.read_summary()?;
    if summary.is_empty_part() {
        print(&format!("exit 0: {}\n", summary.exit_reason));
        return Ok(ExitCode::Pass);
    }

    let mut rejudged = Vec::new();
    let mut has_files = Vec::new();
    for recorded in &summary.runs {
        let judged = rejudge(suite.run(&recorded.directory).path(), args)?;
        has_files.push(judged.is_some());
        rejudged.push(match judged {
            Some((run, _)) => run,
            None => without_files(recorded),
        });
    }
    // The result of a canary also depends on that of its control.
    let mut runs = judge::with_controls(rejudged);
    if summary.planned.is_none() && summary.part.is_none() {
        runs = judge::with_required_assertions(runs);
    }

    let mut lines = String::new();
    let mut results = Vec::new();
    for (index, run) in runs.iter().enumerate() {
        let recorded = &summary.runs[index];
        let comparison = compare(run, recorded, has_files[index]);
        lines.push_str(&line(run, &recorded.name, &comparison.note));
        results.push(run.result);
        // The comparison can add a result of its own: a contradiction, for example, is a bug of the
        // harness.
        results.extend(comparison.further_result);
    }

    // A suite that ended before all its planned runs cannot pass.
    let planned = summary.planned.map_or(runs.len(), |planned| planned as usize);
    if runs.len() < planned {
        results.push(RunResult::Undecided);
    }

    let code = ExitCode::from_result(judge::worst(results.into_iter()));
    print(&format!("{lines}\nexit {}: {}\n", code as u8, judge::exit_reason(code, &runs, planned)));
    Ok(code)
}

/// Returns the record for a run that cannot be judged again.
fn without_files(recorded: &RunRecord) -> RunRecord {
    let never_started = recorded.result == RunResult::Environment;
    let cause = if never_started { Cause::Setup } else { Cause::Interrupted };
    let unchecked = RunRecord {
        checks: Vec::new(),
        alongside: Vec::new(),
        verdict: Verdict::Unknown,
        ..recorded.clone()
    };
    with_unknown(&unchecked, CheckName::Completed, cause, &recorded.why)
}

fn with_unknown(run: &RunRecord, name: CheckName, cause: Cause, why: &str) -> RunRecord {
    let check = Check::new(name, "", Outcome::Unknown(cause, why.to_string()));
    judge::extended(run, &Expectation::default(), &[check])
}

/// How the new result of a run relates to the recorded one.
struct Comparison {
    /// The text after the name in the line of the run.
    note: String,
    /// A result that counts for the exit code besides the new one.
    further_result: Option<RunResult>,
}

fn compare(run: &RunRecord, recorded: &RunRecord, has_files: bool) -> Comparison {
    if !has_files {
        let note = "has no history or no events".to_string();
        return Comparison { note, further_result: None };
    }
    if run.result == recorded.result && run.verdict == recorded.verdict {
        let note = "same result as in the run".to_string();
        return Comparison { note, further_result: None };
    }

    let was = format!("{} with verdict {}", recorded.result, recorded.verdict);
    let note = format!("was {was} in the run; now: {}", run.why);
    if recorded.result == RunResult::Environment {
        // An error of the environment need not be in the events, so it still counts.
        Comparison { note, further_result: Some(RunResult::Environment) }
    } else if run.result == RunResult::Undecided {
        // Files that were cut off, later or by a full disk, contradict nothing.
        Comparison { note, further_result: None }
    } else {
        Comparison {
            note: format!("WAS {was} IN THE RUN; now: {}", run.why),
            further_result: Some(RunResult::HarnessBug),
        }
    }
}
