//! Lag: how far nodes were behind the leader, by their own status and by what clients read from them.
//!
//! Definition: for how long the leader had something committed that a node had not applied, at most,
//! while clients were at work. A node that does not answer says nothing. What clients read is as old as
//! the first write that a read missed although it was acknowledged before the read was sent.

use std::collections::BTreeMap;

use splitbrain_workloads::checker::staleness::k_atomicity;
use splitbrain_workloads::history::{History, Micros};
use splitbrain_workloads::operation::NodeId;

use super::Window;
use crate::record::{Event, EventRecord};

/// How far a node was behind at most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// For how long.
    pub behind: Micros,
    /// When it said so.
    pub at: Micros,
    /// How many positions, in the unit of the store, whenever that was.
    pub positions: u64,
    /// How long by its own word, whenever that was; `None` where it has none.
    pub says: Option<Micros>,
}

/// The lag of every node that said where it is.
pub fn by_node(events: &[EventRecord], load: Window) -> BTreeMap<NodeId, Lag> {
    let mut lags: BTreeMap<NodeId, Lag> = BTreeMap::new();
    for record in events {
        let Event::Lag { node, behind, positions, says } = record.event else { continue };
        let lag = lags.entry(node).or_default();
        if !load.contains(record.us) {
            continue;
        }
        if behind > lag.behind {
            (lag.behind, lag.at) = (behind, record.us);
        }
        lag.positions = lag.positions.max(positions);
        lag.says = lag.says.max(says);
    }
    lags
}

/// The longest time that any node was behind; `None` unless all `nodes` reported a position.
pub fn longest(nodes: u16, events: &[EventRecord], load: Window) -> Option<Micros> {
    let lags = by_node(events, load);
    let is_complete = NodeId::first(nodes).all(|node| lags.contains_key(&node));
    lags.values().map(|lag| lag.behind).max().filter(|_| is_complete)
}

/// How old what clients read from each node was at most.
pub fn read(history: &History) -> BTreeMap<NodeId, Micros> {
    let mut oldest = BTreeMap::new();
    for (read, age) in k_atomicity::ages(history) {
        if let Some(node) = history.operations[read.0 as usize].node {
            let most: &mut Micros = oldest.entry(node).or_default();
            *most = (*most).max(age);
        }
    }
    oldest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::Tape;

    #[test]
    fn the_lag_of_a_node_is_the_longest_during_the_load() {
        let lag = |us, node, behind, positions| EventRecord {
            us: Micros(us),
            event: Event::Lag {
                node: NodeId(node),
                behind: Micros(behind),
                positions,
                says: Some(Micros(0)),
            },
        };
        let load = Window { from: Micros(1_000), to: Micros(9_000) };
        let events = [lag(10, 2, 900, 9), lag(20, 3, 0, 0), lag(2_000, 2, 300, 5)];
        let lags = by_node(&events, load);
        let expected =
            Lag { behind: Micros(300), at: Micros(2_000), positions: 5, says: Some(Micros(0)) };
        assert_eq!(lags[&NodeId(2)], expected);
        assert_eq!(lags[&NodeId(3)], Lag::default());
    }

    #[test]
    fn a_read_is_as_old_as_the_first_write_that_it_missed() {
        let mut tape = Tape::new("register", 3);
        tape.write(0, 1, "r0", 1, 1_000, 2_000);
        tape.write(0, 1, "r0", 2, 3_000, 4_000);
        tape.write(0, 1, "r0", 3, 5_000, 6_000);
        tape.read(1, 2, "r0", Some(1), 9_000, 9_500);
        tape.read(2, 3, "r0", Some(3), 9_000, 9_500);
        let read = read(&tape.history());
        assert_eq!(read[&NodeId(2)], Micros(5_000));
        assert_eq!(read[&NodeId(3)], Micros(0));
    }
}
