//! `splitbrain run`: runs suites, prints their reports, ends with their result.

use std::path::Path;
use std::sync::Arc;

use anyhow::Context as _;
use splitbrain_reports::judge::{self, ExitCode};
use splitbrain_reports::record::{PartRecord, RunResult, SuiteRecord};
use splitbrain_reports::text::{self, Style};
use splitbrain_reports::units;
use splitbrain_workloads::seed::Seed;

use super::clusters::Stop as Stopping;
use super::{
    Ended, Failure, Output, RunArgs, clusters, plan, print, progress, report, say, selection,
    sources, style,
};
use crate::results::abandoned;
use crate::results::directory::{self, SuiteDirectory};
use crate::results::sparse::on_disk;
use crate::run::batch::{Progress, Series, Targets};
use crate::run::job::Origin;
use crate::store;
use crate::store::spec::TargetKind;
use crate::suite::plan::PlannedRun;
use crate::suite::stop::Stop;
use crate::suite::{Suite, settings};
use crate::testbed::host::local::process::Processes;

/// Runs suites. `is_whole` asks for the whole report instead of one screen.
pub(super) fn main(args: RunArgs, is_whole: bool) -> Ended {
    clusters::with(
        1,
        || prepare(&args),
        async |suites, lanes, stop| {
            let mut results = Vec::new();
            for prepared in suites {
                if *stop.asked().borrow() {
                    break;
                }
                let work = run(&args, is_whole, prepared, lanes, stop);
                let Some(ended) = stop.unless_insisted(work).await else { break };
                results.push(ended.unwrap_or_else(|failure| {
                    // A full disk in the second suite must not hide what the first has proven.
                    say(&failure.text);
                    RunResult::Environment
                }));
            }
            args.output.say_if_large();
            Ok(ExitCode::of(judge::worst(results.into_iter())))
        },
    )
}

/// What the folder of results may take on disk before somebody is told of `prune`. Nothing is removed
/// unasked: it may be the only evidence of a rare failure.
const LARGE: u64 = 1 << 30;

/// Refuses everything that can be refused before anything starts.
fn prepare(args: &RunArgs) -> Result<Vec<Prepared>, Failure> {
    let kinds = store::kinds()?;
    let mut prepared = Vec::new();
    for (suite, sha256) in sources::suites(&args.suite)? {
        let seed = plan::seed(args.seed, &suite);
        let suite = settings::apply(suite, &args.set, &kinds).map_err(Failure::usage)?;
        let (mut suite, part) = selected(args, suite, &kinds, seed)?;
        if args.stop_on_violation {
            let runs = suite.runs.iter_mut().filter(|run| run.stop == Stop::AtEnd);
            runs.for_each(|run| run.stop = Stop::OnViolation);
        }
        let runs = plan::expand(&suite, &kinds, seed, None)?;
        let targets = Targets::open(&runs, 1)?;
        prepared.push(Prepared { suite: suite.suite, sha256, seed, part, runs, targets });
    }
    Ok(prepared)
}

/// A suite that can be run.
struct Prepared {
    suite: String,
    /// Of its file.
    sha256: String,
    seed: Seed,
    part: Option<PartRecord>,
    runs: Vec<PlannedRun>,
    targets: Targets,
}

/// The part of a suite that is asked for, before it is planned.
fn selected(
    args: &RunArgs,
    mut suite: Suite,
    kinds: &[TargetKind],
    seed: Seed,
) -> Result<(Suite, Option<PartRecord>), Failure> {
    if args.only.is_some() {
        // Nothing is run from this plan; it knows which names match.
        let planned = plan::expand(&suite, kinds, Seed(0), args.only.as_deref())?;
        suite.runs.retain(|run| planned.iter().any(|planned| planned.name == run.name));
    }
    if !args.set.is_empty() {
        settings::check(&suite, kinds).map_err(Failure::usage)?;
    }
    let repeated = |suite| selection::repeated(suite, args.repeat).map_err(Failure::usage);
    let Some(part) = args.sharing.part else { return Ok((repeated(&suite)?, None)) };
    let selected = part.of(&suite).map_err(Failure::usage)?;
    part.needs(args.seed.or(suite.seed)).map_err(Failure::usage)?;
    let whole = plan::expand(&repeated(&suite)?, kinds, seed, None)?;
    let record = part.record(&whole).context("cannot read the program of splitbrain")?;
    Ok((repeated(&selected)?, Some(record)))
}

async fn run(
    args: &RunArgs,
    is_whole: bool,
    prepared: Prepared,
    lanes: &[Arc<Processes>],
    stop: &Stopping,
) -> Result<RunResult, Failure> {
    let Prepared { suite, sha256, seed, part, runs, targets } = prepared;
    let (directory, origin) = args.output.folder(&suite, seed, None)?;
    // Going on would let `splitbrain report runs/latest` show other results than these.
    if let Err(error) = directory.be_latest() {
        directory.remove()?;
        let latest = args.output.out.join("latest");
        let text = format!(
            "error: cannot link {} to the new results: {error}\n  = help: move it away, or use \
             another --out",
            latest.display()
        );
        return Err(Failure::new(ExitCode::Environment, text));
    }
    let origin = Origin {
        suite_sha256: Some(sha256),
        part,
        repeat: Some(args.repeat).filter(|times| *times > 1),
        ..origin
    };
    let series = Series { suite, origin, runs, directory, keep_data: args.keep_data };
    let mut summary = series.run(&targets, lanes, stop.asked(), args.output.progress()).await?;
    say_stopped(&series, &mut summary, stop)?;
    match args.output.leave_summary(&series.directory, &summary, is_whole) {
        // A report that cannot be written must not hide a proven violation.
        Err(error) if summary.result == RunResult::Fail => say(&format!("error: {error:#}")),
        left => left?,
    }
    Ok(summary.result)
}

/// Gives the summary of a series that was asked to stop the code with which the command will end,
/// so that the report's last line and the shell agree.
pub(super) fn say_stopped(
    series: &Series,
    summary: &mut SuiteRecord,
    stop: &Stopping,
) -> Result<(), Failure> {
    let code = stop.outcome(ExitCode::of(summary.result));
    if code as u8 != summary.exit_code {
        let reason = judge::exit_reason(code, &summary.runs, series.runs.len());
        (summary.exit_code, summary.exit_reason) = (code as u8, reason);
        series.write(summary)?;
    }
    Ok(())
}

impl Output {
    /// A new folder for what a command leaves, or that of an earlier search to go on with, and where
    /// its plans come from.
    pub(super) fn folder(
        &self,
        name: &str,
        seed: Seed,
        resume: Option<&Path>,
    ) -> Result<(SuiteDirectory, Origin), Failure> {
        let now = chrono::Local::now();
        let directory = match resume {
            Some(path) => SuiteDirectory::resume(path)
                .with_context(|| format!("cannot write to {}", path.display()))?,
            None => self.new_folder(name)?,
        };
        // The path of the program says nothing on another machine.
        let words = std::iter::once("splitbrain".to_string()).chain(std::env::args().skip(1));
        let words: Vec<String> = words.collect();
        let command = shlex::try_join(words.iter().map(String::as_str));
        let command = command.context("an argument has a zero byte")?;
        let started = now.to_rfc3339_opts(chrono::SecondsFormat::Secs, false);
        Ok((
            directory,
            Origin { suite_sha256: None, seed, command, started, part: None, repeat: None },
        ))
    }

    /// A new folder, named by the time and by what it is for.
    pub(super) fn new_folder(&self, name: &str) -> Result<SuiteDirectory, Failure> {
        sweep(&self.out);
        let stamp = chrono::Local::now().format("%Y%m%d-%H%M%S").to_string();
        SuiteDirectory::create(&self.out, &stamp, name).map_err(|error| {
            let text = format!(
                "error: cannot create a directory in {}: {error}\n  = help: use --out with a \
                 directory that you can write to",
                self.out.display()
            );
            Failure::new(ExitCode::Environment, text)
        })
    }

    /// Where the progress of runs goes.
    pub(super) fn progress(&self) -> Arc<dyn Progress> {
        match self.quiet {
            true => Arc::new(()),
            false => progress::on_stderr(&style::file(self.drawing)),
        }
    }

    /// Says a line of progress.
    pub(super) fn say(&self, line: &str) {
        if !self.quiet {
            say(&text::fitted(line));
        }
    }

    /// Says how to remove old results if there are many.
    fn say_if_large(&self) {
        let bytes = on_disk(&self.out);
        if bytes > LARGE {
            let (out, bytes) = (self.out.display(), units::bytes(bytes));
            self.say(&format!("{out} holds {bytes}: `splitbrain prune` removes old results"));
        }
    }

    /// Prints a text and writes the same, without colors, to a file.
    pub(super) fn leave(&self, path: &Path, text: impl Fn(&Style) -> String) -> anyhow::Result<()> {
        self.write(path, &text)?;
        print(&text(&style::stdout(self.drawing)));
        Ok(())
    }

    /// Writes a text to a file, which looks the same whatever the terminal is.
    fn write(&self, path: &Path, text: impl Fn(&Style) -> String) -> anyhow::Result<()> {
        let text = text::of_width(None, || text(&style::file(self.drawing)));
        directory::write(path, text)
    }

    /// Leaves the report of a series and the first anomaly of each of its runs, and prints what fits on a
    /// screen, or the whole report.
    pub(super) fn leave_summary(
        &self,
        directory: &SuiteDirectory,
        summary: &SuiteRecord,
        is_whole: bool,
    ) -> anyhow::Result<()> {
        for run in &summary.runs {
            let path = directory.run(&run.directory).counterexample();
            let text = |style: &Style| report::counterexample(directory, run, style);
            if text(&Style::default()).is_some() {
                self.write(&path, |style| text(style).unwrap_or_default())?;
            }
        }
        let whole = |style: &Style| report::text(directory, summary, style);
        if is_whole {
            return self.leave(&directory.report(), whole);
        }
        self.write(&directory.report(), whole)?;
        print(&report::brief(directory, summary, &style::stdout(self.drawing)));
        Ok(())
    }
}

/// Removes what killed harnesses left in the folder of folders, and says so. What cannot be removed
/// stops nobody.
fn sweep(out: &Path) {
    if !out.is_dir() {
        return;
    }
    match abandoned::sweep(out) {
        Ok(swept) => {
            for folder in swept {
                say(&format!(
                    "cleaned up {}, which a killed splitbrain left behind: removed the data of its \
                     nodes, kept histories, events and logs",
                    folder.display()
                ));
            }
        }
        Err(error) => say(&format!(
            "cannot clean up what a killed splitbrain left behind in {}: {error}",
            out.display()
        )),
    }
}
