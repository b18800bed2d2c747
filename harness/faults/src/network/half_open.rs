//! The `half-open` fault: one end of a connection is reset, and the other end is not notified.
//!
//! RFC 793, section 3.4, calls a connection half-open if one end has "closed or aborted the
//! connection at its end without the knowledge of the other", as after a reboot or when a load
//! balancer loses its table. This differs from a one-way `partition`, where both ends keep the
//! connection and one direction is cut.
//!
//! While the fault is active, we drop whatever the surviving end sends. Afterwards, its next packet
//! gets a reset. An end that only waits for a reply therefore waits forever.

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::seed::Stream;
use splitbrain_record::{Link, OnLinks, Party, units};
use splitbrain_testbed::LinkChange;

use crate::support::links::{LinkSelection, Scope};
use crate::support::traffic::{LinkCounters, check_every_part, connections};
use crate::{
    Action, ClusterView, Evidence, Fault, FaultContext, Needs, NoEffect, Problem, ResolvedFault,
    Selector, Skip,
};

/// Resets nodes' connections at their own end only; the other end is not notified.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HalfOpen {
    /// The nodes that lose their connections.
    pub node: Option<Selector>,
    /// Individual links instead of `node`. With `n1->n2`, `n1` loses its connections with `n2`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
    /// The links whose connections are affected.
    #[serde(default)]
    pub scope: Scope,
}

impl HalfOpen {
    fn links(&self) -> LinkSelection<'_> {
        LinkSelection::new(&self.node, &self.links, None, self.scope)
    }
}

impl Fault for HalfOpen {
    fn examples() -> Vec<Self> {
        Selector::ROLES
            .map(|node| HalfOpen { node: Some(node), links: Vec::new(), scope: Scope::Peers })
            .into()
    }

    fn needs(&self) -> Needs {
        self.links().needs(OnLinks::Reset)
    }

    fn describe_parameters(&self) -> Vec<String> {
        self.links().describe_parameters()
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        let mut problems = self.links().problems(nodes);
        if self.links.iter().any(|link| link.from == Party::Clients) {
            let message = "only a node can lose its end of a connection";
            problems.push(Problem::at(&["links"], message).with_help("write `n1->client`"));
        }
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let (mut victims, links) = self.links().resolve(view, rng)?;
        victims.retain(|victim| links.iter().any(|link| link.from == Party::Node(*victim)));
        Ok(ResolvedFault { links, ..ResolvedFault::new(victims, HalfOpenAction::default()) })
    }
}

#[derive(Default)]
struct HalfOpenAction {
    before: LinkCounters,
}

/// Returns one link for each pair of parties. Its sender is the victim that loses its connections.
fn from_victims(ctx: &FaultContext<'_>) -> Vec<Link> {
    let mut chosen = Vec::new();
    for link in ctx.links {
        let is_from_victim = matches!(link.from, Party::Node(node) if ctx.victims.contains(&node));
        if is_from_victim && !chosen.contains(&link.reverse()) {
            chosen.push(*link);
        }
    }
    chosen
}

#[async_trait]
impl Action for HalfOpenAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        // The surviving end sends on the reverse link.
        let both: Vec<Link> = ctx.links.iter().flat_map(|link| [*link, link.reverse()]).collect();
        self.before = LinkCounters::read(ctx, &both);
        ctx.links().change(&from_victims(ctx), LinkChange::HalfOpen).await
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        ctx.links().change(&from_victims(ctx), LinkChange::EndHalfOpen).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        let seen = self.before.since(ctx)?;
        let nothing = "no connection was left half open";
        let count = connections(&seen, |link| link.connections_half_open);
        if count == 0 {
            return Err(NoEffect::new(nothing));
        }
        check_every_part(ctx, ctx.links, |link| seen[&link].connections_half_open > 0, nothing)?;

        let dropped = seen.values().map(|link| link.dropped).sum();
        Ok(format!(
            "{} left half open, {} sent on them and not delivered",
            units::counted(count, "connection"),
            units::counted(dropped, "packet")
        ))
    }
}
