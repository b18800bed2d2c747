//! `splitbrain cluster`: `up` starts a store for interactive use, and `show` prints how a cluster
//! would be started.
//!
//! For example, `splitbrain cluster up` starts the built-in store and shows a prompt. There you can
//! write a key, kill the leader, and then type `check` to judge what happened.

mod editor;
mod prompt;
pub(super) mod up;

use std::path::{Path, PathBuf};

use splitbrain_record::ExitCode;
use splitbrain_results::directory::SuiteDirectory;
use splitbrain_runner::batch::selection;
use splitbrain_runner::suite::Suite;
use splitbrain_runner::suite::settings::{self, Assignment};
use splitbrain_targets::resolved::open_to_show;
use splitbrain_testbed::cluster::preview;

use super::failure::{CommandResult, Failure};
use super::pool::with_pool;
use super::screen::print;
use super::sources;

#[derive(clap::Subcommand)]
pub(super) enum ClusterAction {
    /// Start a store, and send it requests and faults from a prompt
    Up(up::Args),
    /// Print each node's commands and files with all names filled in, without starting anything
    Show(ShowArgs),
}

#[derive(clap::Args)]
pub(super) struct ShowArgs {
    /// Suite file; by default the built-in release suite
    suite: Option<PathBuf>,
    /// Test name; by default the suite's first test
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Override a store setting, as `splitbrain run --set` does
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<Assignment>,
}

pub(super) fn show(args: &ShowArgs) -> CommandResult {
    with_pool(1, &|pool| {
        let (suite, seed) = sources::load_one(args.suite.as_deref(), None)?;
        let suite = apply_settings(suite, args)?;
        let plan = sources::plan_one(&suite, seed, args.only.as_deref())?;

        let target = open_to_show(&plan.target)?;
        let directory = SuiteDirectory::at(Path::new("runs/latest")).run(&plan.name());
        let Ok(text) = pool.block_on(preview(&target, &directory)) else {
            return Ok(ExitCode::Undecided);
        };

        print(&format!("{}: {}\n\n{}", plan.id, plan.target, text?));
        Ok(ExitCode::Pass)
    })
}

/// Applies `--set`, and validates the settings for the test that we will show.
fn apply_settings(suite: Suite, args: &ShowArgs) -> Result<Suite, Failure> {
    let kinds = splitbrain_targets::kinds()?;
    let (mut suite, _) = settings::apply(suite, &args.set, &kinds).map_err(Failure::usage)?;
    if args.set.is_empty() {
        return Ok(suite);
    }

    // The settings don't have to be valid for the other tests.
    match &args.only {
        Some(name) => selection::retain_matching(&mut suite, &kinds, std::slice::from_ref(name))?,
        None => suite.tests.truncate(1),
    }
    settings::check(&suite, &kinds).map_err(Failure::usage)?;
    Ok(suite)
}
