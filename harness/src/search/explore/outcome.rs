//! The result of a search, and the files that hold it: `summary.json` and `findings.json`.

use std::collections::BTreeSet;

use splitbrain_reports::judge::ExitCode;
use splitbrain_reports::record::{RunResult, SuiteRecord};
use splitbrain_reports::text::{ExploreReport, Finding, ShapeCoverage};
use splitbrain_workloads::history::Micros;

use super::findings::findings;
use super::log::{Log, Trial};
use super::shapes::RANDOM;
use crate::results::directory::{self, SuiteDirectory};

/// The version of `findings.json`.
const VERSION: u32 = 1;

/// The number of consecutive errors of the environment after which the search gives up.
const ENVIRONMENT_ERRORS_MAX: usize = 4;

/// Returns the run because of which the search cannot continue, if there is one.
pub(super) fn stopped_by(log: &Log) -> Option<&Trial> {
    let errors = log.trials.iter().rev().take_while(|trial| trial.result == RunResult::Environment);
    let is_hopeless = errors.count() >= ENVIRONMENT_ERRORS_MAX;
    log.trials.last().filter(|trial| is_hopeless || trial.result == RunResult::HarnessBug)
}

/// Decides the result of a search. `doubt` is a reason outside the log why it cannot pass.
fn result(log: &Log, findings: &[Finding], doubt: Option<&str>) -> (RunResult, String) {
    let passed = log.plans().filter(|trial| trial.result == RunResult::Pass).count();
    let counted = findings.iter().filter(|finding| finding.counts());
    let kinds: Vec<&str> = counted.map(|finding| finding.kind.as_str()).collect();
    if !kinds.is_empty() {
        return (RunResult::Fail, format!("found {}", kinds.join(", ")));
    }
    let harness_bug = log.trials.iter().find(|trial| trial.result == RunResult::HarnessBug);
    let never_started = log.trials.iter().all(|trial| trial.result == RunResult::Environment);
    let last_error = log.trials.last().filter(|_| never_started);
    if let Some(trial) = harness_bug.or(stopped_by(log)).or(last_error) {
        return (trial.result, format!("run {}: {}", trial.number, trial.why));
    }
    // The plan that measures the election time runs even if its shape is not selected.
    let selected = glob::Pattern::new(&log.header.shapes).unwrap_or_default();
    let is_tested = log.plans().any(|trial| trial.is_complete && selected.matches(&trial.shape));
    let doubt = match doubt {
        Some(doubt) => doubt,
        None if !findings.is_empty() => "a time limit was missed, but not when the plan ran again",
        None if passed * 2 <= log.plans().count() => "most plans did not test enough",
        None if !is_tested => "in no plan of the selected shapes did all faults begin",
        None => return (RunResult::Pass, "no plan broke a promise".to_string()),
    };
    (RunResult::Undecided, doubt.to_string())
}

/// Returns the report and the result of a search. `unsupported` has the reason for each shape that the
/// target does not support.
pub(super) fn report(
    log: &Log,
    directory: &SuiteDirectory,
    unsupported: &[(String, String)],
    doubt: Option<&str>,
) -> (ExploreReport, RunResult) {
    let findings = findings(log, directory);
    let (result, reason) = result(log, &findings, doubt);
    let coverage = |name: &String| {
        let trials = log.plans().filter(|trial| trial.shape == *name);
        ShapeCoverage {
            name: name.clone(),
            runs: trials.clone().count(),
            complete: trials.clone().filter(|trial| trial.is_complete).count(),
            failed: trials.filter(|trial| trial.result == RunResult::Fail).count(),
        }
    };
    let shapes: BTreeSet<&String> = log.plans().map(|trial| &trial.shape).collect();
    let states: BTreeSet<&String> = log.trials.iter().flat_map(|trial| &trial.states).collect();
    let is_decided = |trial: &&Trial| matches!(trial.result, RunResult::Pass | RunResult::Fail);
    let workloads = log.plans().filter_map(|trial| trial.workload.split(',').next());
    let report = ExploreReport {
        version: VERSION,
        target: log.header.target.clone(),
        strategy: if log.header.shapes == RANDOM { RANDOM } else { "shapes" },
        seed: log.header.seed.clone(),
        part: Some(log.header.part).filter(|(_, of)| *of > 1),
        runs: log.plans().count(),
        undecided: log.plans().filter(|trial| !is_decided(trial)).count(),
        seconds: log.seconds(),
        election_ms: log.election().map(|time| time.as_millis()),
        states: states.len(),
        nodes: log.plans().map(|trial| trial.nodes).collect(),
        workloads: workloads.map(str::to_string).collect(),
        shapes: shapes.into_iter().map(coverage).collect(),
        unsupported: unsupported.iter().cloned().collect(),
        findings,
        command: log.header.command.clone(),
        directory: directory.path().display().to_string(),
        exit: (ExitCode::of(result) as u8, reason),
    };
    (report, result)
}

/// Writes `findings.json`, and `summary` with the result of the search.
pub(super) fn save(
    report: &ExploreReport,
    result: RunResult,
    mut summary: SuiteRecord,
    directory: &SuiteDirectory,
) -> anyhow::Result<()> {
    summary.result = result;
    (summary.exit_code, summary.exit_reason) = report.exit.clone();
    summary.took = Micros((report.seconds * 1e6) as u64);
    let json = serde_json::to_string_pretty(report)? + "\n";
    let written = directory::write(&directory.path().join("findings.json"), json);
    match written.and_then(|()| directory.write_summary(&summary)) {
        // A full disk must not hide a finding.
        Err(error) if result == RunResult::Fail => tracing::error!("{error:#}"),
        written => written?,
    }
    Ok(())
}
