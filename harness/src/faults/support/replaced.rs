//! The evidence that processes were replaced: by the faults that end a process and start another.

use splitbrain_workloads::operation::NodeId;

use crate::faults::{Evidence, FaultContext};
use crate::testbed::host::local::process_table::ProcessStat;

/// The processes of some nodes at a moment, to hold against those of later.
#[derive(Debug, Default)]
pub(crate) struct Replaced {
    old: Vec<(NodeId, Option<ProcessStat>)>,
}

impl Replaced {
    /// Looks at the processes before anything is done to them.
    pub(crate) fn look(site: &FaultContext<'_>, nodes: &[NodeId]) -> Replaced {
        Replaced { old: nodes.iter().map(|node| (*node, site.process(*node))).collect() }
    }

    /// Another process stands where each of the old ones stood: `process 4 of n1 is gone,
    /// process 7 runs` for each, or why not.
    pub(crate) fn each(&self, site: &FaultContext<'_>) -> Result<Vec<String>, String> {
        let seen = self.old.iter().map(|(node, old)| match (old, site.process(*node)) {
            (Some(old), Some(new)) if (old.pid, old.started) == (new.pid, new.started) => {
                Err(format!("{node} is still process {}", old.pid))
            }
            (Some(old), Some(new)) => {
                Ok(format!("process {} of {node} ended, process {} replaced it", old.pid, new.pid))
            }
            (None, _) => Err(format!("{node} had no process to end")),
            (_, None) => Err(format!("{node} did not start again")),
        });
        seen.collect()
    }

    /// The same of all of them together.
    pub(crate) fn seen(&self, site: &FaultContext<'_>) -> Evidence {
        Ok(self.each(site)?.join(", "))
    }
}
