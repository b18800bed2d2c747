//! The prompt of `cluster up`. It has a thread of its own, because reading a line blocks.

use std::sync::mpsc::{self as blocking, Receiver, Sender};

use splitbrain_runner::run::by_hand::command::PromptCommand;
use splitbrain_runner::run::by_hand::interactive::Endpoint;
use splitbrain_runner::run::by_hand::{Prompt, Reply};
use tokio::sync::{mpsc, oneshot};

use super::editor::{Line, Lines};
use crate::cli::{eprint, print};

/// Why the prompt has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Exit {
    Check,
    /// `quit`, Ctrl-D, or the end of a pipe.
    Quit,
    /// The same, after a line of a pipe was refused.
    QuitAfterError,
    Interrupted,
}

type Commands = mpsc::Sender<(PromptCommand, oneshot::Sender<Reply>)>;

/// Starts the prompt, which waits until the cluster is ready. `scheme` goes before each address.
///
/// The receiver gets the reason of its end before the run learns of that. It gets none if the run ends
/// first.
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

/// Runs the prompt of `cluster up`: reads commands from the terminal or a pipe, passes each to the run, and
/// prints the reply. If the user ends the prompt, `exit` gets the reason; if the run ends first, it gets
/// none.
fn converse(nodes: Vec<String>, commands: &Commands, exit: &Sender<Exit>) -> anyhow::Result<()> {
    let mut lines = Lines::open(nodes)?;
    // A script must learn that one of its commands was refused, so that changes how a later `quit` ends.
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
            Err(why) => Some(Err(why)),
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

    // Send the reason first, so that it is there when the last command ends the run.
    exit.send(reason).ok();
    ask(commands, last_command);
    Ok(())
}

/// Returns `None` if the run has ended.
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
