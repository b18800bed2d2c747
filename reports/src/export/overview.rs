//! The Markdown table in docs/stores.md: for each real store, what its default settings lost, the
//! setting that lost nothing under the same faults, and its cost.

use std::collections::{BTreeMap, BTreeSet};

use splitbrain_workloads::history::Micros;
use splitbrain_workloads::verdict::AnomalyKind;

use super::markdown::code;
use super::verdicts::{BUILT_IN, number};
use crate::record::{Purpose, RunRecord, RunResult, SuiteRecord};
use crate::text::{answer, words};
use crate::units;

/// A run with default settings, and the run that repeated it with other settings and passed.
type Pair<'a> = (&'a RunRecord, Option<&'a RunRecord>);

/// Renders one row for each store that has a conclusive run with only default settings. Of several
/// runs with the same name and target, the last counts.
pub fn table(suites: &[SuiteRecord]) -> String {
    let mut stores: BTreeMap<&str, BTreeMap<(&str, &str), Pair<'_>>> = BTreeMap::new();
    for suite in suites {
        for run in suite.runs.iter().filter(|run| is_of_defaults(run)) {
            let protected =
                answer::alternatives(suite, run).into_iter().find(|other| answer::is_clean(other));
            let key = (suite.suite.as_str(), run.name.trim_start_matches("canary-"));
            stores.entry(&run.target.name).or_default().insert(key, (run, protected));
        }
    }
    let mut table = String::from(
        "| store | default settings | what they lose | prevented in that run by | median write latency | no \
         anomaly under | other load |\n|---|---|---|---|---|---|---|\n",
    );
    for pairs in stores.into_values() {
        table.push_str(&format!("| {} |\n", row(&pairs.into_values().collect::<Vec<_>>())));
    }
    table
}

fn is_of_defaults(run: &RunRecord) -> bool {
    let is_proven = loss(run).is_some() && run.result != RunResult::HarnessBug;
    matches!(run.purpose, Purpose::Test | Purpose::Canary)
        && run.target.name != BUILT_IN
        && run.target.changed().next().is_none()
        && (is_proven || answer::is_conclusive(run) && answer::is_clean(run))
}

/// Formats the lost writes, or else the most frequent anomaly, or else the discarded writes.
fn loss(run: &RunRecord) -> Option<String> {
    let mut found = words::found(&run.judgements);
    let lost = found.remove_entry(&AnomalyKind::LostWrite);
    // Other anomalies are mostly consequences of lost writes.
    let main = lost.or(found.into_iter().max_by_key(|(_, count)| *count));
    let discarded = Some(answer::discarded_writes(run)).filter(|discarded| *discarded > 0);
    let discarded =
        discarded.map(|count| format!("{} discarded in conflicts", units::counted(count, "write")));
    main.map(|(kind, count)| words::anomalies(count, kind)).or(discarded)
}

/// Joins the cells of a store. The four cells about losses have a line for each protective setting.
fn row(pairs: &[Pair<'_>]) -> String {
    let mut by_setting: BTreeMap<[String; 2], Vec<Pair<'_>>> = BTreeMap::new();
    let mut clean = BTreeSet::new();
    for &(run, protected) in pairs {
        if loss(run).is_none() {
            clean.extend(run.faults.first().map(|_| answer::faults(run)));
            continue;
        }
        let settings = match protected {
            Some(protected) => [settings(protected, run), settings(run, protected)],
            None => ["all".to_string(), "none shown".to_string()],
        };
        by_setting.entry(settings).or_default().push((run, protected));
    }
    let mut lines: Vec<[String; 4]> = Vec::new();
    for ([default, protected], pairs) in by_setting {
        let lost = pairs
            .iter()
            .filter_map(|(run, _)| Some(format!("{} ({})", loss(run)?, answer::faults(run))));
        lines.push([default, lost.collect::<Vec<_>>().join("; "), protected, latencies(&pairs)]);
    }
    if lines.is_empty() {
        lines.push(["all", "nothing", "-", "-"].map(str::to_string));
    }
    let column = |index: usize| {
        lines.iter().map(|line| line[index].as_str()).collect::<Vec<_>>().join("<br>")
    };
    let target = &pairs[0].0.target;
    let cells = [
        format!("{} {}", target.name, number(&target.version)).trim_end().to_string(),
        column(0),
        column(1),
        column(2),
        column(3),
        clean.into_iter().collect::<Vec<_>>().join("; "),
        other_load(pairs),
    ];
    cells.join(" | ")
}

/// Formats the settings of `to` that differ from those of `from`.
fn settings(from: &RunRecord, to: &RunRecord) -> String {
    let changes = words::differing(&from.target, &to.target).into_iter();
    let changes = changes.map(|(name, value)| code(&format!("{name}={}", value.unwrap_or(""))));
    let nodes = (from.target.nodes != to.target.nodes).then_some(to.target.nodes);
    changes.chain(nodes.map(|nodes| code(&format!("nodes={nodes}")))).collect::<Vec<_>>().join(" ")
}

/// Formats the mean of the median latencies with the default and with the protective setting.
fn latencies(pairs: &[Pair<'_>]) -> String {
    let both = |(run, protected): &Pair<'_>| {
        Some((answer::write_latency(run)?.0, answer::write_latency((*protected)?)?.0))
    };
    let (default, protected): (Vec<u64>, Vec<u64>) = pairs.iter().filter_map(both).unzip();
    let mean = |times: &[u64]| {
        let mean = times.iter().sum::<u64>().checked_div(times.len() as u64)?;
        Some(units::duration(Micros(mean)))
    };
    match (mean(&default), mean(&protected)) {
        (Some(default), Some(protected)) => format!("{default} → {protected}"),
        _ if pairs.iter().all(|(_, protected)| protected.is_none()) => "-".to_string(),
        _ => "not measured".to_string(),
    }
}

/// Formats the largest share of the CPUs that other programs used during one of the runs.
fn other_load(pairs: &[Pair<'_>]) -> String {
    let runs = pairs.iter().flat_map(|(run, protected)| std::iter::once(*run).chain(*protected));
    let most = runs.filter_map(|run| run.background_cpu).reduce(f64::max);
    most.map_or("not measured".to_string(), |share| format!("{:.0} %", share * 100.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    /// Returns results of a store whose canaries have the default of its only setting.
    fn results() -> SuiteRecord {
        let (mut suite, _) = samples::release_gate();
        for run in &mut suite.runs {
            let wait = if run.purpose == Purpose::Canary { "0" } else { "1" };
            run.target.name = "other".to_string();
            run.target.settings = [("wait".to_string(), wait.to_string())].into();
            run.target.defaults = (wait == "0").then(|| "wait".to_string()).into_iter().collect();
        }
        suite
    }

    #[test]
    fn a_safe_setting_is_one_that_passed_under_the_same_faults() {
        let mut suite = results();
        let rendered = table(std::slice::from_ref(&suite));
        assert!(
            rendered.contains("| `wait=0` |") && rendered.contains("| `wait=1` |"),
            "{rendered}"
        );
        let others = suite.runs.iter_mut().filter(|run| run.purpose != Purpose::Canary);
        others.for_each(|run| run.result = RunResult::Undecided);
        assert!(table(&[suite]).contains("| none shown |"));
    }

    #[test]
    fn a_store_without_a_run_at_its_defaults_has_no_row() {
        let mut suite = results();
        suite.runs.retain(|run| run.purpose != Purpose::Canary);
        assert_eq!(table(&[suite]).lines().count(), 2);
    }
}
