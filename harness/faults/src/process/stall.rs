//! The `stall` fault: pauses a process when one of its threads enters a function, and resumes that
//! thread later than the rest. This widens a race between threads to the length of an election.
//!
//! For example, a leader's thread checks that it still leads, and we stall it as it enters
//! `append`. Another node is elected during the pause. The other threads resume first and learn
//! about the new leader, but the stalled thread then appends based on its outdated check.

use std::collections::BTreeMap;

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::units::Time;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_testbed::NodeChange;
use splitbrain_tracer::{self as tracer, FunctionPattern};

use crate::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, NoEffect,
    Prerequisite, Problem, ResolvedFault, Resource, Selector, Skip,
};

/// The maximum for `late` and `within`. We need a limit because neither wait is cut short when the
/// load ends.
const WAIT_MAX: Time = Time::from_secs(10);

/// Stops a thread as it enters a function, and freezes the rest of its process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Stall {
    /// The nodes in which a thread is stalled.
    pub node: Selector,
    /// The function's name, or part of it, with `*` as a wildcard.
    pub function: FunctionPattern,
    /// How much later than the others the thread continues, up to 10s.
    #[serde(default = "Stall::default_late")]
    pub late: Time,
    /// The longest wait for a thread to enter the function, up to 10s.
    #[serde(default = "Stall::default_within")]
    pub within: Time,
}

impl Stall {
    fn default_late() -> Time {
        Time::from_millis(200)
    }

    fn default_within() -> Time {
        Time::from_secs(2)
    }
}

impl Fault for Stall {
    fn examples() -> Vec<Self> {
        Vec::new()
    }

    fn prerequisite() -> Option<Prerequisite> {
        Some(Prerequisite::Feature(Feature::Stalls))
    }

    fn needs(&self) -> Needs {
        Needs {
            blocks_clients: true,
            holds: Resource::Scheduling,
            ends_early: true,
            ..Needs::from_features(&[Feature::Stalls])
        }
    }

    fn describe_parameters(&self) -> Vec<String> {
        vec![format!("at {}", self.function), format!("{} late", self.late)]
    }

    fn validate(&self, _nodes: u16) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (key, time) in [("late", self.late), ("within", self.within)] {
            if time.is_zero() || time > WAIT_MAX {
                let message = format!("`{key}` is out of range: 1ms to {WAIT_MAX}");
                problems.push(Problem::at(&[key], message).with_help("remove it for the default"));
            }
        }
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let action = StallAction { fault: self.clone(), stalls: BTreeMap::new() };
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, action))
    }
}

struct StallAction {
    fault: Stall,
    /// The latest observation for each victim that had a thread stalled.
    stalls: BTreeMap<NodeId, tracer::Stall>,
}

impl StallAction {
    async fn observe(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        for node in ctx.victims {
            if let Some(stall) = ctx.stall(*node).await? {
                self.stalls.insert(*node, stall);
            }
        }
        Ok(())
    }

    fn evidence_for(&self, node: NodeId) -> Evidence {
        let Some(stall) = self.stalls.get(&node) else {
            let Stall { function, within, .. } = &self.fault;
            return Err(NoEffect(format!(
                "no thread of {node} entered {function} within {within}"
            )));
        };

        let tracer::Stall { thread, function, others, stopped } = stall;
        Ok(format!(
            "thread {thread} of {node} stopped on entering {function}, and {stopped} of {others} \
             other threads with it"
        ))
    }
}

#[async_trait]
impl Action for StallAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        let Stall { function, within, .. } = &self.fault;
        ctx.change_victims(NodeChange::Stall(function.clone(), within.duration())).await?;
        self.observe(ctx).await
    }

    async fn sustain(
        &mut self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        if !self.stalls.is_empty() {
            period.end().await;
        }
        self.observe(ctx).await
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        ctx.change_victims(NodeChange::EndStall(self.fault.late.duration())).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        let mut lines = Vec::new();
        for &node in ctx.victims {
            lines.push(self.evidence_for(node)?);
        }
        Ok(lines.join("; "))
    }
}
