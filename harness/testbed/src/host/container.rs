//! Both ends of the connection to an agent in a container. The connection runs over the standard
//! streams of `docker compose run` or `kubectl exec`.

use std::fs::File;
use std::io::{self, Read, Seek as _, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use serde::Serialize;
use serde::de::DeserializeOwned;
use splitbrain_results::temporary;
use splitbrain_tracer::channel::frame::{self, Heartbeat, MARKER, Sender, Timed, next_marked_line};
use splitbrain_tracer::channel::{Channel, Message, NumberedCall, Observer};
use tokio::task::spawn_blocking;

/// How long the engine may take to start an agent's container.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// We consider an agent gone if we hear nothing from it for this long.
const SILENCE: Duration = Duration::from_secs(20);

/// A connection to a running agent. Dropping it closes the agent's input, which makes the agent
/// exit.
pub(crate) type Connection<C> = Arc<Channel<C>>;

/// Runs `command`, which starts the container `name`, and waits for its agent.
pub(crate) async fn connect<C: Serialize + Send + 'static>(
    name: &str,
    mut command: Command,
) -> anyhow::Result<Connection<C>> {
    let (ours, theirs) = UnixStream::pair()?;
    let mut errors = temporary::file().context("cannot create a temporary file")?;
    command.stdin(OwnedFd::from(theirs.try_clone()?)).stdout(OwnedFd::from(theirs));
    // Ctrl-C must not reach the agent, because we still need it afterwards to heal faults and save
    // logs.
    let child = command.stderr(errors.try_clone()?).process_group(0).spawn();
    let mut child =
        child.with_context(|| format!("cannot run `{}`", command.get_program().display()))?;
    // `command` still holds the other end of the socket.
    drop(command);
    std::thread::spawn(move || child.wait());

    let input = Timed(ours.try_clone()?, START_TIMEOUT);
    if spawn_blocking(|| next_marked_line(input)).await?.is_err() {
        bail!("the helper container {name} did not start: {}", text_of(&mut errors));
    }

    let helper = format!("the helper container {name}");
    Ok(Channel::open(helper, ours, Some(SILENCE), Arc::new(ContainerObserver))?)
}

struct ContainerObserver;

impl Observer for ContainerObserver {
    type Report = ();

    fn report(&self, (): ()) -> anyhow::Result<()> {
        Ok(())
    }

    fn closed(&self, error: io::Error) -> String {
        match error.kind() {
            io::ErrorKind::TimedOut => error.to_string(),
            _ => "was it removed, or the engine stopped?".to_string(),
        }
    }
}

/// Reads what a child has written to a temporary file.
pub(crate) fn text_of(file: &mut File) -> String {
    let mut text = String::new();
    file.rewind().and_then(|()| file.read_to_string(&mut text)).ok();
    text.trim().to_string()
}

/// The agent's end: responds to calls until `input` closes.
pub(crate) fn serve<C: DeserializeOwned>(
    mut input: impl Read,
    mut output: impl Write + Send + 'static,
    mut execute: impl FnMut(C) -> anyhow::Result<serde_json::Value>,
) -> anyhow::Result<()> {
    writeln!(output, "{MARKER}started")?;
    let sender = Sender::start(output, Heartbeat::On)?;
    loop {
        let NumberedCall { number, call } = match frame::receive(&mut input) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
            received => received?,
        };
        let result = execute(call).map_err(Into::into);
        sender.send(&Message::<()>::Answer(number, result))?;
    }
}

/// Writes an agent's error, which [`connect`] quotes.
pub(crate) fn exit_code(result: anyhow::Result<()>, mut errors: impl Write) -> ExitCode {
    let Err(error) = result else { return ExitCode::SUCCESS };
    writeln!(errors, "{error:#}").ok();
    ExitCode::FAILURE
}
