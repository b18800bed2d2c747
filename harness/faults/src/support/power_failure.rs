//! The action of `power-failure` and `disk-torn`: a simulated power failure.
//!
//! A kill alone loses nothing, because written data survives in the page cache. The node's file
//! layer therefore tracks unsynced changes, and undoes them at the next start.
//!
//! A write is usually synced within a few milliseconds, so a cut at a random moment would rarely
//! lose anything. Therefore syncs are stalled while the fault is active, and the power is cut at
//! its end. Any write that the store acknowledged in between was not synced.
//! A fault with a trigger has chosen its moment, and cuts the power at once.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use splitbrain_config::units::Time;
use splitbrain_record::units;
use splitbrain_targets::disk::{DiskControl, PowerCut};
use splitbrain_testbed::{HeldCall, NodeChange};

use super::disk_counters::{DiskCounters, order_disks};
use super::process_snapshot::ProcessSnapshot;
use crate::{Action, ActivePeriod, Evidence, FaultContext, Problem, Selector};

/// The default of `down`: long enough for the other nodes to notice.
const DOWN: Time = Time::from_millis(200);

/// The limit on `down`, because the end of a run may have to wait that long.
const DOWN_MAX: Time = Time::from_secs(10);

/// The number of files that the evidence names.
const FILES_NAMED: usize = 6;

pub(crate) fn default_down() -> Time {
    DOWN
}

/// Describes the parameters that both faults share.
pub(crate) fn describe(node: &Selector, down: Time) -> String {
    if down == DOWN { node.to_string() } else { format!("{node}, down {down}") }
}

/// Validates the parameters that both faults share.
pub(crate) fn problems(down: Time) -> Vec<Problem> {
    let mut problems = Vec::new();
    if down > DOWN_MAX {
        let message = format!("a `down` of {down} is out of range: 0s to {DOWN_MAX}");
        let help = "to keep a node down for longer, use `kill`";
        problems.push(Problem::at(&["down"], message).with_help(help));
    }
    problems
}

pub(crate) struct PowerCutAction {
    down: Duration,
    /// The seed that chooses the unsynced sectors that survive. With `None`, none survives.
    torn: Option<u64>,
    /// Whether all names and lengths of files survive.
    pub only_contents: bool,
    before: ProcessSnapshot,
    counters: DiskCounters,
    is_triggered: bool,
    /// The system call that waits until the victims are dead.
    call: Option<HeldCall>,
}

impl PowerCutAction {
    pub(crate) fn new(down: Time, torn: Option<u64>) -> PowerCutAction {
        PowerCutAction {
            down: down.duration(),
            torn,
            only_contents: false,
            before: ProcessSnapshot::default(),
            counters: DiskCounters::default(),
            is_triggered: false,
            call: None,
        }
    }

    /// Kills the victims, and orders their file layers to lose the unsynced data at the next start.
    async fn cut(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        ctx.change_victims(NodeChange::Kill).await?;
        self.call = None;

        for node in ctx.victims {
            let done = ctx.disk_report(*node).await.unwrap_or_default().power_cuts;
            let cut = PowerCut {
                number: done + 1,
                // Give each node its own seed.
                torn: self.torn.map(|seed| seed.wrapping_add(u64::from(node.0))),
                only_contents: self.only_contents,
            };
            let orders = DiskControl { power_failure: Some(cut), ..DiskControl::default() };
            ctx.change(*node, NodeChange::Disk(orders)).await?;
        }
        Ok(())
    }

    /// Returns phrases that describe the unsynced data that the victims have lost in the power cut. If
    /// there was none, the fault had no effect, and the error says so, unless a trigger chose the moment of
    /// the cut.
    async fn describe_losses(&self, ctx: &FaultContext<'_>) -> Result<Vec<String>, String> {
        let bytes = self.counters.total(ctx, |now| now.lost_bytes).await;
        let names = self.counters.total(ctx, |now| now.lost_names).await;
        // In a torn write, some unsynced sectors survive.
        let kept = self.counters.total(ctx, |now| now.kept_sectors).await;

        let mut parts = Vec::new();
        let was_all_synced = bytes + names + kept == 0;
        if was_all_synced {
            let nothing = "all data had been synced, so nothing was lost".to_string();
            // A trigger asks what a cut at that exact moment loses, and "nothing" is a valid result.
            if !self.is_triggered {
                return Err(nothing);
            }
            parts.push(nothing);
        }

        let mut lost = Vec::new();
        for (count, noun) in [(bytes, "byte"), (names, "file name")] {
            if count > 0 {
                lost.push(units::counted(count, noun));
            }
        }
        if !lost.is_empty() {
            parts.push(format!("{} lost that were not synced", lost.join(" and ")));
        }

        parts.extend(files_with_losses(ctx).await);
        if self.torn.is_some() {
            parts.push(format!("{kept} unsynced sectors had reached the disk"));
        }
        Ok(parts)
    }
}

#[async_trait]
impl Action for PowerCutAction {
    fn triggered(&mut self, call: Option<HeldCall>) {
        self.is_triggered = true;
        self.call = call;
    }

    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.before = ProcessSnapshot::take(ctx, ctx.victims).await;
        self.counters = DiskCounters::read(ctx).await;
        if self.is_triggered {
            return self.cut(ctx).await;
        }
        order_disks(ctx, DiskControl { stall_syncs: true, ..DiskControl::default() }).await
    }

    async fn sustain(
        &mut self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        period.end().await;
        if !self.is_triggered {
            self.cut(ctx).await?;
        }
        tokio::time::sleep(self.down).await;
        Ok(())
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        // Restart concurrently: a node may not become ready until a majority is running.
        ctx.change_victims(NodeChange::Restart).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        let replaced = self.before.replacements(ctx).await;
        if let Err(node) = self.counters.growth_of_each(ctx, |now| now.power_cuts).await {
            // The power failure is simulated at the next start, so a failed restart is the better reason.
            replaced?;
            return Err(format!(
                "{node} was killed, but its file layer did not simulate a power failure"
            ));
        }

        // The fault also took effect if a node refuses to start on the remaining data.
        let mut seen = replaced.unwrap_or_else(|refused| vec![refused]);
        seen.extend(self.describe_losses(ctx).await?);
        Ok(seen.join(", "))
    }
}

/// Names the files of the victims that lost bytes or their name.
async fn files_with_losses(ctx: &FaultContext<'_>) -> Option<String> {
    let mut files = BTreeSet::new();
    for node in ctx.victims {
        files.extend(ctx.disk_report(*node).await.unwrap_or_default().lost_files);
    }

    let mut names: Vec<String> = files.iter().take(FILES_NAMED).cloned().collect();
    if files.len() > FILES_NAMED {
        names.push(format!("and {} more", files.len() - FILES_NAMED));
    }
    if names.is_empty() { None } else { Some(format!("in {}", names.join(" "))) }
}
