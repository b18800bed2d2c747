//! Decides which nodes hold a key. Implements the switches `n` and `sloppy-quorum`.
//!
//! The nodes form a ring, in name order. A key's hash picks one node, and that node and its
//! successors are the key's preference list (DeCandia et al., "Dynamo", 2007, sections 4.3, 4.6).
//!
//! For example, with five nodes and `n=3`, a key that hashes to n4 lives on n4, n5 and n1. If n5 is
//! down, a sloppy quorum uses n2 as its fallback.

use serde::{Deserialize, Serialize};

use crate::fnv::fnv1a;
use crate::state::MEMBERS_MAX;

/// A node's place in the ring, from 0. The members never change.
pub(super) type Place = usize;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NodeSet(u32);

const _: () = assert!(MEMBERS_MAX <= u32::BITS as usize);

impl NodeSet {
    pub(super) const EMPTY: NodeSet = NodeSet(0);

    pub(super) fn single(node: Place) -> Self {
        NodeSet(1 << node)
    }

    pub(super) fn contains(self, node: Place) -> bool {
        self.0 & 1 << node != 0
    }

    pub(super) fn union(self, other: NodeSet) -> Self {
        NodeSet(self.0 | other.0)
    }

    pub(super) fn minus(self, other: NodeSet) -> Self {
        NodeSet(self.0 & !other.0)
    }

    pub(super) fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    pub(super) fn is_empty(self) -> bool {
        self == NodeSet::EMPTY
    }
}

impl FromIterator<Place> for NodeSet {
    fn from_iter<I: IntoIterator<Item = Place>>(nodes: I) -> Self {
        nodes.into_iter().map(NodeSet::single).fold(NodeSet::EMPTY, NodeSet::union)
    }
}

/// A node that we send a request to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) node: Place,
    /// The replica that this target stands in for. Equal to `node` unless the target is a fallback.
    pub(super) replica: Place,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Placement {
    pub(super) nodes: usize,
    /// The number of replicas of each key.
    pub(super) copies: usize,
}

impl Placement {
    fn preference_list(self, key: &str) -> impl Iterator<Item = Place> + Clone {
        let first = (fnv1a(key.as_bytes()) % self.nodes as u64) as usize;
        (first..self.nodes).chain(0..first)
    }

    pub(super) fn replicas(self, key: &str) -> NodeSet {
        self.preference_list(key).take(self.copies).collect()
    }

    /// Returns the replicas that are up. If `sloppy`, adds a fallback for each replica that is
    /// down.
    pub(super) fn targets(self, key: &str, up: NodeSet, sloppy: bool) -> Vec<Target> {
        let list = self.preference_list(key);
        let replicas = list.clone().take(self.copies);
        let present = replicas.clone().filter(|node| up.contains(*node));
        let mut targets: Vec<Target> = present.map(|node| Target { node, replica: node }).collect();

        if sloppy {
            let fallbacks = list.skip(self.copies).filter(|node| up.contains(*node));
            let absent = replicas.filter(|node| !up.contains(*node));
            targets.extend(fallbacks.zip(absent).map(|(node, replica)| Target { node, replica }));
        }
        targets
    }
}
