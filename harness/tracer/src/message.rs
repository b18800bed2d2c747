//! The calls and reports on the channel between the harness and a tracer.

use serde::{Deserialize, Serialize};

use super::Skew;

/// A call to a tracer.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum TracerCommand {
    /// Attach to this process when its wrapper asks us to.
    Expect(u32),
    /// Returns whether a signal or a stall has stopped this process.
    IsStopped(u32),
    /// Skew the clocks in all processes, or reset them.
    Skew(Skew),
    /// Returns the [`ClocksRead`](super::ClocksRead) for this process's program.
    ClocksRead(u32),
    /// Set a breakpoint at each address in a process. The first thread to hit a breakpoint removes
    /// it and stalls, along with the other threads in its process.
    SetBreakpoints { pid: u32, addresses: Vec<u64> },
    /// Ignore all breakpoints from now on.
    ClearBreakpoints,
    /// Returns the [`StalledThread`], if there is one.
    StalledThread,
    /// Resume the stalled process's other threads.
    ResumeOthers,
    /// Resume the stalled thread.
    ResumeStalled,
}

/// A thread that is stopped at a breakpoint.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct StalledThread {
    pub thread: u32,
    pub address: u64,
    /// How many other threads the stalled process has.
    pub others: usize,
    /// How many of the other threads the kernel reports as stopped.
    pub stopped: usize,
}

/// The only report that a tracer sends: why it cannot continue.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Failed(pub String);
