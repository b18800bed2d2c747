//! The action behind `delay` and `bandwidth`: applies a link profile to some links.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use rand_xoshiro::rand_core::Rng;
use splitbrain_history::seed::Stream;
use splitbrain_record::Link;
use splitbrain_testbed::LinkChange;
use splitbrain_testbed::network::{DelayStats, LinkProfile};

use super::links::LinkSelection;
use super::traffic::{LinkCounters, check_every_part};
use crate::{Action, ClusterView, Evidence, FaultContext, NoEffect, ResolvedFault, Skip};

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
            stats: Err(NoEffect::new("nothing was measured")),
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
    /// The traffic during the fault, or the reason why it proves nothing.
    stats: Result<TotalTraffic, NoEffect>,
    /// The links on which traffic was delayed.
    hit: Vec<Link>,
    lasted: Duration,
}

/// The traffic during a fault, summed over all of its links.
#[derive(Clone, Copy, Default)]
struct TotalTraffic {
    /// Statistics for the delayed chunks.
    slowed: DelayStats,
    /// The number of bytes that passed.
    passed: u64,
}

/// How many bytes a link may carry beyond its bandwidth limit. The proxy may already have read one
/// buffer from each of a few connections before the fault started.
const IN_FLIGHT_BYTES: f64 = 256.0 * 1024.0;

/// Turns a fault's delay statistics and its duration into evidence. Only called if at least one
/// chunk was delayed.
pub(crate) type EvidenceFn = fn(&LinkProfile, DelayStats, Duration) -> Evidence;

impl SlowLinksAction {
    /// Sums the traffic since the injection, and records the links that had delayed traffic. Fails
    /// if a link exceeded the bandwidth limit.
    fn measure(&mut self, ctx: &FaultContext<'_>) -> Result<TotalTraffic, NoEffect> {
        let mut total = TotalTraffic::default();
        for (link, traffic) in self.before.since(ctx)? {
            if self.exceeds_limit(traffic.passed) {
                return Err(NoEffect(format!(
                    "{} bytes passed on {link}, above the limit",
                    traffic.passed
                )));
            }

            if traffic.slowed.chunks > 0 {
                self.hit.push(link);
            }
            total.slowed += traffic.slowed;
            total.passed += traffic.passed;
        }
        Ok(total)
    }

    /// Returns whether `bytes` is more than one link was allowed to carry during the fault.
    fn exceeds_limit(&self, bytes: u64) -> bool {
        let Some(limit) = self.profile.bytes_per_second else { return false };
        bytes as f64 > limit as f64 * self.lasted.as_secs_f64() + IN_FLIGHT_BYTES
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
        let TotalTraffic { slowed, passed } = self.stats.clone()?;
        if slowed.chunks == 0 {
            return Err(NoEffect(match passed {
                0 => "no bytes were sent on the links".to_string(),
                _ => format!("{passed} bytes passed, and none were delayed"),
            }));
        }

        let seen = (self.evaluate)(&self.profile, slowed, self.lasted)?;
        check_every_part(ctx, ctx.links, |link| self.hit.contains(&link), "nothing was delayed")?;
        Ok(seen)
    }
}
