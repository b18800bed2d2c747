//! The registers of a stopped thread, in the terms of the calling convention of syscall(2).

use nix::libc::{self, c_long, user_regs_struct};

/// The results with which the kernel marks a call that it may restart: `ERESTARTSYS` to
/// `ERESTART_RESTARTBLOCK` of linux/errno.h.
const RESTART_RESULTS: std::ops::RangeInclusive<i64> = -516..=-512;

/// `ERESTARTNOHAND`: the call is made again, unless a signal handler runs and it fails with `EINTR`.
const RESTART_WITHOUT_HANDLER: i64 = -514;

/// The code segment of 64-bit programs.
const CODE_SEGMENT_64: u64 = 0x33;

#[derive(Clone, Copy)]
pub(super) struct Registers(pub user_regs_struct);

impl Registers {
    /// Returns the number of the system call that the thread is in; -1 if it is in none.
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

    /// Returns the result of the system call. It is `-ENOSYS` until the kernel has executed it.
    pub(super) fn result(&self) -> i64 {
        self.0.rax as i64
    }

    pub(super) fn set_result(&mut self, result: i64) {
        self.0.rax = result as u64;
    }

    /// Returns whether the system call has ended early, because of a signal or the tracer.
    pub(super) fn is_interrupted(&self) -> bool {
        let result = self.result();
        self.call() >= 0 && (result == -i64::from(libc::EINTR) || RESTART_RESULTS.contains(&result))
    }

    /// Makes the kernel skip the system call that is about to begin.
    pub(super) fn skip_call(&mut self, result: i64) {
        self.0.orig_rax = u64::MAX;
        self.0.rax = result as u64;
    }

    /// Makes the thread repeat an interrupted system call from its beginning.
    pub(super) fn restart_call(&mut self, call: c_long) {
        self.0.orig_rax = call as u64;
        self.0.rax = RESTART_WITHOUT_HANDLER as u64;
    }

    /// Makes the thread repeat a call that has failed with `EINTR`, unless it is about to run a signal handler.
    /// Returns whether there is such a call.
    ///
    /// Without a tracer, a call such as epoll_wait(2) would go on: the kernel would not wake it for an ignored
    /// signal, and nothing would interrupt it (ptrace(2), "BUGS").
    pub(super) fn hide_interruption(&mut self) -> bool {
        // The descriptor is closed even if that call fails.
        let may_repeat = self.call() >= 0 && self.call() != libc::SYS_close;
        let is_hidden = may_repeat && self.result() == -i64::from(libc::EINTR);
        if is_hidden {
            self.restart_call(self.call());
        }
        is_hidden
    }

    /// Returns whether both are at the same instruction, with the same stack and the same arguments.
    pub(super) fn is_at(&self, other: &Registers) -> bool {
        self.0.rip == other.0.rip
            && self.0.rsp == other.0.rsp
            && self.arguments() == other.arguments()
    }

    pub(super) fn is_64_bit(&self) -> bool {
        self.0.cs == CODE_SEGMENT_64
    }
}
