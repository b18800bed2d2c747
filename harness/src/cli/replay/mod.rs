//! `splitbrain replay`: repeats a recorded run.
//!
//! We compare a single replay with the recorded run. For several replays, we only print the failure
//! rate. For example, `replay RUN -n 20` might show that 7 of 20 replays lose a write, as the
//! recorded run did. These use the recorded target; only `prove` takes the current one.

mod origin;
mod prove;

use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use splitbrain_campaign::campaign::log::Log;
use splitbrain_campaign::replay::{RecordedRun, ReplayPlan, first_anomaly};
use splitbrain_campaign::suite::{self, SuiteRun};
use splitbrain_history::Micros;
use splitbrain_judge::measure::rate;
use splitbrain_record::{ExitCode, RunRecord, SuiteRecord, Symptom};
use splitbrain_reports::text::{self, FailureRate, Repetition, Replay};
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_runner::batch::{Batch, Progress, Targets};
use splitbrain_runner::pool::Pool;
use splitbrain_runner::pool::parallelism::Parallelism;

use super::arguments::{number, results_path};
use super::failure::CommandResult;
use super::output::{Output, unless_failed};
use super::pool::with_pool;
use super::screen::print;
use super::style;

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("several").args(["runs", "prove"]).multiple(true))]
pub(super) struct Args {
    /// Run directory, such as runs/latest/leader-killed, or a suite directory with --only
    #[arg(value_parser = results_path())]
    run: PathBuf,
    /// Test name, if RUN is a suite directory
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Number of replays. A single replay is compared with the recorded run and reported in full; for
    /// several, the failure rate is printed. With --prove, the limit for each build; by default 80
    #[arg(short = 'n', long, value_name = "N", value_parser = number(1..=1000))]
    runs: Option<u32>,
    /// Number of clusters to run in parallel; by default one, and with --prove as many as CPUs and
    /// memory allow
    #[arg(short, long, value_name = "K", value_parser = number(1..=8))]
    jobs: Option<u32>,
    /// Give each replay a new seed: the same faults, but different operations and timing
    #[arg(long)]
    fresh: bool,
    /// Continue the interrupted replays or proof whose results are in DIR
    #[arg(long, value_name = "DIR", requires = "several")]
    resume: Option<PathBuf>,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    proof: prove::ProveArgs,
}

impl Args {
    fn runs(&self) -> u32 {
        self.runs.unwrap_or(1)
    }
}

/// Runs the command. `cli` is the whole program's definition, for parsing recorded command lines.
pub(super) fn main(args: &Args, cli: &clap::Command) -> CommandResult {
    if args.proof.prove {
        let workers = args.jobs.unwrap_or_else(Parallelism::workers_max);
        return with_pool(workers, &|pool| prove::main(args, pool, cli));
    }

    let jobs = args.jobs.unwrap_or(1).min(args.runs());
    with_pool(jobs, &|pool| {
        let kinds = splitbrain_targets::kinds()?;
        let recorded = RecordedRun::open(&args.run, args.only.as_deref(), &kinds)?;
        let mut replay = ReplayPlan::new(&recorded);
        if let Some(note) = origin::note_on_edit(&recorded, &kinds, cli) {
            args.output.note(&format!("note: {note}"));
            replay.notes.push(note);
        }
        let symptom = recorded.symptom();
        Replayer { args, jobs, recorded, replay, symptom }.run(pool)
    })
}

/// Replays one recorded run, and reports the outcome.
struct Replayer<'a> {
    args: &'a Args,
    /// How many clusters to run at once.
    jobs: u32,
    recorded: RecordedRun,
    replay: ReplayPlan,
    /// What a replay must show to count as failed.
    symptom: Symptom,
}

impl Replayer<'_> {
    fn run(&self, pool: &Pool) -> CommandResult {
        let args = self.args;
        let plans = self.replay.runs(args.runs(), args.fresh, &self.symptom);
        let seed = self.replay.plan.seed;
        let resume = args.resume.as_deref();
        let log = Log::open(suite::header(&plans, None, seed, None)?, resume)?;

        let targets = Targets::open(&plans, self.jobs)?;
        let name = format!("{}-replay", self.replay.plan.id);
        let batch = args.output.batch(pool, targets, name, seed, resume)?;
        let mut replays = SuiteRun::new(
            Batch { jobs: Some(self.jobs), ..batch },
            log,
            suite::Options::default(),
        )?;

        let rate = RateSoFar {
            output: args.output.clone(),
            symptom: self.symptom.clone(),
            planned: args.runs().into(),
            finished: Mutex::new(replays.campaign.records.clone()),
        };
        let progress = if args.runs() == 1 { args.output.progress() } else { Arc::new(rate) };
        replays.run(&plans, &progress)?;

        let summary = replays.conclude()?;
        let directory = &replays.campaign.batch.directory;
        if args.runs() == 1 {
            self.publish_comparison(directory, &summary)?;
        } else {
            unless_failed(summary.result, self.publish_failure_rate(directory, &summary))?;
        }
        Ok(ExitCode::from_result(summary.result))
    }

    /// Reports a single replay: how it differs from the recorded run, and then its own result.
    fn publish_comparison(
        &self,
        directory: &SuiteDirectory,
        summary: &SuiteRecord,
    ) -> anyhow::Result<()> {
        let output = &self.args.output;

        // The comparison comes first, so that the last line is the verdict.
        if let Some(now) = summary.runs.first() {
            let recorded_path = self.recorded_path();
            let comparison = Replay {
                of: &recorded_path,
                then: self.recorded.record.as_ref(),
                now,
                faults: self.replay.compare(&self.recorded, &directory.run(&now.directory)),
                notes: &self.replay.notes,
            };
            print(&format!("\n{}", text::replay(&comparison, &style::stdout(output.style))));
            let written =
                output.write(&directory.replay(), &|style| text::replay(&comparison, style));
            unless_failed(summary.result, written)?;
        }

        output.publish_suite(directory, summary, false)
    }

    /// Reports how many replays failed, when there are several.
    fn publish_failure_rate(
        &self,
        directory: &SuiteDirectory,
        summary: &SuiteRecord,
    ) -> anyhow::Result<()> {
        let first_anomalies = summary
            .runs
            .iter()
            .filter_map(|run| first_anomaly(run, &directory.run(&run.directory), &self.symptom))
            .collect();

        let recorded_path = self.recorded_path();
        let rate = FailureRate {
            of: &recorded_path,
            symptom: &self.symptom,
            planned: self.args.runs().into(),
            jobs: self.jobs.into(),
            fresh: self.args.fresh,
            suite: summary,
            first_anomalies,
            notes: &self.replay.notes,
        };
        self.args.output.publish(directory, &|style| text::failure_rate(&rate, style))
    }

    fn recorded_path(&self) -> String {
        self.recorded.directory.path().display().to_string()
    }
}

/// Prints a line for each replay, with the failure rate so far.
struct RateSoFar {
    output: Output,
    symptom: Symptom,
    planned: u64,
    finished: Mutex<Vec<RunRecord>>,
}

impl Progress for RateSoFar {
    fn run_ends(&self, run: &RunRecord, took: Micros) {
        let mut finished = self.finished.lock();
        finished.push(run.clone());

        let line = Repetition {
            number: finished.len() as u64,
            planned: self.planned,
            run,
            failed: rate::shows(&self.symptom, run),
            so_far: rate::share(&self.symptom, &finished),
            took,
        };
        self.output.note(&text::repetition(&line, &style::file(self.output.style)));
    }
}
