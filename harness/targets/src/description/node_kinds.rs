//! Clusters with different kinds of nodes, such as routers, controllers and data nodes.
//!
//! Nodes are numbered in the order that their kinds are listed. For example, in a four-node cluster
//! with `kinds: [{ name: router, nodes: 1 }, { name: server }]`, `n1` is the router and `n2` to
//! `n4` are servers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;

use super::request::Request;

/// A kind of node. Its commands and requests default to the target's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NodeKind {
    /// The value of `{kind}`. Templates can also use it as a list, like `all`: `{server.id}` lists
    /// the IDs of all `server` nodes.
    pub name: String,
    /// The number of nodes of this kind. One kind may omit it, and gets the remaining nodes. If
    /// none does, the cluster size is the sum.
    pub nodes: Option<u16>,
    /// The command line for this kind of node.
    pub run: Option<String>,
    /// The request that succeeds when this kind of node is ready.
    pub ready: Option<Request>,
    /// The status request for this kind of node.
    pub status: Option<Request>,
    /// `false` if clients send no operations to these nodes. They get no final reads either, so their
    /// data is not compared.
    #[serde(default = "yes")]
    pub clients: bool,
    /// `false` if these nodes hold no replica. They must respond, but have no role or position. The
    /// target's `status` is only sent to them to test readiness, and only if no other request does
    /// that.
    #[serde(default = "yes")]
    pub data: bool,
}

fn yes() -> bool {
    true
}

/// Sums the node counts over the kinds that specify one.
fn fixed_nodes(kinds: &[NodeKind]) -> u16 {
    kinds.iter().filter_map(|kind| kind.nodes).fold(0, u16::saturating_add)
}

/// Returns the cluster size, if every kind specifies its node count.
pub(crate) fn size(kinds: &[NodeKind]) -> Option<u16> {
    let is_fixed = !kinds.is_empty() && kinds.iter().all(|kind| kind.nodes.is_some());
    is_fixed.then(|| fixed_nodes(kinds))
}

/// Pairs each member in a cluster of `size` nodes with its kind. Empty if there are no kinds.
pub(crate) fn assign(kinds: &[NodeKind], size: u16) -> impl Iterator<Item = (NodeId, &NodeKind)> {
    let rest = size.saturating_sub(fixed_nodes(kinds));
    let count = move |kind: &NodeKind| usize::from(kind.nodes.unwrap_or(rest));
    let each = kinds.iter().flat_map(move |kind| std::iter::repeat_n(kind, count(kind)));
    NodeId::first(size).zip(each)
}

/// Returns why the kinds cannot form a cluster of `size` nodes.
pub(crate) fn problem(kinds: &[NodeKind], size: u16) -> Option<String> {
    if kinds.is_empty() {
        return None;
    }
    if let Some(empty) = kinds.iter().find(|kind| kind.nodes == Some(0)) {
        return Some(format!("the kind `{}` needs at least one node", empty.name));
    }
    if !kinds.iter().any(|kind| kind.clients) {
        return Some("every kind has `clients: false`, so no node would get operations".into());
    }
    if !kinds.iter().any(|kind| kind.data) {
        return Some("every kind has `data: false`, so no node would hold a replica".into());
    }

    size_problem(kinds, size)
}

/// Returns why the kinds' node counts can't add up to `size`, or `None` if they can.
fn size_problem(kinds: &[NodeKind], size: u16) -> Option<String> {
    let fixed = fixed_nodes(kinds);
    let without_number: Vec<&NodeKind> = kinds.iter().filter(|kind| kind.nodes.is_none()).collect();
    match without_number[..] {
        [] if fixed != size => Some(format!(
            "the kinds have {fixed} nodes, but the cluster has {size}; omit `nodes` in the kind \
             that should get the rest"
        )),
        [rest] if fixed >= size => Some(format!(
            "no node is left for the kind `{}` in a cluster of {size}; set `nodes` to at least {}",
            rest.name,
            fixed.saturating_add(1)
        )),
        [first, second, ..] => Some(format!(
            "only one kind may omit `nodes`, but `{}` and `{}` do",
            first.name, second.name
        )),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::description::Description;

    fn kinds(list: &str) -> Vec<NodeKind> {
        Description::parse(&format!("kinds: [{list}]")).unwrap().launch.kinds
    }

    #[test]
    fn the_kind_without_a_number_gets_the_remaining_nodes() {
        let kinds = kinds("{ name: a, nodes: 1 }, { name: b }, { name: c, nodes: 2 }");
        let names: String = assign(&kinds, 5).map(|(_, kind)| kind.name.as_str()).collect();
        assert_eq!(names, "abbcc");
        assert_eq!((size(&kinds), problem(&kinds, 5)), (None, None));
    }

    #[test]
    fn kinds_that_do_not_fit_the_cluster_are_refused() {
        for (list, expected) in [
            ("{ name: a, nodes: 2 }", "the kinds have 2 nodes, but the cluster has 3"),
            ("{ name: a, nodes: 3 }, { name: b }", "set `nodes` to at least 4"),
            ("{ name: a }, { name: b }", "only one kind may omit `nodes`"),
            ("{ name: a, nodes: 0 }, { name: b }", "needs at least one node"),
            ("{ name: a, clients: false }", "no node would get operations"),
            ("{ name: a, data: false }", "no node would hold a replica"),
        ] {
            let problem = problem(&kinds(list), 3).unwrap_or_default();
            assert!(problem.contains(expected), "{list}: {problem}");
        }
    }
}
