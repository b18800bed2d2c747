//! `splitbrain run`: runs suites and prints their reports.
//!
//! For example, `splitbrain run a.yaml b.yaml` first plans both suites, so a typo in b.yaml is
//! reported before any cluster starts. It then runs each suite in its own results directory, and
//! exits with the worse result.

mod choice;
mod execute;
mod failed;

use std::path::PathBuf;
use std::time::Instant;

use splitbrain_campaign::suite::choice::Choice;
use splitbrain_campaign::suite::prepare::prepare;
use splitbrain_config::units::Time;
use splitbrain_history::seed::Seed;
use splitbrain_judge as judge;
use splitbrain_record::{Diagnostic, Draw, ExitCode, RunResult, Waiver, units};
use splitbrain_reports::text;
use splitbrain_results::sparse::on_disk;
use splitbrain_runner::batch::selection::Part;
use splitbrain_runner::pool::parallelism::Parallelism;
use splitbrain_runner::pool::{Aborted, Pool};
use splitbrain_runner::suite::settings::Assignment;
use splitbrain_targets::KnownTargets;

use self::execute::run_suite;
use super::arguments::number;
use super::failure::{CommandResult, Failure};
use super::output::Output;
use super::pool::with_pool;
use super::screen::{eprint, print};
use super::sources::HashedSuite;
use super::{database, style, subject};

/// We suggest `prune` once `--out` grows beyond this many bytes. We never remove results ourselves,
/// because they may be the only evidence for a rare failure.
const LARGE: u64 = 1 << 30;

#[derive(clap::Args)]
pub(super) struct Args {
    /// Suite files, or names from `splitbrain list suites`, also as NAME@VERSION; by default the built-in
    /// release suite. A target, or a suite without tests, gets the standard suite
    suite: Vec<PathBuf>,
    /// Run the standard suite on the target, instead of the suite's own tests
    #[arg(long, requires = "suite", conflicts_with = "urls", help_heading = "Selection")]
    standard: bool,
    /// Run only the tests whose names match; `*` matches any text. Can be repeated. A canary includes its
    /// control and its fault-free run
    #[arg(long, value_name = "GLOB", help_heading = "Selection")]
    only: Vec<String>,
    /// Rerun each test that has not passed since it failed, with its own settings, seed and draw, and stop at
    /// the first failure
    #[arg(long, conflicts_with_all = ["part", "resume", "urls"], help_heading = "Selection")]
    failed: bool,
    /// Start only the tests that should end within this time, such as 2m, and list the rest as not tested.
    /// The essential tests always run, and no test is cut short
    #[arg(long, value_name = "TIME", conflicts_with_all = ["part", "urls"], help_heading = "Selection")]
    budget: Option<Time>,
    /// Continue the interrupted suite whose results are in DIR; give the same arguments as before
    #[arg(long, value_name = "DIR", conflicts_with = "urls", help_heading = "Selection")]
    resume: Option<PathBuf>,
    /// Run one part of the suite, to split it across machines: 2/5 is the second of five. All parts
    /// need the same seed. `splitbrain merge` combines their results
    #[arg(long, value_name = "I/N", help_heading = "Selection")]
    part: Option<Part>,
    /// Repeat each test N times, each time with a new plan
    #[arg(long, value_name = "N", help_heading = "Selection",
          value_parser = number(1..=200))]
    repeat: Option<u32>,
    /// Override a store setting, such as wait=1; see `splitbrain list targets`. Every test must then
    /// pass. For a named suite, the report shows what these settings lose under each fault
    #[arg(long, value_name = "NAME=VALUE", help_heading = "Run")]
    set: Vec<Assignment>,
    #[command(flatten, next_help_heading = "Run")]
    upgrade: subject::UpgradeArgs,

    /// Number of tests to run side by side; by default as many as CPUs and memory allow
    #[arg(short, long, value_name = "K", value_parser = number(1..=64), help_heading = "Run")]
    jobs: Option<u32>,
    /// Pass even if the `machine` ruled out some standard tests
    #[arg(long, value_name = "OBSTACLE", value_delimiter = ',', help_heading = "Run")]
    waive: Vec<Waiver>,
    /// Tolerate the bugs that the target lists for the release under test
    #[arg(long, conflicts_with = "urls", help_heading = "Run")]
    accept_bugs: bool,
    /// Seed for the plans, such as 42 or 0x5eed; by default the seed in the suite, or a random one
    #[arg(long, value_name = "SEED", help_heading = "Run")]
    seed: Option<Seed>,
    /// Give a standard test this draw in place of the seed's, such as 'pause={"nodes":5}'. A proof prints it
    #[arg(long, value_name = "TEST=JSON", value_parser = choice::parse_draw,
          conflicts_with_all = ["failed", "urls"], help_heading = "Run")]
    draw: Vec<(String, Draw)>,
    #[command(flatten, next_help_heading = "Run")]
    output: Output,
    /// Stop all tests as soon as one has failed
    #[arg(long, help_heading = "Run")]
    fail_fast: bool,
    /// Keep the nodes' data even for runs that pass
    #[arg(long, help_heading = "Run")]
    keep_data: bool,
    /// Stop a run as soon as a violation is proven, and keep a copy of the nodes' data at that moment.
    /// Its gates are not measured. A test's own `stop` key takes precedence
    #[arg(long, help_heading = "Run")]
    stop_on_violation: bool,
    #[command(flatten)]
    database: database::Args,
}

pub(super) fn main(args: &Args, verbose: bool) -> CommandResult {
    if args.upgrade.is_given() && args.suite.is_empty() {
        return Err(Failure::usage(Diagnostic::new(
            "--upgrade-from needs a target",
            "for example, `splitbrain run etcd@3.5 --upgrade-from version=3.4`",
        )));
    }
    if !args.database.urls.is_empty() {
        return database::main(&args.database, &args.suite, args.seed, &args.output, verbose);
    }

    if args.resume.is_some() && args.suite.len() > 1 {
        return Err(Failure::usage(Diagnostic::new(
            "--resume continues one suite, but got several",
            "name only the suite whose results are in that directory",
        )));
    }

    // An invalid suite is refused before we start any process or thread for it.
    let began = Instant::now();
    let kinds = splitbrain_targets::kinds()?;
    let choices = if args.failed { failed::choices(args)? } else { choice::all(args) };
    let loaded = choice::load(choices, &kinds)?;

    let workers = jobs(args).unwrap_or_else(Parallelism::workers_max);
    with_pool(workers, &|pool| run_suites(args, verbose, &loaded, began, pool, &kinds))
}

/// Returns how many tests run side by side, or `None` for as many as the machine has room for.
/// With `-v`, interleaved logs would be unreadable.
fn jobs(args: &Args) -> Option<u32> {
    args.jobs.or(tracing::enabled!(tracing::Level::INFO).then_some(1))
}

/// Runs the suites one after another, and returns the exit code for the worst result.
fn run_suites(
    args: &Args,
    verbose: bool,
    loaded: &[(Choice, HashedSuite)],
    began: Instant,
    pool: &Pool,
    kinds: &KnownTargets,
) -> CommandResult {
    // Report errors in all suites before the first cluster starts.
    let mut suites = Vec::new();
    for (choice, HashedSuite { suite, sha256 }) in loaded {
        let session = choice::session(args);
        let planned =
            prepare(choice.clone(), &session, suite.clone(), &|it| it.probe_driver(pool), kinds)?;
        if !planned.gone.is_empty() {
            eprint(&format!(
                "warning: --failed: the suite no longer has {}",
                planned.gone.join(", ")
            ));
        }
        suites.push((planned, sha256.clone()));
    }

    suggest_pruning(&args.output);
    let planned = suites.len();
    let mut results = Vec::new();
    for suite in suites {
        if pool.signals.is_interrupted() {
            break;
        }
        // The remaining suites share the remaining time.
        let remaining = (planned - results.len()) as u32;
        let left = args.budget.map(|budget| budget.duration().saturating_sub(began.elapsed()));
        match run_suite(args, verbose, suite, left.map(|left| left / remaining), pool, kinds) {
            Ok(result) => results.push(result),
            Err(error) if error.is::<Aborted>() => break,
            // Results that we refuse to resume are a usage error, and must stay as they are.
            Err(error) if args.resume.is_some() => return Err(error.into()),
            // An error in one suite must not hide a violation in another.
            Err(error) => {
                eprint(&format!("error: {error:#}"));
                results.push(RunResult::Environment);
            }
        }
    }

    // The last line must give the verdict for the whole command, not just for its last suite.
    let code = ExitCode::from_result(judge::worst(results.iter().copied()));
    if planned > 1 {
        let passed = results.iter().filter(|result| **result == RunResult::Pass).count();
        let reason = format!("{passed} of {planned} suites passed");
        print(&text::verdict(
            pool.signals.exit_code(code) as u8,
            &reason,
            &style::stdout(args.output.style),
        ));
    }
    Ok(code)
}

/// Prints a note if the results directory has grown large.
fn suggest_pruning(output: &Output) {
    let bytes = on_disk(&output.out);
    if bytes > LARGE {
        let out = output.out.display();
        let size = units::bytes(bytes);
        output.note(&format!("{out} holds {size}: `splitbrain prune` removes old results"));
    }
}
