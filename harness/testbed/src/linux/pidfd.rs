//! Waits for a process that isn't our child, and gets its exit status, using a pidfd (pidfd_open(2)).
#![expect(unsafe_code, reason = "neither nix nor rustix wraps the ioctl PIDFD_GET_INFO")]

use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::time::Duration;

use nix::libc;
use nix::poll::{PollFd, PollFlags, ppoll};
use rustix::process::{Pid, PidfdFlags, pidfd_open};

use crate::host::ExitStatus;

/// `PIDFD_GET_INFO` from linux/pidfd.h, for the first version of its structure.
const GET_INFO: u32 = 0xc040_ff0b;

/// `PIDFD_INFO_EXIT` from linux/pidfd.h.
const INFO_EXIT: u64 = 1 << 3;

/// The first version of `struct pidfd_info`.
#[repr(C)]
#[derive(Default)]
struct Info {
    mask: u64,
    cgroup: u64,
    ids: [u32; 11],
    wait_status: i32,
}

/// A handle that keeps a process's exit status available after its parent has reaped it.
pub(crate) struct Pidfd(OwnedFd);

impl Pidfd {
    /// Returns `None` if the process is gone, or the kernel has no pidfds.
    pub(crate) fn open(pid: u32) -> Option<Pidfd> {
        pidfd_open(Pid::from_raw(pid as i32)?, PidfdFlags::empty()).ok().map(Pidfd)
    }

    /// Blocks until the process exits, `timeout` passes or a signal arrives.
    pub(crate) fn await_exit(&self, timeout: Duration) {
        let mut exited = [PollFd::new(self.0.as_fd(), PollFlags::POLLIN)];
        ppoll(&mut exited, Some(timeout.into()), None).ok();
    }

    /// Returns the exit status once the process has been reaped. Always returns `None` before Linux
    /// 6.15.
    pub(crate) fn exit_status(&self) -> Option<ExitStatus> {
        let mut info = Info { mask: INFO_EXIT, ..Info::default() };
        // SAFETY: this request reads and writes the 64 bytes of one `Info`.
        let result = unsafe { libc::ioctl(self.0.as_raw_fd(), GET_INFO as _, &raw mut info) };
        (result == 0 && info.mask & INFO_EXIT != 0).then(|| decode(info.wait_status))
    }
}

/// Decodes a wait(2) status.
pub(crate) fn decode(wait_status: i32) -> ExitStatus {
    if libc::WIFSIGNALED(wait_status) {
        ExitStatus::Signal(libc::WTERMSIG(wait_status))
    } else {
        ExitStatus::Code(libc::WEXITSTATUS(wait_status))
    }
}
