//! `splitbrain run`: runs suites and prints their reports.
//!
//! For example, `splitbrain run a.yaml b.yaml` first plans both suites, so a typo in b.yaml is
//! reported before any cluster starts. It then runs each suite in its own results directory, and
//! exits with the worse result.

use std::path::PathBuf;

use anyhow::bail;
use splitbrain_history::seed::Seed;
use splitbrain_history::verdict::Verdict;
use splitbrain_judge::{self as judge, ExitCode};
use splitbrain_record::{Diagnostic, Purpose, RunRecord, RunResult, Scenario, Waiver, units};
use splitbrain_reports::text;
use splitbrain_results::sparse::on_disk;
use splitbrain_runner::batch::Targets;
use splitbrain_runner::batch::selection::{self, Globs, Part};
use splitbrain_runner::pool::parallelism::Parallelism;
use splitbrain_runner::pool::{Aborted, Pool};
use splitbrain_runner::suite::alternatives::{Alternatives, TRIES_MAX};
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_runner::suite::settings::{self, Assignment};
use splitbrain_runner::suite::stop::Stop;
use splitbrain_runner::suite::{Suite, scenarios};
use splitbrain_search::campaign::log::{Header, Log};
use splitbrain_search::standard::StandardSuite;
use splitbrain_search::suite::SuiteRun;
use splitbrain_targets::KnownTargets;

use super::output::{Output, unless_failed};
use super::sources::{self, HashedSuite};
use super::{CommandResult, Failure, database, eprint, number, print, style, subject, with_pool};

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
    /// Run one part of the suite, to split it across machines: 2/5 is the second of five. All parts
    /// need the same seed. `splitbrain merge` combines their results
    #[arg(long, value_name = "I/N", help_heading = "Selection")]
    part: Option<Part>,
    /// Repeat each test N times, each time with a new plan
    #[arg(long, value_name = "N", default_value_t = 1, help_heading = "Selection",
          value_parser = number(1..=200))]
    repeat: u32,
    /// Override a store setting, such as wait=1; see `splitbrain list targets`. Every test must then
    /// pass. For a named suite, the report shows what these settings lose under each fault
    #[arg(long, value_name = "NAME=VALUE", help_heading = "Run")]
    set: Vec<Assignment>,
    #[command(flatten, next_help_heading = "Run")]
    upgrade: subject::UpgradeArgs,

    /// Number of tests to run side by side; by default as many as CPUs and memory allow
    #[arg(short, long, value_name = "K", value_parser = number(1..=64), help_heading = "Run")]
    jobs: Option<u32>,
    /// Pass even if the `machine`, or a missing `failover`, ruled out some standard tests
    #[arg(long, value_name = "OBSTACLE", value_delimiter = ',', help_heading = "Run")]
    waive: Vec<Waiver>,
    /// Tolerate the bugs that the target lists for the release under test
    #[arg(long, conflicts_with = "urls", help_heading = "Run")]
    accept_bugs: bool,
    /// Seed for the plans, such as 42 or 0x5eed; by default the seed in the suite, or a random one
    #[arg(long, value_name = "SEED", help_heading = "Run")]
    seed: Option<Seed>,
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

/// A planned suite whose targets are known to be usable.
struct PlannedSuite {
    name: String,
    sha256: String,
    seed: Seed,
    header: Header,
    /// The standard tests, which are planned as their measurements come in.
    standard: Option<StandardSuite>,
    /// The suite's own tests.
    runs: Vec<PlannedRun>,
    targets: Targets,
    /// Other settings to try if a run fails, or `None` if the report has no "answer" table (see
    /// `prepare`).
    alternatives: Option<Alternatives>,
    /// The store's shipped scenarios, for the "answer" table.
    scenarios: Vec<Scenario>,
}

impl Args {
    /// Returns whether the standard suite replaces the suite's own tests.
    fn is_standard(&self) -> bool {
        self.standard || self.upgrade.is_given()
    }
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

    // An invalid suite is refused before we start any process or thread for it.
    let kinds = splitbrain_targets::kinds()?;
    let loaded = load(args, &kinds)?;

    let workers = jobs(args).unwrap_or_else(Parallelism::workers_max);
    with_pool(workers, &|pool| run_suites(args, verbose, &loaded, pool, &kinds))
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
    loaded: &[HashedSuite],
    pool: &Pool,
    kinds: &KnownTargets,
) -> CommandResult {
    // Report errors in all suites before the first cluster starts.
    let mut suites = Vec::new();
    for suite in loaded {
        suites.push(prepare(args, suite.clone(), pool, kinds)?);
    }

    suggest_pruning(&args.output);
    let planned = suites.len();
    let mut results = Vec::new();
    for suite in suites {
        if pool.signals.is_interrupted() {
            break;
        }
        match run_suite(args, verbose, suite, pool, kinds) {
            Ok(result) => results.push(result),
            Err(error) if error.is::<Aborted>() => break,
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

fn load(args: &Args, kinds: &KnownTargets) -> Result<Vec<HashedSuite>, Failure> {
    if args.is_standard() {
        return args.suite.iter().map(|path| sources::load_store(path, kinds)).collect();
    }
    sources::load(&args.suite)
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

/// Applies the `splitbrain run` options to a suite, and plans its runs. First `--set` changes the
/// store's settings, then `--only` selects tests, `--part` takes this machine's share of them, and
/// finally `--repeat` copies them.
fn prepare(
    args: &Args,
    loaded: HashedSuite,
    pool: &Pool,
    kinds: &KnownTargets,
) -> Result<PlannedSuite, Failure> {
    let HashedSuite { suite, sha256 } = loaded;
    let fixed_seed = args.seed.or(suite.seed);
    let seed = fixed_seed.unwrap_or_else(sources::random_seed);

    // The alternatives are other settings that we can try if a run fails.
    let (mut suite, alternatives) =
        settings::apply(suite, &args.set, kinds).map_err(Failure::usage)?;
    suite.accept_bugs |= args.accept_bugs;
    let has_standard_tests = suite.has_standard_tests();
    let standard = prepare_standard(args, &mut suite, pool, kinds)?;
    if !args.is_standard() && !has_standard_tests {
        selection::retain_matching(&mut suite, kinds, &args.only)?;
    }
    // Check the settings only now, because they don't have to be valid for the tests that `--only`
    // removed.
    if !args.set.is_empty() && !suite.tests.is_empty() {
        settings::check(&suite, kinds).map_err(Failure::usage)?;
    }

    // If the user names a suite and gives `--set`, the report begins with an "answer": a table of
    // what the store lost with these settings. Only that table needs the scenarios and the
    // alternatives. The default suite keeps its ordinary report, which our pre-release checks use
    // to show an explained failure.
    let has_answer = !args.set.is_empty() && !args.suite.is_empty() && standard.is_none();
    let scenarios = if has_answer { scenarios::list(&suite, kinds) } else { Vec::new() };
    let alternatives = has_answer.then_some(alternatives);

    // `--part` keeps only its own share of the runs, but records the runs in all parts, because
    // `merge` needs that list.
    let runs_of_all_parts = plan_runs(&suite, args.repeat, seed, kinds)?;
    let header =
        splitbrain_search::suite::header(&runs_of_all_parts, standard.as_ref(), seed, args.part)?;
    if let Some(part) = args.part {
        if fixed_seed.is_none() {
            return Err(part_needs_seed(part));
        }
        suite = part.select(&suite);
    }
    if args.stop_on_violation {
        stop_runs_on_violation(&mut suite);
    }

    let runs = plan_runs(&suite, args.repeat, seed, kinds)?;
    let mut possible = runs.clone();
    if let Some(standard) = &standard {
        possible.extend(plan_runs(&standard.preview(&suite.suite), 1, seed, kinds)?);
    }
    let targets = Targets::open(&possible, args.jobs.unwrap_or(1))?;
    Ok(PlannedSuite {
        name: suite.suite,
        sha256,
        seed,
        header,
        standard,
        runs,
        targets,
        alternatives,
        scenarios,
    })
}

/// Returns the standard tests, if the suite has any that `--only` selects. In that case, `suite`
/// keeps only those of its own tests that run as well.
fn prepare_standard(
    args: &Args,
    suite: &mut Suite,
    pool: &Pool,
    kinds: &KnownTargets,
) -> Result<Option<StandardSuite>, Failure> {
    if !args.is_standard() && !suite.has_standard_tests() {
        return Ok(None);
    }

    let mut subject = args.upgrade.apply(subject::for_standard_suite(suite, &args.set, kinds)?)?;
    subject.probe_driver(pool);
    let standard = StandardSuite::new(subject, &args.only, args.repeat, args.part)?;
    if args.is_standard() {
        suite.tests.clear();
    }
    standard.check_names(suite)?;

    let standard_names = standard.names();
    let own_names = suite.tests.iter().map(|test| test.name.clone());
    let names: Vec<String> = standard_names.iter().cloned().chain(own_names).collect();
    for glob in &args.only {
        let alone = Globs::new(std::slice::from_ref(glob));
        if !names.iter().any(|name| alone.matches(name)) {
            let help = format!("the tests are {}", names.join(", "));
            return Err(Failure::usage(Diagnostic::new(format!("no test matches `{glob}`"), help)));
        }
    }

    let only = Globs::new(&args.only);
    suite.tests.retain(|test| only.matches(&test.name));
    Ok(standard_names.iter().any(|name| only.matches(name)).then_some(standard))
}

/// Plans each test in a suite `repeat` times.
fn plan_runs(
    suite: &Suite,
    repeat: u32,
    seed: Seed,
    kinds: &KnownTargets,
) -> Result<Vec<PlannedRun>, Failure> {
    let repeated = selection::repeat(suite, repeat)?;
    plan::expand(&repeated, kinds, seed, None).map_err(Failure::usage)
}

fn part_needs_seed(part: Part) -> Failure {
    Failure::usage(Diagnostic::new(
        "--part needs a seed, so that all parts are planned together",
        format!("give every part the same one, such as --part {part} --seed 7"),
    ))
}

/// Applies `--stop-on-violation` to the tests that would otherwise run to the end.
fn stop_runs_on_violation(suite: &mut Suite) {
    for run in &mut suite.tests {
        if run.stop == Stop::AtEnd {
            run.stop = Stop::OnViolation;
        }
    }
}

/// Runs one suite in a new directory, prints its report, and returns its result. If the suite has
/// `alternatives` to the `--set` settings, we repeat any run that shows an anomaly with those
/// alternatives.
fn run_suite(
    args: &Args,
    verbose: bool,
    suite: PlannedSuite,
    pool: &Pool,
    kinds: &KnownTargets,
) -> anyhow::Result<RunResult> {
    let PlannedSuite {
        name,
        sha256,
        seed,
        header,
        standard,
        runs,
        targets,
        alternatives,
        scenarios,
    } = suite;

    let mut batch = args.output.batch(pool, targets, name, seed, None)?;
    batch.keep_data = args.keep_data;
    batch.fail_fast = args.fail_fast;
    batch.jobs = jobs(args);
    batch.origin.suite_sha256 = Some(sha256);
    batch.origin.part = args.part.map(Part::record);
    batch.origin.repeat = (args.repeat > 1).then_some(args.repeat);
    batch.origin.has_answer = alternatives.is_some();
    batch.origin.scenarios = scenarios;
    batch.origin.given_settings = args.set.iter().map(|given| given.name().to_string()).collect();

    // Without the link, `splitbrain report runs/latest` would show the wrong results.
    if let Err(error) = batch.directory.link_as_latest() {
        batch.directory.remove()?;
        let link = args.output.out.join("latest");
        bail!(Diagnostic::new(
            format!("cannot link {} to the new results: {error}", link.display()),
            "move it away, or use another --out",
        ));
    }

    let mut suite = SuiteRun::new(batch, Log::open(header, None)?)?;
    match run_tests(args, &mut suite, standard.as_ref(), &runs) {
        Err(error) if error.is::<Aborted>() => return Err(error),
        executed => {
            let so_far = judge::worst(suite.campaign.records.iter().map(|run| run.result));
            unless_failed(so_far, executed)?;
        }
    }

    // Trying alternatives adds unplanned runs. `splitbrain merge` doesn't expect any in `--part`
    // results, and `--stop-on-violation` asks us to finish quickly.
    let may_add_runs = args.part.is_none() && !args.stop_on_violation;
    if may_add_runs && let Some(alternatives) = &alternatives {
        let tried = try_alternatives(args, &mut suite, &runs, alternatives, kinds);
        // An error must not hide the violation that we already proved.
        if let Err(error) = tried {
            eprint(&format!("error: {error:#}"));
        }
    }

    let summary = suite.conclude()?;
    args.output.publish_suite(&suite.campaign.batch.directory, &summary, verbose)?;
    Ok(summary.result)
}

/// Executes the standard tests, if any, and the suite's own.
fn run_tests(
    args: &Args,
    suite: &mut SuiteRun<'_>,
    standard: Option<&StandardSuite>,
    runs: &[PlannedRun],
) -> anyhow::Result<()> {
    let progress = args.output.progress();
    let Some(standard) = standard else { return suite.run(runs, progress) };

    super::output::warn_about_machine(&standard.untestable(), &args.waive);
    suite.run_standard(standard, runs, &args.waive, progress)
}

/// Repeats each run that showed an anomaly with alternative settings, until it passes with one of them.
fn try_alternatives(
    args: &Args,
    suite: &mut SuiteRun<'_>,
    runs: &[PlannedRun],
    alternatives: &Alternatives,
    kinds: &KnownTargets,
) -> anyhow::Result<()> {
    for attempt in 0..TRIES_MAX {
        // Each attempt takes the next alternative of every run that still needs one.
        let plans: Vec<PlannedRun> = runs
            .iter()
            .filter(|run| needs_alternative(run, &suite.campaign.records))
            .filter_map(|run| alternatives.for_run(run, kinds).into_iter().nth(attempt))
            .filter(has_usable_target)
            .collect();
        // An attempt without plans does not end the loop: a later alternative may have a usable target.
        if plans.is_empty() || suite.campaign.batch.pool.signals.is_interrupted() {
            continue;
        }

        let count = units::counted(plans.len() as u64, "failed run");
        args.output.note(&format!("repeating {count} with other settings"));
        suite.campaign.batch.targets = Targets::open(&plans, 1)?;
        suite.run(&plans, args.output.progress_without_results())?;
    }
    Ok(())
}

/// Returns whether `run` failed with an anomaly, and none of its alternatives has passed yet.
fn needs_alternative(run: &PlannedRun, finished: &[RunRecord]) -> bool {
    let showed_anomaly = finished.iter().any(|own| {
        own.name == run.name && own.result == RunResult::Fail && own.verdict == Verdict::Fail
    });

    // An alternative is recorded as a control of its run.
    let control = Purpose::Control { of: run.name.clone() };
    let has_passing_alternative =
        finished.iter().any(|other| other.purpose == control && other.result == RunResult::Pass);

    showed_anomaly && !has_passing_alternative
}

/// Returns whether a plan's target can start. An alternative's settings may name a program that is
/// not installed.
fn has_usable_target(plan: &PlannedRun) -> bool {
    Targets::open(std::slice::from_ref(plan), 1).is_ok()
}
