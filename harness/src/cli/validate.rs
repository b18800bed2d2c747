//! `splitbrain validate`: prints all errors of suites and descriptions without running them.

use std::path::PathBuf;

use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::{text, units};
use splitbrain_workloads::seed::Seed;

use super::{CommandResult, Failure, print, sources, style};
use crate::run::batch::machine;
use crate::store::loading::standalone;
use crate::store::{self};
use crate::suite::plan;
use crate::testbed::ssh::HostName;

#[derive(clap::Args)]
pub(super) struct Args {
    /// Files with suites or descriptions, or `-` for a suite on stdin; by default the built-in release suite
    suite: Vec<PathBuf>,
    /// Validate the suites for these machines, as in `run --hosts`, without connecting to them
    #[arg(long, value_name = "A,B,C", value_delimiter = ',')]
    hosts: Vec<HostName>,
}

pub(super) fn main(args: &Args) -> CommandResult {
    let kinds = store::kinds()?;
    let mut lines = String::new();
    let mut errors = Vec::new();

    let mut paths = Vec::new();
    for path in &args.suite {
        match standalone::text_of(path).map(|text| standalone::parse(path, &text, &kinds)) {
            Some(Ok(_)) => lines.push_str(&format!("ok: {}, a description\n", path.display())),
            Some(Err(error)) => errors.push(error.render(style::stderr_color())),
            None => paths.push(path.clone()),
        }
    }

    let has_only_descriptions = paths.is_empty() && !args.suite.is_empty();
    let (suites, failure) =
        if has_only_descriptions { (Vec::new(), None) } else { sources::load_valid(&paths)? };
    errors.extend(failure.map(|failure| failure.text));

    for (mut suite, _) in suites {
        if !args.hosts.is_empty() {
            suite.hosts = args.hosts.clone();
        }
        // The number of runs does not depend on the seed.
        let planned = plan::expand(&suite, &kinds, Seed(0), None).map_err(Failure::usage)?;
        let refusal = planned.iter().find_map(|run| {
            let description = run.target.kind_in(&kinds)?.with(&run.target.all_settings()).ok()?;
            run.refusal_of_hosts(&description)
        });
        if let Some(why) = refusal {
            let refusal =
                Failure::usage(format!("{}: {why}\n  = help: see docs/hosts.md", suite.suite));
            errors.push(refusal.text);
            continue;
        }
        let has_controls = planned.len() > suite.runs.len();
        let controls = if has_controls { ", controls and fault-free runs included" } else { "" };
        let runs = units::counted(planned.len() as u64, "run");
        lines.push_str(&format!("ok: {}, {runs}{controls}\n", suite.suite));
        let obstacle =
            planned.iter().find_map(|run| machine::obstacle(run, run.target.kind_in(&kinds)?));
        if let Some(obstacle) = obstacle {
            lines.push_str(&format!("but it cannot run on this machine: {obstacle}\n"));
        }
    }
    print(&text::fitted(&lines));
    if !errors.is_empty() {
        return Err(Failure::new(ExitCode::Usage, errors.join("\n")));
    }
    Ok(ExitCode::Pass)
}
