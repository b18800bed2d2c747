//! `splitbrain replay --prove`: decides whether a fix works.

use std::path::PathBuf;

use splitbrain_campaign::campaign::Campaign;
use splitbrain_campaign::campaign::log::Log;
use splitbrain_campaign::replay::{
    CurrentSuite, OriginalFailure, PROGRAM, Proof, RecordedRun, ReplayPlan, build_with,
    is_same_target,
};
use splitbrain_campaign::suite;
use splitbrain_judge::ExitCode;
use splitbrain_record::{Diagnostic, TargetRecord};
use splitbrain_reports::text::{self, Answer, ProofReport};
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

/// The most runs for each build. A bug that fails one run in five needs 35 on average.
const RUNS_MAX: u32 = 80;

/// An edit can hide a failure, for example by raising a time limit.
const EDITED_TARGET: &str = "the target has changed since the recorded run. If that edit is not your \
                             fix, add --old, to see that the old build still fails with it";

#[derive(clap::Args)]
#[command(next_help_heading = "Proving a fix")]
pub(super) struct ProveArgs {
    /// Repeat a failed run on the store as it is now, with the suite's current target, until it is
    /// clear whether the failure is fixed
    #[arg(long)]
    pub prove: bool,
    /// Alternate with the old build, which has this setting, such as program=./old/server or
    /// version=3.4. `program` works for any target with a `run` command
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
    let failure = OriginalFailure::new(&recorded)?;
    let ReplayPlan { plan, mut notes, .. } = ReplayPlan::new(&recorded);

    // The user's commands need no target, so they may have no suite either.
    let current = match origin::current_suite(&recorded, args.proof.suite.as_deref(), &kinds, cli) {
        Err(_) if plan.target.runs_commands() => None,
        current => Some(current?),
    };
    let updated = current.as_ref().filter(|_| !plan.target.runs_commands());
    let plan = updated.map_or(plan.clone(), |current| current.update(&plan, &kinds));
    if args.proof.old.is_empty() && !is_same_target(&plan.target, &recorded.plan.target) {
        notes.push(EDITED_TARGET.to_string());
    }
    let proof = plan_proof(args, &plan, failure, &kinds)?;

    let plans: Vec<PlannedRun> = [&proof.new].into_iter().chain(&proof.old).cloned().collect();
    let targets = Targets::open(&plans, args.jobs.unwrap_or(1))?;
    let is_unchanged = is_unchanged(&proof, &recorded, &targets);
    if is_unchanged {
        let other = if proof.old.is_some() {
            "the old build"
        } else {
            "in the recorded run; rebuild it, or name the old build with --old"
        };
        notes.push(format!("the new build has the same program and settings as {other}"));
    }
    notes.iter().for_each(|note| args.output.note(&format!("note: {note}")));
    let each = if proof.old.is_some() { " of each build" } else { "" };
    args.output.note(&format!("A fix takes at least {} runs{each}.", proof.runs_min()));

    let jobs = if targets.must_run_alone(&proof.new) { Some(1) } else { args.jobs };
    let resume = args.resume.as_deref();
    let log = Log::open(suite::header(&plans, None, plan.seed, None)?, resume)?;
    let batch =
        args.output.batch(pool, targets, format!("{}-proof", plan.name), plan.seed, resume)?;
    let mut campaign = Campaign::new(Batch { jobs, ..batch }, log)?;

    let file_style = style::file(args.output.style);
    let (mut answer, runs) =
        proof.run(&mut campaign, &|run| args.output.note(&text::proof_step(run, &file_style)))?;
    if is_unchanged && answer == Answer::Fixed {
        // Without another build, the runs have tested the one that failed.
        answer = if proof.old.is_some() { Answer::Undecided } else { Answer::OldDidNotFail };
    }
    let summary = Proof::conclude(&campaign, answer)?;
    notes.extend(advice(answer, &proof, current.as_ref()));

    let results = &campaign.batch.directory;
    let current = current.filter(|_| answer == Answer::Fixed && plan.image().is_none());
    let regression = current.map(|current| regression(args, &current, &recorded, &kinds));
    if let Some((_, yaml)) = &regression {
        directory::write_masked(&results.path().join("regression.yaml"), yaml)?;
    }

    let report = ProofReport {
        of: &recorded.directory.path().display().to_string(),
        symptom: &proof.failure.symptom,
        answer,
        has_old: proof.old.is_some(),
        runs: &runs,
        suite: &summary,
        notes: &notes,
        regression,
    };
    let published = args.output.publish(results, &|style| text::proof(&report, style));
    unless_failed(summary.result, published)?;
    Ok(ExitCode::from_result(summary.result))
}

/// Plans the replay on each build. `--set` and `--old` each change only their own build.
fn plan_proof(
    args: &Args,
    plan: &PlannedRun,
    failure: OriginalFailure,
    kinds: &KnownTargets,
) -> Result<Proof, Failure> {
    let build = |option: &str, assignments: &[Assignment]| -> Result<PlannedRun, Failure> {
        let settings = assignments.iter().map(|it| (it.name().to_string(), it.value())).collect();
        let target: TargetSpec = build_with(&plan.target, &settings, kinds).map_err(|error| {
            Failure::usage(Diagnostic::new(format!("{option}: {}", error.message), error.help))
        })?;
        Ok(Proof::plan(plan, target, &failure))
    };

    let ProveArgs { old, set, .. } = &args.proof;
    let new = build("--set", set)?;
    let old = (!old.is_empty()).then(|| build("--old", old)).transpose()?;
    Ok(Proof { failure, new, old, runs_max: args.runs.unwrap_or(RUNS_MAX), fresh: args.fresh })
}

/// Returns whether the new build is the old one or, if there is none, the recorded one.
fn is_unchanged(proof: &Proof, recorded: &RecordedRun, targets: &Targets) -> bool {
    // A copy of a program is the same program.
    let identity = |record: &TargetRecord| {
        let mut settings = record.settings.clone();
        settings.remove(PROGRAM);
        let mut inputs: Vec<_> = record.inputs.iter().map(|(_, hash)| hash.clone()).collect();
        inputs.sort();
        (record.binary.clone(), inputs, settings)
    };

    let new = &targets.get(&proof.new).record;
    let other = match &proof.old {
        Some(old) => Some(&targets.get(old).record),
        None if is_same_target(&proof.new.target, &recorded.plan.target) => {
            recorded.record.as_ref().map(|record| &record.target)
        }
        None => None,
    };
    let knows_program = !new.binary.is_empty() && !proof.new.target.runs_commands();
    knows_program && other.is_some_and(|other| identity(other) == identity(new))
}

/// Returns a note on what the answer leaves to do.
fn advice(answer: Answer, proof: &Proof, current: Option<&CurrentSuite>) -> Option<String> {
    if proof.new.image().is_some() {
        return Some(
            "the old build wrote this crash image, so only the recovery was tested. To test what the \
             new build writes, and to keep it fixed, run the standard test `crash-images`"
                .to_string(),
        );
    }

    let current = current.filter(|_| answer == Answer::Fixed)?;
    let symptom = &proof.failure.symptom;
    current
        .suite
        .tests
        .iter()
        .flat_map(|test| &test.known)
        .chain(&current.suite.known)
        .any(|bug| bug.symptoms.contains(symptom))
        .then(|| {
            format!(
                "`known` in {} still tolerates {symptom}: remove this bug's entry",
                current.source
            )
        })
}

/// Returns where to put the regression test, and its YAML.
fn regression(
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
