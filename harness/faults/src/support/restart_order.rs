//! The `order` key, which says which nodes a fault restarts first.

use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;

use super::links::has_duplicates;
use crate::{ClusterView, Problem, Selector, Skip};

/// Returns whether `order` depends on which node is the leader.
pub(crate) fn needs_leader(order: &[Selector]) -> bool {
    order.iter().any(Selector::is_role)
}

/// Describes `order`, unless it is empty.
pub(crate) fn describe_parameters(order: &[Selector]) -> Vec<String> {
    let names: Vec<String> = order.iter().map(Selector::to_string).collect();
    if names.is_empty() { Vec::new() } else { vec![format!("first {}", names.join(" "))] }
}

/// Validates an `order` such as `[follower, follower, leader]`, for a cluster with `nodes` nodes.
/// `victims` is the fault's own selector.
pub(crate) fn problems(order: &[Selector], victims: &Selector, nodes: u16) -> Vec<Problem> {
    let is_name = |entry: &Selector| matches!(entry, Selector::Node(_));
    let is_valid = |entry: &Selector| is_name(entry) || Selector::ROLES.contains(entry);

    // Only `follower` may be repeated, because it selects another node each time.
    let unrepeatable: Vec<&Selector> =
        order.iter().filter(|entry| **entry != Selector::Follower).collect();
    let followers = order.len() - unrepeatable.len();
    // The cluster also has a leader, even if `order` does not list it.
    let nodes_needed = order.len().max(followers + 1);

    let mut problems = Vec::new();
    if !order.iter().all(is_valid) {
        let message = "an entry of `order` must be `leader`, `follower` or a name such as `n2`";
        problems.push(Problem::at(&["order"], message));
    }
    if has_duplicates(&unrepeatable) {
        problems.push(Problem::at(&["order"], "a node is named twice"));
    }
    if nodes_needed > usize::from(nodes) {
        let message = format!("`order` lists more nodes than a cluster of {nodes} has");
        problems.push(Problem::at(&["order"], message).with_help("remove some"));
    }
    if !order.is_empty() && !victims.is_many() {
        let message = format!("`order` needs several victims, but `{victims}` is one node");
        problems.push(Problem::at(&["order"], message).with_help("write `node: all`"));
    }

    for name in order.iter().filter(|entry| is_name(entry)) {
        problems.extend(name.problems(nodes, &["order"]));
    }
    problems
}

/// Returns one of `victims` for each entry of `order`.
///
/// # Errors
///
/// [`Skip`] if no victim is left for an entry.
pub(crate) fn resolve(
    order: &[Selector],
    victims: &[NodeId],
    view: &ClusterView,
    rng: &mut Stream,
) -> Result<Vec<NodeId>, Skip> {
    let mut chosen: Vec<NodeId> = Vec::new();
    for entry in order {
        let mut candidates = victims.to_vec();
        candidates.retain(|node| !chosen.contains(node));
        if *entry == Selector::Follower {
            // If `order` lists a node by name, save it for that entry.
            candidates.retain(|node| !order.contains(&Selector::Node(*node)));
        }

        let mut narrowed = view.clone();
        narrowed.followers.retain(|node| candidates.contains(node));
        let node = entry.pick_one(&narrowed, rng)?;
        if !candidates.contains(&node) {
            return Err(Skip::now(format!(
                "{entry} in `order` is not a victim, or is listed twice"
            )));
        }
        chosen.push(node);
    }
    Ok(chosen)
}
