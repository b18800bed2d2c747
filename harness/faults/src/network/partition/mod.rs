//! The `partition` fault: some links stop delivering traffic.
//!
//! Every form of partition resolves to a list of directed links. For example, if n1 leads a
//! three-node cluster, `isolate: leader` becomes `n1->n2`, `n1->n3`, `n2->n1` and `n3->n1`. The
//! `action` key says what happens to the traffic on those links.

mod action;
mod keys;
mod layout;
mod listed;
mod members;
mod random;

use rand_xoshiro::rand_core::{Rng, SeedableRng};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_config::is_default;
use splitbrain_config::units::Time;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_record::{Link, OnLinks, Party};
use splitbrain_testbed::network::CutAction;

use self::action::{PartitionAction, Redraw};
use self::keys::PartitionKeys;
use self::layout::Layout;
use self::listed::{group_problems, ring_problems, side_problems};
use self::members::ListOrRandom;
use self::random::{all_but_the_largest, half_of, random_groups, random_links, shuffled};
use crate::selector::{minority, some_free};
use crate::support::links::{Direction, Scope, ends_of, link_problems};
use crate::{
    ClusterView, Fault, Feature, HasSelector, Needs, Problem, ResolvedFault, Selector, Skip,
    VictimKinds,
};

/// Cuts links between nodes, or between nodes and clients.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "PartitionKeys")]
#[schemars(with = "PartitionKeys")]
pub struct Partition {
    /// The nodes that are separated.
    #[serde(flatten)]
    pub form: PartitionForm,
    /// The direction to cut, as seen from the victims. Both by default.
    pub direction: Option<Direction>,
    /// The links to cut.
    pub scope: Scope,
    /// What the cut does to the traffic.
    #[serde(skip_serializing_if = "is_default")]
    pub action: CutAction,
    /// Cuts and heals the links repeatedly.
    pub flap: Option<Flap>,
}

/// How a partition separates the nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum PartitionForm {
    /// Cuts each selected node off from every other node.
    Isolate(Selector),
    /// Cuts some nodes off from the rest.
    Halves(ListOrRandom),
    /// Cuts groups of nodes off from each other.
    Groups(ListOrRandom<Vec<NodeId>>),
    /// Cuts exactly these directed links.
    Links(ListOrRandom<Link>),
    /// Splits the nodes into a minority and a majority, with the leader on the given side.
    LeaderSide(Side),
    /// Arranges the nodes in a ring, where each node hears from a different majority.
    MajoritiesRing(ListOrRandom),
    /// Splits the other nodes in two, while the selected node reaches both sides.
    Bridge(Selector),
    /// Cuts what a node sends, or what it receives.
    OneWay(OneWay),
}

/// One side of an uneven split.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Side {
    /// The side with fewer than half the nodes.
    Minority,
    /// The side with more than half the nodes.
    Majority,
}

/// A one-way cut.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct OneWay {
    /// The nodes whose links are cut.
    pub node: Selector,
    /// The direction to cut, as seen from the selected nodes.
    pub direction: Direction,
}

/// The timing for a partition that is cut and healed repeatedly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Flap {
    /// The length of each cut, at least 10ms.
    pub cut: Time,
    /// The time between two cuts, at least 10ms.
    pub healed: Time,
}

/// The shortest flap phase. It is many times longer than our proxy's latency.
const PHASE_MIN: Time = Time::from_millis(10);

impl HasSelector for Partition {
    fn selector(&self) -> Option<Selector> {
        match &self.form {
            PartitionForm::Isolate(node) | PartitionForm::OneWay(OneWay { node, .. }) => {
                Some(node.clone())
            }
            _ => None,
        }
    }

    // `draw` and `validate` below handle the selector, because its key depends on the form.
}

impl Fault for Partition {
    /// Returns typical partitions, from which `splitbrain explore` draws its random faults.
    fn examples() -> Vec<Self> {
        let scope = Scope::Peers;
        let action = CutAction::Drop;
        let plain = |form| Partition { form, direction: None, scope, action, flap: None };
        let flap = Some(Flap { cut: Time::from_millis(300), healed: Time::from_millis(100) });

        let mut examples = vec![
            plain(PartitionForm::LeaderSide(Side::Minority)),
            plain(PartitionForm::MajoritiesRing(ListOrRandom::Random)),
            plain(PartitionForm::Groups(ListOrRandom::Random)),
            plain(PartitionForm::Links(ListOrRandom::Random)),
            Partition { flap, ..plain(PartitionForm::Halves(ListOrRandom::Redrawn)) },
        ];

        for node in Selector::ROLES {
            let isolate = plain(PartitionForm::Isolate(node.clone()));
            let one_way =
                |direction| PartitionForm::OneWay(OneWay { node: node.clone(), direction });
            examples.extend([
                isolate.clone(),
                Partition { scope: Scope::PeersAndClients, ..isolate },
                plain(PartitionForm::Bridge(node.clone())),
                Partition { action: CutAction::Stall, ..plain(one_way(Direction::Outbound)) },
                Partition { action: CutAction::Stall, ..plain(one_way(Direction::Inbound)) },
            ]);
        }
        examples
    }

    fn needs(&self) -> Needs {
        let features: &[Feature] = match self.form {
            PartitionForm::LeaderSide(_) | PartitionForm::Bridge(Selector::Leader) => {
                &[Feature::Leader]
            }
            _ => &[],
        };
        let is_list = matches!(self.form, PartitionForm::Links(_));
        let has_peers = match &self.form {
            PartitionForm::Links(ListOrRandom::Listed(links)) => {
                links.iter().any(Link::is_between_nodes)
            }
            _ => is_list || self.scope != Scope::Clients,
        };
        let effect = if self.flap.is_some() { OnLinks::CutByTurns } else { OnLinks::Cut };

        Needs {
            features,
            only_peers: has_peers && self.scope == Scope::Peers,
            only_filters: self.action != CutAction::Stall,
            blocks_clients: self.scope.has_clients(),
            victims: if is_list { VictimKinds::LinkEnds } else { VictimKinds::Nodes },
            ..Needs::for_links(effect, has_peers)
        }
    }

    fn describe_parameters(&self) -> Vec<String> {
        let mut parameters = Vec::new();
        // An isolated node is the fault's victim, so its name says it all.
        if !matches!(self.form, PartitionForm::Isolate(_)) {
            parameters.push(self.form.describe());
        }
        parameters.extend(self.direction.map(|direction| direction.to_string()));
        parameters.extend(self.scope.parameter());
        match self.action {
            CutAction::Drop => {}
            CutAction::Reject => parameters.push("rejecting".to_string()),
            CutAction::Stall => parameters.push("stalling".to_string()),
        }
        if let Some(Flap { cut, healed }) = self.flap {
            parameters.push(format!("cut {cut} of {}", cut.plus(healed)));
        }
        parameters
    }

    fn describe(&self) -> String {
        let mut phrases = self.describe_parameters();
        if matches!(self.form, PartitionForm::Isolate(_)) {
            phrases.insert(0, self.form.describe());
        }
        phrases.join(", ")
    }

    fn form(&self) -> Option<&'static str> {
        Some(self.form.key())
    }

    fn min_duration(&self, _nodes: u16) -> Time {
        // To prove that the partition flapped, we need a second cut.
        self.flap.map_or(Time::ZERO, |flap| flap.cut.plus(flap.healed).plus(flap.cut))
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        let mut problems = self.form.problems(nodes);

        let needed = self.form.nodes_needed();
        // Even a single process can be cut off from its clients, its services or its users.
        let has_other_links =
            self.scope != Scope::Peers || self.role().is_some_and(|role| role.name().is_some());
        let is_isolation =
            matches!(self.form, PartitionForm::Isolate(_) | PartitionForm::OneWay(_));
        if nodes < needed && !(is_isolation && has_other_links) {
            let message = format!(
                "a partition of this form needs at least {needed} nodes, the cluster has {nodes}"
            );
            let help = "raise the target's `nodes`, or use `kill` or `pause`";
            problems.push(Problem::at(&[], message).with_help(help));
        }

        problems.extend(self.contradictions());
        problems.extend(self.flap_problems());
        problems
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
            // Any node may be hit by a later cut, so all count as victims.
            let victims = Selector::All.pick(view, rng)?;
            let every = Layout::Isolate.links(&self.scope.peers(view), &victims, None, self.scope);
            (victims, every, Some(self.redraw(view, rng)))
        } else {
            let (victims, links) = self.choose_cut(view, rng)?;
            (victims, links, None)
        };
        let action = PartitionAction::new(links.clone(), self.action, self.flap, redraw);
        Ok(ResolvedFault { links, ..ResolvedFault::new(victims, action) })
    }
}

impl Partition {
    /// Returns the selector that the partition's shape depends on, such as the bridge node.
    pub fn role(&self) -> Option<Selector> {
        match &self.form {
            PartitionForm::Bridge(node) => Some(node.clone()),
            PartitionForm::LeaderSide(_) => Some(Selector::Leader),
            _ => self.selector(),
        }
    }

    /// Returns the victims and links for one cut, both sorted.
    fn choose_cut(
        &self,
        view: &ClusterView,
        rng: &mut Stream,
    ) -> Result<(Vec<NodeId>, Vec<Link>), Skip> {
        let direction = match self.form {
            PartitionForm::OneWay(OneWay { direction, .. }) => Some(direction),
            _ => self.direction,
        };
        let (mut victims, layout) = self.form.layout(view, rng)?;
        victims.sort();
        let links = layout.links(&self.scope.peers(view), &victims, direction, self.scope);
        Ok((victims, links))
    }

    /// Returns a function that chooses new random links for each cut. All nodes must be reserved.
    fn redraw(&self, view: &ClusterView, rng: &mut Stream) -> Redraw {
        let mut rng = Stream::seed_from_u64(rng.next_u64());
        let partition = self.clone();
        let view = view.clone();
        Box::new(move || {
            partition.choose_cut(&view, &mut rng).map_or_else(|_| Vec::new(), |(_, links)| links)
        })
    }

    /// Reports keys that contradict each other.
    fn contradictions(&self) -> Vec<Problem> {
        let has_direction = self.direction.is_some();
        let is_ring = matches!(self.form, PartitionForm::MajoritiesRing(_));
        let is_one_way = matches!(self.form, PartitionForm::OneWay(_));
        let is_list = matches!(self.form, PartitionForm::Links(_));

        let mut problems = Vec::new();
        if is_ring && has_direction {
            let message = "`majorities-ring` already cuts links in one direction";
            problems.push(Problem::at(&["direction"], message).with_help("remove `direction`"));
        }
        if is_one_way && has_direction {
            let message = "`one-way` already has a direction";
            let help = "remove it, or use `isolate` with `direction`";
            problems.push(Problem::at(&["direction"], message).with_help(help));
        }
        if is_list && has_direction {
            let message = "`links` already names a direction for every link";
            problems.push(Problem::at(&["direction"], message).with_help("remove `direction`"));
        }

        if is_list && self.scope != Scope::Peers {
            let message = "`links` names every link, including client links";
            let help = "remove `scope`, and list links such as `client->n1`";
            problems.push(Problem::at(&["scope"], message).with_help(help));
        }
        if is_ring && self.scope.has_clients() {
            let message = "`majorities-ring` has no victims whose clients could be cut off";
            problems.push(Problem::at(&["scope"], message).with_help("remove `scope`"));
        }

        if self.form.redrawn() && self.flap.is_none() {
            let message = "`redrawn` picks a new layout for each cut, but there is only one cut";
            let help = "add `flap: { cut: 300ms, healed: 200ms }`, or write `random`";
            problems.push(Problem::at(&[self.form.key()], message).with_help(help));
        }
        problems
    }

    /// Validates the phase lengths in `flap`.
    fn flap_problems(&self) -> Vec<Problem> {
        let Some(flap) = self.flap else { return Vec::new() };

        let mut problems = Vec::new();
        for (key, phase) in [("cut", flap.cut), ("healed", flap.healed)] {
            if phase < PHASE_MIN {
                let message =
                    format!("a phase of {phase} is too short: expected {PHASE_MIN} or more");
                let help = "a shorter cut often sees no traffic";
                problems.push(Problem::at(&["flap", key], message).with_help(help));
            }
        }
        problems
    }
}

impl PartitionForm {
    /// Returns the YAML key that selects this form.
    fn key(&self) -> &'static str {
        match self {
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

    /// Describes which nodes are separated, for reports.
    fn describe(&self) -> String {
        match self {
            PartitionForm::Isolate(node) => format!("{node} alone"),
            PartitionForm::Halves(side @ ListOrRandom::Listed(_)) => {
                format!("{side} from the rest")
            }
            PartitionForm::Halves(members) => format!("{members} halves"),
            PartitionForm::Groups(groups @ ListOrRandom::Listed(_)) => format!("groups {groups}"),
            PartitionForm::Groups(members) => format!("{members} groups"),
            PartitionForm::Links(links @ ListOrRandom::Listed(_)) => format!("links {links}"),
            PartitionForm::Links(members) => format!("{members} links"),
            PartitionForm::LeaderSide(Side::Minority) => "leader in a minority".to_string(),
            PartitionForm::LeaderSide(Side::Majority) => "leader in the majority".to_string(),
            PartitionForm::MajoritiesRing(ring) => format!("majorities ring {ring}"),
            PartitionForm::Bridge(node) => format!("{node} as a bridge"),
            PartitionForm::OneWay(OneWay { node, direction }) => format!("{node} {direction}"),
        }
    }

    /// Returns whether the form is chosen again for each cut.
    fn redrawn(&self) -> bool {
        matches!(
            self,
            PartitionForm::Halves(ListOrRandom::Redrawn)
                | PartitionForm::Groups(ListOrRandom::Redrawn)
                | PartitionForm::Links(ListOrRandom::Redrawn)
                | PartitionForm::MajoritiesRing(ListOrRandom::Redrawn)
        )
    }

    /// Returns the fewest nodes that this form can partition.
    fn nodes_needed(&self) -> u16 {
        let is_client_link = |link: &Link| [link.from, link.to].contains(&Party::Clients);
        match self {
            PartitionForm::LeaderSide(_)
            | PartitionForm::MajoritiesRing(_)
            | PartitionForm::Bridge(_) => 3,
            // A cut between a node and its clients needs no other node.
            PartitionForm::Links(ListOrRandom::Listed(links))
                if links.iter().all(is_client_link) =>
            {
                1
            }
            _ => 2,
        }
    }

    /// Validates this form's selector or list for a cluster with `nodes` nodes.
    fn problems(&self, nodes: u16) -> Vec<Problem> {
        match self {
            PartitionForm::Isolate(node) => node.problems(nodes, &["isolate"]),
            PartitionForm::OneWay(one_way) => one_way.node.problems(nodes, &["one-way", "node"]),
            PartitionForm::Bridge(node) if node.is_many() => {
                let message = node.several("a bridge is one node");
                let help = "name one node or `leader`, `follower`, `random`";
                vec![Problem::at(&["bridge"], message).with_help(help)]
            }
            PartitionForm::Bridge(node) => node.problems(nodes, &["bridge"]),
            PartitionForm::Halves(ListOrRandom::Listed(side)) => side_problems(side, nodes),
            PartitionForm::Groups(ListOrRandom::Listed(groups)) => group_problems(groups, nodes),
            PartitionForm::Links(ListOrRandom::Listed(links)) => {
                let mut problems = Vec::new();
                if links.is_empty() {
                    let message = "no link is named, so nothing is cut";
                    let help = "name each link once, such as `[n1->n2]`, or write `random`";
                    problems.push(Problem::at(&["links"], message).with_help(help));
                }
                problems.extend(link_problems(links, nodes));
                problems
            }
            PartitionForm::MajoritiesRing(ListOrRandom::Listed(ring)) => ring_problems(ring, nodes),
            _ => Vec::new(),
        }
    }

    /// Chooses the victims for this form of partition, and the layout that says which links to cut.
    /// With `Split` the victims still reach each other; with `Isolate` they don't. We only choose
    /// nodes that no other fault has reserved.
    fn layout(&self, view: &ClusterView, rng: &mut Stream) -> Result<(Vec<NodeId>, Layout), Skip> {
        let nodes = view.nodes.len();
        Ok(match self {
            // Nodes within a region still reach each other.
            PartitionForm::Isolate(region @ Selector::Region(_)) => {
                (region.pick(view, rng)?, Layout::Split)
            }
            PartitionForm::Isolate(group @ Selector::GroupOf(_)) => {
                let members = group.pick(view, rng)?;
                if members.len() == nodes {
                    return Err(Skip::now(format!(
                        "the {group} contains all nodes, so nothing is cut"
                    )));
                }
                (members, Layout::Split)
            }
            PartitionForm::Isolate(node) | PartitionForm::OneWay(OneWay { node, .. }) => {
                (node.pick(view, rng)?, Layout::Isolate)
            }
            PartitionForm::Halves(ListOrRandom::Listed(side)) => {
                (view.all_free(side.iter().copied())?, Layout::Split)
            }
            PartitionForm::Halves(_) => {
                (some_free(&view.nodes, nodes / 2, view, rng)?, Layout::Split)
            }
            // All groups are cut off from each other, but the largest group's nodes don't count as
            // victims.
            PartitionForm::Groups(members) => {
                let groups = members.listed_or(|| random_groups(view.nodes.clone(), rng));
                (view.all_free(all_but_the_largest(&groups))?, Layout::Groups(groups))
            }
            PartitionForm::Links(members) => {
                let links = members.listed_or(|| random_links(&view.nodes, rng));
                (view.all_free(ends_of(&links))?, Layout::Links(links))
            }
            PartitionForm::LeaderSide(side) => (choose_minority(*side, view, rng)?, Layout::Split),
            PartitionForm::MajoritiesRing(members) => {
                let all = Selector::All.pick(view, rng)?;
                let ring = members.listed_or(|| shuffled(all.clone(), rng));
                (all, Layout::Ring(ring))
            }
            // The victims are a minority, cut off from everyone except the bridge. The bridge is
            // not a victim.
            PartitionForm::Bridge(node) => {
                let bridge = node.pick_one(view, rng)?;
                let others = nodes_except(bridge, view);
                (some_free(&others, minority(nodes), view, rng)?, Layout::Bridge(bridge))
            }
        })
    }
}

/// Randomly chooses a minority of maximum size, such that the leader ends up on `leader_side`.
fn choose_minority(
    leader_side: Side,
    view: &ClusterView,
    rng: &mut Stream,
) -> Result<Vec<NodeId>, Skip> {
    let leader = view.free_leader()?;
    let others = nodes_except(leader, view);

    // With two nodes the minority would be empty, but validation rejects that.
    let size = minority(view.nodes.len());
    match leader_side {
        Side::Majority => some_free(&others, size, view, rng),
        Side::Minority => {
            let mut members = some_free(&others, size.saturating_sub(1), view, rng)?;
            members.push(leader);
            Ok(members)
        }
    }
}

fn nodes_except(excluded: NodeId, view: &ClusterView) -> Vec<NodeId> {
    view.nodes.iter().copied().filter(|node| *node != excluded).collect()
}
