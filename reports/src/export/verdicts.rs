//! Generates the Markdown findings table for a real store's documentation page.
//!
//! Each run gets one row that covers all its repetitions. For example, if a run lost writes in 3
//! out of 5 repetitions, its row shows the range of lost write counts, and `3 of 5`. If the
//! built-in store ran a suite named after the real store, we show its result alongside.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_history::verdict::Verdict;
use splitbrain_record::{Expect, FaultRecord, Outcome, Purpose, RunRecord, RunResult, SuiteRecord};

use crate::text::layout::markdown_text::{Place, code_span};
use crate::text::layout::words;

/// The built-in store's name.
const BUILT_IN: &str = "store";

/// Identifies a table row.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RowKey<'a> {
    version: String,
    suite: &'a str,
    run: &'a str,
    settings: &'a BTreeMap<String, String>,
    nodes: u16,
}

impl<'a> RowKey<'a> {
    fn new(suite: &'a SuiteRecord, run: &'a RunRecord) -> RowKey<'a> {
        RowKey {
            version: format!("{} {}", run.target.name, number(&run.target.version)),
            suite: &suite.suite,
            run: &run.name,
            settings: &run.target.settings,
            nodes: run.target.nodes,
        }
    }
}

/// The repetitions of one run.
struct Repetitions<'a> {
    /// The first repetition's settings, formatted.
    settings: String,
    runs: Vec<&'a RunRecord>,
}

/// Renders a Markdown table with a row for each real store's run that has a verdict. A run's
/// repetitions share one row.
///
/// The built-in store *imitates* a run if it has a run with the same name and purpose, in a suite
/// named after the real store. The imitation's result goes in the same row.
pub fn table(suites: &[SuiteRecord]) -> String {
    let mut real: BTreeMap<RowKey<'_>, Repetitions<'_>> = BTreeMap::new();
    // Keyed by the imitated store's name and the run's name.
    let mut built_in: BTreeMap<(&str, &str), Repetitions<'_>> = BTreeMap::new();

    // Skip suites that ran with `--set` (`has_answer`), because they used the user's settings.
    for suite in suites.iter().filter(|suite| !suite.has_answer) {
        for run in suite.runs.iter().filter(|run| is_listed(run)) {
            let empty = || Repetitions { settings: settings(suite, run), runs: Vec::new() };
            let repetitions = if run.target.name == BUILT_IN {
                built_in.entry((&suite.suite, &run.name)).or_insert_with(empty)
            } else {
                real.entry(RowKey::new(suite, run)).or_insert_with(empty)
            };
            repetitions.runs.push(run);
        }
    }

    let mut table = String::from(
        "| store | suite | run | settings | faults | guaranteed | found | how often | profile | \
         it shows |\n|---|---|---|---|---|---|---|---|---|---|\n",
    );
    for (key, repetitions) in &real {
        let first = repetitions.runs[0];
        let imitation = built_in
            .get(&(first.target.name.as_str(), key.run))
            .filter(|imitation| imitation.runs[0].purpose == first.purpose);
        table.push_str(&format!("| {} |\n", cells(key, repetitions, imitation).join(" | ")));
    }
    table
}

/// Whether a run has a verdict, and is not a canary's fault-free run.
fn is_listed(run: &RunRecord) -> bool {
    let is_decided = match run.verdict {
        Verdict::Fail => true,
        Verdict::Pass => matches!(run.result, RunResult::Pass | RunResult::Fail),
        Verdict::Unknown => false,
    };
    is_decided && !matches!(run.purpose, Purpose::FaultFree { .. })
}

/// Returns a row's cells. The last two are empty unless the built-in store imitated the run.
fn cells(
    key: &RowKey<'_>,
    real: &Repetitions<'_>,
    imitation: Option<&Repetitions<'_>>,
) -> Vec<String> {
    let mut cells = vec![
        key.version.clone(),
        code(key.suite),
        code(key.run),
        real.settings.clone(),
        faults(real.runs[0]),
        guaranteed(real.runs[0]),
        found(&real.runs),
        how_often(&real.runs),
    ];

    cells.extend(match imitation {
        Some(Repetitions { settings, runs }) => {
            [settings.clone(), format!("{}, {}", found(runs), how_often(runs))]
        }
        None => [String::new(), String::new()],
    });
    cells
}

/// Extracts the version number from output such as `v=7.0.15 bits=64`.
fn number(version: &str) -> &str {
    let from = version.find(|letter: char| letter.is_ascii_digit()).unwrap_or(0);
    let number = &version[from..];
    let end = number
        .find(|letter: char| !letter.is_ascii_digit() && letter != '.')
        .unwrap_or(number.len());
    &number[..end]
}

/// Formats the settings that were changed in a run, or in its matching canary or control.
fn settings(suite: &SuiteRecord, run: &RunRecord) -> String {
    let twin = match &run.purpose {
        Purpose::Control { of } => suite.runs.iter().find(|canary| canary.name == *of),
        _ => words::controls(suite, run).pop(),
    };
    let is_changed_in =
        |run: &RunRecord, name: &str| run.target.changed().any(|(changed, _)| changed == name);

    let mut shown = Vec::new();
    for (name, value) in &run.target.settings {
        let is_changed =
            is_changed_in(run, name) || twin.is_some_and(|twin| is_changed_in(twin, name));
        if name == "profile" || is_changed {
            shown.push(code(&format!("{name}={value}")));
        }
    }
    if let Some(nodes) = run.target.unusual_nodes() {
        shown.push(code(&format!("nodes={nodes}")));
    }
    shown.join(" ")
}

fn guaranteed(run: &RunRecord) -> String {
    match run.expect {
        Expect::Pass => "no anomaly".to_string(),
        Expect::FailCheck(ref name) => format!("the check `{name}` may fail"),
        Expect::Fail(kind) | Expect::FailWithoutFaults(kind) => {
            format!("{} possible", words::anomalies(2, kind).replacen("2 ", "", 1))
        }
    }
}

/// Formats the count range for each anomaly kind across the runs, and the broken gates.
fn found(runs: &[&RunRecord]) -> String {
    let kinds: BTreeSet<_> =
        runs.iter().flat_map(|run| words::found(&run.judgements).into_keys()).collect();
    let gates: BTreeSet<String> = runs.iter().flat_map(|run| broken_gates(run)).collect();

    let mut parts: Vec<String> =
        kinds.into_iter().map(|kind| words::count_range(runs, kind)).collect();
    parts.extend(gates.into_iter().map(|gate| format!("gate {} failed", code(&gate))));
    if parts.is_empty() { "nothing".to_string() } else { parts.join(", ") }
}

fn broken_gates(run: &RunRecord) -> Vec<String> {
    words::gate_names(run, Outcome::is_broken)
}

/// Formats how many runs had a finding, such as `3 of 5`. If none did, all runs agree, so we show
/// `5 of 5`.
fn how_often(runs: &[&RunRecord]) -> String {
    let has_failed =
        |run: &RunRecord| run.verdict == Verdict::Fail || !broken_gates(run).is_empty();
    let failed = runs.iter().filter(|run| has_failed(run)).count();
    format!("{} of {}", if failed == 0 { runs.len() } else { failed }, runs.len())
}

/// Formats a run's faults by kind and form, with how many took effect.
fn faults(run: &RunRecord) -> String {
    let name = |fault: &FaultRecord| match fault.form.as_str() {
        "" => code(fault.kind.name()),
        form => code(&format!("{}: {form}", fault.kind)),
    };
    let mut seen = BTreeSet::new();
    let names = run.faults.iter().map(name).filter(|name| seen.insert(name.clone()));

    let mut counts = Vec::new();
    for own in names {
        let alike: Vec<_> = run.faults.iter().filter(|fault| name(fault) == own).collect();
        counts.push(
            match (alike.iter().filter(|fault| fault.took_effect()).count(), alike.len()) {
                (1, 1) => own,
                (effective, planned) => format!("{own} ({effective} of {planned} took effect)"),
            },
        );
    }
    counts.join(", ")
}

fn code(text: &str) -> String {
    code_span(text, Place::Cell)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::samples;

    #[test]
    fn a_broken_gate_is_a_finding() {
        let (mut kept, _) = samples::release_gate();
        kept.runs.truncate(1);
        kept.runs[0].target.name = "other".to_string();
        let mut broken = kept.clone();
        broken.runs[0].checks[0].outcome = Outcome::broken("");
        let table = table(&[kept, broken]);
        assert!(table.contains("| gate `no-crash` failed | 1 of 2 |"), "{table}");
    }

    #[test]
    fn repetitions_share_a_row_with_the_built_in_store() {
        let (mut built_in, _) = samples::release_gate();
        built_in.suite = "other".to_string();
        let mut real = built_in.clone();
        for run in &mut real.runs {
            run.target.name = "other".to_string();
            run.target.version = "Other v=7.0 bits=64".to_string();
            let wait = if run.purpose == Purpose::Canary { "0" } else { "1" };
            let settings = [("wait", wait), ("sync", "always")];
            run.target.settings = settings.map(|(name, value)| (name.into(), value.into())).into();
            run.target.defaults = ["sync".to_string()].into();
            run.target.defaults.extend((wait == "0").then(|| "wait".to_string()));
        }
        insta::assert_snapshot!(table(&[real.clone(), built_in, real]));
    }
}
