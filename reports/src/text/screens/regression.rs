//! The `splitbrain compare` report: a suite compared with a baseline.

use splitbrain_judge::measure::regression::{Comparison, MeasureChange, Significance};
use splitbrain_record::{RunResult, SuiteRecord, units};

use crate::text::Style;
use crate::text::layout::{table, theme, words};
use crate::text::sections::next;

/// The input for the `splitbrain compare` report.
#[derive(Clone, Copy, Debug)]
pub struct RegressionReport<'a> {
    /// The suite's results for the release candidate.
    pub now: &'a SuiteRecord,
    /// The suite's earlier results.
    pub baseline: &'a [SuiteRecord],
    /// The comparison's result.
    pub comparison: &'a Comparison,
    /// The command's exit code.
    pub exit_code: u8,
    /// The reason for the exit code.
    pub exit_reason: &'a str,
}

/// Renders the comparison between a suite and its baseline.
pub fn regression_report(report: &RegressionReport<'_>, style: &Style) -> String {
    let RegressionReport { now, baseline, comparison, .. } = report;
    let earlier = units::counted(baseline.len() as u64, "earlier run");
    let mut lines = table::wrapped("COMPARE  ", &format!("{} against {earlier}", now.directory));

    lines.push(String::new());
    lines.extend(table::wrapped("  results      ", &results(now)));
    lines.extend(table::wrapped("  regressions  ", &regressions(comparison)));
    lines.extend(change_table(comparison));

    let mut uncompared = Vec::new();
    for (run, why) in &comparison.uncompared {
        uncompared.extend(table::wrapped(&format!("  {run}: "), why));
    }
    lines.extend(table::titled("NOT COMPARED", uncompared));
    if !comparison.new.is_empty() {
        lines.extend(table::paragraph("NEW  ", &comparison.new.join(", ")));
    }

    lines.extend(notes(report).iter().flat_map(|note| table::paragraph("NOTE  ", note)));
    lines.extend(next::exit(report.exit_code, report.exit_reason));
    theme::finish(&lines, style)
}

fn results(suite: &SuiteRecord) -> String {
    if suite.result == RunResult::Pass {
        return "every run ended as expected".to_string();
    }
    let verdict = words::verdict_of_suite(suite);
    format!("{verdict}: see splitbrain report {}", words::quoted(&suite.directory))
}

/// Renders the table of measures after an empty line. Empty if nothing could be compared.
fn change_table(comparison: &Comparison) -> Vec<String> {
    // Individual tests only get a row if they got worse.
    let is_shown = |change: &&MeasureChange| {
        change.test.is_none() || change.significance == Significance::Worse
    };
    let rows: Vec<Vec<String>> = comparison.compared.iter().filter(is_shown).map(row).collect();
    if rows.is_empty() || lacks_samples(comparison) {
        return Vec::new();
    }

    let header = ["test", "measure", "before", "now", "change", "seen from", "result"];
    [vec![String::new()], table::blank(&header, &rows, &[2, 3, 4, 5], 0)].concat()
}

/// Returns whether there are too few runs to estimate the noise for any measure.
fn lacks_samples(comparison: &Comparison) -> bool {
    comparison.compared.iter().all(|change| change.seen_from.is_infinite())
}

/// Returns notes on what limits the comparison: a busier machine, or a different machine.
fn notes(report: &RegressionReport<'_>) -> Vec<String> {
    let mut notes = Vec::new();
    if let Some((now, before)) = report.comparison.busier {
        let share = |share: f64| format!("{:.0} %", share * 100.0);
        notes.push(format!(
            "other programs used {} of the CPU time, and at most {} in the baseline; so latencies \
             and unserved operations are not compared",
            share(now),
            share(before)
        ));
    }

    if let Some(other) = report.baseline.iter().find(|earlier| earlier.host != report.now.host) {
        notes.push(format!("different machine: {} now, {} then", host(report.now), host(other)));
    }
    notes
}

fn host(suite: &SuiteRecord) -> String {
    let processors = units::counted(suite.host.processors.into(), "CPU");
    format!("{processors}, {}", suite.host.kernel)
}

fn regressions(comparison: &Comparison) -> String {
    let compared = units::counted(comparison.compared.len() as u64, "comparison");
    match comparison.worse().count() {
        _ if comparison.compared.is_empty() => "nothing was compared".to_string(),
        _ if lacks_samples(comparison) => {
            "unknown: there are too few runs to measure random variation; give several earlier \
             ones, or one made with `run --repeat 5`"
                .to_string()
        }
        0 => format!("none in {compared}"),
        worse => format!("{worse} in {compared}"),
    }
}

fn row(compared: &MeasureChange) -> Vec<String> {
    let significance = match compared.significance {
        Significance::Held => "held",
        Significance::Worse => "WORSE",
        Significance::NotMeasured => "NOT MEASURED",
    };
    vec![
        compared.test.clone().unwrap_or_else(|| "all".to_string()),
        compared.measure.to_string(),
        compared.before.clone(),
        compared.now.clone(),
        factor(compared.change),
        factor(compared.seen_from),
        significance.to_string(),
    ]
}

/// Formats the factor by which a measure changed: `+20 %`, or `4.5 times`.
fn factor(times: f64) -> String {
    if !times.is_finite() {
        "-".to_string()
    } else if times > 1_000.0 {
        "over 1000 times".to_string()
    } else if times >= 3.0 {
        // Percentages this large are hard to read.
        format!("{times:.1} times")
    } else {
        format!("{:+.0} %", (times - 1.0) * 100.0)
    }
}
