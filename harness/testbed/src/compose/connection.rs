//! The harness's connection to one agent, through the standard streams of `docker compose run`.

use std::fs::File;
use std::io::{self, Read as _, Seek as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use splitbrain_tracer::channel::frame::{Timed, next_marked_line};
use splitbrain_tracer::channel::{Channel, Observer};
use tokio::task::spawn_blocking;

use super::message::ComposeCall;

/// How long the engine may take to start an agent's container.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// The silence after which an agent counts as gone.
const SILENCE: Duration = Duration::from_secs(20);

/// A running agent. Dropping this closes its input, which ends it and its node.
pub(super) type Connection = Arc<Channel<ComposeCall>>;

/// Runs `command`, which starts the container `name`, and waits for its agent.
pub(super) async fn open(name: &str, mut command: Command) -> anyhow::Result<Connection> {
    let (ours, theirs) = UnixStream::pair()?;
    let mut errors = tempfile::tempfile().context("cannot create a temporary file")?;
    command.stdin(OwnedFd::from(theirs.try_clone()?)).stdout(OwnedFd::from(theirs));
    // Ctrl-C must not reach it, because the harness still heals faults and saves logs then.
    let child = command.stderr(errors.try_clone()?).process_group(0).spawn();
    let mut child = child.context("cannot run `docker`")?;
    // It holds the other end of the socket.
    drop(command);
    std::thread::spawn(move || child.wait());

    let input = Timed(ours.try_clone()?, START_TIMEOUT);
    if spawn_blocking(|| next_marked_line(input)).await?.is_err() {
        bail!("the helper container {name} did not start: {}", text_of(&mut errors));
    }

    let helper = format!("the helper container {name}");
    Ok(Channel::open(helper, ours, Some(SILENCE), ContainerObserver)?)
}

struct ContainerObserver;

impl Observer<ComposeCall> for ContainerObserver {
    type Report = ();

    fn report(&mut self, _: &Connection, (): (), _: Vec<u8>) -> anyhow::Result<()> {
        Ok(())
    }

    fn closed(self, error: io::Error) -> String {
        match error.kind() {
            io::ErrorKind::TimedOut => error.to_string(),
            _ => "was it removed, or the engine stopped?".to_string(),
        }
    }
}

fn text_of(file: &mut File) -> String {
    let mut text = String::new();
    file.rewind().and_then(|()| file.read_to_string(&mut text)).ok();
    text.trim().to_string()
}
