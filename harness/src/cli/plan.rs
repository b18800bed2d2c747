//! `splitbrain plan`: what would be done, without doing it.

use std::collections::BTreeSet;

use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::text;
use splitbrain_workloads::seed::Seed;

use super::{Ended, Failure, PlanArgs, print, sources};
use crate::store;
use crate::store::spec::TargetKind;
use crate::suite::Suite;
use crate::suite::plan::{self, PlannedRun};

pub(super) fn main(args: &PlanArgs) -> Ended {
    let (suite, seed) = sources::one(args.suite.as_deref(), args.seed)?;
    let kinds = store::kinds()?;
    let runs = expand(&suite, &kinds, seed, args.only.as_deref())?;
    let others: BTreeSet<String> = runs.iter().filter_map(|run| beside(run, &kinds)).collect();
    let others = others.into_iter().map(|line| format!("\n{line}\n")).collect::<String>();
    let plans = plan::render(&suite.suite, &runs);
    print(&text::fitted(&format!("seed {seed}\n{plans}{others}")));
    Ok(ExitCode::Pass)
}

/// Which numbers of nodes mean other processes of the target, if any do.
fn beside(run: &PlannedRun, kinds: &[TargetKind]) -> Option<String> {
    let spec = &run.target;
    let kind = kinds.iter().find(|kind| kind.name == spec.kind)?;
    let others = kind.description.beside(spec.nodes + spec.spares());
    let names: Vec<String> = others.iter().map(|(node, it)| format!("{node} is {it}")).collect();
    let line = text::wrapped(&format!("{}: ", kind.name), &names.join(", "));
    (!names.is_empty()).then(|| line.join("\n"))
}

/// The seed of a suite's plans: the command line's, the suite's own, or a fresh one.
pub(super) fn seed(asked: Option<Seed>, suite: &Suite) -> Seed {
    asked.or(suite.seed).unwrap_or_else(fresh)
}

/// A seed nobody has asked for: the time, folded to what can be typed again.
pub(super) fn fresh() -> Seed {
    let now = chrono::Local::now();
    Seed(u64::from(now.timestamp_subsec_nanos()) ^ (now.timestamp() as u64 & 0xffff_ffff))
}

/// The concrete runs of a suite.
pub(super) fn expand(
    suite: &Suite,
    kinds: &[TargetKind],
    seed: Seed,
    only: Option<&str>,
) -> Result<Vec<PlannedRun>, Failure> {
    plan::expand(suite, kinds, seed, only).map_err(Failure::usage)
}
