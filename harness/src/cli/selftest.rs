//! `splitbrain selftest`, a hidden command for developers: how often is each canary caught?

use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::text::{self, Selftest};
use splitbrain_workloads::seed::Seed;

use super::output::Output;
use super::{CommandResult, JobsArg, number, print, sources, with_pool};
use crate::config::units::Percent;
use crate::run::batch::Targets;
use crate::search::selftest::{self, Canary};
use crate::store;

#[derive(clap::Args)]
pub(super) struct Args {
    /// List the canaries and the anomaly that each must show, without running them
    #[arg(long)]
    list: bool,
    /// Run only the canaries whose name matches; `*` matches any text
    #[arg(long, value_name = "GLOB")]
    only: Option<String>,
    /// Number of runs of each canary
    #[arg(short = 'n', long, value_name = "N", default_value_t = 3, value_parser = number(1..=1000))]
    runs: u32,
    /// Minimum share of its runs in which each canary must be caught
    #[arg(long, value_name = "SHARE", default_value = "90%")]
    at_least: Percent,
    #[command(flatten)]
    parallel: JobsArg,
    /// Seed of the plans, such as 42 or 0x5eed
    #[arg(long, value_name = "SEED")]
    seed: Option<Seed>,
    #[command(flatten)]
    output: Output,
}

pub(super) fn main(args: &Args) -> CommandResult {
    let seed = args.seed.unwrap_or_else(sources::random_seed);
    let canaries = selftest::canaries(&store::kinds()?, seed, args.only.as_deref())?;
    if args.list {
        let width = canaries.iter().map(|canary| canary.plan.name.len()).max().unwrap_or(0);
        for Canary { plan, expected, .. } in &canaries {
            let about = format!("must show {expected}: {}", plan.target);
            print(&(text::wrapped(&format!("{:width$}  ", plan.name), &about).join("\n") + "\n"));
        }
        return Ok(ExitCode::Pass);
    }
    with_pool(args.parallel.jobs, &|pool| {
        let plans =
            canaries.iter().flat_map(|canary| [canary.plan.clone(), canary.control.clone()]);
        let targets = Targets::open(&plans.collect::<Vec<_>>(), pool.size())?;
        let batch = args.output.batch(pool, targets, "selftest".to_string(), seed, None)?;
        let min_percent = (args.at_least.fraction() * 100.0).round() as u64;
        let (results, summary) =
            selftest::run(&batch, &canaries, (args.runs, min_percent), &|line| {
                args.output.note(line)
            })?;
        let code = pool.signals.exit_code(ExitCode::of(summary.result));
        let report = Selftest {
            runs: args.runs.into(),
            jobs: pool.size().into(),
            min_percent,
            canaries: &results,
            exit: (code as u8, code.meaning()),
        };
        args.output.publish(&batch.directory.report(), &|style| text::selftest(&report, style))?;
        Ok(code)
    })
}
