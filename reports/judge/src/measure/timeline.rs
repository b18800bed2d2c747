//! The data behind a timeline: a run divided into equally long columns. `text/timeline.rs` draws
//! it.
//!
//! For example, a 20 s load with room for 50 columns gets 40 columns of 500 ms, each with its
//! successes, latencies and node states. A column without any requests has no data, which is
//! different from a column in which every request failed.

use splitbrain_history::operation::NodeId;
use splitbrain_history::{History, Micros, Operation};
use splitbrain_record::{EventRecord, FaultId, FaultKind, FaultRecord, ReplicaComparison, Window};

use super::cluster::{ClusterHistory, NodeState};
use super::convergence;
use super::group_timeline::{self, GroupRow};
use super::latency::{Latencies, latency};

/// Round column lengths, in microseconds.
const LENGTHS: [u64; 16] = [
    50_000,
    100_000,
    200_000,
    250_000,
    500_000,
    1_000_000,
    2_000_000,
    5_000_000,
    10_000_000,
    15_000_000,
    30_000_000,
    60_000_000,
    120_000_000,
    300_000_000,
    600_000_000,
    1_800_000_000,
];

/// A run's throughput, latency, node states and faults, by column.
#[derive(Clone, Debug, PartialEq)]
pub struct Timeline {
    /// The interval that the timeline covers.
    pub window: Window,
    /// Each column's duration. The last column may extend past the window.
    pub column: Micros,
    /// Each column's client statistics.
    pub columns: Vec<Column>,
    /// Each node's state in each column.
    pub nodes: Vec<(NodeId, Vec<NodeState>)>,
    /// The groups, if the store is sharded.
    pub groups: Vec<GroupRow>,
    /// For each key move between groups, the column in which we saw it.
    pub moves: Vec<usize>,
    /// How much the nodes' data differed in each column. Empty if it was never compared.
    pub differences: Vec<Difference>,
    /// The faults that took effect.
    pub faults: Vec<Span>,
}

/// One column's client statistics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Column {
    /// The number of operations that succeeded in the column; `None` if none was pending.
    pub ok: Option<u64>,
    /// The median latency of successful operations.
    pub p50: Option<Micros>,
    /// The 99th percentile latency of successful operations.
    pub p99: Option<Micros>,
}

/// The result of comparing the nodes' data in one column. Later variants are more important to
/// show.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub enum Difference {
    /// The nodes were not compared.
    NotCompared,
    /// All nodes held the same data.
    None,
    /// A node did not respond, and the others held the same data.
    Unknown,
    /// The nodes differed on this share of compared keys, from 0 to 1.
    Share(f64),
}

/// How long we keep drawing a comparison's result if no newer comparison follows.
const COMPARISON_LASTS: Micros = Micros(1_000_000);

/// The columns in which a fault was active.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The fault.
    pub fault: FaultId,
    /// The fault's kind.
    pub kind: FaultKind,
    /// The first column that the fault touches.
    pub first: usize,
    /// The last column that the fault touches.
    pub last: usize,
}

impl Timeline {
    /// Splits a run's window into at most `columns_max` columns with a round length, such as 500
    /// ms, and records what happened in each. `differences` says how much the nodes' data differed,
    /// and `moves` says when a sharded store moved keys to another group.
    pub fn new(
        history: &History,
        events: &[EventRecord],
        faults: &[FaultRecord],
        window: Window,
        columns_max: usize,
    ) -> Timeline {
        assert!(columns_max > 0, "a timeline needs a column");
        let column = column_length(window, columns_max);
        let column_count = window.length().0.div_ceil(column.0) as usize;
        let mut timeline = Timeline {
            window,
            column,
            columns: vec![Column::default(); column_count],
            nodes: Vec::new(),
            groups: Vec::new(),
            moves: Vec::new(),
            differences: Vec::new(),
            faults: Vec::new(),
        };

        timeline.fill_columns(&history.operations);
        timeline.fill_differences(events);

        let cluster = ClusterHistory::reconstruct(history.header.nodes, events, faults);
        timeline.nodes =
            cluster.nodes().map(|node| (node, timeline.node_states(&cluster, node))).collect();
        let columns: Vec<Window> =
            (0..timeline.columns.len()).map(|column| timeline.window_of(column)).collect();
        timeline.groups = group_timeline::rows(&columns, history, &cluster);
        timeline.moves =
            cluster.groups.moves().filter_map(|moved| timeline.column_of(moved.seen)).collect();
        timeline.faults = faults.iter().filter_map(|fault| timeline.span(fault)).collect();
        timeline
    }

    /// Returns the column that contains `at`.
    pub fn column_of(&self, at: Micros) -> Option<usize> {
        let column = (at.0.checked_sub(self.window.from.0)? / self.column.0) as usize;
        (column < self.columns.len()).then_some(column)
    }

    /// Returns a column's time interval.
    pub fn window_of(&self, column: usize) -> Window {
        let from = self.window.from.0 + column as u64 * self.column.0;
        Window { from: Micros(from), to: Micros(from + self.column.0) }
    }

    /// Returns the state to show for a node in each column.
    fn node_states(&self, cluster: &ClusterHistory, node: NodeId) -> Vec<NodeState> {
        let columns = 0..self.columns.len();
        let mut states: Vec<NodeState> =
            columns.map(|column| cluster.mostly(node, self.window_of(column))).collect();
        self.show_leading(cluster, node, &mut states);
        states
    }

    /// If a node led too briefly to dominate any column, shows it as leader in the column where it
    /// led longest. Otherwise a leader that is killed right after its election would be invisible.
    fn show_leading(&self, cluster: &ClusterHistory, node: NodeId, states: &mut [NodeState]) {
        for (led, state) in cluster.led_in(node, self.window) {
            let Some(first) = self.column_of(led.from) else { continue };
            let last = self.column_of(Micros(led.to.0 - 1)).unwrap_or(states.len() - 1);
            if states[first..=last].iter().any(|shown| shown.leads()) {
                continue;
            }

            let overlap = |column: &usize| {
                let column = self.window_of(*column);
                column.to.min(led.to).0.saturating_sub(column.from.max(led.from).0)
            };
            if let Some(most) = (first..=last).max_by_key(overlap) {
                states[most] = state;
            }
        }
    }

    /// Fills each column with the count and latencies of operations that succeeded in it.
    fn fill_columns(&mut self, operations: &[Operation]) {
        let mut latencies = vec![Latencies::new(); self.columns.len()];
        for operation in operations.iter().filter(|operation| operation.is_load()) {
            // If an operation didn't complete within the timeline, it only counts in the column
            // where it was invoked.
            let from = operation.invoked.at;
            let to = operation.completed.map_or(from, |stamp| stamp.at);
            let Some(first) = self.column_of(from) else { continue };
            let last = self.column_of(to);

            // A column with a pending operation has data even if nothing succeeded, so change its
            // success count from `None` to zero.
            let last_pending = last.unwrap_or(first).max(first);
            for column in &mut self.columns[first..=last_pending] {
                column.ok.get_or_insert(0);
            }

            if let Some(latency) = latency(operation)
                && let Some(last) = last
            {
                *self.columns[last].ok.get_or_insert(0) += 1;
                latencies[last].add(latency);
            }
        }

        for (column, latencies) in self.columns.iter_mut().zip(&latencies) {
            column.p50 = latencies.quantile(0.5);
            column.p99 = latencies.quantile(0.99);
        }
    }

    /// Gives each column the largest difference among its comparisons, or else the previous
    /// comparison's difference.
    fn fill_differences(&mut self, events: &[EventRecord]) {
        let rounds: Vec<&ReplicaComparison> = convergence::rounds(events).collect();
        if rounds.is_empty() {
            return;
        }

        let columns = 0..self.columns.len();
        self.differences =
            columns.map(|column| difference_in(&rounds, self.window_of(column))).collect();
    }

    /// Returns the columns that a fault spans, or `None` if it was not active within the timeline.
    fn span(&self, fault: &FaultRecord) -> Option<Span> {
        let from = fault.began()?;
        let last_column = self.columns.len().checked_sub(1)?;
        if from >= self.window.to {
            return None;
        }

        let first = self.column_of(from).unwrap_or(0);
        let last = match fault.healed {
            Some(healed) if healed < self.window.from => return None,
            Some(healed) => self.column_of(healed).unwrap_or(last_column),
            None => last_column,
        };
        Some(Span { fault: fault.id, kind: fault.kind, first, last: last.max(first) })
    }
}

/// Returns the shortest round length that lets `columns_max` columns cover `window`.
fn column_length(window: Window, columns_max: usize) -> Micros {
    let length = window.length().0;
    let round = LENGTHS.into_iter().find(|column| length.div_ceil(*column) <= columns_max as u64);
    // If even the longest round length is too short, make the columns as long as necessary.
    Micros(round.unwrap_or(length.div_ceil(columns_max as u64)))
}

/// Returns the largest difference among the `rounds` that started in `window`. If none did, we use
/// the previous round, for up to [`COMPARISON_LASTS`].
fn difference_in(rounds: &[&ReplicaComparison], window: Window) -> Difference {
    let first = rounds.partition_point(|round| round.began < window.from);
    let end = rounds.partition_point(|round| round.began < window.to);
    let recent = rounds[..end].last().filter(|last| last.ended + COMPARISON_LASTS >= window.from);

    let mut largest = Difference::NotCompared;
    for round in rounds[first..end].iter().chain(recent) {
        let difference = match round.differing {
            0 if round.silent.is_empty() => Difference::None,
            0 => Difference::Unknown,
            differing => Difference::Share(differing as f64 / round.compared as f64),
        };
        if difference > largest {
            largest = difference;
        }
    }
    largest
}

#[cfg(test)]
mod tests {
    use splitbrain_record::Role;
    use splitbrain_record::testing::{Events, HistoryBuilder, fault};

    use super::*;

    const SECOND: u64 = 1_000_000;

    fn timeline(columns_max: usize) -> Timeline {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write(0, 1, "r0", 1, 1_100_000, 1_102_000);
        builder.write(0, 1, "r0", 2, 1_200_000, 1_209_000);
        builder.write_unknown(0, 1, "r0", 3, 2_100_000, 3_100_000, "timeout");
        builder.final_read(0, 1, "r0", Some(2), 5_500_000, 5_501_000);
        let mut events = Events::default();
        events.role(0, 1, Role::Leader).role(0, 2, Role::Follower).role(2_100_000, 2, Role::Leader);
        let faults = [
            fault(1, "kill", &[1], 2_000_000, 3_500_000),
            fault(2, "pause", &[2], 9_000_000, 9_500_000),
        ];
        let window = Window { from: Micros(SECOND), to: Micros(6 * SECOND) };
        Timeline::new(&builder.history(), &events.records(), &faults, window, columns_max)
    }

    #[test]
    fn columns_have_a_round_length_and_cover_the_window() {
        assert_eq!(timeline(5).column, Micros(SECOND));
        assert_eq!(timeline(5).columns.len(), 5);
        assert_eq!(timeline(4).column, Micros(2 * SECOND));
        assert_eq!(timeline(4).columns.len(), 3);
        assert_eq!(timeline(70).column, Micros(100_000));
    }

    #[test]
    fn zero_is_not_the_same_as_no_data() {
        let timeline = timeline(5);
        let ok: Vec<_> = timeline.columns.iter().map(|column| column.ok).collect();
        assert_eq!(ok, [Some(2), Some(0), Some(0), None, None]);
        assert_eq!(timeline.columns[0].p99, Some(Micros(9_000)));
        assert_eq!(timeline.columns[1].p99, None);
    }

    #[test]
    fn faults_and_roles_fall_into_their_columns() {
        let timeline = timeline(5);
        let span = Span { fault: FaultId(1), kind: FaultKind::Kill, first: 1, last: 2 };
        assert_eq!(timeline.faults, [span]);
        assert_eq!(timeline.nodes[0].1, [NodeState::Leader; 5]);
        assert_eq!(timeline.nodes[1].1[0], NodeState::Follower);
        assert_eq!(timeline.nodes[1].1[1..], [NodeState::Leader; 4]);
        assert_eq!(timeline.nodes[2].1, [NodeState::Unknown; 5]);
    }

    #[test]
    fn a_very_short_leadership_is_visible() {
        let mut events = Events::default();
        events.started(0, 2).role(0, 2, Role::Follower).role(3_100_000, 2, Role::Leader);
        events.exited(3_104_000, 2);
        let history = HistoryBuilder::new("register", 3).history();
        let window = Window { from: Micros(SECOND), to: Micros(6 * SECOND) };
        let timeline = Timeline::new(&history, &events.records(), &[], window, 5);
        let (follows, leads, down) = (NodeState::Follower, NodeState::Leader, NodeState::Down);
        assert_eq!(timeline.nodes[1].1, [follows, follows, leads, down, down]);
    }
}
