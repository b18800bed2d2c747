//! The action of `disk-loss` and `disk-torn`: a simulated power failure.
//!
//! A kill alone loses nothing, because written data survives in the page cache. The node's file
//! layer therefore tracks unsynced changes, and undoes them at the next start.
//!
//! A write is usually synced within a few milliseconds, so a cut at a random moment would rarely
//! lose anything. Therefore syncs are stalled while the fault is active, and the power is cut at
//! its end. Any write that the store acknowledged in between was not synced.

use std::time::Duration;

use async_trait::async_trait;
use splitbrain_reports::units;

use super::disk_counters::{DiskWatch, order_disks};
use super::process_snapshot::ProcessSnapshot;
use crate::config::units::Time;
use crate::faults::{Action, ActivePeriod, Evidence, FaultContext, Problem, Selector};
use crate::store::disk::{DiskOrders, PowerCut};
use crate::testbed::NodeChange;

/// The default of `down`: long enough for the other nodes to notice.
const DOWN: Time = Time::from_millis(200);

/// The limit on `down`, because the end of a run may have to wait that long.
const DOWN_MAX: Time = Time::from_secs(10);

pub(crate) fn default_down() -> Time {
    DOWN
}

/// Describes the parameters that both faults share.
pub(crate) fn describe(node: &Selector, down: Time) -> String {
    match down == DOWN {
        true => node.to_string(),
        false => format!("{node}, down {down}"),
    }
}

/// Validates the parameters that both faults share.
pub(crate) fn problems(down: Time) -> Vec<Problem> {
    let what = format!("a `down` of {down} is out of range: 0s to {DOWN_MAX}");
    let help = "to keep a node down for longer, use `kill`";
    Problem::found(&[(down > DOWN_MAX, &["down"], &what, help)])
}

pub(crate) struct Cutting {
    down: Duration,
    /// The seed that chooses the unsynced sectors that survive. With `None`, none survives.
    torn: Option<u64>,
    before: ProcessSnapshot,
    watch: DiskWatch,
}

impl Cutting {
    pub(crate) fn new(down: Time, torn: Option<u64>) -> Cutting {
        let (before, watch) = (ProcessSnapshot::default(), DiskWatch::default());
        Cutting { down: down.duration(), torn, before, watch }
    }
}

#[async_trait]
impl Action for Cutting {
    async fn inject(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        self.before = ProcessSnapshot::take(site, site.victims).await;
        self.watch = DiskWatch::look(site).await;
        order_disks(site, DiskOrders { stall_syncs: true, ..DiskOrders::default() }).await
    }

    async fn sustain(
        &mut self,
        site: &FaultContext<'_>,
        force: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        force.end().await;
        site.change_victims(NodeChange::Kill).await?;
        for node in site.victims {
            let done = site.disk_report(*node).await.unwrap_or_default().power_cuts;
            let cut = PowerCut {
                number: done + 1,
                // Give each node its own seed.
                torn: self.torn.map(|seed| seed.wrapping_add(u64::from(node.0))),
            };
            let orders = DiskOrders { power_cut: Some(cut), ..DiskOrders::default() };
            site.change(*node, NodeChange::Disk(orders)).await?;
        }
        tokio::time::sleep(self.down).await;
        Ok(())
    }

    async fn undo(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        // Restart concurrently: a node may not become ready until a majority is running.
        site.change_victims(NodeChange::Restart).await
    }

    async fn effect(&self, site: &FaultContext<'_>) -> Evidence {
        let replaced = self.before.replacements(site).await;
        self.watch.met_by_all(site, |now| now.power_cuts).await.map_err(
            |node| match &replaced {
                Err(why) => why.clone(),
                Ok(_) => {
                    format!(
                        "{node} was killed, but its file layer did not simulate a power failure"
                    )
                }
            },
        )?;
        // The fault also took effect if a node refuses to start on the remaining data.
        let mut seen = replaced.unwrap_or_else(|refused| vec![refused]);
        let bytes = self.watch.total(site, |now| now.lost_bytes).await;
        let names = self.watch.total(site, |now| now.lost_names).await;
        let kept = self.watch.total(site, |now| now.kept_sectors).await;
        if bytes + names + kept == 0 {
            return Err("all data had been synced, so nothing was lost".to_string());
        }
        let gone =
            [(bytes, "byte"), (names, "file name")].into_iter().filter(|(count, _)| *count > 0);
        let gone: Vec<String> = gone.map(|(count, what)| units::counted(count, what)).collect();
        if !gone.is_empty() {
            seen.push(format!("{} lost that were not synced", gone.join(" and ")));
        }
        if self.torn.is_some() {
            seen.push(format!("{kept} unsynced sectors had reached the disk"));
        }
        Ok(seen.join(", "))
    }
}
