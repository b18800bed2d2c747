//! Emulates the system calls that read a clock, for programs that don't use the vDSO.

use nix::libc;

use super::clocks::{self, Clocks};
use super::memory::Memory;
use super::registers::Registers;
use super::time_format::TimeFormat;
use crate::ClockKind;

/// Returns the false clock that a call reads, if it reads one.
pub(super) fn clock_of(call: &Registers) -> Option<ClockKind> {
    match call.call() {
        libc::SYS_clock_gettime => clocks::kind_of(call.arguments()[0]),
        libc::SYS_gettimeofday | libc::SYS_time => Some(ClockKind::Wall),
        _ => None,
    }
}

/// Executes the call in place of the kernel, and returns the registers that the thread continues
/// with.
pub(super) fn answer(
    call: &Registers,
    clock: ClockKind,
    memory: &Memory,
    clocks: &Clocks,
) -> Registers {
    let [first, second, ..] = call.arguments();
    let [seconds, nanos] = TimeFormat::Timespec.to_words(clocks.now(clock));

    // A null pointer means that the caller doesn't want this value. Only clock_gettime(2) rejects
    // it.
    let write = |address, words: &[i64]| address == 0 || memory.write_words(address, words).is_ok();
    let (is_written, result) = match call.call() {
        libc::SYS_clock_gettime => (second != 0 && write(second, &[seconds, nanos]), 0),
        libc::SYS_gettimeofday => {
            (write(first, &[seconds, nanos / 1000]) && write(second, &[0]), 0)
        }
        _ => (write(first, &[seconds]), seconds),
    };

    let mut answered = *call;
    answered.skip_call(if is_written { result } else { -i64::from(libc::EFAULT) });
    answered
}
