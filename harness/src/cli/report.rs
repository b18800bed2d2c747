//! `splitbrain report`: prints a suite's or run's report from its results directory.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use splitbrain_campaign::findings::{read_detail, unusual_lines};
use splitbrain_judge::{self as judge, ExitCode};
use splitbrain_record::{Diagnostic, RunRecord, RunResult, SuiteRecord, json, page};
use splitbrain_reports::export::{github, junit, markdown, svg};
use splitbrain_reports::text::{self, RunDetail, UnfinishedSuite};
use splitbrain_results::directory::{RunDirectory, SuiteDirectory};
use splitbrain_results::in_use::{self, Writer};
use splitbrain_results::input;
use splitbrain_results::summary::{self, not_a_suite};
use splitbrain_runner::evaluate::{read_events, read_history};
use splitbrain_runner::exchanges::read_proofs;

use super::screen::print_export;
use super::style::{self, StyleArgs};
use super::{CommandResult, Failure, eprint, print};

/// The results that a command reads by default.
pub(super) const LATEST: &str = "runs/latest";

#[derive(clap::Args)]
pub(super) struct Args {
    /// Suite directory, or one of its run directories
    #[arg(default_value = LATEST, value_parser = super::results_path())]
    run: PathBuf,
    /// List the operations on this key, in the given run or in the suite's first failed run
    #[arg(long, conflicts_with = "format")]
    key: Option<String>,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    #[command(flatten)]
    style: StyleArgs,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Format {
    /// Plain text
    Text,
    /// JSON with a schema version
    Json,
    /// JUnit XML for CI systems
    Junit,
    /// The report as Markdown
    Markdown,
    /// Plots of one run's latency, throughput and roles
    Svg,
    /// Annotations for a GitHub workflow
    Github,
}

pub(super) fn main(args: &Args, verbose: bool) -> CommandResult {
    if let Some((directory, _)) = summary::open_outline(&args.run)? {
        return print_saved_report(&directory, args);
    }

    let is_suite = SuiteDirectory::open(&args.run).is_some();
    let (directory, summary) = open(&args.run)?;
    if let Some(key) = &args.key {
        print(&key_report(&directory, one_run(&summary)?, key, args.style)?);
        return Ok(ExitCode::Pass);
    }

    let mut bytes = Vec::new();
    let written = match args.format {
        Format::Json => json::write_suite(&summary, &mut bytes),
        Format::Junit => junit::write_suite(&summary, &mut bytes),
        Format::Markdown => {
            print_export(&markdown::suite(&summary, &|run| detail_with_logs(&directory, run)));
            return Ok(ExitCode::Pass);
        }
        Format::Github => github::write_suite(&summary, &mut bytes),
        Format::Svg => {
            let run = one_run(&summary)?;
            print_export(&svg::run(run, &required_detail(&directory, run)?));
            return Ok(ExitCode::Pass);
        }
        Format::Text => {
            print(&text_report(&directory, summary, is_suite, verbose, args.style));
            return Ok(ExitCode::Pass);
        }
    };
    written.context("cannot write the report")?;

    print_export(&String::from_utf8_lossy(&bytes));
    Ok(ExitCode::Pass)
}

/// Prints the report that was saved with results that are too old to migrate.
fn print_saved_report(directory: &SuiteDirectory, args: &Args) -> CommandResult {
    const TOO_OLD: &str = "an early build of Splitbrain wrote these results";
    if args.key.is_some() || !matches!(args.format, Format::Text) {
        let message = format!("{TOO_OLD}, so --format and --key don't work on them");
        return Err(Failure::usage(Diagnostic::new(
            message,
            "leave them out to print the saved report",
        )));
    }

    let path = directory.report();
    let saved = input::read_to_string(&path).map_err(|error| {
        let message =
            format!("{TOO_OLD}, and their report {} is unreadable: {error}", path.display());
        Failure::usage(Diagnostic::new(message, "`splitbrain check` still checks their histories"))
    })?;
    print(&page::without_controls(&saved));
    eprint(&format!(
        "note: {TOO_OLD}, so this is the suite's saved report. This release can't render it again, \
         and the commands in it may not work. `splitbrain check` checks the histories."
    ));
    Ok(ExitCode::Pass)
}

/// Renders the report as text. If `is_suite` is false, the summary contains only the requested run.
fn text_report(
    directory: &SuiteDirectory,
    summary: SuiteRecord,
    is_suite: bool,
    verbose: bool,
    style_args: StyleArgs,
) -> String {
    let load = |run: &_| detail_with_logs(directory, run);
    let style = style::stdout(style_args);

    match in_use::writer(directory.path()) {
        // If the user asked for a single run, that run has finished even if its suite has not.
        Some(Writer { process, alive }) if is_suite => {
            let begun = unfinished_runs(directory, &summary);
            let unfinished = UnfinishedSuite { process, alive, begun };
            text::unfinished(&summary, &unfinished, &load, &style)
        }
        _ if verbose => text::suite(&summary, &load, &style),
        _ => text::digest(&summary, &load, &style),
    }
}

/// Returns the runs that have a directory but are not in the summary.
fn unfinished_runs(directory: &SuiteDirectory, summary: &SuiteRecord) -> Vec<String> {
    let entries = std::fs::read_dir(directory.path()).into_iter().flatten().flatten();
    let runs = entries.filter(|entry| RunDirectory::open(&entry.path()).is_some());
    let names = runs.map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.filter(|name| summary.runs.iter().all(|run| run.directory != *name)).collect()
}

fn key_report(
    suite: &SuiteDirectory,
    run: &RunRecord,
    key: &str,
    style: StyleArgs,
) -> Result<String, Failure> {
    let mut examples = BTreeSet::new();
    for workload in run.workloads() {
        let history = required_detail(suite, workload)?.history;
        // One operation per line, however narrow the terminal is.
        if let Some(text) = text::with_width(None, || {
            text::key_report(workload, &history, key, &style::stdout(style))
        }) {
            return Ok(text);
        }
        examples.extend(
            history.operations.iter().take(4).map(|operation| operation.op.key().to_string()),
        );
    }

    let help = match &examples.into_iter().collect::<Vec<_>>()[..] {
        [] => "this run recorded no operations".to_string(),
        keys => format!("its keys include {}", keys.join(", ")),
    };
    Err(Failure::usage(Diagnostic::new(
        format!("the run `{}` has no operation on the key \"{key}\"", run.name),
        help,
    )))
}

fn required_detail(suite: &SuiteDirectory, run: &RunRecord) -> Result<RunDetail, Failure> {
    let directory = suite.run(&run.directory).for_workload(run);
    let unreadable = |error| Failure::usage(format!("{error:#}"));
    let history = read_history(&directory.history()).map_err(unreadable)?;
    let events = read_events(&directory.events()).map_err(unreadable)?;
    let exchanges = read_proofs(&directory, run, &history);
    Ok(RunDetail { history, events, exchanges, unusual_lines: None })
}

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
        if SuiteDirectory::open(path).is_some() { summary::open(path)? } else { open_run(path)? };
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

    let summary = directory.read_summary()?;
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

/// Like [`detail`], but also compares a failed run's logs with those of the passing runs.
pub(super) fn detail_with_logs(suite: &SuiteDirectory, run: &RunRecord) -> Option<RunDetail> {
    let detail = detail(suite, run)?;
    Some(RunDetail { unusual_lines: unusual_lines(suite, run), ..detail })
}
