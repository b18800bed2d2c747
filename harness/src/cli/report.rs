//! `splitbrain report`: prints a suite's or run's report from its results directory.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::Context as _;
use splitbrain_record::{Diagnostic, ExitCode, RunRecord, SuiteRecord, json, page};
use splitbrain_reports::export::{github, junit, markdown, svg};
use splitbrain_reports::text::{self, RunDetail, UnfinishedSuite};
use splitbrain_results::directory::{RunDirectory, SuiteDirectory};
use splitbrain_results::in_use::{self, Writer};
use splitbrain_results::{input, summary};
use splitbrain_runner::evaluate::{read_events, read_history};
use splitbrain_runner::exchanges::read_proofs;

use super::arguments::{LATEST, results_path};
use super::failure::{CommandResult, Failure};
use super::results::{detail_with_logs, one_run, open};
use super::screen::{eprint, print, print_export};
use super::style::{self, StyleArgs};

#[derive(clap::Args)]
pub(super) struct Args {
    /// Suite directory, or one of its run directories
    #[arg(default_value = LATEST, value_parser = results_path())]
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
            print_export(&markdown::suite(&summary, &detail_with_logs(&directory)));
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
    let load = detail_with_logs(directory);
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
    let runs = entries
        .filter(|entry| !entry.path().is_symlink() && RunDirectory::open(&entry.path()).is_some());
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
