//! Builds a search's report, and writes it to `findings.json` and each `finding.md`.

use std::collections::BTreeMap;

use splitbrain_history::seed::Seed;
use splitbrain_record::{AssertionCoverage, RunResult, SuiteRecord};
use splitbrain_reports::text::{ExploreReport, KeptRun, PartCoverage};
use splitbrain_results::directory::{self, SuiteDirectory};

use super::{goals, images, is_recording};
use crate::campaign::log::Log;
use crate::campaign::trial::Trial;
use crate::findings;
use crate::standard::list::TESTS;

/// The version of `findings.json`.
pub const FINDINGS_VERSION: u32 = 9;

/// Writes the report files for the search in `log`, whose result is in `summary`.
pub fn save(
    log: &Log,
    summary: &SuiteRecord,
    directory: &SuiteDirectory,
) -> anyhow::Result<ExploreReport> {
    let report = report(log, summary, directory);
    findings::write_pages(&report.findings, &summary.runs, directory);

    let json = serde_json::to_string_pretty(&report)? + "\n";
    match directory::write_masked(&directory.path().join("findings.json"), json) {
        // A full disk must not hide a finding.
        Err(error) if summary.result == RunResult::Fail => tracing::error!("{error:#}"),
        written => written?,
    }
    Ok(report)
}

fn report(log: &Log, summary: &SuiteRecord, directory: &SuiteDirectory) -> ExploreReport {
    let findings = findings::from_log(log, directory);
    let offer = goals::offer_with_observed_obstacles(log);
    let crash_images = images::coverage(log);
    let mut reason = match summary.result {
        RunResult::Pass if log.trials.iter().all(|trial| trial.known.is_empty()) => {
            let has_plans = log.plans().any(|trial| !is_recording(trial));
            if has_plans { "no plan violated a guarantee" } else { "nothing failed" }.to_string()
        }
        RunResult::Pass => "only known bugs were found".to_string(),
        _ => findings::last_line(&findings, summary),
    };
    if let Some(images) = crash_images.as_ref().filter(|images| images.images > 0) {
        reason += &format!("; {images} tested");
    }

    let plans = log.plans().filter(|trial| !is_recording(trial));
    let finished = plans.clone().filter(|trial| !trial.is_cut_short);
    let is_open = |trial: &&Trial| !log.runs_of(&trial.plan).any(Trial::is_conclusive);
    let (incomplete, undecided): (Vec<&Trial>, Vec<&Trial>) =
        finished.clone().filter(is_open).partition(|trial| trial.result == RunResult::Pass);
    let first_runs = log.trials.iter().filter(|trial| !trial.is_repetition());
    let unfinished =
        first_runs.clone().filter(|trial| trial.result != RunResult::Pass && !trial.is_cut_short);
    let measures = |trial: &&Trial| {
        trial.standard.is_some()
            && TESTS.iter().any(|test| test.measures.is_some() && trial.has_part(&test.name))
    };
    let measurements = log.plans().filter(measures);
    let names = offer.parts.iter().map(|part| &part.name);
    // `--part I/N` splits a search across N machines.
    let (_, machines) = log.header.part;

    ExploreReport {
        version: FINDINGS_VERSION,
        seed: Seed(log.header.seed).to_string(),
        part: (machines > 1).then_some(log.header.part),
        runs: finished.count(),
        undecided: undecided.len(),
        incomplete: incomplete.len(),
        cut_short: log.plans().filter(|trial| trial.is_cut_short).count(),
        seconds: summary.took.as_secs_f64(),
        coverage: names.map(|name| (name.clone(), coverage(log, name))).collect(),
        offer,
        findings,
        crash_images,
        workloads: count_each(plans.clone().flat_map(|trial| &trial.workloads)),
        faults: count_each(plans.flat_map(|trial| &trial.faults)),
        known: count_each(first_runs.clone().flat_map(|trial| &trial.known)),
        remarks: measurements.flat_map(|trial| trial.remarks.clone()).collect(),
        never_held: assertions(log).never_held(),
        undecided_runs: kept_runs(&unfinished.filter(is_open).collect::<Vec<_>>(), directory),
        command: log.header.command.clone(),
        directory: directory.path().display().to_string(),
        exit: (summary.exit_code, reason),
    }
}

fn assertions(log: &Log) -> AssertionCoverage {
    AssertionCoverage::sum(log.trials.iter().map(|trial| &trial.assertions))
}

/// Counts how often each item occurs.
fn count_each<'a, T: Clone + Ord + 'a>(items: impl Iterator<Item = &'a T>) -> BTreeMap<T, usize> {
    let mut counts = BTreeMap::new();
    for item in items {
        *counts.entry(item.clone()).or_default() += 1;
    }
    counts
}

/// Returns the trials whose files are still in `directory`.
fn kept_runs(trials: &[&Trial], directory: &SuiteDirectory) -> Vec<KeptRun> {
    let kept = trials.iter().filter(|trial| directory.run(&trial.name).path().exists());
    kept.map(|trial| KeptRun { name: trial.name.clone(), why: trial.why.clone() }).collect()
}

fn coverage(log: &Log, part: &str) -> PartCoverage {
    let plans = log.plans().filter(|trial| trial.has_part(part));

    let mut coverage = PartCoverage::default();
    for plan in plans {
        let mut runs = log.runs_of(&plan.plan);
        coverage.plans += 1;
        if runs.clone().any(|run| run.result == RunResult::Fail && !run.missed_state) {
            coverage.failed += 1;
        } else if runs.any(|run| run.result == RunResult::Pass && run.is_complete) {
            coverage.passed += 1;
        }
    }
    coverage
}
