//! `splitbrain check` on a run or suite directory. We judge each run again from its files, and
//! compare the new result with the recorded one.
//!
//! For example, if `summary.json` says that a run passed but its history now fails, the two
//! judgements contradict each other, and we report a harness bug. If another release recorded the
//! run, its judge may differ from ours, and the worse result counts.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use splitbrain_judge::{self as judge, ExitCode};
use splitbrain_record::{
    Cause, Diagnostic, Event, EventRecord, RunRecord, RunResult, SuiteRecord, page,
};
use splitbrain_reports::text::{self, RunDetail};
use splitbrain_results::directory::{RunDirectory, SuiteDirectory};
use splitbrain_results::{plan, summary};
use splitbrain_runner::VERSION;
use splitbrain_runner::evaluate::{read_events, read_history};
use splitbrain_runner::exchanges::read_proofs;

use super::{Args, Timer};
use crate::cli::failure::{CommandResult, Failure};
use crate::cli::screen::{eprint, print};
use crate::cli::style;

/// Judges a run from its files. Returns `None` if any of its workloads lacks a history or a setup
/// event.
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
    // If the result comes from an additional workload, the report needs that workload's files.
    let other_detail = run.subdirectory.as_ref().and_then(|name| details.remove(name));
    Ok(Some((run, other_detail.unwrap_or(detail))))
}

/// Returns the subdirectories for the additional workloads that a run's setup event lists.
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

    let Some(judge::Evaluation { record, .. }) = evaluation else { return Ok(None) };
    let exchanges = read_proofs(&directory, &record, &history);
    Ok(Some((record, RunDetail { history, events, exchanges, unusual_lines: None })))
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

    let Some((run, detail)) = rejudge(path, args)? else {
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
    let recorded = summary.runs.iter().find(|other| other.name == run.name);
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
    let mut summary = suite.read_summary()?;

    let mut lines = String::new();
    for recorded in std::mem::take(&mut summary.runs) {
        let rejudged = rejudge(suite.run(&recorded.directory).path(), args)?;
        let (run, note) = match rejudged {
            Some((run, _)) => compare(run, recorded, &mut summary),
            None => (without_files(recorded), "has no history or no events".to_string()),
        };
        lines.push_str(&line(run.result, &run.name, &note));
        summary.runs.push(run);
    }

    for run in unrecorded_failures(suite, &summary, args) {
        lines.push_str(&line(run.result, &run.name, "failed, but was not saved in the summary"));
        summary.runs.push(run);
    }

    let summary = judge::conclude(summary);
    let gap = if lines.is_empty() { "" } else { "\n" };
    print(&format!("{lines}{gap}exit {}: {}\n", summary.exit_code, summary.exit_reason));
    Ok(ExitCode::from_result(summary.result))
}

/// Returns the runs that prove a failure, although SIGKILL or a full disk kept them out of an
/// unfinished summary. Any other result of such a run doesn't count, since its files may be cut short.
fn unrecorded_failures(
    suite: &SuiteDirectory,
    summary: &SuiteRecord,
    args: &Args,
) -> Vec<RunRecord> {
    let is_unfinished = summary.plan.gaps.iter().any(|gap| gap.cause == Cause::Interrupted);
    if !is_unfinished {
        return Vec::new();
    }

    let mut runs = Vec::new();
    let entries = std::fs::read_dir(suite.path()).into_iter().flatten().flatten();
    for path in entries.map(|entry| entry.path()) {
        let is_recorded = summary.runs.iter().any(|run| suite.run(&run.directory).path() == path);
        if !is_recorded && let Ok(Some((run, _))) = rejudge(&path, args) {
            runs.push(run);
        }
    }

    runs.retain(|run| run.result == RunResult::Fail);
    runs.sort_by(|left, right| left.name.cmp(&right.name));
    runs
}

/// Returns the record for a run that cannot be judged again.
fn without_files(recorded: RunRecord) -> RunRecord {
    let never_started = recorded.result == RunResult::Environment;
    let cause = if never_started { Cause::Setup } else { Cause::Interrupted };
    let why = recorded.why.clone();
    judge::without_files(recorded, cause, why)
}

/// Returns the record that counts, and a note on how the new result compares with the recorded one.
/// If the two contradict each other, we add a gap to `summary`.
fn compare(run: RunRecord, recorded: RunRecord, summary: &mut SuiteRecord) -> (RunRecord, String) {
    // A merge may have renamed the run.
    let run = RunRecord { name: recorded.name.clone(), ..run };
    if run.result == recorded.result && run.verdict == recorded.verdict {
        return (run, "same result as in the run".to_string());
    }

    if summary.version != VERSION {
        return compare_across_releases(run, recorded, &summary.version);
    }

    let was = format!("{} with verdict {}", recorded.result, recorded.verdict);
    let note = format!("was {was} in the run; now: {}", run.why);
    if recorded.result == RunResult::Environment {
        // An environment error doesn't always show up in the events, so the recorded error still
        // counts.
        (std::cmp::max_by_key(recorded, run, |record| record.result), note)
    } else if run.result == RunResult::Undecided {
        // This is no contradiction: the files may have been truncated, by a full disk or
        // afterwards.
        (run, note)
    } else {
        summary.plan.add_gap(Cause::HarnessBug, ExitCode::HarnessBug.meaning());
        let note = format!("WAS {was} IN THE RUN; now: {}", run.why);
        (run, note)
    }
}

/// Like [`compare`], for a run that the build `version` recorded. Its result never improves, because
/// that build may have checked a requirement that ours no longer has.
fn compare_across_releases(
    run: RunRecord,
    recorded: RunRecord,
    version: &str,
) -> (RunRecord, String) {
    let was = format!("was {} for Splitbrain {version}", recorded.result);
    match run.result.cmp(&recorded.result) {
        Ordering::Greater => {
            let note = format!("{was}, but this release judges it more strictly: {}", run.why);
            (run, note)
        }
        Ordering::Less => {
            let note = format!(
                "{was}, which stands although it would now be {}: {}",
                run.result, recorded.why
            );
            (recorded, note)
        }
        Ordering::Equal => {
            let note = format!("{was} too, but its history's verdict is now {}", run.verdict);
            (run, note)
        }
    }
}
