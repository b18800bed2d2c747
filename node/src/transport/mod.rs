//! Carries frames between nodes, over one TCP connection per direction.
//!
//! A node sends on the connections that it opened, and receives on the ones that it accepted. For
//! example, n1's heartbeats to n2 and n2's responses use different connections, so a fault can cut
//! just one direction.
//!
//! A frame can be lost along with its connection, but is never delivered partially or twice.

mod frame;
mod link;
mod links;
mod listen;
mod liveness;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64};

use parking_lot::Mutex;

pub(crate) use frame::{ClusterId, Hello};
pub(crate) use link::Link;
pub(crate) use links::{AddressBook, LinkStates, Links};
pub(crate) use listen::listen;
pub(crate) use liveness::{Liveness, LivenessTable};

use crate::types::NodeId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) node: NodeId,
    /// The address to dial, which may be a proxy's.
    pub(crate) address: SocketAddr,
}

/// An outgoing link's counters, for `/metrics`.
#[derive(Debug, Default)]
pub(crate) struct LinkState {
    pub(crate) connected: AtomicBool,
    pub(crate) connections: AtomicU64,
    /// Frames passed to the kernel.
    pub(crate) sent: AtomicU64,
    /// Frames dropped before their first byte was sent.
    pub(crate) dropped: AtomicU64,
}

/// The addresses in a node's hello.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HelloAddresses {
    pub(crate) clients: SocketAddr,
    pub(crate) peers: SocketAddr,
}

pub(crate) type AdvertisedAddresses = Mutex<BTreeMap<NodeId, HelloAddresses>>;

pub(crate) type Inbox = tokio::sync::mpsc::Sender<Event>;

#[derive(Debug)]
pub(crate) enum Event {
    /// A large frame holds its share of the receive budget until the event is dropped.
    Frame { from: NodeId, payload: Vec<u8>, _reserved: Option<tokio::sync::OwnedSemaphorePermit> },
    /// The frame with this receipt was dropped before its first byte was sent.
    Unsent(u64),
    /// The connection to a peer broke.
    LinkLost(NodeId),
    /// The last connection from a peer closed.
    Closed(NodeId),
}
