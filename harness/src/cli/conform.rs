//! `splitbrain driver conform`: runs the conformance tests for a store's driver.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use splitbrain_campaign::suite::SuiteRun;
use splitbrain_history::seed::Seed;
use splitbrain_record::{Diagnostic, ExitCode};
use splitbrain_runner::batch::Targets;
use splitbrain_runner::suite::{conformance, plan};
use splitbrain_targets::KnownTargets;
use splitbrain_targets::loading::{TargetSpec, standalone};

use super::failure::{CommandResult, Failure};
use super::output::Output;
use super::pool::with_pool;
use super::sources;

#[derive(clap::Args)]
pub(super) struct Args {
    /// Target name, target file, or suite file
    target: PathBuf,
    /// Run only the tests whose names match; `*` matches any text
    #[arg(long, value_name = "GLOB")]
    only: Option<String>,
    /// Seed for the plans, such as 42 or 0x5eed; by default a random one
    #[arg(long, value_name = "SEED")]
    seed: Option<Seed>,
    #[command(flatten)]
    output: Output,
}

pub(super) fn main(args: &Args, verbose: bool) -> CommandResult {
    let kinds = splitbrain_targets::kinds()?;
    let target = load_target(&args.target, &kinds)?;
    let suite = conformance::suite(&target, &kinds).map_err(|why| {
        Failure::usage(Diagnostic::new(
            format!("the conformance test of `{}` is invalid: {why}", target.kind),
            "docs/guides/drivers.md explains the key `conformance`",
        ))
    })?;

    let seed = args.seed.unwrap_or_else(sources::random_seed);
    let runs = plan::expand(&suite, &kinds, seed, args.only.as_deref()).map_err(Failure::usage)?;

    with_pool(1, &|pool| {
        let targets = Targets::open(&runs, 1)?;
        let batch = args.output.batch(pool, targets, suite.suite.clone(), seed, None)?;
        batch.directory.link_as_latest().context("cannot link `latest` to the new results")?;

        let (summary, batch) = SuiteRun::complete(batch, &runs, args.output.progress())?;
        args.output.publish_suite(&batch.directory, &summary, verbose)?;
        Ok(ExitCode::from_result(summary.result))
    })
}

/// Loads the target to test. A target name takes precedence over a shipped suite with the same
/// name.
fn load_target(path: &Path, kinds: &KnownTargets) -> Result<TargetSpec, Failure> {
    let named = TargetSpec::named_with_version(&path.to_string_lossy());
    if kinds.get(&named.kind).is_some() {
        return Ok(named);
    }
    if let Some(text) = standalone::text_of(path) {
        return standalone::parse(path, &text, kinds)
            .map_err(|error| Failure::invalid_document(&error));
    }

    let (mut suite, _) = sources::load_one(Some(path), None)?;
    let target = suite.target.or_else(|| suite.tests.swap_remove(0).target);
    Ok(target.expect("every run of a valid suite has a target"))
}
