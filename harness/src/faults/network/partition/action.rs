//! The action of a partition: cuts and heals its links, once or repeatedly, and collects the
//! evidence.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use splitbrain_reports::record::Link;
use splitbrain_reports::units;

use super::Flap;
use crate::faults::support::traffic::{Counters, each_part, has_carried};
use crate::faults::{Action, ActivePeriod, Evidence, FaultContext};
use crate::testbed::LinkChange;
use crate::testbed::network::{DialPolicy, LinkEvidence};

/// Chooses the links of the next cut at random.
pub(super) type Redraw = Box<dyn FnMut() -> Vec<Link> + Send + Sync>;

pub(super) struct Cutting {
    /// The links of the current or most recent cut.
    cut: Vec<Link>,
    dials: DialPolicy,
    flap: Option<Flap>,
    redraw: Option<Redraw>,
    /// The counters at the start of the current cut. `None` while the links are healed.
    begun: Option<Counters>,
    seen: Seen,
}

/// Statistics summed over all cuts.
#[derive(Debug, Default)]
struct Seen {
    cuts: u32,
    offered: u64,
    dials: u64,
    turned_away: u64,
    /// Bytes that passed a cut link, by link. Any entry disproves the fault.
    passed: BTreeMap<Link, u64>,
    /// The reason why the counters could not be read.
    unknown: Option<String>,
    /// The links that were cut, and the subset on which a sender tried to send.
    cut: BTreeSet<Link>,
    used: BTreeSet<Link>,
}

impl Cutting {
    /// Creates an action that cuts `cut`, or the links that `redraw` returns for each cut.
    pub(super) fn new(
        cut: Vec<Link>,
        dials: DialPolicy,
        flap: Option<Flap>,
        redraw: Option<Redraw>,
    ) -> Cutting {
        Cutting { cut, dials, flap, redraw, begun: None, seen: Seen::default() }
    }

    async fn cut(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        if let Some(redraw) = &mut self.redraw {
            self.cut = redraw();
        }
        site.change_links(&self.cut, LinkChange::Cut(self.dials)).await?;
        self.begun = Some(Counters::look(site, &self.cut));
        Ok(())
    }

    /// Records the statistics of the current cut, if there is one, and heals its links.
    async fn heal(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        let Some(begun) = self.begun.take() else { return Ok(()) };
        self.seen.cuts += 1;
        match begun.since(site) {
            Ok(links) => links.into_iter().for_each(|(link, seen)| self.seen.add(link, seen)),
            Err(why) => self.seen.unknown = Some(why),
        }
        site.change_links(&self.cut, LinkChange::Heal(self.dials)).await
    }
}

impl Seen {
    /// Adds the counters of one link for one cut.
    fn add(&mut self, link: Link, seen: LinkEvidence) {
        self.cut.insert(link);
        if seen.passed > 0 {
            *self.passed.entry(link).or_default() += seen.passed;
        }
        if seen.offered_while_cut + seen.dials_held + seen.dials_turned_away > 0 {
            self.used.insert(link);
        }
        self.offered += seen.offered_while_cut;
        self.dials += seen.dials_held;
        self.turned_away += seen.dials_turned_away;
    }

    /// Requires that bytes were sent on every part of the cut, and that none passed.
    fn effect(&self, site: &FaultContext<'_>, flap: Option<Flap>) -> Evidence {
        if let Some(why) = &self.unknown {
            return Err(why.clone());
        }
        if let Some((link, passed)) = self.passed.first_key_value() {
            return Err(format!("{passed} bytes passed on {link}"));
        }
        if self.used.is_empty() {
            return Err("no bytes were sent on a cut link".to_string());
        }
        // A client that is waiting for a response may send nothing during the whole cut.
        let was_hit = |link: Link| {
            self.used.contains(&link) || !link.is_between_nodes() && has_carried(site, link)
        };
        let cut: Vec<Link> = self.cut.iter().copied().collect();
        each_part(site, &cut, was_hit, "no bytes were sent on a cut link")?;
        if flap.is_some() && self.cuts < 2 {
            return Err("the links were cut only once".to_string());
        }
        let mut text = String::new();
        if flap.is_some() {
            text.push_str(&format!("cut {} times, ", self.cuts));
        }
        text.push_str(&format!("held {}", units::counted(self.offered, "byte")));
        if self.dials > 0 {
            text.push_str(&format!(" and {}", units::counted(self.dials, "new connection")));
        }
        if self.turned_away > 0 {
            let turned_away = units::counted(self.turned_away, "new connection");
            text.push_str(&format!(", refused {turned_away}"));
        }
        text.push_str(", nothing passed");
        let idle: Vec<String> = self.cut.difference(&self.used).map(Link::to_string).collect();
        if !idle.is_empty() {
            text.push_str(&format!("; nothing was sent on {}", idle.join(", ")));
        }
        Ok(text)
    }
}

#[async_trait]
impl Action for Cutting {
    async fn inject(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        self.cut(site).await
    }

    async fn sustain(
        &mut self,
        site: &FaultContext<'_>,
        force: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        let Some(flap) = self.flap else {
            force.end().await;
            return Ok(());
        };
        while force.lasts(flap.cut.duration()).await {
            self.heal(site).await?;
            if !force.lasts(flap.healed.duration()).await {
                break;
            }
            self.cut(site).await?;
        }
        Ok(())
    }

    async fn undo(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        self.heal(site).await
    }

    async fn effect(&self, site: &FaultContext<'_>) -> Evidence {
        self.seen.effect(site, self.flap)
    }
}
