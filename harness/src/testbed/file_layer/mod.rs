//! `splitbrain disk`: starts a program with a fault-injecting FUSE file system over its data
//! directory.
//!
//! The file system is mounted in the program's own mount namespace (mount_namespaces(7)). Tools and
//! the harness therefore see the real files, and the mount disappears with the program's last
//! process. A separate server process serves the file system and exits with it.
//!
//! The order of the steps matters: `/dev/fuse` must be opened in the user namespace that mounts it,
//! the server must see the directory without the mount, and the program must keep this command's
//! process ID.

mod forwarded;
mod fuse;
mod root;

use std::collections::VecDeque;
use std::fs;
use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use clap::Args;
use fuse_mt::FuseMT;
use fuser::{Session, SessionACL};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{getegid, geteuid};
use splitbrain_disk::FaultyDisk;

use super::local::namespace::gain_namespace_privileges;
use fuse::PassThrough;
use root::Root;

/// The number of server threads. A slow sync must not block other calls.
const THREADS: usize = 16;

/// How long the server of the previous start may take to exit after its program has.
const PREVIOUS_SERVER_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the server waits for the file system to be mounted.
const MOUNT_TIMEOUT: Duration = Duration::from_secs(10);

/// The interval between journal commits (`commit` in ext4(5)).
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// The age at which the kernel writes back unsynced data (`vm.dirty_expire_centisecs`).
const DIRTY_EXPIRY: Duration = Duration::from_secs(30);

/// The time between two attempts to open the disk or to serve the mount.
const RETRY_INTERVAL: Duration = Duration::from_millis(1);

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
    /// Serve the file system at standard input instead
    #[arg(long, hide = true)]
    serve: bool,
    /// The program and its arguments
    #[arg(last = true, value_name = "PROGRAM")]
    program: Vec<String>,
}

/// Runs the command. Unless it is the server, it returns only on failure.
pub fn run(arguments: DiskArgs) -> ExitCode {
    let done = if arguments.serve { serve(&arguments) } else { start(&arguments) };
    let Err(error) = done else { return ExitCode::SUCCESS };
    // Standard error is the node's log, where the user will look.
    let _ = io::Write::write_fmt(&mut io::stderr(), format_args!("splitbrain disk: {error:#}\n"));
    ExitCode::FAILURE
}

fn open_fuse() -> Result<fs::File> {
    fs::File::options().read(true).write(true).open("/dev/fuse").context("cannot open /dev/fuse")
}

/// Starts the server, mounts its file system, and executes the program.
fn start(arguments: &DiskArgs) -> Result<()> {
    let (program, rest) = arguments.program.split_first().context("expected a program after --")?;
    fs::create_dir_all(&arguments.data)
        .with_context(|| format!("cannot create {}", arguments.data.display()))?;
    let data = std::path::absolute(&arguments.data)?;

    gain_namespace_privileges()?;
    let fuse = open_fuse()?;
    start_server(arguments, &data, &fuse)?;
    mount_privately(&data, &fuse)?;

    // Any answer shows that the server is up, and so takes forwarded calls too.
    fs::metadata(&data).ok();
    Err(Command::new(program).args(rest).exec()).with_context(|| format!("cannot run {program}"))
}

/// Starts the server with `fuse` as its standard input, and waits until it has detached.
fn start_server(arguments: &DiskArgs, data: &Path, fuse: &fs::File) -> Result<()> {
    let mut server = Command::new(std::env::current_exe()?);
    server.args(["disk", "--serve", "--orders"]).arg(std::path::absolute(&arguments.orders)?);
    server.arg("--data").arg(data).stdin(Stdio::from(fuse.try_clone()?));
    if arguments.absent {
        server.arg("--absent");
    }

    // The server gets its own process group and environment, so that signals to the node miss it.
    let started = server.env_clear().current_dir("/").process_group(0).status()?;
    ensure!(started.success(), "the server of the file system could not be started");
    Ok(())
}

/// Moves this process into a new mount namespace, and mounts the file system over `data` there.
fn mount_privately(data: &Path, fuse: &fs::File) -> Result<()> {
    unshare(CloneFlags::CLONE_NEWNS).context("cannot make a mount namespace")?;
    // Otherwise the mount could propagate to the namespace of the harness.
    let none: Option<&str> = None;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)?;

    let options = format!(
        "fd={},rootmode=40000,user_id={},group_id={},allow_other,default_permissions",
        fuse.as_fd().as_raw_fd(),
        geteuid(),
        getegid()
    );
    let flags = MsFlags::MS_NODEV | MsFlags::MS_NOSUID;
    mount(Some("splitbrain"), data, Some("fuse"), flags, Some(options.as_str()))
        .with_context(|| format!("cannot mount a file system over {}", data.display()))
}

/// The environment variable that marks the server as already detached from its parent.
const DETACHED: &str = "SPLITBRAIN_DISK_DETACHED";

/// Serves the FUSE file system whose `/dev/fuse` is standard input, until it is unmounted.
///
/// The server must not be a child of the node. So the first process only runs this command again and
/// returns, and the kernel reparents the second one, which serves.
fn serve(arguments: &DiskArgs) -> Result<()> {
    let is_detached = std::env::var_os(DETACHED).is_some();
    if !is_detached {
        let mut detached = Command::new(std::env::current_exe()?);
        detached.args(std::env::args_os().skip(1)).env(DETACHED, "1").spawn()?;
        return Ok(());
    }

    let disk = Arc::new(open_disk(&arguments.orders, &arguments.data)?);
    // With `absent`, the data directory seems not to exist until the store creates it, because a store may
    // take an existing one for initialized.
    let root = Arc::new(Root::new(arguments.data.clone(), !arguments.absent));
    // The harness intercepts the system calls that FUSE lacks, and forwards them to this server.
    forwarded::serve(&arguments.orders, disk.clone(), root.clone())
        .context("cannot listen for forwarded calls")?;
    let files = FuseMT::new(PassThrough::new(disk.clone(), root), THREADS);
    // Make old unsynced changes durable from time to time, as the kernel's writeback does.
    thread::spawn(move || write_back(&disk));

    let fuse = io::stdin().as_fd().try_clone_to_owned()?;
    let mut session = Session::from_fd(files, fuse, SessionACL::All);
    let deadline = Instant::now() + MOUNT_TIMEOUT;
    loop {
        match session.run() {
            // The process that has started this server mounts the file system only afterwards.
            Err(error) if is_unmounted(&error) && Instant::now() < deadline => {
                thread::sleep(RETRY_INTERVAL)
            }
            served => return served.context("cannot serve the file system"),
        }
    }
}

/// Periodically makes old changes durable, as the kernel's writeback does.
fn write_back(disk: &FaultyDisk) {
    // The number of the first change after each commit, oldest first.
    let mut commits =
        VecDeque::from([0; (DIRTY_EXPIRY.as_secs() / COMMIT_INTERVAL.as_secs()) as usize]);
    loop {
        thread::sleep(COMMIT_INTERVAL);
        let old = commits.pop_front().unwrap_or(0);
        // A disk that cannot be written fails the program's own calls, too.
        commits.push_back(disk.write_back(old).unwrap_or(old));
    }
}

fn is_unmounted(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied
}

/// Opens the disk as soon as the previous server has exited. That server first writes what the
/// program left in mapped memory.
fn open_disk(orders: &Path, data: &Path) -> Result<FaultyDisk> {
    let deadline = Instant::now() + PREVIOUS_SERVER_TIMEOUT;
    loop {
        match FaultyDisk::open(orders, data) {
            Err(_) if Instant::now() < deadline => thread::sleep(RETRY_INTERVAL),
            opened => return opened,
        }
    }
}
