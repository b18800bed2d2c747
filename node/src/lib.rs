//! The built-in store: a replicated key-value store whose safeguards can be switched off one by
//! one. We use it to test the harness, which must find the predicted anomaly when a safeguard is
//! off.
//!
//! For example, with the `raft` profile, `server/` turns an HTTP put into a request for
//! `single_leader/`. The leader appends the put to its log, `storage/` syncs it, and `transport/`
//! carries it to the followers. Once a majority has it, `state/` applies it and the client gets a
//! response.
//!
//! Each process runs one node. Each module imports only the modules below it:
//!
//! ```text
//! server/                  arguments, event loop, HTTP API
//! sharded/                 several single-leader groups in one process, without I/O
//! single_leader/           replication with one leader, without I/O; start reading here
//! eventual/                multi-leader and leaderless replication, without I/O
//! replica.rs               the interface between the server and these three
//! storage/, transport/     the write-ahead log and snapshots; connections to other nodes
//! request.rs, settings/    client requests; switches, profiles and seeded bugs
//! state/                   the replicated state machine
//! types.rs, codec.rs       identifiers and times; encoding
//! ```

mod codec;
mod eventual;
mod fnv;
mod replica;
mod request;
mod server;
pub mod settings;
mod sharded;
mod single_leader;
mod state;
mod storage;
#[cfg(test)]
mod testing;
mod transport;
mod types;

pub use server::{NodeArgs, run};
