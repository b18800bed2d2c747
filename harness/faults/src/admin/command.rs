//! The `command` fault: one user-supplied command breaks something, and another heals it.
//!
//! For example, `inject` may add a firewall rule, `heal` remove it, and `proof` test whether the
//! rule exists. We then require `proof` to fail before the fault, succeed during it, and fail again
//! after the heal.
//!
//! If one of these commands breaks, that is an environment error, never a finding about the store.

use std::time::Duration;

use anyhow::{bail, ensure};
use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_config::Problem;
use splitbrain_history::operation::NodeId;
use splitbrain_history::seed::Stream;
use splitbrain_record::OnData;
use splitbrain_results::secret;
use splitbrain_targets::template;

use crate::{
    Action, ClusterView, Evidence, Fault, FaultContext, Needs, NoEffect, ResolvedFault, Resource,
    Selector, Skip, VictimKinds,
};

/// How often we rerun `proof` after `heal`, until it fails.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A shell's exit codes for a command that it cannot execute or find (POSIX, "Exit Status for
/// Commands").
const NOT_EXECUTED: [u16; 2] = [126, 127];

/// Runs your own commands to break something and to heal it.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct CommandFault {
    /// The nodes for which the commands run.
    pub node: Selector,
    /// The command that injects the fault, run once for each victim.
    pub inject: String,
    /// The command that heals the fault, run once for each victim.
    pub heal: Option<String>,
    /// A command that succeeds only while the fault is active. Without it, the fault counts only if
    /// clients notice a failover.
    pub proof: Option<String>,
    /// Whether the commands may destroy synced data. The invariants are then not checked after them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub destroys_data: bool,
}

impl Fault for CommandFault {
    fn examples() -> Vec<Self> {
        // Only the user knows which commands make sense.
        Vec::new()
    }

    fn needs(&self) -> Needs {
        let CommandFault { inject, heal, proof, .. } = self.clone();
        let lines = [("inject", Some(inject)), ("proof", proof), ("heal", heal)];
        Needs {
            commands: lines.into_iter().filter_map(|(key, line)| Some((key, line?))).collect(),
            client_evidence: self.proof.is_none(),
            data: self.destroys_data.then_some(OnData::DestroyedByCommand),
            victims: VictimKinds::Processes,
            holds: Resource::ProcessesAndDisk,
            ..Needs::default()
        }
    }

    fn describe(&self) -> String {
        format!("{} by `{}`", self.node, self.inject)
    }

    fn validate(&self, _nodes: u16) -> Vec<Problem> {
        let mut problems = Vec::new();
        if self.proof.is_some() && self.heal.is_none() {
            let message = "a `proof` must fail again after the fault, which needs `heal`";
            let help = "add `heal`, or leave out `proof`";
            problems.push(Problem::at(&["proof"], message).with_help(help));
        }
        problems
    }

    fn resolve(&self, view: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let action =
            CommandAction { command: self.clone(), injected: Vec::new(), contradiction: None };
        Ok(ResolvedFault::new(self.node.pick(view, rng)?, action))
    }
}

struct CommandAction {
    command: CommandFault,
    /// The victims for which `inject` was started.
    injected: Vec<NodeId>,
    /// The first `proof` result that casts doubt on the fault's effect.
    contradiction: Option<String>,
}

/// Runs the command `line` for a node, and fails if it exits with an error. `key` is the command's
/// YAML key, such as `inject`, for error messages.
async fn run(ctx: &FaultContext<'_>, node: NodeId, key: &str, line: &str) -> anyhow::Result<()> {
    let (status, text) = ctx.run(node, line).await?;
    if status == 0 {
        return Ok(());
    }

    let failure = format!("`{key}: {line}` failed for {node} with exit code {status}");
    // Errors are saved to disk, so keep the output out of them. Masking only recognizes whole
    // values: with `--inject` the value is an entire script, and we would miss a password that the
    // script prints.
    if template::names(line).iter().any(|name| name.starts_with(template::ENVIRONMENT)) {
        tracing::warn!("`{key}` printed: {}", secret::masked(&text));
        bail!(
            "the {key} command failed with exit code {status}; its output is not saved, because it may contain a secret"
        );
    }
    bail!("{failure}: {text}")
}

impl CommandAction {
    /// Runs `proof` for every victim, and records a failure as a contradiction.
    async fn prove(&mut self, ctx: &FaultContext<'_>, when: &str) -> anyhow::Result<()> {
        let Some(proof) = &self.command.proof else { return Ok(()) };
        for node in ctx.victims {
            let status = ctx.probe(*node, proof).await?;
            let failed = || format!("`{proof}` failed on {node} with exit code {status} {when}");
            ensure!(!NOT_EXECUTED.contains(&status), "the proof cannot be executed: {}", failed());
            if status != 0 {
                self.contradiction.get_or_insert_with(failed);
            }
        }
        Ok(())
    }

    /// Heals one victim, and waits until the proof fails again.
    async fn heal_node(
        &self,
        ctx: &FaultContext<'_>,
        node: NodeId,
        heal: &str,
    ) -> anyhow::Result<()> {
        let healed = run(ctx, node, "heal", heal).await;
        healed.and(ctx.set_cleanup(node, None).await)?;

        let Some(proof) = &self.command.proof else { return Ok(()) };
        let deadline = tokio::time::Instant::now() + ctx.layout().timeouts.settle;
        // A proof that failed to detect the fault cannot detect its end either.
        while self.contradiction.is_none() && ctx.probe(node, proof).await? == 0 {
            if tokio::time::Instant::now() > deadline {
                bail!("`heal: {heal}` did not heal {node}: the proof `{proof}` still succeeds");
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

#[async_trait]
impl Action for CommandAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        // The proof must fail before the fault.
        for node in ctx.victims {
            if let Some(proof) = &self.command.proof
                && ctx.probe(*node, proof).await? == 0
            {
                self.contradiction.get_or_insert(format!(
                    "`{proof}` already succeeded before the fault on {node}, so it proves nothing"
                ));
            }
        }

        for node in ctx.victims {
            ctx.set_cleanup(*node, self.command.heal.as_deref()).await?;
            self.injected.push(*node);
            run(ctx, *node, "inject", &self.command.inject).await?;
        }
        self.prove(ctx, "during the fault").await
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        let Some(heal) = self.command.heal.clone() else { return Ok(()) };

        // Heal every victim even after an error.
        let mut healed = self.prove(ctx, "before the heal").await;
        for node in &self.injected {
            healed = healed.and(self.heal_node(ctx, *node, &heal).await);
        }

        if let Err(error) = &healed {
            self.contradiction.get_or_insert(error.to_string());
        }
        healed
    }

    async fn evidence(&self, _ctx: &FaultContext<'_>) -> Evidence {
        match (&self.contradiction, &self.command.proof) {
            (Some(contradiction), _) => Err(NoEffect::new(contradiction)),
            (None, Some(proof)) => Ok(format!(
                "`{proof}` failed before the fault, succeeded during it and failed after the heal"
            )),
            // The judge replaces this text with what the clients observed.
            (None, None) => Ok("`inject` succeeded".to_string()),
        }
    }
}
