//! The proxy between one client and its node.
//!
//! Every byte that the client sends passes through the proxy. For example, if a write times out, we
//! reset the client's connections so that nothing can arrive later, and check the byte counter. If
//! it didn't move, we have proof that the write never reached the node.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use splitbrain_history::operation::NodeId;

use super::proxy::Proxy;

/// The proxy between one client and one node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ClientProxy {
    /// The node behind the proxy.
    pub node: NodeId,
    pub(crate) proxy: Proxy,
    /// The bytes forwarded to the node.
    pub forwarded: Arc<AtomicU64>,
}

impl ClientProxy {
    /// Returns the address that the client connects to.
    pub fn addr(&self) -> SocketAddr {
        self.proxy.address
    }

    /// Returns the node behind the proxy.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// Returns the number of bytes forwarded to the node so far. Read it before sending a request.
    pub fn forwarded(&self) -> u64 {
        self.forwarded.load(Ordering::SeqCst)
    }

    /// Resets all connections, then returns the number of bytes forwarded since the count was
    /// `before`. Zero proves that the request never reached the node and never will.
    pub async fn settle(&self, before: u64) -> io::Result<u64> {
        self.abandon().await?;
        Ok(self.forwarded() - before)
    }

    /// Resets all connections. Afterwards, none of their bytes can reach the node, including held
    /// bytes and bytes on connections that weren't accepted yet. The node may still read what its
    /// kernel has already received.
    ///
    /// # Errors
    ///
    /// If the proxy cannot listen again, or the network has been shut down.
    pub async fn abandon(&self) -> io::Result<()> {
        self.proxy.abandon().await
    }
}
