//! The `partition` fault: links that hold their bytes for a while.
//!
//! Whatever its form, a partition comes down to a list of directed links. Bytes are held, never
//! dropped: a TCP stream that lost bytes and went on would be corrupt, not cut.

mod cutting;
mod drawn;
mod keys;
mod listed;
mod random;
mod topology;

use std::fmt;

use rand_xoshiro::rand_core::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};
use splitbrain_reports::record::{Link, OnLinks, Party};
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::seed::Stream;

use self::cutting::{Cutting, Redraw};
use self::keys::Keys;
use self::listed::{group_problems, link_problems, ring_problems, side_problems};
use self::random::{all_but_the_largest, ends_of, half_of, random_groups, random_links, shuffled};
use self::topology::Layout;
use crate::config::is_default;
use crate::config::units::Time;
use crate::faults::selector::{minority, some_free};
use crate::faults::{Aimed, Check, ClusterView, Fault, Problem, ResolvedFault, Selector, Skip};
use crate::testbed::network::DialPolicy;

pub use self::drawn::Members;
pub(crate) use self::topology::links_of;

/// Parameters of a `partition`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Keys")]
pub struct Partition {
    /// Who is cut off from whom.
    #[serde(flatten)]
    pub form: PartitionForm,
    /// Which direction is cut, as the victims see it; both where it is not said.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub direction: Option<Direction>,
    /// Whether the victims' clients are cut off from them.
    pub scope: Scope,
    /// What becomes of new connections over a cut link.
    #[serde(skip_serializing_if = "is_default")]
    pub dials: DialPolicy,
    /// Whether it is cut and healed by turns.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flap: Option<Flap>,
}

/// Who is cut off from whom.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum PartitionForm {
    /// Each of these nodes from every other node.
    Isolate(Selector),
    /// Some nodes from all the others.
    Halves(Members),
    /// Groups of nodes from each other.
    Groups(Members<Vec<NodeId>>),
    /// These links and no others.
    Links(Members<Link>),
    /// A minority of the nodes from the majority, with the leader on this side.
    LeaderSide(Side),
    /// Every node hears a majority, and no two hear the same one; the nodes in a ring.
    MajoritiesRing(Members),
    /// The other nodes are split in two, and this one reaches both sides.
    Bridge(Selector),
    /// What a node sends, or what it is sent.
    OneWay(OneWay),
}

/// A side of an uneven split.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Side {
    /// The side with fewer than half of the nodes.
    Minority,
    /// The side with more than half of the nodes.
    Majority,
}

/// A cut of one direction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OneWay {
    /// Whose links.
    pub node: Selector,
    /// Which of them.
    pub direction: Direction,
}

/// A direction, as the node sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Direction {
    /// What the node sends: it hears but is not heard.
    Outbound,
    /// What the node is sent: it is heard but does not hear.
    Inbound,
}

/// How far a partition reaches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// Links between nodes. Clients still reach the victims, and may be told lies.
    #[default]
    #[serde(rename = "peers")]
    Peers,
    /// Links between nodes, and those between the victims and their clients.
    #[serde(rename = "peers+clients")]
    PeersAndClients,
    /// Links between the victims and their clients alone.
    #[serde(rename = "clients")]
    Clients,
}

impl Scope {
    pub(crate) fn has_peers(self) -> bool {
        self != Scope::Clients
    }

    pub(crate) fn has_clients(self) -> bool {
        self != Scope::Peers
    }

    /// Whether a cluster of so many nodes has links of this scope.
    pub(crate) fn check(self, nodes: u16) -> Check<'static> {
        let has_none = nodes < 2 && !self.has_clients();
        (has_none, &[], "a cluster of one node has no links between nodes", "add `scope: clients`")
    }

    /// For the end of a shape in words.
    pub(crate) fn words(self) -> &'static str {
        match self {
            Scope::Peers => "",
            Scope::PeersAndClients => ", clients too",
            Scope::Clients => ", clients only",
        }
    }
}

/// A partition that comes and goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Flap {
    /// How long it is cut each time.
    pub cut: Time,
    /// How long it is whole each time.
    pub healed: Time,
}

/// The shortest turn of a flap: many times what a byte takes from end to end.
const TURN_MIN: Time = Time::from_millis(10);

impl Aimed for Partition {
    fn aimed_at(&self) -> Option<Selector> {
        match &self.form {
            PartitionForm::Isolate(node) | PartitionForm::OneWay(OneWay { node, .. }) => {
                Some(node.clone())
            }
            _ => None,
        }
    }
}

impl Fault for Partition {
    fn describe(&self) -> String {
        let mut text = match &self.form {
            PartitionForm::Isolate(node) => format!("{node} alone"),
            PartitionForm::Halves(side @ Members::Listed(_)) => format!("{side} from the rest"),
            PartitionForm::Halves(drawn) => format!("{drawn} halves"),
            PartitionForm::Groups(groups @ Members::Listed(_)) => format!("groups {groups}"),
            PartitionForm::Groups(drawn) => format!("{drawn} groups"),
            PartitionForm::Links(links @ Members::Listed(_)) => format!("links {links}"),
            PartitionForm::Links(drawn) => format!("{drawn} links"),
            PartitionForm::LeaderSide(Side::Minority) => "leader in a minority".to_string(),
            PartitionForm::LeaderSide(Side::Majority) => "leader in the majority".to_string(),
            PartitionForm::MajoritiesRing(ring) => format!("majorities ring {ring}"),
            PartitionForm::Bridge(node) => format!("{node} as a bridge"),
            PartitionForm::OneWay(OneWay { node, direction }) => format!("{node} {direction}"),
        };
        if let Some(direction) = self.direction {
            text.push_str(&format!(", {direction}"));
        }
        text.push_str(self.scope.words());
        if self.dials == DialPolicy::Refuse {
            text.push_str(", dials refused");
        }
        if let Some(Flap { cut, healed }) = self.flap {
            text.push_str(&format!(", cut {cut} of {}", cut.plus(healed)));
        }
        text
    }

    fn form(&self) -> &'static str {
        match self.form {
            PartitionForm::Isolate(_) => "isolate",
            PartitionForm::Halves(_) => "halves",
            PartitionForm::Groups(_) => "groups",
            PartitionForm::Links(_) => "links",
            PartitionForm::LeaderSide(_) => "leader-side",
            PartitionForm::MajoritiesRing(_) => "majorities-ring",
            PartitionForm::Bridge(_) => "bridge",
            PartitionForm::OneWay(_) => "one-way",
        }
    }

    fn on_links(&self) -> Option<OnLinks> {
        Some(if self.flap.is_some() { OnLinks::CutByTurns } else { OnLinks::Cut })
    }

    fn is_aimed_at_the_leader(&self) -> bool {
        let by_form = matches!(
            self.form,
            PartitionForm::LeaderSide(_) | PartitionForm::Bridge(Selector::Leader)
        );
        by_form || self.aimed_at() == Some(Selector::Leader)
    }

    fn victim_serves(&self) -> bool {
        !self.scope.has_clients()
    }

    fn shortest(&self, _nodes: u16) -> Time {
        // A flap counts from its second cut on.
        self.flap.map_or(Time::ZERO, |flap| flap.cut.plus(flap.healed).plus(flap.cut))
    }

    fn problems(&self, nodes: u16) -> Vec<Problem> {
        let needed = self.form.nodes_needed();
        let few = format!(
            "a partition of this form needs at least {needed} nodes, the cluster has {nodes}"
        );
        let help = "raise `nodes` of the target, or use `kill` or `pause`";
        let few = Problem::found(&[(nodes < needed, &[], &few, help)]);
        [self.form.problems(nodes), few, self.contradictions()].concat()
    }

    fn draw(&mut self, nodes: u16, rng: &mut Stream) {
        let all: Vec<NodeId> = NodeId::first(nodes).collect();
        match &mut self.form {
            PartitionForm::Isolate(node)
            | PartitionForm::Bridge(node)
            | PartitionForm::OneWay(OneWay { node, .. }) => node.draw(nodes, rng),
            PartitionForm::Halves(side) => side.draw(|| half_of(all, rng)),
            PartitionForm::Groups(groups) => groups.draw(|| random_groups(all, rng)),
            PartitionForm::Links(links) => links.draw(|| random_links(&all, rng)),
            PartitionForm::MajoritiesRing(ring) => ring.draw(|| shuffled(all, rng)),
            PartitionForm::LeaderSide(_) => {}
        }
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let (victims, links, redraw) = if self.form.redrawn() && self.flap.is_some() {
            // Whatever is drawn, nobody knows beforehand whom it hits: all are victims.
            let victims = Selector::All.pick(view, rng)?;
            let every = links_of(&view.nodes, &victims, None, self.scope);
            (victims, every, Some(self.redraw(view, rng)))
        } else {
            let (victims, links) = self.once(view, rng)?;
            (victims, links, None)
        };
        let cutting = Cutting::new(links.clone(), self.dials, self.flap, redraw);
        Ok(ResolvedFault { links, ..ResolvedFault::new(victims, cutting) })
    }
}

impl Partition {
    /// The victims and the links of one cut, both sorted.
    fn once(&self, view: &ClusterView, rng: &mut Stream) -> Result<(Vec<NodeId>, Vec<Link>), Skip> {
        let direction = match self.form {
            PartitionForm::OneWay(OneWay { direction, .. }) => Some(direction),
            _ => self.direction,
        };
        let (mut victims, shape) = self.form.shape(view, rng)?;
        victims.sort();
        let links = shape.links(&view.nodes, &victims, direction, self.scope);
        Ok((victims, links))
    }

    /// Draws the links of each cut anew, in a cluster of which every node may be hit.
    fn redraw(&self, view: &ClusterView, rng: &mut Stream) -> Redraw {
        let mut rng = Stream::seed_from_u64(rng.next_u64());
        let (partition, view) = (self.clone(), view.clone());
        Box::new(move || partition.once(&view, &mut rng).map_or_else(|_| Vec::new(), |(_, it)| it))
    }

    /// Keys that exclude each other.
    fn contradictions(&self) -> Vec<Problem> {
        let directed = self.direction.is_some();
        let is = |form: &str| self.form() == form;
        let (ring, one_way, links) = (is("majorities-ring"), is("one-way"), is("links"));
        let ring_is_directed = "`majorities-ring` already cuts links in one direction";
        let ring_hits_all = "`majorities-ring` has no victims whose clients could be cut off";
        let one_way_is_directed = "`one-way` already has a direction";
        let links_are_directed = "`links` already names a direction for every link";
        let links_are_all = "`links` names every link, also those of clients";
        let use_isolate = "remove it, or use `isolate` with `direction`";
        let list_clients = "remove `scope`, and list links such as `client->n1`";
        let one_cut = "`redrawn` is random anew for each cut, but there is only one cut";
        let add_flap = "add `flap: { cut: 300ms, healed: 200ms }`, or write `random`";
        let redrawn = self.form.redrawn();
        let mut problems = Problem::found(&[
            (ring && directed, &["direction"], ring_is_directed, "remove `direction`"),
            (one_way && directed, &["direction"], one_way_is_directed, use_isolate),
            (links && directed, &["direction"], links_are_directed, "remove `direction`"),
            (links && self.scope != Scope::Peers, &["scope"], links_are_all, list_clients),
            (ring && self.scope.has_clients(), &["scope"], ring_hits_all, "remove `scope`"),
            (redrawn && self.flap.is_none(), &[self.form()], one_cut, add_flap),
        ]);
        for (key, turn) in self.flap.iter().flat_map(|f| [("cut", f.cut), ("healed", f.healed)]) {
            let short = format!("a phase of {turn} is too short: expected {TURN_MIN} or more");
            let help = "in a shorter cut, often no byte is sent";
            problems.extend(Problem::found(&[(turn < TURN_MIN, &["flap", key], &short, help)]));
        }
        problems
    }
}

impl PartitionForm {
    /// Whether it is drawn anew for each cut.
    fn redrawn(&self) -> bool {
        matches!(
            self,
            PartitionForm::Halves(Members::Redrawn)
                | PartitionForm::Groups(Members::Redrawn)
                | PartitionForm::Links(Members::Redrawn)
                | PartitionForm::MajoritiesRing(Members::Redrawn)
        )
    }

    fn nodes_needed(&self) -> u16 {
        let of_clients = |link: &Link| [link.from, link.to].contains(&Party::Clients);
        match self {
            PartitionForm::LeaderSide(_)
            | PartitionForm::MajoritiesRing(_)
            | PartitionForm::Bridge(_) => 3,
            // A cut between a node and its clients needs no other node.
            PartitionForm::Links(Members::Listed(links)) if links.iter().all(of_clients) => 1,
            _ => 2,
        }
    }

    fn problems(&self, nodes: u16) -> Vec<Problem> {
        match self {
            PartitionForm::Isolate(node) => node.problems(nodes, &["isolate"]),
            PartitionForm::OneWay(one_way) => one_way.node.problems(nodes, &["one-way", "node"]),
            PartitionForm::Bridge(node) if node.is_many() => {
                let many = node.several("a bridge is one node");
                let help = "name one node or `leader`, `follower`, `random`";
                Problem::found(&[(true, &["bridge"], &many, help)])
            }
            PartitionForm::Bridge(node) => node.problems(nodes, &["bridge"]),
            PartitionForm::Halves(Members::Listed(side)) => side_problems(side, nodes),
            PartitionForm::Groups(Members::Listed(groups)) => group_problems(groups, nodes),
            PartitionForm::Links(Members::Listed(links)) => link_problems(links, nodes),
            PartitionForm::MajoritiesRing(Members::Listed(ring)) => ring_problems(ring, nodes),
            _ => Vec::new(),
        }
    }

    /// The victims, and who is cut off from whom.
    fn shape(&self, view: &ClusterView, rng: &mut Stream) -> Result<(Vec<NodeId>, Layout), Skip> {
        let nodes = view.nodes.len();
        let without = |one: NodeId| -> Vec<NodeId> {
            view.nodes.iter().copied().filter(|node| *node != one).collect()
        };
        Ok(match self {
            // The nodes of a region still reach each other.
            PartitionForm::Isolate(node @ Selector::Region(_)) => {
                (node.pick(view, rng)?, Layout::Split)
            }
            PartitionForm::Isolate(node) | PartitionForm::OneWay(OneWay { node, .. }) => {
                (node.pick(view, rng)?, Layout::Apart)
            }
            PartitionForm::Halves(Members::Listed(side)) => {
                (view.all_free(side.iter().copied())?, Layout::Split)
            }
            PartitionForm::Halves(_) => {
                (some_free(&view.nodes, nodes / 2, view, rng)?, Layout::Split)
            }
            PartitionForm::Groups(drawn) => {
                let groups = drawn.listed_or(|| random_groups(view.nodes.clone(), rng));
                (view.all_free(all_but_the_largest(&groups))?, Layout::Groups(groups))
            }
            PartitionForm::Links(drawn) => {
                let links = drawn.listed_or(|| random_links(&view.nodes, rng));
                (view.all_free(ends_of(&links))?, Layout::Links(links))
            }
            PartitionForm::LeaderSide(side) => {
                let leader = view.free_leader()?;
                let others = without(leader);
                // The largest minority; for two nodes it is empty, which `problems` refuses.
                let victims = match side {
                    Side::Majority => some_free(&others, minority(nodes), view, rng)?,
                    Side::Minority => {
                        let fellows = minority(nodes).saturating_sub(1);
                        let mut side = some_free(&others, fellows, view, rng)?;
                        side.push(leader);
                        side
                    }
                };
                (victims, Layout::Split)
            }
            PartitionForm::MajoritiesRing(drawn) => {
                let all = Selector::All.pick(view, rng)?;
                let ring = drawn.listed_or(|| shuffled(all.clone(), rng));
                (all, Layout::Ring(ring))
            }
            PartitionForm::Bridge(node) => {
                let bridge = node.pick_one(view, rng)?;
                (some_free(&without(bridge), minority(nodes), view, rng)?, Layout::Bridge(bridge))
            }
        })
    }
}

impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Direction::Outbound => "outbound",
            Direction::Inbound => "inbound",
        })
    }
}
