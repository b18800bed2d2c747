//! The section REGIONS: the distances between regions, and the write latency that they caused.

use super::{RunDetail, table};
use crate::measure::cluster::ClusterHistory;
use crate::measure::regions::{at_least, writes};
use crate::record::RunRecord;
use crate::units;

/// Renders one row for each pair of leader region and receiving region. Empty without regions.
pub(super) fn section(run: &RunRecord, detail: &RunDetail) -> Vec<String> {
    let Some(regions) = &run.regions else { return Vec::new() };
    let cluster = ClusterHistory::of(run.target.nodes, &detail.events, &run.faults);
    let or_none = |time: Option<_>| time.map_or("-".to_string(), units::duration);
    let rows = writes(&detail.history, &cluster, regions).into_iter().map(|(between, writes)| {
        let latency = writes.latencies.record();
        vec![
            between.0.to_string(),
            between.1.to_string(),
            units::duration(at_least(regions, between, run.target.nodes)),
            units::count(writes.count),
            or_none(latency.p50),
            or_none(latency.p99),
        ]
    });
    let rows: Vec<Vec<String>> = rows.collect();
    let title = "REGIONS  what a write paid for the way to the leader and to a majority";
    let mut lines = vec![String::new(), title.to_string()];
    let header = ["leader in", "asked in", "distance", "writes", "median", "99 %"];
    lines.extend(table::blank(&header, &rows, &[2, 3, 4, 5], 0));
    if let Some(clients) = &regions.clients {
        let where_from = format!("  clients: all in {clients}; the distance begins and ends there");
        lines.push(where_from);
    }
    let distances = regions.distances.iter().map(|distance| {
        let (one, other) = &distance.between;
        let (asked, measured) = (units::duration(distance.planned), or_none(distance.measured));
        format!("{one}-{other} {measured} of {asked}")
    });
    let distances: Vec<String> = distances.collect();
    lines.extend(table::wrapped("  measured: ", &distances.join("; ")));
    lines
}
