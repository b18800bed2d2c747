//! An interactive run for `cluster up`, where the user types the operations and faults.
//!
//! The user's commands replace the load. Everything else works as in any other run, including the
//! recorder, the faults and the judge. For example, the user types `put n1 x 1`, `kill n1` and
//! `check`. We record the write, inject the fault, and then heal the cluster and audit it to see if
//! `x` survived.

pub mod command;
mod faults;
pub mod interactive;
mod operations;
mod status;

use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use splitbrain_faults::Injection;
use tokio::sync::watch;
use tokio::sync::{mpsc, oneshot};

pub use self::command::Reply;
use self::operations::Operations;
use crate::run::loads::prompt::command::PromptCommand;
use crate::run::loads::prompt::faults::Faults;
use crate::run::loads::prompt::interactive::Endpoint;
use crate::run::loads::prompt::interactive::open_endpoints;
use crate::run::shared::interrupt::interrupted;
use crate::run::shared::load::Load;
use crate::run::shared::load::Steering;
use crate::run::shared::workload::Workload;

/// The run's side of the prompt. If `commands` is closed, the run ends without a verdict.
pub struct Prompt {
    /// Receives the endpoints once the cluster is ready.
    pub ready: oneshot::Sender<Vec<Endpoint>>,
    /// The user's commands, each with a channel for the reply. `check` gets no reply.
    pub commands: mpsc::Receiver<(PromptCommand, oneshot::Sender<Reply>)>,
}

/// The operations and faults that the user types.
pub(super) struct PromptLoad<'a> {
    workload: Workload<'a>,
    /// The prompt, or `None` once we've started executing commands.
    prompt: parking_lot::Mutex<Option<Prompt>>,
    /// Whether any fault has affected links.
    uses_links: AtomicBool,
}

impl<'a> PromptLoad<'a> {
    pub(super) fn new(prompt: Prompt, workload: Workload<'a>) -> Self {
        PromptLoad { workload, prompt: Some(prompt).into(), uses_links: AtomicBool::new(false) }
    }
}

#[async_trait]
impl Load for PromptLoad<'_> {
    fn workload(&self) -> &Workload<'_> {
        &self.workload
    }

    /// `steer` sends the operations, because they must stay in order with the faults.
    async fn drive(&self, mut stop: watch::Receiver<bool>) -> anyhow::Result<u64> {
        stop.wait_for(|stop| *stop).await.ok();
        Ok(0)
    }

    /// Executes the user's commands until `check`, `quit` or a signal.
    async fn steer(&self, injection: &mut Injection) -> anyhow::Result<Steering> {
        let workload = &self.workload;
        let Prompt { ready, mut commands } =
            self.prompt.lock().take().expect("a run has one load phase");
        let mut faults = Faults::new(workload, &self.uses_links, injection);
        let mut operations = Operations::new(workload);
        ready.send(open_endpoints(&workload.target, &workload.cluster, &workload.clients)?).ok();

        let end = tokio::select! {
            end = answer_commands(workload, &mut commands, &mut operations, &mut faults) => end?,
            () = interrupted(&workload.interrupt) => Steering::Quit,
        };
        faults.save_plan()?;
        Ok(end)
    }

    fn has_changed_links(&self) -> bool {
        self.uses_links.load(Ordering::Relaxed)
    }
}

/// Executes commands one at a time and replies to each, until `check`, `quit` or end of input.
async fn answer_commands(
    workload: &Workload<'_>,
    commands: &mut mpsc::Receiver<(PromptCommand, oneshot::Sender<Reply>)>,
    operations: &mut Operations<'_>,
    faults: &mut Faults<'_>,
) -> anyhow::Result<Steering> {
    while let Some((command, reply)) = commands.recv().await {
        let text = match command {
            PromptCommand::Status => Ok(status::describe(workload).await),
            PromptCommand::Put { node, key, value } => operations.put(node, key, &value).await?,
            PromptCommand::Get { node, key, consistency } => {
                operations.get(node, key, consistency).await?
            }
            PromptCommand::Inject(fault) => faults.inject(fault).await?,
            PromptCommand::Heal => faults.heal().await?,
            PromptCommand::Wait(time) => {
                tokio::time::sleep(time.duration()).await;
                Ok(String::new())
            }
            PromptCommand::Help => Ok(help()),
            PromptCommand::Check => return Ok(Steering::Finished),
            PromptCommand::Quit => break,
        };
        reply.send(text).ok();
    }
    Ok(Steering::Quit)
}

fn help() -> String {
    let lines = command::COMMANDS.map(|(form, meaning)| format!("{form:21} {meaning}"));
    format!("{}\nIn a fault, NODE can also be {}.", lines.join("\n"), command::ROLES.join(", "))
}
