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
#[derive(Clone, Copy)]
struct Pair<'a> {
    run: &'a RunRecord,
    protected: Option<&'a RunRecord>,
}

/// A line in the four cells about losses: the runs that one change of settings protected.
struct LossLine {
    default_settings: String,
    losses: String,
    protective_settings: String,
    latencies: String,
}

/// Renders one row for each store that has a conclusive run with only default settings. Of several
/// runs with the same name and target, the last counts.
pub fn table(suites: &[SuiteRecord]) -> String {
    // By the name of the store, and then by the names of the suite and the run.
    let mut stores: BTreeMap<&str, BTreeMap<(&str, &str), Pair<'_>>> = BTreeMap::new();
    for suite in suites {
        for run in suite.runs.iter().filter(|run| is_of_defaults(run)) {
            let protected =
                answer::alternatives(suite, run).into_iter().find(|other| answer::is_clean(other));
            let key = (suite.suite.as_str(), run.name.trim_start_matches("canary-"));
            stores.entry(&run.target.name).or_default().insert(key, Pair { run, protected });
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
        && (is_proven || (answer::is_conclusive(run) && answer::is_clean(run)))
}

/// Formats the lost writes, or else the most frequent anomaly, or else the discarded writes.
fn loss(run: &RunRecord) -> Option<String> {
    let found = words::found(&run.judgements);
    // Other anomalies are mostly consequences of lost writes.
    if let Some(lost) = found.get(&AnomalyKind::LostWrite) {
        return Some(words::anomalies(*lost, AnomalyKind::LostWrite));
    }
    if let Some((kind, count)) = found.into_iter().max_by_key(|(_, count)| *count) {
        return Some(words::anomalies(count, kind));
    }

    match answer::discarded_writes(run) {
        0 => None,
        count => Some(format!("{} discarded in conflicts", units::counted(count, "write"))),
    }
}

/// Joins the cells of a store. The four cells about losses have a line for each protective setting.
fn row(pairs: &[Pair<'_>]) -> String {
    let lines = loss_lines(pairs);
    let column =
        |cell: fn(&LossLine) -> &str| lines.iter().map(cell).collect::<Vec<_>>().join("<br>");

    let target = &pairs[0].run.target;
    let cells = [
        format!("{} {}", target.name, number(&target.version)).trim_end().to_string(),
        column(|line| line.default_settings.as_str()),
        column(|line| line.losses.as_str()),
        column(|line| line.protective_settings.as_str()),
        column(|line| line.latencies.as_str()),
        harmless_faults(pairs),
        other_load(pairs),
    ];
    cells.join(" | ")
}

/// Groups the runs that lost something by the settings that prevented it. There is always a line.
fn loss_lines(pairs: &[Pair<'_>]) -> Vec<LossLine> {
    let mut by_settings: BTreeMap<[String; 2], Vec<Pair<'_>>> = BTreeMap::new();
    for pair in pairs.iter().filter(|pair| loss(pair.run).is_some()) {
        let key = match pair.protected {
            Some(protected) => [settings(protected, pair.run), settings(pair.run, protected)],
            None => ["all".to_string(), "none shown".to_string()],
        };
        by_settings.entry(key).or_default().push(*pair);
    }

    let mut lines = Vec::new();
    for ([default_settings, protective_settings], group) in by_settings {
        lines.push(LossLine {
            default_settings,
            losses: losses(&group),
            protective_settings,
            latencies: latencies(&group),
        });
    }

    if lines.is_empty() {
        lines.push(LossLine {
            default_settings: "all".to_string(),
            losses: "nothing".to_string(),
            protective_settings: "-".to_string(),
            latencies: "-".to_string(),
        });
    }
    lines
}

/// Formats what each run with default settings lost, and under which faults.
fn losses(pairs: &[Pair<'_>]) -> String {
    let mut losses = Vec::new();
    for pair in pairs {
        if let Some(lost) = loss(pair.run) {
            losses.push(format!("{lost} ({})", answer::faults(pair.run)));
        }
    }
    losses.join("; ")
}

/// Lists the faults under which the default settings lost nothing.
fn harmless_faults(pairs: &[Pair<'_>]) -> String {
    let clean = pairs.iter().filter(|pair| loss(pair.run).is_none() && !pair.run.faults.is_empty());
    let faults: BTreeSet<String> = clean.map(|pair| answer::faults(pair.run)).collect();
    faults.into_iter().collect::<Vec<_>>().join("; ")
}

/// Formats the settings of `to` that differ from those of `from`.
fn settings(from: &RunRecord, to: &RunRecord) -> String {
    let mut changes = Vec::new();
    for (name, value) in words::differing(&from.target, &to.target) {
        changes.push(code(&format!("{name}={}", value.unwrap_or(""))));
    }
    if from.target.nodes != to.target.nodes {
        changes.push(code(&format!("nodes={}", to.target.nodes)));
    }
    changes.join(" ")
}

/// Formats the mean of the median latencies with the default and with the protective setting.
fn latencies(pairs: &[Pair<'_>]) -> String {
    let mut with_default = Vec::new();
    let mut with_protection = Vec::new();
    for pair in pairs {
        if let Some(default) = answer::write_latency(pair.run)
            && let Some(protected) = pair.protected.and_then(answer::write_latency)
        {
            with_default.push(default);
            with_protection.push(protected);
        }
    }

    match (mean(&with_default), mean(&with_protection)) {
        (Some(default), Some(protected)) => format!("{default} → {protected}"),
        _ if pairs.iter().all(|pair| pair.protected.is_none()) => "-".to_string(),
        _ => "not measured".to_string(),
    }
}

/// Formats the mean of `times`; `None` if there are none.
fn mean(times: &[Micros]) -> Option<String> {
    let sum: u64 = times.iter().map(|time| time.0).sum();
    Some(units::duration(Micros(sum.checked_div(times.len() as u64)?)))
}

/// Formats the largest share of the CPUs that other programs used during one of the runs.
fn other_load(pairs: &[Pair<'_>]) -> String {
    let runs = pairs.iter().flat_map(|pair| std::iter::once(pair.run).chain(pair.protected));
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
