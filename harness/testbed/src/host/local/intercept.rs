//! Intercepts a node's file system calls, so that faults can act on them.
//!
//! For example, to crash a node at its third fsync, we must see that call before the kernel runs
//! it. So we stop the node's thread at each fsync, and if the file is in its data directory, we
//! offer the call to the `Breakpoints`.
//!
//! A signal can interrupt a call that we have not received yet, which a real disk never does. So we
//! intercept only the calls that this start needs.
//!
//! We wrap the node's command line in the hidden subcommand `__intercept`. It installs a seccomp
//! filter, sends the filter's listener to the harness over a Unix socket, and
//! execs the node. In the harness, one thread per started node handles the calls.

use std::ffi::{CStr, OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileExt as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use nix::errno::Errno;
use nix::libc::{self, c_long, seccomp_notif};
use splitbrain_file_layer::rendezvous::{self, Rendezvous};
use splitbrain_file_layer::{LayerCall, health};
use splitbrain_history::operation::NodeId;
use splitbrain_results::nofollow::Dir;
use splitbrain_targets::{OWN_PROGRAM, disk};

use crate::host::breakpoints::{Breakpoints, FileCall, HeldCall, Waiting};
use crate::linux::descriptor;
use crate::linux::seccomp::{self, Listener, Subcall};

/// The hidden subcommand.
pub(crate) const COMMAND: &str = "__intercept";

/// How long the harness waits for the wrapper, which may first have to wait for a file layer.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

// The libc crate has no names for these calls on Arm.
const SYS_SYNC_FILE_RANGE: c_long = if cfg!(target_arch = "x86_64") { 277 } else { 84 };
const SYS_RENAMEAT: c_long = if cfg!(target_arch = "x86_64") { 264 } else { 38 };

/// Where a system call's arguments name a file, by argument position.
#[derive(Clone, Copy)]
enum Operand {
    Descriptor(usize),
    /// A path, relative to the working directory.
    Path(usize),
    /// A directory's descriptor, followed by a path relative to it.
    At(usize),
}

/// The system calls that we can intercept, each with its number, family and operands.
const CALLS: &[(c_long, FileCall, &[Operand])] = {
    use Operand::{At, Descriptor, Path};
    &[
        (libc::SYS_write, FileCall::Write, &[Descriptor(0)]),
        (libc::SYS_writev, FileCall::Write, &[Descriptor(0)]),
        (libc::SYS_pwrite64, FileCall::Write, &[Descriptor(0)]),
        (libc::SYS_pwritev, FileCall::Write, &[Descriptor(0)]),
        (libc::SYS_pwritev2, FileCall::Write, &[Descriptor(0)]),
        (libc::SYS_fsync, FileCall::Sync, &[Descriptor(0)]),
        (libc::SYS_fdatasync, FileCall::Sync, &[Descriptor(0)]),
        (SYS_SYNC_FILE_RANGE, FileCall::Sync, &[Descriptor(0)]),
        #[cfg(target_arch = "x86_64")]
        (libc::SYS_rename, FileCall::Rename, &[Path(0), Path(1)]),
        (SYS_RENAMEAT, FileCall::Rename, &[At(0), At(2)]),
        (libc::SYS_renameat2, FileCall::Rename, &[At(0), At(2)]),
        #[cfg(target_arch = "x86_64")]
        (libc::SYS_unlink, FileCall::Unlink, &[Path(0)]),
        (libc::SYS_unlinkat, FileCall::Unlink, &[At(0)]),
        (libc::SYS_truncate, FileCall::Truncate, &[Path(0)]),
        (libc::SYS_ftruncate, FileCall::Truncate, &[Descriptor(0)]),
        (libc::SYS_fallocate, FileCall::Truncate, &[Descriptor(0)]),
    ]
};

/// The calls that we forward to a FUSE file layer.
const SYNC_CALLS: [c_long; 2] = [libc::SYS_sync, libc::SYS_syncfs];

/// The calls that can create the data directory, which we forward to the layer too.
const MKDIR_CALLS: &[c_long] = &[
    libc::SYS_mkdirat,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_mkdir,
];

/// The calls that ext4 and XFS support, but that the kernel refuses on FUSE without asking the file layer.
const UNSUPPORTED: [(Subcall, &str); 3] = [
    (
        Subcall(libc::SYS_fallocate, libc::FALLOC_FL_COLLAPSE_RANGE as u32),
        "fallocate(FALLOC_FL_COLLAPSE_RANGE)",
    ),
    (
        Subcall(libc::SYS_fallocate, libc::FALLOC_FL_INSERT_RANGE as u32),
        "fallocate(FALLOC_FL_INSERT_RANGE)",
    ),
    (Subcall(libc::SYS_ioctl, 0xc020_660b), "ioctl(FS_IOC_FIEMAP)"),
];

/// Wraps a node's command line. `directory` is the absolute path to the node's directory.
pub(crate) fn wrap(directory: &Path, calls: &[FileCall], argv: Vec<String>) -> Vec<String> {
    let calls: Vec<&str> = calls.iter().map(|call| call.name()).collect();
    let wrapper =
        [OWN_PROGRAM, COMMAND, &directory.to_string_lossy(), &calls.join(",")].map(String::from);
    wrapper.into_iter().chain(argv).collect()
}

/// Runs the wrapper. Returns only if it fails.
pub(crate) fn exec_under_filter(args: &[OsString]) -> anyhow::Result<()> {
    let [directory, families, program, arguments @ ..] = args else {
        bail!("expected a directory, calls and a program")
    };

    let families = families.to_string_lossy();
    let wanted = |call: FileCall| families.split(',').any(|name| name == call.name());
    let mut numbers: Vec<c_long> =
        CALLS.iter().filter(|(_, call, _)| wanted(*call)).map(|(number, ..)| *number).collect();
    numbers.extend(SYNC_CALLS);
    if !Path::new(directory).join("data").exists() {
        numbers.extend(MKDIR_CALLS);
    }

    let harness =
        rendezvous::connect(Path::new(directory)).context("cannot connect to the harness")?;
    let listener = seccomp::install(&numbers, &UNSUPPORTED.map(|(call, _)| call))
        .context("cannot install a seccomp filter")?;
    descriptor::send(&harness, listener.0.as_fd()).context("cannot send the seccomp listener")?;
    // Close our copy of the listener. Otherwise, if the harness died, the node's calls would hang
    // instead of failing.
    drop(listener);

    let error = Command::new(program).args(arguments).exec();
    Err(error).with_context(|| format!("cannot run {}", program.display()))
}

/// Handles the calls from the next process that [`wrap`] starts in `directory`, and from all its
/// children. If the node has a FUSE file layer, `layer` is that layer's orders directory.
pub(crate) fn supervise(
    node: NodeId,
    directory: &Path,
    breakpoints: Arc<Breakpoints>,
    layer: Option<PathBuf>,
) -> io::Result<()> {
    let data = fs::canonicalize(directory)?.join("data");
    let interceptor = Interceptor { node, data, breakpoints, layer };

    let (socket, rendezvous) = Rendezvous::listen(Dir::trusted(directory)?)?;
    socket.set_nonblocking(true)?;
    let socket = tokio::net::UnixListener::from_std(socket)?;

    // We can ignore errors here: they make the wrapper or the node fail, which is reported.
    tokio::spawn(async move {
        let (wrapper, _) = tokio::time::timeout(CONNECT_TIMEOUT, socket.accept()).await??;
        rendezvous.close()?;
        let wrapper = wrapper.into_std()?;
        wrapper.set_nonblocking(false)?;
        std::thread::Builder::new()
            .name(format!("calls-{node}"))
            .spawn(move || interceptor.serve(&wrapper))
    });
    Ok(())
}

/// Decides what to do with the intercepted calls from one start of a node.
struct Interceptor {
    node: NodeId,
    /// The node's data directory, as an absolute path.
    data: PathBuf,
    breakpoints: Arc<Breakpoints>,
    /// The orders directory for the node's FUSE file layer, if it has one.
    layer: Option<PathBuf>,
}

impl Interceptor {
    /// Receives the listener from the wrapper, and handles calls until no process is left under the
    /// filter.
    fn serve(&self, wrapper: &UnixStream) -> io::Result<()> {
        let listener = Arc::new(Listener(descriptor::receive(wrapper)?));
        while let Some(notification) = listener.receive() {
            if let Some(orders) = &self.layer
                && let Some(call) = unsupported(&notification, &self.data)
            {
                health::record_unsupported(orders, &call);
            }

            // If neither branch takes the call, we drop it, which lets it continue.
            let waiting = WaitingCall { listener: listener.clone(), id: notification.id };
            if let Some((call, files)) = identify(&notification, &self.data, &self.breakpoints) {
                let held = HeldCall { node: self.node, call, files, waiting: Arc::new(waiting) };
                self.breakpoints.offer(&held);
            } else if let Some(orders) = &self.layer
                && let Some(call) = layer_call(&notification, &self.data)
            {
                waiting.forward(call, orders.clone());
            }
        }
        Ok(())
    }
}

/// Returns a call's family and its files in `data`, or `None` if no breakpoint could match it.
fn identify(
    notification: &seccomp_notif,
    data: &Path,
    breakpoints: &Breakpoints,
) -> Option<(FileCall, Vec<PathBuf>)> {
    let number = c_long::from(notification.data.nr);
    let (_, call, operands) = CALLS.iter().find(|(known, ..)| *known == number)?;
    if !breakpoints.has(*call) {
        return None;
    }

    let files: Vec<PathBuf> =
        operands.iter().filter_map(|operand| file_in_data(notification, *operand, data)).collect();
    if files.is_empty() { None } else { Some((*call, files)) }
}

/// Returns an operand's path relative to `data`, or `None` if it is outside `data` or belongs to
/// the file layer.
fn file_in_data(notification: &seccomp_notif, operand: Operand, data: &Path) -> Option<PathBuf> {
    let path = resolve(notification.pid, &notification.data.args, operand)?;
    let file = path.strip_prefix(data).ok().filter(|file| !disk::belongs_to_layer(file))?;
    Some(if file.as_os_str().is_empty() { ".".into() } else { file.to_path_buf() })
}

/// Describes a call that will fail only because `data` is on a FUSE file layer.
fn unsupported(notification: &seccomp_notif, data: &Path) -> Option<String> {
    let (_, name) = UNSUPPORTED.iter().find(|(call, _)| call.matches(notification))?;
    file_in_data(notification, Operand::Descriptor(0), data).map(|_| name.to_string())
}

/// Returns what the file layer over `data` must do for a call, if anything.
fn layer_call(notification: &seccomp_notif, data: &Path) -> Option<LayerCall> {
    let thread = notification.pid;
    let args = &notification.data.args;
    let (directory, mode) = match c_long::from(notification.data.nr) {
        libc::SYS_sync | libc::SYS_syncfs => return Some(LayerCall::SyncAll { thread }),
        libc::SYS_mkdirat => (Operand::At(0), args[2]),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_mkdir => (Operand::Path(0), args[1]),
        _ => return None,
    };

    let is_root = resolve(thread, args, directory)? == data;
    is_root.then_some(LayerCall::CreateRoot { thread, mode: mode as u32 })
}

/// Resolves an operand in a thread's system call to an absolute path.
fn resolve(thread: u32, args: &[u64; 6], operand: Operand) -> Option<PathBuf> {
    let opened = |descriptor: i32| match descriptor {
        libc::AT_FDCWD => fs::read_link(format!("/proc/{thread}/cwd")).ok(),
        _ => fs::read_link(format!("/proc/{thread}/fd/{descriptor}")).ok(),
    };
    let (base, address) = match operand {
        Operand::Descriptor(at) => return opened(args[at] as i32),
        Operand::Path(at) => (libc::AT_FDCWD, args[at]),
        Operand::At(at) => (args[at] as i32, args[at + 1]),
    };

    // The argument points to a C string in the thread's memory.
    let mut bytes = [0; libc::PATH_MAX as usize];
    File::open(format!("/proc/{thread}/mem")).ok()?.read_at(&mut bytes, address).ok()?;
    let name = Path::new(OsStr::from_bytes(CStr::from_bytes_until_nul(&bytes).ok()?.to_bytes()));

    let path = if name.is_absolute() { name.to_path_buf() } else { opened(base)?.join(name) };
    // The node may reach its data through a symbolic link. The file itself need not exist.
    Some(fs::canonicalize(path.parent()?).ok()?.join(path.file_name()?))
}

/// A system call that is waiting for our response. Dropping it lets the kernel execute the call.
struct WaitingCall {
    listener: Arc<Listener>,
    id: u64,
}

impl WaitingCall {
    /// Forwards the call to the file layer, and responds with the result. We use a new thread, so
    /// that a stalled sync doesn't hold up other calls.
    fn forward(self, call: LayerCall, orders: PathBuf) {
        std::thread::spawn(move || {
            let result = call.send(&orders).unwrap_or(Err(Errno::EIO));
            self.listener.answer(self.id, Some(result));
        });
    }
}

impl Waiting for WaitingCall {
    fn is_waiting(&self) -> bool {
        self.listener.is_waiting(self.id)
    }

    fn fail(&self, error: Errno) -> bool {
        self.listener.answer(self.id, Some(Err(error)))
    }
}

impl Drop for WaitingCall {
    fn drop(&mut self) {
        // The kernel rejects this if we already responded or the thread was killed, which is fine.
        self.listener.answer(self.id, None);
    }
}
