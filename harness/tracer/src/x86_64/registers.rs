//! A stopped thread's registers, viewed through the syscall(2) calling convention.

use nix::libc::{self, c_long, user_regs_struct};

/// The results that the kernel uses to mark a call that it may restart: `ERESTARTSYS` to
/// `ERESTART_RESTARTBLOCK` from linux/errno.h.
const RESTART_RESULTS: std::ops::RangeInclusive<i64> = -516..=-512;

/// `ERESTARTNOHAND`: the kernel restarts the call, unless a signal handler runs, in which case it
/// fails with `EINTR`.
const RESTART_WITHOUT_HANDLER: i64 = -514;

/// The code segment selector for 64-bit programs.
const CODE_SEGMENT_64: u64 = 0x33;

#[derive(Clone, Copy)]
pub(super) struct Registers(pub user_regs_struct);

impl Registers {
    /// Returns the number of the thread's current system call, or -1 if it isn't in one.
    pub(super) fn call(&self) -> c_long {
        self.0.orig_rax as c_long
    }

    pub(super) fn arguments(&self) -> [u64; 6] {
        let user_regs_struct { rdi, rsi, rdx, r10, r8, r9, .. } = self.0;
        [rdi, rsi, rdx, r10, r8, r9]
    }

    pub(super) fn set_arguments(&mut self, arguments: [u64; 6]) {
        let own = &mut self.0;
        [own.rdi, own.rsi, own.rdx, own.r10, own.r8, own.r9] = arguments;
    }

    /// Returns the system call's result. This is `-ENOSYS` until the kernel has executed the call.
    pub(super) fn result(&self) -> i64 {
        self.0.rax as i64
    }

    pub(super) fn set_result(&mut self, result: i64) {
        self.0.rax = result as u64;
    }

    /// Returns whether a signal or the tracer interrupted the system call.
    pub(super) fn is_interrupted(&self) -> bool {
        let result = self.result();
        self.call() >= 0 && (result == -i64::from(libc::EINTR) || RESTART_RESULTS.contains(&result))
    }

    /// Makes the kernel skip the upcoming system call, and return `result` instead.
    pub(super) fn skip_call(&mut self, result: i64) {
        self.0.orig_rax = u64::MAX;
        self.0.rax = result as u64;
    }

    /// Makes the thread restart an interrupted system call from the beginning.
    pub(super) fn restart_call(&mut self, call: c_long) {
        self.0.orig_rax = call as u64;
        self.0.rax = RESTART_WITHOUT_HANDLER as u64;
    }

    /// If a call failed with `EINTR`, makes the thread restart it, unless it is about to run a
    /// signal handler. Returns whether the call had failed that way.
    ///
    /// This hides a side effect of tracing. Without a tracer, an ignored signal wouldn't wake a
    /// call such as epoll_wait(2), and nothing else would interrupt it (ptrace(2), "BUGS").
    pub(super) fn hide_interruption(&mut self) -> bool {
        // Never restart close(2), because it closes the descriptor even when it fails.
        let may_repeat = self.call() >= 0 && self.call() != libc::SYS_close;
        let is_hidden = may_repeat && self.result() == -i64::from(libc::EINTR);
        if is_hidden {
            self.restart_call(self.call());
        }
        is_hidden
    }

    /// Returns whether both register sets have the same instruction pointer, stack pointer and
    /// arguments.
    pub(super) fn is_at(&self, other: &Registers) -> bool {
        self.0.rip == other.0.rip
            && self.0.rsp == other.0.rsp
            && self.arguments() == other.arguments()
    }

    pub(super) fn is_64_bit(&self) -> bool {
        self.0.cs == CODE_SEGMENT_64
    }
}
