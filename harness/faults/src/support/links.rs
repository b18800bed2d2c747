//! The keys that network faults use to select links: either `node`, `direction` and `scope`, or
//! `links`.
//!
//! For example, in a three-node cluster, `node: n1` with `direction: inbound` selects the same
//! links as `links: [n2->n1, n3->n1]`.

use std::collections::BTreeSet;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_record::{Link, OnLinks, Party};

use crate::selector::unknown_node;
use crate::{ClusterView, Needs, Problem, Selector, Skip, VictimKinds};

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
    /// Links between nodes, and links between the victims and the services that all nodes share.
    #[serde(rename = "peers+services")]
    PeersAndServices,
    /// Only links between the victims and their clients.
    #[serde(rename = "clients")]
    Clients,
}

impl Scope {
    pub(crate) fn has_clients(self) -> bool {
        matches!(self, Scope::PeersAndClients | Scope::Clients)
    }

    /// Returns the processes whose links to the victims can be affected.
    pub fn peers(self, view: &ClusterView) -> Vec<NodeId> {
        let services = if self == Scope::PeersAndServices { &view.services[..] } else { &[] };
        // A single-node service has no peers of its own, so we use the links to its users.
        let neighbors =
            if view.nodes.len() == 1 && !self.has_clients() { &view.neighbors[..] } else { &[] };
        [&view.nodes, services, neighbors].concat()
    }

    /// Describes the scope, unless it is the default.
    pub(crate) fn parameter(self) -> Option<String> {
        let phrase = match self {
            Scope::Peers => return None,
            Scope::PeersAndClients => "clients too",
            Scope::PeersAndServices => "also from shared services",
            Scope::Clients => "clients only",
        };
        Some(phrase.to_string())
    }
}

/// Selects a fault's links, either by node, direction and scope, or as an explicit list.
pub(crate) struct LinkSelection<'a> {
    pub node: Option<&'a Selector>,
    pub links: &'a [Link],
    /// `None` means both directions.
    pub direction: Option<Direction>,
    pub scope: Scope,
}

impl<'a> LinkSelection<'a> {
    pub(crate) fn new(
        node: &'a Option<Selector>,
        links: &'a [Link],
        direction: Option<Direction>,
        scope: Scope,
    ) -> Self {
        LinkSelection { node: node.as_ref(), links, direction, scope }
    }

    pub(crate) fn needs(&self, effect: OnLinks) -> Needs {
        let victims = if self.node.is_some() { VictimKinds::Nodes } else { VictimKinds::LinkEnds };
        let has_peers = match self.node {
            Some(_) => self.scope != Scope::Clients,
            None => self.links.iter().any(Link::is_between_nodes),
        };
        let only_peers = has_peers && self.scope == Scope::Peers;
        Needs { victims, only_peers, ..Needs::for_links(effect, has_peers) }
    }

    /// Describes the listed links, or which of the node's links the fault affects.
    pub(crate) fn describe_parameters(&self) -> Vec<String> {
        if self.node.is_none() {
            let links: Vec<String> = self.links.iter().map(Link::to_string).collect();
            return vec![format!("links {}", links.join(" "))];
        }
        let direction = self.direction.map(|direction| direction.to_string());
        direction.into_iter().chain(self.scope.parameter()).collect()
    }

    /// Validates a fault's link keys for a cluster with `nodes` nodes. The fault must have either
    /// `node` (optionally with `direction` and `scope`) or `links`. We don't check `node`'s value
    /// here.
    pub(crate) fn problems(&self, nodes: u16) -> Vec<Problem> {
        let has_node = self.node.is_some();
        let has_list = !self.links.is_empty();

        let mut problems = Vec::new();
        if !has_node && !has_list {
            let message = "the fault has neither `node` nor `links`";
            let help = "add `node: leader`, or `links: [n1->n2]`";
            problems.push(Problem::at(&[], message).with_help(help));
        }
        if has_node && has_list {
            let message = "`node` and `links` cannot be combined";
            problems.push(Problem::at(&["links"], message).with_help("remove one"));
        }

        if has_list && self.direction.is_some() {
            let message = "`links` already names a direction for every link";
            problems.push(Problem::at(&["direction"], message).with_help("remove `direction`"));
        }
        if has_list && self.scope != Scope::Peers {
            let message = "`links` names every link, including client links";
            let help = "remove `scope`, and list links such as `client->n1`";
            problems.push(Problem::at(&["scope"], message).with_help(help));
        }
        if self.node.is_some_and(|node| node.name().is_none())
            && nodes < 2
            && self.scope == Scope::Peers
        {
            let message = "a cluster of one node has no links between nodes";
            problems.push(Problem::at(&[], message).with_help("add `scope: clients`"));
        }

        problems.extend(link_problems(self.links, nodes));
        problems
    }

    /// Returns the victims and their links, both sorted. For an explicit list, the victims are the
    /// links' endpoints.
    pub(crate) fn resolve(
        &self,
        view: &ClusterView,
        rng: &mut Stream,
    ) -> Result<(Vec<NodeId>, Vec<Link>), Skip> {
        let Some(node) = self.node else {
            let mut links = self.links.to_vec();
            links.sort();
            return Ok((view.all_free(ends_of(self.links))?, links));
        };

        let victims = node.pick(view, rng)?;
        let peers = self.scope.peers(view);
        let has_victim = |from, to| victims.contains(&from) || victims.contains(&to);
        let links = select_links(&peers, &victims, self.direction, self.scope, &has_victim);
        Ok((victims, links))
    }
}

/// Returns the nodes at the ends of `links`, without duplicates.
pub(crate) fn ends_of(links: &[Link]) -> impl Iterator<Item = NodeId> {
    let ends = links.iter().flat_map(|link| [link.from, link.to]);
    let nodes: BTreeSet<NodeId> = ends
        .filter_map(|party| match party {
            Party::Node(node) => Some(node),
            Party::Clients => None,
        })
        .collect();
    nodes.into_iter()
}

/// Validates the key `links` for a cluster of `nodes` nodes.
pub(crate) fn link_problems(links: &[Link], nodes: u16) -> Vec<Problem> {
    let unknown = ends_of(links).flat_map(|node| unknown_node(node, nodes, &["links"], ""));
    let mut problems: Vec<Problem> = unknown.collect();
    if has_duplicates(links) {
        let message = "a link is named twice";
        let help = "name each link once, such as `[n1->n2]`";
        problems.push(Problem::at(&["links"], message).with_help(help));
    }
    problems
}

pub(crate) fn has_duplicates<T: PartialEq>(listed: &[T]) -> bool {
    (1..listed.len()).any(|index| listed[..index].contains(&listed[index]))
}

/// Returns the directed links that a network fault acts on, sorted and unique.
///
/// `scope` chooses from two sets: the links between nodes for which `is_affected(from, to)` holds,
/// and the links between the victims and their clients. `direction` then keeps only the victims'
/// outbound or inbound links.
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
        for &from in &all {
            for &to in &all {
                if from != to && is_affected(from, to) {
                    links.insert(Link::peers(from, to));
                }
            }
        }
    }

    if scope.has_clients() {
        for &victim in victims {
            links.insert(Link::to_node(victim));
            links.insert(Link::to_clients(victim));
        }
    }

    let is_victim = |party| matches!(party, Party::Node(node) if victims.contains(&node));
    links.retain(|link| match direction {
        None => true,
        Some(Direction::Outbound) => is_victim(link.from),
        Some(Direction::Inbound) => is_victim(link.to),
    });
    links.into_iter().collect()
}
