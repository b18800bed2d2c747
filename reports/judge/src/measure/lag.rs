//! Replication lag: how far nodes were behind the leader during the load.
//!
//! We measure it in two ways. Status lag is the longest time that a node had not yet applied an
//! entry that the leader had committed. Read lag is the age of the oldest acknowledged write that a
//! read missed. For example, if a read at 5 s misses a write that was acknowledged at 3 s, the read
//! lag is 2 s.

use std::collections::BTreeMap;

use consistency_checker::linearizable::staleness::ages;
use splitbrain_history::operation::NodeId;
use splitbrain_history::{History, Micros};
use splitbrain_record::{Event, EventRecord, GroupId, Window};

use super::groups::Groups;

/// One node's maximum lag.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// The longest time that the node was behind.
    pub behind: Micros,
    /// When we measured that lag.
    pub at: Micros,
    /// The group where we measured that lag.
    pub group: GroupId,
    /// The largest distance in log positions, in the store's own unit.
    pub positions: u64,
    /// The longest lag that the node itself reported, if it reports one.
    pub reported: Option<Micros>,
}

/// Returns the lag of every node that reported its position.
pub fn by_node(events: &[EventRecord], load: Window) -> BTreeMap<NodeId, Lag> {
    let mut lags: BTreeMap<NodeId, Lag> = BTreeMap::new();
    for record in events {
        let Event::Lag { node, behind, positions, reported, group } = record.event else {
            continue;
        };

        // A node has an entry even if it reported its position only outside the load.
        let lag = lags.entry(node).or_default();
        if !load.contains(record.us) {
            continue;
        }

        if behind > lag.behind {
            lag.behind = behind;
            lag.at = record.us;
            lag.group = group;
        }
        lag.positions = lag.positions.max(positions);
        lag.reported = lag.reported.max(reported);
    }
    lags
}

/// Returns the longest time that any node was behind, or `None` unless all `nodes` that hold data
/// reported a position.
pub fn longest(nodes: u16, events: &[EventRecord], load: Window) -> Option<Micros> {
    let lags = by_node(events, load);
    let groups = Groups::from_events(events);

    let is_complete = if groups.is_sharded() {
        groups.all().values().flatten().all(|node| lags.contains_key(node))
    } else {
        NodeId::first(nodes).all(|node| lags.contains_key(&node))
    };
    if !is_complete {
        return None;
    }
    lags.values().map(|lag| lag.behind).max()
}

/// Returns how stale each node's stalest read was.
pub fn read(history: &History) -> BTreeMap<NodeId, Micros> {
    let mut oldest = BTreeMap::new();
    for (read, age) in ages::read_ages(history) {
        if let Some(node) = history.operations[read.0 as usize].node {
            let most: &mut Micros = oldest.entry(node).or_default();
            *most = (*most).max(age);
        }
    }
    oldest
}

#[cfg(test)]
mod tests {
    use splitbrain_record::testing::HistoryBuilder;

    use super::*;

    #[test]
    fn the_lag_of_a_node_is_the_longest_during_the_load() {
        let lag = |us, node, behind, positions| EventRecord {
            us: Micros(us),
            event: Event::Lag {
                node: NodeId(node),
                group: Default::default(),
                behind: Micros(behind),
                positions,
                reported: Some(Micros(0)),
            },
        };
        let load = Window { from: Micros(1_000), to: Micros(9_000) };
        let events = [lag(10, 2, 900, 9), lag(20, 3, 0, 0), lag(2_000, 2, 300, 5)];
        let lags = by_node(&events, load);
        let expected = Lag {
            behind: Micros(300),
            at: Micros(2_000),
            positions: 5,
            reported: Some(Micros(0)),
            ..Lag::default()
        };
        assert_eq!(lags[&NodeId(2)], expected);
        assert_eq!(lags[&NodeId(3)], Lag::default());
    }

    #[test]
    fn a_read_is_as_old_as_the_first_write_that_it_missed() {
        let mut builder = HistoryBuilder::new("register", 3);
        builder.write(0, 1, "r0", 1, 1_000, 2_000);
        builder.write(0, 1, "r0", 2, 3_000, 4_000);
        builder.write(0, 1, "r0", 3, 5_000, 6_000);
        builder.read(1, 2, "r0", Some(1), 9_000, 9_500);
        builder.read(2, 3, "r0", Some(3), 9_000, 9_500);
        let read = read(&builder.history());
        assert_eq!(read[&NodeId(2)], Micros(5_000));
        assert_eq!(read[&NodeId(3)], Micros(0));
    }
}
