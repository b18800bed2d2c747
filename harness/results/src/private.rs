//! Keeps other users of the machine out of what we create.
//!
//! For example, under `umask 000`, any user could otherwise rewrite a node's start script, which we
//! run again when the node restarts.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use procfs::process::Process;
use rustix::fs::Mode;
use rustix::process::{geteuid, umask};

/// `CAP_SETUID` from capabilities(7), as a bit in a capability set.
const CAP_SETUID: u64 = 1 << 7;

/// Denies other users write access to all files that this process and its children create, and
/// gives the owner full access. Call this before starting a thread.
pub fn restrict_umask() {
    let others_write = Mode::WGRP | Mode::WOTH;
    let inherited = umask(others_write);
    umask((inherited | others_write) - Mode::RWXU);
}

/// Returns whether the programs that we start can switch to another user, as PostgreSQL's do
/// under root.
pub fn can_switch_user() -> bool {
    let status = Process::myself().and_then(|process| process.status());
    status.is_ok_and(|status| status.capeff & CAP_SETUID != 0)
}

/// Returns the mode for a new directory in which nodes will run. Other users are locked out, unless
/// a node may become one of them.
pub fn directory_mode() -> u32 {
    if can_switch_user() { 0o755 } else { 0o700 }
}

/// Checks that no other user can replace our new directory with one of their own, which would let
/// them choose the verdict. We trust root, and the parent directory's group.
pub(crate) fn check_parent(created: &Path) -> io::Result<()> {
    let own = created.metadata()?;
    let parent = created.join("..").metadata()?;

    // Some file systems, such as a VM's shared folder, make up their owners and modes. And root
    // often works in a user's directory, for example in a container.
    let has_permissions = own.uid() == geteuid().as_raw() && own.mode() & 0o077 == 0;
    if !has_permissions {
        return Ok(());
    }

    let mode = Mode::from(parent.mode());
    let is_open = mode.contains(Mode::WOTH) && !mode.contains(Mode::SVTX);
    if is_open || ![0, own.uid()].contains(&parent.uid()) {
        return Err(io::Error::other("another user could replace the results there"));
    }
    Ok(())
}
