//! `splitbrain disk`: starts a program with a fault-injecting FUSE file system mounted over its
//! data directory.
//!
//! We mount the file system in the program's own mount namespace (mount_namespaces(7)). Tools and
//! the harness therefore see the real files, and the mount disappears with the program's last
//! process. A separate server process serves the file system, and exits when it is unmounted.
//!
//! For example, given `--data d` and the program `etcd`, we start the server, mount the file system
//! over `d`, and exec etcd. From then on, etcd's calls on files in `d` go through the server.
//!
//! The order matters: `/dev/fuse` must be opened in the user namespace that mounts it, the server
//! must see the directory without the mount, and the program must keep this command's process ID.

use std::fs;
use std::io::{self, IsTerminal as _, Write as _};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{dup2_stderr, getegid, geteuid};
use splitbrain_file_layer::health::Log;
use splitbrain_results::nofollow::Dir;
use splitbrain_targets::OWN_PROGRAM;

use super::linux::{descriptor, privileges};

/// The device through which the kernel talks to a FUSE server.
pub(crate) const DEVICE: &str = "/dev/fuse";

/// The arguments of `splitbrain disk`.
#[derive(Args, Clone, Debug)]
pub struct DiskArgs {
    /// The directory that the program sees through the file layer; created if it does not exist
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// The directory with the orders and the report
    #[arg(long, value_name = "DIR")]
    orders: PathBuf,
    /// Let the directory seem absent until the harness forwards its creation
    #[arg(long, hide = true)]
    absent: bool,
    /// Append every change to this file
    #[arg(long, value_name = "FILE", hide = true)]
    record: Option<PathBuf>,
    /// Receive a mounted file system from standard input, and serve it instead
    #[arg(long, hide = true)]
    serve: bool,
    /// The program and its arguments
    #[arg(last = true, value_name = "PROGRAM")]
    program: Vec<String>,
}

/// Wraps a node's command line so that it runs with the file layer mounted on `data`.
/// `forwards_calls` says whether the harness intercepts the calls that never reach FUSE. If
/// `recording` is given, the layer appends all changes to it.
pub(crate) fn wrap(
    data: &Path,
    orders: &Path,
    recording: Option<&Path>,
    forwards_calls: bool,
    argv: Vec<String>,
) -> Vec<String> {
    let mut line = vec![OWN_PROGRAM.to_string(), "disk".to_string()];
    line.extend(["--data".to_string(), data.display().to_string()]);
    line.extend(["--orders".to_string(), orders.display().to_string()]);
    if forwards_calls && !data.exists() {
        line.push("--absent".to_string());
    }
    if let Some(recording) = recording {
        line.extend(["--record".to_string(), recording.display().to_string()]);
    }
    line.push("--".to_string());
    line.extend(argv);
    line
}

/// Runs the command. This only returns on failure, except in the server process.
pub fn run(arguments: DiskArgs) -> ExitCode {
    let done = if arguments.serve { serve(&arguments) } else { start(&arguments) };
    let Err(error) = done else { return ExitCode::SUCCESS };

    // Under the harness, standard error goes to the node's log, and this error is ours rather than
    // the node's.
    let logged = Log::create(&arguments.orders).and_then(|mut log| writeln!(log.file, "{error:#}"));
    if logged.is_err() || io::stderr().is_terminal() {
        writeln!(io::stderr(), "splitbrain disk: {error:#}").ok();
    }
    ExitCode::FAILURE
}

/// Starts the server, mounts its file system, and executes the program.
fn start(arguments: &DiskArgs) -> Result<()> {
    let (program, rest) = arguments.program.split_first().context("expected a program after --")?;
    for directory in [&arguments.data, &arguments.orders] {
        fs::create_dir_all(directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
    }
    // A store could replace its data directory with a link, to make us undo changes elsewhere.
    Dir::open(&arguments.data)
        .with_context(|| format!("cannot open {}", arguments.data.display()))?;
    let data = fs::canonicalize(&arguments.data)?;
    let server = start_server(arguments, &data).context("cannot start the server")?;

    // Only the server may keep the device open, so that calls fail instead of hanging if it dies.
    let fuse = mount_privately(&data)?;
    descriptor::send(&server, fuse.as_fd()).context("the server has exited")?;
    drop(fuse);

    // A response shows that the server is up, so it is also ready for forwarded calls.
    rustix::fs::statvfs(&data).context("the server has exited")?;
    Err(Command::new(program).args(rest).exec()).with_context(|| format!("cannot run {program}"))
}

/// Starts the server and waits until it has detached. Returns a socket connected to its standard
/// input.
fn start_server(arguments: &DiskArgs, data: &Path) -> Result<UnixStream> {
    let (ours, theirs) = UnixStream::pair()?;
    let mut server = Command::new(OWN_PROGRAM);
    server
        .arg0("splitbrain")
        .args(["disk", "--serve", "--orders"])
        .arg(std::path::absolute(&arguments.orders)?);
    server.arg("--data").arg(data).args(arguments.absent.then_some("--absent"));
    if let Some(recording) = &arguments.record {
        server.arg("--record").arg(std::path::absolute(recording)?);
    }
    server.stdin(OwnedFd::from(theirs)).stdout(Stdio::null()).stderr(Stdio::null());

    // The server gets its own process group and environment, so that signals to the node don't
    // reach it.
    let status = server.env_clear().current_dir("/").process_group(0).status()?;
    ensure!(status.success(), "{status}");
    Ok(ours)
}

/// Moves this process into a new mount namespace, and mounts a FUSE file system over `data` there.
/// Returns the device from which a server reads its requests.
pub(crate) fn mount_privately(data: &Path) -> Result<fs::File> {
    privileges::gain(privileges::MOUNTS)?;
    let opened = fs::File::options().read(true).write(true).open(DEVICE);
    let fuse = opened.with_context(|| format!("cannot open {DEVICE}"))?;

    unshare(CloneFlags::CLONE_NEWNS).context("cannot create a mount namespace")?;
    // Otherwise the mount could propagate to the harness's namespace.
    let none: Option<&str> = None;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)
        .context("cannot change mounts")?;

    let options = format!(
        "fd={},rootmode=40000,user_id={},group_id={},allow_other,default_permissions",
        fuse.as_fd().as_raw_fd(),
        geteuid(),
        getegid()
    );
    let flags = MsFlags::MS_NODEV | MsFlags::MS_NOSUID;
    mount(Some("splitbrain"), data, Some("fuse"), flags, Some(options.as_str()))
        .with_context(|| format!("cannot mount a file system over {}", data.display()))?;
    Ok(fuse)
}

/// The environment variable that marks the server as already detached from its parent.
const DETACHED: &str = "SPLITBRAIN_DISK_DETACHED";

/// Receives a `/dev/fuse` descriptor on standard input, and serves that file system until it is
/// unmounted.
///
/// The server must not be the node's child. So the first process just spawns this command again and
/// exits. The kernel then reparents the second process, which does the serving.
fn serve(arguments: &DiskArgs) -> Result<()> {
    let is_detached = std::env::var_os(DETACHED).is_some();
    if !is_detached {
        let mut detached = Command::new(OWN_PROGRAM);
        detached.arg0("splitbrain").args(std::env::args_os().skip(1)).env(DETACHED, "1").spawn()?;
        return Ok(());
    }

    // Nothing arrives if the node is killed before it has mounted the file system.
    let node = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let Ok(fuse) = descriptor::receive(&node) else { return Ok(()) };

    // A panic in one thread would leave its caller waiting forever, so exit the whole process.
    let mut log = Log::create(&arguments.orders)?;
    dup2_stderr(&log.file)?;
    std::panic::set_hook(Box::new(|panic| {
        writeln!(io::stderr(), "{panic}").ok();
        std::process::exit(1);
    }));

    // The privileges let the journal read write-only files, and restore read-only ones.
    privileges::gain(privileges::FILES)?;

    // Keep the device open until we have logged any error, because the node fails as soon as it is
    // closed.
    match splitbrain_file_layer::serve(
        fuse.try_clone()?,
        &arguments.data,
        &arguments.orders,
        arguments.absent,
        arguments.record.as_deref(),
    ) {
        Ok(()) => Ok(log.remove()?),
        Err(error) => Ok(writeln!(log.file, "{error:#}")?),
    }
}
