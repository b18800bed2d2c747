//! The result of a search, and the files that hold it: `summary.json`, `findings.json` and each `finding.md`.

use std::collections::BTreeMap;

use splitbrain_history::Micros;
use splitbrain_history::seed::Seed;
use splitbrain_judge::ExitCode;
use splitbrain_record::{AssertionCoverage, RunResult, SuiteRecord};
use splitbrain_reports::text::{
    ExploreReport, Finding, KeptRun, Obstacle, Offer, OfferedPart, PartCoverage,
};
use splitbrain_testbed::results::directory::{self, SuiteDirectory};

use super::catalog::{CRASH_POINT, Dimension, NO_FAULTS, RECORDING};
use super::coverage::Coverage;
use super::is_preparation;
use crate::search::campaign::Campaign;
use crate::search::campaign::log::Log;
use crate::search::campaign::merge::Results;
use crate::search::campaign::trial::Trial;
use crate::search::findings;

/// The version of `findings.json`.
const VERSION: u32 = 2;

/// The number of consecutive errors of the environment after which the search gives up: at its start, and later.
const FIRST_ERRORS_MAX: usize = 4;
const LATER_ERRORS_MAX: usize = 12;

/// Returns the run because of which the search cannot continue, if there is one.
pub(in crate::search) fn stopped_by(log: &Log) -> Option<&Trial> {
    let errors =
        log.trials.iter().rev().take_while(|trial| trial.result == RunResult::Environment).count();
    if errors == log.trials.len() && errors >= FIRST_ERRORS_MAX {
        return log.trials.first();
    }
    log.trials
        .last()
        .filter(|trial| errors >= LATER_ERRORS_MAX || trial.result == RunResult::HarnessBug)
}

/// Writes the files of a search that goes on.
pub(super) fn save_unfinished(campaign: &Campaign<'_>) -> anyhow::Result<ExploreReport> {
    Ok(save(campaign, Some("the search has not finished"))?.0)
}

/// Writes the files of a search. `doubt` is a reason outside the log why it cannot pass.
pub(super) fn save(
    campaign: &Campaign<'_>,
    doubt: Option<&str>,
) -> anyhow::Result<(ExploreReport, ExitCode)> {
    let batch = campaign.batch;
    let (mut report, result) = report(&campaign.log, &batch.directory, doubt);
    let code = batch.pool.signals.exit_code(ExitCode::from_result(result));
    report.exit.0 = code as u8;
    report.seconds = campaign.seconds();
    report.cut_short = campaign.cut_short;

    write(&report, result, batch.summarize(campaign.records.clone(), 0), &batch.directory)?;
    Ok((report, code))
}

/// Writes the files of a search whose parts were merged.
pub fn save_merged(whole: &Results) -> anyhow::Result<(ExploreReport, ExitCode)> {
    let Results { directory, summary, log } = whole;
    let doubt = (summary.result != RunResult::Pass).then_some(summary.exit_reason.as_str());
    let (report, result) = report(log, directory, doubt);

    write(&report, result, summary.clone(), directory)?;
    Ok((report, ExitCode::from_result(result)))
}

fn write(
    report: &ExploreReport,
    result: RunResult,
    mut summary: SuiteRecord,
    directory: &SuiteDirectory,
) -> anyhow::Result<()> {
    summary.result = result;
    (summary.exit_code, summary.exit_reason) = report.exit.clone();
    summary.took = Micros((report.seconds * 1e6) as u64);
    findings::write_pages(&report.findings, &summary.runs, directory);

    let json = serde_json::to_string_pretty(report)? + "\n";
    let written = directory::write(&directory.path().join("findings.json"), json);
    match written.and_then(|()| directory.write_summary(&summary)) {
        // A full disk must not hide a finding.
        Err(error) if result == RunResult::Fail => tracing::error!("{error:#}"),
        written => written?,
    }
    Ok(())
}

/// Returns the report and the result of a search, from the `log` of its runs. `doubt` is a further reason
/// why it cannot pass, such as "the search has not ended".
pub(super) fn report(
    log: &Log,
    directory: &SuiteDirectory,
    doubt: Option<&str>,
) -> (ExploreReport, RunResult) {
    let findings = findings::from_log(log, directory);
    // The offer lists the parts from which plans are composed, and says why some could not be tried.
    let offer = with_observed_obstacles(log);
    let (result, reason) = decide(log, &offer, &findings, doubt);

    let is_undecided = |trial: &&Trial| !matches!(trial.result, RunResult::Pass | RunResult::Fail);
    let undecided: Vec<&Trial> = log.plans().filter(is_undecided).collect();
    let is_incomplete = |trial: &&Trial| trial.result == RunResult::Pass && !trial.is_complete;
    let names = offer.parts.iter().map(|part| &part.name);
    // `--part I/N` shares a search among N machines.
    let (_, machines) = log.header.part;

    let report = ExploreReport {
        version: VERSION,
        seed: Seed(log.header.seed).to_string(),
        part: (machines > 1).then_some(log.header.part),
        runs: log.plans().count(),
        undecided: undecided.len(),
        incomplete: log.plans().filter(is_incomplete).count(),
        // Runs that were cut short are not in the log, so `save` fills this in.
        cut_short: 0,
        seconds: log.seconds(),
        coverage: names.map(|name| (name.clone(), coverage(log, name))).collect(),
        offer,
        findings,
        crash_points: Coverage::from_log(log).points.coverage(),
        faults: count_each(log.plans().flat_map(|trial| &trial.faults)),
        known: count_each(log.plans().flat_map(|trial| &trial.known)),
        never_held: assertions(log).never_held(),
        undecided_runs: kept_runs(&undecided, directory),
        command: log.header.command.clone(),
        directory: directory.path().display().to_string(),
        exit: (ExitCode::from_result(result) as u8, reason),
    };
    (report, result)
}

fn assertions(log: &Log) -> AssertionCoverage {
    AssertionCoverage::sum(log.trials.iter().map(|trial| &trial.assertions))
}

fn count_each<'n>(names: impl Iterator<Item = &'n String>) -> BTreeMap<String, usize> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for name in names {
        *counts.entry(name.clone()).or_default() += 1;
    }
    counts
}

/// Returns those of the trials whose files are in `directory`.
fn kept_runs(trials: &[&Trial], directory: &SuiteDirectory) -> Vec<KeptRun> {
    let kept = trials.iter().filter(|trial| directory.run(&trial.name).path().exists());
    kept.map(|trial| KeptRun { name: trial.name.clone(), why: trial.why.clone() }).collect()
}

fn coverage(log: &Log, part: &str) -> PartCoverage {
    let plans = log.plans().filter(|trial| trial.has_part(part) && !trial.has_part(RECORDING));
    PartCoverage {
        plans: plans.clone().count(),
        passed: plans
            .clone()
            .filter(|trial| trial.is_complete && trial.result == RunResult::Pass)
            .count(),
        failed: plans
            .filter(|trial| trial.result == RunResult::Fail && !trial.missed_state)
            .count(),
    }
}

/// Adds the parts with which several runs could not start, and none could.
fn with_observed_obstacles(log: &Log) -> Offer {
    let mut offer = log.header.offer.clone();
    let mut plans: Vec<&Trial> = log.plans().collect();

    // Sizes and promises come last, and explain the errors of the parts that were combined with them.
    for part in offer.parts.iter_mut().rev() {
        let own: Vec<&Trial> =
            plans.iter().copied().filter(|trial| trial.has_part(&part.name)).collect();
        if own.len() < 2 || own.iter().any(|trial| trial.result != RunResult::Environment) {
            continue;
        }

        let why = format!("no such run started: {}", own[0].why.lines().next().unwrap_or_default());
        let is_optional = part.dimension == Dimension::Size.to_string() && !part.is_promised;
        part.obstacle =
            Some(if is_optional { Obstacle::Target(why) } else { Obstacle::Machine(why) });
        plans.retain(|trial| !trial.has_part(&part.name));
    }
    offer
}

/// Returns the result of a search, and the reason for it.
fn decide(
    log: &Log,
    offer: &Offer,
    findings: &[Finding],
    doubt: Option<&str>,
) -> (RunResult, String) {
    if let Some(reason) = findings::reason_to_fail(findings) {
        return (RunResult::Fail, reason);
    }

    let harness_bug = log.trials.iter().find(|trial| trial.result == RunResult::HarnessBug);
    let has_started = log.trials.iter().any(|trial| trial.result != RunResult::Environment);
    let first_error = if has_started { None } else { log.trials.first() };
    if let Some(trial) = harness_bug.or(stopped_by(log)).or(first_error) {
        return (trial.result, format!("{}: {}", trial.name, trial.why));
    }

    // Another part of the search may reach a required assertion.
    let (_, machines) = log.header.part;
    let missing = if machines > 1 { Vec::new() } else { assertions(log).missing() };

    match doubt.or_else(|| lack_of_evidence(log, offer, findings)) {
        Some(doubt) => (RunResult::Undecided, doubt.to_string()),
        None if !missing.is_empty() => (
            RunResult::Fail,
            format!(
                "a required assertion never held: {}",
                splitbrain_judge::wording::messages(&missing)
            ),
        ),
        None if log.trials.iter().all(|trial| trial.known.is_empty()) => {
            (RunResult::Pass, "no plan violated a guarantee".to_string())
        }
        None => (RunResult::Pass, "only known bugs were found".to_string()),
    }
}

/// Returns why a search that has no confirmed finding still cannot pass, or `None` if it passes. `offer`
/// lists the parts from which plans are composed, such as faults and promises, and why some could not be
/// tried.
fn lack_of_evidence(log: &Log, offer: &Offer, findings: &[Finding]) -> Option<&'static str> {
    // Only a missed time limit needs a confirmation, so any finding here is one.
    if !findings.is_empty() {
        return Some("a time limit was missed, but no repetition confirmed it");
    }

    if log.trials.is_empty() {
        return Some("no plan was possible, or none ran to completion");
    }

    // A plan is evidence only if it passed and is complete: its load and its faults happened as planned.
    let (passed, inconclusive): (Vec<&Trial>, Vec<&Trial>) = log
        .plans()
        .filter(|trial| !trial.has_part(RECORDING))
        .partition(|trial| trial.result == RunResult::Pass && trial.is_complete);
    let due_to_known_bugs = inconclusive.iter().filter(|trial| !trial.known.is_empty()).count();
    if due_to_known_bugs > passed.len() {
        return Some("known bugs left most plans undecided; `except` leaves out their faults");
    }
    let has_other_causes = inconclusive.len() > due_to_known_bugs;
    if has_other_causes && inconclusive.len() >= passed.len() {
        return Some("most plans collected too little evidence");
    }

    if !passed.iter().any(|trial| tests_selected_faults(trial, offer)) {
        let mut recordings = log.plans().filter_map(|trial| trial.recording.as_ref()).peekable();
        if recordings.peek().is_some()
            && recordings.all(|recording| recording.operations.is_empty())
        {
            return Some(
                "no crash point was tested, because the nodes changed no file in `{data}` in the recorded states",
            );
        }
        return Some(
            "no fault was tested yet, apart from the initial measurements; raise --budget",
        );
    }
    if has_missed_state(log, offer) {
        return Some(
            "one state was not recorded, or every plan missed its crash points; see CRASH POINTS in report.txt",
        );
    }
    if offer.parts.iter().any(|part| is_promised_but_untested(part, log)) {
        return Some(
            "a guarantee, or one of its sizes, was not tested; `--shape NAME` selects guarantees",
        );
    }

    // If this machine or the failover kept a part from being tried, the user must accept that with
    // `--waive`.
    let mut needed_waivers = offer.parts.iter().filter_map(|part| part.obstacle.as_ref()?.waiver());
    let missing_waiver = needed_waivers.find(|waiver| !offer.waived.contains(waiver));
    missing_waiver.map(|waiver| waiver.request())
}

/// Returns whether a search that has only crash points failed to record a state, or covered none of the
/// points that it tried there.
fn has_missed_state(log: &Log, offer: &Offer) -> bool {
    let mut shapes =
        offer.parts.iter().filter(|part| part.dimension == Dimension::Shape.to_string());
    if shapes.any(|shape| shape.name != CRASH_POINT) {
        return false;
    }

    let mut recordings = log.plans().filter(|trial| trial.has_part(RECORDING));
    let recorded = Vec::from_iter(recordings.clone().filter_map(|trial| trial.recording.as_ref()));
    if recordings.any(|trial| !recorded.iter().any(|found| trial.has_part(&found.state))) {
        return true;
    }

    let points = Coverage::from_log(log).points.coverage();
    points.chunk_by(|point, next| point.state == next.state).any(|of_state| {
        let mut attempts = of_state.iter().flat_map(|point| [point.crashes, point.errors]);
        attempts.clone().any(|attempts| attempts.plans > 0)
            && !attempts.any(PartCoverage::is_covered)
    })
}

/// A plan that prepares others is not a test. One without faults is a test only if no other shape is
/// selected.
fn tests_selected_faults(trial: &Trial, offer: &Offer) -> bool {
    let mut shapes =
        offer.parts.iter().filter(|part| part.dimension == Dimension::Shape.to_string());
    let lacks_faults = trial.has_part(NO_FAULTS) && shapes.any(|shape| shape.name != NO_FAULTS);
    !is_preparation(&trial.parts) && !lacks_faults
}

/// Returns whether no complete plan has passed with a promise, or with a promised size that was tried.
fn is_promised_but_untested(part: &OfferedPart, log: &Log) -> bool {
    // An obstacle of the machine needs its own waiver.
    if !part.is_promised || matches!(part.obstacle, Some(Obstacle::Machine(_))) {
        return false;
    }

    let PartCoverage { plans, passed, .. } = coverage(log, &part.name);
    passed == 0 && (plans > 0 || part.dimension == Dimension::Promise.to_string())
}
