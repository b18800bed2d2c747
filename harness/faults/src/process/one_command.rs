//! Pauses or kills one of the user's running commands, for the selector `commands.random`.
//!
//! The other commands go on. For example, one of them can take over the paused command's lease.

use std::time::{Duration, Instant};

use async_trait::async_trait;
use nix::sys::signal::Signal;
use rand::RngExt as _;
use splitbrain_history::seed::Stream;
use splitbrain_targets::ProcessRole;
use splitbrain_testbed::CommandProcess;
use tokio::time::sleep;

use crate::{Action, ClusterView, Evidence, FaultContext, MAX_WAIT, NoEffect, Selector};

/// How long we give the kernel to act on a signal before we look at the command.
const SIGNAL_DELAY: Duration = Duration::from_millis(5);

pub(super) struct OneCommandAction {
    /// Whether the command is killed, rather than resumed at the end.
    kills: bool,
    /// A random number that picks among the running commands.
    choice: u16,
    victim: Option<CommandProcess>,
    has_worked: bool,
}

impl OneCommandAction {
    /// Returns the action if `selector` stands for a single command.
    pub(super) fn for_selector(
        selector: &Selector,
        kills: bool,
        view: &ClusterView,
        rng: &mut Stream,
    ) -> Option<Self> {
        let is_single = view.role == ProcessRole::Commands
            && matches!(selector, Selector::Within(_, inner) if **inner == Selector::Random);
        is_single.then(|| OneCommandAction {
            kills,
            choice: rng.random(),
            victim: None,
            has_worked: false,
        })
    }

    /// Stops a command. Short commands may exit first, so this can take several attempts.
    async fn catch(&self, ctx: &FaultContext<'_>) -> Option<CommandProcess> {
        let deadline = Instant::now() + MAX_WAIT;
        let mut choice = usize::from(self.choice);
        while Instant::now() < deadline {
            let running = ctx.running_commands();
            let Some(command) = running.get(choice % running.len().max(1)) else {
                sleep(SIGNAL_DELAY).await;
                continue;
            };

            ctx.signal_command(command, Signal::SIGSTOP);
            sleep(SIGNAL_DELAY).await;
            if is_stopped(command) {
                return Some(command.clone());
            }
            ctx.signal_command(command, Signal::SIGCONT);

            // On a busy machine, the oldest command may always exit before our signal arrives.
            choice += 1;
        }
        None
    }
}

fn is_stopped(command: &CommandProcess) -> bool {
    let family = command.family();
    !family.is_empty() && family.iter().all(|process| process.is_stopped())
}

#[async_trait]
impl Action for OneCommandAction {
    async fn inject(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        self.victim = self.catch(ctx).await;
        if self.kills
            && let Some(victim) = &self.victim
        {
            ctx.signal_command(victim, Signal::SIGKILL);
        }
        Ok(())
    }

    async fn heal(&mut self, ctx: &FaultContext<'_>) -> anyhow::Result<()> {
        let Some(victim) = &self.victim else { return Ok(()) };
        self.has_worked = if self.kills { victim.family().is_empty() } else { is_stopped(victim) };
        if !self.kills {
            ctx.signal_command(victim, Signal::SIGCONT);
        }
        Ok(())
    }

    async fn evidence(&self, _ctx: &FaultContext<'_>) -> Evidence {
        let CommandProcess { name, pid, .. } =
            self.victim.as_ref().ok_or_else(|| NoEffect::new("no command was running"))?;
        let state = if self.kills { "dead" } else { "stopped" };
        if !self.has_worked {
            return Err(NoEffect(format!("{name} (process {pid}) was not {state}")));
        }
        Ok(format!("the kernel reported {name} (process {pid}) as {state}"))
    }
}
