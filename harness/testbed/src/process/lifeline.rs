//! Has the kernel kill a process group when the reaper dies, even by SIGKILL.
//!
//! The parent-death signal reaches only the reaper's own children, not a server behind `sh -c`. But when
//! one end of a pipe is closed, the kernel sends the I/O signal of the other end to its owner. That owner
//! can be a process group, and the signal can be SIGKILL (fcntl(2), "Managing signals").
#![expect(unsafe_code, reason = "neither nix nor rustix wraps F_SETOWN and F_SETSIG")]

use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::libc;

/// From `<asm-generic/fcntl.h>`; the `libc` crate lacks it.
const F_SETSIG: libc::c_int = 10;

/// A pipe whose closing kills a process group. The kernel refers to the group itself, so a later group
/// with the same ID is safe.
pub(crate) struct Lifeline {
    _ends: [OwnedFd; 2],
}

impl Lifeline {
    /// Ties the life of a process group to the returned value.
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
