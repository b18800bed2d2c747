//! The seccomp filter that stops a thread for the tracer when a system call depends on a clock.
//!
//! Each stop costs microseconds, so we stop as few calls as we can. For example, `epoll_wait` with
//! a 100 ms timeout stops so that we can translate the timeout, but with a timeout of 0 or -1 it
//! runs at full speed.

use std::mem::offset_of;

use nix::libc::{self, c_long, seccomp_data, sock_filter};

/// `AUDIT_ARCH_X86_64` from linux/audit.h. 32-bit programs use different system call numbers.
const ARCHITECTURE: u32 = 0xc000_003e;

const SIGN: u32 = 1 << 31;

/// The mask that strips the flags from a futex operation.
pub(super) const FUTEX_COMMAND: u32 = 0x7f;

/// When a call stops for the tracer. A stop takes microseconds, so we let waits without a timeout
/// through.
enum Condition {
    Always,
    /// The argument at this position is a non-null pointer.
    NotNull(usize),
    /// The argument at this position is a positive `int`.
    Positive(usize),
    /// The call is `FUTEX_WAIT` or `FUTEX_WAIT_BITSET` with a timeout.
    FutexWait,
    /// The first argument isn't a CPU-time clock.
    NoCpuClock,
}

const CALLS: [(c_long, Condition); 29] = [
    (libc::SYS_futex, Condition::FutexWait),
    (libc::SYS_epoll_wait, Condition::Positive(3)),
    (libc::SYS_epoll_pwait, Condition::Positive(3)),
    (libc::SYS_epoll_pwait2, Condition::NotNull(3)),
    (libc::SYS_poll, Condition::Positive(2)),
    (libc::SYS_ppoll, Condition::NotNull(2)),
    (libc::SYS_select, Condition::NotNull(4)),
    (libc::SYS_pselect6, Condition::NotNull(4)),
    (libc::SYS_nanosleep, Condition::Always),
    (libc::SYS_clock_nanosleep, Condition::NoCpuClock),
    (libc::SYS_rt_sigtimedwait, Condition::NotNull(2)),
    (libc::SYS_semtimedop, Condition::NotNull(3)),
    (libc::SYS_io_getevents, Condition::NotNull(4)),
    (libc::SYS_timerfd_settime, Condition::Always),
    (libc::SYS_timer_settime, Condition::Always),
    (libc::SYS_clock_gettime, Condition::NoCpuClock),
    (libc::SYS_gettimeofday, Condition::Always),
    (libc::SYS_time, Condition::Always),
    (libc::SYS_times, Condition::Always),
    (libc::SYS_sysinfo, Condition::Always),
    (libc::SYS_adjtimex, Condition::Always),
    (libc::SYS_clock_adjtime, Condition::Always),
    (libc::SYS_setitimer, Condition::NotNull(2)),
    (libc::SYS_getitimer, Condition::Always),
    (libc::SYS_timer_gettime, Condition::Always),
    (libc::SYS_timerfd_gettime, Condition::Always),
    (libc::SYS_open, Condition::Always),
    (libc::SYS_openat, Condition::Always),
    (libc::SYS_openat2, Condition::Always),
];

/// Returns the filter as a classic BPF program.
pub(super) fn program() -> Vec<sock_filter> {
    let mut program = vec![
        load(offset_of!(seccomp_data, arch)),
        skip_if(libc::BPF_JEQ, ARCHITECTURE, 1, 0),
        answer(libc::SECCOMP_RET_ALLOW),
        load(offset_of!(seccomp_data, nr)),
    ];

    for (call, condition) in &CALLS {
        let tests = allow_unless(condition);
        // If this is a different call, skip its tests and the return instruction after them.
        program.push(skip_if(libc::BPF_JEQ, *call as u32, 0, tests.len() as u8 + 1));
        program.extend(tests);
        program.push(answer(libc::SECCOMP_RET_TRACE));
    }

    program.push(answer(libc::SECCOMP_RET_ALLOW));
    program
}

/// Returns BPF instructions that allow the system call if the condition is false. Otherwise they
/// fall through to the following instructions, which stop the call for the tracer.
fn allow_unless(condition: &Condition) -> Vec<sock_filter> {
    match *condition {
        Condition::Always => Vec::new(),
        Condition::NotNull(argument) => allow_if_null(argument),
        Condition::Positive(argument) => {
            [vec![load(low_half(argument))], allow_if_equal(0), allow_if_negative()].concat()
        }
        // futex(2) has its timeout at position 3.
        Condition::FutexWait => [allow_unless_futex_waits(), allow_if_null(3)].concat(),
        Condition::NoCpuClock => [
            vec![load(low_half(0))],
            allow_if_equal(libc::CLOCK_PROCESS_CPUTIME_ID as u32),
            allow_if_equal(libc::CLOCK_THREAD_CPUTIME_ID as u32),
            // Other processes' and threads' CPU clocks have negative IDs.
            allow_if_negative(),
        ]
        .concat(),
    }
}

/// Returns instructions that allow the call if the argument at this position is a null pointer.
fn allow_if_null(argument: usize) -> Vec<sock_filter> {
    // BPF words have 32 bits, so we OR the pointer's two halves and compare with 0. `BPF_TAX` saves
    // the low half in register X.
    let or_of_halves = vec![
        load(low_half(argument)),
        instruction(libc::BPF_MISC | libc::BPF_TAX, 0),
        load(low_half(argument) + 4),
        instruction(libc::BPF_ALU | libc::BPF_OR | libc::BPF_X, 0),
    ];
    [or_of_halves, allow_if_equal(0)].concat()
}

/// Returns instructions that allow futex(2) unless its operation, at position 1, is a wait.
fn allow_unless_futex_waits() -> Vec<sock_filter> {
    vec![
        load(low_half(1)),
        instruction(libc::BPF_ALU | libc::BPF_AND | libc::BPF_K, FUTEX_COMMAND),
        // Both wait operations jump over the return instruction.
        skip_if(libc::BPF_JEQ, libc::FUTEX_WAIT as u32, 2, 0),
        skip_if(libc::BPF_JEQ, libc::FUTEX_WAIT_BITSET as u32, 1, 0),
        answer(libc::SECCOMP_RET_ALLOW),
    ]
}

/// Returns instructions that allow the call if the loaded word is `value`.
fn allow_if_equal(value: u32) -> Vec<sock_filter> {
    vec![skip_if(libc::BPF_JEQ, value, 0, 1), answer(libc::SECCOMP_RET_ALLOW)]
}

/// Returns instructions that allow the call if the loaded word has its sign bit set.
fn allow_if_negative() -> Vec<sock_filter> {
    vec![skip_if(libc::BPF_JSET, SIGN, 0, 1), answer(libc::SECCOMP_RET_ALLOW)]
}

/// Returns the offset of an argument's low 32 bits in `seccomp_data`. Each argument takes 8 bytes.
fn low_half(argument: usize) -> usize {
    offset_of!(seccomp_data, args) + 8 * argument
}

fn instruction(code: u32, k: u32) -> sock_filter {
    sock_filter { code: code as u16, jt: 0, jf: 0, k }
}

fn load(offset: usize) -> sock_filter {
    instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset as u32)
}

/// Skips `jt` instructions if the loaded word passes the test, and `jf` instructions if it doesn't.
fn skip_if(test: u32, value: u32, jt: u8, jf: u8) -> sock_filter {
    sock_filter { jt, jf, ..instruction(libc::BPF_JMP | test | libc::BPF_K, value) }
}

fn answer(action: u32) -> sock_filter {
    instruction(libc::BPF_RET | libc::BPF_K, action)
}
