//! The `stop` fault: SIGTERM, and a restart on the same data after a while.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::seed::Stream;

use crate::faults::support::replaced::Replaced;
use crate::faults::{
    Action, ClusterView, Evidence, Fault, FaultContext, ResolvedFault, Selector, Skip,
};
use crate::testbed::host::local::ExitStatus;
use crate::testbed::interface::at_all;

/// Parameters of a `stop`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Stop {
    /// Who is stopped.
    pub node: Selector,
}

impl Fault for Stop {
    fn victim_serves(&self) -> bool {
        false
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, Stopping::default()))
    }
}

#[derive(Default)]
struct Stopping {
    before: Replaced,
    ends: Vec<(NodeId, Option<ExitStatus>)>,
}

#[async_trait]
impl Action for Stopping {
    async fn inject(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        self.before = Replaced::look(site, site.victims);
        at_all(site.victims, |node| site.terminate(node)).await?;
        self.ends = site.victims.iter().map(|node| (*node, site.exit(*node))).collect();
        Ok(())
    }

    async fn undo(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        // One that would not end still runs, and two processes must not share its data.
        let ended = site.victims.iter().filter(|node| site.exit(**node).is_some());
        at_all(ended, |node| site.restart(node)).await
    }

    fn effect(&self, site: &FaultContext<'_>) -> Evidence {
        Ok(stopped(&self.ends, &self.before, site)?.join(", "))
    }
}

/// All of them ended by themselves, and others stand where they stood.
pub(crate) fn stopped(
    ends: &[(NodeId, Option<ExitStatus>)],
    before: &Replaced,
    site: &FaultContext<'_>,
) -> Result<Vec<String>, String> {
    const SIGKILL: i32 = nix::sys::signal::Signal::SIGKILL as i32;
    let mut seen = before.each(site)?;
    for ((node, end), seen) in ends.iter().zip(&mut seen) {
        match end {
            None => return Err(format!("{node} did not end")),
            Some(ExitStatus::Signal(SIGKILL)) => return Err(format!("{node} was killed")),
            Some(end) => seen.push_str(&format!(" ({end})")),
        }
    }
    Ok(seen)
}
