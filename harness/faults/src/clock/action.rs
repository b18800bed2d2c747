//! The action shared by all clock faults. It skews the victims' clocks, and checks that each
//! victim's server actually reads a skewed clock.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use splitbrain_config::units::Time;
use splitbrain_history::operation::NodeId;
use splitbrain_testbed::NodeChange;
use splitbrain_tracer::{ClockKind, Skew};

use crate::{Action, ActivePeriod, Evidence, FaultContext, Feature, Needs, NoEffect, Resource};

/// How often we check each victim. One check at the end isn't enough, because the server may be
/// down by then.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Returns what a fault with this skew needs.
pub(super) fn needs(skew: Skew) -> Needs {
    Needs { skew, holds: Resource::Clock, ..Needs::from_features(&[Feature::FalseClocks]) }
}

pub(super) struct SkewAction {
    skew: Skew,
    /// The skewed clocks that each victim has read.
    read: BTreeMap<NodeId, Vec<ClockKind>>,
    /// For each victim that bypassed the skew, the source from which it read the real time.
    unshifted: BTreeMap<NodeId, String>,
}

impl SkewAction {
    pub(super) fn new(skew: Skew) -> SkewAction {
        SkewAction { skew, read: BTreeMap::new(), unshifted: BTreeMap::new() }
    }

    /// Records which skewed clocks each victim has read so far.
    async fn check(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        let wrong: Vec<ClockKind> =
            ClockKind::ALL.into_iter().filter(|clock| self.skew.affects(*clock)).collect();

        for node in ctx.victims {
            let read = self.read.entry(*node).or_default();
            let seen = ctx.clocks_read(*node).await?;
            let is_read = |clock: &ClockKind| {
                read.contains(clock) || (seen.skew == self.skew && seen.clocks.contains(clock))
            };
            *read = wrong.iter().copied().filter(is_read).collect();
            self.unshifted.extend(seen.unshifted.map(|source| (*node, source)));
        }
        Ok(())
    }

    fn evidence_for(&self, node: NodeId) -> Evidence {
        if let Some(source) = self.unshifted.get(&node) {
            return Err(NoEffect(format!(
                "{node} read the real time from {source}, which clock faults cannot shift"
            )));
        }

        let clocks = match self.read.get(&node).map(Vec::as_slice) {
            None | Some([]) => {
                return Err(NoEffect(format!("{node}'s server never read a skewed clock")));
            }
            Some([clock]) => format!("its {clock} clock"),
            Some(_) => "both clocks".to_string(),
        };
        Ok(format!("{node} read {clocks} {}", describe(self.skew)))
    }
}

#[async_trait]
impl Action for SkewAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        ctx.change_victims(NodeChange::Clocks(self.skew)).await
    }

    async fn sustain(
        &mut self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        while period.continues_after(CHECK_INTERVAL).await {
            self.check(ctx).await?;
        }
        self.check(ctx).await
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        ctx.change_victims(NodeChange::Clocks(Skew::None)).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        let mut lines = Vec::new();
        for &node in ctx.victims {
            lines.push(self.evidence_for(node)?);
        }
        Ok(lines.join(", "))
    }
}

fn describe(skew: Skew) -> String {
    let time = |millis: u128| Time::from_millis(millis as u32);
    match skew {
        Skew::None => "without an error".to_string(),
        Skew::WallOffset(millis @ 0..) => format!("{} ahead", time(millis.unsigned_abs().into())),
        Skew::WallOffset(millis) => format!("{} behind", time(millis.unsigned_abs().into())),
        Skew::SteadyJump(by) => format!("{} ahead", time(by.as_millis())),
        Skew::Rate(percent) | Skew::WallRate(percent) => {
            format!("at {percent} % of normal speed")
        }
        Skew::Strobe { by, .. } => format!("in a strobe of {}", time(by.as_millis())),
    }
}
