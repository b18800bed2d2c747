//! `splitbrain selftest`: the canaries of the shipped suites, run again and again. How often is each
//! store that is broken on purpose caught, and after how long?

use std::time::Instant;

use anyhow::Context as _;
use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::measure::rate::{self, Share};
use splitbrain_reports::record::{Purpose, RunRecord, RunResult, Symptom};
use splitbrain_reports::text::{self, Broken, Power, Selftest};
use splitbrain_workloads::seed::Seed;

use super::clusters::Stop;
use super::{Ended, Failure, SelftestArgs, clusters, print};
use crate::results::directory::RunDirectory;
use crate::run::batch::{Targets, summary, write_summary};
use crate::run::evaluate::read_history;
use crate::run::trials::Bench;
use crate::suite::plan::{self, PlannedRun};
use crate::{store, suite};

/// A canary and its control.
#[derive(Clone)]
struct Pair {
    canary: PlannedRun,
    control: PlannedRun,
}

pub(super) fn main(args: &SelftestArgs) -> Ended {
    let seed = args.seed.unwrap_or_else(super::plan::fresh);
    if args.list {
        let pairs = pairs(seed, args.only.as_deref())?;
        print(&listed(pairs.iter().map(|pair| &pair.canary)));
        return Ok(ExitCode::Pass);
    }
    let prepare = || {
        let pairs = pairs(seed, args.only.as_deref())?;
        let plans: Vec<PlannedRun> =
            pairs.iter().flat_map(|pair| [pair.canary.clone(), pair.control.clone()]).collect();
        let targets = Targets::open(&plans, args.jobs)?;
        Ok((pairs, targets))
    };
    clusters::with(args.jobs, prepare, async |(pairs, targets), lanes, stop| {
        let began = Instant::now();
        let (directory, origin) = args.output.folder("selftest", seed, None)?;
        let summarized = |runs| summary("selftest", &origin, &directory, runs, pairs.len(), began);
        // What is left if somebody kills this process.
        write_summary(&directory, &summarized(Vec::new()))?;
        let attempts = directory.clone();
        let bench = Bench {
            targets: &targets,
            lanes,
            directory: attempts,
            origin: origin.clone(),
            interrupt: stop.asked(),
        };
        let work = tested(&bench, &pairs, args, stop);
        let Some(stores) = stop.unless_insisted(work).await else {
            return Ok(ExitCode::Undecided);
        };
        let (stores, runs) = stores?;
        let summary = summarized(runs);
        write_summary(&directory, &summary)?;
        let code = stop.outcome(ExitCode::of(summary.result));
        let printed = Selftest {
            asked: args.runs.into(),
            at_a_time: args.jobs.into(),
            at_least: at_least(args),
            stores: &stores,
            exit: (code as u8, code.meaning()),
        };
        args.output.leave(&directory.report(), |style| text::selftest(&printed, style))?;
        Ok(code)
    })
}

/// A line or two for each canary: what its store is, and what it must show.
fn listed<'a>(canaries: impl Iterator<Item = &'a PlannedRun> + Clone) -> String {
    let width = canaries.clone().map(|canary| canary.name.len()).max().unwrap_or(0);
    let lines = canaries.flat_map(|canary| {
        let shows = canary.expect.anomaly().map_or("nothing", |kind| kind.name());
        let text = format!("must show {shows}: {}", canary.target);
        text::wrapped(&format!("{:width$}  ", canary.name), &text)
    });
    lines.map(|line| line + "\n").collect()
}

/// The least rate in whole percent.
fn at_least(args: &SelftestArgs) -> u64 {
    (args.at_least.fraction() * 100.0).round() as u64
}

/// The canaries of the shipped suites that match, planned.
fn pairs(seed: Seed, only: Option<&str>) -> Result<Vec<Pair>, Failure> {
    let kinds = store::kinds()?;
    let mut pairs = Vec::new();
    for (name, text) in suite::canaries() {
        let suite = suite::parse(name, text, &kinds)
            .map_err(|error| Failure::new(ExitCode::HarnessBug, error.to_string()))?;
        // Nothing in one suite may match what is in the other.
        let Ok(runs) = plan::expand(&suite, &kinds, seed, only) else { continue };
        for canary in runs.iter().filter(|run| run.expect.anomaly().is_some()) {
            let control = runs
                .iter()
                .find(|run| matches!(&run.purpose, Purpose::Control { of } if *of == canary.name));
            let control = control.context("a canary is planned with its control")?;
            pairs.push(Pair { canary: canary.clone(), control: control.clone() });
        }
    }
    match pairs.is_empty() {
        false => Ok(pairs),
        true => Err(Failure::usage(format!(
            "no canary matches `{}`\n  = help: canaries are the runs with `expect` in \
             workloads/suites/seeded-bugs.yaml and protections.yaml",
            only.unwrap_or("*")
        ))),
    }
}

/// Runs every canary so often and its control once. The second value has one run for each, which stands
/// for all of them.
async fn tested(
    bench: &Bench<'_>,
    pairs: &[Pair],
    args: &SelftestArgs,
    stop: &Stop,
) -> anyhow::Result<(Vec<Broken>, Vec<RunRecord>)> {
    let (mut stores, mut runs) = (Vec::new(), Vec::new());
    for Pair { canary, control } in pairs {
        if *stop.asked().borrow() {
            break;
        }
        let Some(expected) = canary.expect.anomaly() else { continue };
        let symptom = Symptom::Anomaly(expected);
        let mut broken = Broken {
            name: canary.name.clone(),
            expected,
            caught: Share::default(),
            undecided: 0,
            after: Vec::new(),
            accused: Share::default(),
        };
        let mut worst = RunResult::Undecided;
        let mut shown: Option<RunRecord> = None;
        times(bench, canary, args.runs, |record, directory| {
            worst = worst.max(trouble(record));
            // One run is kept to be looked at, rather one that went wrong.
            let is_shown = match &shown {
                None => true,
                Some(shown) => shown.result == RunResult::Pass && record.result != RunResult::Pass,
            };
            if is_shown {
                shown = Some(record.clone());
            }
            match symptom.shows(record) {
                Some(caught) => broken.caught.add(caught),
                None => broken.undecided += 1,
            }
            let history = read_history(&directory.history()).ok();
            broken.after.extend(
                history.and_then(|history| rate::first_anomaly(record, &history, &symptom)),
            );
            is_shown
        })
        .await?;
        times(bench, control, 1, |record, _| {
            worst = worst.max(trouble(record));
            if let Some(accused) = Symptom::Anything.shows(record) {
                broken.accused.add(accused);
            }
            false
        })
        .await?;
        args.output.say(&format!("{}: found {expected} in {}", broken.name, broken.caught));
        let result = match broken.power(at_least(args)) {
            Power::Enough => RunResult::Pass,
            Power::TooLittle => RunResult::Fail,
            Power::Unknown => worst,
        };
        let (name, why) = (canary.name.clone(), format!("found {expected} in {}", broken.caught));
        runs.extend(shown.map(|shown| RunRecord { name, result, why, ..shown }));
        stores.push(broken);
    }
    Ok((stores, runs))
}

/// What befell a run that it is not to blame for.
fn trouble(record: &RunRecord) -> RunResult {
    match record.result {
        RunResult::Environment | RunResult::HarnessBug => record.result,
        _ => RunResult::Pass,
    }
}

/// Runs one plan so often. The folders of runs that came out as they should are removed, unless `watch`
/// wants them.
async fn times(
    bench: &Bench<'_>,
    plan: &PlannedRun,
    times: u32,
    mut watch: impl FnMut(&RunRecord, &RunDirectory) -> bool,
) -> anyhow::Result<()> {
    let mut numbers = 0..times;
    let may_start = || numbers.next().is_some();
    let watched = |record: &RunRecord, directory: &RunDirectory| {
        if !watch(record, directory) && record.result == RunResult::Pass {
            directory.remove()?;
        }
        Ok(false)
    };
    bench.repeat(&plan.name, plan, may_start, watched).await
}
