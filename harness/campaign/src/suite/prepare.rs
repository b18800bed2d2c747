//! Applies the options of `splitbrain run` to one suite, and plans its runs.

use splitbrain_config::usage::usage;
use splitbrain_history::seed::Seed;
use splitbrain_record::{Diagnostic, Scenario};
use splitbrain_runner::batch::Targets;
use splitbrain_runner::batch::selection::{self, Globs, Part};
use splitbrain_runner::suite::alternatives::Alternatives;
use splitbrain_runner::suite::plan::{self, PlannedRun};
use splitbrain_runner::suite::stop::Stop;
use splitbrain_runner::suite::{Suite, scenarios, settings};
use splitbrain_targets::KnownTargets;

use super::choice::{Choice, Session};
use super::earlier::Earlier;
use super::store;
use crate::campaign::log::Log;
use crate::standard::StandardSuite;
use crate::subject::Subject;

/// A planned suite whose targets are known to be usable.
pub struct PlannedSuite {
    /// The suite's name.
    pub name: String,
    /// The seed for the plans.
    pub seed: Seed,
    /// What is tested.
    pub choice: Choice,
    /// The tests that `--failed` would rerun, but that the suite no longer has.
    pub gone: Vec<String>,
    /// The campaign's log, which has runs if we resume it.
    pub log: Log,
    /// The standard tests, which are planned as their measurements come in.
    pub standard: Option<StandardSuite>,
    /// The suite's own tests.
    pub runs: Vec<PlannedRun>,
    /// The targets of all tests that may run.
    pub targets: Targets,
    /// Other settings to try if a run fails, or `None` if the report has no "answer" table (see
    /// `prepare`).
    pub alternatives: Option<Alternatives>,
    /// The store's shipped scenarios, for the "answer" table.
    pub scenarios: Vec<Scenario>,
}

/// Applies the `splitbrain run` options to a suite, and plans its runs. First `--set` changes the
/// store's settings, then `--only` selects tests, `--part` takes this machine's share of them, and
/// finally `--repeat` copies them. `probe` may start the store, to learn what its driver can do.
pub fn prepare(
    mut choice: Choice,
    session: &Session,
    suite: Suite,
    probe: &dyn Fn(&mut Subject),
    kinds: &KnownTargets,
) -> anyhow::Result<PlannedSuite> {
    let resumed = session.resume.as_deref().map(Log::read).transpose()?;
    let fixed_seed = choice.seed.or(suite.seed).or(resumed.map(|log| Seed(log.header.seed)));
    let seed = fixed_seed.unwrap_or(session.random_seed);

    // The alternatives are other settings that we can try if a run fails.
    let (mut suite, alternatives) = settings::apply(suite, &choice.set, kinds).map_err(usage)?;
    suite.accept_bugs |= choice.accept_bugs;
    let has_standard_tests = suite.has_standard_tests();
    let mut gone = Vec::new();
    let mut standard = None;
    if choice.is_standard() || has_standard_tests {
        let mut subject = store::for_standard_suite(&suite, &choice.set, kinds)?;
        store::add_upgrade(&mut subject, &choice.upgrade_from, choice.rollback)?;
        probe(&mut subject);
        standard = prepare_standard(subject, &mut choice, session, &mut suite, &mut gone)?;
    } else if !choice.draws.is_empty() && !session.is_rerun {
        let help = "add --standard, or leave out --draw";
        return Err(usage(Diagnostic::new("--draw: this suite has no standard tests", help)));
    } else {
        if session.is_rerun {
            let names: Vec<String> = suite.tests.iter().map(|test| test.name.clone()).collect();
            gone = choice.retain_existing(&names)?;
        }
        selection::retain_matching(&mut suite, kinds, &choice.only)?;
    }
    // Check the settings only now, because they don't have to be valid for the tests that `--only`
    // removed.
    if !choice.set.is_empty() && !suite.tests.is_empty() {
        settings::check(&suite, kinds).map_err(usage)?;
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
    let mut header = super::header(&runs_of_all_parts, standard.as_ref(), seed, session.part)?;
    header.request = Some(choice.request(session, standard.as_ref()));
    let log = Log::open(header, session.resume.as_deref())?;
    if let Some(part) = session.part {
        if fixed_seed.is_none() {
            return Err(part_needs_seed(part));
        }
        suite = part.select(&suite);
    }
    // A rerun must not stop at a violation that the user tolerates.
    if session.stop_on_violation
        || (session.is_rerun && runs_of_all_parts.iter().all(|run| run.known.is_empty()))
    {
        stop_runs_on_violation(&mut suite);
    }

    let runs = plan_runs(&suite, choice.repeat, seed, kinds)?;
    let mut possible = runs.clone();
    if let Some(standard) = &standard {
        possible.extend(plan_runs(&standard.preview(&suite.suite), 1, seed, kinds)?);
    }
    let targets = Targets::open(&possible, session.jobs.unwrap_or(1))?;
    Ok(PlannedSuite {
        name: suite.suite,
        gone,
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
    subject: Subject,
    choice: &mut Choice,
    session: &Session,
    suite: &mut Suite,
    gone: &mut Vec<String>,
) -> anyhow::Result<Option<StandardSuite>> {
    let standard = StandardSuite::new(subject, &choice.only, choice.repeat, session.part)?;
    if choice.is_standard() {
        suite.tests.clear();
    }
    standard.check_names(suite)?;

    let standard_names = standard.names();
    let own_names = suite.tests.iter().map(|test| test.name.clone());
    let names: Vec<String> = standard_names.iter().cloned().chain(own_names).collect();
    if session.is_rerun {
        *gone = choice.retain_existing(&names)?;
    }
    for glob in &choice.only {
        let alone = Globs::new(std::slice::from_ref(glob));
        if !names.iter().any(|name| alone.matches(name)) {
            let help = format!("the tests are {}", names.join(", "));
            return Err(usage(Diagnostic::new(format!("no test matches `{glob}`"), help)));
        }
    }

    let mut standard = standard.with_draws(choice.draws.clone()).map_err(usage)?;
    standard.reuse(&Earlier::list(&session.out));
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
) -> anyhow::Result<Vec<PlannedRun>> {
    selection::check_repeat(suite, repeat)?;
    plan::expand_repeated(suite, kinds, seed, None, repeat).map_err(usage)
}

fn part_needs_seed(part: Part) -> anyhow::Error {
    usage(Diagnostic::new(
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
