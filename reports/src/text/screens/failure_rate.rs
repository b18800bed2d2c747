//! The output for `splitbrain replay -n N`: how often a failure occurs when we run one plan many
//! times.

use std::collections::BTreeMap;

use splitbrain_history::Micros;
use splitbrain_judge::measure::rate::{self, HitRate};
use splitbrain_record::{RunRecord, RunResult, SuiteRecord, Symptom, units};

use crate::text::Style;
use crate::text::layout::document::{Document, Field};
use crate::text::layout::{theme, words};
use crate::text::sections::next;

/// The maximum number of failed runs to list by name.
const NAMED_MAX: usize = 8;

/// One finished run in the series.
#[derive(Clone, Copy, Debug)]
pub struct Repetition<'a> {
    /// The number of finished runs, including this one.
    pub number: u64,
    /// The number of runs requested.
    pub planned: u64,
    /// The judged run.
    pub run: &'a RunRecord,
    /// Whether the run showed the symptom; `None` if it was undecided.
    pub failed: Option<bool>,
    /// The failures among the decided runs so far.
    pub so_far: HitRate,
    /// How long the run took.
    pub took: Micros,
}

/// Renders a progress line: `run  3 of 50  FAILED       2 lost writes  [  6.2 s]  so far 2 of 3`.
pub fn repetition(repetition: &Repetition<'_>, style: &Style) -> String {
    let Repetition { number, planned, run, failed, so_far: HitRate { hits, of }, took } =
        repetition;
    let status = match failed {
        Some(true) => "FAILED",
        Some(false) => "not failed",
        None => "NOT DECIDED",
    };
    let finding = match run.result {
        RunResult::Environment | RunResult::HarnessBug => {
            format!("{}: {}", words::result(run.result), run.why)
        }
        _ => words::finding(run),
    };

    let width = planned.to_string().len();
    let seconds = took.as_secs_f64();
    let line = format!(
        "run {number:>width$} of {planned}  {status:11}  {finding}  [{seconds:>6.1} s]  so far {hits} of {of}"
    );
    theme::finish(&[line], style).trim_end().to_string()
}

/// The results from replaying one run many times.
#[derive(Clone, Debug)]
pub struct FailureRate<'a> {
    /// The recorded run's directory.
    pub of: &'a str,
    /// The failure that we count.
    pub symptom: &'a Symptom,
    /// The number of runs requested.
    pub planned: u64,
    /// The number of clusters that ran in parallel.
    pub jobs: u64,
    /// Whether each run had its own seed.
    pub fresh: bool,
    /// The replays' summary.
    pub suite: &'a SuiteRecord,
    /// For each failed run, the time from the load's start to the first anomaly.
    pub first_anomalies: Vec<Micros>,
    /// One line for each difference from the recorded run.
    pub notes: &'a [String],
}

/// Renders the failure rate with its confidence interval.
pub fn failure_rate(report: &FailureRate<'_>, style: &Style) -> String {
    let FailureRate { of, symptom, jobs, suite, .. } = report;
    let seeds = if report.fresh { "a fresh seed for each run" } else { "the recorded seed" };
    let mut doc = Document::default();
    doc.heading("REPLAY", &format!("{symptom} in {of}, {jobs} at a time, {seeds}"));

    if suite.runs.iter().all(|run| rate::shows(symptom, run).is_none()) {
        doc.item("  ", "no run was decided, so the failure rate is unknown");
    } else {
        let share = rate::share(symptom, &suite.runs);
        let undecided = suite.runs.len() as u64 - share.of;
        let rest =
            if undecided > 0 { format!(", and {undecided} more undecided") } else { String::new() };
        doc.item("  ", &format!("failed {share}{rest}"));
    }
    doc.fields(details(report));
    doc.items("  note: ", report.notes);

    doc.gap();
    doc.command("All runs: ", &format!("splitbrain report {}", words::quoted(&suite.directory)));
    next::exit(&mut doc, suite.exit_code, &suite.exit_reason);
    doc.text(style)
}

/// Returns the rows below the failure rate.
fn details(report: &FailureRate<'_>) -> Vec<Field> {
    let FailureRate { symptom, planned, suite, first_anomalies, .. } = report;
    let mut rows = Vec::new();

    if let Some(median) = rate::median(first_anomalies.clone()) {
        let after = units::duration(median);
        let runs = units::counted(first_anomalies.len() as u64, "run");
        let text = format!("{after} after the start of the load, median of {runs}");
        rows.push(("first anomaly", text));
    }

    let undecided: Vec<&RunRecord> =
        suite.runs.iter().filter(|run| rate::shows(symptom, run).is_none()).collect();
    if let Some(first) = undecided.first() {
        let runs = units::counted(undecided.len() as u64, "run");
        rows.push(("not decided", format!("{runs}, which may hide a failure: {}", first.why)));
    }

    let others = other_anomalies(&suite.runs, symptom);
    if !others.is_empty() {
        rows.push(("also found", others));
    }

    let missing = planned.saturating_sub(suite.runs.len() as u64);
    if missing > 0 {
        rows.push(("not run", format!("{missing} of {planned}, because the command ended early")));
    }

    let failed: Vec<&RunRecord> =
        suite.runs.iter().filter(|run| rate::shows(symptom, run) == Some(true)).collect();
    if !failed.is_empty() {
        rows.push(("failed runs", directories(&failed)));
    }
    rows
}

/// Lists the first few runs' directories, and counts the rest.
fn directories(runs: &[&RunRecord]) -> String {
    let mut names: Vec<String> =
        runs.iter().take(NAMED_MAX).map(|run| run.directory.clone()).collect();
    if runs.len() > NAMED_MAX {
        names.push(format!("and {} more", runs.len() - NAMED_MAX));
    }
    names.join(" ")
}

/// Counts the runs for each anomaly kind other than the symptom.
fn other_anomalies(runs: &[RunRecord], symptom: &Symptom) -> String {
    let mut counts = BTreeMap::new();
    for kind in runs.iter().flat_map(|run| words::found(&run.judgements).into_keys()) {
        if *symptom != Symptom::Anomaly(kind) && *symptom != Symptom::Anything {
            *counts.entry(kind).or_insert(0_u64) += 1;
        }
    }
    let counts = counts.iter().map(|(kind, n)| format!("{kind} in {}", units::counted(*n, "run")));
    counts.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use splitbrain_history::verdict::{AnomalyKind, Verdict};

    use super::*;
    use crate::tests::samples;

    const SYMPTOM: Symptom = Symptom::Anomaly(AnomalyKind::LostWrite);

    #[test]
    fn rate_with_interval_and_undecided_runs() {
        let (mut suite, _) = samples::lost_write_on_raft();
        let failed = suite.runs.iter().find(|run| run.verdict == Verdict::Fail).unwrap().clone();
        let passed = suite.runs.iter().find(|run| run.verdict == Verdict::Pass).unwrap().clone();
        let undecided = RunRecord {
            result: RunResult::Environment,
            why: "n2 was killed by signal 9, which Splitbrain did not send".into(),
            ..passed.clone()
        };
        let numbered = |number: usize| {
            let run = match number {
                3 | 9 | 17 => &failed,
                11 => &undecided,
                _ => &passed,
            };
            let name = format!("leader-killed-{number:02}");
            RunRecord { directory: name.clone(), name, ..run.clone() }
        };
        suite.runs = (1..=20).map(numbered).collect();
        let mut report = FailureRate {
            of: "runs/latest/leader-killed",
            symptom: &SYMPTOM,
            planned: 20,
            jobs: 2,
            fresh: false,
            suite: &suite,
            first_anomalies: [3, 9, 17].map(|n| Micros(n * 400_000)).to_vec(),
            notes: &[],
        };
        insta::assert_snapshot!(failure_rate(&report, &Style::default()));
        (report.planned, report.fresh, report.symptom) = (50, true, &Symptom::Anything);
        insta::assert_snapshot!(failure_rate(&report, &Style::default()));
    }

    #[test]
    fn progress_lines() {
        let (suite, _) = samples::lost_write_on_raft();
        let lines = (9..).zip(&suite.runs).map(|(number, run)| {
            let (failed, so_far) = (rate::shows(&SYMPTOM, run), HitRate { hits: 1, of: number });
            let line =
                Repetition { number, planned: 20, run, failed, so_far, took: Micros(6_200_000) };
            repetition(&line, &Style::default())
        });
        insta::assert_snapshot!(lines.collect::<Vec<_>>().join("\n"));
    }
}
