//! The `disk-full` fault: a node runs out of disk space.

use async_trait::async_trait;
use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_record::{OnData, units};
use splitbrain_targets::disk::{DiskControl, FullDiskMode};
use splitbrain_testbed::NodeChange;

use crate::support::disk_counters::{DiskCounters, order_disks};
use crate::{
    Action, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, NoEffect, ResolvedFault,
    Resource, Selector, Skip,
};

/// Makes nodes run out of disk space.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DiskFull {
    /// The nodes whose disk is full.
    pub node: Selector,
    /// The calls that fail with ENOSPC.
    #[serde(default)]
    pub refuses: FullDiskMode,
}

impl Fault for DiskFull {
    fn examples() -> Vec<Self> {
        vec![
            DiskFull { node: Selector::Leader, refuses: FullDiskMode::Growth },
            DiskFull { node: Selector::Leader, refuses: FullDiskMode::Writes },
            DiskFull { node: Selector::Follower, refuses: FullDiskMode::Writes },
        ]
    }

    fn needs(&self) -> Needs {
        match self.refuses {
            FullDiskMode::Growth => Needs {
                data: Some(OnData::Disturbed),
                holds: Resource::ProcessesAndDisk,
                ..Needs::from_features(&[Feature::FileLayer])
            },
            FullDiskMode::Writes => Needs {
                blocks_clients: true,
                data: Some(OnData::Disturbed),
                holds: Resource::ProcessesAndDisk,
                ..Needs::from_features(&[Feature::FailingWrites])
            },
        }
    }

    fn describe_parameters(&self) -> Vec<String> {
        match self.refuses {
            FullDiskMode::Growth => Vec::new(),
            FullDiskMode::Writes => vec!["every write refused".to_string()],
        }
    }

    fn form(&self) -> Option<&'static str> {
        Some(match self.refuses {
            FullDiskMode::Growth => "growth",
            FullDiskMode::Writes => "writes",
        })
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let action = DiskFullAction {
            refuses: self.refuses,
            counters: DiskCounters::default(),
            layered: false,
            limited: Vec::new(),
        };
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, action))
    }
}

struct DiskFullAction {
    refuses: FullDiskMode,
    counters: DiskCounters,
    /// Whether the victims have a file layer. Without one, we set RLIMIT_FSIZE to 0 instead.
    layered: bool,
    /// The victims for which the kernel confirmed the RLIMIT_FSIZE of 0, or that exited as soon as
    /// we set it.
    limited: Vec<NodeId>,
}

impl DiskFullAction {
    /// Makes the victims' disks full, or frees them again if `full` is `None`.
    async fn set_full(
        &self,
        ctx: &FaultContext<'_>,
        full: Option<FullDiskMode>,
    ) -> anyhow::Result<()> {
        if self.layered {
            order_disks(ctx, DiskControl { full, ..DiskControl::default() }).await
        } else {
            ctx.change_victims(NodeChange::ForbidWrites(full.is_some())).await
        }
    }
}

#[async_trait]
impl Action for DiskFullAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        let reports = join_all(ctx.victims.iter().map(|node| ctx.disk_report(*node))).await;
        self.layered = reports.iter().all(Option::is_some);
        self.counters = DiskCounters::read(ctx).await;

        ctx.change_victims(NodeChange::ExpectExit).await?;
        let before = join_all(ctx.victims.iter().map(|node| ctx.process(*node))).await;
        self.set_full(ctx, Some(self.refuses)).await?;

        for (&node, old_process) in ctx.victims.iter().zip(before) {
            let is_limited = match ctx.process(node).await {
                Some(process) => !process.may_write_files,
                // A busy node can fail a write and exit before we read its limit.
                None => old_process.is_some(),
            };
            if is_limited {
                self.limited.push(node);
            }
        }
        Ok(())
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.set_full(ctx, None).await?;
        self.counters.await_exits(ctx, &self.likely_to_exit(ctx).await).await;
        self.counters.record_exits(ctx).await;
        if self.layered {
            self.counters.report_spared(ctx, |now| now.refused).await?;
        }
        ctx.change_victims(NodeChange::Revive).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        if !self.layered {
            return self.effect_of_limits(ctx);
        }

        let refused = self.counters.growth_of_each(ctx, |now| now.refused).await;
        let refused = refused
            .map_err(|node| NoEffect(format!("{node} needed no disk space during the fault")))?;
        let lines = refused.into_iter().map(|(node, calls)| {
            let calls = units::counted(calls, "call");
            format!("{calls} failed for lack of space, and {}", self.counters.describe_exit(node))
        });
        Ok(lines.collect::<Vec<_>>().join(", "))
    }
}

impl DiskFullAction {
    /// Returns the victims that may be about to exit because a write failed. A node that is only
    /// denied new space usually keeps running.
    async fn likely_to_exit(&self, ctx: &FaultContext<'_>) -> Vec<NodeId> {
        match (self.layered, self.refuses) {
            (false, _) => self.limited.clone(),
            (true, FullDiskMode::Growth) => Vec::new(),
            (true, FullDiskMode::Writes) => self.counters.affected(ctx, |now| now.refused).await,
        }
    }

    /// Returns the evidence when there is no file layer. In that case, only an exit proves that a
    /// victim tried to write.
    fn effect_of_limits(&self, ctx: &FaultContext<'_>) -> Evidence {
        for node in ctx.victims {
            if !self.limited.contains(node) {
                return Err(NoEffect(format!("{node} was always allowed to write files")));
            }
            if !self.counters.ended(*node) {
                return Err(NoEffect(format!(
                    "{node} was not allowed to write files, but nothing proves that it tried"
                )));
            }
        }

        let lines = ctx.victims.iter().map(|node| {
            format!(
                "{node} was not allowed to write files, and {}",
                self.counters.describe_exit(*node)
            )
        });
        Ok(lines.collect::<Vec<_>>().join(", "))
    }
}
