//! Turns a campaign's failed runs into findings, one per cause and most severe first.
//!
//! For example, if eight runs crash with the same panic and two lose a write after a power failure,
//! we report two findings, with the lost write first. Each finding shows one run as its example,
//! and we repeat its plan twice to see how often it recurs.

mod comparison;
mod diagnosis;
mod excerpts;
mod groups;
mod log_excerpt;
mod log_lines;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use splitbrain_judge::findings::{Severity, entry};
use splitbrain_record::{Crash, CrashImage, RunRecord, RunResult, SuiteRecord, units};
use splitbrain_reports::text::{self, Finding, FoundImage, KeptRun, RunDetail};
use splitbrain_results::directory::{self, RunDirectory, SuiteDirectory};
use splitbrain_runner::evaluate::{read_events, read_history};
use splitbrain_runner::exchanges::read_proofs;

pub use self::comparison::LogComparison;
pub(crate) use self::diagnosis::diagnose;
use self::groups::{Case, Group};

use super::campaign::log::Log;
use super::campaign::trial::{LogLine, Trial};

/// How many times we repeat a finding to measure how often it recurs.
const REPETITIONS: usize = 2;

/// How many undecided runs we keep, each with a different reason. The same limit applies to runs
/// that didn't start.
const UNDECIDED_KEPT: usize = 5;

/// How many log lines a finding quotes.
const LINES_QUOTED: usize = 4;

/// Returns whether a run differs from all earlier runs, so that we should keep its files. The run
/// must not be in `log` yet.
pub(crate) fn is_new(log: &Log, trial: &Trial) -> bool {
    if trial.failure.is_some() { has_new_case(log, trial) } else { has_new_reason(log, trial) }
}

/// Returns whether `trial` showed only known bugs or earlier findings. It must not be in `log` yet.
pub(crate) fn is_familiar(log: &Log, trial: &Trial) -> bool {
    if !trial.shows_bug() {
        return false;
    }

    let groups = groups::from_log(log);
    Case::all_of(trial).iter().all(|case| groups.iter().any(|group| group.explains(case)))
}

/// Returns whether a failed run has a case that a finding may need to show.
fn has_new_case(log: &Log, trial: &Trial) -> bool {
    let earlier: Vec<Case<'_>> = log.trials.iter().flat_map(Case::all_of).collect();
    Case::all_of(trial).iter().any(|case| earlier.iter().all(|other| !other.is_like(case)))
}

/// Returns whether a run without a failure has a new reason for its result. We only keep the first
/// few reasons, one plan that passed, and one crash image that did.
fn has_new_reason(log: &Log, trial: &Trial) -> bool {
    let is_image = |trial: &Trial| trial.cut.as_ref().is_some_and(|cut| cut.is_counted);
    let mut alike = log
        .trials
        .iter()
        .filter(|other| other.result == trial.result && other.known == trial.known);
    if trial.result == RunResult::Pass {
        return !alike.any(|other| is_image(other) == is_image(trial));
    }

    let reasons: BTreeSet<_> = alike.map(|other| log_lines::pattern(other.reason())).collect();
    reasons.len() < UNDECIDED_KEPT && !reasons.contains(&log_lines::pattern(trial.reason()))
}

/// Returns the plans that should run again, so that we learn whether their findings recur.
/// `running` names the plans in progress, because we only repeat a finding once at a time.
pub(crate) fn to_repeat<'a>(log: &'a Log, running: &BTreeSet<&str>) -> Vec<&'a str> {
    let groups = groups::from_log(log);
    groups.iter().filter_map(|group| next_repetition(group, log, running)).collect()
}

/// Returns the plan that should run again for a group, if there is one.
fn next_repetition<'a>(group: &Group<'a>, log: &Log, running: &BTreeSet<&str>) -> Option<&'a str> {
    let repetitions = |plan: &str| log.runs_of(plan).count() - 1;

    let plans = group.plans();
    let spent: usize = plans.iter().map(|plan| repetitions(plan)).sum();
    let is_due = spent < REPETITIONS && plans.is_disjoint(running);
    is_due.then_some(group.0[0].trial.plan.as_str())
}

/// Returns the findings, most severe first.
pub(crate) fn from_log(log: &Log, directory: &SuiteDirectory) -> Vec<Finding> {
    let mut findings = Vec::new();
    for group in groups::from_log(log) {
        findings.push(describe(&group, log, directory, &findings));
    }
    findings
}

/// Returns the last line for a campaign's report. It counts the findings, or gives the judge's
/// reason if there are none.
pub(crate) fn last_line(findings: &[Finding], summary: &SuiteRecord) -> String {
    if findings.is_empty() {
        return summary.exit_reason.clone();
    }
    units::counted(findings.len() as u64, "finding")
}

/// Writes each finding's bug report into its run directory.
pub(crate) fn write_pages(findings: &[Finding], records: &[RunRecord], directory: &SuiteDirectory) {
    for record in records {
        let run = directory.run(&record.name);

        // Remove stale reports: a resumed search may have picked other runs as its examples.
        for old_page in (0..).map(page_name) {
            if std::fs::remove_file(run.path().join(old_page)).is_err() {
                break;
            }
        }

        for finding in findings.iter().filter(|finding| finding.run == record.name) {
            let detail = read_detail(&run, record);
            let page =
                text::with_width(None, || text::finding_page(finding, record, detail.as_ref()));
            let page = excerpts::without_local_paths(&page);
            if let Err(error) = directory::write_masked(&run.path().join(&finding.bug_report), page)
            {
                // A full disk must not hide a finding.
                tracing::error!("{error:#}");
            }
        }
    }
}

/// Reads the history and the events of a run's worst workload, unless they are missing.
pub fn read_detail(run: &RunDirectory, record: &RunRecord) -> Option<RunDetail> {
    let directory = run.for_workload(record);
    let history = read_history(&directory.history()).ok()?;
    let events = read_events(&directory.events()).ok()?;
    let exchanges = read_proofs(&directory, record, &history);
    Some(RunDetail { history, events, exchanges, unusual_lines: None })
}

/// Names a run's bug reports, counting from zero. One run can show several bugs.
fn page_name(index: usize) -> String {
    if index == 0 { "finding.md".to_string() } else { format!("finding-{}.md", index + 1) }
}

/// Turns a `group` of failures with one cause into a finding for the report. Each case in the group
/// is one reason why a run failed. The finding shows one case as its example: the best case whose
/// run still has its files, or else the simplest.
fn describe(
    group: &Group<'_>,
    log: &Log,
    directory: &SuiteDirectory,
    earlier: &[Finding],
) -> Finding {
    let Group(cases) = group;
    let mut kept = cases.clone();
    kept.retain(|case| directory.run(&case.trial.name).path().exists());

    let best = kept.iter().min_by_key(|case| ExampleRank::new(case, group));
    let shown = best.unwrap_or(&cases[0]);
    let Case { trial, failure, cause } = shown;
    let all: Vec<_> = cases.iter().map(Case::finding).collect();
    let first_seen = cases.iter().map(|case| case.trial.seconds).fold(f64::INFINITY, f64::min);

    Finding {
        kind: cause.finding.symptom.clone(),
        is_unreadable: shown.is_unreadable(),
        symptoms: failure.symptoms.clone(),
        entry: entry(&all, &cases[0].trial.name).map(|entry| entry.to_string()),
        resembles: cause.finding.resembles.as_ref().map(|bug| bug.issue.clone()),
        needs_no_fault: cases.iter().any(Case::needs_no_fault),
        seconds: first_seen,
        plans: group.plans().len(),
        run: trial.name.clone(),
        parts: trial.parts.clone(),
        plan: trial.sentence.clone(),
        why: cause.finding.what.clone(),
        remarks: trial.remarks.clone(),
        message: cause.finding.message.clone(),
        frames: cause.finding.frames.clone(),
        log_lines: telling_lines(group, shown, log),
        tried: log.runs_of(&trial.plan).filter(|run| !run.is_cut_short).count(),
        failed: group.failures_of(&trial.plan),
        other_runs: other_runs(&kept, shown),
        directory: directory.run(&trial.name).path().display().to_string(),
        bug_report: page_name(earlier.iter().filter(|other| other.run == trial.name).count()),
        crashed_at: cause.crashed_at,
        log_excerpt: cause.log_excerpt.clone(),
        setup: failure.setup.clone(),
        image: trial.cut.as_ref().map(|cut| found_image(&cut.image, log)),
    }
}

fn found_image(image: &CrashImage, log: &Log) -> FoundImage {
    let moment = |image: &CrashImage| (image.at, image.node, image.examination);
    let mut kills = log
        .images()
        .filter(|(_, cut)| cut.image.crash == Crash::Kill && moment(&cut.image) == moment(image));
    FoundImage {
        image: image.clone(),
        survives_kill: kills.any(|(trial, _)| trial.result == RunResult::Pass),
    }
}

/// How well a case serves as its finding's example. Lower is better, and earlier fields matter
/// more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ExampleRank {
    /// We prefer a crash image, because it reproduces exactly and doesn't need Splitbrain.
    is_live: bool,
    severity: Severity,
    crash: Option<Crash>,
    is_complicated: bool,
    fault_classes: usize,
    /// Whether the case's plan has failed less than twice.
    is_single: bool,
}

impl ExampleRank {
    fn new(case: &Case<'_>, group: &Group<'_>) -> ExampleRank {
        let is_single = group.failures_of(&case.trial.plan) < 2;
        ExampleRank {
            is_live: case.crash().is_none(),
            severity: case.severity(),
            crash: case.crash(),
            is_complicated: !case.is_simple_image(),
            fault_classes: case.classes().len(),
            is_single,
        }
    }
}

/// Returns the runs for the `kept` cases that differ from the `shown` case. Runs with extra
/// symptoms come first.
fn other_runs(kept: &[Case<'_>], shown: &Case<'_>) -> Vec<KeptRun> {
    let mut others: Vec<&Case<'_>> = kept.iter().filter(|case| !case.is_like(shown)).collect();
    // An extra symptom may come from a different bug.
    others.sort_by_key(|case| {
        case.failure.symptoms.iter().all(|symptom| shown.failure.symptoms.contains(symptom))
    });

    let mut runs = Vec::new();
    for case in others {
        let symptoms =
            case.failure.symptoms.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ");
        let why = match case.crash() {
            Some(crash) => format!("{symptoms} after a {crash}"),
            None => format!("{symptoms}; {}", case.trial.sentence),
        };
        runs.push(KeptRun { name: case.trial.name.clone(), why });
    }
    runs
}

/// Returns the shown run's log lines that no passing run has. The lines that occur in the most runs
/// in its group come first.
fn telling_lines(group: &Group<'_>, shown: &Case<'_>, log: &Log) -> Vec<String> {
    if !log.trials.iter().any(|trial| trial.result == RunResult::Pass) {
        return Vec::new();
    }

    // Leave out fatal lines. Each is quoted separately, and only by its own finding.
    let mut usual = log_lines::usual_patterns(log);
    usual.extend(
        log.trials
            .iter()
            .flat_map(Case::all_of)
            .filter_map(|case| case.finding().message.as_deref().map(log_lines::pattern)),
    );

    let runs_with = |line: &LogLine| {
        let all = group.0.iter().flat_map(|case| &case.failure.lines);
        all.filter(|other| other.pattern == line.pattern).count()
    };
    let mut lines: Vec<&LogLine> = shown.failure.lines.iter().collect();
    lines.retain(|line| !usual.contains(&line.pattern));
    lines.sort_by_cached_key(|line| Reverse(runs_with(line)));

    let quote = |line: &LogLine| match line.count {
        1 => line.example.clone(),
        count => format!("{} ({count} times)", line.example),
    };
    lines.into_iter().take(LINES_QUOTED).map(quote).collect()
}
