//! `splitbrain cluster up`: the target of a run behind its links, left for curl.

use std::sync::Arc;

use splitbrain_reports::judge::ExitCode;
use splitbrain_workloads::seed::Seed;

use super::{
    ClusterCommand, ClusterUpArgs, Ended, Failure, Output, clusters, plan, print, say, sources,
};
use crate::run::Surroundings;
use crate::run::batch::Targets;
use crate::run::interactive::{Endpoint, stand};
use crate::run::recording::Listener;
use crate::store;
use crate::store::description::Description;
use crate::store::spec::TargetKind;
use crate::suite::Suite;
use crate::suite::plan::PlannedRun;

pub(super) fn main(command: ClusterCommand) -> Ended {
    match command {
        ClusterCommand::Up(args) => up(&args),
    }
}

fn up(args: &ClusterUpArgs) -> Ended {
    let prepare = || {
        let kinds = store::kinds()?;
        let (suite, seed) = sources::one(args.suite.as_deref(), args.seed)?;
        let chosen = chosen(&suite, &kinds, seed, args.only.as_deref())?;
        let targets = Targets::open(std::slice::from_ref(&chosen), 1)?;
        Ok((suite.suite, seed, chosen, targets))
    };
    clusters::with(1, prepare, async |(suite, seed, chosen, targets), lanes, stop| {
        let (target, record) = targets.of(&chosen);
        let output = Output { out: args.out.clone(), quiet: false, drawing: args.drawing };
        // In use for as long as this lives.
        let (folder, _) = output.folder(&format!("{suite}-cluster"), seed, None)?;
        let directory = folder.run(&chosen.name);
        let progress = output.progress();
        progress.run_begins(1, 1, &chosen, record);
        let listener: Listener = {
            let progress = Arc::clone(&progress);
            Box::new(move |at, event, ok| progress.event(at, event, ok))
        };
        let surroundings = Surroundings {
            target: Arc::clone(target),
            processes: Arc::clone(&lanes[0]),
            directory: directory.clone(),
            listener,
            interrupt: stop.asked(),
        };
        let description = target.description();
        let open =
            |endpoints: &[Endpoint]| print(&(told(endpoints, description) + &to_come(&chosen)));
        let work = stand(&chosen, surroundings, open);
        match stop.unless_insisted(work).await {
            // Most likely it was still starting.
            Some(Err(error)) if *stop.asked().borrow() => {
                say(&format!("{error:#}"));
                Ok(ExitCode::Undecided)
            }
            Some(Err(error)) => Err(Failure::new(
                ExitCode::Environment,
                format!("error: {error:#}\n  = help: see {}", directory.path().display()),
            )),
            Some(Ok(())) | None => Ok(ExitCode::Undecided),
        }
    })
}

/// The run of a suite that is meant: the one of exactly this name, or the first.
pub(super) fn chosen(
    suite: &Suite,
    kinds: &[TargetKind],
    seed: Seed,
    only: Option<&str>,
) -> Result<PlannedRun, Failure> {
    let runs = plan::expand(suite, kinds, seed, None)?;
    let names: Vec<String> = runs.iter().map(|run| run.name.clone()).collect();
    let wanted = |run: &PlannedRun| only.is_none_or(|only| run.name == only);
    runs.into_iter().find(wanted).ok_or_else(|| {
        Failure::usage(format!(
            "--only: the suite {} has no run \"{}\"\n  = help: expected one of {}",
            suite.suite,
            only.unwrap_or_default(),
            names.join(", ")
        ))
    })
}

/// One line for each: its name, its address, and whether it leads. Then lines to copy, which use the leader.
fn told(endpoints: &[Endpoint], description: &Description) -> String {
    let scheme = match description {
        Description { driver: Some(_), .. } => "",
        Description { tls: true, .. } => "https://",
        _ => "http://",
    };
    let widest = endpoints.iter().map(|it| it.name.len()).max().unwrap_or(0);
    let line = |endpoint: &Endpoint| {
        let leads = if endpoint.leads { "  leader" } else { "" };
        format!("{:widest$}  {scheme}{}{leads}\n", endpoint.name, endpoint.address)
    };
    let mut text: String = endpoints.iter().map(line).collect();
    let Some(asked) = endpoints.iter().find(|it| it.leads).or(endpoints.first()) else {
        return text;
    };
    if !asked.to_try.is_empty() {
        text.push_str(&format!("\nTry it:\n  {}\n", asked.to_try.join("\n  ")));
    }
    text
}

/// What will happen to the cluster while it is used.
fn to_come(run: &PlannedRun) -> String {
    match run.faults.first() {
        None => "\nIt stays up until Ctrl-C.\n".to_string(),
        Some(first) => {
            format!("\nIt stays up until Ctrl-C. Its first fault comes {}.\n", first.start)
        }
    }
}
