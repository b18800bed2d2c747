//! The `disk-error` fault: writes or syncs of a node fail.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use splitbrain_reports::units;
use splitbrain_workloads::seed::Stream;

use crate::faults::support::disk_counters::{DiskWatch, order_disks};
use crate::faults::{
    Action, ClusterView, Evidence, Fault, FaultContext, ResolvedFault, Selector, Skip,
};
use crate::store::disk::{DiskOrders, DiskReport, Fails};
use crate::testbed::Instrument;
use crate::testbed::interface::at_all;

/// Parameters of a `disk-error`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiskError {
    /// Whose disk fails.
    pub node: Selector,
    /// What fails.
    pub on: Fails,
}

impl Fault for DiskError {
    fn describe(&self) -> String {
        format!("{}, {} fail", self.node, self.form())
    }

    fn form(&self) -> &'static str {
        match self.on {
            Fails::Writes => "writes",
            Fails::Syncs => "syncs",
        }
    }

    fn instrument(&self) -> Option<Instrument> {
        Some(Instrument::Disk)
    }

    fn victim_serves(&self) -> bool {
        false
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let failing = Failing { on: self.on, watch: DiskWatch::default() };
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, failing))
    }
}

struct Failing {
    on: Fails,
    watch: DiskWatch,
}

impl Failing {
    /// How many calls of a node have failed.
    fn failed(&self, now: &DiskReport) -> u64 {
        match self.on {
            Fails::Writes => now.failed_writes,
            Fails::Syncs => now.failed_syncs,
        }
    }
}

#[async_trait]
impl Action for Failing {
    async fn inject(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        self.watch = DiskWatch::look(site);
        at_all(site.victims, |node| site.tolerate_end(node)).await?;
        order_disks(site, DiskOrders { fail: Some(self.on), ..DiskOrders::default() }).await
    }

    async fn undo(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        order_disks(site, DiskOrders::default()).await?;
        let told = self.watch.met(site, |now| self.failed(now));
        self.watch.await_ends(site, &told).await;
        self.watch.note_ends(site);
        at_all(site.victims, |node| site.revive(node)).await
    }

    fn effect(&self, site: &FaultContext<'_>) -> Evidence {
        let what = match self.on {
            Fails::Writes => "write",
            Fails::Syncs => "sync",
        };
        let failed = self.watch.met_by_all(site, |now| self.failed(now));
        let failed = failed.map_err(|node| format!("no {what} of {node} failed"))?;
        let told = failed.into_iter().map(|(node, calls)| {
            format!("{} failed and {}", units::counted(calls, what), self.watch.fate(node))
        });
        Ok(told.collect::<Vec<_>>().join(", "))
    }
}
