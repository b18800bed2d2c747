//! The output of commands that produce results: their directory, progress and reports.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context as _, anyhow};
use splitbrain_reports::record::SuiteRecord;
use splitbrain_reports::text::{self, Style};
use splitbrain_workloads::seed::Seed;

use super::style::{self, StyleArgs};
use super::{eprint, print, progress, report};
use crate::results::abandoned;
use crate::results::directory::{self, SuiteDirectory};
use crate::run::batch::{Batch, Origin, Progress, Targets};
use crate::run::pool::Pool;

/// The options for results and progress.
#[derive(Clone, clap::Args)]
pub(super) struct Output {
    /// Directory for the results
    #[arg(long, value_name = "DIR", default_value = "runs")]
    pub(super) out: PathBuf,
    /// Do not print progress on stderr
    #[arg(short, long, help_heading = "Output")]
    pub(super) quiet: bool,
    #[command(flatten)]
    pub(super) style: StyleArgs,
}

impl Output {
    /// Starts a batch in a new directory, or in that of the search to `resume`.
    pub(super) fn batch<'a>(
        &self,
        pool: &'a Pool,
        targets: Targets,
        name: String,
        seed: Seed,
        resume: Option<&Path>,
    ) -> anyhow::Result<Batch<'a>> {
        pool.signals.make_graceful();
        let started = chrono::Local::now().to_rfc3339_opts(chrono::SecondsFormat::Secs, false);
        let directory = match resume {
            Some(path) => SuiteDirectory::resume(path)
                .with_context(|| format!("cannot write to {}", path.display()))?,
            None => self.create_directory(&name)?,
        };
        super::final_code::track(directory.path());
        // The path of the program would be meaningless on another machine.
        let arguments: Vec<String> = std::env::args().skip(1).collect();
        let arguments = std::iter::once("splitbrain").chain(arguments.iter().map(String::as_str));
        let command = shlex::try_join(arguments).context("an argument has a zero byte")?;
        let (suite_sha256, part, repeat) = (None, None, None);
        let origin = Origin {
            name,
            suite_sha256,
            seed,
            command,
            started,
            part,
            repeat,
            has_answer: false,
            given_settings: Vec::new(),
            scenarios: Vec::new(),
        };
        Ok(Batch { pool, targets, directory, origin, keep_data: false, began: Instant::now() })
    }

    /// Creates a directory whose name is the current time and `name`.
    pub(super) fn create_directory(&self, name: &str) -> anyhow::Result<SuiteDirectory> {
        self.clean_abandoned();
        let stamp = chrono::Local::now().format("%Y%m%d-%H%M%S").to_string();
        SuiteDirectory::create(&self.out, &stamp, name).map_err(|error| {
            anyhow!(
                "cannot create a directory in {}: {error}\n  = help: use --out with a directory that \
                 you can write to",
                self.out.display()
            )
        })
    }

    /// Removes the data that killed harnesses left behind. An error does not stop the command.
    fn clean_abandoned(&self) {
        if !self.out.is_dir() {
            return;
        }
        match abandoned::sweep(&self.out) {
            Ok(cleaned) => cleaned.iter().for_each(|path| {
                eprint(&format!(
                    "cleaned up {}, which a killed splitbrain left behind: removed the data of its \
                     nodes, kept histories, events and logs",
                    path.display()
                ));
            }),
            Err(error) => eprint(&format!(
                "cannot clean up what a killed splitbrain left behind in {}: {error}",
                self.out.display()
            )),
        }
    }

    /// Returns the progress display for a batch.
    pub(super) fn progress(&self) -> Arc<dyn Progress> {
        if self.quiet { Arc::new(()) } else { progress::on_stderr(style::file(self.style)) }
    }

    /// Prints a line of progress.
    pub(super) fn note(&self, line: &str) {
        if !self.quiet {
            eprint(&text::fitted(line));
        }
    }

    /// Writes a report to a file and prints it.
    pub(super) fn publish(
        &self,
        path: &Path,
        render: &dyn Fn(&Style) -> String,
    ) -> anyhow::Result<()> {
        self.write(path, render)?;
        print(&render(&style::stdout(self.style)));
        Ok(())
    }

    /// Writes a report without colors and independent of the terminal's width.
    fn write(&self, path: &Path, render: &dyn Fn(&Style) -> String) -> anyhow::Result<()> {
        directory::write(path, text::of_width(None, || render(&style::file(self.style))))
    }

    /// Writes the report of a suite and the counterexample of each run. Prints the report in full if
    /// `verbose`, else one screen of it.
    pub(super) fn publish_suite(
        &self,
        directory: &SuiteDirectory,
        summary: &SuiteRecord,
        verbose: bool,
    ) -> anyhow::Result<()> {
        let detail = |run: &_| report::detail(directory, run);
        for run in &summary.runs {
            let has_anomaly =
                run.judgements.iter().any(|judgement| !judgement.anomalies.is_empty());
            let render = || text::counterexample(run, &detail(run)?, &style::file(self.style));
            if has_anomaly && let Some(counterexample) = text::of_width(None, render) {
                directory::write(&directory.run(&run.directory).counterexample(), counterexample)?;
            }
        }
        self.write(&directory.report(), &|style| text::suite(summary, &detail, style))?;
        let render = if verbose { text::suite } else { text::brief };
        print(&render(summary, &detail, &style::stdout(self.style)));
        Ok(())
    }
}
