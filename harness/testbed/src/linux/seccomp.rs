//! Seccomp user notification (seccomp_unotify(2)): the kernel asks us before it executes a system
//! call.
//!
//! For example, with a filter on fsync, a node's fsync blocks and we receive a notification. We can
//! then let the call continue, or make it fail with `EIO`.
//!
//! We make the calls ourselves, because the crates that wrap them need libseccomp, a C library that
//! users would have to install.
#![expect(unsafe_code, reason = "neither nix nor rustix wraps seccomp(2) and its ioctls")]

use std::mem::offset_of;
use std::os::fd::{AsFd as _, AsRawFd as _, FromRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::libc::{self, c_long, c_ulong, seccomp_data, seccomp_notif, sock_filter, sock_fprog};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

/// `AUDIT_ARCH_*` from linux/audit.h. System call numbers differ between architectures.
const ARCHITECTURE: Option<u32> = if cfg!(target_arch = "x86_64") {
    Some(0xc000_003e)
} else if cfg!(target_arch = "aarch64") {
    Some(0xc000_00b7)
} else {
    None
};

/// `SPEC_ALLOW` keeps the kernel from enabling mitigations that slow the node down.
const FLAGS: c_ulong =
    libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;

/// Without this flag (Linux 5.19), any signal interrupts a waiting call. That is harmless if we
/// respond at once, but a fault can't hold a call, because Go programs signal themselves all the
/// time.
const UNINTERRUPTIBLE: c_ulong = libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;

/// `SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP` from linux/seccomp.h: the caller and the listener wake each
/// other on the same processor.
const SYNC_WAKE_UP: c_ulong = 1;

/// The descriptor on which the kernel notifies us of calls from all processes under one filter.
pub(crate) struct Listener(pub(crate) OwnedFd);

/// A system call number and a value for its second argument, such as an ioctl(2) request.
#[derive(Clone, Copy)]
pub(crate) struct Subcall(pub c_long, pub u32);

impl Subcall {
    pub(crate) fn matches(self, call: &seccomp_notif) -> bool {
        (self.0, self.1) == (call.data.nr.into(), call.data.args[1] as u32)
    }
}

/// Installs a filter in this thread and all its future children. System calls that match `numbers`
/// or `subcalls` then wait for the returned listener. This cannot be undone.
pub(crate) fn install(numbers: &[c_long], subcalls: &[Subcall]) -> Result<Listener, Errno> {
    match install_with(FLAGS | UNINTERRUPTIBLE, numbers, subcalls) {
        Err(Errno::EINVAL) => install_with(FLAGS, numbers, subcalls),
        installed => installed,
    }
}

/// Checks that the kernel can notify us of system calls.
pub(crate) fn try_notification() -> Result<(), Errno> {
    try_flags(FLAGS)
}

/// Checks that we can also hold a call for as long as we like.
pub(crate) fn try_holding() -> Result<(), Errno> {
    try_flags(FLAGS | UNINTERRUPTIBLE)
}

/// Installs a filter that matches no call, and that ends with its thread.
fn try_flags(flags: c_ulong) -> Result<(), Errno> {
    let thread = std::thread::spawn(move || install_with(flags, &[], &[]).map(drop));
    thread.join().expect("it does not panic")
}

fn install_with(
    flags: c_ulong,
    numbers: &[c_long],
    subcalls: &[Subcall],
) -> Result<Listener, Errno> {
    let architecture = ARCHITECTURE.ok_or(Errno::ENOSYS)?;
    let mut steps = build_filter(architecture, numbers, subcalls);

    nix::sys::prctl::set_no_new_privs()?;
    let program = sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
    // SAFETY: `program` and the steps that it points to outlive the call, which copies them.
    let result = unsafe {
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const program)
    };
    let descriptor = Errno::result(result)?;

    // Waking another processor costs more than handling the call. Kernels before 6.6 refuse this.
    // SAFETY: this request takes its flags by value.
    unsafe { libc::ioctl(descriptor as i32, libc::SECCOMP_IOCTL_NOTIF_SET_FLAGS, SYNC_WAKE_UP) };
    // SAFETY: with `NEW_LISTENER` the result is a new descriptor, which nothing else owns.
    Ok(Listener(unsafe { OwnedFd::from_raw_fd(descriptor as i32) }))
}

/// Returns a BPF program that notifies the listener of the calls with these numbers, and allows all others.
fn build_filter(architecture: u32, numbers: &[c_long], subcalls: &[Subcall]) -> Vec<sock_filter> {
    let step = |code: u32, k: u32, jt, jf| sock_filter { code: code as u16, jt, jf, k };
    let load =
        |offset: usize| step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset as u32, 0, 0);
    let compare = |k, jt, jf| step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, k, jt, jf);
    let answer = |action| step(libc::BPF_RET | libc::BPF_K, action, 0, 0);

    // `compare(k, jt, jf)` skips `jt` steps if the loaded value is `k`, and `jf` steps otherwise.
    let mut steps = vec![
        load(offset_of!(seccomp_data, arch)),
        compare(architecture, 1, 0),
        answer(libc::SECCOMP_RET_ALLOW),
        load(offset_of!(seccomp_data, nr)),
    ];
    for number in numbers {
        steps.extend([compare(*number as u32, 0, 1), answer(libc::SECCOMP_RET_USER_NOTIF)]);
    }
    for Subcall(number, argument) in subcalls {
        steps.extend([
            load(offset_of!(seccomp_data, nr)),
            compare(*number as u32, 0, 3),
            load(offset_of!(seccomp_data, args) + size_of::<u64>()),
            compare(*argument, 0, 1),
            answer(libc::SECCOMP_RET_USER_NOTIF),
        ]);
    }
    steps.push(answer(libc::SECCOMP_RET_ALLOW));
    steps
}

impl Listener {
    /// Blocks until the next call. Returns `None` when no process is left under the filter.
    pub(crate) fn receive(&self) -> Option<seccomp_notif> {
        loop {
            let mut polled = [PollFd::new(self.0.as_fd(), PollFlags::POLLIN)];
            match poll(&mut polled, PollTimeout::NONE) {
                Err(Errno::EINTR) => continue,
                Ok(_) if polled[0].revents()?.contains(PollFlags::POLLHUP) => return None,
                result => result.ok()?,
            };

            let data = seccomp_data { nr: 0, arch: 0, instruction_pointer: 0, args: [0; 6] };
            let mut call = seccomp_notif { id: 0, pid: 0, flags: 0, data };
            // SAFETY: this request writes one `seccomp_notif`.
            let result = unsafe {
                libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call)
            };
            match Errno::result(result) {
                Ok(_) => return Some(call),
                // The caller was killed or interrupted after the poll.
                Err(Errno::ENOENT | Errno::EINTR) => {}
                Err(_) => return None,
            }
        }
    }

    /// Makes a call return `result` without executing it. If `result` is `None`, lets the kernel
    /// execute the call instead. Returns whether the call was still waiting.
    pub(crate) fn answer(&self, id: u64, result: Option<Result<(), Errno>>) -> bool {
        let (error, flags) = match result {
            Some(Ok(())) => (0, 0),
            Some(Err(error)) => (-(error as i32), 0),
            None => (0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32),
        };
        let mut answer = libc::seccomp_notif_resp { id, val: 0, error, flags };
        // SAFETY: this request reads one `seccomp_notif_resp`.
        unsafe {
            libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut answer) == 0
        }
    }

    /// Returns whether a call is still waiting for our response.
    pub(crate) fn is_waiting(&self, id: u64) -> bool {
        // SAFETY: this request reads one `u64`.
        unsafe {
            libc::ioctl(self.0.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_ID_VALID, &raw const id) == 0
        }
    }
}
