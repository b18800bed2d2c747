//! Makes the timeout of a blocking system call end when the false clock says so.
//!
//! The tracer notes the deadline in false time, and gives the kernel the real timeout. If the clocks change
//! meanwhile, it interrupts the call. The thread then repeats the call, and that gets the rest of the time.

use std::io;

use nix::libc;

use super::clocks::{self, Clocks, Nanos, SECOND, real_now};
use super::filter::FUTEX_COMMAND;
use super::memory::Memory;
use super::registers::Registers;
use super::time_format::TimeFormat;
use super::vdso;
use crate::testbed::tracer::ClockKind;

const MILLISECOND: Nanos = SECOND / 1000;

/// The timeout in the arguments of a call.
#[derive(Clone, Copy, Debug)]
struct Timeout {
    /// The position of the argument.
    argument: usize,
    /// The structure that it points to; `None` for a number of milliseconds.
    format: Option<TimeFormat>,
    /// The clock of an absolute time; `None` for a duration.
    absolute: Option<ClockKind>,
    remainder: Remainder,
}

/// Whether and where a call returns the time that was left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Remainder {
    Never,
    /// At this address, if the call is interrupted.
    IfInterrupted(u64),
    /// In place of the timeout.
    Always,
}

impl Timeout {
    /// Returns `None` for a call that is no wait, or whose clock is not false.
    fn of(call: &Registers) -> Option<Timeout> {
        let arguments = call.arguments();
        let timespec = |argument| Timeout {
            argument,
            format: Some(TimeFormat::Timespec),
            absolute: None,
            remainder: Remainder::Never,
        };
        let sleep = |argument: usize| match arguments[argument + 1] {
            0 => timespec(argument),
            address => {
                Timeout { remainder: Remainder::IfInterrupted(address), ..timespec(argument) }
            }
        };
        let updated = |argument| Timeout { remainder: Remainder::Always, ..timespec(argument) };

        Some(match call.call() {
            libc::SYS_futex => {
                Timeout { absolute: clock_of_futex(arguments[1] as u32), ..timespec(3) }
            }
            libc::SYS_epoll_wait | libc::SYS_epoll_pwait => Timeout { format: None, ..timespec(3) },
            libc::SYS_poll => Timeout { format: None, ..timespec(2) },
            libc::SYS_epoll_pwait2 | libc::SYS_semtimedop => timespec(3),
            libc::SYS_rt_sigtimedwait => timespec(2),
            libc::SYS_io_getevents => timespec(4),
            libc::SYS_ppoll => updated(2),
            libc::SYS_pselect6 => updated(4),
            libc::SYS_select => Timeout { format: Some(TimeFormat::Timeval), ..updated(4) },
            libc::SYS_nanosleep => sleep(0),
            libc::SYS_clock_nanosleep => {
                let clock = clocks::kind_of(arguments[0])?;
                let is_absolute = arguments[1] as i32 & libc::TIMER_ABSTIME != 0;
                if is_absolute {
                    Timeout { absolute: Some(clock), ..timespec(2) }
                } else {
                    sleep(2)
                }
            }
            _ => return None,
        })
    }

    fn clock(&self) -> ClockKind {
        self.absolute.unwrap_or(ClockKind::Steady)
    }

    fn read(&self, call: &Registers, memory: &Memory) -> Option<Nanos> {
        let argument = call.arguments()[self.argument];
        match self.format {
            Some(format) => format.read(memory, argument),
            None => Some(Nanos::from(argument as i32) * MILLISECOND),
        }
    }
}

fn clock_of_futex(operation: u32) -> Option<ClockKind> {
    let is_absolute = operation & FUTEX_COMMAND == libc::FUTEX_WAIT_BITSET as u32;
    let is_of_wall = operation & libc::FUTEX_CLOCK_REALTIME as u32 != 0;
    is_absolute.then_some(if is_of_wall { ClockKind::Wall } else { ClockKind::Steady })
}

/// The latest call with a timeout that a thread has begun. The tracer does not see it end.
#[derive(Clone, Copy)]
pub(super) struct Wait {
    /// The registers as the program has set them.
    call: Registers,
    timeout: Timeout,
    /// The end of the wait by the false clock.
    deadline: Nanos,
    /// The end that the kernel was given.
    real_deadline: Nanos,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The kernel has the program's own timeout.
    Unchanged,
    /// The kernel has another timeout.
    Changed,
    /// The call was interrupted, and the thread is about to repeat it.
    Restarting,
}

impl Wait {
    /// Notes a call that is about to begin; `None` if it is no wait. `previous` is the thread's latest wait.
    pub(super) fn begin(
        call: &Registers,
        previous: Option<Wait>,
        memory: &Memory,
        clocks: &Clocks,
    ) -> Option<Wait> {
        let timeout = Timeout::of(call)?;
        let clock = clocks.get(timeout.clock());
        let now = real_now(timeout.clock());

        let restarted =
            previous.filter(|wait| wait.stage == Stage::Restarting && wait.call.is_at(call));
        let deadline = match (restarted, timeout.absolute) {
            (Some(wait), _) => wait.deadline,
            (None, Some(_)) => timeout.read(call, memory)?,
            (None, None) => clock.at(now) + timeout.read(call, memory).filter(|time| *time > 0)?,
        };

        let is_right = match timeout.absolute {
            Some(kind) => clock.is_right() && on_real_clock(call, kind) == call.arguments(),
            None => clock.has_right_rate() && restarted.is_none(),
        };
        let stage = if is_right { Stage::Unchanged } else { Stage::Changed };
        Some(Wait {
            call: *call,
            timeout,
            deadline,
            real_deadline: clock.reaches(deadline, now),
            stage,
        })
    }

    /// Returns the registers that give the kernel the real timeout, unless the program's own do.
    pub(super) fn translated(&self, memory: &Memory) -> io::Result<Option<Registers>> {
        if self.stage != Stage::Changed {
            return Ok(None);
        }

        let (time, mut arguments) = match self.timeout.absolute {
            Some(clock) => (self.real_deadline, on_real_clock(&self.call, clock)),
            None => (self.real_deadline - real_now(ClockKind::Steady), self.call.arguments()),
        };
        let words = self.timeout.format.map(|format| format.to_words(time));
        arguments[self.timeout.argument] = match words {
            Some(_) => vdso::timeout_address(&self.call),
            None => ((time + MILLISECOND - 1) / MILLISECOND).clamp(0, i32::MAX.into()) as u64,
        };
        vdso::change_call(&self.call, arguments, words.as_slice().as_flattened(), memory).map(Some)
    }

    /// Returns its clock, if that has changed the timeout.
    pub(super) fn false_clock(&self) -> Option<ClockKind> {
        (self.stage == Stage::Changed).then_some(self.timeout.clock())
    }

    /// Returns whether the tracer must see the end of the call, to give the program the remaining time.
    pub(super) fn needs_stop_at_end(&self) -> bool {
        self.stage == Stage::Changed && self.timeout.remainder == Remainder::Always
    }

    /// Returns whether the call may still wait, and has a wrong timeout now that the clocks are `new`.
    pub(super) fn is_outdated(&self, new: &Clocks) -> bool {
        let now = real_now(self.timeout.clock());
        let real_deadline = new.get(self.timeout.clock()).reaches(self.deadline, now);
        self.real_deadline > now
            && self.real_deadline.abs_diff(real_deadline) >= MILLISECOND as u128
    }

    /// Handles any later stop of the thread, and returns the wait if it will go on. `runs_handler` says whether
    /// the thread is about to run a signal handler, which ends an interrupted wait.
    pub(super) fn on_stop(
        mut self,
        registers: &mut Registers,
        runs_handler: impl FnOnce() -> bool,
        memory: &Memory,
        clocks: &Clocks,
    ) -> Option<Wait> {
        vdso::restore_call(registers, &self.call);
        let is_in_call = registers.is_at(&self.call) && registers.call() >= 0;
        if !is_in_call {
            // The kernel may have set the thread back to the instruction that begins the call.
            return (self.stage == Stage::Restarting).then_some(self);
        }

        self.return_remainder(registers.is_interrupted(), memory, clocks);
        if !registers.is_interrupted() || runs_handler() {
            return None;
        }

        registers.restart_call(self.call.call());
        self.stage = Stage::Restarting;
        Some(self)
    }

    fn return_remainder(&self, is_interrupted: bool, memory: &Memory, clocks: &Clocks) {
        let address = match self.timeout.remainder {
            Remainder::IfInterrupted(address) if is_interrupted => address,
            Remainder::Always => self.call.arguments()[self.timeout.argument],
            Remainder::IfInterrupted(_) | Remainder::Never => return,
        };

        let left = self.deadline - clocks.now(ClockKind::Steady);
        if let Some(format) = self.timeout.format {
            // An invalid address is the program's own mistake.
            memory.write_words(address, &format.to_words(left)).ok();
        }
    }
}

/// Returns the arguments of a call, with the real clock on which its false clock is based. The real
/// `CLOCK_BOOTTIME`, for example, is ahead of that on a machine that was suspended.
fn on_real_clock(call: &Registers, clock: ClockKind) -> [u64; 6] {
    let mut arguments = call.arguments();
    if call.call() == libc::SYS_clock_nanosleep {
        arguments[0] = clocks::real_id(clock) as u64;
    }
    arguments
}
