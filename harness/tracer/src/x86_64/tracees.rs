//! One node's traced threads, and what we do when one of them stops.
//!
//! Usually we handle the stop and resume the thread at once. A stall is the exception: when a
//! thread hits the stall's breakpoint, we hold it there and interrupt its process's other threads.
//! We then hold each of them as it stops, until the harness ends the stall.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::io;

use anyhow::Context as _;
use nix::errno::Errno;
use nix::libc;

use super::breakpoints::Breakpoints;
use super::clocks::{Clocks, real_now};
use super::false_time::{FalseTime, Stopped};
use super::kernel::{self, Resume, Status, Tid};
use super::other_clocks;
use super::processes::{self, Memories};
use super::readings::Readings;
use super::timers::Timers;
use super::vdso::{self, KernelVdso};
use crate::message::StalledThread;
use crate::{ClockKind, ClocksRead, Skew};

struct Thread {
    process: Tid,
    state: ThreadState,
    false_time: FalseTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ThreadState {
    Running,
    /// A signal stopped the thread's process.
    InGroupStop,
    /// A stall is holding the thread. We will resume it this way afterwards.
    Held(Resume),
}

/// A thread that hit a breakpoint, and is held there.
#[derive(Clone, Copy)]
struct Stall {
    process: Tid,
    thread: Tid,
    address: u64,
    holds_others: bool,
}

pub(super) struct Tracees {
    threads: HashMap<Tid, Thread>,
    memories: Memories,
    kernel_vdso: KernelVdso,
    clocks: Clocks,
    timers: Timers,
    readings: Readings,
    breakpoints: Breakpoints,
    stall: Option<Stall>,
}

impl Tracees {
    pub(super) fn new() -> anyhow::Result<Tracees> {
        Ok(Tracees {
            threads: HashMap::new(),
            memories: Memories::default(),
            kernel_vdso: KernelVdso::read()?,
            clocks: Clocks::right(),
            timers: Timers::default(),
            readings: Readings::default(),
            breakpoints: Breakpoints::default(),
            stall: None,
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.threads.is_empty()
    }

    /// Handles the kernel's report about a thread.
    ///
    /// # Errors
    ///
    /// If the thread cannot continue correctly.
    pub(super) fn handle(&mut self, thread: Tid, status: Status) -> anyhow::Result<()> {
        if status == Status::Exited {
            self.forget(thread);
            return Ok(());
        }

        // A thread can be killed at any moment, which makes every operation on it fail.
        let is_killed = || kernel::registers(thread).err() == Some(Errno::ESRCH);
        match self.handle_stop(thread, status) {
            Err(error) if !is_killed() => {
                Err(error.context(format!("cannot trace thread {thread}")))
            }
            _ => Ok(()),
        }
    }

    /// Handles one ptrace stop for the thread `id`, and resumes it unless a stall holds it.
    fn handle_stop(&mut self, id: Tid, status: Status) -> anyhow::Result<()> {
        // After an exec, the other threads are gone, and this one has taken over the process ID.
        if status == Status::Exec {
            self.threads.retain(|_, thread| thread.process != id);
            self.forget(id);
        }
        let process = self.register(id)?;

        // Pass on every signal, except a SIGTRAP from one of our breakpoints.
        let signal = match status {
            Status::SignalDelivery(libc::SIGTRAP) => {
                let was_ours = self.handle_breakpoint(id, process)?;
                if was_ours { None } else { Some(libc::SIGTRAP) }
            }
            Status::SignalDelivery(signal) => Some(signal),
            _ => None,
        };

        // Do whatever the false clocks need at this stop, such as translating a system call's
        // timeout.
        let thread = self.threads.get_mut(&id).expect("it is registered");
        let mut stopped = Stopped {
            thread: id,
            process,
            status,
            memory: self.memories.get_or_open(process)?,
            clocks: &self.clocks,
            kernel_vdso: &self.kernel_vdso,
            timers: &mut self.timers,
            readings: &mut self.readings,
        };
        thread.false_time = std::mem::take(&mut thread.false_time).step(&mut stopped)?;

        // Record how to resume the thread. It only stays `Held` if a stall holds it or its whole
        // process.
        let resume = match status {
            // A signal stopped the process, so it must stay stopped until SIGCONT.
            Status::GroupStop => Resume::Listen,
            _ if thread.false_time.needs_syscall_stop() => Resume::UntilSyscall(signal),
            _ => Resume::Continue(signal),
        };
        thread.state = ThreadState::Held(resume);
        Ok(resume_unless_stalled(id, thread, self.stall)?)
    }

    /// Registers a thread if this is its first stop, and returns its process.
    fn register(&mut self, id: Tid) -> io::Result<Tid> {
        let entry = match self.threads.entry(id) {
            Entry::Occupied(known) => return Ok(known.get().process),
            Entry::Vacant(entry) => entry,
        };

        let process = processes::thread_owner(id)?;
        entry.insert(Thread {
            process,
            state: ThreadState::Running,
            false_time: FalseTime::Nothing,
        });

        // The clocks may have changed since the fork copied them. If this is a new program, the
        // write fails, and it gets the clocks later.
        if process == id {
            vdso::publish(self.memories.get_or_open(process)?, &self.clocks).ok();
        }
        Ok(process)
    }

    fn forget(&mut self, thread: Tid) {
        self.threads.remove(&thread);
        self.memories.forget(thread);
        self.readings.forget(thread);
        self.stall.take_if(|stall| stall.thread == thread);
    }

    /// Handles a SIGTRAP if one of our breakpoints caused it. Returns whether it was ours.
    fn handle_breakpoint(&mut self, thread: Tid, process: Tid) -> anyhow::Result<bool> {
        let mut registers = kernel::registers(thread)?;
        // The thread has already executed `int3`, which is one byte long.
        let address = registers.0.rip.wrapping_sub(1);
        if !self.breakpoints.is_at(address) || !kernel::is_signal_from_kernel(thread)? {
            return Ok(false);
        }

        registers.0.rip = address;
        kernel::set_registers(thread, &registers)?;
        let is_wanted = self.breakpoints.hit(self.memories.get_or_open(process)?, address)?;

        if is_wanted && self.stall.is_none() {
            self.stall = Some(Stall { process, thread, address, holds_others: true });
            self.interrupt(|id, other| other.process == process && id != thread);
        }
        Ok(true)
    }

    fn interrupt(&self, is_selected: impl Fn(Tid, &Thread) -> bool) {
        for (id, _) in self.threads.iter().filter(|(id, thread)| is_selected(**id, thread)) {
            // This fails only for a thread that has exited.
            kernel::interrupt(*id).ok();
        }
    }

    pub(super) fn is_stopped(&self, process: Tid) -> bool {
        let is_stalled =
            self.stall.is_some_and(|stall| stall.process == process && stall.holds_others);
        let is_paused =
            |thread: &Thread| thread.process == process && thread.state == ThreadState::InGroupStop;
        is_stalled || self.threads.values().any(is_paused)
    }

    pub(super) fn set_skew(&mut self, skew: Skew) {
        // Lock the clocks first. If a process read the old clocks after the change, a slowed clock
        // would appear to go backwards. Writing fails for a process that is exiting, or has no
        // false clocks yet.
        for memory in self.memories.opened() {
            vdso::lock(memory, &self.clocks).ok();
        }
        let old = self.clocks;
        self.clocks.set(skew, real_now);
        for memory in self.memories.opened() {
            vdso::publish(memory, &self.clocks).ok();
        }

        self.readings = Readings::default();
        self.timers.follow(old.get(ClockKind::Steady), self.clocks.get(ClockKind::Steady));
        self.interrupt(|_, thread| thread.false_time.is_outdated(&self.clocks));

        // We don't intercept reads, so assume that a process reads any time source that it has
        // open.
        for (id, _) in self.threads.iter().filter(|(id, thread)| **id == thread.process) {
            self.readings.unshifted.extend(other_clocks::held_open(*id));
        }
    }

    /// Returns the current skew, and the clocks that this process's program has read since the skew
    /// was set.
    pub(super) fn clocks_read(&self, process: Tid) -> ClocksRead {
        let skew = self.clocks.skew;
        let unshifted = self.readings.unshifted.iter().filter(|(_, clock)| skew.affects(*clock));
        let unshifted = unshifted.map(|(source, _)| source.to_string()).min();

        let is_observed = self.threads.contains_key(&process) && vdso::is_mapped_in(process);
        let by_any_program = is_observed.then(|| self.readings.read_by_any_program());
        ClocksRead {
            skew,
            clocks: self.readings.read_by_program(process),
            by_any_program,
            unshifted,
        }
    }

    /// Sets breakpoints in a process. We skip untraced processes, because a breakpoint would crash
    /// them.
    pub(super) fn set_breakpoints(
        &mut self,
        process: Tid,
        addresses: &[u64],
    ) -> anyhow::Result<()> {
        if !self.threads.contains_key(&process) {
            return Ok(());
        }

        let set = self.memories.get_or_open(process).and_then(|memory| {
            addresses.iter().try_for_each(|address| self.breakpoints.set(memory, *address))
        });

        // An exiting process no longer has a program, and we can ignore errors for it.
        let has_program = || processes::program(process).is_some();
        match set {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied || has_program() => {
                Err(error).with_context(|| format!("cannot set a breakpoint in process {process}"))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn clear_breakpoints(&mut self) {
        self.breakpoints.clear()
    }

    pub(super) fn stalled_thread(&self) -> Option<StalledThread> {
        let Stall { process, thread, address, .. } = self.stall?;
        let others =
            self.threads.iter().filter(|(id, other)| other.process == process && **id != thread);
        let stopped =
            others.clone().filter(|(_, other)| other.state != ThreadState::Running).count();
        Some(StalledThread { thread, address, others: others.count(), stopped })
    }

    pub(super) fn resume_others(&mut self) {
        if let Some(stall) = &mut self.stall {
            stall.holds_others = false;
        }
        self.resume_held();
    }

    pub(super) fn resume_stalled(&mut self) {
        self.stall = None;
        self.resume_held();
    }

    fn resume_held(&mut self) {
        for (id, thread) in &mut self.threads {
            // This fails only for a thread that was killed.
            resume_unless_stalled(*id, thread, self.stall).ok();
        }
    }
}

fn resume_unless_stalled(id: Tid, thread: &mut Thread, stall: Option<Stall>) -> nix::Result<()> {
    let ThreadState::Held(resume) = thread.state else { return Ok(()) };
    let holds =
        |stall: Stall| stall.thread == id || stall.holds_others && stall.process == thread.process;
    if stall.is_some_and(holds) {
        return Ok(());
    }

    thread.state =
        if resume == Resume::Listen { ThreadState::InGroupStop } else { ThreadState::Running };
    kernel::resume(id, resume)
}
