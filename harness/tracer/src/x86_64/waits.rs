//! Makes a blocking system call time out when the false clock says so.
//!
//! We record the deadline in false time, and give the kernel the equivalent real timeout. If the
//! clocks change during the wait, we interrupt the call, and the thread restarts it with the
//! remaining time.
//!
//! For example, a 10 s sleep at half speed becomes a 20 s sleep. If we heal the clock after 4 real
//! seconds, 2 s have passed for the node, so we restart the sleep with 8 s.

use std::io;

use nix::libc;

use super::clocks::{self, Clocks, Nanos, SECOND, real_now};
use super::filter::FUTEX_COMMAND;
use super::memory::Memory;
use super::registers::Registers;
use super::time_format::TimeFormat;
use super::vdso;
use crate::ClockKind;

const MILLISECOND: Nanos = SECOND / 1000;

/// Describes a system call's timeout argument.
#[derive(Clone, Copy, Debug)]
struct Timeout {
    /// The argument's position.
    argument: usize,
    /// The structure that the argument points to; `None` if it is a number of milliseconds.
    format: Option<TimeFormat>,
    /// The clock that an absolute timeout refers to; `None` for a duration.
    absolute: Option<ClockKind>,
    remainder: Remainder,
}

/// Whether and where a call returns the remaining time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Remainder {
    Never,
    /// At this address, if the call is interrupted.
    IfInterrupted(u64),
    /// In place of the timeout.
    Always,
}

impl Timeout {
    /// Returns where a system call has its timeout, and in which form. The numbers below are
    /// argument positions. Returns `None` if the call isn't a wait, or waits on a clock that faults
    /// don't change.
    fn from_call(call: &Registers) -> Option<Timeout> {
        let arguments = call.arguments();
        Some(match call.call() {
            // The futex operation decides whether the timeout is an absolute time or a duration.
            libc::SYS_futex => {
                Timeout { absolute: clock_of_futex(arguments[1] as u32), ..Timeout::timespec(3) }
            }
            libc::SYS_epoll_wait | libc::SYS_epoll_pwait => Timeout::milliseconds(3),
            libc::SYS_poll => Timeout::milliseconds(2),
            libc::SYS_epoll_pwait2 | libc::SYS_semtimedop => Timeout::timespec(3),
            libc::SYS_rt_sigtimedwait => Timeout::timespec(2),
            libc::SYS_io_getevents => Timeout::timespec(4),
            // These three overwrite their timeout with the remaining time.
            libc::SYS_ppoll => Timeout::updated(2, TimeFormat::Timespec),
            libc::SYS_pselect6 => Timeout::updated(4, TimeFormat::Timespec),
            libc::SYS_select => Timeout::updated(4, TimeFormat::Timeval),
            // An interrupted sleep writes the remaining time to the address in its next argument.
            libc::SYS_nanosleep => Timeout::for_sleep(0, call),
            libc::SYS_clock_nanosleep => {
                let clock = clocks::kind_of(arguments[0])?;
                let is_absolute = arguments[1] as i32 & libc::TIMER_ABSTIME != 0;
                if is_absolute {
                    Timeout { absolute: Some(clock), ..Timeout::timespec(2) }
                } else {
                    Timeout::for_sleep(2, call)
                }
            }
            _ => return None,
        })
    }

    /// A duration in a `timespec`, which the argument at this position points to.
    fn timespec(argument: usize) -> Timeout {
        let format = Some(TimeFormat::Timespec);
        Timeout { argument, format, absolute: None, remainder: Remainder::Never }
    }

    /// A duration in milliseconds, in the argument itself.
    fn milliseconds(argument: usize) -> Timeout {
        Timeout { format: None, ..Timeout::timespec(argument) }
    }

    /// A duration that the call overwrites with the remaining time.
    fn updated(argument: usize, format: TimeFormat) -> Timeout {
        Timeout { argument, format: Some(format), absolute: None, remainder: Remainder::Always }
    }

    /// A sleep duration. The next argument is either null, or the address for the remaining time.
    fn for_sleep(argument: usize, call: &Registers) -> Timeout {
        let remainder = match call.arguments()[argument + 1] {
            0 => Remainder::Never,
            address => Remainder::IfInterrupted(address),
        };
        Timeout { remainder, ..Timeout::timespec(argument) }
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

/// Returns a futex operation's clock, if its timeout is an absolute time.
fn clock_of_futex(operation: u32) -> Option<ClockKind> {
    let is_absolute = operation & FUTEX_COMMAND == libc::FUTEX_WAIT_BITSET as u32;
    if !is_absolute {
        return None;
    }

    let uses_wall_clock = operation & libc::FUTEX_CLOCK_REALTIME as u32 != 0;
    Some(if uses_wall_clock { ClockKind::Wall } else { ClockKind::Steady })
}

/// A thread's latest call with a timeout. We usually don't see the call return, so it may be over
/// already.
#[derive(Clone, Copy)]
pub(super) struct Wait {
    /// The registers as the program set them.
    call: Registers,
    timeout: Timeout,
    /// When the wait ends, in false time.
    deadline: Nanos,
    /// When the wait ends in real time, as we told the kernel.
    real_deadline: Nanos,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The kernel has the program's own timeout.
    Unchanged,
    /// We gave the kernel a different timeout.
    Changed,
    /// The call was interrupted, and the thread is about to restart it.
    Restarting,
}

impl Wait {
    /// Creates the wait for a system call that is about to start; `None` if the call has no
    /// timeout. `previous` is the thread's latest wait.
    ///
    /// The program specifies its timeout on the node's *false* clock, which a fault may shift or
    /// run at another speed. `deadline` is the end on that clock, and `real_deadline` is the same
    /// moment in real time.
    pub(super) fn begin(
        call: &Registers,
        previous: Option<Wait>,
        memory: &Memory,
        clocks: &Clocks,
    ) -> Option<Wait> {
        let timeout = Timeout::from_call(call)?;
        let false_clock = clocks.get(timeout.clock());
        let now = real_now(timeout.clock());

        // A restarted call keeps its original deadline, so it only gets the remaining time.
        let restarted =
            previous.filter(|wait| wait.stage == Stage::Restarting && wait.call.is_at(call));
        let deadline = match (restarted, timeout.absolute) {
            (Some(wait), _) => wait.deadline,
            (None, Some(_)) => timeout.read(call, memory)?,
            (None, None) => {
                let duration = timeout.read(call, memory).filter(|duration| *duration > 0)?;
                false_clock.at(now) + duration
            }
        };

        // We can only keep the program's own timeout if it would end at `real_deadline`.
        let can_keep_timeout = match timeout.absolute {
            // The false clock must show the real time, and the call must use the real clock behind
            // it. `CLOCK_BOOTTIME`, for example, won't do, because it is ahead after a suspend.
            Some(kind) => false_clock.is_right() && on_real_clock(call, kind) == call.arguments(),
            // For a duration, the clock must run at normal speed, and the call must not be a
            // restart.
            None => false_clock.has_right_rate() && restarted.is_none(),
        };
        let stage = if can_keep_timeout { Stage::Unchanged } else { Stage::Changed };
        let real_deadline = false_clock.reaches(deadline, now);
        Some(Wait { call: *call, timeout, deadline, real_deadline, stage })
    }

    /// Returns registers that give the kernel the real timeout, or `None` if the program's own
    /// timeout is already right.
    pub(super) fn translated(&self, memory: &Memory) -> io::Result<Option<Registers>> {
        if self.stage != Stage::Changed {
            return Ok(None);
        }

        let (time, mut arguments) = match self.timeout.absolute {
            Some(clock) => (self.real_deadline, on_real_clock(&self.call, clock)),
            None => (self.real_deadline - real_now(ClockKind::Steady), self.call.arguments()),
        };

        let changed = match self.timeout.format {
            Some(format) => {
                arguments[self.timeout.argument] = vdso::timeout_address(&self.call);
                vdso::change_call(&self.call, arguments, &format.to_words(time), memory)?
            }
            None => {
                let rounded_up = (time + MILLISECOND - 1) / MILLISECOND;
                arguments[self.timeout.argument] = rounded_up.clamp(0, i32::MAX.into()) as u64;
                vdso::change_call(&self.call, arguments, &[], memory)?
            }
        };
        Ok(Some(changed))
    }

    /// Returns the wait's clock, if we had to change the timeout.
    pub(super) fn false_clock(&self) -> Option<ClockKind> {
        (self.stage == Stage::Changed).then_some(self.timeout.clock())
    }

    /// Returns whether we must stop the thread when the call returns, to give the program the
    /// remaining time.
    pub(super) fn needs_stop_at_end(&self) -> bool {
        self.stage == Stage::Changed && self.timeout.remainder == Remainder::Always
    }

    /// Returns whether the call may still be waiting, with a timeout that is wrong under the `new`
    /// clocks.
    pub(super) fn is_outdated(&self, new: &Clocks) -> bool {
        let now = real_now(self.timeout.clock());
        let real_deadline = new.get(self.timeout.clock()).reaches(self.deadline, now);
        self.real_deadline > now
            && self.real_deadline.abs_diff(real_deadline) >= MILLISECOND as u128
    }

    /// Handles the thread's next stop, and returns the wait if it continues. `runs_handler` says
    /// whether the thread is about to run a signal handler, which ends an interrupted wait.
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
            // The kernel may have rewound the thread to the `syscall` instruction, to restart the
            // call.
            return if self.stage == Stage::Restarting { Some(self) } else { None };
        }

        self.return_remainder(registers.is_interrupted(), memory, clocks);
        if !registers.is_interrupted() || runs_handler() {
            return None;
        }

        registers.restart_call(self.call.call());
        self.stage = Stage::Restarting;
        Some(self)
    }

    /// Writes the remaining time on the false clock, if the program expects it.
    fn return_remainder(&self, is_interrupted: bool, memory: &Memory, clocks: &Clocks) {
        let address = match self.timeout.remainder {
            Remainder::IfInterrupted(address) if is_interrupted => address,
            Remainder::Always => self.call.arguments()[self.timeout.argument],
            Remainder::IfInterrupted(_) | Remainder::Never => return,
        };

        let left = self.deadline - clocks.now(ClockKind::Steady);
        if let Some(format) = self.timeout.format {
            // Ignore errors: an invalid address is the program's own mistake.
            memory.write_words(address, &format.to_words(left)).ok();
        }
    }
}

/// Returns a call's arguments, with the clock ID replaced by the real clock that our false clock is
/// based on. The two can differ: the real `CLOCK_BOOTTIME`, for example, is ahead on a machine that
/// was suspended.
fn on_real_clock(call: &Registers, clock: ClockKind) -> [u64; 6] {
    let mut arguments = call.arguments();
    if call.call() == libc::SYS_clock_nanosleep {
        arguments[0] = clocks::real_id(clock) as u64;
    }
    arguments
}
