//! The section OPERATIONS: outcomes, latencies and error reasons by kind of operation.

use std::collections::BTreeMap;

use splitbrain_workloads::history::{History, Micros};
use splitbrain_workloads::operation::Reason;

use super::table;
use crate::measure::availability;
use crate::record::{LatencyRecord, RunRecord};
use crate::units;

/// Renders one row for each kind, a total whose latencies the gates use, and the error reasons.
pub(super) fn section(run: &RunRecord) -> Vec<String> {
    let mut lines = vec![String::new(), format!("OPERATIONS  {}", load(run))];
    if run.operations.is_empty() {
        lines.push("  none: no client sent an operation".to_string());
        return lines;
    }
    let row = |name: &str, [ok, fail, info]: [u64; 3], times: [Option<Micros>; 3]| {
        let [ok_count, fail, info] = [ok, fail, info].map(units::count);
        let [p50, p99, max] = times.map(|time| time.map_or("-".to_string(), units::duration));
        vec![name.to_string(), ok_count, fail, info, units::rate(ok, run.load), p50, p99, max]
    };
    let mut rows: Vec<Vec<String>> = Vec::new();
    let mut all = [0; 3];
    for kind in &run.operations {
        let ended = [kind.ok, kind.fail, kind.info];
        all = [all[0] + ended[0], all[1] + ended[1], all[2] + ended[2]];
        rows.push(row(&kind.kind.to_string(), ended, [kind.p50, kind.p99, kind.max]));
    }
    if rows.len() > 1 {
        let LatencyRecord { p50, p99, max } = run.latency;
        rows.push(row("all", all, [p50, p99, max]));
    }
    let header = ["kind", "ok", "failed", "unknown", "ok rate", "p50", "p99", "max"];
    lines.extend(table::blank(&header, &rows, &[1, 2, 3, 4, 5, 6, 7], 0));
    lines.extend(reasons(run));
    lines.extend(run.ok_outside_faults.map(|percent| format!("  ok outside faults: {percent} %")));
    lines
}

/// Renders the share of successful operations at each node, for a store in which all nodes serve.
pub(super) fn by_node(run: &RunRecord, history: &History) -> Vec<String> {
    let shares = availability::by_node(history).into_iter().filter_map(|(node, availability)| {
        Some(format!("{node} {:.0} %", (availability.share()? * 100.0).floor()))
    });
    match shares.collect::<Vec<_>>() {
        shares if run.leaders.is_one() || shares.is_empty() => Vec::new(),
        shares => table::wrapped("  ok at each node: ", &shares.join(", ")),
    }
}

/// Describes the load: clients, rate, duration and timeout.
pub(super) fn load(run: &RunRecord) -> String {
    if run.by_hand {
        return format!("by hand, for {}", units::duration(run.load));
    }

    let pace = match run.rate {
        Some(rate) => format!("{}/s planned", units::count(rate.into())),
        None => "as fast as possible".to_string(),
    };
    let clients = units::counted(run.clients.into(), "client");
    format!(
        "{clients}, {pace}, for {}, timeout {}",
        units::duration(run.load),
        units::duration(run.timeout)
    )
}

fn reasons(run: &RunRecord) -> Vec<String> {
    let mut reasons: BTreeMap<&Reason, u64> = BTreeMap::new();
    for (reason, number) in run.operations.iter().flat_map(|kind| &kind.reasons) {
        *reasons.entry(reason).or_default() += number;
    }
    let mut reasons: Vec<_> = reasons.into_iter().collect();
    reasons.sort_by_key(|(_, number)| std::cmp::Reverse(*number));
    let mut parts: Vec<String> = reasons
        .iter()
        .map(|(reason, number)| format!("{reason} {}", units::count(*number)))
        .collect();
    if run.shed > 0 {
        parts.push(format!("not sent {} (no client was free)", units::count(run.shed)));
    }
    if parts.is_empty() { Vec::new() } else { table::wrapped("  not ok: ", &parts.join(", ")) }
}
