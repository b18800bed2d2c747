//! The FINDINGS section: which settings lost writes or read stale data under which fault. Each
//! canary gets a row, for example:
//!
//! ```text
//! settings       fault                found           prevented by
//! profile=async  partition of leader  31 lost writes  profile=raft
//! ```
//!
//! In a suite that passed, these anomalies were all predicted. An operator still wants to see them
//! first, and separately from the word PASS.

use std::collections::BTreeMap;

use splitbrain_history::verdict::AnomalyKind;
use splitbrain_record::{Purpose, RunRecord, SuiteRecord, TargetRecord, page, units};

use crate::text::layout::table;
use crate::text::layout::words::{self, CountRange};

/// Whether the findings are a passing suite's main result. This is the case if the suite has only
/// canaries, or if a canary shows what the store does with its default settings. Other canaries
/// only test the checkers.
pub(crate) fn come_first(suite: &SuiteRecord) -> bool {
    let has_tests = suite.runs.iter().any(|run| run.purpose == Purpose::Test);
    canaries(suite).any(|canary| !has_tests || differs_only_by_defaults(suite, canary))
}

/// Whether a canary uses the default value for every setting that its control changes.
fn differs_only_by_defaults(suite: &SuiteRecord, canary: &RunRecord) -> bool {
    let Some(control) = words::control(suite, canary) else { return false };
    let differing = words::differing(&control.target, &canary.target);
    differing.iter().all(|(name, _)| canary.target.defaults.contains(*name))
}

/// Renders a table with one row for each canary, starting with an empty line. Repetitions share a
/// row.
pub(crate) fn section(suite: &SuiteRecord) -> Vec<String> {
    let Some(first) = canaries(suite).next() else { return Vec::new() };
    let common = common_target(suite, first);

    let mut rows: Vec<Row> = Vec::new();
    for canary in canaries(suite) {
        let row = Row::new(suite, canary, common.as_ref());
        match rows.iter_mut().find(|earlier| earlier.is_like(&row)) {
            Some(earlier) => earlier.add(row),
            None => rows.push(row),
        }
    }

    let store = common.as_ref().map_or("each store".to_string(), words::target_in_full);
    let mut lines = table::paragraph("FINDINGS  ", &format!("the expected failures of {store}"));
    let cells: Vec<Vec<String>> = rows.into_iter().map(Row::cells).collect();
    lines.extend(table::folded(&["settings", "fault", "found", "prevented by"], &cells));

    let report = format!("splitbrain report {}", words::directory(suite, first));
    lines.extend(page::command("  to see one: ", &report));
    lines
}

fn canaries(suite: &SuiteRecord) -> impl Iterator<Item = &RunRecord> {
    suite.runs.iter().filter(|run| run.purpose == Purpose::Canary)
}

/// Returns the store with the settings that all canaries and controls share, or `None` if there are
/// several stores.
fn common_target(suite: &SuiteRecord, first: &RunRecord) -> Option<TargetRecord> {
    let is_listed =
        |run: &&RunRecord| matches!(run.purpose, Purpose::Canary | Purpose::Control { .. });
    let listed: Vec<&RunRecord> = suite.runs.iter().filter(is_listed).collect();
    if listed.iter().any(|run| run.target.name != first.target.name) {
        return None;
    }
    Some(words::common_target(&first.target, &listed))
}

/// A table row: one canary, or all its repetitions.
struct Row {
    settings: String,
    fault: String,
    /// The smallest and largest count for each anomaly kind across the repetitions.
    found: BTreeMap<AnomalyKind, CountRange>,
    /// The user's check that failed.
    check: Option<String>,
    control: String,
}

impl Row {
    fn new(suite: &SuiteRecord, canary: &RunRecord, common: Option<&TargetRecord>) -> Row {
        let control = words::control(suite, canary);

        // Only show lost writes and the expected anomaly. Other kinds are mostly their
        // consequences, and the run's report lists them.
        let mut found = words::found(&canary.judgements);
        found.retain(|kind, _| {
            *kind == AnomalyKind::LostWrite || Some(*kind) == canary.expect.anomaly()
        });

        Row {
            settings: settings(&canary.target, control.map(|run| &run.target), common),
            fault: faults(canary),
            found: found.into_iter().map(|(kind, count)| (kind, CountRange::new(count))).collect(),
            check: words::failed_check(canary),
            control: control.map_or("-".to_string(), |control| control_cell(canary, control)),
        }
    }

    fn is_like(&self, other: &Row) -> bool {
        self.settings == other.settings
            && self.fault == other.fault
            && self.control == other.control
            && self.check == other.check
            && self.found.keys().eq(other.found.keys())
    }

    /// Merges a repetition, which must have the same kinds of anomaly.
    fn add(&mut self, other: Row) {
        for (range, other_range) in self.found.values_mut().zip(other.found.into_values()) {
            *range = range.union(other_range);
        }
    }

    fn cells(self) -> Vec<String> {
        let mut ranges: Vec<_> = self.found.into_iter().collect();
        ranges.sort_by_key(|(kind, _)| *kind != AnomalyKind::LostWrite);

        let mut found: Vec<String> =
            ranges.into_iter().map(|(kind, range)| range.describe(kind)).collect();
        found.extend(self.check);
        vec![self.settings, self.fault, found.join(", "), self.control]
    }
}

/// Formats the "settings" cell for a canary, a run that is expected to show an anomaly. We first
/// list the settings that differ from its `control`, the run that must pass. Then we list its other
/// non-default settings, unless the table's title already names them.
///
/// `title` holds the store and settings in that title. It is `None` if the table has several
/// stores, in which case each row names its own store.
fn settings(
    canary: &TargetRecord,
    control: Option<&TargetRecord>,
    title: Option<&TargetRecord>,
) -> String {
    let mut named = Vec::new();
    if title.is_none() {
        named.push(canary.name.clone());
    }
    if let Some(control) = control {
        named.push(words::contrast(canary, control));
    }

    // Skip settings that differ from the control, since `contrast` just named them.
    for (name, value) in canary.changed() {
        let is_in_title = title.is_some_and(|title| title.settings.get(name) == Some(value));
        let differs_from_control =
            control.is_some_and(|control| control.settings.get(name) != Some(value));
        if !is_in_title && !differs_from_control {
            named.push(format!("{name}={value}"));
        }
    }

    // Treat the node count like a setting.
    let is_in_title = title.is_some_and(|title| title.nodes == canary.nodes);
    let differs_from_control = control.is_some_and(|control| control.nodes != canary.nodes);
    if let Some(nodes) = canary.unusual_nodes()
        && !is_in_title
        && !differs_from_control
    {
        named.push(units::counted(nodes.into(), "node"));
    }
    named.join(", ")
}

/// Names the canary's only fault, or the kinds of fault if it had several.
fn faults(canary: &RunRecord) -> String {
    let injected: Vec<_> = canary.faults.iter().filter(|fault| fault.in_force.is_some()).collect();
    if let [only] = injected[..] {
        return words::fault_in_short(only);
    }

    let mut kinds: Vec<&str> = injected.iter().map(|fault| fault.kind.name()).collect();
    kinds.sort_unstable();
    kinds.dedup();
    if kinds.is_empty() { "none".to_string() } else { kinds.join(", ") }
}

/// Formats the control's settings. A control can pass with a known bug, so we mention any anomalies
/// too.
fn control_cell(canary: &RunRecord, control: &RunRecord) -> String {
    let settings = words::contrast(&control.target, &canary.target);
    if words::found(&control.judgements).is_empty() {
        return settings;
    }
    format!("{settings}, but {}", words::finding(control))
}
