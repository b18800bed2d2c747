//! The `half-open` fault: one end of a connection is reset, and the other end is not notified.
//!
//! RFC 793, section 3.4, calls a connection half-open if one end has "closed or aborted the
//! connection at its end without the knowledge of the other", as after a reboot or when a load
//! balancer loses its table. This differs from a one-way `partition`, where both ends keep the
//! connection and one direction stalls.

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_reports::record::OnLinks;
use splitbrain_reports::units;
use splitbrain_workloads::seed::Stream;

use crate::faults::support::links::{NodeLinks, Scope};
use crate::faults::support::traffic::{LinkCounters, check_every_part, connections};
use crate::faults::{
    Action, ClusterView, Evidence, Fault, FaultContext, Needs, Problem, ResolvedFault, Selector,
    Skip,
};
use crate::testbed::network::HalfOpen as Silence;

/// Resets the connections of nodes at their own end only; the other ends do not notice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HalfOpen {
    /// The nodes that lose their connections.
    pub node: Selector,
    /// The links whose connections are affected.
    #[serde(default)]
    pub scope: Scope,
}

impl HalfOpen {
    fn links(&self) -> NodeLinks {
        NodeLinks { node: self.node.clone(), direction: None, scope: self.scope }
    }
}

impl Fault for HalfOpen {
    fn examples() -> Vec<Self> {
        Selector::ROLES.map(|node| HalfOpen { node, scope: Scope::Peers }).into()
    }

    fn needs(&self) -> Needs {
        Needs::proxies(OnLinks::Reset)
    }

    fn describe(&self) -> String {
        self.links().describe()
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        Problem::found(&[self.scope.check(nodes)])
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let (victims, links) = self.links().resolve(view, rng)?;
        Ok(ResolvedFault { links, ..ResolvedFault::new(victims, HalfOpenAction::default()) })
    }
}

#[derive(Default)]
struct HalfOpenAction {
    before: LinkCounters,
    /// Keeps the surviving ends open and silent until it is dropped.
    silence: Silence,
}

#[async_trait]
impl Action for HalfOpenAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.before = LinkCounters::read(ctx, ctx.links);
        self.silence = ctx.half_open(ctx.links, ctx.victims).await?;
        Ok(())
    }

    async fn heal(&mut self, _ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.silence = Silence::default();
        Ok(())
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        let seen = self.before.since(ctx)?;
        let nothing = "no connection was left half open";
        let count = connections(&seen, |link| link.connections_half_open);
        if count == 0 {
            return Err(nothing.to_string());
        }
        check_every_part(ctx, ctx.links, |link| seen[&link].connections_half_open > 0, nothing)?;
        Ok(format!(
            "{} left half open, {} sent into them in vain",
            units::counted(count, "connection"),
            units::counted(seen.values().map(|link| link.into_silence).sum(), "byte")
        ))
    }
}
