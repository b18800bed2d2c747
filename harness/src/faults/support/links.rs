//! The keys with which network faults select links: `node`, `direction` and `scope`.

use std::collections::BTreeSet;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_reports::record::Link;
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::seed::Stream;

use crate::faults::{Check, ClusterView, Selector, Skip};
use splitbrain_reports::record::Party;

/// A direction of traffic, as seen from the victims.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Direction {
    /// The traffic that the victims send.
    Outbound,
    /// The traffic that the victims receive.
    Inbound,
}

impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Direction::Outbound => "outbound",
            Direction::Inbound => "inbound",
        })
    }
}

/// The kinds of link that a fault affects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Scope {
    /// Links between nodes. Clients still reach the victims.
    #[default]
    #[serde(rename = "peers")]
    Peers,
    /// Links between nodes, and links between the victims and their clients.
    #[serde(rename = "peers+clients")]
    PeersAndClients,
    /// Only links between the victims and their clients.
    #[serde(rename = "clients")]
    Clients,
}

impl Scope {
    pub(crate) fn has_clients(self) -> bool {
        self != Scope::Peers
    }

    /// Checks that a cluster of `nodes` nodes has links in this scope.
    pub(crate) fn check(self, nodes: u16) -> Check<'static> {
        let has_none = nodes < 2 && !self.has_clients();
        (has_none, &[], "a cluster of one node has no links between nodes", "add `scope: clients`")
    }

    /// Returns the suffix that this scope adds to the description of a fault.
    pub(crate) fn suffix(self) -> &'static str {
        match self {
            Scope::Peers => "",
            Scope::PeersAndClients => ", clients too",
            Scope::Clients => ", clients only",
        }
    }
}

/// All links of the selected nodes that match a direction and a scope.
pub(crate) struct NodeLinks {
    pub(crate) node: Selector,
    /// `None` means both directions.
    pub(crate) direction: Option<Direction>,
    pub(crate) scope: Scope,
}

impl NodeLinks {
    pub(crate) fn describe(&self) -> String {
        let direction = self.direction.map(|direction| format!(" {direction}"));
        format!("{}{}{}", self.node, direction.unwrap_or_default(), self.scope.suffix())
    }

    /// Returns the victims and their links, both sorted.
    pub(crate) fn resolve(
        &self,
        view: &ClusterView,
        rng: &mut Stream,
    ) -> Result<(Vec<NodeId>, Vec<Link>), Skip> {
        let victims = self.node.pick(view, rng)?;
        let has_victim = |from, to| victims.contains(&from) || victims.contains(&to);
        let links = select_links(&view.nodes, &victims, self.direction, self.scope, &has_victim);
        Ok((victims, links))
    }
}

/// Returns the links that match `direction` and `scope`, sorted and unique: those between nodes
/// that `is_affected` accepts, and those between the victims and their clients.
pub(crate) fn select_links(
    nodes: &[NodeId],
    victims: &[NodeId],
    direction: Option<Direction>,
    scope: Scope,
    is_affected: &dyn Fn(NodeId, NodeId) -> bool,
) -> Vec<Link> {
    let mut links = BTreeSet::new();
    if scope != Scope::Clients {
        // A victim that is not a node, such as a lock service, has links to all nodes.
        let all: BTreeSet<NodeId> = nodes.iter().chain(victims).copied().collect();
        let pairs = all.iter().flat_map(|from| all.iter().map(move |to| (*from, *to)));
        let pairs = pairs.filter(|(from, to)| from != to && is_affected(*from, *to));
        links.extend(pairs.map(|(from, to)| Link::peers(from, to)));
    }
    if scope.has_clients() {
        links.extend(
            victims.iter().flat_map(|node| [Link::to_node(*node), Link::to_clients(*node)]),
        );
    }
    let is_victim = |party| matches!(party, Party::Node(node) if victims.contains(&node));
    links.retain(|link| match direction {
        None => true,
        Some(Direction::Outbound) => is_victim(link.from),
        Some(Direction::Inbound) => is_victim(link.to),
    });
    links.into_iter().collect()
}
