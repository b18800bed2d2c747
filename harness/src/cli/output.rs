//! Output handling for commands that produce results: the results directory, progress and reports.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use anyhow::Context as _;
use splitbrain_campaign::results::runs_to_keep;
use splitbrain_config::usage::usage;
use splitbrain_history::seed::Seed;
use splitbrain_record::{Diagnostic, RunRecord, RunResult, SuiteRecord, Untested, Waiver};
use splitbrain_reports::export::svg;
use splitbrain_reports::text::{self, Style};
use splitbrain_results::abandoned;
use splitbrain_results::directory::{self, SuiteDirectory};
use splitbrain_results::secret::{self, literal};
use splitbrain_runner::batch::{Batch, Origin, Progress, Targets};
use splitbrain_runner::pool::Pool;

use super::screen::{self, eprint, print};
use super::style::{self, StyleArgs};
use super::{progress, results};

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
    /// Starts a batch, which is a group of runs from one command that share a results directory and
    /// a summary. We create a new directory, unless `resume` names an earlier search's directory.
    pub(super) fn batch<'a>(
        &self,
        pool: &'a Pool,
        targets: Targets,
        name: String,
        seed: Seed,
        resume: Option<&Path>,
    ) -> anyhow::Result<Batch<'a>> {
        for pods in targets.survey()? {
            eprint(&pods);
        }

        // The first results repeat the settings, so their passwords must be masked from now on.
        for (spec, _) in targets.records() {
            literal::take_out(&mut serde_json::json!({ "target": spec }));
        }

        // From here on we have results to save, so a signal no longer ends the process immediately.
        pool.signals.make_graceful();
        let started = chrono::Local::now().to_rfc3339_opts(chrono::SecondsFormat::Secs, false);

        let directory = match resume {
            Some(path) => resume_directory(path)?,
            None => self.create_directory(&name)?,
        };
        // Remember the directory, so that we can correct its summary if the process ends up with a
        // different exit code.
        super::final_code::track(directory.path());

        let origin = Origin {
            name,
            suite_sha256: None,
            seed,
            command: command_line(std::env::args().skip(1))?,
            started,
            part: None,
            repeat: None,
            has_answer: false,
            given_settings: Vec::new(),
            scenarios: Vec::new(),
        };
        Ok(Batch {
            executor: pool,
            targets,
            directory,
            origin,
            keep_data: false,
            fail_fast: false,
            jobs: Some(1),
            began: Instant::now(),
        })
    }

    /// Creates a directory named after the current time and `name`.
    pub(super) fn create_directory(&self, name: &str) -> anyhow::Result<SuiteDirectory> {
        self.clean_abandoned();
        let stamp = chrono::Local::now().format("%Y%m%d-%H%M%S").to_string();
        SuiteDirectory::create(&self.out, &stamp, name).map_err(|error| {
            let message = format!("cannot create a directory in {}: {error}", self.out.display());
            Diagnostic::new(message, "use --out with a directory that only you can write to").into()
        })
    }

    /// Removes data left behind by harness processes that were killed. An error here doesn't stop
    /// the command.
    fn clean_abandoned(&self) {
        if !self.out.is_dir() {
            return;
        }

        match abandoned::sweep(&self.out, &runs_to_keep) {
            Ok(cleaned) => {
                for path in cleaned {
                    eprint(&format!(
                        "cleaned up {}, which a killed splitbrain left behind: removed the nodes' data \
                         from the runs that it cut short, kept histories, events and logs",
                        path.display()
                    ));
                }
            }
            Err(error) => eprint(&format!(
                "cannot clean up what a killed splitbrain left behind in {}: {error}",
                self.out.display()
            )),
        }
    }

    /// Returns the progress display for a batch, which also prints each test's line on stdout.
    pub(super) fn progress(&self) -> Arc<dyn Progress> {
        progress::display(self.quiet, style::file(self.style), Some(style::stdout(self.style)))
    }

    /// Like [`Output::progress`], but without a result line for each run.
    pub(super) fn progress_without_results(&self) -> Arc<dyn Progress> {
        progress::display(self.quiet, style::file(self.style), None)
    }

    /// Prints a line of progress.
    pub(super) fn note(&self, line: &str) {
        if !self.quiet {
            eprint(&text::fitted(line));
        }
    }

    /// Prints a report and saves it. Printing comes first, because the disk may be full.
    pub(super) fn publish(
        &self,
        directory: &SuiteDirectory,
        render: &dyn Fn(&Style) -> String,
    ) -> anyhow::Result<()> {
        print(&render(&style::stdout(self.style)));
        self.save(directory, render)
    }

    /// Writes a command's report, and the plots for each failed run in its summary.
    pub(super) fn save(
        &self,
        directory: &SuiteDirectory,
        render: &dyn Fn(&Style) -> String,
    ) -> anyhow::Result<()> {
        self.write(&directory.report(), render)?;

        let runs = directory.read_summary().map(|summary| summary.runs).unwrap_or_default();
        for run in runs.iter().filter(|run| run.result == RunResult::Fail) {
            // A search only keeps the files for some of its runs.
            if let Some(detail) = results::detail(directory, run) {
                directory::write_masked(
                    &directory.run(&run.directory).timeline(),
                    svg::run(run, &detail),
                )?;
            }
        }
        Ok(())
    }

    /// Writes a report to a file, without colors and regardless of terminal width.
    pub(super) fn write(
        &self,
        path: &Path,
        render: &dyn Fn(&Style) -> String,
    ) -> anyhow::Result<()> {
        let report = text::with_width(None, || render(&style::file(self.style)));
        directory::write_masked(path, screen::filtered(&report, false))
    }

    /// Prints a suite's full report if `verbose`, and a one-screen digest otherwise. Then writes the
    /// report and each run's counterexample.
    pub(super) fn publish_suite(
        &self,
        directory: &SuiteDirectory,
        summary: &SuiteRecord,
        verbose: bool,
    ) -> anyhow::Result<()> {
        let detail = results::detail_with_logs(directory);
        let render = if verbose { text::suite } else { text::brief };
        print(&render(summary, &detail, &style::stdout(self.style)));

        let written = summary
            .runs
            .iter()
            .try_for_each(|run| self.write_counterexample(directory, run))
            .and_then(|()| self.save(directory, &|style| text::suite(summary, &detail, style)));
        unless_failed(summary.result, written)
    }

    /// Writes a run's counterexample into its directory, if it has one.
    fn write_counterexample(&self, suite: &SuiteDirectory, run: &RunRecord) -> anyhow::Result<()> {
        if run.judgements.iter().all(|judgement| judgement.anomalies.is_empty()) {
            return Ok(());
        }
        let Some(detail) = results::detail(suite, run) else { return Ok(()) };

        let render = || text::counterexample(run, &detail, &style::file(self.style));
        if let Some(counterexample) = text::with_width(None, render) {
            directory::write_masked(&suite.run(&run.directory).counterexample(), counterexample)?;
        }
        Ok(())
    }
}

fn resume_directory(path: &Path) -> anyhow::Result<SuiteDirectory> {
    match SuiteDirectory::resume(path) {
        Err(error) if error.kind() == io::ErrorKind::ResourceBusy => Err(usage(Diagnostic::new(
            format!("{} is still running: another splitbrain is writing to it", path.display()),
            "wait for that command to end",
        ))),
        resumed => resumed.with_context(|| format!("cannot write to {}", path.display())),
    }
}

/// Passes on the outcome of saving something. After a proven failure we only print an error, because a
/// full disk must not change the exit code.
pub(super) fn unless_failed(result: RunResult, saved: anyhow::Result<()>) -> anyhow::Result<()> {
    match saved {
        Err(error) if result == RunResult::Fail => eprint(&format!("error: {error:#}")),
        saved => saved?,
    }
    Ok(())
}

/// Returns an argument with `***` in place of a password, as in `--set password=***`.
fn without_password(argument: &str) -> String {
    let setting = argument.strip_prefix("--set=").unwrap_or(argument);
    let Some((name, value)) = setting.split_once('=').filter(|(name, _)| !name.contains(':'))
    else {
        return secret::masked_record(argument);
    };

    let before = &argument[..argument.len() - value.len()];
    secret::masked_record(&format!("{before}{}", literal::masked_setting(name, value)))
}

/// Returns the shell command that calls Splitbrain with `arguments`. We use the bare program name,
/// because its path would be meaningless on another machine.
pub(super) fn command_line(arguments: impl IntoIterator<Item = String>) -> anyhow::Result<String> {
    let mut words = vec!["splitbrain".to_string()];
    words.extend(arguments.into_iter().map(|argument| without_password(&argument)));
    shlex::try_join(words.iter().map(String::as_str)).context("an argument has a zero byte")
}

/// Says at once if this machine rules out a pass, unless the user has accepted its limits.
pub(super) fn warn_about_machine(untestable: &[Untested], waived: &[Waiver]) {
    if !waived.contains(&Waiver::Machine)
        && let Some(warning) = text::machine_warning(untestable)
    {
        eprint(&warning);
    }
}
