//! `splitbrain cluster up`: starts a store, and lets the user send it requests and faults.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde_json::{Value as Json, json};
use splitbrain_history::seed::Seed;
use splitbrain_record::{ExitCode, RunResult, SuitePlan};
use splitbrain_runner::batch::Targets;
use splitbrain_runner::pool::Pool;
use splitbrain_runner::suite::Suite;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::settings::{self, Assignment};
use splitbrain_targets::KnownTargets;
use splitbrain_targets::description::Description;

use super::editor::SavedTerminal;
use super::prompt::{self, Exit};
use crate::cli::failure::{CommandResult, Failure};
use crate::cli::output::Output;
use crate::cli::pool::with_pool;
use crate::cli::style::StyleArgs;
use crate::cli::{sources, subject};

#[derive(clap::Args)]
pub(in crate::cli) struct Args {
    /// Target name (see `splitbrain list targets`), target file, or suite file; by default the built-in
    /// store
    #[arg(default_value = "store", hide_default_value = true)]
    store: PathBuf,
    /// Override a store setting, such as profile=async or nodes=5
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<Assignment>,
    /// With a suite: the test whose target to start; by default the first
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Seed for random choices, such as which follower a fault hits
    #[arg(long, value_name = "SEED")]
    seed: Option<Seed>,
    /// Directory for the results
    #[arg(long, value_name = "DIR", default_value = "runs")]
    out: PathBuf,
    #[command(flatten)]
    style: StyleArgs,
}

pub(in crate::cli) fn main(args: &Args, verbose: bool) -> CommandResult {
    with_pool(1, &|pool| {
        let seed = args.seed.unwrap_or_else(sources::random_seed);
        let plan = plan(args, seed, &splitbrain_targets::kinds()?)?;
        let targets = Targets::open(std::slice::from_ref(&plan), 1)?;
        let output = Output { out: args.out.clone(), quiet: false, style: args.style };
        let batch = output.batch(pool, targets, "cluster".to_string(), seed, None)?;

        output.note(&format!("starting {}", plan.target));
        let terminal = SavedTerminal::new();
        let scheme = scheme(batch.targets.get(&plan).target.description());
        let (prompt, exited) = prompt::start(scheme);
        let record = batch.run_by_hand(pool, plan, prompt)?;
        drop(terminal);

        if let Some(code) = code_without_report(record.result, exited.try_recv().ok(), pool) {
            batch.directory.remove().context("cannot remove the cluster's directory")?;
            return Ok(code);
        }

        batch.directory.link_as_latest().context("cannot link `latest` to the new results")?;
        let summary =
            batch.conclude(batch.summary(SuitePlan::for_tests([&record.name]), vec![record]))?;
        output.publish_suite(&batch.directory, &summary, verbose)?;
        Ok(ExitCode::from_result(summary.result))
    })
}

/// Returns the exit code if we should exit without a report, or `None` if we should report the
/// run's results. `exit` is `None` if the run ended before the prompt did.
fn code_without_report(result: RunResult, exit: Option<Exit>, pool: &Pool) -> Option<ExitCode> {
    if result == RunResult::Environment {
        return None;
    }

    match exit {
        Some(Exit::Check) => None,
        Some(Exit::Quit) => Some(ExitCode::Pass),
        Some(Exit::QuitAfterError) => Some(ExitCode::Usage),
        Some(Exit::Interrupted) => Some(ExitCode::Interrupted),
        None if pool.signals.is_interrupted() => Some(ExitCode::Undecided),
        None => None,
    }
}

/// Returns a plan without faults. It uses the `register` workload if the store supports registers.
fn plan(args: &Args, seed: Seed, kinds: &KnownTargets) -> Result<PlannedRun, Failure> {
    let run = cluster_keys(&args.store, args.only.as_deref(), seed, kinds)?;
    let adapt = |suite| apply_settings(suite, &args.set, kinds);
    let suite = subject::suite_with_any_workload("by-hand", &run, kinds, &adapt)?;
    sources::plan_one(&suite, seed, None)
}

/// Applies `--set`, and checks that the suite is still valid.
fn apply_settings(
    suite: Suite,
    set: &[Assignment],
    kinds: &KnownTargets,
) -> Result<Suite, Failure> {
    let (suite, _) = settings::apply(suite, set, kinds).map_err(Failure::usage)?;
    settings::check(&suite, kinds).map_err(Failure::usage)?;
    Ok(suite)
}

/// Returns the test keys that describe the cluster.
fn cluster_keys(
    store: &Path,
    only: Option<&str>,
    seed: Seed,
    kinds: &KnownTargets,
) -> Result<Json, Failure> {
    if !sources::is_suite(store, kinds) {
        return Ok(json!({ "target": store.display().to_string() }));
    }

    let (suite, _) = sources::load_one(Some(store), None)?;
    let plan = sources::plan_one(&suite, seed, only)?;

    let mut run = json!({ "target": plan.target });
    if let Some(level) = plan.consistency {
        run["consistency"] = json!(level);
    }
    if let Some(written) = suite.tests.iter().find(|run| run.name == plan.name())
        && let Some(regions) = &written.regions
    {
        run["regions"] = json!(regions);
    }
    Ok(run)
}

/// Returns the URL scheme to print before a node's address, or nothing if clients use a driver.
fn scheme(description: &Description) -> &'static str {
    if description.client.driver.is_some() {
        ""
    } else if description.client.tls {
        "https://"
    } else {
        "http://"
    }
}
