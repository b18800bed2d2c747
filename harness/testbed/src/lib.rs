//! The testbed: a running cluster, with its processes, network, status and events.
//!
//! [`cluster::Cluster`] owns all of this for one run, and faults see it through the [`Testbed`]
//! trait. The cluster reaches processes and files through a [`host::Host`], and the network through
//! [`network::Links`].
//!
//! For example, in a three-node test on this machine, the cluster assigns addresses, starts n1 to
//! n3, and polls their status. When a fault kills the leader n1, the host sends SIGKILL and the
//! exit becomes an event. The status poller then sees n2 take over, which becomes an event too.
//!
//! [`host`] has all the hosts: this machine, Compose, Kubernetes, and nodes that another
//! program started. [`Placement`] chooses among them. They build on [`process`], which starts
//! processes that can't outlive us, and on the system interfaces in [`linux`]. Start reading at
//! `cluster/create.rs`.

pub mod assertions;
pub mod clock;
pub mod cluster;
pub mod events;
pub mod file_layer;
pub mod host;
mod interface;
mod layout;
pub mod linux;
pub mod machine;
pub mod network;
mod placement;
pub mod process;
pub mod status;
mod watchdog;

pub use host::breakpoints::{FileCall, HeldCall};
pub use host::files::{DataChange, DataDir, FileName, Listing, LogPosition};
pub use host::{ExitStatus, Instrument, ProcessInfo, ProcessSample, Program};
pub use interface::{CommandProcess, Configuration, NodeChange, Restoration, Testbed};
pub use layout::Layout;
pub use network::LinkChange;
pub use placement::Placement;
