//! A [`Host`](super::Host) for nodes that Docker Compose starts. See docs/guides/compose.md for how
//! to use it.
//!
//! Each node gets an [`agent`], which is a container that runs this program. The node's container
//! joins the agent's network and PID namespaces, as in a Kubernetes pod. This way, addresses and
//! cuts survive a node restart, the agent can see the node's processes, and the kernel kills them
//! when the agent exits. One more agent, without a node, runs the packet switch.
//!
//! For example, a Compose file with three nodes runs as seven containers: three nodes, their three
//! agents, and the switch.
//!
//! The harness talks to the agents over the standard input and output of `docker compose run`. It
//! needs no privileges beyond access to the engine.

mod addresses;
pub mod agent;
mod assertions;
mod copies;
mod engine;
pub mod guess;
mod hooks;
mod host;
mod links;
mod message;
mod mounts;
pub mod project;
mod relays;
mod startup;
mod wiring;

pub(crate) use host::ComposeHost;

type Connection = crate::host::container::Connection<message::ComposeCall>;
