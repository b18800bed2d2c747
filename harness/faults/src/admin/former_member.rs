//! `membership: { change: return }`: a node that was removed starts again on its old data, and nobody adds it.
//!
//! For example, an operator boots a retired machine. The node may still take itself for a member, and ask the
//! others for votes. They must ignore it.

use async_trait::async_trait;
use splitbrain_history::operation::NodeId;
use splitbrain_testbed::NodeChange;

use crate::{Action, Evidence, FaultContext, NoEffect};

pub(super) struct ReturnAction {
    node: NodeId,
    /// The node's process, or how it ended.
    seen: Option<String>,
}

impl ReturnAction {
    pub(super) fn new(node: NodeId) -> ReturnAction {
        ReturnAction { node, seen: None }
    }
}

#[async_trait]
impl Action for ReturnAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        // A spare that was never a member has not run.
        if ctx.exit(self.node).await.is_some() {
            ctx.change(self.node, NodeChange::Return).await?;
            self.seen =
                ctx.process(self.node).await.map(|process| format!("process {}", process.pid));
        }
        Ok(())
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        if let Some((seen, exit)) = self.seen.as_mut().zip(ctx.exit(self.node).await) {
            *seen += &format!(", which ended by itself ({exit})");
        }
        ctx.change(self.node, NodeChange::Leave).await
    }

    async fn evidence(&self, _ctx: &FaultContext<'_>) -> Evidence {
        let node = self.node;
        let seen = self
            .seen
            .as_ref()
            .ok_or_else(|| NoEffect(format!("{node} did not start as a former member")))?;
        Ok(format!("{node} started on its old data, as {seen}"))
    }
}
