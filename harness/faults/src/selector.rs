//! Selectors, which choose a fault's victims by role, by name or at random.
//!
//! For example, in a five-node cluster that n3 leads, `leader` selects n3, `minority` two random
//! nodes, and `majority` three. If another fault has reserved n3, `leader` makes the fault wait,
//! while `minority` picks among the other four.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use rand::seq::{IndexedRandom, SliceRandom};
use splitbrain_config::as_text;
use splitbrain_history::InvalidValue;
use splitbrain_history::operation::{Key, NodeId};
use splitbrain_history::seed::Stream;

use super::{ClusterView, Problem, Skip};

/// The selectors other than names, for error messages.
pub const KEYWORDS: &str = "`leader`, `follower`, `random`, `minority`, `majority`, `all`";

/// A fault's victims: `leader`, `follower`, `random`, `minority`, `majority`, `all`, a node such as
/// `n2`, or `region eu`. A name selects a service, a kind of node, or your `commands`, and
/// `db.leader` selects within a service. A sharded store also allows `leader of KEY`, `follower of
/// KEY`, `group of KEY` and `leaders`; `leader` and `follower` then refer to a random group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selector {
    /// The leader at the time of injection.
    Leader,
    /// A random follower at the time of injection.
    Follower,
    /// A random follower other than the node where the trigger fired.
    OtherFollower,
    /// The leader of the group that owns a key.
    LeaderOf(Key),
    /// A random follower in the group that owns a key.
    FollowerOf(Key),
    /// All nodes in the group that owns a key.
    GroupOf(Key),
    /// Every group's leader.
    Leaders,
    /// A random node, chosen when the plan is made.
    Random,
    /// A random minority, as large as possible, chosen at the time of injection.
    Minority,
    /// A random majority, as small as possible, chosen at the time of injection.
    Majority,
    /// Every node.
    All,
    /// The node where the fault's trigger fired. In a step without a trigger, the previous victim.
    Source,
    /// One node by name.
    Node(NodeId),
    /// All nodes in a region.
    Region(String),
    /// All processes with a name, such as a service or a kind of node.
    Named(String),
    /// A selector applied within a service that is itself a target, such as `db.leader`.
    Within(String, Box<Selector>),
}

impl Selector {
    /// The two selectors that choose a node by its role.
    pub(super) const ROLES: [Selector; 2] = [Selector::Leader, Selector::Follower];

    /// Returns the name that the selector begins with, if any.
    pub fn name(&self) -> Option<&str> {
        match self {
            Selector::Named(name) | Selector::Within(name, _) => Some(name),
            _ => None,
        }
    }

    /// Returns the selector without its service: `leader` for `db.leader`.
    pub fn unqualified(&self) -> &Selector {
        if let Selector::Within(_, inner) = self { inner } else { self }
    }

    /// Returns the key whose owner decides the victims.
    pub fn key(&self) -> Option<&Key> {
        match self.unqualified() {
            Selector::LeaderOf(key) | Selector::FollowerOf(key) | Selector::GroupOf(key) => {
                Some(key)
            }
            _ => None,
        }
    }

    /// Returns whether this selects the leader of one group.
    pub fn is_leader(&self) -> bool {
        matches!(self.unqualified(), Selector::Leader | Selector::LeaderOf(_))
    }

    /// Returns whether this selects the leader or a follower of one group.
    pub fn is_role(&self) -> bool {
        self.is_leader()
            || matches!(
                self.unqualified(),
                Selector::Follower | Selector::OtherFollower | Selector::FollowerOf(_)
            )
    }

    /// Replaces [`Selector::Random`] with a random node.
    pub fn draw(&mut self, nodes: u16, rng: &mut Stream) {
        let all: Vec<NodeId> = NodeId::first(nodes).collect();
        // Always consume a random number, so that changing one selector does not change the rest of
        // the plan.
        let drawn = all.choose(rng);
        if *self == Selector::Random
            && let Some(node) = drawn
        {
            *self = Selector::Node(*node);
        }
    }

    /// Returns the selected nodes. There is at least one, and none is reserved by another fault.
    ///
    /// If the selector names a key, as in `leader of KEY`, `view` must show the roles in the group
    /// that owns the key. If it names a service, `view` must be that service's view. `view.source`
    /// is the node where the fault's trigger fired.
    ///
    /// # Errors
    ///
    /// [`Skip`] if no node has the role, or the nodes are reserved.
    pub fn pick(&self, view: &ClusterView, rng: &mut Stream) -> Result<Vec<NodeId>, Skip> {
        match self {
            Selector::Leader | Selector::LeaderOf(_) => Ok(vec![view.free_leader()?]),
            Selector::Follower | Selector::FollowerOf(_) => {
                if view.followers.is_empty() {
                    return Err(Skip::wait("there is no follower"));
                }
                one_free(&view.followers, view, rng)
            }
            Selector::OtherFollower => {
                let mut others = view.followers.clone();
                others.retain(|node| Some(*node) != view.source);
                if others.is_empty() {
                    return Err(Skip::wait("there is no other follower"));
                }
                one_free(&others, view, rng)
            }
            Selector::GroupOf(key) => match view.group.and_then(|group| view.groups.get(&group)) {
                Some(group) => view.all_free(group.members.iter().copied()),
                None => Err(Skip::wait(format!("no node is known to hold {key}"))),
            },
            Selector::Leaders => {
                let leaders: BTreeSet<NodeId> =
                    view.groups.values().filter_map(|group| group.leader).collect();
                if leaders.is_empty() {
                    return Err(Skip::wait("there is no leader"));
                }
                view.all_free(leaders)
            }
            Selector::Random => one_free(&view.nodes, view, rng),
            Selector::Minority if view.nodes.len() < 3 => {
                Err(Skip::now("too few members are left"))
            }
            Selector::Minority => some_free(&view.nodes, minority(view.nodes.len()), view, rng),
            Selector::Majority => some_free(&view.nodes, view.nodes.len() / 2 + 1, view, rng),
            Selector::All => view.all_free(view.nodes.iter().copied()),
            Selector::Source => {
                let source = view
                    .source
                    .ok_or(Skip::now("no trigger or earlier fault has selected a node"))?;
                view.all_free([source])
            }
            Selector::Node(node) => Ok(vec![view.free(*node)?]),
            Selector::Region(region) => match view.regions.get(region) {
                Some(nodes) => view.all_free(nodes.iter().copied()),
                None => Err(Skip::now(format!("there is no region {region}"))),
            },
            Selector::Named(name) => match view.names.get(name) {
                Some(processes) => view.all_free(processes.iter().copied()),
                None => Err(Skip::now(format!("no process is named {name}"))),
            },
            Selector::Within(service, inner) => match **inner {
                Selector::Node(own) => match view
                    .names
                    .get(service)
                    .and_then(|nodes| nodes.get(usize::from(own.0) - 1))
                {
                    Some(node) => view.all_free([*node]),
                    None => Err(Skip::now(format!("there is no node {self}"))),
                },
                _ => inner.pick(view, rng),
            },
        }
    }

    /// Like [`pick`](Selector::pick), for a selector that selects one node.
    pub fn pick_one(&self, view: &ClusterView, rng: &mut Stream) -> Result<NodeId, Skip> {
        self.pick(view, rng)?.first().copied().ok_or_else(|| Skip::wait("no node is selected"))
    }

    /// Returns whether this selector can select several nodes.
    pub fn is_many(&self) -> bool {
        matches!(
            self.unqualified(),
            Selector::Minority
                | Selector::Majority
                | Selector::All
                | Selector::Region(_)
                | Selector::GroupOf(_)
                | Selector::Leaders
        )
    }

    /// Validates the selector for a cluster of `nodes` nodes. `keys` is its path within the fault.
    pub fn problems(&self, nodes: u16, keys: &[&'static str]) -> Vec<Problem> {
        if let Selector::Within(_, inner) = self {
            return inner.problems(nodes, keys);
        }
        if let Selector::Node(node) = self {
            return unknown_node(*node, nodes, keys, &format!("or name a role: {KEYWORDS}"));
        }

        let mut problems = Vec::new();
        if self.is_role() && !self.is_leader() && nodes == 1 {
            let message = "a cluster of one node has no follower";
            problems.push(Problem::at(keys, message).with_help("raise the target's `nodes`"));
        }
        if *self == Selector::Minority && nodes < 3 {
            let message = format!("a cluster of {nodes} cannot lose a node and keep a majority");
            let help = "raise the target's `nodes` to 3 or more";
            problems.push(Problem::at(keys, message).with_help(help));
        }
        problems
    }

    /// Returns the error message for a multi-node selector where only one node is allowed.
    pub(super) fn several(&self, why_one: &str) -> String {
        format!("`{self}` can select several nodes, but {why_one}")
    }
}

/// Returns a problem if `node` is not among the first `nodes` nodes.
pub(super) fn unknown_node(
    node: NodeId,
    nodes: u16,
    keys: &[&'static str],
    help: &str,
) -> Vec<Problem> {
    if node.0 <= nodes {
        return Vec::new();
    }

    let expected = if nodes == 1 { "only `n1`".to_string() } else { format!("`n1` to `n{nodes}`") };
    let problem = Problem::at(keys, format!("the cluster has no node `{node}`: it has {expected}"));
    if help.is_empty() { vec![problem] } else { vec![problem.with_help(help)] }
}

/// Picks a random node from `nodes` that no other fault has reserved.
fn one_free(nodes: &[NodeId], view: &ClusterView, rng: &mut Stream) -> Result<Vec<NodeId>, Skip> {
    let free = free_among(nodes, view);
    match free.choose(rng) {
        Some(node) => Ok(vec![*node]),
        None => Err(Skip::wait("another fault is active on every candidate")),
    }
}

/// Filters `nodes` down to the ones that no other fault has reserved.
fn free_among(nodes: &[NodeId], view: &ClusterView) -> Vec<NodeId> {
    nodes.iter().filter_map(|node| view.free(*node).ok()).collect()
}

/// Returns the largest number of nodes that is still a minority: 2 for a cluster of 5 or 6.
pub(super) fn minority(nodes: usize) -> usize {
    nodes.saturating_sub(1) / 2
}

/// Returns `count` random nodes that no other fault has reserved, sorted.
pub(super) fn some_free(
    nodes: &[NodeId],
    count: usize,
    view: &ClusterView,
    rng: &mut Stream,
) -> Result<Vec<NodeId>, Skip> {
    let mut free = free_among(nodes, view);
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
            Selector::LeaderOf(key) => write!(f, "leader of {key}"),
            Selector::FollowerOf(key) => write!(f, "follower of {key}"),
            Selector::GroupOf(key) => write!(f, "group of {key}"),
            Selector::OtherFollower => f.write_str("other-follower"),
            Selector::Leaders => f.write_str("leaders"),
            Selector::Random => f.write_str("random"),
            Selector::Minority => f.write_str("minority"),
            Selector::Majority => f.write_str("majority"),
            Selector::All => f.write_str("all"),
            Selector::Source => f.write_str("source"),
            Selector::Node(node) => node.fmt(f),
            Selector::Region(region) => write!(f, "region {region}"),
            Selector::Named(name) => f.write_str(name),
            Selector::Within(service, inner) => write!(f, "{service}.{inner}"),
        }
    }
}

impl FromStr for Selector {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Self, InvalidValue> {
        if let Some((service, inner)) = text.split_once('.')
            && is_name(service)
        {
            return Ok(Selector::Within(service.to_string(), Box::new(inner.parse()?)));
        }
        if let Some((role, key)) = text.split_once(" of ") {
            let is_key = !key.is_empty() && !key.contains(char::is_whitespace);
            return match role {
                "leader" if is_key => Ok(Selector::LeaderOf(Key::new(key))),
                "follower" if is_key => Ok(Selector::FollowerOf(Key::new(key))),
                "group" if is_key => Ok(Selector::GroupOf(Key::new(key))),
                _ => Err(InvalidValue::new(
                    "`leader of KEY`, `follower of KEY` or `group of KEY`",
                    text,
                )),
            };
        }
        if let Some(region) = text.strip_prefix("region ") {
            return Ok(Selector::Region(region.trim().to_string()));
        }

        match text {
            "leaders" => Ok(Selector::Leaders),
            "leader" => Ok(Selector::Leader),
            "follower" => Ok(Selector::Follower),
            "other-follower" => Ok(Selector::OtherFollower),
            "random" => Ok(Selector::Random),
            "minority" => Ok(Selector::Minority),
            "majority" => Ok(Selector::Majority),
            "all" => Ok(Selector::All),
            "source" => Ok(Selector::Source),
            _ if is_name(text) => Ok(Selector::Named(text.to_string())),
            _ => text
                .parse()
                .map(Selector::Node)
                .map_err(|_| InvalidValue::new(format!("{KEYWORDS} or a node such as `n2`"), text)),
        }
    }
}

/// Returns whether a word can name a service or a kind of node. `n0` is a mistake, not a name.
fn is_name(word: &str) -> bool {
    let is_node = word
        .strip_prefix('n')
        .is_some_and(|number| number.bytes().all(|byte| byte.is_ascii_digit()));
    word.starts_with(|first: char| first.is_ascii_alphabetic())
        && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
        && !is_node
}

as_text!(Selector, {
    "anyOf": [
        { "enum": ["leader", "follower", "random", "minority", "majority", "all", "leaders", "source", "other-follower"] },
        { "type": "string", "pattern": "^([A-Za-z][A-Za-z0-9_-]*(\\..+)?|region .+|(leader|follower|group) of [^ ]+)$" },
    ],
});
