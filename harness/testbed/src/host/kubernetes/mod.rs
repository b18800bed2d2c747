//! A [`Host`](super::Host) and [`Links`](crate::network::Links) for pods that already run on Kubernetes.
//! docs/guides/kubernetes.md describes their use.
//!
//! Everything goes through the user's `kubectl`. One watch follows the pods, and each pod has three standing
//! connections: its log, a port-forward for the clients, and an [`agent`] in an ephemeral container. The agent
//! holds every pause and every cut, and the kernel undoes both when it exits.
//!
//! Start with `members.rs`, which maps pods to nodes, and `session.rs`, which keeps the connections up.

pub mod agent;
mod attach;
mod host;
mod kubectl;
mod links;
mod members;
mod nftables;
mod pod;
mod session;
pub mod survey;

pub(crate) use host::PodHost;
pub use survey::{is_port_forward, survey};
