//! `splitbrain report`: prints what `run` printed, from the folder alone.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use anyhow::Context as _;
use splitbrain_reports::export::{github, junit, markdown, svg};
use splitbrain_reports::judge::{self, ExitCode};
use splitbrain_reports::record::json;
use splitbrain_reports::record::{RunRecord, SuiteRecord};
use splitbrain_reports::text::{self, RunDetail, Style, Unfinished};

use super::{Ended, Failure, Format, ReportArgs, print, style};
use crate::results::abandoned::{self, Writer};
use crate::results::directory::{RunDirectory, SuiteDirectory};
use crate::run::evaluate::{read_events, read_history};

pub(super) fn main(args: &ReportArgs) -> Ended {
    let suite = SuiteDirectory::open(&args.run);
    let is_whole = suite.is_some();
    let (directory, summary) = match suite {
        Some(directory) => {
            let summary = read(&directory)?;
            (directory, summary)
        }
        None => of_one_run(&args.run)?,
    };
    match args.format {
        Format::Text => {
            let here = SuiteRecord { directory: here(&directory, &summary), ..summary };
            let style = style::stdout(args.drawing);
            // One run that is printed has ended, whatever became of its suite.
            let writer = abandoned::writer(directory.path()).filter(|_| is_whole);
            print(&match writer {
                Some(Writer { process, alive }) => {
                    let detail = |run: &RunRecord| detail(&directory, run);
                    let begun = begun(&directory, &here);
                    text::unfinished(&here, &Unfinished { process, alive, begun }, &detail, &style)
                }
                None => self::text(&directory, &here, &style),
            });
        }
        Format::Json => print_bytes(|out| json::write_suite(&summary, out))?,
        Format::Junit => print_bytes(|out| junit::write_suite(&summary, out))?,
        Format::Markdown => print_bytes(|out| markdown::write_suite(&summary, out))?,
        Format::Github => print_bytes(|out| github::write_suite(&summary, out))?,
        Format::Svg => print(&picture(&directory, &summary)?),
    }
    Ok(ExitCode::Pass)
}

/// The runs of a suite that have begun and are not in its summary.
fn begun(directory: &SuiteDirectory, summary: &SuiteRecord) -> Vec<String> {
    let entries = std::fs::read_dir(directory.path()).into_iter().flatten().flatten();
    let names = entries.filter(|entry| RunDirectory::open(&entry.path()).is_some());
    let names = names.map(|entry| entry.file_name().to_string_lossy().into_owned());
    let is_done = |name: &String| summary.runs.iter().any(|run| run.directory == *name);
    names.filter(|name| !is_done(name)).collect()
}

fn picture(directory: &SuiteDirectory, summary: &SuiteRecord) -> Result<String, Failure> {
    let [run] = &summary.runs[..] else {
        let of = |run: &RunRecord| format!("{}/{}", summary.directory, run.directory);
        let example = summary.runs.first().map_or(String::new(), of);
        return Err(Failure::usage(format!(
            "a picture shows one run, and this suite has {}\n  = help: give the directory of a run, \
             such as {example}",
            summary.runs.len()
        )));
    };
    let detail = detail(directory, run).ok_or_else(|| {
        Failure::usage(format!(
            "{}: history.jsonl or events.jsonl of this run is missing",
            directory.run(&run.directory).path().display()
        ))
    })?;
    Ok(svg::run(run, &detail))
}

fn print_bytes(write: impl FnOnce(&mut Vec<u8>) -> std::io::Result<()>) -> anyhow::Result<()> {
    let mut bytes = Vec::new();
    write(&mut bytes).context("cannot write the report")?;
    print(&String::from_utf8_lossy(&bytes));
    Ok(())
}

/// The suite of one run's folder, with that run alone.
fn of_one_run(path: &Path) -> Result<(SuiteDirectory, SuiteRecord), Failure> {
    let place = path.canonicalize().map_err(|_| not_a_run(path))?;
    let suite = place.parent().and_then(SuiteDirectory::open);
    let directory = suite.ok_or_else(|| not_a_run(path))?;
    let mut summary = read(&directory)?;
    let is_it = |run: &RunRecord| directory.run(&run.directory).path() == place;
    summary.runs.retain(is_it);
    let [run] = &summary.runs[..] else { return Err(not_a_run(path)) };
    let code = ExitCode::of(run.result);
    (summary.result, summary.exit_code) = (run.result, code as u8);
    summary.exit_reason = judge::exit_reason(code, &summary.runs, 1);
    summary.planned = None;
    Ok((directory, summary))
}

/// The folder as its lines to copy must name it: as the suite did when it was run, unless it has been
/// moved or is looked at from elsewhere.
fn here(directory: &SuiteDirectory, summary: &SuiteRecord) -> String {
    let place = |path: &Path| path.canonicalize().ok();
    match place(Path::new(&summary.directory)) == place(directory.path()) {
        true => summary.directory.clone(),
        false => directory.path().display().to_string(),
    }
}

pub(super) fn not_a_run(path: &Path) -> Failure {
    let parent = path.parent().filter(|parent| SuiteDirectory::open(parent).is_some());
    let (what, help) = match parent {
        _ if !path.exists() => (
            "does not exist",
            "`splitbrain run` creates runs/latest; give the directory of a suite that was run"
                .to_string(),
        ),
        Some(suite) if RunDirectory::open(path).is_some() => (
            "is the directory of a single run",
            format!("the directory of its suite is {}", suite.display()),
        ),
        _ => (
            "is not the directory of a suite: it has no summary.json",
            "give the directory of a suite, such as runs/latest".to_string(),
        ),
    };
    Failure::usage(format!("{} {what}\n  = help: {help}", path.display()))
}

/// Reads `summary.json`.
pub(super) fn read(directory: &SuiteDirectory) -> Result<SuiteRecord, Failure> {
    let path = directory.summary();
    let file = File::open(&path).with_context(|| format!("cannot read {}", path.display()))?;
    json::read_suite(BufReader::new(file))
        .map_err(|error| Failure::usage(format!("{}: {error}", path.display())))
}

/// The report of a suite as text: a pure function of its folder.
pub(super) fn text(directory: &SuiteDirectory, summary: &SuiteRecord, style: &Style) -> String {
    text::suite(summary, &|run| detail(directory, run), style)
}

/// What fits on a screen of it.
pub(super) fn brief(directory: &SuiteDirectory, summary: &SuiteRecord, style: &Style) -> String {
    text::brief(summary, &|run| detail(directory, run), style)
}

/// The first anomaly of a run as text, where there is one.
pub(super) fn counterexample(
    directory: &SuiteDirectory,
    run: &RunRecord,
    style: &Style,
) -> Option<String> {
    run.judgements.iter().find(|judgement| !judgement.anomalies.is_empty())?;
    text::counterexample(run, &detail(directory, run)?, style)
}

/// What a run's folder holds, as far as it can be read; the report says what is missing.
fn detail(directory: &SuiteDirectory, run: &RunRecord) -> Option<RunDetail> {
    let folder = directory.run(&run.directory);
    let history = read_history(&folder.history()).ok()?;
    Some(RunDetail { history, events: read_events(&folder.events()).ok()? })
}
