//! `splitbrain explore --crash-points`: crashes a node at each of its file operations.

use std::time::Duration;

use splitbrain_reports::text;
use splitbrain_workloads::seed::Seed;

use super::output::Output;
use super::{CommandResult, number, style};
use crate::run::batch::Targets;
use crate::run::batch::selection::Part;
use crate::run::pool::Pool;
use crate::search::crash_points::{Phase, Scope, Sweep};
use crate::store;
use crate::suite::plan::PlannedRun;

/// The options of `explore` for a sweep.
#[derive(clap::Args)]
#[group(id = "sweep")]
pub(super) struct Args {
    /// Instead of searching, crash a node before and after each distinct file operation
    #[arg(long, help_heading = "Crash points")]
    #[arg(conflicts_with_all = ["runs", "shape", "shapes_from", "random", "resume"])]
    pub(super) crash_points: bool,
    /// Sweep only these phases
    #[arg(long, value_delimiter = ',', requires = "crash_points", help_heading = "Crash points")]
    phase: Vec<Phase>,
    /// Crash at the first N calls of each operation; by default at the first
    #[arg(long, value_name = "N", value_parser = number(1..=100), requires = "crash_points", help_heading = "Crash points")]
    depth: Option<u32>,
}

/// Sweeps the target of `plan`. The limits are those of the search: the time, the part of this machine, and
/// whether the first failure ends it.
pub(super) fn main(
    pool: &Pool,
    (plan, seed): (PlannedRun, Seed),
    args: &Args,
    (budget, part, until_failure): (Duration, Option<Part>, bool),
    output: &Output,
) -> CommandResult {
    let kinds = store::kinds()?;
    let (phases, depth) = (args.phase.clone(), args.depth.unwrap_or(1));
    let sweep = Sweep::new(plan, Scope { phases, depth, part, budget, until_failure }, &kinds)?;
    let targets = Targets::open(std::slice::from_ref(sweep.base()), pool.size())?;
    let batch = output.batch(pool, targets, "crash-points".to_string(), seed, None)?;
    // Only a convenience.
    batch.directory.be_latest().ok();
    let (report, code) = sweep.run(&batch, &|trial, left| {
        output.note(&text::sweep_step(trial, left, &style::file(output.style)))
    })?;
    output.publish(&batch.directory.report(), &|style| text::sweep(&report, style))?;
    Ok(code)
}
