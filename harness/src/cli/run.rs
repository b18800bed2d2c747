//! `splitbrain run`: runs suites and prints their reports.

use std::path::PathBuf;

use anyhow::anyhow;
use splitbrain_reports::judge::{self, ExitCode};
use splitbrain_reports::record::{PartRecord, Purpose, RunResult, Scenario, SuiteRecord};
use splitbrain_reports::units;
use splitbrain_workloads::seed::Seed;
use splitbrain_workloads::verdict::Verdict;

use super::output::Output;
use super::{CommandResult, Failure, database, eprint, number, sources, with_pool};
use crate::results::sparse::on_disk;
use crate::run::batch::selection::{self, Part};
use crate::run::batch::{Batch, Targets};
use crate::run::pool::{Aborted, Pool};
use crate::store;
use crate::store::KnownTargets;
use crate::suite::alternatives::{Alternatives, TRIES_MAX};
use crate::suite::plan::{self, PlannedRun};
use crate::suite::settings::{self, Assignment};
use crate::suite::stop::Stop;
use crate::suite::{Suite, scenarios};
use crate::testbed::ssh::HostName;

/// The size in bytes of `--out` above which the command suggests `prune`. It never removes results
/// itself, because they may be the only evidence of a rare failure.
const LARGE: u64 = 1 << 30;

#[derive(clap::Args)]
pub(super) struct Args {
    /// Suite files, or names from `splitbrain list suites`; by default the built-in release suite
    suite: Vec<PathBuf>,
    /// Run only the runs whose name matches; `*` matches any text. A canary includes its control
    /// and its fault-free run
    #[arg(long, value_name = "GLOB", help_heading = "Selection")]
    only: Option<String>,
    /// Run one part of the suite, to split it across machines: 2/5 is the second of five. All parts
    /// need the same seed. `splitbrain merge` combines their results
    #[arg(long, value_name = "I/N", help_heading = "Selection")]
    part: Option<Part>,
    /// Repeat each run N times, each time with a new plan
    #[arg(long, value_name = "N", default_value_t = 1, help_heading = "Selection",
          value_parser = number(1..=200))]
    repeat: u32,
    /// Override a setting of the store, such as wait=1; see `splitbrain list targets`. Every run must then
    /// pass. The report of a named suite begins with what these settings lose under each fault
    #[arg(long, value_name = "NAME=VALUE", help_heading = "Run")]
    set: Vec<Assignment>,
    /// Run the nodes on these machines, which ssh must reach without asking, instead of those of the suite
    #[arg(long, value_name = "A,B,C", value_delimiter = ',', help_heading = "Run")]
    hosts: Vec<HostName>,
    /// Seed of the plans, such as 42 or 0x5eed; by default the seed in the suite, or a random one
    #[arg(long, value_name = "SEED", help_heading = "Run")]
    seed: Option<Seed>,
    #[command(flatten, next_help_heading = "Run")]
    output: Output,
    /// Keep the nodes' data of all runs, not only of those that did not pass
    #[arg(long, help_heading = "Run")]
    keep_data: bool,
    /// Stop a run as soon as a violation is proven, and keep a copy of the nodes' data at that moment.
    /// Its gates are not measured. A run's own `stop` key takes precedence
    #[arg(long, help_heading = "Run")]
    stop_on_violation: bool,
    #[command(flatten)]
    database: database::Args,
}

/// A suite that is planned and whose targets are usable.
struct PlannedSuite {
    name: String,
    sha256: String,
    seed: Seed,
    part: Option<PartRecord>,
    runs: Vec<PlannedRun>,
    targets: Targets,
    /// The settings to try if a run fails; `None` if the report has no answer.
    alternatives: Option<Alternatives>,
    /// The shipped scenarios of the store, for the answer.
    scenarios: Vec<Scenario>,
}

pub(super) fn main(args: &Args, verbose: bool) -> CommandResult {
    if !args.database.urls.is_empty() {
        return database::main(&args.database, &args.suite, args.seed, &args.output, verbose);
    }

    with_pool(1, &|pool| {
        // Report the errors of all suites before the first cluster starts.
        let kinds = store::kinds()?;
        let suites = sources::load(&args.suite)?.into_iter();
        let suites = suites.map(|(suite, sha256)| prepare(args, suite, sha256, &kinds));
        let suites: Vec<PlannedSuite> = suites.collect::<Result<_, _>>()?;
        let mut results = Vec::new();
        for suite in suites.into_iter().take_while(|_| !pool.signals.is_interrupted()) {
            match run(args, verbose, suite, pool, &kinds) {
                Ok(result) => results.push(result),
                Err(error) if error.is::<Aborted>() => break,
                // An error in one suite must not hide a violation in another.
                Err(error) => {
                    eprint(&format!("error: {error:#}"));
                    results.push(RunResult::Environment);
                }
            }
        }
        let bytes = on_disk(&args.output.out);
        if bytes > LARGE {
            let (out, size) = (args.output.out.display(), units::bytes(bytes));
            args.output
                .note(&format!("{out} holds {size}: `splitbrain prune` removes old results"));
        }
        Ok(ExitCode::of(judge::worst(results.into_iter())))
    })
}

/// Applies `--set`, `--only`, `--part` and `--repeat`, in this order, and plans the runs.
fn prepare(
    args: &Args,
    mut suite: Suite,
    sha256: String,
    kinds: &KnownTargets,
) -> Result<PlannedSuite, Failure> {
    if !args.hosts.is_empty() {
        suite.hosts = args.hosts.clone();
    }
    let fixed_seed = args.seed.or(suite.seed);
    let seed = fixed_seed.unwrap_or_else(sources::random_seed);
    let expand = |suite: &Suite| {
        plan::expand(&selection::repeat(suite, args.repeat)?, kinds, seed, None)
            .map_err(Failure::usage)
    };
    let (mut suite, alternatives) =
        settings::apply(suite, &args.set, kinds).map_err(Failure::usage)?;
    if let Some(glob) = &args.only {
        selection::retain_matching(&mut suite, kinds, glob)?;
    }
    if !args.set.is_empty() {
        settings::check(&suite, kinds).map_err(Failure::usage)?;
    }
    // The release gate shows how a failure is explained, also under `--set`.
    let has_answer = !args.set.is_empty() && !args.suite.is_empty();
    let scenarios = if has_answer { scenarios::of(&suite, kinds) } else { Vec::new() };
    let mut record = None;
    if let Some(part) = args.part {
        let selected = part.select(&suite)?;
        if fixed_seed.is_none() {
            return Err(Failure::usage(format!(
                "--part needs a seed, so that all parts are planned together\n  = help: give every \
                 part the same one, such as --part {part} --seed 7"
            )));
        }
        record = Some(part.record(&expand(&suite)?)?);
        suite = selected;
    }
    if args.stop_on_violation {
        let runs = suite.runs.iter_mut().filter(|run| run.stop == Stop::AtEnd);
        runs.for_each(|run| run.stop = Stop::OnViolation);
    }
    let runs = expand(&suite)?;
    let targets = Targets::open(&runs, 1)?;
    let alternatives = has_answer.then_some(alternatives);
    Ok(PlannedSuite {
        name: suite.suite,
        sha256,
        seed,
        part: record,
        runs,
        targets,
        alternatives,
        scenarios,
    })
}

fn run(
    args: &Args,
    verbose: bool,
    suite: PlannedSuite,
    pool: &Pool,
    kinds: &KnownTargets,
) -> anyhow::Result<RunResult> {
    let PlannedSuite { name, sha256, seed, part, runs, targets, alternatives, scenarios } = suite;
    let mut batch = args.output.batch(pool, targets, name, seed, None)?;
    batch.keep_data = args.keep_data;
    (batch.origin.suite_sha256, batch.origin.part) = (Some(sha256), part);
    batch.origin.repeat = (args.repeat > 1).then_some(args.repeat);
    batch.origin.has_answer = alternatives.is_some();
    batch.origin.scenarios = scenarios;
    batch.origin.given_settings = args.set.iter().map(|given| given.name().to_string()).collect();
    // Otherwise `splitbrain report runs/latest` would show other results than these.
    if let Err(error) = batch.directory.be_latest() {
        batch.directory.remove()?;
        return Err(anyhow!(
            "cannot link {} to the new results: {error}\n  = help: move it away, or use another --out",
            args.output.out.join("latest").display()
        ));
    }
    let mut summary = batch.run(&runs, args.output.progress())?;
    // `merge` expects only planned runs in a part, and `--stop-on-violation` asks for a quick end.
    if let Some(alternatives) =
        alternatives.filter(|_| args.part.is_none() && !args.stop_on_violation)
    {
        let of = |run: &PlannedRun| alternatives.of(run, kinds);
        // An error must not hide the violation that is proven already.
        if let Err(error) = try_alternatives(args, &mut batch, &runs, &of, &mut summary) {
            eprint(&format!("error: {error:#}"));
        }
    }
    match args.output.publish_suite(&batch.directory, &summary, verbose) {
        // A full disk must not hide a proven violation.
        Err(error) if summary.result == RunResult::Fail => eprint(&format!("error: {error:#}")),
        published => published?,
    }
    Ok(summary.result)
}

/// Repeats each run that showed an anomaly with its alternatives, until one of them passes. Adds these
/// runs to `summary`.
fn try_alternatives(
    args: &Args,
    batch: &mut Batch<'_>,
    runs: &[PlannedRun],
    alternatives: &dyn Fn(&PlannedRun) -> Vec<PlannedRun>,
    summary: &mut SuiteRecord,
) -> anyhow::Result<()> {
    for attempt in 0..TRIES_MAX {
        let is_unsolved = |run: &&PlannedRun| {
            let alternative = Purpose::Control { of: run.name.clone() };
            let mut records = summary.runs.iter();
            records.clone().any(|own| {
                own.name == run.name
                    && own.result == RunResult::Fail
                    && own.verdict == Verdict::Fail
            }) && !records
                .any(|other| other.purpose == alternative && other.result == RunResult::Pass)
        };
        let unsolved = runs.iter().filter(is_unsolved);
        let plans = unsolved.filter_map(|run| alternatives(run).into_iter().nth(attempt));
        // The settings of the suite can name a program that is not installed.
        let plans: Vec<PlannedRun> =
            plans.filter(|plan| Targets::open(std::slice::from_ref(plan), 1).is_ok()).collect();
        if plans.is_empty() || batch.pool.signals.is_interrupted() {
            continue;
        }
        let count = units::counted(plans.len() as u64, "failed run");
        args.output.note(&format!("repeating {count} with other settings"));
        batch.targets = Targets::open(&plans, 1)?;
        *summary = batch.run_after(summary.runs.clone(), &plans, args.output.progress())?;
    }
    Ok(())
}
