//! Makes the kernel kill a process group when the reaper dies, even by SIGKILL.
//!
//! The parent-death signal only reaches the reaper's own children. For example, if a node runs `sh
//! -c server`, it would kill the shell but miss the server.
//!
//! So we use a pipe. When one end is closed, the kernel sends an I/O signal to the other end's
//! owner. That owner can be a process group, and the signal can be SIGKILL (fcntl(2), "Managing
//! signals").
#![expect(unsafe_code, reason = "neither nix nor rustix wraps F_SETOWN and F_SETSIG")]

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::libc;

/// From `<asm-generic/fcntl.h>`; the `libc` crate lacks it.
const F_SETSIG: libc::c_int = 10;

/// A pipe that kills a process group when it is closed. The kernel refers to the group itself
/// rather than its ID, so a later group with the same ID is safe.
pub(crate) struct Lifeline {
    _ends: [OwnedFd; 2],
}

impl Lifeline {
    /// Ties a process group's lifetime to the returned value.
    pub(crate) fn attach(group: u32) -> io::Result<Lifeline> {
        let (reader, writer) = io::pipe()?;
        let ends = [OwnedFd::from(reader), OwnedFd::from(writer)];

        // Either end may be closed first.
        for end in &ends {
            set(end, libc::F_SETOWN, -(group as i32))?;
            set(end, F_SETSIG, libc::SIGKILL)?;
            set(end, libc::F_SETFL, libc::O_ASYNC)?;
        }
        Ok(Lifeline { _ends: ends })
    }
}

fn set(end: &OwnedFd, command: libc::c_int, value: libc::c_int) -> nix::Result<()> {
    // SAFETY: the descriptor is open, and the three commands take an integer, not a pointer.
    Errno::result(unsafe { libc::fcntl(end.as_raw_fd(), command, value) }).map(drop)
}
