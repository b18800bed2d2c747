//! The `kill` fault: SIGKILL, then a restart on the same data.

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::is_default;
use splitbrain_config::units::Time;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_testbed::{HeldCall, NodeChange};

use crate::process::one_command::OneCommandAction;
use crate::support::process_snapshot::ProcessSnapshot;
use crate::support::restart_order;
use crate::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, NoEffect,
    Problem, ResolvedFault, Resource, Selector, Skip, VictimKinds,
};

/// Kills nodes with SIGKILL, and restarts them on the same data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Kill {
    /// The nodes to kill.
    pub node: Selector,
    /// The victims that are started before the heal, in this order: names, `leader` or `follower`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub order: Vec<Selector>,
    /// The wait before each start in `order`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub apart: Time,
}

impl Kill {
    /// Creates a kill that restarts all its victims when it is healed.
    pub fn new(node: Selector) -> Kill {
        Kill { node, order: Vec::new(), apart: Time::ZERO }
    }
}

impl Fault for Kill {
    fn examples() -> Vec<Self> {
        [Selector::Leader, Selector::Follower, Selector::Majority, Selector::All]
            .map(Kill::new)
            .into()
    }

    fn needs(&self) -> Needs {
        let features: &[Feature] = if restart_order::needs_leader(&self.order) {
            &[Feature::Kill, Feature::Leader]
        } else {
            &[Feature::Kill]
        };
        Needs {
            blocks_clients: self.order.is_empty(),
            victims: VictimKinds::Processes,
            holds: Resource::Processes,
            kills: true,
            ends_early: !self.order.is_empty(),
            ..Needs::from_features(features)
        }
    }

    fn describe_parameters(&self) -> Vec<String> {
        let mut parameters = restart_order::describe_parameters(&self.order);
        if !self.apart.is_zero() {
            parameters.push(format!("{} apart", self.apart));
        }
        parameters
    }

    fn min_duration(&self, _nodes: u16) -> Time {
        self.order.iter().fold(Time::ZERO, |sum, _| sum.plus(self.apart))
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        let mut problems = Vec::new();
        if self.order.is_empty() && !self.apart.is_zero() {
            let message = "`apart` has no effect without `order`";
            problems.push(Problem::at(&["apart"], message).with_help("add `order: [n2, n1]`"));
        }

        problems.extend(restart_order::problems(&self.order, &self.node, nodes));
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let victims = self.node.pick(view, rng)?;
        if let Some(action) = OneCommandAction::for_selector(&self.node, true, view, rng) {
            return Ok(ResolvedFault::new(victims, action));
        }

        let order = restart_order::resolve(&self.order, &victims, view, rng)?;
        let action = KillAction { order, apart: self.apart, ..KillAction::default() };
        Ok(ResolvedFault::new(victims, action))
    }
}

#[derive(Default)]
pub(crate) struct KillAction {
    order: Vec<NodeId>,
    apart: Time,
    /// The nodes in `order` that we already restarted.
    started: Vec<NodeId>,
    before: ProcessSnapshot,
    /// The victims' processes that survived the kill.
    survivors: Vec<(NodeId, u32)>,
    /// The triggering system call, which we hold until the victims are dead.
    call: Option<HeldCall>,
}

#[async_trait]
impl Action for KillAction {
    fn triggered(&mut self, call: Option<HeldCall>) {
        self.call = call;
    }

    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.before = ProcessSnapshot::take(ctx, ctx.victims).await;
        ctx.change_victims(NodeChange::Kill).await?;
        self.call = None;

        for &node in ctx.victims {
            for process in ctx.processes(node).await {
                // An external node's supervisor may already have replaced its process.
                if !process.is_from_command() || self.before.has(&process) {
                    self.survivors.push((node, process.pid));
                }
            }
        }
        Ok(())
    }

    async fn sustain(
        &mut self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        for &node in &self.order {
            if !period.continues_after(self.apart.duration()).await {
                break;
            }
            ctx.change(node, NodeChange::Start).await?;
            self.started.push(node);
        }
        period.end().await;
        Ok(())
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        // Start all nodes before waiting: a node may not become ready until a majority is running.
        let mut down = ctx.victims.to_vec();
        down.retain(|node| !self.started.contains(node));
        ctx.change_all(&down, NodeChange::Start).await?;
        ctx.change_victims(NodeChange::AwaitReady).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        let seen = self.before.evidence(ctx).await?;
        if let Some((node, pid)) = self.survivors.first() {
            return Err(NoEffect(match pid {
                0 => format!("the `process` command shows that {node} survived the kill"),
                _ => format!("process {pid} of {node} survived the kill"),
            }));
        }
        if let Some(node) = self.order.get(self.started.len()) {
            return Err(NoEffect(format!(
                "the fault ended before {node}'s turn; `for` is too short"
            )));
        }

        if self.started.is_empty() {
            return Ok(seen);
        }
        let started: Vec<String> = self.started.iter().map(NodeId::to_string).collect();
        Ok(format!("{seen}; started before the heal: {}", started.join(", then ")))
    }
}
