//! `splitbrain replay --prove`: decides whether a fix works.

use std::path::PathBuf;

use splitbrain_campaign::campaign::Campaign;
use splitbrain_campaign::campaign::log::Log;
use splitbrain_campaign::replay::{
    CurrentSuite, Proof, RecordedRun, ReplayPlan, build_with, is_same_target,
};
use splitbrain_campaign::suite;
use splitbrain_judge::proof::Evidence;
use splitbrain_record::{Diagnostic, ExitCode, RunId, RunResult};
use splitbrain_reports::text::{self, ProofReport};
use splitbrain_results::directory;
use splitbrain_runner::batch::{Batch, Targets};
use splitbrain_runner::pool::Pool;
use splitbrain_runner::suite::plan::PlannedRun;
use splitbrain_runner::suite::settings::Assignment;
use splitbrain_targets::KnownTargets;
use splitbrain_targets::loading::TargetSpec;

use super::{Args, origin};
use crate::cli::failure::{CommandResult, Failure};
use crate::cli::output::unless_failed;
use crate::cli::style;

/// The most runs for each build. With --old, a bug that fails one run in five needs 35 on average.
const RUNS_MAX: u32 = 80;

/// We refuse the edits that weaken a check, but another one may keep the replays from reaching the bug.
const EDITED_TARGET: &str = "the target has changed since the recorded run. If that edit is not your \
                             fix, add --old, to see that the old build still fails with it";

const NO_OLD_BUILD: &str = "note: the store that failed is gone, so the best answer is \"did not \
                            recur\". To prove a fix, add --old program=PATH";

#[derive(clap::Args)]
#[command(next_help_heading = "Proving a fix")]
pub(super) struct ProveArgs {
    /// Repeat a failed run on the store as it is now, with the suite's current target, until it is
    /// clear whether the failure is fixed
    #[arg(long)]
    pub prove: bool,
    /// Give the old build this setting, such as program=./old/server or version=3.4; by default it is the
    /// store that failed. `program` works for any target with a `run` command
    #[arg(long, value_name = "NAME=VALUE", requires = "prove")]
    old: Vec<Assignment>,
    /// Give the new build this setting
    #[arg(long, value_name = "NAME=VALUE", requires = "prove")]
    set: Vec<Assignment>,
    /// Take the target from this suite; by default the suite that the run came from
    #[arg(long, value_name = "FILE", requires = "prove")]
    suite: Option<PathBuf>,
}

pub(super) fn main(args: &Args, pool: &Pool, cli: &clap::Command) -> CommandResult {
    let kinds = splitbrain_targets::kinds()?;
    let recorded = RecordedRun::open(&args.run, args.only.as_deref(), &kinds)?;
    let mut replay = ReplayPlan::new(&recorded);
    let current = current_suite(args, &recorded, &kinds, cli)?;
    if let Some(current) = current.as_ref().filter(|_| !replay.plan.target.runs_commands()) {
        replay.plan = current.update(&replay.plan, &kinds);
    }
    let proof = plan_proof(args, &recorded, &replay, &kinds)?;

    let ReplayPlan { plan, mut notes, .. } = replay;
    if args.proof.old.is_empty() && !is_same_target(&plan.target, &recorded.plan.target) {
        notes.push(EDITED_TARGET.to_string());
    }
    let plans: Vec<PlannedRun> = [&proof.new].into_iter().chain(&proof.old).cloned().collect();
    let targets = Targets::open(&plans, args.jobs.unwrap_or(1))?;

    notes.iter().for_each(|note| args.output.note(&format!("note: {note}")));
    if proof.old.is_none() {
        args.output.note(NO_OLD_BUILD);
    }
    let of_old = proof
        .old
        .as_ref()
        .map(|_| format!(" of the new build, and {} of the old", Evidence::old_runs_min()));
    args.output.note(&format!(
        "A fix takes at least {} runs{}.",
        Evidence::new_runs_min(),
        of_old.unwrap_or_default()
    ));

    let jobs = if targets.must_run_alone(&proof.new) { Some(1) } else { args.jobs };
    let resume = args.resume.as_deref();
    let log = Log::open(suite::header(&plans, None, plan.seed, None)?, resume)?;
    let batch =
        args.output.batch(pool, targets, format!("{}-proof", plan.id), plan.seed, resume)?;
    let mut campaign = Campaign::new(Batch { jobs, ..batch }, log)?;

    let file_style = style::file(args.output.style);
    let progress =
        |run: &_, took| args.output.note(&text::proof_step(&proof.goal, run, took, &file_style));
    let summary = proof.run(&mut campaign, args.runs.unwrap_or(RUNS_MAX), args.fresh, &progress)?;

    let current = current.filter(|_| summary.result == RunResult::Pass && plan.image().is_none());
    notes.extend(advice(&proof, current.as_ref()));
    let results = &campaign.batch.directory;
    let mut regression = None;
    if let Some(current) = &current {
        let (place, yaml) = regression_test(args, current, &recorded, &kinds);
        directory::write_masked(&results.path().join("regression.yaml"), &yaml)?;
        regression = Some(standard_command(current, &recorded).unwrap_or((place, yaml)));
    }

    let report = ProofReport { suite: &summary, notes: &notes, regression };
    let published = args.output.publish(results, &|style| text::proof(&report, style));
    unless_failed(summary.result, published)?;
    Ok(ExitCode::from_result(summary.result))
}

/// Loads the suite that has the new build's target.
fn current_suite(
    args: &Args,
    recorded: &RecordedRun,
    kinds: &KnownTargets,
    cli: &clap::Command,
) -> Result<Option<CurrentSuite>, Failure> {
    // The user's commands need no target, so they may have no suite either.
    let chosen = args.proof.suite.as_deref();
    let current = match origin::current_suite(recorded, chosen, kinds, cli) {
        Err(_) if recorded.plan.target.runs_commands() => return Ok(None),
        current => current?,
    };

    // The test may have had a target of its own, and the suite's would be another store.
    let id = &recorded.plan.id;
    let has_own_targets = current.suite.tests.iter().any(|test| test.target.is_some());
    let is_own_test = !id.test.is_standard && !id.is_searched();
    if is_own_test
        && chosen.is_none()
        && current.test_for(id).is_none()
        && (current.is_editable || has_own_targets)
    {
        return Err(Failure::usage(Diagnostic::new(
            format!("{} no longer has the test `{}`", current.source, id.test),
            format!(
                "restore the test, or add --suite {} to use that suite's target",
                current.source
            ),
        )));
    }
    Ok(Some(current))
}

/// Plans the replay on each build. `--set` and `--old` each change only their own build.
fn plan_proof(
    args: &Args,
    recorded: &RecordedRun,
    replay: &ReplayPlan,
    kinds: &KnownTargets,
) -> Result<Proof, Failure> {
    let build = |option: &str, assignments: &[Assignment]| -> Result<TargetSpec, Failure> {
        let settings = assignments.iter().map(|it| (it.name().to_string(), it.value())).collect();
        build_with(&replay.plan.target, &settings, kinds).map_err(|error| {
            Failure::usage(Diagnostic::new(format!("{option}: {}", error.message), error.help))
        })
    };

    let ProveArgs { old, set, .. } = &args.proof;
    let new = build("--set", set)?;
    let old = (!old.is_empty()).then(|| build("--old", old)).transpose()?;
    Ok(Proof::new(recorded, replay, new, old, kinds)?)
}

/// Returns a note on what is left to do. `fixed` is the suite, if the proof has passed.
fn advice(proof: &Proof, fixed: Option<&CurrentSuite>) -> Option<String> {
    if proof.new.image().is_some() {
        return Some(
            "the old build wrote this crash image, so only the recovery was tested. To test what the \
             new build writes, and to keep it fixed, run the standard test `crash-images`"
                .to_string(),
        );
    }

    let CurrentSuite { suite, source, .. } = fixed?;
    let symptom = &proof.goal.symptom;
    let mut known = suite.tests.iter().flat_map(|test| &test.known).chain(&suite.known);
    let is_tolerated = known.any(|bug| bug.symptoms.contains(symptom));
    is_tolerated
        .then(|| format!("`known` in {source} still tolerates {symptom}: remove this bug's entry"))
}

/// If the run is a standard test's, returns where to put the command that repeats its draw, and that command.
/// The recorded command line's settings may be secrets, so a run that had any gets a copy of the test instead.
fn standard_command(current: &CurrentSuite, recorded: &RecordedRun) -> Option<(String, String)> {
    let id = &recorded.plan.id;
    if *id != RunId::new(id.test.clone()) || !id.test.is_standard || !current.given.is_empty() {
        return None;
    }

    let CurrentSuite { suite, source, is_editable, .. } = current;
    let has_standard_tests = *is_editable && (suite.standard || suite.tests.is_empty());
    let option = if has_standard_tests { "" } else { " --standard" };
    let source = shlex::try_quote(source).ok()?;
    let seed = &recorded.suite.as_ref()?.seed;
    let draw = format!("{}={}", id.test, serde_json::json!(recorded.plan.draw));
    let draw = shlex::try_quote(&draw).ok()?;
    let command =
        format!("splitbrain run {source}{option} --only {} --seed {seed} --draw {draw}", id.test);
    Some(("add this command to your CI job".to_string(), command))
}

/// Returns where to put the regression test, and its YAML.
fn regression_test(
    args: &Args,
    current: &CurrentSuite,
    recorded: &RecordedRun,
    kinds: &KnownTargets,
) -> (String, String) {
    let source = &current.source;
    let place = match (current.is_editable, current.suite.tests.is_empty()) {
        (false, _) => "save this suite, and run it too".to_string(),
        (true, true) => format!("add this to {source}"),
        (true, false) => format!("add this to the `tests` in {source}"),
    };
    let fixed: Vec<String> = args.proof.set.iter().map(|it| it.name().to_string()).collect();
    (place, current.regression_test(&recorded.plan, &fixed, kinds))
}
