//! `splitbrain report`: prints the report of a suite or a run from its directory.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use splitbrain_judge::{self as judge, ExitCode};
use splitbrain_record::{Diagnostic, RunRecord, SuiteRecord, json};
use splitbrain_reports::export::{github, junit, markdown, svg};
use splitbrain_reports::text::{self, RunDetail, UnfinishedSuite};
use splitbrain_runner::run::evaluate::{read_events, read_history};
use splitbrain_testbed::results::abandoned::{self, Writer};
use splitbrain_testbed::results::directory::{RunDirectory, SuiteDirectory};
use splitbrain_testbed::results::summary::{self, not_a_suite};

use super::style::{self, StyleArgs};
use super::{CommandResult, Failure, print};

#[derive(clap::Args)]
pub(super) struct Args {
    /// Directory of a suite, such as runs/latest, or of one of its runs
    run: PathBuf,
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
    /// A Markdown table with the expected and the actual result of each run
    Markdown,
    /// The timeline of one run
    Svg,
    /// Annotations for a GitHub workflow
    Github,
}

pub(super) fn main(args: &Args) -> CommandResult {
    let is_suite = SuiteDirectory::open(&args.run).is_some();
    let (directory, summary) =
        if is_suite { summary::open(&args.run)? } else { open_run(&args.run)? };

    let mut bytes = Vec::new();
    let written = match args.format {
        Format::Json => json::write_suite(&summary, &mut bytes),
        Format::Junit => junit::write_suite(&summary, &mut bytes),
        Format::Markdown => markdown::write_suite(&summary, &mut bytes),
        Format::Github => github::write_suite(&summary, &mut bytes),
        Format::Svg => {
            print(&picture(&directory, &summary)?);
            return Ok(ExitCode::Pass);
        }
        Format::Text => {
            print(&text_report(&directory, summary, is_suite, args.style));
            return Ok(ExitCode::Pass);
        }
    };
    written.context("cannot write the report")?;

    print(&String::from_utf8_lossy(&bytes));
    Ok(ExitCode::Pass)
}

/// Renders the report as text. Without `is_suite`, the summary has only the run that was asked for.
fn text_report(
    directory: &SuiteDirectory,
    mut summary: SuiteRecord,
    is_suite: bool,
    style_args: StyleArgs,
) -> String {
    summary.directory = current_path(directory, &summary);
    let read_detail = |run: &_| detail(directory, run);
    let style = style::stdout(style_args);

    match abandoned::writer(directory.path()) {
        // A single run in the summary has ended, even if its suite has not.
        Some(Writer { process, alive }) if is_suite => {
            let begun = unfinished_runs(directory, &summary);
            let unfinished = UnfinishedSuite { process, alive, begun };
            text::unfinished(&summary, &unfinished, &read_detail, &style)
        }
        _ => text::suite(&summary, &read_detail, &style),
    }
}

/// Returns the runs that have a directory but are not in the summary.
fn unfinished_runs(directory: &SuiteDirectory, summary: &SuiteRecord) -> Vec<String> {
    let entries = std::fs::read_dir(directory.path()).into_iter().flatten().flatten();
    let runs = entries.filter(|entry| RunDirectory::open(&entry.path()).is_some());
    let names = runs.map(|entry| entry.file_name().to_string_lossy().into_owned());
    names.filter(|name| summary.runs.iter().all(|run| run.directory != *name)).collect()
}

/// Draws the timeline of the only run of `summary` as SVG.
fn picture(directory: &SuiteDirectory, summary: &SuiteRecord) -> Result<String, Failure> {
    let run = match &summary.runs[..] {
        [] => return Err(Failure::usage(format!("{} has no runs", summary.directory))),
        [run] => run,
        [first, ..] => {
            return Err(Failure::usage(Diagnostic::new(
                format!("a picture shows one run, and this suite has {}", summary.runs.len()),
                format!(
                    "give the directory of a run, such as {}/{}",
                    summary.directory, first.directory
                ),
            )));
        }
    };

    let detail = detail(directory, run).ok_or_else(|| {
        Failure::usage(format!(
            "{}: history.jsonl or events.jsonl of this run is missing",
            directory.run(&run.directory).path().display()
        ))
    })?;
    Ok(svg::run(run, &detail))
}

/// Opens the suite that contains the run at `path`, and reduces its summary to that run.
fn open_run(path: &Path) -> anyhow::Result<(SuiteDirectory, SuiteRecord)> {
    let canonical = path.canonicalize().map_err(|_| not_a_suite(path))?;
    let Some(directory) = canonical.parent().and_then(SuiteDirectory::open) else {
        return Err(not_a_suite(path));
    };

    let mut summary = directory.read_summary()?;
    summary.runs.retain(|run| directory.run(&run.directory).path() == canonical);
    let [run] = &summary.runs[..] else { return Err(not_a_suite(path)) };

    let code = ExitCode::from_result(run.result);
    summary.result = run.result;
    summary.exit_code = code as u8;
    summary.planned = None;
    summary.exit_reason = judge::exit_reason(code, &summary.runs, 1);
    Ok((directory, summary))
}

/// Returns the path for the commands that the report suggests: the recorded one if it still leads to
/// this directory, so that the report equals `report.txt`.
fn current_path(directory: &SuiteDirectory, summary: &SuiteRecord) -> String {
    let canonical = |path: &Path| path.canonicalize().ok();
    if canonical(Path::new(&summary.directory)) == canonical(directory.path()) {
        summary.directory.clone()
    } else {
        directory.path().display().to_string()
    }
}

/// Reads the history and the events of a run. The report mentions it if they are missing.
pub(super) fn detail(suite: &SuiteDirectory, run: &RunRecord) -> Option<RunDetail> {
    let directory = suite.run(&run.directory).of_workload(run);
    let history = read_history(&directory.history()).ok()?;
    Some(RunDetail { history, events: read_events(&directory.events()).ok()? })
}
