//! The `client` fault: kills, pauses or cuts off one running command of the user's workload.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use glob::Pattern;
use rand::seq::SliceRandom as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use splitbrain_history::seed::Stream;
use splitbrain_testbed::command_client::{CommandClient, RunningCommand};
use splitbrain_testbed::local::process::ProcessError;
use tokio::sync::OwnedMutexGuard;

use crate::faults::{
    Action, ClusterView, Evidence, Fault, FaultContext, HasSelector, MAX_WAIT, Needs,
    ResolvedFault, Skip,
};

const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Kills, pauses or cuts off one running driver command of your own workload.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Client {
    /// What happens to the command.
    pub action: ClientAction,
    /// A glob pattern for the command's name, such as `*worker*`. By default any driver.
    pub command: Option<String>,
}

/// What happens to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ClientAction {
    /// It gets SIGKILL, with its children.
    Kill,
    /// It gets SIGSTOP, with its children, and SIGCONT at the heal.
    Pause,
    /// It keeps running, but its connections carry nothing until the heal.
    CutOff,
}

impl Client {
    /// Returns whether the fault may hit the command with this name.
    pub fn matches(&self, name: &str) -> bool {
        Pattern::new(self.command.as_deref().unwrap_or("*"))
            .is_ok_and(|pattern| pattern.matches(name))
    }

    /// Returns whether the command does not run to its end.
    pub fn kills(&self) -> bool {
        self.action == ClientAction::Kill
    }
}

impl HasSelector for Client {}

impl Fault for Client {
    /// Only the user knows which of these faults the commands tolerate, so a search draws none.
    fn examples() -> Vec<Self> {
        Vec::new()
    }

    fn needs(&self) -> Needs {
        Needs::default()
    }

    fn describe(&self) -> String {
        format!(
            "{} of {}",
            self.form().unwrap_or_default(),
            self.command.as_deref().unwrap_or("a driver")
        )
    }

    fn form(&self) -> Option<&'static str> {
        Some(match self.action {
            ClientAction::Kill => "kill",
            ClientAction::Pause => "pause",
            ClientAction::CutOff => "cut-off",
        })
    }

    fn resolve(&self, _: &ClusterView, rng: &mut Stream) -> Result<ResolvedFault, Skip> {
        let evidence =
            Err(format!("no such command used our network within {} s", MAX_WAIT.as_secs()));
        Ok(ResolvedFault::new(
            Vec::new(),
            HitClient { fault: self.clone(), rng: rng.clone(), victim: None, evidence },
        ))
    }
}

struct HitClient {
    fault: Client,
    rng: Stream,
    victim: Option<Victim>,
    evidence: Evidence,
}

struct Victim {
    client: Arc<CommandClient>,
    command: Arc<RunningCommand>,
    /// The bytes that the command had delivered when the fault took hold.
    delivered: u64,
    _reservation: OwnedMutexGuard<()>,
}

impl Victim {
    fn delivered_now(&self) -> u64 {
        self.client.delivered_by(&self.command).values().sum()
    }

    /// Injects the fault. Returns `false` if the command exited first.
    async fn hit(&mut self, action: ClientAction) -> Result<bool, ProcessError> {
        match action {
            ClientAction::Kill => self.command.kill().await,
            ClientAction::Pause => match self.command.process.pause().await {
                Ok(()) => Ok(true),
                Err(ProcessError::Ended { .. }) => self.resume().await.map(|()| false),
                Err(error) => Err(error),
            },
            ClientAction::CutOff => {
                self.client.set_stalled(true);
                // A write or a response may already be on its way.
                tokio::time::sleep(10 * POLL_INTERVAL).await;
                self.delivered = self.delivered_now();

                let is_running = self.command.process.exit_status().is_none();
                self.client.set_stalled(is_running);
                Ok(is_running)
            }
        }
    }

    /// The command may exit as soon as it runs again.
    async fn resume(&self) -> Result<(), ProcessError> {
        match self.command.process.resume().await {
            Err(ProcessError::Ended { .. }) => Ok(()),
            resumed => resumed,
        }
    }
}

impl HitClient {
    /// Reserves a client whose command has reached the store. Hitting one that is still loading would test nothing.
    fn reserve(&self, client: Arc<CommandClient>) -> Option<Victim> {
        let command = client.running.lock().clone()?;
        if !command.execution.kind.is_driver() || !self.fault.matches(&command.execution.name) {
            return None;
        }

        let _reservation = client.fault.clone().try_lock_owned().ok()?;
        let victim = Victim { client, command, delivered: 0, _reservation };
        (victim.delivered_now() > 0).then_some(victim)
    }
}

#[async_trait]
impl Action for HitClient {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        let deadline = Instant::now() + MAX_WAIT;
        while Instant::now() < deadline {
            let mut clients = ctx.command_clients();
            clients.shuffle(&mut self.rng);
            if let Some(mut victim) = clients.into_iter().find_map(|client| self.reserve(client))
                && victim.hit(self.fault.action).await?
            {
                self.victim = Some(victim);
                break;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn heal(&mut self, _: &FaultContext<'_>) -> anyhow::Result<()> {
        let Some(victim) = self.victim.take() else { return Ok(()) };
        let (has_held, state) = match self.fault.action {
            ClientAction::Kill => (victim.command.process.is_gone(), "killed"),
            ClientAction::Pause => (victim.command.process.is_stopped(), "stopped"),
            ClientAction::CutOff => (victim.delivered_now() == victim.delivered, "cut off"),
        };
        let name = victim.command.execution.directory();
        self.evidence = if has_held {
            Ok(format!("{name} was {state} after it had reached the store"))
        } else {
            Err(format!("{name} was no longer {state} at the heal"))
        };

        match self.fault.action {
            ClientAction::Kill => {}
            ClientAction::Pause => victim.resume().await?,
            ClientAction::CutOff => victim.client.set_stalled(false),
        }
        Ok(())
    }

    async fn evidence(&self, _: &FaultContext<'_>) -> Evidence {
        self.evidence.clone()
    }
}
