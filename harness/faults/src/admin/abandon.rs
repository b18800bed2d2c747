//! The `abandon` change of membership: one member is asked to remove all others at once.
//!
//! A careful store starts only one of these removals, and may drop even that after an election. We
//! go on with whichever members it decides on.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures_util::future::join_all;
use splitbrain_history::operation::NodeId;
use splitbrain_targets::{GroupId, MemberChange};
use splitbrain_testbed::NodeChange;
use tokio::time::{sleep, timeout};

use crate::{Action, Evidence, FaultContext, NoEffect};

/// How long we give the removal requests to reach the store. We don't wait for responses,
/// because a node without a majority never sends one.
const SEND_TIME: Duration = Duration::from_millis(500);

pub(super) struct AbandonAction {
    stays: NodeId,
    before: BTreeSet<NodeId>,
    /// The voters that `stays` listed after the requests.
    listed: Option<BTreeSet<NodeId>>,
}

impl AbandonAction {
    pub(super) fn new(stays: NodeId, before: BTreeSet<NodeId>) -> AbandonAction {
        AbandonAction { stays, before, listed: None }
    }

    /// Returns the removed nodes, if all remaining voters follow the leader that lists them.
    async fn removed_nodes(&self, ctx: &FaultContext<'_>) -> Option<BTreeSet<NodeId>> {
        let status = ctx.fresh_status().await;
        let voters = ctx.members(status.leader(GroupId::DEFAULT)?).await.ok()?.voters;
        let removed = &self.before - &voters;
        status.without_all(&removed).is_ready().then_some(removed)
    }
}

/// Returns the names of `nodes`, separated by spaces.
pub(super) fn names(nodes: &BTreeSet<NodeId>) -> String {
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(" ")
}

#[async_trait]
impl Action for AbandonAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        let others = self.before.iter().filter(|node| **node != self.stays);
        let asked = others.map(|node| ctx.change_members(self.stays, MemberChange::Remove(*node)));
        timeout(SEND_TIME, join_all(asked)).await.ok();

        self.listed = ctx.members(self.stays).await.ok().map(|members| members.voters);
        Ok(())
    }

    /// If the nodes never agree, they all remain members, and the audit reports their split.
    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        while !ctx.is_alone() {
            sleep(SEND_TIME).await;
        }

        let deadline = Instant::now() + ctx.layout().timeouts.settle;
        while Instant::now() < deadline {
            sleep(SEND_TIME).await;
            if let Some(removed) = self.removed_nodes(ctx).await {
                let removed: Vec<NodeId> = removed.into_iter().collect();
                return ctx.change_all(&removed, NodeChange::Leave).await;
            }
        }
        Ok(())
    }

    async fn evidence(&self, _ctx: &FaultContext<'_>) -> Evidence {
        match &self.listed {
            None => Err(NoEffect(format!("{} did not list the members", self.stays))),
            Some(listed) if *listed == self.before => {
                Err(NoEffect(format!("the voters did not change: {}", names(listed))))
            }
            Some(listed) => Ok(format!(
                "{} listed the voters {}, previously {}",
                self.stays,
                names(listed),
                names(&self.before)
            )),
        }
    }
}
