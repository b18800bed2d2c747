//! The `packet` fault: TCP and UDP packets between nodes are lost, duplicated or reordered.

use std::collections::BTreeMap;
use std::ops::Add;

use async_trait::async_trait;
use rand_xoshiro::rand_core::Rng as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_config::units::{Percent, Time};
use splitbrain_history::seed::Stream;
use splitbrain_record::{Link, OnLinks, units};
use splitbrain_testbed::LinkChange;
use splitbrain_testbed::network::{LinkEvidence, PacketProfile, PacketStats};

use crate::support::links::{Direction, LinkSelection, Scope};
use crate::support::traffic::{LinkCounters, check_every_part};
use crate::{
    Action, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, NoEffect, Problem,
    ResolvedFault, Selector, Skip,
};

/// The default for `hold`. It is longer than a typical heartbeat interval.
const HOLD: Time = Time::from_millis(150);

const HOLD_MAX: Time = Time::from_secs(10);

/// Drops, duplicates and reorders the TCP and UDP packets between nodes.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Packet {
    /// The nodes whose links to other nodes are affected.
    pub node: Option<Selector>,
    /// Individual directed links such as `n1->n2`, instead of `node`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
    /// The direction to affect, as seen from the victims. Both by default.
    pub direction: Option<Direction>,
    /// The percentage of packets that are dropped.
    pub loss: Option<Percent>,
    /// The percentage of packets that are delivered twice.
    pub duplicate: Option<Percent>,
    /// The percentage of packets that are held back, so that later ones overtake them.
    pub reorder: Option<Percent>,
    /// How long reordered packets are held back, 1ms to 10s. Default: 150ms.
    pub hold: Option<Time>,
}

impl Packet {
    fn links(&self) -> LinkSelection<'_> {
        LinkSelection::new(&self.node, &self.links, self.direction, Scope::Peers)
    }

    /// Returns the percentages that are set, each with its YAML key.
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

    fn describe_parameters(&self) -> Vec<String> {
        let mut parameters = self.links().describe_parameters();
        for (key, share) in self.shares() {
            parameters.push(format!("{key} {share}"));
        }
        parameters.extend(self.hold.map(|hold| format!("held for {hold}")));
        parameters
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        let mut problems = self.links().problems(nodes);
        if self.shares().next().is_none() {
            let message = "the fault needs `loss`, `duplicate` or `reorder`";
            problems.push(Problem::at(&[], message).with_help("for example, add `loss: 10%`"));
        }
        if !self.links.iter().all(Link::is_between_nodes) {
            let message = "only packets between nodes can be disturbed";
            let help = "for clients, use `delay` or `reset`";
            problems.push(Problem::at(&["links"], message).with_help(help));
        }

        if self.hold.is_some_and(|hold| hold.is_zero() || hold > HOLD_MAX) {
            let message = format!("`hold` is out of range: 1ms to {HOLD_MAX}");
            problems.push(Problem::at(&["hold"], message));
        }
        if self.hold.is_some() && self.reorder.is_none() {
            let message = "`hold` has no effect without `reorder`";
            problems.push(Problem::at(&["hold"], message).with_help("remove it"));
        }
        if self.reorder == Some(Percent::WHOLE) {
            let message = "if all packets are held back, none overtakes another";
            problems.push(Problem::at(&["reorder"], message).with_help("use `delay`"));
        }

        for (key, share) in self.shares() {
            if share.hundredths() == 0 {
                problems
                    .push(Problem::at(&[key], format!("`{key}` is zero")).with_help("remove it"));
            }
        }
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let (victims, links) = self.links().resolve(view, rng)?;
        let hundredths = |share: Option<Percent>| share.map_or(0, Percent::hundredths);
        let profile = PacketProfile {
            loss: hundredths(self.loss),
            duplicate: hundredths(self.duplicate),
            reorder: hundredths(self.reorder),
            hold: self.hold.unwrap_or(HOLD).duration(),
            seed: rng.next_u64(),
        };
        let action = PacketAction { profile, before: LinkCounters::default() };
        Ok(ResolvedFault { links, ..ResolvedFault::new(victims, action) })
    }
}

struct PacketAction {
    profile: PacketProfile,
    before: LinkCounters,
}

impl PacketAction {
    /// Returns each effect that this fault uses, with the number of packets in `stats` that it hit.
    fn effects(&self, stats: PacketStats) -> Vec<(&'static str, u64)> {
        let all = [
            (self.profile.loss, "dropped", stats.dropped),
            (self.profile.duplicate, "duplicated", stats.duplicated),
            (self.profile.reorder, "reordered", stats.reordered),
        ];
        all.into_iter()
            .filter(|(share, ..)| *share > 0)
            .map(|(_, what, count)| (what, count))
            .collect()
    }

    /// Describes the effects on one protocol, such as "90 TCP packets: 7 dropped, 3 reordered".
    fn describe_effects(&self, stats: PacketStats, noun: &str) -> String {
        let mut effects = Vec::new();
        for (what, count) in self.effects(stats) {
            effects.push(format!("{count} {what}"));
        }
        format!("{}: {}", units::counted(stats.sent, noun), effects.join(", "))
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

        // Every effect must have hit a packet.
        let all = tcp + udp;
        if let Some((what, _)) = self.effects(all).into_iter().find(|(_, count)| *count == 0) {
            return Err(NoEffect(format!(
                "of {}, none was {what}",
                units::counted(all.sent, "packet")
            )));
        }

        let was_hit = |link: Link| {
            let stats = seen[&link].tcp_packets + seen[&link].udp_packets;
            self.effects(stats).iter().any(|(_, count)| *count > 0)
        };
        check_every_part(ctx, ctx.links, was_hit, "no packet was disturbed")?;

        let mut parts = Vec::new();
        for (stats, noun) in [(tcp, "TCP packet"), (udp, "UDP packet")] {
            if stats.sent > 0 {
                parts.push(self.describe_effects(stats, noun));
            }
        }
        Ok(parts.join("; "))
    }
}
