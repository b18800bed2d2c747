//! The action behind `power-failure` and `disk-torn`: a simulated power failure.
//!
//! A kill alone loses nothing, because written data survives in the page cache. So the node's file
//! layer tracks unsynced changes, and undoes them at the next start.
//!
//! A write is usually synced within a few milliseconds, so a power failure at a random moment would
//! rarely lose anything. We therefore stall syncs while the fault is active, and cut the power when
//! it ends. For example, if the fault lasts from 3 s to 4 s, a write that arrives at 3.5 s can't be
//! synced. If the node acknowledges it anyway, it loses an acknowledged write at 4 s.
//!
//! A fault with a trigger has already chosen its moment, so it cuts the power at once.
//!
//! A host without power sends nothing, whereas a killed process closes its connections. So we drop
//! the victim's packets until it restarts, and make its kernel forget the connections.

use std::collections::BTreeSet;
use std::time::Duration;

use async_trait::async_trait;
use splitbrain_config::units::Time;
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Link, units};
use splitbrain_targets::disk::{DiskControl, PowerFailure};
use splitbrain_testbed::network::CutAction;
use splitbrain_testbed::{HeldCall, LinkChange, NodeChange};

use super::disk_counters::{DiskCounters, order_disks};
use super::process_snapshot::ProcessSnapshot;
use crate::{Action, ActivePeriod, Evidence, FaultContext, NoEffect, Problem};

/// The default for `down`: long enough for the other nodes to notice.
const DOWN: Time = Time::from_millis(200);

/// The maximum `down`. We need a limit because a run may have to wait that long before it can end.
const DOWN_MAX: Time = Time::from_secs(10);

/// How many files the evidence lists by name.
const FILES_NAMED: usize = 6;

pub(crate) fn default_down() -> Time {
    DOWN
}

/// Describes the parameters that both faults share.
pub(crate) fn describe_parameters(down: Time) -> Vec<String> {
    if down == DOWN { Vec::new() } else { vec![format!("down {down}")] }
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

pub(crate) struct PowerFailureAction {
    down: Duration,
    /// The seed that chooses the unsynced sectors that survive. With `None`, none survives.
    torn: Option<u64>,
    /// Whether all file names and lengths survive.
    pub only_contents: bool,
    before: ProcessSnapshot,
    counters: DiskCounters,
    is_triggered: bool,
    /// The triggering system call, which we hold until the victims are dead.
    call: Option<HeldCall>,
    /// The links on which the victims would send, while they have no power.
    silenced: Vec<Link>,
}

impl PowerFailureAction {
    pub(crate) fn new(down: Time, torn: Option<u64>) -> PowerFailureAction {
        PowerFailureAction {
            down: down.duration(),
            torn,
            only_contents: false,
            before: ProcessSnapshot::default(),
            counters: DiskCounters::default(),
            is_triggered: false,
            call: None,
            silenced: Vec::new(),
        }
    }

    /// Kills the victims, and tells their file layers to discard the unsynced data at the next
    /// start.
    async fn cut(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.silenced = outbound_links(ctx);
        ctx.links().change(&both_ways(&self.silenced), LinkChange::Cut(CutAction::Drop)).await?;
        ctx.change_victims(NodeChange::Kill).await?;
        self.call = None;
        ctx.links().change(&self.silenced, LinkChange::HalfOpen).await?;

        for node in ctx.victims {
            let done = ctx.disk_report(*node).await.unwrap_or_default().power_failures;
            let cut = PowerFailure {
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

    /// Describes the unsynced data that the victims lost in the power failure. If there was none,
    /// the fault had no effect and we return an error, unless a trigger chose the moment.
    async fn describe_losses(&self, ctx: &FaultContext<'_>) -> Result<Vec<String>, NoEffect> {
        let bytes = self.counters.total(ctx, |now| now.lost_bytes).await;
        let names = self.counters.total(ctx, |now| now.lost_names).await;
        // In a torn write, some unsynced sectors survive.
        let kept = self.counters.total(ctx, |now| now.kept_sectors).await;

        let mut parts = Vec::new();
        let was_all_synced = bytes + names + kept == 0;
        if was_all_synced {
            let nothing = "all data had been synced, so nothing was lost".to_string();
            // A trigger asks what a power failure at that exact moment loses, and "nothing" is a
            // valid result.
            if !self.is_triggered {
                return Err(NoEffect(nothing));
            }
            parts.push(nothing);
        }

        let mut lost = Vec::new();
        for (count, noun) in [(bytes, "byte"), (names, "file name")] {
            if count > 0 {
                lost.push(units::counted(count, &format!("unsynced {noun}")));
            }
        }
        if !lost.is_empty() {
            parts.push(format!("lost {}", lost.join(" and ")));
        }

        parts.extend(files_with_losses(ctx).await);
        if self.torn.is_some() {
            parts.push(format!("{kept} unsynced sectors had reached the disk"));
        }
        Ok(parts)
    }
}

#[async_trait]
impl Action for PowerFailureAction {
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
        let silenced = std::mem::take(&mut self.silenced);
        ctx.links().change(&silenced, LinkChange::EndHalfOpen).await?;
        ctx.links().change(&both_ways(&silenced), LinkChange::Heal(CutAction::Drop)).await?;

        // Restart concurrently: a node may not become ready until a majority is running.
        let restarted = ctx.change_victims(NodeChange::Restart).await;

        // The damage matters most if a node did not come back.
        for node in ctx.victims {
            ctx.record_damage(*node, None).await;
        }
        restarted
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        let replaced = self.before.replacements(ctx).await;
        if let Err(node) = self.counters.growth_of_each(ctx, |now| now.power_failures).await {
            // The power failure is simulated at the next start, so a failed restart is the better
            // explanation.
            replaced?;
            return Err(NoEffect(format!(
                "{node} was killed, but its file layer did not simulate a power failure"
            )));
        }

        // The fault also took effect if a node refuses to start on the remaining data.
        let mut seen = replaced.unwrap_or_else(|NoEffect(refused)| vec![refused]);
        seen.extend(self.describe_losses(ctx).await?);
        Ok(seen.join(", "))
    }
}

/// Returns the links from the victims to their clients, and to all other hosts that they may talk to.
fn outbound_links(ctx: &FaultContext<'_>) -> Vec<Link> {
    let hosts: BTreeSet<NodeId> =
        ctx.layout().link_ends.clone().into_iter().chain(ctx.layout().services.clone()).collect();

    let mut links = Vec::new();
    for &victim in ctx.victims {
        let others = hosts.iter().filter(|host| **host != victim);
        links.extend(others.map(|host| Link::peers(victim, *host)));
        links.push(Link::to_clients(victim));
    }
    links
}

fn both_ways(links: &[Link]) -> Vec<Link> {
    let both: BTreeSet<Link> = links.iter().flat_map(|link| [*link, link.reverse()]).collect();
    both.into_iter().collect()
}

/// Lists the victims' files that lost bytes or their directory entry.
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
