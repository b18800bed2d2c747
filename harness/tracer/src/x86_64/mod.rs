//! The process of the tracer, for x86-64.
//!
//! | file | contents |
//! |---|---|
//! | `event_loop.rs` | answers the harness, and collects the stops of threads |
//! | `tracees.rs` | the traced threads, and what happens at each kind of stop |
//! | `clocks.rs` | the false time as a function of the real time |
//! | `false_time.rs` | what the false clocks need of a thread at each stop |
//! | `vdso.rs`, `vdso.s` | the code through which a process reads the false time without a system call |
//! | `filter.rs` | the system calls at which a thread stops: clocks, timers and waits with a timeout |
//! | `waits.rs`, `timers.rs`, `raw_clocks.rs` | the translation of those calls |
//! | `other_clocks.rs` | `times`, `adjtimex`, `/proc/uptime` and similar sources of the time |
//! | `readings.rs` | the evidence that a program has read a false clock |
//! | `breakpoints.rs` | the breakpoints at the entries of functions |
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
