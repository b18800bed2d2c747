//! The way of one client to its node, and what the client may know of it for certain.
//!
//! A client lane is an address of its own in front of a node. Because every byte of the client
//! passes it, it can tell that nothing of a request was forwarded, and it can end a client's
//! connections so that nothing of them lands later. Made by
//! [`Network::client_lane`](super::Network::client_lane), used by the clients of a run.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use splitbrain_workloads::operation::NodeId;

use super::proxy::Proxy;

/// The way of one client to one node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ClientProxy {
    pub(crate) node: NodeId,
    pub(crate) proxy: Proxy,
    /// Bytes handed on to the node.
    pub(crate) forwarded: Arc<AtomicU64>,
}

impl ClientProxy {
    /// Where the client connects to.
    pub fn addr(&self) -> SocketAddr {
        self.proxy.address
    }

    /// The node behind it.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// How many bytes were handed on to the node so far; to be taken before a request is sent.
    pub fn forwarded(&self) -> u64 {
        self.forwarded.load(Ordering::SeqCst)
    }

    /// Ends all connections of the lane, then tells how many bytes were handed on since there were
    /// `before`. After that nothing sent before can reach the node, so a request of which no byte was
    /// forwarded never will be: zero is certainty, whatever the client saw.
    ///
    /// # Errors
    /// If the lane cannot listen again, or the network is shut down.
    pub async fn settle(&self, before: u64) -> io::Result<u64> {
        self.abandon().await?;
        Ok(self.forwarded() - before)
    }

    /// Ends all connections of the lane by a reset. When it returns, nothing more of what was sent
    /// on them reaches the node's socket: neither bytes that were held, nor those of a connection
    /// that was not accepted yet. What the node's kernel already has, the node may still read.
    ///
    /// # Errors
    /// As [`settle`](Lane::settle).
    pub async fn abandon(&self) -> io::Result<()> {
        self.proxy.abandon().await
    }
}
