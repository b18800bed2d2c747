//! Wrappers for the tracer's system calls: ptrace(2), waitpid(2), prctl(2), seccomp(2) and
//! timerfd_settime(2).
#![expect(
    unsafe_code,
    reason = "the wrappers of nix fail on real-time signals, and lack `PTRACE_LISTEN`"
)]

use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd as _, BorrowedFd};

use nix::errno::Errno;
use nix::libc::{self, c_int, sock_filter, sock_fprog};

use super::registers::Registers;

/// `SI_KERNEL` from asm-generic/siginfo.h. A signal caused by `int3` has this code.
const SENT_BY_KERNEL: c_int = 0x80;

/// A thread ID. A process's ID is its first thread's ID.
pub(super) type Tid = u32;

/// What the kernel reports about a thread. The stops are named as in ptrace(2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Exited,
    /// The thread is about to receive this signal.
    SignalDelivery(c_int),
    /// A signal stopped the thread's process.
    GroupStop,
    /// The thread is about to make a call that our filter matches.
    Seccomp,
    /// The thread is entering or leaving a system call, after [`Resume::UntilSyscall`].
    Syscall,
    /// The thread's process loaded a new program.
    Exec,
    /// The thread is new, was interrupted or continued, or created a thread or a process.
    Other,
}

/// How to resume a stopped thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resume {
    /// The thread runs, and receives the signal if one is given.
    Continue(Option<c_int>),
    /// Like `Continue`, but the thread stops again when it next enters or leaves a system call.
    UntilSyscall(Option<c_int>),
    /// The thread stays in its group-stop until SIGCONT.
    Listen,
}

/// Attaches to a process, and to all threads and processes that it creates later. The kernel kills
/// them when the calling thread exits.
pub(super) fn seize(pid: Tid) -> nix::Result<()> {
    let options = libc::PTRACE_O_EXITKILL
        | libc::PTRACE_O_TRACECLONE
        | libc::PTRACE_O_TRACEFORK
        | libc::PTRACE_O_TRACEVFORK
        | libc::PTRACE_O_TRACEEXEC
        | libc::PTRACE_O_TRACESECCOMP
        | libc::PTRACE_O_TRACESYSGOOD;
    request(libc::PTRACE_SEIZE as _, pid, options)
}

/// Makes a thread stop soon. If it is blocked in a system call, the call is interrupted.
pub(super) fn interrupt(thread: Tid) -> nix::Result<()> {
    request(libc::PTRACE_INTERRUPT as _, thread, 0)
}

pub(super) fn resume(thread: Tid, how: Resume) -> nix::Result<()> {
    match how {
        Resume::Continue(signal) => request(libc::PTRACE_CONT as _, thread, signal.unwrap_or(0)),
        Resume::UntilSyscall(signal) => {
            request(libc::PTRACE_SYSCALL as _, thread, signal.unwrap_or(0))
        }
        Resume::Listen => request(libc::PTRACE_LISTEN as _, thread, 0),
    }
}

/// Makes a ptrace request whose data argument is a number rather than a pointer.
fn request(request: u32, thread: Tid, data: c_int) -> nix::Result<()> {
    // SAFETY: these requests take no pointer, and so touch no memory of this process.
    let result = unsafe { libc::ptrace(request as _, thread, 0_usize, data as usize) };
    Errno::result(result).map(drop)
}

pub(super) fn registers(thread: Tid) -> nix::Result<Registers> {
    let mut registers = MaybeUninit::uninit();
    // SAFETY: this request writes one `user_regs_struct`, and all of it if it succeeds.
    unsafe {
        Errno::result(libc::ptrace(libc::PTRACE_GETREGS, thread, 0_usize, registers.as_mut_ptr()))?;
        Ok(Registers(registers.assume_init()))
    }
}

pub(super) fn set_registers(thread: Tid, registers: &Registers) -> nix::Result<()> {
    // SAFETY: this request reads one `user_regs_struct`.
    let result =
        unsafe { libc::ptrace(libc::PTRACE_SETREGS, thread, 0_usize, &raw const registers.0) };
    Errno::result(result).map(drop)
}

/// Returns whether the signal that a thread is about to receive comes from the kernel, and not from a process.
pub(super) fn is_signal_from_kernel(thread: Tid) -> nix::Result<bool> {
    let mut signal = MaybeUninit::<libc::siginfo_t>::uninit();
    // SAFETY: this request writes one `siginfo_t`, and all of it if it succeeds.
    unsafe {
        Errno::result(libc::ptrace(libc::PTRACE_GETSIGINFO, thread, 0_usize, signal.as_mut_ptr()))?;
        Ok(signal.assume_init().si_code == SENT_BY_KERNEL)
    }
}

/// Returns the next report about any traced thread, without waiting for one.
pub(super) fn next_status() -> nix::Result<Option<(Tid, Status)>> {
    let mut status = 0;
    // SAFETY: the call writes one integer.
    let result = unsafe { libc::waitpid(-1, &raw mut status, libc::__WALL | libc::WNOHANG) };

    match Errno::result(result) {
        Ok(0) | Err(Errno::ECHILD) => Ok(None),
        Ok(thread) => Ok(Some((thread as Tid, decode(status)))),
        Err(error) => Err(error),
    }
}

fn decode(status: c_int) -> Status {
    /// The mark that `PTRACE_O_TRACESYSGOOD` adds.
    const AT_SYSCALL: c_int = libc::SIGTRAP | 0x80;

    if !libc::WIFSTOPPED(status) {
        return Status::Exited;
    }
    match (status >> 16, libc::WSTOPSIG(status)) {
        (0, AT_SYSCALL) => Status::Syscall,
        (0, signal) => Status::SignalDelivery(signal),
        (libc::PTRACE_EVENT_SECCOMP, _) => Status::Seccomp,
        (libc::PTRACE_EVENT_EXEC, _) => Status::Exec,
        (libc::PTRACE_EVENT_STOP, signal) if signal != libc::SIGTRAP => Status::GroupStop,
        _ => Status::Other,
    }
}

/// An `itimerspec`: the interval and the time until the next expiration, each as seconds and
/// nanoseconds.
pub(super) type TimerSetting = [[i64; 2]; 2];

pub(super) fn timer(timer: BorrowedFd<'_>) -> nix::Result<TimerSetting> {
    let mut setting = TimerSetting::default();
    // SAFETY: the call writes one `itimerspec`, which has the layout of `setting` on x86-64.
    let result = unsafe { libc::timerfd_gettime(timer.as_raw_fd(), setting.as_mut_ptr().cast()) };
    Errno::result(result).map(|_| setting)
}

pub(super) fn set_timer(timer: BorrowedFd<'_>, setting: TimerSetting) -> nix::Result<()> {
    // SAFETY: the call reads one `itimerspec`, which has the layout of `setting` on x86-64.
    let result = unsafe {
        libc::timerfd_settime(timer.as_raw_fd(), 0, setting.as_ptr().cast(), std::ptr::null_mut())
    };
    Errno::result(result).map(drop)
}

/// Lets `tracer` attach to this process even though it isn't our ancestor. Without Yama this call
/// fails, but then we don't need it.
pub(super) fn allow_tracer(tracer: Tid) {
    // SAFETY: this request takes a number.
    unsafe { libc::prctl(libc::PR_SET_PTRACER, libc::c_ulong::from(tracer), 0, 0, 0) };
}

/// Installs a seccomp filter in this thread and all its future children. This cannot be undone.
pub(super) fn install_filter(instructions: &mut [sock_filter]) -> nix::Result<()> {
    nix::sys::prctl::set_no_new_privs()?;
    let program = sock_fprog { len: instructions.len() as u16, filter: instructions.as_mut_ptr() };

    // Without this flag, the kernel may enable mitigations that slow the node down.
    let flags = libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    // SAFETY: `program` and the instructions that it points to outlive the call, which copies them.
    let result = unsafe {
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const program)
    };
    Errno::result(result).map(drop)
}
