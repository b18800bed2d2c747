//! Validates the nodes, groups and links that a partition lists explicitly.

use splitbrain_workloads::operation::NodeId;

use crate::faults::Problem;
use crate::faults::selector::unknown_node;
use crate::faults::support::links::has_duplicates;

pub(super) fn side_problems(side: &[NodeId], nodes: u16) -> Vec<Problem> {
    let help = "name the nodes of one side, such as `[n1, n2]`, or write `random`";
    let whole = side.len() >= usize::from(nodes);
    list_problems(side, nodes, "halves").unwrap_or_else(|| {
        Problem::found(&[
            (side.is_empty(), &["halves"], "one side of the split is empty", help),
            (whole, &["halves"], "all nodes are on one side, so nothing is cut", help),
        ])
    })
}

pub(super) fn ring_problems(ring: &[NodeId], nodes: u16) -> Vec<Problem> {
    let few = format!("the ring names only {} of {nodes} nodes", ring.len());
    let is_few = ring.len() < usize::from(nodes);
    let help = "name every node once, or write `random`";
    list_problems(ring, nodes, "majorities-ring")
        .unwrap_or_else(|| Problem::found(&[(is_few, &["majorities-ring"], &few, help)]))
}

pub(super) fn group_problems(groups: &[Vec<NodeId>], nodes: u16) -> Vec<Problem> {
    let listed = groups.concat();
    let is_undivided = groups.len() < 2 || groups.iter().any(Vec::is_empty);
    let undivided = "expected two groups or more, and none of them empty";
    let is_few = !is_undivided && listed.len() < usize::from(nodes);
    let few = format!("the groups name only {} of {nodes} nodes", listed.len());
    let help = "name every node once, such as `[[n1, n2], [n3]]`, or write `random`";
    list_problems(&listed, nodes, "groups").unwrap_or_else(|| {
        Problem::found(&[
            (is_undivided, &["groups"], undivided, help),
            (is_few, &["groups"], &few, help),
        ])
    })
}

/// Reports nodes that do not exist or are listed twice. Returns `None` if there are none.
fn list_problems(listed: &[NodeId], nodes: u16, key: &'static str) -> Option<Vec<Problem>> {
    let help = "name each node once, or write `random`";
    let unknown = listed.iter().flat_map(|node| unknown_node(*node, nodes, &[key], ""));
    let twice = Problem::found(&[(has_duplicates(listed), &[key], "a node is named twice", help)]);
    let problems: Vec<Problem> = unknown.chain(twice).collect();
    if problems.is_empty() { None } else { Some(problems) }
}
