//! A [`Host`](super::Host) for nodes that Docker Compose starts. docs/guides/compose.md describes its use.
//!
//! Each node gets an [`agent`]: a container that runs this program, and whose network and PID namespaces
//! the node's container joins, as in a Kubernetes pod. So addresses and cuts outlast a restart of the node,
//! the agent sees its processes, and the kernel kills them when the agent ends. The harness talks to
//! the agents through the standard input and output of `docker compose run`, and needs no privilege but
//! access to the engine. One more agent, without a node, runs the packet switch.

mod addresses;
pub mod agent;
mod assertions;
mod engine;
pub mod guess;
mod host;
mod links;
mod message;
pub mod project;
mod startup;
mod wiring;

pub(crate) use host::ComposeHost;

type Connection = crate::host::container::Connection<message::ComposeCall>;
