//! The `disk-error` fault: a node's writes or syncs fail.

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::seed::Stream;
use splitbrain_record::{OnData, units};
use splitbrain_targets::disk::{DiskControl, DiskReport, FailingCall};
use splitbrain_testbed::NodeChange;

use crate::support::disk_counters::{DiskCounters, order_disks};
use crate::{
    Action, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, NoEffect, ResolvedFault,
    Resource, Selector, Skip,
};

/// Makes nodes' writes or syncs fail with EIO.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DiskError {
    /// The nodes whose disk fails.
    pub node: Selector,
    /// The calls that fail.
    pub on: FailingCall,
}

impl Fault for DiskError {
    fn examples() -> Vec<Self> {
        let both = |node: Selector| {
            [FailingCall::Writes, FailingCall::Syncs].map(|on| DiskError { node: node.clone(), on })
        };
        Selector::ROLES.map(both).concat()
    }

    fn needs(&self) -> Needs {
        Needs {
            blocks_clients: true,
            data: Some(OnData::Disturbed),
            holds: Resource::ProcessesAndDisk,
            ..Needs::from_features(&[Feature::FileLayer])
        }
    }

    fn describe_parameters(&self) -> Vec<String> {
        vec![format!("{}s fail", call_name(self.on))]
    }

    fn form(&self) -> Option<&'static str> {
        Some(match self.on {
            FailingCall::Writes => "writes",
            FailingCall::Syncs => "syncs",
        })
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let action = DiskErrorAction { on: self.on, counters: DiskCounters::default() };
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, action))
    }
}

fn call_name(on: FailingCall) -> &'static str {
    match on {
        FailingCall::Writes => "write",
        FailingCall::Syncs => "sync",
    }
}

struct DiskErrorAction {
    on: FailingCall,
    counters: DiskCounters,
}

impl DiskErrorAction {
    /// Returns how many writes or syncs have failed, whichever this fault targets.
    fn failed(&self, now: &DiskReport) -> u64 {
        match self.on {
            FailingCall::Writes => now.failed_writes,
            FailingCall::Syncs => now.failed_syncs,
        }
    }
}

#[async_trait]
impl Action for DiskErrorAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.counters = DiskCounters::read(ctx).await;
        ctx.change_victims(NodeChange::ExpectExit).await?;
        order_disks(ctx, DiskControl { fail: Some(self.on), ..DiskControl::default() }).await
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        order_disks(ctx, DiskControl::default()).await?;
        let affected = self.counters.affected(ctx, |now| self.failed(now)).await;
        self.counters.await_exits(ctx, &affected).await;
        self.counters.record_exits(ctx).await;
        self.counters.report_spared(ctx, |now| self.failed(now)).await?;
        ctx.change_victims(NodeChange::Revive).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        let what = call_name(self.on);
        let failed = self.counters.growth_of_each(ctx, |now| self.failed(now)).await;
        let failed = failed.map_err(|node| NoEffect(format!("no {what} of {node} failed")))?;
        let lines = failed.into_iter().map(|(node, calls)| {
            format!(
                "{} failed and {}",
                units::counted(calls, what),
                self.counters.describe_exit(node)
            )
        });
        Ok(lines.collect::<Vec<_>>().join(", "))
    }
}
