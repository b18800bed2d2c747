//! A [`Host`](super::Host) and [`Links`](crate::network::Links) for pods that are already running
//! on Kubernetes. See docs/guides/kubernetes.md for how to use them.
//!
//! Everything goes through the user's `kubectl`. One watch follows the pods, and we keep three
//! connections open to each pod: its log, a port-forward for the clients, and an [`agent`] in an
//! ephemeral container. The agent holds every pause and cut, so the kernel undoes them if it exits.
//!
//! For example, to kill n1, we ask its agent to kill process 1. The kubelet restarts the container,
//! the watch reports the new start, and we reopen all three connections.
//!
//! Start reading at `members.rs`, which maps pods to nodes, and `session.rs`, which keeps the
//! connections up.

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
