//! The `pause` fault: SIGSTOP, then SIGCONT.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::seed::Stream;

use crate::faults::{
    Action, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, ResolvedFault, Selector,
    Skip, Victims,
};
use crate::testbed::interface::at_all;

/// Freezes nodes with SIGSTOP, and resumes them with SIGCONT.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pause {
    /// The nodes to pause.
    pub node: Selector,
}

impl Fault for Pause {
    fn examples() -> Vec<Self> {
        Selector::ROLES.map(|node| Pause { node }).into()
    }

    fn needs(&self) -> Needs {
        Needs { blocks_clients: true, victims: Victims::Processes, ..Needs::of(&[Feature::Pause]) }
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, Pausing::default()))
    }
}

#[derive(Default)]
struct Pausing {
    /// Of how many processes each node consisted, and how many of them were not stopped: once all
    /// were, and just before the resume.
    seen: Vec<(NodeId, &'static str, usize, usize)>,
}

impl Pausing {
    fn look(&mut self, site: &FaultContext<'_>, when: &'static str) {
        for node in site.victims {
            let processes = site.processes(*node);
            let running = processes.iter().filter(|process| !process.is_stopped()).count();
            self.seen.push((*node, when, processes.len(), running));
        }
    }
}

#[async_trait]
impl Action for Pausing {
    async fn inject(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        at_all(site.victims, |node| site.pause(node)).await?;
        self.look(site, "after the pause began");
        Ok(())
    }

    async fn undo(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        self.look(site, "before the resume");
        at_all(site.victims, |node| site.resume(node)).await
    }

    fn effect(&self, site: &FaultContext<'_>) -> Evidence {
        let moved = self.seen.iter().find(|(_, _, count, running)| *count == 0 || *running > 0);
        if let Some((node, when, count, running)) = moved {
            return Err(match count {
                0 | 1 => format!("{node} was not stopped {when}"),
                _ => format!("{running} of {count} processes of {node} were not stopped {when}"),
            });
        }
        let names = self.seen[..site.victims.len()].iter().map(|(node, _, count, _)| match count {
            1 => node.to_string(),
            _ => format!("{node} ({count} processes)"),
        });
        let names: Vec<String> = names.collect();
        Ok(format!("the kernel reported {} as stopped", names.join(", ")))
    }
}
