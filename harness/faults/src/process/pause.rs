//! The `pause` fault: SIGSTOP, then SIGCONT.

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_testbed::NodeChange;

use crate::process::one_command::OneCommandAction;
use crate::{
    Action, ClusterView, Evidence, Fault, FaultContext, Feature, Needs, NoEffect, ResolvedFault,
    Resource, Selector, Skip, VictimKinds,
};

/// Freezes nodes with SIGSTOP, and resumes them with SIGCONT.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Pause {
    /// The nodes to pause.
    pub node: Selector,
}

impl Fault for Pause {
    fn examples() -> Vec<Self> {
        Selector::ROLES.map(|node| Pause { node }).into()
    }

    fn needs(&self) -> Needs {
        Needs {
            blocks_clients: true,
            victims: VictimKinds::Processes,
            holds: Resource::Scheduling,
            ..Needs::from_features(&[Feature::Pause])
        }
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let victims = self.node.pick(view, rng)?;
        if let Some(action) = OneCommandAction::for_selector(&self.node, false, view, rng) {
            return Ok(ResolvedFault::new(victims, action));
        }
        Ok(ResolvedFault::new(victims, PauseAction::default()))
    }
}

#[derive(Default)]
struct PauseAction {
    /// One observation per victim after the pause, followed by one per victim before the resume.
    observations: Vec<Observation>,
    /// Whether a user's command made the observations.
    is_from_command: bool,
}

/// The state of a victim's processes at one moment.
struct Observation {
    node: NodeId,
    /// When we observed the victim, as a phrase that ends a message.
    when: &'static str,
    /// How many processes the victim had.
    count: usize,
    /// How many of the victim's processes were not stopped.
    running: usize,
}

impl Observation {
    /// Verifies that the victim had processes, and that all of them were stopped.
    fn check_stopped(&self) -> Result<(), NoEffect> {
        let Observation { node, when, count, running } = *self;
        if count > 0 && running == 0 {
            return Ok(());
        }
        Err(NoEffect(match count {
            0 | 1 => format!("{node} was not stopped {when}"),
            _ => format!("{running} of {count} processes of {node} were not stopped {when}"),
        }))
    }
}

impl PauseAction {
    async fn observe(&mut self, ctx: &FaultContext<'_>, when: &'static str) {
        for node in ctx.victims {
            let processes = ctx.processes(*node).await;
            self.is_from_command |= processes.iter().any(|process| process.is_from_command());
            let running = processes.iter().filter(|process| !process.is_stopped).count();
            self.observations.push(Observation {
                node: *node,
                when,
                count: processes.len(),
                running,
            });
        }
    }
}

#[async_trait]
impl Action for PauseAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        ctx.change_victims(NodeChange::Pause).await?;
        self.observe(ctx, "after the pause began").await;
        Ok(())
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.observe(ctx, "before the resume").await;
        ctx.change_victims(NodeChange::Resume).await
    }

    async fn evidence(&self, ctx: &FaultContext<'_>) -> Evidence {
        for observation in &self.observations {
            observation.check_stopped()?;
        }

        let mut names = Vec::new();
        for Observation { node, count, .. } in &self.observations[..ctx.victims.len()] {
            names.push(match count {
                1 => node.to_string(),
                _ => format!("{node} ({count} processes)"),
            });
        }
        let witness = if self.is_from_command { "the `paused` command" } else { "the kernel" };
        Ok(format!("{witness} reported {} as stopped", names.join(", ")))
    }
}
