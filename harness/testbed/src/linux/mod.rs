//! Thin wrappers around Linux interfaces: `/proc`, namespaces, netlink, seccomp and sockets.
//!
//! The hosts and the network share these. Nothing here knows about a run or a fault.

pub(crate) mod address;
pub(crate) mod cpu_time;
pub(crate) mod descriptor;
pub mod dispositions;
pub(crate) mod interfaces;
pub(crate) mod ipc_cleanup;
pub mod limits;
pub(crate) mod namespace;
pub(crate) mod netlink;
pub(crate) mod packet_socket;
pub(crate) mod pidfd;
pub(crate) mod privileges;
pub(crate) mod process_table;
pub(crate) mod run_queue;
pub mod sandbox;
pub(crate) mod seccomp;

pub use self::address::RunAddress;
pub use self::cpu_time::CpuTime;
pub use self::namespace::Namespace;
pub use self::process_table::{ProcessStat, ProcessTable, Root};
