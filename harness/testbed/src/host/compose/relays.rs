//! Detects traffic between nodes that passes through an unlisted service, such as a load balancer.
//!
//! Only the packets between listed services go through our switch, so no partition cuts that traffic. A
//! relay is a stranger that the nodes both call and are called by. A client only calls, and a database is
//! only called.

use std::collections::BTreeSet;
use std::net::IpAddr;

use procfs::net::TcpState;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;

/// The other ends of a container's current and recently closed TCP connections.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Partners {
    callers: BTreeSet<IpAddr>,
    called: BTreeSet<IpAddr>,
}

impl Partners {
    /// Lists the partners in our network namespace.
    pub(super) fn own() -> anyhow::Result<Partners> {
        let sockets = [procfs::net::tcp()?, procfs::net::tcp6().unwrap_or_default()].concat();
        let (listeners, connections): (Vec<_>, Vec<_>) =
            sockets.iter().partition(|socket| socket.state == TcpState::Listen);
        let ports: BTreeSet<u16> = listeners.iter().map(|it| it.local_address.port()).collect();

        let mut partners = Partners::default();
        for connection in connections.into_iter().filter(|it| it.state != TcpState::SynSent) {
            let is_accepted = ports.contains(&connection.local_address.port());
            let side = if is_accepted { &mut partners.callers } else { &mut partners.called };
            side.insert(connection.remote_address.ip().to_canonical());
        }
        Ok(partners)
    }
}

/// Returns each relay with a node that it has called. `listed` has the addresses of the listed services.
pub(super) fn relays(
    nodes: &[(NodeId, Partners)],
    listed: &BTreeSet<IpAddr>,
) -> Vec<(NodeId, IpAddr)> {
    let is_relay = |callee: NodeId, ip: &IpAddr| {
        let is_called =
            nodes.iter().any(|(other, its)| *other != callee && its.called.contains(ip));
        is_called && !ip.is_loopback() && !listed.contains(ip)
    };
    let calls = nodes.iter().flat_map(|(node, own)| own.callers.iter().map(|ip| (*node, *ip)));
    calls.filter(|(node, ip)| is_relay(*node, ip)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stranger_that_is_called_and_calls_is_a_relay() {
        let ip = |last| IpAddr::from([10, 0, 0, last]);
        let [peer, client, database, balancer] = [2, 7, 8, 9].map(ip);
        let partners = |callers: &[IpAddr], called: &[IpAddr]| Partners {
            callers: callers.iter().copied().collect(),
            called: called.iter().copied().collect(),
        };
        let nodes = [
            (NodeId(1), partners(&[peer, client, balancer], &[database])),
            (NodeId(3), partners(&[client], &[peer, database, balancer])),
        ];

        assert_eq!(relays(&nodes, &[peer].into()), [(NodeId(1), balancer)]);
    }
}
