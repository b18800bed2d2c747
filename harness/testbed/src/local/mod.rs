//! The local host: nodes are children of a small supervisor, the [`reaper`], and listen on loopback.
//!
//! The reaper is this same program, started before anything else. It kills all processes of a run when
//! the harness exits, however that happens. [`process`] is the harness's interface to it.

pub mod address;
pub mod command;
pub mod command_host;
pub mod cpu_time;
pub(super) mod descriptor;
pub mod files;
mod hashes;
mod host;
pub mod intercept;
pub(crate) mod interfaces;
mod ipc_cleanup;
mod launch;
mod lifeline;
pub mod limits;
mod message;
pub mod namespace;
pub(crate) mod netlink;
mod observer;
mod output;
pub(crate) mod packet_socket;
mod pidfd;
pub mod process;
pub mod process_table;
pub mod reaper;
mod reaper_client;
mod run_queue;
pub mod sandbox;
mod seccomp;
pub(crate) mod stopping;
mod tracers;
mod workers;

pub use address::RunAddress;
pub(crate) use host::{LocalHost, OnFork};
