//! The OPERATIONS section: outcomes, latencies and error reasons by kind of operation.

use std::collections::BTreeMap;

use splitbrain_history::operation::Reason;
use splitbrain_history::{History, Micros};
use splitbrain_judge::measure::availability;
use splitbrain_record::{LatencyRecord, RunRecord, units};

use super::commands;
use crate::text::layout::{table, words};

/// Renders the OPERATIONS section: a row for each kind of operation, a total row if there are
/// several kinds, and the error reasons.
pub(crate) fn section(run: &RunRecord) -> Vec<String> {
    if !run.commands.is_empty() {
        return commands::section(run);
    }

    let mut lines = vec![String::new(), format!("OPERATIONS  {}", load(run))];
    if run.operations.is_empty() {
        lines.push("  none: no client sent an operation".to_string());
        return lines;
    }

    let mut rows: Vec<Vec<String>> = Vec::new();
    let mut total = Outcomes::default();
    for stats in &run.operations {
        let outcomes = Outcomes { ok: stats.ok, fail: stats.fail, info: stats.info };
        let latency = LatencyRecord { p50: stats.p50, p99: stats.p99, max: stats.max };
        rows.push(row(&stats.kind.to_string(), outcomes, latency, run.load));

        total.ok += stats.ok;
        total.fail += stats.fail;
        total.info += stats.info;
    }
    if rows.len() > 1 {
        rows.push(row("all", total, run.latency, run.load));
    }

    let header = ["kind", "ok", "failed", "unknown", "ok rate", "p50", "p99", "max"];
    let right_aligned = [1, 2, 3, 4, 5, 6, 7];
    let truncated_column = 0;
    lines.extend(table::blank(&header, &rows, &right_aligned, truncated_column));
    lines.extend(reasons(run));
    if let Some(percent) = run.ok_outside_faults {
        lines.push(format!("  ok outside faults: {percent} %"));
    }
    lines
}

/// How many operations succeeded, failed, and had an unknown outcome.
#[derive(Clone, Copy, Default)]
struct Outcomes {
    ok: u64,
    fail: u64,
    info: u64,
}

fn row(name: &str, outcomes: Outcomes, latency: LatencyRecord, load: Micros) -> Vec<String> {
    vec![
        name.to_string(),
        units::count(outcomes.ok),
        units::count(outcomes.fail),
        units::count(outcomes.info),
        units::rate(outcomes.ok, load),
        words::duration_cell(latency.p50),
        words::duration_cell(latency.p99),
        words::duration_cell(latency.max),
    ]
}

/// Renders each node's success rate, for a store where all nodes serve requests.
pub(crate) fn by_node(run: &RunRecord, history: &History) -> Vec<String> {
    let mut shares = Vec::new();
    for (node, availability) in availability::by_node(history) {
        if let Some(share) = availability.share() {
            shares.push(format!("{node} {:.0} %", (share * 100.0).floor()));
        }
    }

    if run.leaders.is_one() || shares.is_empty() {
        return Vec::new();
    }
    table::wrapped("  ok at each node: ", &shares.join(", "))
}

/// Describes the load: clients, rate, duration and timeout.
pub(crate) fn load(run: &RunRecord) -> String {
    if run.by_hand {
        return format!("by hand, for {}", units::duration(run.load));
    }

    let pace = match run.rate {
        Some(rate) => format!("{}/s planned", units::count(rate.into())),
        None => "as fast as possible".to_string(),
    };
    let clients = units::counted(run.clients.into(), "client");
    if !run.commands.is_empty() {
        return format!("{clients}, for {}", units::duration(run.load));
    }
    format!(
        "{clients}, {pace}, for {}, timeout {}",
        units::duration(run.load),
        units::duration(run.timeout)
    )
}

/// Renders why operations did not succeed, the most frequent reason first.
fn reasons(run: &RunRecord) -> Vec<String> {
    let mut counts: BTreeMap<&Reason, u64> = BTreeMap::new();
    for (reason, number) in run.operations.iter().flat_map(|kind| &kind.reasons) {
        *counts.entry(reason).or_default() += number;
    }
    let mut by_frequency: Vec<_> = counts.into_iter().collect();
    by_frequency.sort_by_key(|(_, number)| std::cmp::Reverse(*number));

    let mut parts = Vec::new();
    for (reason, number) in by_frequency {
        parts.push(format!("{reason} {}", units::count(number)));
    }
    if run.shed > 0 {
        parts.push(format!("not sent {} (no client was free)", units::count(run.shed)));
    }

    if parts.is_empty() { Vec::new() } else { table::wrapped("  not ok: ", &parts.join(", ")) }
}
