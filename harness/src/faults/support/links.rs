//! Faults of links that are no partition: which links they reach, those of some nodes, and what
//! is done to links to make them slow.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use rand_xoshiro::rand_core::Rng;
use splitbrain_reports::record::Link;
use splitbrain_workloads::operation::NodeId;
use splitbrain_workloads::seed::Stream;

use super::traffic::{Counters, each_part};
use crate::faults::network::partition::links_of;
use crate::faults::{
    Action, ClusterView, Direction, Evidence, FaultContext, ResolvedFault, Scope, Selector, Skip,
};
use crate::testbed::network::{DelayStats, LinkProfile};

/// Links of nodes, by direction and scope. Not written itself: its parts are keys of a fault.
#[derive(Clone, Debug)]
pub(crate) struct Reach {
    /// Whose links.
    pub(crate) node: Selector,
    /// Which direction, as the nodes see it; both where it is not said.
    pub(crate) direction: Option<Direction>,
    /// To whom.
    pub(crate) scope: Scope,
}

impl Reach {
    pub(crate) fn describe(&self) -> String {
        let direction = self.direction.map(|direction| format!(" {direction}"));
        format!("{}{}{}", self.node, direction.unwrap_or_default(), self.scope.words())
    }

    /// The victims and their links, both sorted.
    pub(crate) fn resolve(
        &self,
        view: &ClusterView,
        rng: &mut Stream,
    ) -> Result<(Vec<NodeId>, Vec<Link>), Skip> {
        let victims = self.node.pick(view, rng)?;
        let links = links_of(&view.nodes, &victims, self.direction, self.scope);
        Ok((victims, links))
    }

    /// The fault that makes these links slow, and judges what was seen of it.
    pub(crate) fn slowed(
        &self,
        shape: LinkProfile,
        judge: Judge,
        view: &ClusterView,
        rng: &mut Stream,
    ) -> Result<ResolvedFault, Skip> {
        let (victims, links) = self.resolve(view, rng)?;
        let slowing = Slowing {
            shape: LinkProfile { seed: rng.next_u64(), ..shape },
            judge,
            before: Counters::default(),
            began: Instant::now(),
            seen: Err("nothing was measured".to_string()),
            hit: Vec::new(),
            lasted: Duration::ZERO,
        };
        Ok(ResolvedFault { links, ..ResolvedFault::new(victims, slowing) })
    }
}

/// Makes links slow and says what was seen of it: `delay` and `bandwidth`.
struct Slowing {
    shape: LinkProfile,
    judge: Judge,
    before: Counters,
    began: Instant,
    /// What all links together showed, and how many bytes passed them in all; or why that proves
    /// nothing.
    seen: Result<(DelayStats, u64), String>,
    /// The links on which something was slowed.
    hit: Vec<Link>,
    lasted: Duration,
}

/// Bytes that may pass a link above its limit, since the proxy had read them when it began: what
/// one read takes from each of a few connections.
const UNDER_WAY: f64 = 256.0 * 1024.0;

/// What is to be said of chunks and ends that were slowed for so long; there was at least one.
pub(crate) type Judge = fn(&LinkProfile, DelayStats, Duration) -> Evidence;

impl Slowing {
    fn look(&mut self, site: &FaultContext<'_>) -> Result<(DelayStats, u64), String> {
        let mut all = DelayStats::default();
        let mut passed = 0;
        for (link, since) in self.before.since(site)? {
            if let Some(limit) = self.shape.bytes_per_second
                && since.passed as f64 > limit as f64 * self.lasted.as_secs_f64() + UNDER_WAY
            {
                return Err(format!("{} bytes passed on {link}, above the limit", since.passed));
            }
            let was_hit = match self.shape.close.is_zero() {
                true => since.slowed.chunks > 0,
                // Clients keep their connections for a whole run, so there may be no end to delay.
                false => since.slowed.ends > 0 || !link.is_between_nodes() && since.passed > 0,
            };
            if was_hit {
                self.hit.push(link);
            }
            all.add(since.slowed);
            passed += since.passed;
        }
        Ok((all, passed))
    }
}

#[async_trait]
impl Action for Slowing {
    async fn inject(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        site.shape(site.links, self.shape).await?;
        self.before = Counters::look(site, site.links);
        self.began = Instant::now();
        Ok(())
    }

    async fn undo(&mut self, site: &FaultContext<'_>) -> anyhow::Result<()> {
        self.lasted = self.began.elapsed();
        self.seen = self.look(site);
        site.unshape(site.links, self.shape).await
    }

    fn effect(&self, site: &FaultContext<'_>) -> Evidence {
        match self.seen.clone()? {
            (DelayStats { chunks: 0, ends: 0, .. }, 0) => {
                Err("no bytes were sent on the links".to_string())
            }
            (DelayStats { chunks: 0, ends: 0, .. }, passed) => {
                Err(format!("{passed} bytes passed, and none were delayed"))
            }
            (slowed, _) => {
                let seen = (self.judge)(&self.shape, slowed, self.lasted)?;
                each_part(
                    site,
                    site.links,
                    |link| self.hit.contains(&link),
                    "nothing was delayed",
                )?;
                Ok(seen)
            }
        }
    }
}
