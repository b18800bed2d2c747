//! The `reset` fault: established connections are reset, as if a middlebox had dropped them.

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_config::units::Time;
use splitbrain_history::seed::Stream;
use splitbrain_record::{Link, OnLinks, units};
use splitbrain_testbed::LinkChange;

use crate::support::links::{LinkSelection, Scope};
use crate::support::traffic::{LinkCounters, check_every_part, connections};
use crate::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Needs, NoEffect, Problem,
    ResolvedFault, Selector, Skip,
};

/// The shortest interval between resets that still lets a connection carry a request.
const AGAIN_MIN: Time = Time::from_millis(10);

/// Resets nodes' established connections, once or repeatedly.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Reset {
    /// The nodes whose connections are reset.
    pub node: Option<Selector>,
    /// Individual directed links such as `n1->n2`, instead of `node`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<Link>,
    /// The links whose connections are reset.
    #[serde(default)]
    pub scope: Scope,
    /// The interval at which the reset is repeated, at least 10ms. By default it happens once.
    pub again: Option<Time>,
}

impl Reset {
    fn links(&self) -> LinkSelection<'_> {
        LinkSelection::new(&self.node, &self.links, None, self.scope)
    }
}

impl Fault for Reset {
    fn examples() -> Vec<Self> {
        let again = Some(Time::from_millis(100));
        Selector::ROLES
            .map(|node| Reset {
                node: Some(node),
                links: Vec::new(),
                scope: Scope::PeersAndClients,
                again,
            })
            .into()
    }

    fn needs(&self) -> Needs {
        self.links().needs(OnLinks::Reset)
    }

    fn describe_parameters(&self) -> Vec<String> {
        let mut parameters = self.links().describe_parameters();
        parameters.extend(self.again.map(|again| format!("every {again}")));
        parameters
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        let mut problems = self.links().problems(nodes);
        if self.again.is_some_and(|again| again < AGAIN_MIN) {
            let message = format!("expected {AGAIN_MIN} or more between two resets");
            let help = "to block links completely, use `partition`";
            problems.push(Problem::at(&["again"], message).with_help(help));
        }
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let (victims, links) = self.links().resolve(view, rng)?;
        let action = ResetAction { again: self.again, before: LinkCounters::default() };
        Ok(ResolvedFault { links, ..ResolvedFault::new(victims, action) })
    }
}

struct ResetAction {
    again: Option<Time>,
    before: LinkCounters,
}

#[async_trait]
impl Action for ResetAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.before = LinkCounters::read(ctx, ctx.links);
        ctx.links().change(ctx.links, LinkChange::Reset).await
    }

    async fn sustain(
        &mut self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        let Some(again) = self.again else {
            period.end().await;
            return Ok(());
        };
        while period.continues_after(again.duration()).await {
            ctx.links().change(ctx.links, LinkChange::Reset).await?;
        }
        Ok(())
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        let seen = self.before.since(ctx)?;
        let nothing = "no connection was reset";
        let count = connections(&seen, |link| link.connections_reset);
        if count == 0 {
            return Err(NoEffect::new(nothing));
        }
        check_every_part(ctx, ctx.links, |link| seen[&link].connections_reset > 0, nothing)?;
        Ok(format!("{} reset", units::counted(count, "connection")))
    }
}
