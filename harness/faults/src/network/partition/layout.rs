//! Computes the directed links that a partition cuts.
//!
//! For example, take five nodes with the victims n1 and n2. `Split` cuts the 12 links between {n1,
//! n2} and {n3, n4, n5}. `Isolate` also cuts `n1->n2` and `n2->n1`. `Bridge(n3)` is like `Split`,
//! but leaves n3's links intact.

use std::collections::BTreeSet;

use splitbrain_history::operation::NodeId;
use splitbrain_record::Link;

use crate::support::links::{Direction, Scope, select_links};

/// The pattern of links that a partition cuts, relative to its victims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// Each victim is cut off from every other node, including the other victims.
    Isolate,
    /// The victims are cut off from the rest. Each side stays connected.
    Split,
    /// The victims are cut off from the rest, and this node reaches both sides.
    Bridge(NodeId),
    /// Each of these groups is cut off from every other one.
    Groups(Vec<Vec<NodeId>>),
    /// Exactly these links, which may include client links.
    Links(Vec<Link>),
    /// The nodes form a ring in this order, as in Jepsen's `majorities-ring-perfect`. Each node
    /// receives only from the majority centered on itself: with five nodes, that is itself and its
    /// two neighbors.
    Ring(Vec<NodeId>),
}

impl Layout {
    /// Returns whether the link from one node to another is cut.
    fn cuts(&self, victims: &[NodeId], from: NodeId, to: NodeId) -> bool {
        let is_from_victim = victims.contains(&from);
        let is_to_victim = victims.contains(&to);
        match self {
            Layout::Isolate => is_from_victim || is_to_victim,
            Layout::Split => is_from_victim != is_to_victim,
            Layout::Bridge(bridge) => {
                is_from_victim != is_to_victim && from != *bridge && to != *bridge
            }
            Layout::Groups(groups) => {
                let group = |node| groups.iter().position(|group| group.contains(&node));
                group(from) != group(to)
            }
            Layout::Links(links) => links.contains(&Link::peers(from, to)),
            Layout::Ring(ring) => ring_cuts(ring, from, to),
        }
    }

    /// Returns the directed links that are cut, sorted and unique.
    pub(super) fn links(
        &self,
        nodes: &[NodeId],
        victims: &[NodeId],
        direction: Option<Direction>,
        scope: Scope,
    ) -> Vec<Link> {
        match self {
            // Validation ensures that a list comes without `direction` and `scope`.
            Layout::Links(links) => {
                links.iter().collect::<BTreeSet<_>>().into_iter().copied().collect()
            }
            _ => select_links(nodes, victims, direction, scope, &|from, to| {
                self.cuts(victims, from, to)
            }),
        }
    }
}

/// Returns whether `from` is outside the majority of consecutive nodes that is centered on `to`.
fn ring_cuts(ring: &[NodeId], from: NodeId, to: NodeId) -> bool {
    let position = |node| ring.iter().position(|other| *other == node);
    let (Some(sender), Some(receiver)) = (position(from), position(to)) else { return false };

    // Positions wrap around. We add multiples of the ring length to keep them from going negative.
    let majority = ring.len() / 2 + 1;
    let first_of_majority = receiver + ring.len() - majority / 2;
    let distance = (sender + 2 * ring.len() - first_of_majority) % ring.len();
    distance >= majority
}
