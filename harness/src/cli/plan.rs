//! `splitbrain plan`: prints a suite's plans without running them.

use std::collections::BTreeSet;
use std::path::PathBuf;

use splitbrain_campaign::standard::FAILOVER_ASSUMED;
use splitbrain_history::seed::Seed;
use splitbrain_record::ExitCode;
use splitbrain_reports::text;
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_runner::suite::{self, Suite};
use splitbrain_targets::KnownTargets;

use super::failure::{CommandResult, Failure};
use super::screen::print;
use super::{sources, subject};

#[derive(clap::Args)]
pub(super) struct Args {
    /// Suite or target; by default the built-in release suite
    suite: Option<PathBuf>,
    /// Seed for the plans, such as 42 or 0x5eed; by default the seed in the suite, or a random one
    #[arg(long, value_name = "SEED")]
    seed: Option<Seed>,
    /// Show only the tests whose names match; `*` matches any text
    #[arg(long, value_name = "GLOB")]
    only: Option<String>,
    /// Print the target's standard suite as YAML that you can edit
    #[arg(long, requires = "suite", conflicts_with_all = ["seed", "only"])]
    standard: bool,
}

pub(super) fn main(args: &Args) -> CommandResult {
    let kinds = splitbrain_targets::kinds()?;
    let assumption = format!("These lengths assume that a failover takes {FAILOVER_ASSUMED}.");
    if args.standard
        && let Some(path) = &args.suite
    {
        let suite = Suite { standard: true, ..sources::load_store(path, &kinds)?.suite };
        let header = [format!("The standard suite. {assumption}")];
        print(&suite::write(&subject::with_standard_tests(suite, &kinds)?, &header));
        return Ok(ExitCode::Pass);
    }

    let (suite, seed) = sources::load_one(args.suite.as_deref(), args.seed)?;
    let is_standard = suite.has_standard_tests();
    let suite = subject::with_standard_tests(suite, &kinds)?;
    let runs = plan::expand(&suite, &kinds, seed, args.only.as_deref()).map_err(Failure::usage)?;

    let mut output = format!("seed {seed}\n{}", plan::render(&suite.suite, &runs));
    let legends: BTreeSet<String> = runs.iter().filter_map(|run| legend(run, &kinds)).collect();
    for legend in legends {
        output += &format!("\n{legend}\n");
    }

    if is_standard {
        output += &format!("\n{assumption} `splitbrain run` measures it.\n");
    }

    print(&text::fitted(&output));
    Ok(ExitCode::Pass)
}

/// Explains the node ids that stand for sidecars and services, if the target has any.
fn legend(run: &PlannedRun, kinds: &KnownTargets) -> Option<String> {
    let spec = &run.target;
    let kind = kinds.get(&spec.kind)?;
    let sidecars = spec.processes(false).names();
    let names: Vec<String> =
        sidecars.iter().map(|(node, name)| format!("{node} is {name}")).collect();
    if names.is_empty() {
        return None;
    }

    let lines = text::wrapped(&format!("{}: ", kind.name()), &names.join(", "));
    Some(lines.join("\n"))
}
