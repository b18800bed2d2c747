//! The tracer process, for x86-64.
//!
//! For example, suppose that a node's clocks run at half speed, and it sleeps for 1 s. Our seccomp
//! filter stops the call, we change its timeout to 2 s, and resume the thread. When the node then
//! reads its clock through our vDSO, it sees that 1 s has passed.
//!
//! | file | contents |
//! |---|---|
//! | `event_loop.rs` | responds to the harness, and collects thread stops |
//! | `tracees.rs` | the traced threads, and what happens at each kind of stop |
//! | `clocks.rs` | computes the false time from the real time |
//! | `false_time.rs` | what we do at each stop to keep a thread on the false clocks |
//! | `vdso.rs`, `vdso.s` | the code that lets a process read the false time without a system call |
//! | `filter.rs` | the system calls at which a thread stops: clocks, timers and waits with a timeout |
//! | `waits.rs`, `timers.rs`, `raw_clocks.rs` | translate those calls |
//! | `other_clocks.rs` | `times`, `adjtimex`, `/proc/uptime` and similar time sources |
//! | `readings.rs` | the evidence that a program has read a false clock |
//! | `breakpoints.rs` | breakpoints at function entries |
//!
//! Only `kernel.rs` and `vdso.rs` have unsafe code.

mod breakpoints;
mod clocks;
mod event_loop;
mod false_time;
mod filter;
mod kernel;
mod memory;
mod other_clocks;
mod processes;
mod raw_clocks;
mod readings;
mod registers;
mod time_format;
mod timers;
mod tracees;
mod vdso;
mod waits;
mod wrapper;

pub(super) use event_loop::serve;
pub(super) use wrapper::{check_machine, exec_traced};
