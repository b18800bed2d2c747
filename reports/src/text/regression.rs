//! The report of `splitbrain gate`: a suite compared with a baseline.

use super::{Style, next, table, theme, words};
use crate::measure::regression::{Comparison, MeasureChange, Significance};
use crate::record::{RunResult, SuiteRecord};
use crate::units;

/// The input of the report of `splitbrain gate`.
#[derive(Clone, Copy, Debug)]
pub struct RegressionReport<'a> {
    /// The suite that is to be released.
    pub now: &'a SuiteRecord,
    /// The earlier runs of the suite.
    pub baseline: &'a [SuiteRecord],
    /// The result of the comparison.
    pub comparison: &'a Comparison,
    /// The exit code of the command.
    pub exit_code: u8,
    /// The reason for the exit code.
    pub exit_reason: &'a str,
}

/// Renders the comparison of a suite with its baseline.
pub fn gated(gated: &RegressionReport<'_>, style: &Style) -> String {
    let RegressionReport { now, baseline, comparison, .. } = gated;
    let earlier = units::counted(baseline.len() as u64, "earlier run");
    let mut lines = table::wrapped("GATE  ", &format!("{} against {earlier}", now.directory));
    lines.push(String::new());
    let results = match now.result {
        RunResult::Pass => "every run ended as expected".to_string(),
        _ => format!(
            "{}: see splitbrain report {}",
            words::verdict_of_suite(now),
            words::quoted(&now.directory)
        ),
    };
    lines.extend(table::wrapped("  results      ", &results));
    lines.extend(table::wrapped("  regressions  ", &regressions(comparison)));
    // Single tests get a row only if they got worse.
    let is_shown =
        |one: &&MeasureChange| one.test.is_none() || one.significance == Significance::Worse;
    let rows: Vec<Vec<String>> = comparison.compared.iter().filter(is_shown).map(row).collect();
    if !rows.is_empty() && !comparison.lacks_samples() {
        lines.push(String::new());
        let header = ["test", "measure", "before", "now", "change", "seen from", "result"];
        lines.extend(table::blank(&header, &rows, &[2, 3, 4, 5], 0));
    }
    if !comparison.uncompared.is_empty() {
        lines.extend([String::new(), "NOT COMPARED".to_string()]);
        for (run, why) in &comparison.uncompared {
            lines.extend(table::wrapped(&format!("  {run}: "), why));
        }
    }
    if !comparison.new.is_empty() {
        lines.push(String::new());
        lines.extend(table::wrapped("NEW  ", &comparison.new.join(", ")));
    }
    if let Some((now, before)) = comparison.busier {
        let share = |share: f64| format!("{:.0} %", share * 100.0);
        let text = format!(
            "other programs took {} of the processors' time, and at most {} in the baseline; so latencies \
             and unserved operations are not compared",
            share(now),
            share(before)
        );
        lines.push(String::new());
        lines.extend(table::wrapped("NOTE  ", &text));
    }
    if let Some(other) = baseline.iter().find(|earlier| earlier.host != now.host) {
        let host = |suite: &SuiteRecord| {
            let processors = units::counted(suite.host.processors.into(), "processor");
            format!("{processors}, {}", suite.host.kernel)
        };
        let text = format!("another machine: {} now, {} then", host(now), host(other));
        lines.push(String::new());
        lines.extend(table::wrapped("NOTE  ", &text));
    }
    lines.extend(next::exit(gated.exit_code, gated.exit_reason));
    theme::finish(&lines, style)
}

fn regressions(comparison: &Comparison) -> String {
    let compared = units::counted(comparison.compared.len() as u64, "comparison");
    match comparison.worse().count() {
        _ if comparison.compared.is_empty() => "nothing was compared".to_string(),
        _ if comparison.lacks_samples() => {
            "not known: there are too few runs to tell what differs by chance; give several earlier \
             ones, or one made with `run --repeat 5`"
                .to_string()
        }
        0 => format!("none in {compared}"),
        worse => format!("{worse} in {compared}"),
    }
}

fn row(one: &MeasureChange) -> Vec<String> {
    let change = |times: f64| match (times - 1.0) * 100.0 {
        _ if !times.is_finite() => "-".to_string(),
        // Beyond that, percents are hard to read.
        _ if times >= 3.0 => format!("{times:.1} times"),
        percent => format!("{percent:+.0} %"),
    };
    let significance = match one.significance {
        Significance::Held => "held",
        Significance::Worse => "WORSE",
        Significance::NotMeasured => "NOT MEASURED",
    };
    vec![
        one.test.clone().unwrap_or_else(|| "all".to_string()),
        one.measure.to_string(),
        one.before.clone(),
        one.now.clone(),
        change(one.change),
        change(one.seen_from),
        significance.to_string(),
    ]
}
