//! The partition action: cuts and heals the links, once or repeatedly, and collects the evidence.
//!
//! For example, a partition that isolates n1 took effect if nodes tried to send on n1's cut links
//! and not a single byte got through. If nobody sent anything, the partition tested nothing.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use splitbrain_record::{Link, units};
use splitbrain_testbed::LinkChange;
use splitbrain_testbed::network::{CutAction, LinkEvidence};

use super::Flap;
use crate::support::traffic::{LinkCounters, check_every_part, has_carried};
use crate::{Action, ActivePeriod, Evidence, FaultContext, NoEffect};

/// Randomly chooses the links for the next cut.
pub(super) type Redraw = Box<dyn FnMut() -> Vec<Link> + Send + Sync>;

pub(super) struct PartitionAction {
    /// The links in the current or most recent cut.
    cut: Vec<Link>,
    action: CutAction,
    flap: Option<Flap>,
    redraw: Option<Redraw>,
    /// The traffic counters when the current cut started. `None` while the links are healed.
    counters: Option<LinkCounters>,
    stats: CutStats,
}

/// Statistics summed over all cuts.
#[derive(Debug, Default)]
struct CutStats {
    cuts: u32,
    total: LinkEvidence,
    /// Bytes that passed a cut link, by link. Any entry disproves the fault.
    passed: BTreeMap<Link, u64>,
    /// Why we couldn't read the counters, if we couldn't.
    unknown: Option<NoEffect>,
    /// The links that were cut, and the subset on which a sender tried to send.
    cut: BTreeSet<Link>,
    used: BTreeSet<Link>,
}

impl PartitionAction {
    /// Creates an action that cuts `cut`, or the links that `redraw` returns for each cut.
    pub(super) fn new(
        cut: Vec<Link>,
        action: CutAction,
        flap: Option<Flap>,
        redraw: Option<Redraw>,
    ) -> PartitionAction {
        PartitionAction { cut, action, flap, redraw, counters: None, stats: CutStats::default() }
    }

    async fn cut_links(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        if let Some(redraw) = &mut self.redraw {
            self.cut = redraw();
        }

        // Read the counters before the cut, because it may catch the only message in flight right
        // away. Reread `passed` afterwards, because bytes can still get through while we make the
        // cut.
        let mut counters = LinkCounters::read(ctx, &self.cut);
        ctx.links().change(&self.cut, LinkChange::Cut(self.action)).await?;
        counters.update_passed(ctx);
        self.counters = Some(counters);
        Ok(())
    }

    /// Records the current cut's statistics and heals its links. Does nothing if there is no cut.
    async fn heal_links(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        let Some(counters) = self.counters.take() else { return Ok(()) };
        self.stats.cuts += 1;
        match counters.since(ctx) {
            Ok(links) => {
                for (link, stats) in links {
                    self.stats.add(link, stats);
                }
            }
            Err(why) => self.stats.unknown = Some(why),
        }
        ctx.links().change(&self.cut, LinkChange::Heal(self.action)).await
    }
}

impl CutStats {
    /// Adds one link's counters for one cut.
    fn add(&mut self, link: Link, stats: LinkEvidence) {
        self.cut.insert(link);
        if stats.passed > 0 {
            *self.passed.entry(link).or_default() += stats.passed;
        }
        if stats.held + stats.dropped + stats.refused + stats.ports_closed > 0 {
            self.used.insert(link);
        }
        self.total += stats;
    }

    /// Requires that every part of the cut blocked some traffic, and that no bytes got through.
    fn evidence(&self, ctx: &FaultContext<'_>, flap: Option<Flap>) -> Evidence {
        if let Some(why) = &self.unknown {
            return Err(why.clone());
        }
        if let Some((link, passed)) = self.passed.first_key_value() {
            return Err(NoEffect(format!("{passed} bytes passed on {link}")));
        }
        if self.used.is_empty() {
            return Err(NoEffect::new("no bytes were sent on a cut link"));
        }

        // A client that is waiting for a response may send nothing during the whole cut.
        let was_hit = |link: Link| {
            self.used.contains(&link) || (!link.is_between_nodes() && has_carried(ctx, link))
        };
        let cut: Vec<Link> = self.cut.iter().copied().collect();
        check_every_part(ctx, &cut, was_hit, "no bytes were sent on a cut link")?;

        if flap.is_some() && self.cuts < 2 {
            return Err(NoEffect::new("the links were cut only once"));
        }
        Ok(self.describe(flap))
    }

    /// Describes what the cuts did to the traffic, and names the cut links that were idle.
    fn describe(&self, flap: Option<Flap>) -> String {
        let mut text = String::new();
        if flap.is_some() {
            text.push_str(&format!("cut {} times, ", self.cuts));
        }

        let effects = [
            ("dropped", self.total.dropped, "packet"),
            ("held", self.total.held, "byte"),
            ("refused", self.total.refused, "new connection"),
            ("closed", self.total.ports_closed, "used port"),
        ];
        for (verb, count, noun) in effects.into_iter().filter(|(_, count, _)| *count > 0) {
            text.push_str(&format!("{verb} {}, ", units::counted(count, noun)));
        }
        text.push_str("nothing passed");

        let idle: Vec<String> = self.cut.difference(&self.used).map(Link::to_string).collect();
        if !idle.is_empty() {
            text.push_str(&format!("; nothing was sent on {}", idle.join(", ")));
        }
        text
    }
}

#[async_trait]
impl Action for PartitionAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.cut_links(ctx).await
    }

    async fn sustain(
        &mut self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        let Some(flap) = self.flap else {
            period.end().await;
            return Ok(());
        };
        while period.continues_after(flap.cut.duration()).await {
            self.heal_links(ctx).await?;
            if !period.continues_after(flap.healed.duration()).await {
                break;
            }
            self.cut_links(ctx).await?;
        }
        Ok(())
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.heal_links(ctx).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        self.stats.evidence(ctx, self.flap)
    }
}
