//! The built-in store: a replicated key-value store whose protections are switches.
//!
//! One process is one node. Each module imports only those below it:
//!
//! ```text
//! server/                  arguments, event loop, HTTP API
//! sharded/                 several single-leader groups in one process, without I/O
//! single_leader/           replication with one leader, without I/O; start reading here
//! eventual/                multi-leader and leaderless replication, without I/O
//! replica.rs               the interface between the server and these three
//! storage/, transport/     the write-ahead log and snapshots; connections to other nodes
//! request.rs, settings/    requests of clients; switches, profiles and seeded bugs
//! state/                   the replicated state machine
//! types.rs, codec.rs       identifiers and times; encoding
//! ```

mod codec;
mod eventual;
mod fnv;
#[cfg(test)]
mod long_tests;
mod replica;
mod request;
mod server;
pub mod settings;
mod sharded;
#[cfg(test)]
mod simulation;
mod single_leader;
mod state;
mod storage;
mod transport;
mod types;

pub use server::{NodeArgs, run};
