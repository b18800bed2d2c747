//! Applies the options of `splitbrain run` to one suite, and plans its runs.

use splitbrain_campaign::campaign::log::Log;
use splitbrain_campaign::standard::StandardSuite;
use splitbrain_campaign::suite::earlier::Earlier;
use splitbrain_history::seed::Seed;
use splitbrain_record::{Diagnostic, Scenario};
use splitbrain_runner::batch::Targets;
use splitbrain_runner::batch::selection::{self, Globs, Part};
use splitbrain_runner::pool::Pool;
use splitbrain_runner::suite::alternatives::Alternatives;
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_runner::suite::stop::Stop;
use splitbrain_runner::suite::{Suite, scenarios, settings};
use splitbrain_targets::KnownTargets;

use super::choice::Choice;
use super::{Args, failed};
use crate::cli::failure::Failure;
use crate::cli::sources::{self, HashedSuite};
use crate::cli::subject;

/// A planned suite whose targets are known to be usable.
pub(super) struct PlannedSuite {
    pub name: String,
    pub sha256: String,
    pub seed: Seed,
    pub choice: Choice,
    /// The campaign's log, which has runs if we resume it.
    pub log: Log,
    /// The standard tests, which are planned as their measurements come in.
    pub standard: Option<StandardSuite>,
    /// The suite's own tests.
    pub runs: Vec<PlannedRun>,
    pub targets: Targets,
    /// Other settings to try if a run fails, or `None` if the report has no "answer" table (see
    /// `prepare`).
    pub alternatives: Option<Alternatives>,
    /// The store's shipped scenarios, for the "answer" table.
    pub scenarios: Vec<Scenario>,
}

/// Applies the `splitbrain run` options to a suite, and plans its runs. First `--set` changes the
/// store's settings, then `--only` selects tests, `--part` takes this machine's share of them, and
/// finally `--repeat` copies them.
pub(super) fn prepare(
    args: &Args,
    mut choice: Choice,
    loaded: HashedSuite,
    pool: &Pool,
    kinds: &KnownTargets,
) -> Result<PlannedSuite, Failure> {
    let HashedSuite { suite, sha256 } = loaded;
    let resumed = args.resume.as_deref().map(Log::read).transpose()?;
    let fixed_seed = choice.seed.or(suite.seed).or(resumed.map(|log| Seed(log.header.seed)));
    let seed = fixed_seed.unwrap_or_else(sources::random_seed);

    // The alternatives are other settings that we can try if a run fails.
    let (mut suite, alternatives) =
        settings::apply(suite, &choice.set, kinds).map_err(Failure::usage)?;
    suite.accept_bugs |= choice.accept_bugs;
    let has_standard_tests = suite.has_standard_tests();
    let standard = prepare_standard(args, &mut choice, &mut suite, pool, kinds)?;
    if let Some(standard) = &standard
        && args.failed
    {
        standard.check_draws(seed, &choice.drawn).map_err(Failure::usage)?;
    }
    if !choice.is_standard() && !has_standard_tests {
        if args.failed {
            let names: Vec<String> = suite.tests.iter().map(|test| test.name.clone()).collect();
            failed::retain_existing(&mut choice.only, &names)?;
        }
        selection::retain_matching(&mut suite, kinds, &choice.only)?;
    }
    // Check the settings only now, because they don't have to be valid for the tests that `--only`
    // removed.
    if !choice.set.is_empty() && !suite.tests.is_empty() {
        settings::check(&suite, kinds).map_err(Failure::usage)?;
    }

    // If the user names a suite and gives `--set`, the report begins with an "answer": a table of
    // what the store lost with these settings. Only that table needs the scenarios and the
    // alternatives. The default suite keeps its ordinary report, which our pre-release checks use
    // to show an explained failure.
    let has_answer = !choice.set.is_empty() && choice.suite.is_some() && standard.is_none();
    let scenarios = if has_answer { scenarios::list(&suite, kinds) } else { Vec::new() };
    let alternatives = has_answer.then_some(alternatives);

    // `--part` keeps only its own share of the runs, but records the runs in all parts, because
    // `merge` needs that list.
    let runs_of_all_parts = plan_runs(&suite, choice.repeat, seed, kinds)?;
    let mut header =
        splitbrain_campaign::suite::header(&runs_of_all_parts, standard.as_ref(), seed, args.part)?;
    header.request = Some(choice.request(args, standard.as_ref()));
    let log = Log::open(header, args.resume.as_deref())?;
    if let Some(part) = args.part {
        if fixed_seed.is_none() {
            return Err(part_needs_seed(part));
        }
        suite = part.select(&suite);
    }
    // A rerun must not stop at a violation that the user tolerates.
    if args.stop_on_violation
        || (args.failed && runs_of_all_parts.iter().all(|run| run.known.is_empty()))
    {
        stop_runs_on_violation(&mut suite);
    }

    let runs = plan_runs(&suite, choice.repeat, seed, kinds)?;
    let mut possible = runs.clone();
    if let Some(standard) = &standard {
        possible.extend(plan_runs(&standard.preview(&suite.suite), 1, seed, kinds)?);
    }
    let targets = Targets::open(&possible, args.jobs.unwrap_or(1))?;
    Ok(PlannedSuite {
        name: suite.suite,
        sha256,
        seed,
        choice,
        log,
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
    choice: &mut Choice,
    suite: &mut Suite,
    pool: &Pool,
    kinds: &KnownTargets,
) -> Result<Option<StandardSuite>, Failure> {
    if !choice.is_standard() && !suite.has_standard_tests() {
        return Ok(None);
    }

    let mut subject =
        choice.upgrade.apply(subject::for_standard_suite(suite, &choice.set, kinds)?)?;
    subject.probe_driver(pool);
    let mut standard = StandardSuite::new(subject, &choice.only, choice.repeat, args.part)?;
    if choice.is_standard() {
        suite.tests.clear();
    }
    standard.check_names(suite)?;

    let standard_names = standard.names();
    let own_names = suite.tests.iter().map(|test| test.name.clone());
    let names: Vec<String> = standard_names.iter().cloned().chain(own_names).collect();
    if args.failed {
        failed::retain_existing(&mut choice.only, &names)?;
    }
    for glob in &choice.only {
        let alone = Globs::new(std::slice::from_ref(glob));
        if !names.iter().any(|name| alone.matches(name)) {
            let help = format!("the tests are {}", names.join(", "));
            return Err(Failure::usage(Diagnostic::new(format!("no test matches `{glob}`"), help)));
        }
    }

    standard.reuse(&Earlier::list(&args.output.out));
    let only = Globs::new(&choice.only);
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
    selection::check_repeat(suite, repeat)?;
    plan::expand_repeated(suite, kinds, seed, None, repeat).map_err(Failure::usage)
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
