//! The `cluster up` prompt. It runs on its own thread, because reading a line blocks.

use std::sync::mpsc::{self as blocking, Receiver, Sender};

use splitbrain_runner::run::prompt::command::PromptCommand;
use splitbrain_runner::run::prompt::interactive::Endpoint;
use splitbrain_runner::run::prompt::{Prompt, Reply};
use tokio::sync::{mpsc, oneshot};

use super::editor::{Line, Lines};
use crate::cli::screen::{eprint, print};

/// Why the prompt ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Exit {
    Check,
    /// `quit`, Ctrl-D, or the end of piped input.
    Quit,
    /// Like `Quit`, but we rejected a line of piped input earlier.
    QuitAfterError,
    Interrupted,
}

type Commands = mpsc::Sender<(PromptCommand, oneshot::Sender<Reply>)>;

/// Starts the prompt, which waits until the cluster is ready. `scheme` is printed before each
/// address.
///
/// When the prompt ends, the returned receiver gets the reason before the run finds out. If the run
/// ends first, the receiver gets nothing.
pub(super) fn start(scheme: &'static str) -> (Prompt, Receiver<Exit>) {
    let (ready, endpoints) = oneshot::channel::<Vec<Endpoint>>();
    let (sender, commands) = mpsc::channel(1);
    let (exit, exited) = blocking::channel();

    std::thread::spawn(move || {
        let Ok(endpoints) = endpoints.blocking_recv() else { return };
        print(&introduction(&endpoints, scheme));

        let nodes = endpoints.iter().map(|endpoint| endpoint.name.clone()).collect();
        if let Err(error) = converse(nodes, &sender, &exit) {
            eprint(&format!("error: cannot read a command: {error:#}"));
            exit.send(Exit::QuitAfterError).ok();
        }
    });
    (Prompt { ready, commands }, exited)
}

/// Runs the `cluster up` prompt: reads commands from the terminal or a pipe, passes each one to the
/// run, and prints the reply. If the user ends the prompt, we send the reason to `exit`. If the run
/// ends first, we send nothing.
fn converse(nodes: Vec<String>, commands: &Commands, exit: &Sender<Exit>) -> anyhow::Result<()> {
    let mut lines = Lines::open(nodes)?;
    // A script needs to know if we rejected one of its commands, so a rejection changes the exit
    // code for a later `quit`.
    let mut reason_of_quit = Exit::Quit;

    let (reason, last_command) = loop {
        let text = match lines.read()? {
            Line::Text(text) => text,
            Line::End => break (reason_of_quit, PromptCommand::Quit),
            Line::Interrupted => break (Exit::Interrupted, PromptCommand::Quit),
        };
        if text.trim().is_empty() || text.trim_start().starts_with('#') {
            continue;
        }

        let reply = match text.parse() {
            Ok(PromptCommand::Check) => break (Exit::Check, PromptCommand::Check),
            Ok(PromptCommand::Quit) => break (reason_of_quit, PromptCommand::Quit),
            Ok(command) => ask(commands, command),
            Err(why) => Some(Err(why.to_string())),
        };
        match reply {
            Some(Ok(text)) if text.is_empty() => {}
            Some(Ok(text)) => print(&format!("{text}\n")),
            Some(Err(why)) => {
                eprint(&format!("error: {why}"));
                if matches!(lines, Lines::Pipe) {
                    reason_of_quit = Exit::QuitAfterError;
                }
            }
            // The run has ended.
            None => return Ok(()),
        }
    };

    // Send the reason first, so that it is already available when the last command ends the run.
    exit.send(reason).ok();
    ask(commands, last_command);
    Ok(())
}

/// Sends a command to the run and waits for the reply. Returns `None` if the run has ended.
fn ask(commands: &Commands, command: PromptCommand) -> Option<Reply> {
    let (reply, replied) = oneshot::channel();
    commands.blocking_send((command, reply)).ok()?;
    replied.blocking_recv().ok()
}

/// Lists the endpoints, followed by example commands for the leader.
fn introduction(endpoints: &[Endpoint], scheme: &str) -> String {
    let width = endpoints.iter().map(|endpoint| endpoint.name.len()).max().unwrap_or(0);
    let mut text = String::new();
    for Endpoint { name, address, is_leader, .. } in endpoints {
        let role = if *is_leader { "  leader" } else { "" };
        text += &format!("{name:width$}  {scheme}{address}{role}\n");
    }

    let leader = endpoints.iter().find(|endpoint| endpoint.is_leader).or(endpoints.first());
    if let Some(leader) = leader.filter(|leader| !leader.examples.is_empty()) {
        text += &format!("\nFrom another terminal:\n  {}\n", leader.examples.join("\n  "));
    }
    text + "\n`help` lists the commands, and Ctrl-D stops the cluster.\n"
}
