//! Validates the nodes, groups and links that a partition lists explicitly.

use splitbrain_history::operation::NodeId;

use crate::Problem;
use crate::selector::unknown_node;
use crate::support::links::has_duplicates;

pub(super) fn side_problems(side: &[NodeId], nodes: u16) -> Vec<Problem> {
    if let Some(problems) = list_problems(side, nodes, "halves") {
        return problems;
    }

    let help = "name the nodes of one side, such as `[n1, n2]`, or write `random`";
    let mut problems = Vec::new();
    if side.is_empty() {
        let message = "one side of the split is empty";
        problems.push(Problem::at(&["halves"], message).with_help(help));
    }
    if side.len() >= usize::from(nodes) {
        let message = "all nodes are on one side, so nothing is cut";
        problems.push(Problem::at(&["halves"], message).with_help(help));
    }
    problems
}

pub(super) fn ring_problems(ring: &[NodeId], nodes: u16) -> Vec<Problem> {
    if let Some(problems) = list_problems(ring, nodes, "majorities-ring") {
        return problems;
    }

    let mut problems = Vec::new();
    if ring.len() < usize::from(nodes) {
        let message = format!("the ring names only {} of {nodes} nodes", ring.len());
        let help = "name every node once, or write `random`";
        problems.push(Problem::at(&["majorities-ring"], message).with_help(help));
    }
    problems
}

pub(super) fn group_problems(groups: &[Vec<NodeId>], nodes: u16) -> Vec<Problem> {
    let listed = groups.concat();
    if let Some(problems) = list_problems(&listed, nodes, "groups") {
        return problems;
    }

    let help = "name every node once, such as `[[n1, n2], [n3]]`, or write `random`";
    let mut problems = Vec::new();
    if groups.len() < 2 || groups.iter().any(Vec::is_empty) {
        let message = "expected at least two non-empty groups";
        problems.push(Problem::at(&["groups"], message).with_help(help));
    } else if listed.len() < usize::from(nodes) {
        let message = format!("the groups name only {} of {nodes} nodes", listed.len());
        problems.push(Problem::at(&["groups"], message).with_help(help));
    }
    problems
}

/// Reports nodes that do not exist or are listed twice. Returns `None` if there are none.
fn list_problems(listed: &[NodeId], nodes: u16, key: &'static str) -> Option<Vec<Problem>> {
    let unknown = listed.iter().flat_map(|node| unknown_node(*node, nodes, &[key], ""));
    let mut problems: Vec<Problem> = unknown.collect();
    if has_duplicates(listed) {
        let message = "a node is named twice";
        let help = "name each node once, or write `random`";
        problems.push(Problem::at(&[key], message).with_help(help));
    }

    if problems.is_empty() { None } else { Some(problems) }
}
