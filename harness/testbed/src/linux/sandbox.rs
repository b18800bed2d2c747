//! Gives a run a private network and a private path, so that several clusters can have the same
//! identity.
//!
//! A store writes its addresses, paths and cluster name into its data. To start it on a crash
//! image, we must give it the same ones as in the recording, and we do that for many images at
//! once. So each of these runs is a process with its own namespaces (namespaces(7)), in which we
//! choose these things deterministically. For example, every sandbox sees its run directory at
//! `/dev/shm/splitbrain`, and hands out addresses starting at 127.77.1.10.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::{Context as _, Result, bail};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use parking_lot::Mutex;
use splitbrain_record::{Diagnostic, units};
use splitbrain_results::space;

use super::namespace::LOOPBACK;
use super::privileges;

/// The directory that is private to each sandbox. Outside a sandbox, any user can write to it too.
pub(crate) const PRIVATE: &str = "/dev/shm";

/// The run directory's path inside a sandbox.
pub const ROOT: &str = "/dev/shm/splitbrain";

/// The cluster's name and password. A fixed password is safe, because nobody can connect from
/// outside.
pub(crate) const TOKEN: &str = "splitbrain-crash-image";
pub(crate) const PASSWORD: &str = "5b117b4a10000000000000000000c0de";

/// The run directory's real path outside the sandbox. Set once this process has entered a sandbox.
static OUTER_ROOT: OnceLock<PathBuf> = OnceLock::new();

/// The size of the sandbox's `/dev/shm`, which all nodes share.
const SHARED_MEMORY_SIZE: u64 = 2 << 30;

/// Each tmpfs in this sandbox, and its size.
static IN_MEMORY: Mutex<Vec<(PathBuf, u64)>> = Mutex::new(Vec::new());

/// Moves this process into a new sandbox for the run in `directory`. It must not have started a thread yet.
pub fn enter(directory: &Path) -> Result<()> {
    const NONE: Option<&str> = None;

    privileges::gain(privileges::NETWORKS)?;
    unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWIPC)
        .context("cannot create namespaces")?;
    LOOPBACK.set_up().context("cannot configure a network namespace")?;

    let real = File::open(directory)?;
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)?;
    mount_tmpfs(PRIVATE.as_ref(), SHARED_MEMORY_SIZE)?;

    // A symlink wouldn't do, because a store may resolve it and save the result. We mount through
    // the open descriptor, because if the user keeps the results in `/dev/shm`, we just hid the
    // directory's path.
    fs::create_dir(ROOT)?;
    let source = format!("/proc/self/fd/{}", real.as_raw_fd());
    mount(Some(source.as_str()), ROOT, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)
        .with_context(|| format!("cannot mount the run directory at {ROOT}"))?;

    splitbrain_targets::resolved::skip_version_queries();
    OUTER_ROOT.get_or_init(|| directory.into());
    Ok(())
}

/// Covers an empty directory with a tmpfs of `size` bytes that ends with this sandbox. Does nothing
/// before Linux 6.6, whose tmpfs lacks `O_DIRECT` and extended attributes.
pub fn move_to_memory(directory: &Path, size: u64) -> Result<()> {
    assert!(is_entered(), "the mount must be private");
    if procfs::KernelVersion::current()? < procfs::KernelVersion::new(6, 6, 0) {
        return Ok(());
    }
    mount_tmpfs(directory, size)
}

fn mount_tmpfs(directory: &Path, size: u64) -> Result<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    mount(Some("tmpfs"), directory, Some("tmpfs"), flags, Some(format!("size={size}").as_str()))
        .with_context(|| format!("cannot mount over {}", directory.display()))?;
    IN_MEMORY.lock().push((directory.into(), size));
    Ok(())
}

/// Fails if a tmpfs of this sandbox is nearly full. The store would have had more room outside it,
/// so its errors are not its fault.
pub(crate) fn require_free_memory() -> Result<()> {
    for (directory, size) in IN_MEMORY.lock().iter() {
        if space::require_to_continue(directory).is_err() {
            let message = format!(
                "the recovery from a crash image filled {}, which holds {} in memory",
                directory.display(),
                units::bytes(*size)
            );
            let help = "let the store preallocate less, or leave out `crash-images` with `skip`";
            bail!(Diagnostic::new(message, help));
        }
    }
    Ok(())
}

/// Returns whether this process is in a sandbox.
pub(crate) fn is_entered() -> bool {
    OUTER_ROOT.get().is_some()
}

/// Rewrites the paths in a message for a reader outside the sandbox.
pub fn with_outer_paths(message: String) -> String {
    match OUTER_ROOT.get() {
        Some(outer) => message.replace(ROOT, &outer.to_string_lossy()),
        None => message,
    }
}

/// Returns the loopback address that a sandbox hands out at position `index`.
pub(crate) fn address(index: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 77, 1, 10 + index as u8)
}
