//! A per-thread state machine that keeps a thread on the false clocks. It runs each time the thread
//! stops.
//!
//! For example, after execve(2) a thread goes through `InExec` and `Mapping` while we install our
//! vDSO. If it later calls nanosleep(2), we translate the timeout, and it is `Waiting`.

use nix::libc;

use super::clocks::Clocks;
use super::kernel::{self, Status, Tid};
use super::memory::Memory;
use super::readings::Readings;
use super::registers::Registers;
use super::timers::Timers;
use super::vdso::{self, KernelVdso, Replacement};
use super::waits::Wait;
use super::{other_clocks, processes, raw_clocks};
use crate::{ClockKind, Skew};

/// What we need to do at a thread's next stop to keep its clocks false.
#[derive(Default)]
pub(super) enum FalseTime {
    #[default]
    Nothing,
    /// The thread loaded a new program, and hasn't returned from execve(2) yet.
    InExec,
    /// The thread is mapping the pages for our vDSO.
    Mapping(Box<Replacement>),
    /// The thread may be in a call with a timeout.
    Waiting(Box<Wait>),
    /// The thread is in a call whose results include the real time.
    Reading,
}

/// A stopped thread, with its node's clocks.
pub(super) struct Stopped<'a> {
    pub thread: Tid,
    pub process: Tid,
    pub status: Status,
    pub memory: &'a Memory,
    pub clocks: &'a Clocks,
    pub kernel_vdso: &'a KernelVdso,
    pub timers: &'a mut Timers,
    pub readings: &'a mut Readings,
}

impl FalseTime {
    /// Handles a stop, and returns the next state.
    pub(super) fn step(self, stopped: &mut Stopped<'_>) -> anyhow::Result<FalseTime> {
        match (self, stopped.status) {
            (_, Status::Exec) => Ok(FalseTime::InExec),
            (FalseTime::InExec, Status::Syscall) => stopped.begin_mapping(),
            (FalseTime::Mapping(replacement), Status::Syscall) => {
                stopped.finish_mapping(replacement)
            }
            (FalseTime::Reading, Status::Syscall) => stopped.finish_reading(),
            (FalseTime::Waiting(wait), Status::Seccomp) => stopped.begin_call(Some(*wait)),
            (FalseTime::Nothing, Status::Seccomp) => stopped.begin_call(None),
            (FalseTime::Waiting(wait), _) => stopped.continue_call(Some(*wait)),
            (FalseTime::Nothing, _) => stopped.continue_call(None),
            (state, _) => Ok(state),
        }
    }

    /// Returns whether the thread must stop when it next enters or leaves a system call.
    pub(super) fn needs_syscall_stop(&self) -> bool {
        match self {
            FalseTime::Nothing => false,
            FalseTime::InExec | FalseTime::Mapping(_) | FalseTime::Reading => true,
            FalseTime::Waiting(wait) => wait.needs_stop_at_end(),
        }
    }

    /// Returns whether we must interrupt the thread, because its timeout is wrong under the `new`
    /// clocks.
    pub(super) fn is_outdated(&self, new: &Clocks) -> bool {
        matches!(self, FalseTime::Waiting(wait) if wait.is_outdated(new))
    }

    fn after(wait: Option<Wait>) -> FalseTime {
        wait.map_or(FalseTime::Nothing, |wait| FalseTime::Waiting(Box::new(wait)))
    }
}

impl Stopped<'_> {
    fn begin_mapping(&self) -> anyhow::Result<FalseTime> {
        let mut registers = kernel::registers(self.thread)?;
        // We don't support 32-bit programs. They keep the real clocks, so clock faults find no
        // evidence.
        if !registers.is_64_bit() {
            return Ok(FalseTime::Nothing);
        }

        let replacement = Replacement::begin(&mut registers, self.memory, self.kernel_vdso)?;
        kernel::set_registers(self.thread, &registers)?;
        Ok(FalseTime::Mapping(Box::new(replacement)))
    }

    fn finish_mapping(&self, replacement: Box<Replacement>) -> anyhow::Result<FalseTime> {
        let result = kernel::registers(self.thread)?.result();
        let is_entering = result == -i64::from(libc::ENOSYS);
        if is_entering {
            return Ok(FalseTime::Mapping(replacement));
        }

        kernel::set_registers(self.thread, &replacement.finish(result, self.memory, self.clocks)?)?;
        Ok(FalseTime::Nothing)
    }

    fn begin_call(&mut self, previous: Option<Wait>) -> anyhow::Result<FalseTime> {
        let call = kernel::registers(self.thread)?;
        // The kernel can restart a call that we changed without telling us. That call already has
        // the real timeout.
        if vdso::is_in_changed_call(&call) {
            return Ok(FalseTime::after(previous));
        }

        if other_clocks::needs_shift(&call) {
            return Ok(FalseTime::Reading);
        }
        if self.clocks.skew != Skew::None {
            self.readings.unshifted.extend(other_clocks::unshifted(
                self.thread,
                &call,
                self.memory,
            ));
        }

        let wait = Wait::begin(&call, previous, self.memory, self.clocks);
        let translated = match &wait {
            Some(wait) => {
                self.note_reading(wait.false_clock());
                wait.translated(self.memory)?
            }
            None => self.translate_other(&call)?,
        };
        if let Some(translated) = translated {
            kernel::set_registers(self.thread, &translated)?;
        }
        Ok(FalseTime::after(wait))
    }

    fn finish_reading(&mut self) -> anyhow::Result<FalseTime> {
        let mut call = kernel::registers(self.thread)?;
        if call.result() >= 0 {
            self.note_reading(other_clocks::shift(&mut call, self.memory, self.clocks)?);
            kernel::set_registers(self.thread, &call)?;
        }
        Ok(FalseTime::Nothing)
    }

    /// Translates a call that reads a clock or sets a timer. Returns the thread's new registers, or
    /// `None` if they need no change.
    fn translate_other(&mut self, call: &Registers) -> anyhow::Result<Option<Registers>> {
        if vdso::is_report(call) {
            self.note_reading(vdso::reported_clock(call, self.clocks));
            return Ok(None);
        }

        let Some(clock) = raw_clocks::clock_of(call) else {
            return Ok(self.timers.translate(self.process, call, self.memory, self.clocks)?);
        };
        if self.kernel_vdso.has_caller(call, self.memory)? {
            return Ok(None);
        }
        self.note_reading(Some(clock));
        Ok(Some(raw_clocks::answer(call, clock, self.memory, self.clocks)))
    }

    fn note_reading(&mut self, clock: Option<ClockKind>) {
        if let Some(clock) = clock {
            self.readings.note(self.process, clock);
        }
    }

    /// Resumes a call that this stop may have interrupted. `wait` is the thread's latest call with
    /// a timeout.
    fn continue_call(&self, wait: Option<Wait>) -> anyhow::Result<FalseTime> {
        let runs_handler = || match self.status {
            Status::SignalDelivery(signal) => processes::has_handler(self.thread, signal),
            _ => false,
        };

        let mut registers = kernel::registers(self.thread)?;
        let next = wait
            .and_then(|wait| wait.on_stop(&mut registers, runs_handler, self.memory, self.clocks));
        if registers.hide_interruption() || wait.is_some() {
            kernel::set_registers(self.thread, &registers)?;
        }
        Ok(FalseTime::after(next))
    }
}
