//! Evidence that processes were replaced, for faults that stop and restart a node. For example, a
//! kill took effect if n1 was process 4711 before it and is process 4790 afterwards.

use splitbrain_history::operation::NodeId;
use splitbrain_testbed::ProcessInfo;

use crate::{Evidence, FaultContext, NoEffect};

/// The main processes of some nodes before a fault.
#[derive(Debug, Default)]
pub(crate) struct ProcessSnapshot(Vec<(NodeId, Option<ProcessInfo>)>);

impl ProcessSnapshot {
    /// Records the current main processes of `nodes`.
    pub(crate) async fn take(ctx: &FaultContext<'_>, nodes: &[NodeId]) -> ProcessSnapshot {
        let mut processes = Vec::new();
        for &node in nodes {
            processes.push((node, ctx.process(node).await));
        }
        ProcessSnapshot(processes)
    }

    /// Returns whether the snapshot holds this process.
    pub(crate) fn has(&self, process: &ProcessInfo) -> bool {
        let mut all = self.0.iter().filter_map(|(_, old)| *old);
        all.any(|old| (old.pid, old.started) == (process.pid, process.started))
    }

    /// Verifies that every node now has a new process. Returns one line of evidence per node.
    pub(crate) async fn replacements(
        &self,
        ctx: &FaultContext<'_>,
    ) -> Result<Vec<String>, NoEffect> {
        let mut lines = Vec::new();
        for &(node, old) in &self.0 {
            let old = old.ok_or_else(|| NoEffect(format!("{node} had no process to stop")))?;
            if ctx.membership(node) == splitbrain_targets::Membership::Outside
                && ctx.exit(node).await.is_some()
            {
                lines.push(format!(
                    "process {} of {node} exited, and {node} left the cluster",
                    old.pid
                ));
                continue;
            }
            let new = ctx
                .process(node)
                .await
                .ok_or_else(|| NoEffect(format!("{node} did not restart")))?;
            lines.push(evidence_of_replacement(node, old, new)?);
        }
        Ok(lines)
    }

    /// Verifies that no node still has its old process. Unlike [`ProcessSnapshot::evidence`], this accepts a
    /// node that refuses to start.
    pub(crate) async fn exits(&self, ctx: &FaultContext<'_>) -> Evidence {
        let mut lines = Vec::new();
        for &(node, old) in &self.0 {
            let old = old.ok_or_else(|| NoEffect(format!("{node} had no process to stop")))?;
            lines.push(match ctx.process(node).await {
                Some(new) => evidence_of_replacement(node, old, new)?,
                None => format!("{node} did not start again"),
            });
        }
        Ok(lines.join(", "))
    }

    /// Returns the lines from [`ProcessSnapshot::replacements`], joined into one.
    pub(crate) async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        Ok(self.replacements(ctx).await?.join(", "))
    }
}

/// Verifies that `new` and `old` are different processes.
fn evidence_of_replacement(node: NodeId, old: ProcessInfo, new: ProcessInfo) -> Evidence {
    if old.is_from_command() {
        if old.started == new.started {
            return Err(NoEffect(format!(
                "the `process` command reports the same process for {node}"
            )));
        }
        return Ok(format!("the `process` command reports that {node} was replaced"));
    }

    if (old.pid, old.started) == (new.pid, new.started) {
        return Err(NoEffect(format!("{node} is still process {}", old.pid)));
    }
    if old.pid == new.pid {
        return Ok(format!("{node}'s container exited, and a new one replaced it"));
    }
    Ok(format!("process {} of {node} exited, process {} replaced it", old.pid, new.pid))
}
