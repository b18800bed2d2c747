//! Starts an agent with `ssh`, first copying this program to the host if it isn't there yet.
//!
//! We run a shell script on the host, which prints a marked line at each step. On a new host, for
//! example, it prints `Linux x86_64` and then `absent`. We send it our binary, and it checks the
//! hash, prints `present`, and execs the agent.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, bail};
use parking_lot::Mutex;
use splitbrain_record::Diagnostic;
use splitbrain_results::hash::hash;
use splitbrain_tracer::channel::frame::{self, MARKER, Timed};

use super::{HostName, agent};

/// The environment variable with a command to use instead of `ssh`, such as `ssh -F FILE`.
const SSH_VARIABLE: &str = "SPLITBRAIN_SSH";

/// The options that take precedence over the user's configuration.
const OPTIONS: [&str; 8] = [
    "BatchMode=yes",
    "ConnectTimeout=10",
    // A shared connection would keep the forwarded port after the run.
    "ControlPath=none",
    "ClearAllForwardings=no",
    "RemoteCommand=none",
    "RequestTTY=no",
    // These make `ssh` exit if the harness is killed while the host isn't responding.
    "ServerAliveInterval=1",
    "ServerAliveCountMax=4",
];

/// How long a startup step may go without progress. Hashing the program takes seconds on a slow
/// host.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// How long `ssh` may take to report its error and exit, after it has closed its output.
const EXIT_GRACE: Duration = Duration::from_millis(500);

/// The running program, even if its file has been replaced.
const PROGRAM: &str = "/proc/self/exe";

/// A running `ssh`, which is killed when this is dropped.
pub(super) struct Session {
    ssh: Child,
    errors: File,
    /// The agent's input and output.
    pub(super) stream: UnixStream,
}

impl Session {
    /// Blocks until the agent is running. Connections to `forward` are then forwarded to the same
    /// address on the host.
    ///
    /// # Errors
    ///
    /// If `ssh` fails, or the host cannot store or execute this program. The error quotes the
    /// host's output.
    pub(super) fn open(host: &HostName, forward: Option<SocketAddr>) -> anyhow::Result<Session> {
        /// The hosts on which we have already verified our copy's hash.
        static CHECKED: Mutex<BTreeSet<HostName>> = Mutex::new(BTreeSet::new());

        let is_checked = CHECKED.lock().contains(host);
        let mut session = Session::spawn(host, forward, &script(is_checked)?)?;
        if let Err(error) = session.start_agent(host) {
            bail!("host {host}: {error:#}");
        }
        CHECKED.lock().insert(host.clone());
        Ok(session)
    }

    /// Starts `ssh` to run `script` on a host, with its standard input and output on one socket. `forward`
    /// is a local address that it forwards to the same address on the host.
    fn spawn(
        host: &HostName,
        forward: Option<SocketAddr>,
        script: &str,
    ) -> anyhow::Result<Session> {
        let line = std::env::var(SSH_VARIABLE).unwrap_or_else(|_| "ssh".to_string());
        let words = shlex::split(&line).unwrap_or_default();
        let (program, arguments) = words
            .split_first()
            .with_context(|| format!("{SSH_VARIABLE}: expected a command, got `{line}`"))?;

        let (stream, theirs) = UnixStream::pair()?;
        let errors = tempfile::tempfile()?;
        let ssh = Command::new(program)
            .args(arguments)
            .args(OPTIONS.map(|option| format!("-o{option}")))
            .args(forward.map(|address| format!("-L{address}:{address}")))
            .args(["--", &host.0, &format!("exec sh -c '{script}'")])
            .stdin(Stdio::from(OwnedFd::from(theirs.try_clone()?)))
            .stdout(Stdio::from(OwnedFd::from(theirs)))
            .stderr(errors.try_clone()?)
            // After Ctrl-C, the run still needs its hosts to shut down cleanly.
            .process_group(0)
            .spawn()
            .map_err(|error| {
                Diagnostic::new(
                    format!("cannot run {program}: {error}"),
                    "install the OpenSSH client",
                )
            })?;
        Ok(Session { ssh, errors, stream })
    }

    /// Follows the [`script`], which prints a marked line at each of its steps.
    fn start_agent(&mut self, host: &HostName) -> anyhow::Result<()> {
        let help = format!("`ssh {host} true` must succeed without prompting");
        let theirs =
            self.next_line().map_err(|error| self.failed("cannot log in", error, &help))?;
        let ours = format!("Linux {}", std::env::consts::ARCH);
        if theirs != ours {
            bail!(Diagnostic::new(
                format!("it is {theirs}, but this program is built for {ours}"),
                "run splitbrain on a machine of the same kind as the hosts",
            ));
        }

        let help = "~/.cache/splitbrain needs free space, and must allow programs to be executed";
        self.copy_program_if_absent()
            .map_err(|error| self.failed("cannot copy splitbrain there", error, help))?;

        let help = "the host needs the same C library as this machine or a newer one; or use a \
                    static build";
        self.next_line().map_err(|error| self.failed("splitbrain does not start", error, help))?;
        Ok(())
    }

    /// Sends this program if the host asks for it, and waits until the host has it.
    fn copy_program_if_absent(&mut self) -> io::Result<()> {
        if self.next_line()? == "absent" {
            self.stream.set_write_timeout(Some(STEP_TIMEOUT))?;
            io::copy(&mut File::open(PROGRAM)?, &mut self.stream)?;
            self.next_line()?;
        }
        Ok(())
    }

    fn next_line(&self) -> io::Result<String> {
        frame::next_marked_line(Timed(&self.stream, STEP_TIMEOUT))
    }

    fn failed(&mut self, what: &str, error: io::Error, help: &str) -> Diagnostic {
        Diagnostic::new(format!("{what}: {}", self.explain(error)), help)
    }

    /// Describes a failed read or write, including the last lines that `ssh` and the host printed.
    pub(super) fn explain(&mut self, error: io::Error) -> String {
        if error.kind() == io::ErrorKind::TimedOut {
            return format!("{error}{}", self.quote_errors());
        }

        let deadline = Instant::now() + EXIT_GRACE;
        while matches!(self.ssh.try_wait(), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(5));
        }
        format!("the connection was closed{}", self.quote_errors())
    }

    /// Returns the last three lines that `ssh` wrote to standard error, indented to continue a
    /// message.
    fn quote_errors(&self) -> String {
        let length = self.errors.metadata().map_or(0, |file| file.len());
        let searched = length.min(4096);
        let mut bytes = vec![0; searched as usize];
        self.errors.read_exact_at(&mut bytes, length - searched).ok();
        let end = String::from_utf8_lossy(&bytes);

        // When a session breaks, all its forwarded connections fail too. Skip those lines.
        let is_shown = |line: &&str| !line.trim().is_empty() && !line.starts_with("channel ");
        let lines: Vec<&str> = end.lines().filter(is_shown).collect();

        let mut quoted = String::new();
        for line in &lines[lines.len().saturating_sub(3)..] {
            quoted += &format!("\n  | {}", line.trim().replace(char::is_control, " "));
        }
        quoted
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // `ssh` may have exited already, but its PID can't be reused until we wait for it.
        self.ssh.kill().ok();
        self.ssh.wait().ok();
    }
}

/// Returns the script that installs and starts the agent. It is one line without single quotes, so
/// that any login shell passes it on. The program's path contains its hash, and we only move it
/// there once it is complete.
fn script(is_checked: bool) -> anyhow::Result<String> {
    static SHA256: OnceLock<io::Result<String>> = OnceLock::new();
    let sha256 = SHA256.get_or_init(|| hash(Path::new(PROGRAM))).as_ref();
    let sha256 = sha256.map_err(|error| anyhow!("cannot read {PROGRAM}: {error}"))?;
    let size = std::fs::metadata(PROGRAM)?.len();

    let is_present = if is_checked { "test -f" } else { "is_ours" };
    let lines = [
        // Print the machine's OS and architecture.
        format!(r#"echo "{MARKER}$(uname -sm)""#),
        // Look for the program in the cache.
        format!(r#"d="${{XDG_CACHE_HOME:-$HOME/.cache}}/splitbrain/{}""#, &sha256[..16]),
        format!(r#"is_ours() {{ test -f "$1" && sha256sum <"$1" | grep -q ^{sha256}; }}"#),
        format!(r#"if {is_present} "$d/splitbrain"; then :; else mkdir -p "$d" || exit"#),
        // If it is absent, read it from standard input into a temporary file, check the hash, and
        // rename the file.
        format!(r#"t=$(mktemp "$d/part.XXXXXX") || exit; echo "{MARKER}absent""#),
        format!(
            r#"head -c {size} >"$t" && is_ours "$t" && chmod 755 "$t" && mv "$t" "$d/splitbrain""#
        ) + r#" || { rm -f "$t"; echo "the copy is incomplete or has another hash" >&2; exit 1; }"#,
        // Start the agent.
        format!(r#"fi; echo "{MARKER}present"; exec "$d/splitbrain" {}"#, agent::COMMAND),
    ];
    Ok(lines.join("; "))
}
