//! All links from this node: whom it dials, where, and from when on no more. The core says who the
//! members are; the runtime tells this file, and sends through it.
//!
//! A member is dialled as soon as it is one. Somebody else is dialled when there is something to
//! say to it, since that is an answer: a leader that this node has not heard of yet, or a node that
//! was removed and does not know. Who is no member any more is not dialled again once the
//! connection has ended.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{AdvertisedAddresses, Hello, Inbox, Link, LinkState, LivenessTable, Peer};
use crate::state::Configuration;
use crate::types::NodeId;

/// What `/metrics` says of the links, by the node that they lead to.
pub(crate) type LinkStates = Arc<Mutex<BTreeMap<NodeId, Arc<LinkState>>>>;

/// Where other nodes are dialled. The first that knows of a node is right.
#[derive(Debug)]
pub(crate) struct AddressBook {
    /// `--dial`: there, whoever says otherwise, since a proxy stands between.
    pub(crate) dial: BTreeMap<NodeId, SocketAddr>,
    /// `--peer`: for nodes that nobody has added with an address.
    pub(crate) peers: BTreeMap<NodeId, SocketAddr>,
    /// What nodes have said of themselves when they dialled this one.
    pub(crate) advertised: Arc<AdvertisedAddresses>,
    /// Whether addresses of other machines may be dialled. Hellos and log entries can name any.
    pub(crate) allow_remote: bool,
}

impl AddressBook {
    fn to(&self, node: NodeId, members: &Configuration) -> Option<SocketAddr> {
        let introduced = || {
            let known = self.advertised.lock().unwrap_or_else(PoisonError::into_inner);
            known.get(&node).map(|advertised| advertised.peers)
        };
        let added = || members.member(node).and_then(|member| member.address);
        let dial = self.dial.get(&node).copied();
        let address = dial.or_else(added).or_else(|| self.peers.get(&node).copied());
        address
            .or_else(introduced)
            .filter(|address| self.allow_remote || address.ip().is_loopback())
    }
}

/// The sending ends of all links.
#[derive(Debug)]
pub(crate) struct Links {
    /// What is said to each, but for its name.
    hello: Hello,
    addresses: AddressBook,
    members: Arc<Configuration>,
    open: BTreeMap<NodeId, (SocketAddr, Link)>,
    states: LinkStates,
    inbox: Inbox,
    liveness: LivenessTable,
}

impl Links {
    /// None yet.
    pub(crate) fn new(
        hello: Hello,
        addresses: AddressBook,
        inbox: Inbox,
        liveness: LivenessTable,
    ) -> Self {
        let (members, states) = (Arc::default(), LinkStates::default());
        Links { hello, addresses, members, open: BTreeMap::new(), states, inbox, liveness }
    }

    /// What `/metrics` reads.
    pub(crate) fn states(&self) -> LinkStates {
        Arc::clone(&self.states)
    }

    /// These are the members from here on.
    pub(crate) fn set_members(&mut self, members: Arc<Configuration>) {
        self.members = Arc::clone(&members);
        self.open.retain(|node, (_, link)| {
            let stays = members.member(*node).is_some();
            if !stays {
                link.retire();
                states(&self.states).remove(node);
            }
            // A link that has retired still delivers while its connection stands.
            stays || !link.has_ended()
        });
        let me = self.hello.from;
        for (node, _) in members.members().filter(|(node, _)| *node != me) {
            self.dial(node);
        }
    }

    /// Queues a message. Returns the forwards that were dropped, unsent, on this occasion.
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

    /// Starts a link, unless there is one to where the node is now.
    fn dial(&mut self, node: NodeId) {
        let Some(address) = self.addresses.to(node, &self.members) else { return };
        if let Some((before, link)) = self.open.get(&node) {
            if *before == address && !link.has_retired() {
                return;
            }
            link.retire();
        }
        let state = Arc::<LinkState>::default();
        let is_member = self.members.member(node).is_some();
        if is_member {
            states(&self.states).insert(node, Arc::clone(&state));
        }
        let hello = self.hello.addressed_to(node);
        let (peer, liveness) = (Peer { node, address }, self.liveness.of(node));
        let link = Link::start(hello, peer, state, self.inbox.clone(), liveness);
        if !is_member {
            // One connection, for what is to be said.
            link.retire();
        }
        self.open.insert(node, (address, link));
    }
}

fn states(of: &LinkStates) -> MutexGuard<'_, BTreeMap<NodeId, Arc<LinkState>>> {
    of.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::super::Advertised;
    use super::*;
    use crate::state::Member;

    #[test]
    fn a_remote_address_from_the_network_is_dialled_only_with_allow_remote() {
        let remote = SocketAddr::from(([192, 0, 2, 1], 7102));
        let (introduced, added) = (NodeId(2), NodeId(3));
        let advertised = Advertised { clients: remote, peers: remote };
        let member = Member { voter: true, address: Some(remote) };
        let members = Configuration::default().with(added, member);
        for allow_remote in [false, true] {
            let advertised = Arc::new(Mutex::new([(introduced, advertised)].into()));
            let (dial, peers) = Default::default();
            let addresses = AddressBook { dial, peers, advertised, allow_remote };
            for node in [introduced, added] {
                assert_eq!(addresses.to(node, &members), allow_remote.then_some(remote));
            }
        }
    }
}
