//! The `disk-slow` fault: a node's syncs take longer.

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::units::Time;
use splitbrain_history::seed::Stream;
use splitbrain_record::OnData;
use splitbrain_targets::disk::DiskControl;

use crate::support::disk_counters::{DiskCounters, order_disks};
use crate::{
    Action, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, NoEffect, Problem,
    ResolvedFault, Resource, Selector, Skip,
};

/// The longest delay that the file layer accepts.
const DELAY_MAX: Time = Time::from_secs(10);

/// Delays every disk sync on the selected nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DiskSlow {
    /// The nodes whose disk is slow.
    pub node: Selector,
    /// The delay per sync, 1ms to 10s.
    pub by: Time,
}

impl Fault for DiskSlow {
    fn examples() -> Vec<Self> {
        Selector::ROLES.map(|node| DiskSlow { node, by: Time::from_millis(60) }).into()
    }

    fn needs(&self) -> Needs {
        Needs {
            data: Some(OnData::Disturbed),
            holds: Resource::DiskSpeed,
            ..Needs::from_features(&[Feature::FileLayer])
        }
    }

    fn describe_parameters(&self) -> Vec<String> {
        vec![format!("syncs {} slower", self.by)]
    }

    fn validate(&self, _nodes: u16) -> Vec<Problem> {
        let mut problems = Vec::new();
        if self.by.is_zero() || self.by > DELAY_MAX {
            let message = format!("a delay of {} is out of range: 1ms to {DELAY_MAX}", self.by);
            let help = "for a disk that never responds, use `disk-error`";
            problems.push(Problem::at(&["by"], message).with_help(help));
        }
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let action = DiskSlowAction { by: self.by, counters: DiskCounters::default() };
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, action))
    }
}

struct DiskSlowAction {
    by: Time,
    counters: DiskCounters,
}

#[async_trait]
impl Action for DiskSlowAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.counters = DiskCounters::read(ctx).await;
        let sync_delay_ms = self.by.as_millis().into();
        order_disks(ctx, DiskControl { sync_delay_ms, ..DiskControl::default() }).await
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        order_disks(ctx, DiskControl::default()).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        let late = self.counters.growth_of_each(ctx, |now| now.late_syncs).await;
        let late = late.map_err(|node| NoEffect(format!("no sync of {node} was delayed")))?;
        let by = self.counters.total(ctx, |now| now.late_ms).await;
        let syncs: u64 = late.iter().map(|(_, syncs)| syncs).sum();
        Ok(format!("{syncs} syncs were delayed, by {by} ms in total"))
    }
}
