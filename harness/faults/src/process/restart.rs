//! The `restart` step: nodes are shut down and started one after the other, possibly with other
//! settings.
//!
//! For example, `restart: { node: all, set: { version: "3.5" } }` is a rolling upgrade. The new
//! settings last, so every later fault and the audit meet the new version.

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_config::is_default;
use splitbrain_config::units::Time;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_targets::Settings;
use splitbrain_testbed::{Configuration, NodeChange, Program};

use super::stop::evidence_of_restarts;
use crate::support::process_snapshot::ProcessSnapshot;
use crate::support::restart_order;
use crate::{
    Action, ActivePeriod, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, NoEffect,
    Problem, ResolvedFault, Resource, Selector, Skip,
};

/// Restarts nodes gracefully, one after the other, the leader last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Restart {
    /// The nodes to restart.
    pub node: Selector,
    /// The target's settings to change on these nodes for good, such as `version` or `program`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub set: Settings,
    /// Whether each node comes back at another IP address, under the same host name.
    #[serde(default, rename = "new-address", skip_serializing_if = "is_default")]
    pub new_address: bool,
    /// How long each node stays down.
    #[serde(default, skip_serializing_if = "is_default")]
    pub down: Time,
    /// The wait between a restarted node's first response and stopping the next node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub apart: Time,
    /// The nodes that are restarted first, in this order: names, `leader` or `follower`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub order: Vec<Selector>,
}

impl Fault for Restart {
    fn examples() -> Vec<Self> {
        let pause = Time::from_millis(50);
        let set = Settings::new();
        vec![Restart {
            node: Selector::All,
            set,
            new_address: false,
            down: pause,
            apart: pause,
            order: Vec::new(),
        }]
    }

    fn needs(&self) -> Needs {
        let features: &[Feature] =
            match (self.set.is_empty(), restart_order::needs_leader(&self.order)) {
                (_, false) if self.new_address => &[Feature::OwnProcesses, Feature::Packets],
                (_, true) if self.new_address => {
                    &[Feature::OwnProcesses, Feature::Packets, Feature::Leader]
                }
                (true, false) => &[Feature::Supervision],
                (true, true) => &[Feature::Supervision, Feature::Leader],
                (false, false) => &[Feature::OwnProcesses],
                (false, true) => &[Feature::OwnProcesses, Feature::Leader],
            };
        Needs {
            settings: self.set.clone(),
            holds: Resource::Processes,
            ends_early: true,
            ..Needs::from_features(features)
        }
    }

    fn describe_parameters(&self) -> Vec<String> {
        let mut parameters = Vec::new();
        for (name, value) in &self.set {
            parameters.push(if value.is_empty() {
                format!("default {name}")
            } else {
                format!("{name}={value}")
            });
        }
        parameters.extend(self.new_address.then(|| "new address".to_string()));
        [parameters, restart_order::describe_parameters(&self.order)].concat()
    }

    fn validate(&self, nodes: u16) -> Vec<Problem> {
        restart_order::problems(&self.order, &self.node, nodes)
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let victims = self.node.pick(view, rng)?;
        let first = restart_order::resolve(&self.order, &victims, view, rng)?;
        let mut rest = view.leader_last(&victims);
        rest.retain(|node| !first.contains(node));

        let action =
            RestartAction { step: self.clone(), order: [first, rest].concat(), seen: Vec::new() };
        Ok(ResolvedFault::new(victims, action))
    }
}

struct RestartAction {
    step: Restart,
    order: Vec<NodeId>,
    /// The evidence for each node so far.
    seen: Vec<Evidence>,
}

impl RestartAction {
    async fn restart(
        &self,
        ctx: &FaultContext<'_>,
        node: NodeId,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<Evidence> {
        let old_process = ProcessSnapshot::take(ctx, &[node]).await;
        let old = self.identify(ctx, node).await?;

        ctx.change(node, NodeChange::Terminate).await?;
        let Some(exit) = ctx.exit(node).await else {
            // Two processes must not share a data directory.
            return Ok(Err(NoEffect(format!("{node} did not exit"))));
        };

        ctx.change(node, NodeChange::Configure(self.step.set.clone())).await?;
        if self.step.new_address {
            ctx.change(node, NodeChange::Move).await?;
        }
        period.continues_after(self.step.down.duration()).await;
        ctx.change(node, NodeChange::Restart).await?;

        let new = self.identify(ctx, node).await?;
        if self.step.new_address && old.configuration.address == new.configuration.address {
            return Ok(Err(NoEffect(format!("{node} kept its address"))));
        }
        let restarted = evidence_of_restarts(&[(node, Some(exit))], &old_process, ctx).await;
        Ok(restarted.and_then(|lines| Ok(lines.concat() + &describe_change(node, &old, &new)?)))
    }

    async fn identify(&self, ctx: &FaultContext<'_>, node: NodeId) -> anyhow::Result<Identity> {
        // Hashing a program takes time, which a plain restart can save.
        if self.step.set.is_empty() && !self.step.new_address {
            return Ok(Identity::default());
        }
        Ok(Identity { configuration: ctx.configuration(node)?, program: ctx.program(node).await })
    }
}

#[async_trait]
impl Action for RestartAction {
    /// All the work happens in `sustain`, so the step counts as active from the first node on.
    async fn inject(&mut self, _ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        Ok(())
    }

    /// Restarts every node. If the period ends first, the remaining nodes follow without pauses.
    async fn sustain(
        &mut self,
        ctx: &FaultContext<'_>,
        period: &mut ActivePeriod,
    ) -> anyhow::Result<()> {
        for node in self.order.clone() {
            if !self.seen.is_empty() {
                period.continues_after(self.step.apart.duration()).await;
            }
            let evidence = self.restart(ctx, node, period).await?;
            self.seen.push(evidence);
        }
        Ok(())
    }

    async fn evidence(&self, _ctx: &FaultContext<'_>) -> Evidence {
        let lines: Vec<String> = self.seen.iter().cloned().collect::<Result<_, _>>()?;
        match self.order.get(lines.len()) {
            Some(node) => Err(NoEffect(format!("{node} did not restart"))),
            None => Ok(lines.join("; ")),
        }
    }
}

/// What a node runs, according to its target and according to the kernel.
#[derive(Default)]
struct Identity {
    configuration: Configuration,
    program: Option<Program>,
}

/// Lists the differences after a restart, each preceded by a comma.
fn describe_change(node: NodeId, old: &Identity, new: &Identity) -> Evidence {
    let before = &old.configuration;
    let after = &new.configuration;
    if before.settings != after.settings && before.inputs == after.inputs {
        return Err(NoEffect(format!(
            "the new settings don't change {node}'s command line, environment or files"
        )));
    }

    let mut text = String::new();
    if let Some((old, new)) = before.address.zip(after.address).filter(|(old, new)| old != new) {
        text += &format!(", address {old} -> {new}");
    }
    if !before.version.is_empty() {
        text += &format!(", version {} -> {}", before.version, after.version);
    }
    for (name, value) in &after.settings {
        let previous = before.settings.get(name).map_or("unset", String::as_str);
        if previous != value && *value != after.version {
            text += &format!(", {name} {previous} -> {value}");
        }
    }
    if let (Some(old), Some(new)) = (&old.program, &new.program)
        && old.sha256 != new.sha256
    {
        text += &format!(", sha256 {:.12} -> {:.12}", old.sha256, new.sha256);
    }
    Ok(text)
}
