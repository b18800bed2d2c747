//! `splitbrain disk`: starts a program that sees one folder through the file layer.
//!
//! The program gets a mount namespace (mount_namespaces(7)) of its own, in which the file system lies over
//! the folder. Nobody else sees it, so tools and the harness meet the real files, and it is gone with
//! the last process of the program, however that ends. A process beside it serves the file system and
//! ends with it.
//!
//! The order of the steps matters. Only who opened `/dev/fuse` in a user namespace can mount in it; the
//! server must see the folder without the file system; and the program must keep the process id that this
//! command was started with.

mod fuse;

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
use splitbrain_disk::Faulty;

use fuse::Mounted;

/// How many calls the file system answers at once: syncs may take long, and others must not wait for them.
const CALLS: usize = 16;

/// How long the server of an earlier start may take to end once its program has.
const EARLIER_SERVER: Duration = Duration::from_secs(10);

/// How long the program's side may take to mount the file system after its server was started.
const MOUNTED_WITHIN: Duration = Duration::from_secs(10);

/// How often a file system writes its journal (`commit` in ext4(5)).
const COMMIT: Duration = Duration::from_secs(5);

/// When the kernel writes back what a program has not synced (`vm.dirty_expire_centisecs`).
const EXPIRES: Duration = Duration::from_secs(30);

/// Time between two tries meanwhile.
const LOOK: Duration = Duration::from_millis(1);

/// A program and the folder whose disk can be made to fail.
#[derive(Args, Clone, Debug)]
pub struct DiskArgs {
    /// The folder that the program sees through the file layer; created if it does not exist
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    /// The folder with the orders and the report
    #[arg(long, value_name = "DIR")]
    orders: PathBuf,
    /// Serve the file system at standard input instead
    #[arg(long, hide = true)]
    serve: bool,
    /// The program and its arguments
    #[arg(last = true, value_name = "PROGRAM")]
    program: Vec<String>,
}

/// Runs the command; returns only when it fails, or when it was to serve.
pub fn run(arguments: DiskArgs) -> ExitCode {
    let done = match arguments.serve {
        true => serve(&arguments),
        false => start(&arguments),
    };
    let Err(error) = done else { return ExitCode::SUCCESS };
    // The program's own log is where somebody looks for it.
    let _ = io::Write::write_fmt(&mut io::stderr(), format_args!("splitbrain disk: {error:#}\n"));
    ExitCode::FAILURE
}

fn open_fuse() -> Result<fs::File> {
    fs::File::options().read(true).write(true).open("/dev/fuse").context("cannot open /dev/fuse")
}

fn start(arguments: &DiskArgs) -> Result<()> {
    let (program, rest) = arguments.program.split_first().context("expected a program after --")?;
    fs::create_dir_all(&arguments.data)
        .with_context(|| format!("cannot create {}", arguments.data.display()))?;
    let data = std::path::absolute(&arguments.data)?;
    if !geteuid().is_root() {
        become_root_of_a_namespace()?;
    }
    let fuse = open_fuse()?;
    let mut server = Command::new(std::env::current_exe()?);
    server.args(["disk", "--serve", "--orders"]).arg(std::path::absolute(&arguments.orders)?);
    server.arg("--data").arg(&data).stdin(Stdio::from(fuse.try_clone()?));
    // It is no process of the program: signals to those do not reach it, and it has nothing of theirs.
    let started = server.env_clear().current_dir("/").process_group(0).status()?;
    ensure!(started.success(), "the server of the file system could not be started");
    unshare(CloneFlags::CLONE_NEWNS).context("cannot make a mount namespace")?;
    let none: Option<&str> = None;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)?;
    let options = format!(
        "fd={},rootmode=40000,user_id={},group_id={},allow_other,default_permissions",
        fuse.as_fd().as_raw_fd(),
        geteuid(),
        getegid()
    );
    let flags = MsFlags::MS_NODEV | MsFlags::MS_NOSUID;
    mount(Some("splitbrain"), &data, Some("fuse"), flags, Some(options.as_str()))
        .with_context(|| format!("cannot mount a file system over {}", data.display()))?;
    Err(Command::new(program).args(rest).exec()).with_context(|| format!("cannot run {program}"))
}

/// Without privileges a process may mount only in a user namespace (user_namespaces(7)) of its own, in
/// which it keeps its user and its group.
fn become_root_of_a_namespace() -> Result<()> {
    let (user, group) = (geteuid(), getegid());
    unshare(CloneFlags::CLONE_NEWUSER).context("cannot make a user namespace")?;
    fs::write("/proc/self/setgroups", "deny")?;
    fs::write("/proc/self/uid_map", format!("{user} {user} 1"))?;
    fs::write("/proc/self/gid_map", format!("{group} {group} 1"))?;
    Ok(())
}

/// What tells the server that its parent is the one that nobody waits for.
const DETACHED: &str = "SPLITBRAIN_DISK_DETACHED";

fn serve(arguments: &DiskArgs) -> Result<()> {
    if std::env::var_os(DETACHED).is_none() {
        // A child whose parent ends is nobody's child but the reaper's.
        let mut detached = Command::new(std::env::current_exe()?);
        detached.args(std::env::args_os().skip(1)).env(DETACHED, "1").spawn()?;
        return Ok(());
    }
    let disk = Arc::new(open_disk(&arguments.orders, &arguments.data)?);
    let files = FuseMT::new(Mounted::new(disk.clone(), arguments.data.clone()), CALLS);
    thread::spawn(move || write_back(&disk));
    let fuse = io::stdin().as_fd().try_clone_to_owned()?;
    let mut session = Session::from_fd(files, fuse, SessionACL::All);
    let deadline = Instant::now() + MOUNTED_WITHIN;
    loop {
        match session.run() {
            // Nothing is mounted yet.
            Err(error) if is_unmounted(&error) && Instant::now() < deadline => thread::sleep(LOOK),
            served => return served.context("cannot serve the file system"),
        }
    }
}

/// Lets old changes get to the disk, as the kernel does.
fn write_back(disk: &Faulty) {
    // The numbers of the first events after each commit, the oldest first.
    let mut commits = VecDeque::from([0; (EXPIRES.as_secs() / COMMIT.as_secs()) as usize]);
    loop {
        thread::sleep(COMMIT);
        let old = commits.pop_front().unwrap_or(0);
        // A disk that cannot be written fails the program's own calls, too.
        commits.push_back(disk.write_back(old).unwrap_or(old));
    }
}

fn is_unmounted(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied
}

/// Opens the layer, as soon as the server of the start before has ended: it writes what the program had
/// left in mapped memory.
fn open_disk(orders: &Path, data: &Path) -> Result<Faulty> {
    let deadline = Instant::now() + EARLIER_SERVER;
    loop {
        match Faulty::open(orders, data) {
            Err(_) if Instant::now() < deadline => thread::sleep(LOOK),
            opened => return opened,
        }
    }
}
