//! `splitbrain check` on the directory of a run or of a suite: recomputes whole results with the judge,
//! and compares them with the recorded ones.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use splitbrain_reports::judge::{self, ExitCode};
use splitbrain_reports::record::{Event, EventRecord, Purpose, RunRecord, RunResult};
use splitbrain_reports::text::{self, RunDetail};
use splitbrain_workloads::verdict::Verdict;

use super::{Args, Timer};
use crate::cli::{CommandResult, Failure, eprint, print, style};
use crate::results::directory::{RunDirectory, SuiteDirectory};
use crate::run::evaluate::{read_events, read_history};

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
    if args.consistency.is_some() || args.witness.is_some() || args.export.is_some() {
        if directory.is_some() {
            eprint("note: with these options only the history is judged, not gates and evidence");
        }
        return Ok(None);
    }
    let Some((mut run, detail)) = rejudge(path, args)? else {
        let Some(directory) = directory else { return Ok(None) };
        return Err(Failure::usage(format!(
            "{} is missing or does not begin with the setup of the run, or the files of a workload in \
             `alongside` are missing, so the run cannot be judged\n  \
             = help: to check only its history: splitbrain check {}",
            directory.events().display(),
            directory.history().display()
        )));
    };
    let suite = SuiteDirectory::open(&path.join(".."));
    let suite = suite.map(|suite| suite.read_summary()).transpose()?;
    let is_unfinished = suite.as_ref().is_some_and(|suite| suite.planned.is_some());
    if is_unfinished && run.purpose == Purpose::Canary && run.result == RunResult::Pass {
        run.result = RunResult::Undecided;
        run.why += ", but its suite did not finish, so its controls may be missing";
    }
    let mut runs = suite.map_or(Vec::new(), |suite| suite.runs);
    runs.insert(0, run);
    Ok(Some((judge::with_controls(runs).swap_remove(0), detail)))
}

/// Prints the report of one run.
pub(super) fn print_run(run: &RunRecord, detail: &RunDetail, args: &Args) -> ExitCode {
    let code = ExitCode::of(run.result);
    let reason = judge::exit_reason(code, std::slice::from_ref(run), 1);
    print(&text::checked_run(run, detail, code as u8, &reason, &style::stdout(args.style)));
    code
}

/// Formats a line of a list of runs.
pub(super) fn line(run: &RunRecord, name: &str, note: &str) -> String {
    format!("{:8} {name}  {note}\n", run.result)
}

/// Judges every run of a suite, and prints one line for each.
pub(super) fn check_suite(suite: &SuiteDirectory, args: &Args) -> CommandResult {
    let summary = suite.read_summary()?;
    let (mut runs, mut has_files) = (Vec::new(), Vec::new());
    for recorded in &summary.runs {
        let run = rejudge(suite.run(&recorded.directory).path(), args)?.map(|(run, _)| run);
        has_files.push(run.is_some());
        runs.push(run.unwrap_or_else(|| {
            let never_started = recorded.result == RunResult::Environment;
            let result = if never_started { RunResult::Environment } else { RunResult::Undecided };
            RunRecord { result, verdict: Verdict::Unknown, ..recorded.clone() }
        }));
    }
    let runs = judge::with_controls(runs);
    let planned = summary.planned.map_or(runs.len(), |planned| planned as usize);
    let mut results: Vec<RunResult> = runs.iter().map(|run| run.result).collect();
    results.extend((runs.len() < planned).then_some(RunResult::Undecided));
    let mut lines = String::new();
    for ((run, recorded), has_files) in runs.iter().zip(&summary.runs).zip(has_files) {
        let was = format!("{} with verdict {}", recorded.result, recorded.verdict);
        let note = if !has_files {
            "has no history or no events".to_string()
        } else if (run.result, run.verdict) == (recorded.result, recorded.verdict) {
            "same result as in the run".to_string()
        } else if run.result == RunResult::Undecided || recorded.result == RunResult::Environment {
            // Files that were cut off, later or by a full disk, contradict nothing. An error of the
            // environment need not be in the events, so it still counts.
            results.extend((recorded.result == RunResult::Environment).then_some(recorded.result));
            format!("was {was} in the run; now: {}", run.why)
        } else {
            results.push(RunResult::HarnessBug);
            format!("WAS {was} IN THE RUN; now: {}", run.why)
        };
        lines.push_str(&line(run, &recorded.name, &note));
    }
    let code = ExitCode::of(judge::worst(results.into_iter()));
    print(&format!("{lines}\nexit {}: {}\n", code as u8, judge::exit_reason(code, &runs, planned)));
    Ok(code)
}
