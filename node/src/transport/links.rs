//! A node's outgoing links.
//!
//! We connect to a member as soon as we know about it, and keep reconnecting while it remains a
//! member. Any other node gets just one connection, when we have a response for it. For example, it
//! may be a leader that we don't know yet, or a removed node that is still asking for votes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{AdvertisedAddresses, Hello, Inbox, Link, LinkState, LivenessTable, Peer};
use crate::state::Configuration;
use crate::types::NodeId;

/// Each link's counters, for `/metrics`.
pub(crate) type LinkStates = Arc<Mutex<BTreeMap<NodeId, Arc<LinkState>>>>;

/// Where we find peer addresses. In order of priority: `dial`, the configuration, `peers`,
/// `advertised`.
#[derive(Debug)]
pub(crate) struct AddressBook {
    /// Addresses from `--dial`, such as a proxy's.
    pub(crate) dial: BTreeMap<NodeId, SocketAddr>,
    /// Addresses from `--peer`.
    pub(crate) peers: BTreeMap<NodeId, SocketAddr>,
    pub(crate) advertised: Arc<AdvertisedAddresses>,
    /// Whether we may dial other machines. This matters because hellos and log entries can name any
    /// address.
    pub(crate) allow_remote: bool,
}

impl AddressBook {
    /// The address at which to dial a node; `None` if none is known or allowed.
    fn look_up(&self, node: NodeId, members: &Configuration) -> Option<SocketAddr> {
        let dial = self.dial.get(&node).copied();
        let address = dial
            .or_else(|| members.member(node)?.address)
            .or_else(|| self.peers.get(&node).copied())
            .or_else(|| self.advertised.lock().get(&node).map(|advertised| advertised.peers));

        address.filter(|address| self.allow_remote || address.ip().is_loopback())
    }
}

#[derive(Debug)]
pub(crate) struct Links {
    /// Our hello, which is the same for all peers apart from the receiver.
    hello: Hello,
    addresses: AddressBook,
    members: Arc<Configuration>,
    open: BTreeMap<NodeId, (SocketAddr, Link)>,
    states: LinkStates,
    inbox: Inbox,
    liveness: LivenessTable,
}

impl Links {
    pub(crate) fn new(
        hello: Hello,
        addresses: AddressBook,
        inbox: Inbox,
        liveness: LivenessTable,
    ) -> Self {
        Links {
            hello,
            addresses,
            members: Arc::default(),
            open: BTreeMap::new(),
            states: LinkStates::default(),
            inbox,
            liveness,
        }
    }

    pub(crate) fn states(&self) -> LinkStates {
        Arc::clone(&self.states)
    }

    /// Retires the links to non-members, and dials all other members.
    pub(crate) fn set_members(&mut self, members: Arc<Configuration>) {
        self.members = Arc::clone(&members);

        self.open.retain(|node, (_, link)| {
            let stays = members.member(*node).is_some();
            if !stays {
                link.retire();
                self.states.lock().remove(node);
            }
            // A retired link keeps sending while its connection lasts.
            stays || !link.has_ended()
        });

        let me = self.hello.from;
        for (node, _) in members.members().filter(|(node, _)| *node != me) {
            self.dial(node);
        }
    }

    /// Queues a frame. Returns the receipts for any frames that this call dropped.
    pub(crate) fn send(
        &mut self,
        to: NodeId,
        payload: &[u8],
        replaceable: bool,
        receipt: Option<u64>,
    ) -> Vec<u64> {
        if self.open.get(&to).is_none_or(|(_, link)| link.has_ended()) {
            self.dial(to);
        }
        match self.open.get(&to) {
            Some((_, link)) => link.send(payload, replaceable, receipt),
            None => receipt.into_iter().collect(),
        }
    }

    /// Starts a link, unless there is one to the node's current address.
    fn dial(&mut self, node: NodeId) {
        let Some(address) = self.addresses.look_up(node, &self.members) else { return };
        if let Some((old_address, old_link)) = self.open.get(&node) {
            if *old_address == address && !old_link.has_retired() {
                return;
            }
            old_link.retire();
        }

        let state = Arc::<LinkState>::default();
        let is_member = self.members.member(node).is_some();
        if is_member {
            self.states.lock().insert(node, Arc::clone(&state));
        }

        let hello = self.hello.addressed_to(node);
        let liveness = self.liveness.get_or_insert(node);
        let link = Link::start(hello, Peer { node, address }, state, self.inbox.clone(), liveness);
        if !is_member {
            // A non-member gets one connection, and we don't dial it again when that ends.
            link.retire();
        }
        self.open.insert(node, (address, link));
    }
}

#[cfg(test)]
mod tests {
    use super::super::HelloAddresses;
    use super::*;
    use crate::state::Member;

    #[test]
    fn a_remote_address_from_the_network_is_dialled_only_with_allow_remote() {
        let remote = SocketAddr::from(([192, 0, 2, 1], 7102));
        let (introduced, added) = (NodeId(2), NodeId(3));
        let advertised = HelloAddresses { clients: remote, peers: remote };
        let member = Member { voter: true, address: Some(remote) };
        let members = Configuration::default().with(added, member);
        for allow_remote in [false, true] {
            let advertised = Arc::new(Mutex::new([(introduced, advertised)].into()));
            let (dial, peers) = Default::default();
            let addresses = AddressBook { dial, peers, advertised, allow_remote };
            for node in [introduced, added] {
                assert_eq!(addresses.look_up(node, &members), allow_remote.then_some(remote));
            }
        }
    }
}
