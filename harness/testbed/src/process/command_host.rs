//! The process named `commands`, which is the parent of the user's commands.
//!
//! It plays the same role for them as init does in a container. The cluster starts it like any
//! node, so the commands inherit its network, file layer and clocks. A fault on this process hits
//! all of them, and its log holds their output.
//!
//! For each execution, the harness opens a connection to this process's Unix socket, and they
//! exchange JSON lines:
//!
//! ```text
//! -> {"name": "buy.py", "argv": [...], ...}    start this command
//! <- 4711                                      its process ID, or null if it could not start
//! -> 15                                        send it this signal
//! <- 143                                       it has exited, with this code as in a shell
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, DirBuilder};
use std::io::{self, BufRead as _, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, bail};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use splitbrain_results::log_cap::CappedLog;
use tokio::signal::unix::{SignalKind, signal};

use super::lifeline::Lifeline;
use super::output::Capture;

/// The private directory that holds the socket, inside this process's directory.
pub(crate) const CONTROL: &str = "control";
pub(crate) const SOCKET: &str = "socket";

/// We split output lines that are longer than this.
const LINE_MAX: usize = 64 << 10;

/// The process groups for the commands that are still running.
static RUNNING: Mutex<BTreeSet<Pid>> = Mutex::new(BTreeSet::new());

/// Makes each command's process group die with us, including any background processes that the
/// command left behind.
static LIFELINES: Mutex<Vec<(Pid, Lifeline)>> = Mutex::new(Vec::new());

/// The request to start a command.
#[derive(Debug, Serialize, Deserialize)]
pub struct Invocation {
    /// The prefix for the command's lines in the log.
    pub name: String,
    /// The program and its arguments.
    pub argv: Vec<String>,
    /// Environment variables to add to our own.
    pub env: BTreeMap<String, String>,
    /// The command's working directory.
    pub directory: PathBuf,
    /// The file that gets a copy of the command's output.
    pub output: PathBuf,
    /// How to save that copy.
    pub capture: Capture,
}

pub(crate) fn main(args: Vec<OsString>) -> ExitCode {
    let Err(error) = serve(&args) else { return ExitCode::SUCCESS };
    writeln!(io::stderr(), "splitbrain: {error:#}").ok();
    ExitCode::FAILURE
}

/// Starts commands until SIGTERM arrives. Then passes the signal on to them, and waits for them to
/// exit.
fn serve(args: &[OsString]) -> anyhow::Result<()> {
    let [address, data] = args else { bail!("expected an address and a directory") };
    fs::create_dir_all(data).context("cannot create the data directory")?;

    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut terminated = runtime.block_on(async { signal(SignalKind::terminate()) })?;

    let control = listen().context("cannot open the control socket")?;
    thread::spawn(move || {
        for connection in control.incoming().flatten() {
            // An error means that the harness is no longer waiting for this command.
            thread::spawn(move || execute(&connection).ok());
        }
    });

    let health = TcpListener::bind(&*address.to_string_lossy())?;
    thread::spawn(move || health.incoming().flatten().for_each(|mut peer| _ = peer.write(b"up")));

    runtime.block_on(terminated.recv());
    for group in RUNNING.lock().iter() {
        killpg(*group, Signal::SIGTERM).ok();
    }
    while !RUNNING.lock().is_empty() {
        thread::sleep(Duration::from_millis(5));
    }
    Ok(())
}

fn listen() -> io::Result<UnixListener> {
    fs::remove_dir_all(CONTROL).ok();
    DirBuilder::new().mode(0o700).create(CONTROL)?;
    UnixListener::bind(Path::new(CONTROL).join(SOCKET))
}

/// Runs the command that a connection asks for, and reports its exit code.
fn execute(mut connection: &UnixStream) -> anyhow::Result<()> {
    let mut requests = BufReader::new(connection.try_clone()?).lines();
    let invocation: Invocation = serde_json::from_str(&requests.next().context("no request")??)?;

    let copies = |file| Copies { file, prefix: format!("{}: ", invocation.name), line: Vec::new() };
    let (output, mut writer) = invocation.capture.open_through(&invocation.output, copies)?;

    let spawned = spawn(&invocation, &writer);
    writeln!(connection, "{}", serde_json::json!(spawned.as_ref().ok().map(Child::id))).ok();
    let code = match spawned {
        Ok(child) => {
            drop(writer);
            supervise(child, requests.map_while(Result::ok))?
        }
        Err(error) => {
            writeln!(writer, "cannot run {}: {error}", invocation.argv[0])?;
            if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 }
        }
    };

    output.drain();
    Ok(writeln!(connection, "{code}")?)
}

/// Starts a command in its own process group, because scripts often end with `kill 0`.
fn spawn(invocation: &Invocation, output: &io::PipeWriter) -> io::Result<Child> {
    let mut command = Command::new(&invocation.argv[0]);
    command.args(&invocation.argv[1..]).envs(&invocation.env).current_dir(&invocation.directory);
    command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output.try_clone()?);
    command.process_group(0).spawn()
}

/// Passes `signals` to a command until it exits, and returns its exit code.
fn supervise(
    mut child: Child,
    signals: impl Iterator<Item = String> + Send + 'static,
) -> io::Result<i32> {
    let group = Pid::from_raw(child.id() as i32);
    RUNNING.lock().insert(group);
    {
        let mut lifelines = LIFELINES.lock();
        lifelines.retain(|(group, _)| killpg(*group, None).is_ok());
        lifelines.extend(Lifeline::attach(child.id()).ok().map(|lifeline| (group, lifeline)));
    }

    // If the harness closes the connection, it has abandoned the command.
    let was_signaled = Arc::new(AtomicBool::new(false));
    let signaled = was_signaled.clone();
    thread::spawn(move || {
        let signals = signals.filter_map(|line| Signal::try_from(line.parse::<i32>().ok()?).ok());
        for signal in signals.chain([Signal::SIGKILL]) {
            if RUNNING.lock().contains(&group) {
                signaled.store(true, Ordering::SeqCst);
                killpg(group, signal).ok();
            }
        }
    });

    let status = child.wait();
    RUNNING.lock().remove(&group);
    // If we told the command to stop, its children must not keep working during the final checks.
    if was_signaled.load(Ordering::SeqCst) {
        killpg(group, Signal::SIGKILL).ok();
    }
    status.map(|status| status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)))
}

/// Writes a command's output to its own file, and line by line to the log that all commands share.
struct Copies {
    file: CappedLog,
    prefix: String,
    line: Vec<u8>,
}

impl Write for Copies {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut lines = Vec::new();
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend(piece.strip_suffix(b"\n").unwrap_or(piece));
            if piece.ends_with(b"\n") || self.line.len() >= LINE_MAX {
                lines.extend(self.prefix.as_bytes());
                lines.append(&mut self.line);
                lines.push(b'\n');
            }
        }

        io::stdout().lock().write_all(&lines)?;
        self.file.write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
