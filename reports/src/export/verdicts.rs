//! The Markdown table of findings on the page of a real store: one row for each run, over all
//! its repetitions. If the built-in store ran a suite named after that store, its result is shown
//! beside it.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_workloads::verdict::{AnomalyKind, Verdict};

use crate::export::markdown::{code, faults};
use crate::record::{Expectation, GateOutcome, Purpose, RunRecord, RunResult, SuiteRecord};
use crate::text::words;
use crate::units;

/// The name of the built-in store.
pub(super) const BUILT_IN: &str = "store";

/// Identifies a row of the table.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RowKey<'a> {
    version: String,
    suite: &'a str,
    run: &'a str,
    settings: &'a BTreeMap<String, String>,
    nodes: u16,
}

/// Renders the table of all runs that have a verdict.
pub fn table(suites: &[SuiteRecord]) -> String {
    let mut lines: BTreeMap<RowKey<'_>, (String, Vec<&RunRecord>)> = BTreeMap::new();
    let mut profiles: BTreeMap<(&str, &str), (String, Vec<&RunRecord>)> = BTreeMap::new();
    // With `--set`, runs have other settings than those that their suite describes.
    for suite in suites.iter().filter(|suite| !suite.has_answer) {
        let is_compared = |run: &&RunRecord| {
            let is_decided = match run.verdict {
                Verdict::Fail => true,
                Verdict::Pass => matches!(run.result, RunResult::Pass | RunResult::Fail),
                Verdict::Unknown => false,
            };
            is_decided && !matches!(run.purpose, Purpose::FaultFree { .. })
        };
        for run in suite.runs.iter().filter(is_compared) {
            if run.target.name == BUILT_IN {
                let profile = profiles.entry((&suite.suite, &run.name));
                profile.or_insert_with(|| (settings(suite, run), Vec::new())).1.push(run);
                continue;
            }
            let line = RowKey {
                suite: &suite.suite,
                version: format!("{} {}", run.target.name, number(&run.target.version)),
                run: &run.name,
                settings: &run.target.settings,
                nodes: run.target.nodes,
            };
            lines.entry(line).or_insert_with(|| (settings(suite, run), Vec::new())).1.push(run);
        }
    }
    let mut table = String::from(
        "| store | suite | run | settings | faults | promised | found | how often | profile | it shows |\n\
         |---|---|---|---|---|---|---|---|---|---|\n",
    );
    for (line, (settings, runs)) in &lines {
        let profile = profiles.get(&(runs[0].target.name.as_str(), line.run));
        let profile = profile.filter(|(_, imitations)| imitations[0].purpose == runs[0].purpose);
        let cells = [
            line.version.clone(),
            code(line.suite),
            code(line.run),
            settings.clone(),
            faults(runs[0]),
            promised(runs[0]),
            found(runs),
            how_often(runs),
            profile.map_or(String::new(), |(settings, _)| settings.clone()),
            profile
                .map_or(String::new(), |(_, runs)| format!("{}, {}", found(runs), how_often(runs))),
        ];
        table.push_str(&format!("| {} |\n", cells.join(" | ")));
    }
    table
}

/// Extracts the version number from output such as `v=7.0.15 bits=64`.
pub(super) fn number(version: &str) -> &str {
    let from = version.find(|letter: char| letter.is_ascii_digit()).unwrap_or(0);
    let number = &version[from..];
    let end = number
        .find(|letter: char| !letter.is_ascii_digit() && letter != '.')
        .unwrap_or(number.len());
    &number[..end]
}

/// The settings that are changed in a run, or in the canary or the control that belongs to it.
fn settings(suite: &SuiteRecord, run: &RunRecord) -> String {
    let twin = match &run.purpose {
        Purpose::Control { of } => suite.runs.iter().find(|canary| canary.name == *of),
        _ => words::control(suite, run),
    };
    let changed = || [run].into_iter().chain(twin).flat_map(|run| run.target.changed());
    let is_shown =
        |name: &String| name == "profile" || changed().any(|(changed, _)| changed == name);
    let settings = run.target.settings.iter().filter(|(name, _)| is_shown(name));
    let settings = settings.map(|(name, value)| code(&format!("{name}={value}")));
    let nodes = run.target.unusual_nodes().map(|nodes| code(&format!("nodes={nodes}")));
    settings.chain(nodes).collect::<Vec<_>>().join(" ")
}

fn promised(run: &RunRecord) -> String {
    match run.expectation {
        Expectation::Pass => "no anomaly".to_string(),
        Expectation::FailCheck(ref name) => format!("the check `{name}` may fail"),
        Expectation::Fail(kind) | Expectation::FailWithoutFaults(kind) => {
            format!("{} possible", words::anomalies(2, kind).replacen("2 ", "", 1))
        }
    }
}

/// Formats the range of each kind of anomaly over the runs, and the broken gates.
fn found(runs: &[&RunRecord]) -> String {
    let mut found: BTreeMap<AnomalyKind, (u64, u64)> = BTreeMap::new();
    for (kind, number) in runs.iter().flat_map(|run| words::found(&run.judgements)) {
        if number > 0 {
            let (least, most) = found.entry(kind).or_insert((number, number));
            (*least, *most) = ((*least).min(number), (*most).max(number));
        }
    }
    let gates: BTreeSet<&str> = runs.iter().flat_map(|run| broken_gates(run)).collect();
    if found.is_empty() && gates.is_empty() {
        return "nothing".to_string();
    }
    let anomalies = found.into_iter().map(|(kind, (least, most))| match least == most {
        true => words::anomalies(most, kind),
        false => format!("{} to {}", units::count(least), words::anomalies(most, kind)),
    });
    let gates = gates.into_iter().map(|gate| format!("the gate {} broken", code(gate)));
    anomalies.chain(gates).collect::<Vec<_>>().join(", ")
}

fn broken_gates(run: &RunRecord) -> impl Iterator<Item = &str> {
    let broken = run.gates.iter().filter(|gate| gate.outcome == GateOutcome::Broken);
    broken.map(|gate| gate.name.as_str())
}

/// Formats the number of runs with a finding, or of all runs if none had one.
fn how_often(runs: &[&RunRecord]) -> String {
    let has_failed =
        |run: &RunRecord| run.verdict == Verdict::Fail || broken_gates(run).count() > 0;
    let failed = runs.iter().filter(|run| has_failed(run)).count();
    format!("{} of {}", if failed == 0 { runs.len() } else { failed }, runs.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    #[test]
    fn a_broken_gate_is_a_finding() {
        let (mut kept, _) = samples::release_gate();
        kept.runs.truncate(1);
        kept.runs[0].target.name = "other".to_string();
        let mut broken = kept.clone();
        broken.runs[0].gates[0].outcome = GateOutcome::Broken;
        let table = table(&[kept, broken]);
        assert!(table.contains("| the gate `no-crash` broken | 1 of 2 |"), "{table}");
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
