//! Executes one planned suite, and prints its report.

use std::time::Duration;

use anyhow::bail;
use splitbrain_campaign::suite::prepare::PlannedSuite;
use splitbrain_campaign::suite::{Options, SuiteRun};
use splitbrain_history::verdict::Verdict;
use splitbrain_judge as judge;
use splitbrain_record::{Diagnostic, Purpose, RunRecord, RunResult, units};
use splitbrain_runner::batch::Targets;
use splitbrain_runner::batch::selection::Part;
use splitbrain_runner::pool::{Aborted, Pool};
use splitbrain_runner::suite::alternatives::{Alternatives, TRIES_MAX};
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_targets::KnownTargets;

use super::{Args, failed, jobs};
use crate::cli::output::{unless_failed, warn_about_machine};
use crate::cli::screen::eprint;

/// Runs one suite in its directory, prints its report, and returns its result. If the suite has
/// `alternatives` to the `--set` settings, we repeat any run that shows an anomaly with those
/// alternatives.
pub(super) fn run_suite(
    args: &Args,
    verbose: bool,
    (suite, sha256): (PlannedSuite, String),
    budget: Option<Duration>,
    pool: &Pool,
    kinds: &KnownTargets,
) -> anyhow::Result<RunResult> {
    let PlannedSuite {
        name,
        seed,
        choice,
        log,
        standard,
        runs,
        targets,
        alternatives,
        scenarios,
        ..
    } = suite;

    // The `latest` link may change before the suite ends.
    let resume = args.resume.as_deref().map(std::fs::canonicalize).transpose()?;
    let mut batch = args.output.batch(pool, targets, name, seed, resume.as_deref())?;
    batch.keep_data = args.keep_data;
    batch.fail_fast = args.fail_fast || args.failed;
    batch.jobs = jobs(args);
    if args.failed {
        batch.origin.command = failed::equivalent_command(args, &choice)?;
    }
    batch.origin.suite_sha256 = Some(sha256);
    batch.origin.part = args.part.map(Part::record);
    batch.origin.repeat = (choice.repeat > 1).then_some(choice.repeat);
    batch.origin.has_answer = alternatives.is_some();
    batch.origin.scenarios = scenarios;
    batch.origin.given_settings = choice.set.iter().map(|given| given.name().to_string()).collect();

    // Without the link, `splitbrain report runs/latest` would show the wrong results.
    if resume.is_none()
        && let Err(error) = batch.directory.link_as_latest()
    {
        batch.directory.remove()?;
        let link = args.output.out.join("latest");
        bail!(Diagnostic::new(
            format!("cannot link {} to the new results: {error}", link.display()),
            "move it away, or use another --out",
        ));
    }

    if let Some(standard) = &standard {
        warn_about_machine(&standard.untestable(), &choice.waive);
    }
    let mut suite = SuiteRun::new(batch, log, Options { standard, budget, waived: choice.waive })?;
    match suite.run(&runs, &args.output.progress()) {
        Err(error) if error.is::<Aborted>() => return Err(error),
        executed => {
            let so_far = judge::worst(suite.campaign.records.iter().map(|run| run.result));
            unless_failed(so_far, executed)?;
        }
    }

    // Trying alternatives adds unplanned runs. `splitbrain merge` doesn't expect any in `--part`
    // results, and the other options ask us to finish quickly.
    let is_hurried = args.stop_on_violation || args.failed || budget.is_some();
    let may_add_runs = args.part.is_none() && !is_hurried;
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
        if plans.is_empty() || suite.campaign.batch.is_interrupted() {
            continue;
        }

        let count = units::counted(plans.len() as u64, "failed run");
        args.output.note(&format!("repeating {count} with other settings"));
        suite.campaign.batch.targets.add(&plans, 1)?;
        suite.run(&plans, &args.output.progress_without_results())?;
    }
    Ok(())
}

/// Returns whether `run` failed with an anomaly, and none of its alternatives has passed yet.
fn needs_alternative(run: &PlannedRun, finished: &[RunRecord]) -> bool {
    let showed_anomaly = finished.iter().any(|own| {
        own.name == run.name() && own.result == RunResult::Fail && own.verdict == Verdict::Fail
    });

    // An alternative is recorded as a control of its run.
    let control = Purpose::Control { of: run.name() };
    let has_passing_alternative =
        finished.iter().any(|other| other.purpose == control && other.result == RunResult::Pass);

    showed_anomaly && !has_passing_alternative
}

/// Returns whether a plan's target can start. An alternative's settings may name a program that is
/// not installed.
fn has_usable_target(plan: &PlannedRun) -> bool {
    Targets::open(std::slice::from_ref(plan), 1).is_ok()
}
