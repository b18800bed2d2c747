//! The REGIONS section: the distances between regions, and the write latency that they caused.

use splitbrain_judge::measure::cluster::ClusterHistory;
use splitbrain_judge::measure::regions::{at_least, writes};
use splitbrain_record::{DistanceRecord, RunRecord, units};

use crate::text::RunDetail;
use crate::text::layout::document::Document;
use crate::text::layout::table::Table;
use crate::text::layout::words;

/// Adds the REGIONS section: write latency by the leader's region and the receiving node's
/// region, next to the minimum latency that the distances allow. Does nothing without regions.
pub(crate) fn section(doc: &mut Document, run: &RunRecord, detail: &RunDetail) {
    let Some(regions) = &run.regions else { return };
    let cluster = ClusterHistory::reconstruct(run.target.nodes, &detail.events, &run.faults);

    let mut rows = Vec::new();
    for ((leader, receiver), writes) in writes(&detail.history, &cluster, regions) {
        let latency = writes.latencies.record();
        let least_latency = at_least(regions, (leader, receiver), run.target.nodes);
        rows.push(vec![
            leader.to_string(),
            receiver.to_string(),
            units::duration(least_latency),
            units::count(writes.count),
            words::duration_cell(latency.p50),
            words::duration_cell(latency.p99),
        ]);
    }

    let header = ["leader in", "asked in", "distance", "writes", "median", "99 %"];
    doc.heading("REGIONS", "write latency from reaching the leader and a majority");
    doc.table(Table::new(&header, rows).right_aligned(&[2, 3, 4, 5]));

    if let Some(clients) = &regions.clients {
        doc.item("  clients: ", &format!("all in {clients}; round trips start and end there"));
    }
    let distances: Vec<String> = regions.distances.iter().map(measured_and_planned).collect();
    doc.item("  measured: ", &distances.join("; "));
}

/// Formats a distance: `eu-us 81 ms of 80 ms`.
fn measured_and_planned(distance: &DistanceRecord) -> String {
    let (from, to) = &distance.between;
    let measured = words::duration_cell(distance.measured);
    format!("{from}-{to} {measured} of {}", units::duration(distance.planned))
}
