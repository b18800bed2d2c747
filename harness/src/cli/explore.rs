//! `splitbrain explore`: searches for plans that fail, then shrinks the plan behind the most severe
//! finding.
//!
//! For example, suppose that `explore store --budget 10m --first` finds a lost write after 3
//! minutes. We save the report, spend up to the remaining 7 minutes on shrinking the plan, and then
//! print the report.

use std::path::{Path, PathBuf};

use splitbrain_campaign::campaign::Campaign;
use splitbrain_campaign::campaign::log::Log;
use splitbrain_campaign::explore::{CRASH_IMAGES, Explorer, Options, RANDOM};
use splitbrain_campaign::replay::RecordedRun;
use splitbrain_campaign::subject::Subject;
use splitbrain_config::units::Time;
use splitbrain_history::seed::Seed;
use splitbrain_record::{ExitCode, Waiver};
use splitbrain_reports::text::{self, ExploreStep, Finding};
use splitbrain_runner::batch::selection::Part;
use splitbrain_runner::batch::{Batch, Targets};
use splitbrain_runner::pool::Pool;
use splitbrain_runner::pool::parallelism::Parallelism;
use splitbrain_runner::suite::plan::PlannedRun;

use super::arguments::number;
use super::failure::{CommandResult, Failure};
use super::output::{Output, unless_failed};
use super::pool::with_pool;
use super::program::ProgramArgs;
use super::screen::{eprint, print};
use super::subject::SubjectArgs;
use super::{shrink, style};

/// We shrink only if at least `SHRINK_MIN` is left in the budget, and for at most `SHRINK_MAX`.
const SHRINK_MIN: Time = Time::from_secs(60);
const SHRINK_MAX: Time = Time::from_secs(600);

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  splitbrain explore my-store.yaml --budget 8h
  splitbrain explore my-store.yaml --crash-images
  splitbrain explore --write './my-tool add {data}/db' --check './my-tool verify {data}/db'
  splitbrain explore store --focus power-failure --focus follow-up --workload watch
  splitbrain explore store --set bug=vote-twice --first")]
pub(super) struct Args {
    #[command(flatten)]
    subject: SubjectArgs,
    /// Time limit for the search
    #[arg(long, value_name = "TIME", default_value = "20m")]
    budget: Time,
    /// Maximum number of plans or crash images to try, not counting standard tests, recordings and repetitions
    #[arg(short = 'n', long, value_name = "N", value_parser = number(1..=999_999))]
    runs: Option<u32>,
    /// Stop at the first finding
    #[arg(long)]
    first: bool,
    /// Skip the standard suite, and use only plans with this fault, workload or other part, such as 'disk-*'; can be repeated
    #[arg(long, value_name = "GLOB")]
    focus: Vec<String>,
    /// Use only these workloads
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    workload: Vec<String>,
    /// File with your own fault schedules to try; see docs/guides/exploring.md
    #[arg(long, value_name = "FILE")]
    shapes_from: Option<PathBuf>,
    /// Use only random faults at random times, as a baseline
    #[arg(long, conflicts_with = "focus")]
    random: bool,
    /// Test only crash recovery, at each of the store's file operations
    #[arg(long, conflicts_with = "random")]
    crash_images: bool,
    /// Also test power failures that lose a new file name unless its own directory was synced
    #[arg(long)]
    posix: bool,
    /// Failover time to assume, instead of measuring it
    #[arg(long, value_name = "TIME")]
    election: Option<Time>,
    /// Pass even if the `machine` ruled out some kinds of plan
    #[arg(long, value_name = "OBSTACLE", value_delimiter = ',')]
    waive: Vec<Waiver>,
    /// Run one part of the search, to split it across machines: 2/5 is the second of five
    #[arg(long, value_name = "K/N")]
    part: Option<Part>,
    /// Number of clusters to run in parallel; by default as many as CPUs and memory allow
    #[arg(short, long, value_name = "K", value_parser = number(1..=64))]
    jobs: Option<u32>,
    /// Do not use the remaining budget to shrink the most severe finding's plan
    #[arg(long)]
    no_shrink: bool,
    /// Seed for the plans, such as 42 or 0x5eed; by default the seed in the suite, or a random one
    #[arg(long, value_name = "SEED")]
    seed: Option<Seed>,
    /// Continue an earlier search on the same target, whose results are in DIR
    #[arg(long, value_name = "DIR")]
    resume: Option<PathBuf>,
    #[command(flatten)]
    output: Output,

    #[command(flatten, next_help_heading = "Any program that keeps files")]
    program: ProgramArgs,
}

pub(super) fn main(args: &Args) -> CommandResult {
    with_pool(args.jobs.unwrap_or_else(Parallelism::workers_max), &|pool| {
        let written = args.program.write_suite(&args.output.out)?.map(SubjectArgs::for_suite);
        let (mut subject, seed) = written
            .as_ref()
            .unwrap_or(&args.subject)
            .load(args.seed, &splitbrain_targets::kinds()?)?;
        subject.probe_driver(pool);
        let jobs = if subject.allows_parallel_runs() { args.jobs } else { args.jobs.or(Some(1)) };
        let search = Search {
            args,
            pool,
            seed,
            jobs,
            // Resolve the path now, because the `latest` link may change before the search ends.
            resume: args.resume.as_ref().map(|path| path.canonicalize().unwrap_or(path.clone())),
        };

        search.explore(subject)
    })
}

/// A search that is about to start.
struct Search<'a> {
    args: &'a Args,
    pool: &'a Pool,
    seed: Seed,
    /// How many clusters to run at once, or `None` to decide by measuring.
    jobs: Option<u32>,
    resume: Option<PathBuf>,
}

impl Search<'_> {
    /// Searches for plans under which the store fails, shrinks the worst finding, and prints the report.
    fn explore(&self, subject: Subject) -> CommandResult {
        let args = self.args;
        let mut shapes = args.focus.clone();
        if args.random {
            shapes.push(RANDOM.to_string());
        }
        if args.crash_images || args.program.is_given() {
            shapes.push(CRASH_IMAGES.to_string());
        }

        let options = Options {
            shapes,
            parts_file: args.shapes_from.clone(),
            workloads: args.workload.clone(),
            posix: args.posix,
            election: args.election,
            waived: args.waive.clone(),
            part: args.part,
            plans: args.runs,
            budget: args.budget.duration(),
            first: args.first,
        };
        let progress = |step: &ExploreStep<'_>| self.print_step(step);
        let (explorer, log) =
            Explorer::new(subject, options, self.seed, self.resume.as_deref(), &progress)?;

        super::output::warn_about_machine(&explorer.untestable(), &args.waive);

        let mut campaign = Campaign::new(self.start_batch(&explorer.targets(), &log)?, log)?;
        let (report, result) = explorer.run(&mut campaign)?;
        let batch = campaign.batch;
        let code = self.pool.signals.exit_code(ExitCode::from_result(result));
        // Shrinking can take minutes, so we save the report first. We print it last, so that it
        // stays on the screen.
        let saved = args.output.save(&batch.directory, &|style| text::explore(&report, style));
        unless_failed(result, saved)?;

        // An error while shrinking doesn't change the exit code, but we print it unless it is an
        // interrupt. We skip crash images, which have no plan to shrink.
        if let Some(worst) = report.findings.iter().find(|finding| finding.image.is_none())
            && let Err(failure) = self.shrink(worst, &batch, code)
            && failure.code != ExitCode::Interrupted
        {
            eprint(&failure.text);
        }

        print(&text::explore_brief(&report, &style::stdout(args.output.style)));
        Ok(code)
    }

    /// Spends the remaining budget on shrinking a finding. `code` is the search's exit code.
    fn shrink(&self, finding: &Finding, batch: &Batch<'_>, code: ExitCode) -> Result<(), Failure> {
        let used = u32::try_from(batch.began.elapsed().as_millis()).unwrap_or(u32::MAX);
        let budget = self.args.budget.minus(Time::from_millis(used)).min(SHRINK_MAX);
        if self.args.no_shrink || budget < SHRINK_MIN || self.pool.signals.is_interrupted() {
            return Ok(());
        }

        let output =
            Output { out: batch.directory.path().join("shrunk"), ..self.args.output.clone() };
        let recorded =
            RecordedRun::open(Path::new(&finding.directory), None, &splitbrain_targets::kinds()?)?;
        shrink::shrink(self.pool, self.jobs, recorded, budget, None, &output, Some(code)).map(drop)
    }

    fn print_step(&self, step: &ExploreStep<'_>) {
        let output = &self.args.output;
        output.note(&text::explore_step(step, &style::file(output.style)));
    }

    /// Opens the targets for `plans`, and starts the search's batch with the seed from `log`.
    fn start_batch(&self, plans: &[PlannedRun], log: &Log) -> Result<Batch<'_>, Failure> {
        let targets = Targets::open(plans, self.jobs.unwrap_or(self.pool.size()))?;
        let seed = Seed(log.header.seed);
        let batch = self.args.output.batch(
            self.pool,
            targets,
            "explore".to_string(),
            seed,
            self.resume.as_deref(),
        )?;

        if self.resume.is_none() {
            // If this fails, we only lose the link.
            batch.directory.link_as_latest().ok();
        }
        Ok(Batch { jobs: self.jobs, ..batch })
    }
}
