//! The `packet` fault: TCP and UDP packets between nodes are lost, duplicated or reordered.

use std::collections::BTreeMap;
use std::ops::Add;

use async_trait::async_trait;
use rand_xoshiro::rand_core::Rng as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_reports::record::{Link, OnLinks};
use splitbrain_reports::units;
use splitbrain_workloads::seed::Stream;

use crate::config::units::{Percent, Time};
use crate::faults::support::links::{Direction, LinkSelection, Scope};
use crate::faults::support::traffic::{LinkCounters, check_every_part};
use crate::faults::{
    Action, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, Problem, ResolvedFault,
    Selector, Skip,
};
use crate::testbed::LinkChange;
use crate::testbed::network::{LinkEvidence, PacketProfile, PacketStats};

/// The default of `hold`. It exceeds the usual intervals between heartbeats.
const HOLD: Time = Time::from_millis(150);

const HOLD_MAX: Time = Time::from_secs(10);

/// Drops, duplicates and reorders the TCP and UDP packets between nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Packet {
    /// The nodes whose links to other nodes are affected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<Selector>,
    /// Single directed links such as `n1->n2`, instead of `node`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
    /// The direction to affect, as seen from the victims. Both by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub direction: Option<Direction>,
    /// The share of the packets that are dropped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Percent>,
    /// The share of the packets that are delivered twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duplicate: Option<Percent>,
    /// The share of the packets that are held back, so that later ones overtake them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reorder: Option<Percent>,
    /// How long those packets are held back, 1ms to 10s. Default: 150ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hold: Option<Time>,
}

impl Packet {
    fn links(&self) -> LinkSelection<'_> {
        LinkSelection::new(&self.node, &self.links, self.direction, Scope::Peers)
    }

    /// Returns the shares that are given, each with its key.
    fn shares(&self) -> impl Iterator<Item = (&'static str, Percent)> + use<> {
        let all = [("loss", self.loss), ("duplicate", self.duplicate), ("reorder", self.reorder)];
        all.into_iter().filter_map(|(key, share)| Some((key, share?)))
    }
}

impl Fault for Packet {
    fn examples() -> Vec<Self> {
        let loss = Some(Percent::from_hundredths(2_000));
        vec![Packet { node: Some(Selector::Leader), loss, ..Packet::default() }]
    }

    fn needs(&self) -> Needs {
        Needs { features: &[Feature::Packets], ..self.links().needs(OnLinks::Packets) }
    }

    fn describe(&self) -> String {
        let shares = self.shares().map(|(key, share)| format!(", {key} {share}"));
        let hold = self.hold.map(|hold| format!(" by {hold}"));
        self.links().describe() + &shares.chain(hold).collect::<String>()
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        let none = "the fault has none of `loss`, `duplicate` and `reorder`";
        let has_client = !self.links.iter().all(Link::is_between_nodes);
        let client = "only packets between nodes can be disturbed";
        let is_invalid = self.hold.is_some_and(|hold| hold.is_zero() || hold > HOLD_MAX);
        let invalid = format!("`hold` is out of range: 1ms to {HOLD_MAX}");
        let is_unused = self.hold.is_some() && self.reorder.is_none();
        let all = "if all packets are held back, none overtakes another";
        let mut problems = Problem::found(&[
            (self.shares().next().is_none(), &[], none, "add for example `loss: 10%`"),
            (has_client, &["links"], client, "for clients, use `delay` or `reset`"),
            (is_invalid, &["hold"], &invalid, ""),
            (is_unused, &["hold"], "`hold` has no effect without `reorder`", "remove it"),
            (self.reorder == Some(Percent::WHOLE), &["reorder"], all, "use `delay`"),
        ]);
        for (key, share) in self.shares() {
            let zero = format!("`{key}` is zero");
            problems.extend(Problem::found(&[(
                share.hundredths() == 0,
                &[key],
                &zero,
                "remove it",
            )]));
        }
        [self.links().problems(nodes), problems].concat()
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let (victims, links) = self.links().resolve(view, rng)?;
        let [loss, duplicate, reorder] = [self.loss, self.duplicate, self.reorder]
            .map(|share| share.map_or(0, Percent::hundredths));
        let hold = self.hold.unwrap_or(HOLD).duration();
        let profile = PacketProfile { loss, duplicate, reorder, hold, seed: rng.next_u64() };
        let action = PacketAction { profile, before: LinkCounters::default() };
        Ok(ResolvedFault { links, ..ResolvedFault::new(victims, action) })
    }
}

struct PacketAction {
    profile: PacketProfile,
    before: LinkCounters,
}

impl PacketAction {
    /// Returns the effects of this fault, each with the number of packets in `stats` that had it.
    fn effects(&self, stats: PacketStats) -> Vec<(&'static str, u64)> {
        let all = [
            (self.profile.loss, "dropped", stats.dropped),
            (self.profile.duplicate, "duplicated", stats.duplicated),
            (self.profile.reorder, "reordered", stats.reordered),
        ];
        all.into_iter()
            .filter(|effect| effect.0 > 0)
            .map(|(_, what, count)| (what, count))
            .collect()
    }
}

#[async_trait]
impl Action for PacketAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.before = LinkCounters::read(ctx, ctx.links);
        ctx.links().change(ctx.links, LinkChange::AddPacketProfile(self.profile)).await
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        ctx.links().change(ctx.links, LinkChange::RemovePacketProfile(self.profile)).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        let seen: BTreeMap<Link, LinkEvidence> = self.before.since(ctx)?;
        let tcp = seen.values().map(|link| link.tcp_packets).fold(PacketStats::default(), Add::add);
        let udp = seen.values().map(|link| link.udp_packets).fold(PacketStats::default(), Add::add);
        let all = tcp + udp;
        if let Some((what, _)) = self.effects(all).into_iter().find(|(_, count)| *count == 0) {
            return Err(format!("of {}, none was {what}", units::counted(all.sent, "packet")));
        }
        let was_hit = |link: Link| {
            let stats = seen[&link].tcp_packets + seen[&link].udp_packets;
            self.effects(stats).iter().any(|(_, count)| *count > 0)
        };
        check_every_part(ctx, ctx.links, was_hit, "no packet was disturbed")?;
        let used = [(tcp, "TCP packet"), (udp, "UDP packet")].into_iter();
        let parts = used.filter(|(stats, _)| stats.sent > 0).map(|(stats, name)| {
            let effects = self.effects(stats).into_iter();
            let effects: Vec<String> =
                effects.map(|(what, count)| format!("{count} {what}")).collect();
            format!("{}: {}", units::counted(stats.sent, name), effects.join(", "))
        });
        Ok(parts.collect::<Vec<_>>().join("; "))
    }
}
