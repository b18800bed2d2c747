//! A private network and a private path for one run, so that several clusters can have the same identity.
//!
//! A store writes its addresses, its paths and its cluster's name into its data. To start it on a crash image, we
//! must give it the same ones as in the recording, and we do that for many images at once. So each such run is
//! a process with its own namespaces (namespaces(7)), in which we choose these things without randomness.

use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::{Context as _, Result};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

use super::namespace::{self, LOOPBACK};

/// The directory that each sandbox has to itself. Any user can write to it outside too.
const PRIVATE: &str = "/dev/shm";

/// The path of the run directory in a sandbox.
pub const ROOT: &str = "/dev/shm/splitbrain";

/// The cluster's name and its password. Nobody can connect from outside.
pub(crate) const TOKEN: &str = "splitbrain-crash-image";
pub(crate) const PASSWORD: &str = "5b117b4a10000000000000000000c0de";

/// The path of the run directory outside, once this process is in a sandbox.
static OUTER_ROOT: OnceLock<PathBuf> = OnceLock::new();

/// Returns why this machine cannot make sandboxes, if it cannot.
pub fn unavailable() -> Option<String> {
    if let Some(why) = namespace::refusal_of_kernel() {
        return Some(format!("it needs namespaces: {why}"));
    }
    (!Path::new(PRIVATE).is_dir()).then(|| format!("it needs the directory {PRIVATE}"))
}

/// Moves this process into a new sandbox for the run in `directory`. It must not have started a thread yet.
pub fn enter(directory: &Path) -> Result<()> {
    const NONE: Option<&str> = None;

    namespace::gain_namespace_privileges()?;
    unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWIPC)
        .context("cannot create namespaces")?;
    LOOPBACK.set_up().context("cannot configure a network namespace")?;

    let real = File::open(directory)?;
    mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)?;
    mount(Some("tmpfs"), PRIVATE, Some("tmpfs"), MsFlags::MS_NOSUID | MsFlags::MS_NODEV, NONE)
        .with_context(|| format!("cannot mount over {PRIVATE}"))?;

    // A symbolic link would not do, because a store may resolve it and save the result. We go through the open
    // directory, which we have just hidden if the user keeps the results there.
    fs::create_dir(ROOT)?;
    let source = format!("/proc/self/fd/{}", real.as_raw_fd());
    mount(Some(source.as_str()), ROOT, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)
        .with_context(|| format!("cannot mount the run directory at {ROOT}"))?;

    splitbrain_targets::resolved::skip_version_queries();
    OUTER_ROOT.get_or_init(|| directory.into());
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

/// Returns the loopback addresses of a sandbox, in the order in which they are given out.
pub(crate) fn address(index: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 77, 1, 10 + index as u8)
}
