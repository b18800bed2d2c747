//! `splitbrain cluster up`: starts the cluster of a run for use by other programs, such as curl.
//! `splitbrain cluster show`: prints how that cluster would be started.

use std::path::{Path, PathBuf};

use splitbrain_reports::judge::ExitCode;
use splitbrain_workloads::seed::Seed;

use super::output::Output;
use super::style::StyleArgs;
use super::{CommandResult, Failure, eprint, print, sources, with_pool};
use crate::results::directory::SuiteDirectory;
use crate::run::batch::{Targets, selection};
use crate::run::interactive::Endpoint;
use crate::store;
use crate::store::description::Description;
use crate::suite::plan::PlannedRun;
use crate::suite::settings::{self, Assignment};
use crate::testbed::cluster::preview;

#[derive(clap::Subcommand)]
pub(super) enum Command {
    /// Start the cluster, print the address of each node, and inject the run's faults until Ctrl-C
    Up(Args),
    /// Print the commands and files of each node with all names filled in, and start nothing
    Show(ShowArgs),
}

#[derive(clap::Args)]
pub(super) struct ShowArgs {
    /// Suite file; by default the built-in release suite
    suite: Option<PathBuf>,
    /// Name of the run; by default the first run of the suite
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Override a setting of the store, as `splitbrain run --set` does
    #[arg(long, value_name = "NAME=VALUE")]
    set: Vec<Assignment>,
}

#[derive(clap::Args)]
pub(super) struct Args {
    /// Suite file; by default the built-in release suite
    suite: Option<PathBuf>,
    /// Name of the run; by default the first run of the suite
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// Seed of the plan
    #[arg(long, value_name = "SEED")]
    seed: Option<Seed>,
    /// Directory for the results
    #[arg(long, value_name = "DIR", default_value = "runs")]
    out: PathBuf,
    #[command(flatten)]
    style: StyleArgs,
}

pub(super) fn main(args: &Args) -> CommandResult {
    with_pool(1, &|pool| {
        let (suite, seed) = sources::load_one(args.suite.as_deref(), args.seed)?;
        let plan = sources::plan_one(&suite, seed, args.only.as_deref())?;
        let targets = Targets::open(std::slice::from_ref(&plan), 1)?;
        let output = Output { out: args.out.clone(), quiet: false, style: args.style };
        let batch = output.batch(pool, targets, format!("{}-cluster", suite.suite), seed, None)?;
        let description = batch.targets.of(&plan).0.description();
        let announce =
            |nodes: &[Endpoint]| print(&(addresses(nodes, description) + &outlook(&plan)));
        match batch.serve(&plan, output.progress(), Box::new(announce)) {
            Ok(Ok(())) | Err(_) => {}
            // The cluster was probably still starting.
            Ok(Err(error)) if pool.signals.is_interrupted() => eprint(&format!("{error:#}")),
            Ok(Err(error)) => {
                let directory = batch.directory.run(&plan.name);
                let text =
                    format!("error: {error:#}\n  = help: see {}", directory.path().display());
                return Err(Failure::new(ExitCode::Environment, text));
            }
        }
        Ok(ExitCode::Undecided)
    })
}

pub(super) fn show(args: &ShowArgs) -> CommandResult {
    with_pool(1, &|pool| {
        let (suite, seed) = sources::load_one(args.suite.as_deref(), None)?;
        let kinds = store::kinds()?;
        let (mut suite, _) = settings::apply(suite, &args.set, &kinds).map_err(Failure::usage)?;
        if !args.set.is_empty() {
            // The settings need not suit the other runs.
            match &args.only {
                Some(name) => selection::retain_matching(&mut suite, &kinds, name)?,
                None => suite.runs.truncate(1),
            }
            settings::check(&suite, &kinds).map_err(Failure::usage)?;
        }
        let plan = sources::plan_one(&suite, seed, args.only.as_deref())?;
        let target = store::open(&plan.target)?;
        let directory = SuiteDirectory::at(Path::new("runs/latest")).run(&plan.name);
        let Ok(text) = pool.block_on(preview(&target, &directory)) else {
            return Ok(ExitCode::Undecided);
        };
        print(&format!("{}: {}\n\n{}", plan.name, plan.target, text?));
        Ok(ExitCode::Pass)
    })
}

/// Lists the endpoints, followed by example commands for the leader.
fn addresses(endpoints: &[Endpoint], description: &Description) -> String {
    let scheme = match description {
        Description { driver: Some(_), .. } => "",
        Description { tls: true, .. } => "https://",
        _ => "http://",
    };
    let width = endpoints.iter().map(|endpoint| endpoint.name.len()).max().unwrap_or(0);
    let line = |Endpoint { name, address, is_leader, .. }: &Endpoint| {
        format!("{name:width$}  {scheme}{address}{}\n", if *is_leader { "  leader" } else { "" })
    };
    let mut text: String = endpoints.iter().map(line).collect();
    let leader = endpoints.iter().find(|endpoint| endpoint.is_leader).or(endpoints.first());
    if let Some(leader) = leader.filter(|leader| !leader.examples.is_empty()) {
        text.push_str(&format!("\nTry it:\n  {}\n", leader.examples.join("\n  ")));
    }
    text
}

/// Tells the user how to stop the cluster and when the first fault begins.
fn outlook(run: &PlannedRun) -> String {
    let fault = run.faults.first().map(|first| format!(" Its first fault comes {}.", first.start));
    format!("\nIt stays up until Ctrl-C.{}\n", fault.unwrap_or_default())
}
