//! The network between a run's nodes, and how it differed from a real network.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;

use crate::units;

/// What carries the traffic between nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum NetworkPath {
    /// A switch that forwards each frame.
    Switch,
    /// The network of a Kubernetes cluster, with a packet filter in each pod.
    Pods,
    /// TCP proxies.
    Proxies {
        /// Why we aren't using the switch.
        why: String,
    },
}

impl fmt::Display for NetworkPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NetworkPath::Switch => f.write_str("packet switch"),
            NetworkPath::Pods => f.write_str("Kubernetes, with a packet filter in each pod"),
            NetworkPath::Proxies { why } => write!(f, "proxies ({why})"),
        }
    }
}

/// Something that our network did during a run, which a real network would not have done.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum NetworkFinding {
    /// A node tried to reach another node inside its own network namespace, for example on
    /// localhost.
    UnreachableNode {
        /// The node that was refused.
        from: NodeId,
        /// The node that listens on that port.
        to: NodeId,
        /// The address that refused the connection.
        address: SocketAddr,
    },
    /// A node tried to reach a program on the machine from inside its own network namespace.
    UnreachableService {
        /// The node that was refused.
        from: NodeId,
        /// The address that refused the connection.
        address: SocketAddr,
    },
    /// A node sent datagrams to a proxy's address.
    DroppedUdp {
        /// The sender, if only one node is given that address.
        from: Option<NodeId>,
        /// The node behind the proxy.
        to: NodeId,
    },
    /// The nodes exchanged bytes, but no write reached a second node before the load.
    NoReplication,
    /// The switch dropped frames because it ran out of buffer space.
    Overflow {
        /// How many frames were dropped.
        frames: u64,
    },
    /// A node listened on a port without a proxy. We may have missed short connections to it.
    UnproxiedPort {
        /// The node that listened.
        node: NodeId,
        /// The port number.
        port: u16,
    },
    /// A container gave itself an extra address, whose packets don't go through the switch.
    AddedAddress {
        /// The node in the container.
        node: NodeId,
        /// The address.
        ip: IpAddr,
    },
    /// A proxy completed a handshake across a cut, because other nodes use the same listener.
    SharedListener,
    /// A proxy accepted a connection between nodes just after its node had closed the port.
    LateRefusal,
    /// A proxy acknowledged bytes in the open direction of a one-way cut.
    OneWayCut,
    /// A slow link between nodes went through a proxy. The proxy delays the data, but not the TCP
    /// acknowledgements, so the sender can't tell that the link is slow.
    SlowLink,
    /// A connection to a node survived a partition, and came from an address that the harness can't
    /// identify.
    UncutCaller {
        /// The pod.
        node: NodeId,
        /// The caller.
        ip: IpAddr,
    },
}

impl NetworkFinding {
    /// Returns advice if the finding means that the store could not communicate, or `None`
    /// otherwise.
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            NetworkFinding::UnreachableNode { .. } => Some(
                "each node has its own localhost; give it the addresses of its peers, such as \
                 `{others.dial}`, or set `links: proxies`",
            ),
            NetworkFinding::UnreachableService { .. } => {
                Some("start that program in `services`, or set `links: proxies`")
            }
            NetworkFinding::DroppedUdp { .. } => {
                Some("make the nodes use TCP between each other, or set `links: namespaces`")
            }
            NetworkFinding::NoReplication => Some(
                "see the logs of the nodes; if the store admits only peers at 127.0.0.1, allow 127.0.0.0/8 \
                 or set `links: proxies`",
            ),
            NetworkFinding::Overflow { .. }
            | NetworkFinding::UnproxiedPort { .. }
            | NetworkFinding::AddedAddress { .. }
            | NetworkFinding::UncutCaller { .. }
            | NetworkFinding::SharedListener
            | NetworkFinding::LateRefusal
            | NetworkFinding::OneWayCut
            | NetworkFinding::SlowLink => None,
        }
    }
}

impl fmt::Display for NetworkFinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NetworkFinding::UnreachableNode { from, to, address } => {
                write!(f, "{from} could not reach {to} at {address}, which is local to {from}")
            }
            NetworkFinding::UnreachableService { from, address } => {
                write!(f, "{from} could not reach the program at {address} on this machine")
            }
            NetworkFinding::DroppedUdp { from, to } => {
                let from = from.map_or("a node".to_string(), |from| from.to_string());
                write!(f, "{from} sent UDP to {to}, which was dropped: the proxies carry only TCP")
            }
            NetworkFinding::NoReplication => f.write_str(
                "the nodes are connected, but no write reached a second node before the load",
            ),
            NetworkFinding::Overflow { frames } => {
                let frames = units::counted(*frames, "frame");
                write!(f, "the switch dropped {frames} because its buffers were full")
            }
            NetworkFinding::UnproxiedPort { node, port } => {
                write!(f, "{node} listened on the undeclared port {port}, where no fault applies")
            }
            NetworkFinding::AddedAddress { node, ip } => {
                write!(f, "{node} gave itself the address {ip}, where no fault applies")
            }
            NetworkFinding::UncutCaller { node, ip } => {
                write!(f, "{ip} stayed connected to {node} during a partition")
            }
            NetworkFinding::SharedListener => f.write_str(
                "connect timeouts: the proxy at an advertised address accepted across a partition",
            ),
            NetworkFinding::LateRefusal => {
                f.write_str("a proxy accepted and reset a connection that its node refused")
            }
            NetworkFinding::OneWayCut => f.write_str(
                "TCP timeouts at the receiver of a one-way partition: a proxy acknowledged its \
                 bytes",
            ),
            NetworkFinding::SlowLink => f.write_str(
                "TCP timeouts on slow links: a proxy does not delay handshakes or acknowledgements",
            ),
        }
    }
}
