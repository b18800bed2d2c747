//! The `reset` fault: established connections end, as if a middlebox had forgotten them.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use splitbrain_reports::record::OnLinks;
use splitbrain_reports::units;
use splitbrain_workloads::seed::Stream;

use crate::config::units::Time;
use crate::faults::support::links::Reach;
use crate::faults::support::traffic::{Counters, connections, each_part};
use crate::faults::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Problem, ResolvedFault,
    Scope, Selector, Skip,
};

/// The shortest time between two resets: a connection must be able to carry a request.
const AGAIN_MIN: Time = Time::from_millis(10);

/// Parameters of a `reset`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reset {
    /// Whose connections.
    pub node: Selector,
    /// Those to whom.
    #[serde(default)]
    pub scope: Scope,
    /// Time between two resets while the fault is in force; once where it is not said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub again: Option<Time>,
}

impl Reset {
    fn reach(&self) -> Reach {
        Reach { node: self.node.clone(), direction: None, scope: self.scope }
    }
}

impl Fault for Reset {
    fn describe(&self) -> String {
        let again = self.again.map(|again| format!(", every {again}"));
        format!("{}{}", self.reach().describe(), again.unwrap_or_default())
    }

    fn on_links(&self) -> Option<OnLinks> {
        Some(OnLinks::Reset)
    }

    fn own_problems(&self, nodes: u16) -> Vec<Problem> {
        let is_often = self.again.is_some_and(|again| again < AGAIN_MIN);
        let often = format!("expected {AGAIN_MIN} or more between two resets");
        let help = "to block links completely, use `partition`";
        Problem::found(&[self.scope.check(nodes), (is_often, &["again"], &often, help)])
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let (victims, links) = self.reach().resolve(view, rng)?;
        let resetting = Resetting { again: self.again, before: Counters::default() };
        Ok(ResolvedFault { links, ..ResolvedFault::new(victims, resetting) })
    }
}

struct Resetting {
    again: Option<Time>,
    before: Counters,
}

#[async_trait]
impl Action for Resetting {
    async fn inject(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        self.before = Counters::look(site, site.links);
        site.reset(site.links).await
    }

    async fn sustain(
        &mut self,
        site: &FaultContext<'_>,
        force: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        let Some(again) = self.again else {
            force.end().await;
            return Ok(());
        };
        while force.lasts(again.duration()).await {
            site.reset(site.links).await?;
        }
        Ok(())
    }

    fn effect(&self, site: &FaultContext<'_>) -> Evidence {
        let (seen, nothing) = (self.before.since(site)?, "no connection was reset");
        let count = connections(&seen, |link| link.connections_reset);
        if count == 0 {
            return Err(nothing.to_string());
        }
        each_part(site, site.links, |link| seen[&link].connections_reset > 0, nothing)?;
        Ok(format!("{} reset", units::counted(count, "connection")))
    }
}
