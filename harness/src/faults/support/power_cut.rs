//! A loss of power at some nodes, whole or torn: the action of the faults `disk-loss` and
//! `disk-torn`.
//!
//! A process that is killed loses nothing that reached the kernel, so a kill alone is none. The
//! node's file layer keeps apart what a real file system would not have on disk yet, and its next
//! start undoes that.
//!
//! A write is synced within a millisecond or two, so a cut at a random moment would mostly find
//! nothing to take. So the disk is busy first: while the fault is in force syncs do not return, and
//! what a store acknowledges meanwhile it acknowledges without them. Then the power goes.

use std::time::Duration;

use async_trait::async_trait;
use splitbrain_reports::units;

use super::disk_counters::{DiskWatch, order_disks};
use super::replaced::Replaced;
use crate::config::units::Time;
use crate::faults::{Action, ActivePeriod, Evidence, FaultContext, Problem, Selector};
use crate::store::disk::{DiskOrders, PowerCut};
use crate::testbed::interface::at_all;

/// How long the nodes stay down, where a suite does not say: long enough for others to notice.
const DOWN: Time = Time::from_millis(200);

/// The longest: the heal of a run waits for it.
const DOWN_MAX: Time = Time::from_secs(10);

/// The value of `down` where it is left out.
pub(crate) fn down() -> Time {
    DOWN
}

/// The parameters of both faults in words.
pub(crate) fn shape(node: &Selector, down: Time) -> String {
    match down == DOWN {
        true => node.to_string(),
        false => format!("{node}, down {down}"),
    }
}

/// What makes no sense in the parameters of both faults.
pub(crate) fn problems(down: Time) -> Vec<Problem> {
    let what = format!("a `down` of {down} is out of range: 0s to {DOWN_MAX}");
    let help = "to keep a node down for longer, use `kill`";
    Problem::found(&[(down > DOWN_MAX, &["down"], &what, help)])
}

/// The action.
pub(crate) struct Cutting {
    down: Duration,
    /// What decides which sectors had got to the disk; without it none had.
    torn: Option<u64>,
    before: Replaced,
    watch: DiskWatch,
}

impl Cutting {
    pub(crate) fn new(down: Time, torn: Option<u64>) -> Cutting {
        let (before, watch) = (Replaced::default(), DiskWatch::default());
        Cutting { down: down.duration(), torn, before, watch }
    }
}

#[async_trait]
impl Action for Cutting {
    async fn inject(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        self.before = Replaced::look(site, site.victims);
        self.watch = DiskWatch::look(site);
        order_disks(site, DiskOrders { stall_syncs: true, ..DiskOrders::default() }).await
    }

    async fn sustain(
        &mut self,
        site: &FaultContext<'_>,
        force: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        force.end().await;
        at_all(site.victims, |node| site.kill(node)).await?;
        for node in site.victims {
            let done = site.disk_report(*node).unwrap_or_default().power_cuts;
            let cut = PowerCut {
                number: done + 1,
                // No two nodes tear alike.
                torn: self.torn.map(|seed| seed.wrapping_add(u64::from(node.0))),
            };
            let orders = DiskOrders { power_cut: Some(cut), ..DiskOrders::default() };
            site.order_disk(*node, orders).await?;
        }
        tokio::time::sleep(self.down).await;
        Ok(())
    }

    async fn undo(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        // All at once: a majority that waits for its second node must not wait for its first.
        at_all(site.victims, |node| site.restart(node)).await
    }

    fn effect(&self, site: &FaultContext<'_>) -> Evidence {
        let replaced = self.before.each(site);
        self.watch.met_by_all(site, |now| now.power_cuts).map_err(|node| match &replaced {
            Err(why) => why.clone(),
            Ok(_) => {
                format!("{node} was killed, but its file layer did not simulate a power failure")
            }
        })?;
        // A node that refuses what is left on its disk has lost power as well as any other.
        let mut seen = replaced.unwrap_or_else(|refused| vec![refused]);
        let bytes = self.watch.total(site, |now| now.lost_bytes);
        let names = self.watch.total(site, |now| now.lost_names);
        let kept = self.watch.total(site, |now| now.kept_sectors);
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
