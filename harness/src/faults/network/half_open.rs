//! The `half-open` fault: one end of a connection is gone, and the other end is never told.
//!
//! RFC 793, section 3.4, calls a connection half-open whose one end has "closed or aborted the
//! connection at its end without the knowledge of the other": a machine that lost its power and
//! came back, a balancer that forgot its table. A one-way `partition` is another thing: there both
//! ends have the connection, and one direction of it stands still.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use splitbrain_reports::record::OnLinks;
use splitbrain_reports::units;
use splitbrain_workloads::seed::Stream;

use crate::faults::support::links::Reach;
use crate::faults::support::traffic::{Counters, connections, each_part};
use crate::faults::{
    Action, ClusterView, Evidence, Fault, FaultContext, Problem, ResolvedFault, Scope, Selector,
    Skip,
};
use crate::testbed::network::HalfOpen as Silence;

/// Parameters of a `half-open`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HalfOpen {
    /// Who forgets its connections.
    pub node: Selector,
    /// Those to whom.
    #[serde(default)]
    pub scope: Scope,
}

impl HalfOpen {
    fn reach(&self) -> Reach {
        Reach { node: self.node.clone(), direction: None, scope: self.scope }
    }
}

impl Fault for HalfOpen {
    fn describe(&self) -> String {
        self.reach().describe()
    }

    fn on_links(&self) -> Option<OnLinks> {
        Some(OnLinks::Reset)
    }

    fn own_problems(&self, nodes: u16) -> Vec<Problem> {
        Problem::found(&[self.scope.check(nodes)])
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let (victims, links) = self.reach().resolve(view, rng)?;
        Ok(ResolvedFault { links, ..ResolvedFault::new(victims, Forgetting::default()) })
    }
}

#[derive(Default)]
struct Forgetting {
    before: Counters,
    /// The ends that hear nothing, while the fault is in force.
    silence: Silence,
}

#[async_trait]
impl Action for Forgetting {
    async fn inject(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        self.before = Counters::look(site, site.links);
        self.silence = site.half_open(site.links, site.victims).await?;
        Ok(())
    }

    async fn undo(&mut self, _site: &FaultContext<'_>) -> anyhow::Result<()> {
        self.silence = Silence::default();
        Ok(())
    }

    fn effect(&self, site: &FaultContext<'_>) -> Evidence {
        let seen = self.before.since(site)?;
        let nothing = "no connection was left half open";
        let count = connections(&seen, |link| link.connections_half_open);
        if count == 0 {
            return Err(nothing.to_string());
        }
        each_part(site, site.links, |link| seen[&link].connections_half_open > 0, nothing)?;
        Ok(format!(
            "{} left half open, {} sent into them in vain",
            units::counted(count, "connection"),
            units::counted(seen.values().map(|link| link.into_silence).sum(), "byte")
        ))
    }
}
