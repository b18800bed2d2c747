//! The system under test: how to start it, probe it and send it operations.
//!
//! A [`Description`](description::Description) is a parsed target file, which describes a store as
//! data. A [`TargetSpec`](loading::spec::TargetSpec) is a suite's choice of a description and its
//! settings. [`open`] turns the spec into a [`Target`], which expands command lines, probes nodes
//! and creates [`Client`]s. The testbed starts the nodes, and gives the target their [`Topology`].
//!
//! For example, `target: { etcd: { nodes: 5 } }` is a spec for the embedded etcd description.
//! Opening it finds the etcd program and asks for its version. The testbed then assigns addresses,
//! asks the target for each node's command line, and starts the five nodes.
//!
//! - [`description`] defines the keys in a target file.
//! - [`loading`] finds, resolves and validates descriptions.
//! - `template` defines the placeholder syntax, and `names` supplies the values for one node.
//! - [`installed`] finds what `splitbrain install` unpacked, and `programs` finds a target's
//!   programs.
//! - [`client`] sends a workload's operations, over HTTP, RESP or gRPC, or through a `driver` process.
//! - [`value_size`] pads the values that clients write.
//! - `direct` sends the harness's own requests, and `status_probe` interprets a node's status.
//! - [`disk`] is the protocol for a node's disk fault layer.

pub mod client;
pub mod description;
mod direct;
pub mod disk;
mod driver;
pub mod embedded;
pub mod installed;
mod launcher;
pub mod loading;
mod members;
mod names;
pub mod no_proxy;
mod processes;
pub mod program;
pub mod programs;
mod replaced;
mod request_error;
pub mod resolved;
pub mod role;
pub mod script;
mod status;
mod status_probe;
pub mod template;
mod topology;
pub mod value_size;
mod versions;

pub use splitbrain_record::GroupId;

pub use client::Client;
pub use client::prefix::KeyPrefix;
pub use description::exits::AllowedExit;
pub use description::node_kinds::NodeKind;
pub use description::timeouts::{Timeouts, TimeoutsSpec};
pub use launcher::{Child, ExitWatch, Launcher};
pub use loading::catalog::{kinds, kinds_of};
pub use loading::commands::COMMAND_HOST;
pub use loading::known_targets::KnownTargets;
pub use members::{MemberChange, Members};
pub use processes::{COMMANDS, Membership, Process, ProcessList, ProcessRole, Settings, Sidecar};
pub use replaced::OWN_PROGRAM;
pub use request_error::RequestError;
pub use resolved::{Occasion, Target, open};
pub use status::{NodeStatus, Position, Replica};
pub use topology::{Endpoints, LOGS, PASSWORD_VARIABLE, Port, Routes, Topology, ipv6_of};
