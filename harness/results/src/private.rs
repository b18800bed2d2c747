//! Keeps other users of the machine out of what we create.
//!
//! For example, under `umask 000`, any user could otherwise rewrite a node's start script, which we
//! run again when the node restarts.

use procfs::process::Process;
use rustix::fs::Mode;
use rustix::process::umask;

/// `CAP_SETUID` from capabilities(7), as a bit in a capability set.
const CAP_SETUID: u64 = 1 << 7;

/// Denies other users write access to all files that this process and its children create. Call
/// this before starting a thread.
pub fn restrict_umask() {
    let others_write = Mode::WGRP | Mode::WOTH;
    let inherited = umask(others_write);
    umask(inherited | others_write);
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
