//! The calls and reports on the channel between the harness and a tracer.

use serde::{Deserialize, Serialize};

use super::Skew;

/// A call to a tracer.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum TracerCommand {
    /// Attach to this process when its wrapper asks for that.
    Expect(u32),
    /// Returns whether a signal or a stall has stopped this process.
    IsStopped(u32),
    /// Make the clocks of all processes wrong, or right again.
    Skew(Skew),
    /// Returns the [`ClocksRead`](super::ClocksRead) by the program of this process.
    ClocksRead(u32),
    /// Set a breakpoint at each address of a process. The first thread to hit one removes it.
    SetBreakpoints { pid: u32, addresses: Vec<u64>, on_hit: OnHit },
    /// Ignore all breakpoints from now on. Returns the addresses of those that were hit.
    ClearBreakpoints,
    /// Returns the [`StalledThread`], if there is one.
    StalledThread,
    /// Resume the other threads of the stalled process.
    ResumeOthers,
    /// Resume the stalled thread.
    ResumeStalled,
}

/// What happens to a thread that hits a breakpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum OnHit {
    Continue,
    /// It stays stopped, and all other threads of its process are stopped too.
    Stall,
}

/// A thread that is stopped at a breakpoint.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct StalledThread {
    pub thread: u32,
    pub address: u64,
    /// The number of other threads in its process.
    pub others: usize,
    /// The number of those that the kernel has reported as stopped.
    pub stopped: usize,
}

/// The only report of a tracer: why it cannot continue.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Failed(pub String);
