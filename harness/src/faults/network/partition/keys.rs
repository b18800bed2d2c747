//! The YAML keys of a partition. Exactly one of them selects its form.

use serde::Deserialize;
use splitbrain_reports::record::Link;
use splitbrain_workloads::operation::NodeId;

use super::{Direction, Flap, Members, OneWay, Partition, PartitionForm, Scope, Side};
use crate::faults::Selector;
use crate::testbed::network::DialPolicy;

/// Cuts links between nodes, or between nodes and clients.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub(super) struct Keys {
    isolate: Option<Selector>,
    halves: Option<Members>,
    groups: Option<Members<Vec<NodeId>>>,
    links: Option<Members<Link>>,
    leader_side: Option<Side>,
    majorities_ring: Option<Members>,
    bridge: Option<Selector>,
    one_way: Option<OneWay>,
    direction: Option<Direction>,
    scope: Scope,
    dials: DialPolicy,
    flap: Option<Flap>,
}

impl TryFrom<Keys> for Partition {
    type Error = String;

    fn try_from(keys: Keys) -> Result<Self, String> {
        let Keys { direction, scope, dials, flap, .. } = keys;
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
            (Some(form), None) => Ok(Partition { form, direction, scope, dials, flap }),
            (first, _) => Err(format!(
                "expected exactly one of `isolate`, `halves`, `groups`, `links`, `leader-side`, \
                 `majorities-ring`, `bridge`, `one-way`, got {}",
                if first.is_none() { "none" } else { "several" }
            )),
        }
    }
}
