//! The fixture for the network tests.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use splitbrain_history::operation::NodeId;
use splitbrain_record::Link;
use splitbrain_testbed::linux::{Root, RunAddress};
use splitbrain_testbed::network::{LinkEvidence, Links as _, Proxies, UnknownPeer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::timeout;

/// The timeout for anything that must happen.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// How long we wait for something that must not happen. This is many times a proxy's latency.
pub(crate) const QUIET: Duration = Duration::from_millis(100);

pub(crate) const N1: NodeId = NodeId(1);
pub(crate) const N2: NodeId = NodeId(2);
pub(crate) const N3: NodeId = NodeId(3);

/// A three-node network. The test process plays all the nodes.
pub(crate) struct Fixture {
    pub(crate) network: Proxies,
    pub(crate) unknown_peers: mpsc::Receiver<UnknownPeer>,
    pub(crate) listeners: Vec<TcpListener>,
    pub(crate) address: Arc<RunAddress>,
}

impl Fixture {
    pub(crate) async fn new() -> Fixture {
        let address = Arc::new(RunAddress::take().unwrap());
        let (network, unknown_peers) = Proxies::new(Arc::clone(&address));
        let mut listeners = Vec::new();
        for node in NodeId::first(3) {
            let listener =
                TcpListener::bind(address.port(node.to_string()).unwrap()).await.unwrap();
            let at = listener.local_addr().unwrap();
            network.add_node(node, at, at);
            network.set_processes(node, &[Root::alone(std::process::id())]);
            listeners.push(listener);
        }
        Fixture { network, unknown_peers, listeners, address }
    }

    /// Opens a connection through the proxy. Returns the dialler's end and the acceptor's end.
    pub(crate) async fn connect(
        &self,
        dialler: NodeId,
        acceptor: NodeId,
    ) -> (TcpStream, TcpStream) {
        let dialled = self.dial(self.network.peer_port(dialler, acceptor).unwrap()).await;
        (dialled, self.accept(acceptor).await)
    }

    pub(crate) async fn dial(&self, address: SocketAddr) -> TcpStream {
        let stream = within(TcpStream::connect(address)).await.unwrap();
        stream.set_nodelay(true).unwrap();
        stream
    }

    pub(crate) async fn accept(&self, node: NodeId) -> TcpStream {
        within(self.listeners[usize::from(node.0) - 1].accept()).await.unwrap().0
    }

    pub(crate) async fn expect_no_connection(&self, node: NodeId) {
        let accept = self.listeners[usize::from(node.0) - 1].accept();
        assert!(timeout(QUIET, accept).await.is_err(), "{node} was connected to");
    }

    pub(crate) fn evidence(&self, link: Link) -> LinkEvidence {
        self.network.traffic(link).unwrap()
    }

    pub(crate) async fn until(&self, link: Link, what: impl Fn(LinkEvidence) -> bool) {
        within(async {
            while !what(self.evidence(link)) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        })
        .await;
    }
}

pub(crate) async fn within<T>(what: impl Future<Output = T>) -> T {
    timeout(TIMEOUT, what).await.expect("in bounded time")
}

pub(crate) async fn expect(stream: &mut TcpStream, bytes: &[u8]) {
    let mut read = vec![0; bytes.len()];
    within(stream.read_exact(&mut read)).await.unwrap();
    assert_eq!(String::from_utf8_lossy(&read), String::from_utf8_lossy(bytes));
}

pub(crate) async fn expect_nothing(stream: &mut TcpStream) {
    let mut read = [0; 64];
    match timeout(QUIET, stream.read(&mut read)).await {
        Err(_) => {}
        Ok(read) => panic!("expected nothing, got {read:?}"),
    }
}

/// Reads until the stream is closed or reset.
pub(crate) async fn rest(stream: &mut TcpStream) -> Vec<u8> {
    let mut read = Vec::new();
    let _ = within(stream.read_to_end(&mut read)).await;
    read
}

/// Returns pseudorandom bytes (SplitMix64), in which a shift or a swap is detectable.
pub(crate) fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut state = seed;
    let words = std::iter::repeat_with(|| {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    });
    words.flat_map(u64::to_le_bytes).take(length).collect()
}

/// Writes in chunks of varying size, from one byte to more than a buffer.
pub(crate) async fn write_in_chunks(
    stream: &mut (impl AsyncWriteExt + Unpin),
    bytes: &[u8],
    seed: u64,
) {
    let sizes = noise(!seed, 4096);
    let mut rest = bytes;
    for size in sizes.chunks(2).cycle() {
        if rest.is_empty() {
            return;
        }
        let size = match size[0] % 3 {
            0 => usize::from(size[1]) + 1,
            1 => (usize::from(size[1]) + 1) * 64,
            _ => (usize::from(size[1]) + 1) * 600,
        };
        let (now, later) = rest.split_at(size.min(rest.len()));
        within(stream.write_all(now)).await.unwrap();
        rest = later;
    }
}
