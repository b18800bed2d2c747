//! The running cluster: its hosts, its network, its status and its events.

pub mod clock;
pub mod cluster;
pub mod events;
pub(crate) mod expected_exits;
pub mod file_layer;
pub mod host;
pub(crate) mod interface;
pub mod log_tail;
pub mod network;
pub mod status;

pub use interface::{DataChange, DataDirectory, Instrument, Program, Replacement, Testbed};
