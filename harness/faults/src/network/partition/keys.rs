//! A partition's YAML keys. Exactly one of them selects its form.

use schemars::JsonSchema;
use serde::Deserialize;
use splitbrain_history::operation::NodeId;
use splitbrain_record::Link;
use splitbrain_testbed::network::CutAction;

use super::{Direction, Flap, ListOrRandom, OneWay, Partition, PartitionForm, Scope, Side};
use crate::Selector;

/// Cuts links between nodes, or between nodes and clients.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub(super) struct PartitionKeys {
    /// Cuts each selected node off from every other node.
    isolate: Option<Selector>,
    /// Cuts the smaller half of the nodes, or the listed nodes, off from the rest.
    halves: Option<ListOrRandom>,
    /// Groups of nodes that cannot reach each other. A list must name every node.
    groups: Option<ListOrRandom<Vec<NodeId>>>,
    /// Cuts exactly these links, each in one direction.
    links: Option<ListOrRandom<Link>>,
    /// Splits off the largest minority, with the leader on this side.
    leader_side: Option<Side>,
    /// Lets each node hear from a different majority. A list gives the ring order.
    majorities_ring: Option<ListOrRandom>,
    /// Splits the other nodes into two sides, which both still reach this node.
    bridge: Option<Selector>,
    /// Cuts only what a node sends, or only what it receives.
    one_way: Option<OneWay>,
    /// Cuts only this direction, as seen from the victims.
    direction: Option<Direction>,
    /// The links to cut: between nodes, to clients, or both.
    scope: Scope,
    /// What the cut does to the traffic.
    action: CutAction,
    /// Alternately cuts and heals the links.
    flap: Option<Flap>,
}

/// The keys select no form of partition, or several.
#[derive(Debug, thiserror::Error)]
#[error(
    "`partition` needs exactly one of `isolate`, `halves`, `groups`, `links`, `leader-side`, \
     `majorities-ring`, `bridge` and `one-way`"
)]
pub struct NotOneForm;

impl TryFrom<PartitionKeys> for Partition {
    type Error = NotOneForm;

    /// Fails unless exactly one key selects the partition's form.
    fn try_from(keys: PartitionKeys) -> Result<Self, NotOneForm> {
        let PartitionKeys { direction, scope, action, flap, .. } = keys;
        let forms = [
            keys.isolate.map(PartitionForm::Isolate),
            keys.halves.map(PartitionForm::Halves),
            keys.groups.map(PartitionForm::Groups),
            keys.links.map(PartitionForm::Links),
            keys.leader_side.map(PartitionForm::LeaderSide),
            keys.majorities_ring.map(PartitionForm::MajoritiesRing),
            keys.bridge.map(PartitionForm::Bridge),
            keys.one_way.map(PartitionForm::OneWay),
        ];

        let mut given = forms.into_iter().flatten();
        match (given.next(), given.next()) {
            (Some(form), None) => Ok(Partition { form, direction, scope, action, flap }),
            _ => Err(NotOneForm),
        }
    }
}
