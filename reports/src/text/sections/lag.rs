//! The LAG section: how far nodes were behind the leader, according to their own status and to what
//! clients read.

use splitbrain_history::Micros;
use splitbrain_history::operation::NodeId;
use splitbrain_judge::measure::lag::{self, Lag};
use splitbrain_record::{RunRecord, Window, units};

use crate::text::RunDetail;
use crate::text::layout::document::Document;
use crate::text::layout::table::Table;
use crate::text::layout::words;

/// A shorter lag may just be the interval between two status polls.
const LAG_MIN: Micros = Micros(100_000);

/// Adds a row for each node, unless no node was behind.
pub(crate) fn section(doc: &mut Document, run: &RunRecord, detail: &RunDetail) {
    let load = Window { from: run.load_began, to: run.load_began + run.load };
    let lags = lag::by_node(&detail.events, load);
    if lags.values().all(|lag| lag.behind < LAG_MIN) {
        return;
    }

    let stalest_reads = lag::read(&detail.history);
    let rows: Vec<Vec<String>> =
        lags.iter().map(|(node, lag)| row(*node, lag, stalest_reads.get(node).copied())).collect();

    let header = ["node", "behind", "at", "positions", "says", "reads"];
    doc.heading("LAG", "maximum replication lag behind the leader");
    doc.table(Table::new(&header, rows).right_aligned(&[1, 2, 3, 4, 5]));
}

fn row(node: NodeId, lag: &Lag, stalest_read: Option<Micros>) -> Vec<String> {
    let mut cells = if lag.behind >= LAG_MIN {
        let name = format!("{node}{}", lag.group.suffix());
        vec![name, units::duration(lag.behind), units::moment(lag.at)]
    } else {
        vec![node.to_string(), "-".to_string(), "-".to_string()]
    };

    cells.push(units::count(lag.positions));
    cells.push(words::duration_cell(lag.reported));
    cells.push(words::duration_cell(stalest_read));
    cells
}
