//! `splitbrain shrink`: finds the smallest plan that still fails like a recorded run.

use std::path::{Path, PathBuf};

use splitbrain_campaign::campaign::Campaign;
use splitbrain_campaign::campaign::log::Log;
use splitbrain_campaign::replay::RecordedRun;
use splitbrain_campaign::shrink::{Outcome, Progress, RecordedFailure};
use splitbrain_config::units::Time;
use splitbrain_record::ExitCode;
use splitbrain_reports::text;
use splitbrain_runner::batch::{Batch, Targets};
use splitbrain_runner::pool::Pool;

use super::arguments::{JobsArg, results_path};
use super::failure::CommandResult;
use super::output::Output;
use super::pool::with_pool;
use super::screen::print;
use super::style;

#[derive(clap::Args)]
pub(super) struct Args {
    /// A failed run's directory, such as runs/latest/leader-killed, or a suite directory with
    /// --only
    #[arg(value_parser = results_path())]
    run: PathBuf,
    /// Test name, if RUN is a suite directory
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Time limit for the search; the smallest failing plan found by then is the result
    #[arg(long, value_name = "TIME", default_value = "10m")]
    budget: Time,
    #[command(flatten)]
    parallel: JobsArg,
    /// Continue an earlier search on the same run, whose results are in DIR
    #[arg(long, value_name = "DIR")]
    resume: Option<PathBuf>,
    #[command(flatten)]
    output: Output,
}

pub(super) fn main(args: &Args) -> CommandResult {
    with_pool(args.parallel.jobs, &|pool| {
        let recorded =
            RecordedRun::open(&args.run, args.only.as_deref(), &splitbrain_targets::kinds()?)?;
        shrink(
            pool,
            Some(pool.size()),
            recorded,
            args.budget,
            args.resume.as_deref(),
            &args.output,
            None,
        )
    })
}

/// Searches for a smaller plan that fails like the `recorded` run, and prints the report. When
/// `splitbrain explore` calls this as its last step, `explore_code` is that command's exit code.
pub(super) fn shrink(
    pool: &Pool,
    jobs: Option<u32>,
    recorded: RecordedRun,
    budget: Time,
    resume: Option<&Path>,
    output: &Output,
    explore_code: Option<ExitCode>,
) -> CommandResult {
    let failure = RecordedFailure::new(recorded)?;
    let log = Log::open(failure.header(), resume)?;

    let plan = &failure.plan;
    let targets = Targets::open(std::slice::from_ref(plan), pool.size())?;
    let batch = output.batch(pool, targets, format!("{}-shrink", plan.id), plan.seed, resume)?;

    let mut campaign = Campaign::new(Batch { jobs, ..batch }, log)?;
    let on_progress = |progress: Progress<'_>| print_progress(progress, output);
    let outcome = failure.shrink(
        &mut campaign,
        &splitbrain_targets::kinds()?,
        budget.duration(),
        &on_progress,
    )?;

    match outcome {
        Outcome::NotReproduced(runs) => {
            print(&format!(
                "{} did not happen in {runs} runs of the recorded plan, so there is nothing to shrink\n",
                failure.symptom
            ));
            Ok(ExitCode::Undecided)
        }
        Outcome::Finished(mut report, code) => {
            // The report's last line must show the exit code for the whole command.
            if let Some(explore_code) = explore_code {
                let (_, own_reason) = &report.exit;
                let reason = format!("{}; {own_reason}", explore_code.meaning());
                report.exit = (explore_code as u8, reason);
            }
            output.publish(&campaign.batch.directory, &|style| text::shrink(&report, style))?;
            Ok(code)
        }
    }
}

fn print_progress(progress: Progress<'_>, output: &Output) {
    let line = match progress {
        Progress::Original(rate) => format!("recorded plan: failed {rate}"),
        Progress::Step(step) => text::shrink_step(&step, &style::file(output.style)),
        Progress::Fallback(rate) => {
            format!("the result failed {rate}: going back to the previous plan")
        }
    };
    output.note(&line);
}
