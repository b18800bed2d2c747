//! The testbed: a running cluster, with its processes, its network, its status and its events.
//!
//! [`cluster::Cluster`] owns all of it for one run, and faults see it through the [`Testbed`] trait. It
//! reaches processes and files through a [`host::Host`], and links through [`network::Links`].
//!
//! The hosts are side by side in [`host`]: this machine, SSH, Compose, Kubernetes, and nodes that another program
//! has started. [`Placement`] chooses among them. They build on [`process`], which starts processes that can't
//! outlive us, and on the system interfaces in [`linux`]. Start with `cluster/create.rs`.

pub mod assertions;
pub mod clock;
pub mod cluster;
pub mod events;
pub mod file_layer;
pub mod host;
mod interface;
pub mod linux;
pub mod network;
mod placement;
pub mod process;
pub mod status;
mod watchdog;

pub use host::breakpoints::{FileCall, HeldCall};
pub use host::files::{DataChange, DataDir, FileName, Listing, LogPosition};
pub use host::{ExitStatus, Instrument, ProcessInfo, ProcessSample, Program, Replacement};
pub use interface::{NodeChange, Testbed};
pub use network::LinkChange;
pub use placement::Placement;
