//! A run whose operations and faults are the commands of a user, for `cluster up`.
//!
//! The commands take the place of the load. All other phases, the recorder, the faults and the judge
//! are those of every run.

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

/// The text that answers a command, or why the command has changed nothing.
pub type Reply = Result<String, String>;

/// The run's end of the prompt. The run ends without a verdict when `commands` is closed.
pub struct Prompt {
    /// Gets the endpoints when the cluster is ready.
    pub ready: oneshot::Sender<Vec<Endpoint>>,
    /// The commands, each with the way back. `check` gets no reply.
    pub commands: mpsc::Receiver<(PromptCommand, oneshot::Sender<Reply>)>,
}

/// What distinguishes such a run from others.
pub(super) struct ByHand {
    /// `None` once the commands have begun.
    prompt: parking_lot::Mutex<Option<Prompt>>,
    /// Whether a fault has changed links.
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

/// How the commands have ended.
#[derive(PartialEq, Eq)]
pub(super) enum End {
    /// The run goes on with the heal and the audit.
    Check,
    Quit,
}

/// Executes the commands that the user types in `cluster up`, in place of a load, until `check`, `quit`
/// or a signal. `unfinished` is kept current, so that the caller can heal the faults however this ends.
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

/// Executes one command after the other and sends its reply, until `check`, `quit` or the end of input.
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
