//! The process around a replica: its arguments, event loop, clocks and HTTP API.
//!
//! For example, on startup `args.rs` checks the command line, and `runtime.rs` recovers the replica
//! from the data directory. From then on, `api/` passes each HTTP request to the event loop, and
//! waits for the replica's reply.

mod api;
mod args;
mod clock;
mod identity;
mod lock_service;
mod runtime;

pub use args::{NodeArgs, run};
