//! Whom a fault is aimed at: a role, chance, everybody or a node by name.

use std::fmt;
use std::str::FromStr;

use rand::seq::{IndexedRandom, SliceRandom};
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::seed::Stream;

use super::{ClusterView, Problem, Skip};
use crate::config::scalar::as_text;

/// The roles, for messages.
const ROLES: &str = "`leader`, `follower`, `random`, `minority`, `majority`, `all`";

/// A target selector, written `leader`, `follower`, `random`, `minority`, `majority`, `all` or
/// `n2`, or `region eu`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selector {
    /// Whoever leads at the moment of injection.
    Leader,
    /// One of those who follow at the moment of injection, by chance.
    Follower,
    /// One node by chance, drawn when the plan is made.
    Random,
    /// As many nodes as a cluster can lose and go on, by chance at the moment of injection.
    Minority,
    /// More than half of the nodes, and no node more than that takes, by chance likewise.
    Majority,
    /// Every node.
    All,
    /// This node.
    Node(NodeId),
    /// Every node of this region.
    Region(String),
}

impl Selector {
    /// Decides by chance who [`Selector::Random`] is.
    pub fn draw(&mut self, nodes: u16, rng: &mut Stream) {
        let all: Vec<NodeId> = NodeId::first(nodes).collect();
        // Drawn for every selector, so that another one changes nothing else in a plan.
        if let (Selector::Random, Some(node)) = (&*self, all.choose(rng)) {
            *self = Selector::Node(*node);
        }
    }

    /// The nodes that are meant, none of them under another fault; never empty.
    ///
    /// # Errors
    ///
    /// [`Skip`] when nobody plays the role, or whoever does is under another fault.
    pub fn pick(&self, view: &ClusterView, rng: &mut Stream) -> Result<Vec<NodeId>, Skip> {
        match self {
            Selector::Leader => Ok(vec![view.free_leader()?]),
            Selector::Follower if view.followers.is_empty() => Err(Skip::wait("no node follows")),
            Selector::Follower => one_of(&view.followers, view, rng),
            Selector::Random => one_of(&view.nodes, view, rng),
            Selector::Minority => some_free(&view.nodes, minority(view.nodes.len()), view, rng),
            Selector::Majority => some_free(&view.nodes, view.nodes.len() / 2 + 1, view, rng),
            Selector::All => view.all_free(view.nodes.iter().copied()),
            Selector::Node(node) => Ok(vec![view.free(*node)?]),
            Selector::Region(region) => match view.regions.get(region) {
                Some(nodes) => view.all_free(nodes.iter().copied()),
                None => Err(Skip::now(format!("there is no region {region}"))),
            },
        }
    }

    /// The node that is meant by a selector that means one.
    ///
    /// # Errors
    ///
    /// As [`pick`](Selector::pick).
    pub fn pick_one(&self, view: &ClusterView, rng: &mut Stream) -> Result<NodeId, Skip> {
        self.pick(view, rng)?.first().copied().ok_or_else(|| Skip::wait("nobody"))
    }

    /// Whether it may mean several nodes.
    pub fn is_many(&self) -> bool {
        matches!(
            self,
            Selector::Minority | Selector::Majority | Selector::All | Selector::Region(_)
        )
    }

    /// What makes no sense in a cluster of so many nodes; `keys` lead to the selector.
    pub fn problems(&self, nodes: u16, keys: &[&'static str]) -> Vec<Problem> {
        if let Selector::Node(node) = self {
            return unknown_node(*node, nodes, keys, &format!("or name a role: {ROLES}"));
        }
        let no_follower = *self == Selector::Follower && nodes == 1;
        let no_minority = *self == Selector::Minority && nodes < 3;
        let lost = format!("a cluster of {nodes} cannot lose a node and keep a majority");
        Problem::found(&[
            (
                no_follower,
                keys,
                "a cluster of one node has no follower",
                "raise `nodes` of the target",
            ),
            (no_minority, keys, &lost, "raise `nodes` of the target to 3 or more"),
        ])
    }

    /// What is wrong with a selector that [`is_many`](Selector::is_many), and why only one will do.
    pub(super) fn several(&self, why_one: &str) -> String {
        format!("`{self}` can select several nodes, but {why_one}")
    }
}

/// The problem of a node that a cluster does not have.
pub(super) fn unknown_node(
    node: NodeId,
    nodes: u16,
    keys: &[&'static str],
    help: &str,
) -> Vec<Problem> {
    let expected = if nodes == 1 { "only `n1`".to_string() } else { format!("`n1` to `n{nodes}`") };
    let unknown = format!("the cluster has no node `{node}`: it has {expected}");
    Problem::found(&[(node.0 > nodes, keys, &unknown, help)])
}

fn one_of(nodes: &[NodeId], view: &ClusterView, rng: &mut Stream) -> Result<Vec<NodeId>, Skip> {
    let free: Vec<NodeId> = nodes.iter().filter_map(|node| view.free(*node).ok()).collect();
    match free.choose(rng) {
        Some(node) => Ok(vec![*node]),
        None => Err(Skip::wait("another fault is active on every candidate")),
    }
}

/// How many nodes of so many can be lost while a majority is left.
pub(super) fn minority(nodes: usize) -> usize {
    nodes.saturating_sub(1) / 2
}

/// So many of the nodes that are under no fault, by chance, sorted.
pub(super) fn some_free(
    nodes: &[NodeId],
    count: usize,
    view: &ClusterView,
    rng: &mut Stream,
) -> Result<Vec<NodeId>, Skip> {
    let free = nodes.iter().copied().filter(|node| view.free(*node).is_ok());
    let mut free: Vec<NodeId> = free.collect();
    if free.len() < count {
        return Err(Skip::wait(format!("fewer than {count} candidates are free of other faults")));
    }
    free.shuffle(rng);
    free.truncate(count);
    free.sort();
    Ok(free)
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Selector::Leader => f.write_str("leader"),
            Selector::Follower => f.write_str("follower"),
            Selector::Random => f.write_str("random"),
            Selector::Minority => f.write_str("minority"),
            Selector::Majority => f.write_str("majority"),
            Selector::All => f.write_str("all"),
            Selector::Node(node) => node.fmt(f),
            Selector::Region(region) => write!(f, "region {region}"),
        }
    }
}

impl FromStr for Selector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "leader" => Ok(Selector::Leader),
            "follower" => Ok(Selector::Follower),
            "random" => Ok(Selector::Random),
            "minority" => Ok(Selector::Minority),
            "majority" => Ok(Selector::Majority),
            "all" => Ok(Selector::All),
            _ => match text.strip_prefix("region ") {
                Some(region) => Ok(Selector::Region(region.trim().to_string())),
                None => text
                    .parse()
                    .map(Selector::Node)
                    .map_err(|_| format!("expected {ROLES} or a node such as `n2`, got `{text}`")),
            },
        }
    }
}

as_text!(Selector);
