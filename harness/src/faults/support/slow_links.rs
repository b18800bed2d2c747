//! The action of `delay` and `bandwidth`: a link profile is applied to some links.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use rand_xoshiro::rand_core::Rng;
use splitbrain_workloads::seed::Stream;

use super::links::LinkSelection;
use super::traffic::{LinkCounters, check_every_part};
use crate::faults::{Action, ClusterView, Evidence, FaultContext, ResolvedFault, Skip};
use crate::testbed::LinkChange;
use crate::testbed::network::{DelayStats, LinkProfile};
use splitbrain_reports::record::Link;

impl LinkSelection<'_> {
    /// Resolves to an action that applies `profile` to these links.
    pub(crate) fn slow_down(
        &self,
        profile: LinkProfile,
        evaluate: EvidenceFn,
        view: &ClusterView,
        rng: &mut Stream,
    ) -> Result<ResolvedFault, Skip> {
        let (victims, links) = self.resolve(view, rng)?;
        let action = SlowLinksAction {
            profile: LinkProfile { seed: rng.next_u64(), ..profile },
            evaluate,
            before: LinkCounters::default(),
            began: Instant::now(),
            stats: Err("nothing was measured".to_string()),
            hit: Vec::new(),
            lasted: Duration::ZERO,
        };
        Ok(ResolvedFault { links, ..ResolvedFault::new(victims, action) })
    }
}

struct SlowLinksAction {
    profile: LinkProfile,
    evaluate: EvidenceFn,
    before: LinkCounters,
    began: Instant,
    /// The delay statistics and the bytes passed, summed over all links, or the reason why they
    /// prove nothing.
    stats: Result<(DelayStats, u64), String>,
    /// The links on which traffic was delayed.
    hit: Vec<Link>,
    lasted: Duration,
}

/// The bytes by which a link may exceed its bandwidth limit: the proxy may have read one buffer
/// from each of a few connections before the fault started.
const IN_FLIGHT_BYTES: f64 = 256.0 * 1024.0;

/// Judges the delay statistics of a fault that lasted for the given time. At least one chunk was delayed.
pub(crate) type EvidenceFn = fn(&LinkProfile, DelayStats, Duration) -> Evidence;

impl SlowLinksAction {
    fn measure(&mut self, ctx: &FaultContext<'_>) -> Result<(DelayStats, u64), String> {
        let mut all = DelayStats::default();
        let mut passed = 0;
        for (link, since) in self.before.since(ctx)? {
            if let Some(limit) = self.profile.bytes_per_second
                && since.passed as f64 > limit as f64 * self.lasted.as_secs_f64() + IN_FLIGHT_BYTES
            {
                return Err(format!("{} bytes passed on {link}, above the limit", since.passed));
            }
            if since.slowed.chunks > 0 {
                self.hit.push(link);
            }
            all += since.slowed;
            passed += since.passed;
        }
        Ok((all, passed))
    }
}

#[async_trait]
impl Action for SlowLinksAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        ctx.links().change(ctx.links, LinkChange::AddProfile(self.profile)).await?;
        self.before = LinkCounters::read(ctx, ctx.links);
        self.began = Instant::now();
        Ok(())
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.lasted = self.began.elapsed();
        self.stats = self.measure(ctx);
        ctx.links().change(ctx.links, LinkChange::RemoveProfile(self.profile)).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        match self.stats.clone()? {
            (DelayStats { chunks: 0, .. }, 0) => Err("no bytes were sent on the links".to_string()),
            (DelayStats { chunks: 0, .. }, passed) => {
                Err(format!("{passed} bytes passed, and none were delayed"))
            }
            (slowed, _) => {
                let stats = (self.evaluate)(&self.profile, slowed, self.lasted)?;
                check_every_part(
                    ctx,
                    ctx.links,
                    |link| self.hit.contains(&link),
                    "nothing was delayed",
                )?;
                Ok(stats)
            }
        }
    }
}
