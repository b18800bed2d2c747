//! Traffic that the proxies did not carry, so that network faults could not affect it.

use std::fmt;
use std::net::SocketAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;

use super::link::{Link, Party};

/// Traffic that reached a node without going through a proxy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Bypass {
    /// A direct connection between two nodes.
    Connection {
        /// The node that connected.
        from: NodeId,
        /// The node that accepted.
        to: NodeId,
        /// The protocol and address, such as `TCP, 127.0.0.9:2380`.
        way: String,
    },
    /// Direct connections to a node's peer address that closed before we could identify their
    /// process.
    Unidentified {
        /// The node that accepted.
        to: NodeId,
        /// The node's peer address.
        address: SocketAddr,
    },
    /// Connections from a process that belongs to no node, client or running command, such as a
    /// daemon that a command left behind. The process may be carrying data between nodes.
    Process {
        /// The node that accepted.
        to: NodeId,
        /// A description, such as `process 71 (rsync) of user 1000`.
        process: String,
    },
    /// Datagrams that were delivered to a node. The kernel does not record their senders.
    Datagrams {
        /// The receiving node.
        to: NodeId,
        /// The node's UDP address.
        address: SocketAddr,
    },
    /// A driver's operations succeeded, even though its proxy carried no traffic.
    Driver {
        /// The node that the operations were sent to.
        to: NodeId,
    },
}

impl Bypass {
    /// Returns the sender, if it is known, and the receiver.
    pub fn parties(&self) -> (Option<Party>, NodeId) {
        match *self {
            Bypass::Connection { from, to, .. } => (Some(Party::Node(from)), to),
            Bypass::Unidentified { to, .. }
            | Bypass::Process { to, .. }
            | Bypass::Datagrams { to, .. } => (None, to),
            Bypass::Driver { to } => (Some(Party::Clients), to),
        }
    }

    /// Returns whether this traffic may belong to any of `links`, in either direction.
    pub fn evades(&self, links: &[Link]) -> bool {
        let (from, to) = self.parties();
        let is_sender = |party| from.map_or(party != Party::Clients, |from| from == party);
        let mut links = links.iter().flat_map(|link| [*link, link.reverse()]);
        links.any(|link| link.to == Party::Node(to) && is_sender(link.from))
    }

    /// Returns advice on how to avoid this bypass.
    pub fn help(&self) -> &'static str {
        match self {
            Bypass::Connection { .. } | Bypass::Unidentified { .. } => {
                "let nodes reach each other only at `{NODE.dial}` or `{NODE.advertised}`, or set \
                 `links: namespaces` in the target"
            }
            Bypass::Process { .. } => {
                "if that process is part of the store, start it in `sidecars` or `services`, so that \
                 faults affect it; otherwise keep it away from the nodes during a run"
            }
            Bypass::Datagrams { .. } => {
                "the proxies carry and cut only TCP: disable UDP in the store, or set `links: \
                 namespaces`, which also carries and cuts UDP"
            }
            Bypass::Driver { .. } => {
                "make the driver send each operation to the address in its request, and disable \
                 its node discovery"
            }
        }
    }
}

impl fmt::Display for Bypass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Bypass::Connection { from, to, way } => {
                write!(f, "{from} talked to {to} directly ({way}), bypassing the proxies")
            }
            Bypass::Unidentified { to, address } => write!(
                f,
                "{to} accepted connections at its peer address {address}, bypassing the proxies; \
                 they closed too quickly to identify the source"
            ),
            Bypass::Process { to, process } => {
                write!(
                    f,
                    "{process}, which belongs to no node, talked to {to}, bypassing the faults"
                )
            }
            Bypass::Datagrams { to, address } => {
                write!(f, "{to} accepts UDP at {address}, bypassing the proxies")
            }
            Bypass::Driver { to } => {
                write!(f, "the driver completed operations at {to}, bypassing the proxies")
            }
        }
    }
}
