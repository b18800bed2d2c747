//! `splitbrain validate`: reads suites, says everything that is wrong with them, runs nothing.

use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::units;
use splitbrain_workloads::seed::Seed;

use super::{Ended, ValidateArgs, plan, print, sources};
use crate::run::machine;
use crate::store;

pub(super) fn main(args: &ValidateArgs) -> Ended {
    let kinds = store::kinds()?;
    let (suites, failure) = sources::sorted(&args.suite)?;
    let mut text = String::new();
    for (suite, _) in suites {
        // Whatever the seed, a suite has as many runs.
        let planned = plan::expand(&suite, &kinds, Seed(0), None)?;
        let has_controls = planned.len() > suite.runs.len();
        let controls = if has_controls { ", controls and fault-free runs included" } else { "" };
        let runs = units::counted(planned.len() as u64, "run");
        text.push_str(&format!("ok: {}, {runs}{controls}\n", suite.suite));
        let forbidden = planned
            .iter()
            .find_map(|run| machine::forbids(run, &run.target.kind_in(&kinds)?.description));
        if let Some(unusable) = forbidden {
            text.push_str(&format!("but it cannot run on this machine: {unusable}\n"));
        }
    }
    print(&splitbrain_reports::text::fitted(&text));
    failure.map_or(Ok(ExitCode::Pass), Err)
}
