//! The wire format.
//!
//! ```text
//! 0  payload length   u32 little-endian
//! 4  payload crc32c   u32 little-endian
//! 8  payload          postcard
//! ```
//!
//! A connection's first frame is a [`Hello`], and all others are opaque. We allocate a frame's
//! memory only as its bytes arrive, and large frames on all connections share one budget. For
//! example, if a peer announces a 16 MiB frame and then sends nothing, we allocate only 64 KiB for
//! it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::types::NodeId;

/// The largest message is a forwarded list, which the state machine limits to half of this.
pub(crate) const FRAME_BYTES_MAX: usize = 16 << 20;

pub(super) const HELLO_BYTES_MAX: usize = 128;

/// The format version for frames and messages. Nodes with different versions refuse each other.
pub(crate) const PROTOCOL_VERSION: u16 = 10;

/// We read a payload in pieces of this size. The first piece doesn't count against the budget, so
/// heartbeats and small writes never wait for it.
const PIECE_BYTES: usize = 64 << 10;

/// A large frame that makes no progress for this long loses its connection and its reservation.
const PIECE_TIMEOUT: Duration = Duration::from_secs(10);

const MAGIC: [u8; 8] = *b"SPLITNET";

/// Hashes the values that all nodes in a cluster share; see `server/identity.rs`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterId {
    pub(crate) name: u64,
    pub(crate) model: u64,
    /// The initial members. `None` matches any value, because a node that was added later doesn't
    /// know them.
    pub(crate) members: Option<u64>,
}

/// The first frame on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    magic: [u8; 8],
    version: u16,
    pub(crate) cluster: ClusterId,
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    /// The sender's address for clients, used in redirects.
    pub(crate) clients: SocketAddr,
    /// The sender's peer address, for nodes that have no other address for it.
    pub(crate) peers: SocketAddr,
}

impl Hello {
    /// Builds a hello without a receiver; set that with [`Hello::addressed_to`].
    pub(crate) fn new(
        cluster: ClusterId,
        from: NodeId,
        clients: SocketAddr,
        peers: SocketAddr,
    ) -> Self {
        let to = NodeId::default();
        Hello { magic: MAGIC, version: PROTOCOL_VERSION, cluster, from, to, clients, peers }
    }

    pub(super) fn addressed_to(self, to: NodeId) -> Self {
        Hello { to, ..self }
    }

    /// Checks that the sender speaks this protocol, belongs to this cluster, and meant to connect
    /// to this node.
    pub(super) fn check(&self, cluster: ClusterId, me: NodeId) -> Result<(), FrameError> {
        if self.magic != MAGIC {
            return Err(FrameError::Magic);
        }
        if self.version != PROTOCOL_VERSION {
            return Err(FrameError::Version { got: self.version });
        }

        if self.cluster.name != cluster.name {
            return Err(FrameError::Cluster { expected: cluster.name, got: self.cluster.name });
        }
        if self.cluster.model != cluster.model {
            return Err(FrameError::Model { from: self.from });
        }
        if self.cluster.members.zip(cluster.members).is_some_and(|(theirs, ours)| theirs != ours) {
            return Err(FrameError::Members { from: self.from });
        }

        if self.to != me {
            return Err(FrameError::Addressee { me, got: self.to });
        }
        Ok(())
    }
}

/// An error while reading frames. It always closes the connection.
#[derive(Debug, Error)]
pub(crate) enum FrameError {
    #[error("connection: {0}")]
    Io(#[from] std::io::Error),
    #[error("frame: expected at most {limit} bytes, got a length of {got}")]
    Length { limit: usize, got: usize },
    #[error("frame: expected checksum {expected:08x}, got {got:08x}")]
    Checksum { expected: u32, got: u32 },
    /// The sender stopped partway through a large frame, or the budget is used up.
    #[error("frame: expected progress within {PIECE_TIMEOUT:?}")]
    Stalled,
    #[error("hello: expected a splitbrain node, got something else")]
    Magic,
    #[error("hello: expected protocol version {PROTOCOL_VERSION}, got {got}")]
    Version { got: u16 },
    #[error("hello: expected a node of cluster {expected:016x}, got {got:016x}")]
    Cluster { expected: u64, got: u64 },
    #[error(
        "hello: {from} was created with another replication model; help: compare the files \
         `identity` in the two data directories"
    )]
    Model { from: NodeId },
    #[error(
        "hello: {from} was created with other initial members; help: compare the files `identity` \
         in the two data directories; each node must name all others with --peer"
    )]
    Members { from: NodeId },
    #[error(
        "hello: this is {me}, but the other node wanted to reach {got}; help: check the --peer \
         addresses of that node"
    )]
    Addressee { me: NodeId, got: NodeId },
}

pub(crate) fn encode<T: Serialize>(payload: &T) -> Vec<u8> {
    crate::codec::frame(&crate::codec::encode(payload))
}

/// Reads one frame of at most `limit` bytes. Returns its payload and its reservation from `budget`,
/// which limits the total memory for large frames.
pub(super) async fn read(
    stream: &mut (impl AsyncRead + Unpin),
    limit: usize,
    budget: &Arc<Semaphore>,
) -> Result<(Vec<u8>, Option<OwnedSemaphorePermit>), FrameError> {
    let length = stream.read_u32_le().await? as usize;
    let expected = stream.read_u32_le().await?;
    if length > limit {
        return Err(FrameError::Length { limit, got: length });
    }

    // The first piece does not count against the budget, so that small frames never wait for it.
    let mut payload = vec![0; length.min(PIECE_BYTES)];
    stream.read_exact(&mut payload).await?;

    let mut reserved: Option<OwnedSemaphorePermit> = None;
    while payload.len() < length {
        let size = PIECE_BYTES.min(length - payload.len());
        let reading = read_piece(stream, &mut payload, size, budget);
        let permit = timeout(PIECE_TIMEOUT, reading).await.map_err(|_| FrameError::Stalled)??;
        match &mut reserved {
            Some(reserved) => reserved.merge(permit),
            None => reserved = Some(permit),
        }
    }

    let got = crc32c::crc32c(&payload);
    if got != expected {
        return Err(FrameError::Checksum { expected, got });
    }
    Ok((payload, reserved))
}

/// Reserves `size` bytes from the budget, waiting if necessary, then reads that many into the
/// payload.
async fn read_piece(
    stream: &mut (impl AsyncRead + Unpin),
    payload: &mut Vec<u8>,
    size: usize,
    budget: &Arc<Semaphore>,
) -> std::io::Result<OwnedSemaphorePermit> {
    let acquired = Arc::clone(budget).acquire_many_owned(size as u32).await;
    let permit = acquired.expect("the budget is never closed");

    let start = payload.len();
    payload.resize(start + size, 0);
    stream.read_exact(&mut payload[start..]).await?;
    Ok(permit)
}

pub(super) fn decode_hello(payload: &[u8]) -> Result<Hello, FrameError> {
    postcard::from_bytes(payload).map_err(|_| FrameError::Magic)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HEADER_BYTES: usize = 8;

    fn block_on<T>(future: impl Future<Output = T>) -> T {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_time().build().expect("it builds").block_on(future)
    }

    fn read_all(mut bytes: &[u8], limit: usize) -> Result<Vec<u8>, FrameError> {
        let budget = Arc::new(Semaphore::new(limit));
        block_on(read(&mut bytes, limit, &budget)).map(|(payload, _)| payload)
    }

    #[test]
    fn a_large_frame_arrives_whole_and_holds_its_budget_until_it_is_dropped() {
        let message: Vec<u8> = (0..3 * PIECE_BYTES).map(|at| (at % 251) as u8).collect();
        let (frame, budget) = (encode(&message), Arc::new(Semaphore::new(FRAME_BYTES_MAX)));
        let (payload, reserved) =
            block_on(read(&mut &frame[..], FRAME_BYTES_MAX, &budget)).expect("it is whole");
        assert_eq!(payload, frame[HEADER_BYTES..]);
        assert_eq!(budget.available_permits(), FRAME_BYTES_MAX - (payload.len() - PIECE_BYTES));
        drop(reserved);
        assert_eq!(budget.available_permits(), FRAME_BYTES_MAX);
    }

    #[test]
    fn a_length_beyond_the_limit_is_refused_before_memory_is_taken() {
        let mut frame = vec![0xff; 8];
        frame[4..8].fill(0);
        let error = read_all(&frame, FRAME_BYTES_MAX).expect_err("it is too long");
        assert!(matches!(error, FrameError::Length { got, .. } if got == u32::MAX as usize));
    }

    #[test]
    fn a_hello_for_another_node_cluster_or_version_is_refused() {
        let clients = SocketAddr::from(([0xff; 16], 7001));
        let cluster = ClusterId { name: u64::MAX, model: u64::MAX, members: Some(u64::MAX) };
        let last = NodeId(u16::MAX);
        let hello = Hello::new(cluster, last, clients, clients).addressed_to(last);
        assert!(encode(&hello).len() - HEADER_BYTES <= HELLO_BYTES_MAX);

        let at = |own| hello.check(own, last);
        assert!(at(cluster).is_ok());
        assert!(at(ClusterId { members: None, ..cluster }).is_ok());
        assert!(matches!(at(ClusterId { name: 8, ..cluster }), Err(FrameError::Cluster { .. })));
        assert!(matches!(at(ClusterId { model: 8, ..cluster }), Err(FrameError::Model { .. })));
        let others = ClusterId { members: Some(8), ..cluster };
        assert!(matches!(at(others), Err(FrameError::Members { .. })));
        assert!(matches!(hello.check(cluster, NodeId(3)), Err(FrameError::Addressee { .. })));

        let stranger = Hello { magic: *b"GET / HT", ..hello };
        assert!(matches!(stranger.check(cluster, last), Err(FrameError::Magic)));
        let older = Hello { version: 1, ..hello };
        assert!(matches!(older.check(cluster, last), Err(FrameError::Version { got: 1 })));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes: Vec<u8>) {
            let _ = decode_hello(&bytes);
            if let Ok(payload) = read_all(&bytes, HELLO_BYTES_MAX) {
                prop_assert!(payload.len() <= HELLO_BYTES_MAX);
            }
        }

        #[test]
        fn a_flipped_bit_is_noticed(bit in 0usize..8 * 24) {
            let mut frame = encode(&"a payload of some length");
            let bit = bit % (frame.len() * 8);
            frame[bit / 8] ^= 1 << (bit % 8);
            prop_assert!(read_all(&frame, FRAME_BYTES_MAX).is_err());
        }
    }
}
