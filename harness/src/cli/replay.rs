//! `splitbrain replay`: repeats a recorded run.
//!
//! A single replay is compared with the recorded run. Of several, only the failure rate is printed.

use std::path::PathBuf;

use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::record::{RunRecord, Symptom};
use splitbrain_reports::text::{self, FailureRate, Repetition, Replay};
use splitbrain_workloads::history::Micros;

use super::output::Output;
use super::{CommandResult, JobsArg, number, print, style, with_pool};
use crate::run::batch::Targets;
use crate::search::campaign::log::Log;
use crate::search::campaign::{Campaign, Parallelism};
use crate::search::replay::{RecordedRun, Repetitions, ReplayPlan, first_anomaly};
use crate::store;

#[derive(clap::Args)]
pub(super) struct Args {
    /// Directory of a run, such as runs/latest/leader-killed, or of a suite together with --only
    run: PathBuf,
    /// Name of the run, if RUN is the directory of a suite
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Number of replays. One is compared with the recorded run and reported in full; for more, the
    /// failure rate is printed
    #[arg(short = 'n', long, value_name = "N", default_value_t = 1, value_parser = number(1..=1000))]
    runs: u32,
    #[command(flatten)]
    parallel: JobsArg,
    /// Give each replay a new seed: the same faults, but other operations at other times
    #[arg(long)]
    fresh: bool,
    /// Continue the interrupted replays whose results are in DIR
    #[arg(long, value_name = "DIR", requires = "runs")]
    resume: Option<PathBuf>,
    #[command(flatten)]
    output: Output,
    /// Also keep the nodes' data of replays that pass
    #[arg(long)]
    keep_data: bool,
}

pub(super) fn main(args: &Args) -> CommandResult {
    let (output, jobs) = (&args.output, args.parallel.jobs.min(args.runs));
    with_pool(jobs, &|pool| {
        let recorded = RecordedRun::open(&args.run, args.only.as_deref(), &store::kinds()?)?;
        let replay = ReplayPlan::new(&recorded);
        let symptom = recorded.symptom();
        let runs = replay.runs(args.runs, args.fresh, &symptom);
        let (name, seed) = (format!("{}-replay", replay.plan.name), replay.plan.seed);

        let progress = |records: &[RunRecord], took| print_rate(args, &symptom, records, took);
        let repetitions = Repetitions { plans: &runs, progress: &progress };
        let resume = args.resume.as_deref();
        let log = Log::open(repetitions.header(), resume)?;
        let mut batch = output.batch(pool, Targets::open(&runs, jobs)?, name, seed, resume)?;
        batch.keep_data = args.keep_data;

        let summary = match args.runs {
            1 => batch.run(&runs, output.progress())?,
            _ => repetitions.run(Campaign::new(&batch, log, Parallelism::fixed(jobs))?)?,
        };

        let (directory, of) = (&batch.directory, &recorded.directory.path().display().to_string());
        let notes = &replay.notes[..];
        if args.runs > 1 {
            let first =
                |run: &RunRecord| first_anomaly(run, &directory.run(&run.directory), &symptom);
            let rate = FailureRate {
                of,
                symptom: &symptom,
                planned: args.runs.into(),
                jobs: jobs.into(),
                fresh: args.fresh,
                suite: &summary,
                first_anomalies: summary.runs.iter().filter_map(first).collect(),
                notes,
            };
            output.publish(&directory.report(), &|style| text::failure_rate(&rate, style))?;
        } else {
            // The comparison comes first, so that the last line is the one with the exit code.
            if let Some(now) = summary.runs.first() {
                let faults = replay.compare(&recorded, &directory.run(&now.directory));
                let comparison = Replay { of, then: recorded.record.as_ref(), now, faults, notes };
                output.publish(&directory.replay(), &|style| text::replay(&comparison, style))?;
                print("\n");
            }
            output.publish_suite(directory, &summary, false)?;
        }
        Ok(ExitCode::of(summary.result))
    })
}

/// Prints a line for the last of the finished replays, with the failure rate so far.
fn print_rate(args: &Args, symptom: &Symptom, finished: &[RunRecord], took: Micros) {
    let run = finished.last().expect("a replay has ended");
    let line = Repetition {
        number: finished.len() as u64,
        planned: args.runs.into(),
        run,
        failed: symptom.shows(run),
        so_far: symptom.share(finished),
        took,
    };
    args.output.note(&text::repetition(&line, &style::file(args.output.style)));
}
