//! The built-in store: a replicated key-value store whose protections are switches.
//!
//! One process is one node. Each module imports only those below it:
//!
//! ```text
//! server/                  arguments, event loop, HTTP API
//! single_leader/           the replication protocol, without I/O; start reading here
//! storage/, transport/     the write-ahead log and snapshots; connections to other nodes
//! settings/                switches, profiles and seeded bugs
//! state/                   the replicated state machine
//! ```

mod codec;
mod fnv;
#[cfg(test)]
mod long_tests;
mod server;
pub mod settings;
pub mod single_leader;
pub mod state;
pub mod storage;
mod transport;

pub use server::{NodeArgs, run};
