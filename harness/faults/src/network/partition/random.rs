//! Random halves, groups, rings and links for partitions.

use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_record::Link;

/// Returns a random half of the nodes, rounded down and sorted.
pub(super) fn half_of(nodes: Vec<NodeId>, rng: &mut Stream) -> Vec<NodeId> {
    let half = nodes.len() / 2;
    let mut side = shuffled(nodes, rng);
    side.truncate(half);
    side.sort();
    side
}

/// Splits the nodes into two or more random groups. The first two nodes each start a group. Every
/// other node joins an existing group or starts a new one, with equal probability.
pub(super) fn random_groups(nodes: Vec<NodeId>, rng: &mut Stream) -> Vec<Vec<NodeId>> {
    let mut groups: Vec<Vec<NodeId>> = Vec::new();
    for node in shuffled(nodes, rng) {
        let index =
            if groups.len() < 2 { groups.len() } else { rng.random_range(0..=groups.len()) };
        match groups.get_mut(index) {
            Some(group) => group.push(node),
            None => groups.push(vec![node]),
        }
    }

    groups.iter_mut().for_each(|group| group.sort());
    groups.sort();
    groups
}

/// Returns all nodes outside the largest group, sorted. On a tie, the first group counts as the
/// largest.
pub(super) fn all_but_the_largest(groups: &[Vec<NodeId>]) -> Vec<NodeId> {
    let largest = groups.iter().map(Vec::len).max().unwrap_or(0);
    let kept = groups.iter().position(|group| group.len() == largest);
    let others = groups.iter().enumerate().filter(|(index, _)| Some(*index) != kept);
    let mut victims: Vec<NodeId> = others.flat_map(|(_, group)| group.iter().copied()).collect();
    victims.sort();
    victims
}

/// Chooses each directed link between the nodes with probability 1/2. Always returns at least one
/// link.
pub(super) fn random_links(nodes: &[NodeId], rng: &mut Stream) -> Vec<Link> {
    let mut every = Vec::new();
    for &from in nodes {
        for &to in nodes {
            if from != to {
                every.push(Link::peers(from, to));
            }
        }
    }

    let mut chosen = Vec::new();
    for &link in &every {
        if rng.random_bool(0.5) {
            chosen.push(link);
        }
    }
    if chosen.is_empty()
        && let Some(link) = every.choose(rng)
    {
        chosen.push(*link);
    }
    chosen
}

pub(super) fn shuffled(mut nodes: Vec<NodeId>, rng: &mut Stream) -> Vec<NodeId> {
    nodes.shuffle(rng);
    nodes
}
