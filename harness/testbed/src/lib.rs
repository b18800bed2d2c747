//! The testbed: a running cluster, with its processes, its network, its status and its events.
//!
//! [`cluster::Cluster`] owns all of it for one run, and faults see it through the [`Testbed`] trait. It
//! reaches processes and files through a [`host::Host`], and links through [`network::Links`].
//!
//! There are five hosts: [`local`] for processes on this machine, [`ssh`] for processes on other machines,
//! [`compose`] for containers, [`kubernetes`] for pods,
//! and `external` for nodes that another program has started. [`Placement`]
//! chooses among them.
//!
//! Below these, [`target`] describes and calls the store, [`results`] owns the run directory, and [`config`]
//! reads YAML. Start with `cluster/create.rs`.

pub mod assertions;
pub mod clock;
pub mod cluster;
pub mod compose;
pub mod config;
mod container;
pub mod events;
pub(crate) mod external;
pub mod file_layer;
pub mod host;
mod interface;
pub mod kubernetes;
pub mod local;
pub mod network;
mod placement;
pub mod results;
pub mod ssh;
pub mod status;
pub mod target;
mod watchdog;

pub use host::breakpoints::{FileCall, HeldCall};
pub use host::files::{DataChange, DataDir, FileName, Listing, LogPosition};
pub use host::{ExitStatus, Instrument, ProcessInfo, ProcessSample, Program, Replacement};
pub use interface::{NodeChange, Testbed};
pub use network::LinkChange;
pub use placement::Placement;
