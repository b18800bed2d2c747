//! The OPERATIONS section: outcomes, latencies and error reasons by kind of operation.

use std::collections::BTreeMap;

use splitbrain_history::History;
use splitbrain_history::operation::Reason;
use splitbrain_judge::measure::availability;
use splitbrain_record::{LatencyRecord, OperationStats, RunRecord, units};

use super::commands;
use crate::text::layout::document::Document;
use crate::text::layout::table::Table;
use crate::text::layout::words;

/// Adds a row for each kind of operation, a total row if there are several kinds, and the error
/// reasons.
pub(crate) fn section(doc: &mut Document, run: &RunRecord) {
    if !run.commands.is_empty() {
        return commands::section(doc, run);
    }
    doc.heading("OPERATIONS", &load(run));
    if run.operations.is_empty() {
        return doc.item("  ", "none: no client sent an operation");
    }

    let mut rows = Vec::new();
    for stats in &run.operations {
        let latency = LatencyRecord { p50: stats.p50, p99: stats.p99, max: stats.max };
        rows.push(row(run, &stats.kind.to_string(), std::slice::from_ref(stats), latency));
    }
    if rows.len() > 1 {
        rows.push(row(run, "all", &run.operations, run.latency));
    }

    let header = ["kind", "ok", "failed", "unknown", "ok rate", "p50", "p99", "max"];
    doc.table(Table::new(&header, rows).right_aligned(&[1, 2, 3, 4, 5, 6, 7]));
    doc.items("  not ok: ", reasons(run));
    doc.items("  ok outside faults: ", run.ok_outside_faults.map(|percent| format!("{percent} %")));
}

/// Returns the row that sums up these kinds of operation.
fn row(
    run: &RunRecord,
    name: &str,
    kinds: &[OperationStats],
    latency: LatencyRecord,
) -> Vec<String> {
    let ok = kinds.iter().map(|kind| kind.ok).sum();
    let failed = kinds.iter().map(|kind| kind.fail).sum();
    let unknown = kinds.iter().map(|kind| kind.info).sum();

    let mut cells = vec![name.to_string()];
    cells.extend([ok, failed, unknown].map(units::count));
    cells.push(units::rate(ok, run.load));
    cells.extend([latency.p50, latency.p99, latency.max].map(words::duration_cell));
    cells
}

/// Adds each node's success rate, for a store where all nodes serve requests.
pub(crate) fn by_node(doc: &mut Document, run: &RunRecord, history: &History) {
    let mut shares = Vec::new();
    for (node, availability) in availability::by_node(history) {
        if let Some(share) = availability.share() {
            shares.push(format!("{node} {:.0} %", (share * 100.0).floor()));
        }
    }

    if !run.leaders.is_one() && !shares.is_empty() {
        doc.item("  ok at each node: ", &shares.join(", "));
    }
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

/// Says why operations did not succeed, the most frequent reason first.
fn reasons(run: &RunRecord) -> Option<String> {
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

    (!parts.is_empty()).then(|| parts.join(", "))
}
