//! The tracer, which uses ptrace(2) to skew clocks and stall threads in unmodified programs.
//!
//! ```text
//! harness --(channel)--> tracer --(ptrace)--> every thread of one node
//! client.rs              x86_64/
//! ```
//!
//! For example, to move n1's wall clock 30 s ahead, the harness sends the skew to n1's tracer. The
//! tracer writes it into each of n1's processes, whose `clock_gettime` then adds 30 s. We call the
//! time that a node sees its *false* time, as opposed to the *real* time.
//!
//! Each traced node has one tracer for the whole run, so its clocks stay skewed across restarts.
//! The tracer is the harness's child, so signals sent to the node don't reach it. If the tracer
//! exits, the kernel kills the node.
//!
//! Start with `client.rs`. The testbed also uses [`channel`] to reach its other helper processes.

pub mod channel;
mod client;
mod functions;
pub mod hold;
mod message;
mod skew;
#[cfg(target_arch = "x86_64")]
mod x86_64;

use std::ffi::OsString;

pub use client::{ClocksRead, Stall, Tracer, check_machine};
pub use functions::FunctionPattern;
pub use skew::{ClockKind, Skew};

/// The advice we give when the kernel doesn't let us inspect a process.
pub const PRIVILEGE_HELP: &str = "a process that changes its user, or clears its flag \
    PR_SET_DUMPABLE, can only be traced with CAP_SYS_PTRACE";

/// The hidden subcommand that runs the tracer.
const TRACER: &str = "__tracer";

/// The hidden subcommand that lets a tracer attach, and then executes a node's program.
const WRAPPER: &str = "__trace";

/// Runs a hidden subcommand, or returns `None` if `command` isn't one of ours.
pub fn main(command: &str, arguments: &[OsString]) -> Option<anyhow::Result<()>> {
    match command {
        #[cfg(target_arch = "x86_64")]
        TRACER => Some(x86_64::serve()),
        #[cfg(target_arch = "x86_64")]
        WRAPPER => Some(x86_64::exec_traced(arguments)),
        #[cfg(not(target_arch = "x86_64"))]
        TRACER | WRAPPER => Some(Err(anyhow::anyhow!("tracing needs x86-64: {arguments:?}"))),
        _ => None,
    }
}
