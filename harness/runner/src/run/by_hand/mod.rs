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

use splitbrain_record::{Event, Phase};
use tokio::sync::{mpsc, oneshot};

use self::command::PromptCommand;
use self::faults::Faults;
use self::interactive::Endpoint;
use self::operations::Operations;
use super::CleanupState;
use crate::run::Run;
use crate::run::by_hand::interactive::open_endpoints;
use crate::run::injection::inject;
use crate::run::interrupt::interrupted;

/// A command's output, or the reason why it did nothing.
pub type Reply = Result<String, String>;

/// The run's side of the prompt. If `commands` is closed, the run ends without a verdict.
pub struct Prompt {
    /// Receives the endpoints once the cluster is ready.
    pub ready: oneshot::Sender<Vec<Endpoint>>,
    /// The user's commands, each with a channel for the reply. `check` gets no reply.
    pub commands: mpsc::Receiver<(PromptCommand, oneshot::Sender<Reply>)>,
}

/// The extra state for an interactive run.
pub(super) struct ByHand {
    /// The prompt, or `None` once we've started executing commands.
    prompt: parking_lot::Mutex<Option<Prompt>>,
    /// Whether any fault has affected links.
    uses_links: AtomicBool,
}

impl ByHand {
    pub(super) fn new(prompt: Prompt) -> ByHand {
        ByHand { prompt: Some(prompt).into(), uses_links: AtomicBool::new(false) }
    }

    pub(super) fn uses_links(&self) -> bool {
        self.uses_links.load(Ordering::Relaxed)
    }
}

/// How the interactive session ended.
#[derive(PartialEq, Eq)]
pub(super) enum End {
    /// The run continues by healing the faults and auditing the cluster.
    Check,
    Quit,
}

/// Executes the commands that the user types in `cluster up`, until `check`, `quit` or a signal. We
/// keep `unfinished` up to date, so that the caller can heal the faults no matter how this ends.
pub(super) async fn execute_commands(
    run: &Run<'_>,
    by_hand: &ByHand,
    unfinished: &mut CleanupState,
) -> anyhow::Result<End> {
    let prompt = by_hand.prompt.lock().take().expect("a run has one load");
    let Prompt { ready, mut commands } = prompt;
    let endpoints = open_endpoints(&run.target, &run.cluster, &run.main_workload().clients)?;

    run.events.emit(Event::Phase(Phase::Load));
    unfinished.is_under_load = true;
    let injection = unfinished.injection.insert(inject(run));
    let mut faults = Faults::new(run, by_hand, injection);
    let mut operations = Operations::new(run);
    ready.send(endpoints).ok();

    let end = tokio::select! {
        end = answer_commands(run, &mut commands, &mut operations, &mut faults) => end?,
        () = interrupted(&run.interrupt) => End::Quit,
    };

    faults.save_plan()?;
    run.events.emit_own(Event::LoadEnded { shed: 0, background_cpu: None });
    unfinished.is_under_load = false;
    // After `quit` there is no audit, so the run is recorded as interrupted, and cannot pass.
    if end == End::Quit {
        run.events.emit(Event::Interrupted);
    }
    Ok(end)
}

/// Executes commands one at a time and replies to each, until `check`, `quit` or end of input.
async fn answer_commands(
    run: &Run<'_>,
    commands: &mut mpsc::Receiver<(PromptCommand, oneshot::Sender<Reply>)>,
    operations: &mut Operations<'_>,
    faults: &mut Faults<'_>,
) -> anyhow::Result<End> {
    while let Some((command, reply)) = commands.recv().await {
        let text = match command {
            PromptCommand::Status => Ok(status::describe(run).await),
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
            PromptCommand::Check => return Ok(End::Check),
            PromptCommand::Quit => break,
        };
        reply.send(text).ok();
    }
    Ok(End::Quit)
}

fn help() -> String {
    let lines = command::COMMANDS.map(|(form, meaning)| format!("{form:21} {meaning}"));
    format!("{}\nIn a fault, NODE can also be {}.", lines.join("\n"), command::ROLES.join(", "))
}
