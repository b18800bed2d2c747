//! The section LAG: how far nodes were behind the leader, by their own status and by what clients read.

use splitbrain_workloads::history::Micros;

use super::{RunDetail, table};
use crate::measure::Window;
use crate::measure::lag::{self, Lag};
use crate::record::RunRecord;
use crate::units;

/// A shorter lag may be only the interval between two status polls.
const LAG_MIN: Micros = Micros(100_000);

/// One row for each node; nothing if no node was behind.
pub(super) fn section(run: &RunRecord, detail: &RunDetail) -> Vec<String> {
    let load = Window { from: run.load_began, to: Micros(run.load_began.0 + run.load.0) };
    let lags = lag::by_node(&detail.events, load);
    if lags.values().all(|lag| lag.behind < LAG_MIN) {
        return Vec::new();
    }
    let read = lag::read(&detail.history);
    let or_none = |text: Option<String>| text.unwrap_or("-".to_string());
    let rows = lags.iter().map(|(node, Lag { behind, at, group, positions, reported })| {
        let was_behind = *behind >= LAG_MIN;
        vec![
            if was_behind { format!("{node}{}", group.suffix()) } else { node.to_string() },
            or_none(was_behind.then(|| units::duration(*behind))),
            or_none(was_behind.then(|| units::moment(*at))),
            units::count(*positions),
            or_none(reported.map(units::duration)),
            or_none(read.get(node).map(|age| units::duration(*age))),
        ]
    });
    let rows: Vec<Vec<String>> = rows.collect();
    let header = ["node", "behind", "at", "positions", "says", "reads"];
    let title = "LAG  how far nodes were behind the leader, at most".to_string();
    let mut lines = vec![String::new(), title];
    lines.extend(table::blank(&header, &rows, &[1, 2, 3, 4, 5], 0));
    lines
}
