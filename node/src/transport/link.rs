//! A link's sending end: a bounded queue, and the connection that drains it.
//!
//! We never send a frame twice. When a connection breaks, the frames being written may be lost, and
//! we drop the queued ones. We queue nothing while disconnected, because it would be outdated by
//! the time we could send it.
//!
//! A half-open connection keeps accepting bytes. For example, if n2's machine reboots without
//! closing its sockets, our writes to n2 seem to succeed. So we reconnect when the peer opens a new
//! connection to us, or when it doesn't respond to what we sent. A wrong guess costs no more than
//! any other broken connection.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info};

use super::frame::{Hello, encode};
use super::{Event, Inbox, LinkState, Liveness, Peer};
use crate::types::NodeId;

/// The queue's size limit. The replica already limits its entries in flight, but this also bounds
/// forwarded requests and their responses.
const QUEUE_BYTES_MAX: usize = 8 << 20;

/// The bytes passed to the kernel at a time.
const WRITE_BYTES: usize = 256 << 10;

/// We close the connection if a write makes no progress for this long.
const STUCK_AFTER: Duration = Duration::from_secs(2);

/// When the peer connects to us, we keep our own connection if it is younger than this. Otherwise
/// two nodes would make each other reconnect forever.
const SETTLED_AFTER: Duration = Duration::from_secs(1);

/// We reconnect if the peer doesn't respond for this long after we sent it something. Healthy nodes
/// respond many times per second, and TCP itself would take 15 minutes to give up.
const SILENT_AFTER: Duration = Duration::from_secs(5);

/// How often we check whether the peer is responding.
const LISTEN_EVERY: Duration = Duration::from_millis(500);

/// The delay between connection attempts starts here, and doubles up to `BACKOFF_LAST`.
const BACKOFF_FIRST: Duration = Duration::from_millis(10);
const BACKOFF_LAST: Duration = Duration::from_millis(150);

/// A handle to an outgoing link. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    outbox: Mutex<Outbox>,
    wake: Notify,
    state: Arc<LinkState>,
    /// Whether the link must not reconnect.
    retired: AtomicBool,
    /// Whether the link's last connection has ended.
    ended: AtomicBool,
    liveness: Arc<Liveness>,
    /// When we sent the first frame since last hearing from the peer, by [`Liveness::now`]; 0 if
    /// there is none.
    reply_expected_since: AtomicU64,
}

#[derive(Debug, Default)]
struct Outbox {
    connected: bool,
    frames: VecDeque<Frame>,
    bytes: usize,
}

#[derive(Debug)]
struct Frame {
    bytes: Vec<u8>,
    /// The next replaceable frame supersedes this one, as a heartbeat does.
    replaceable: bool,
    receipt: Option<u64>,
}

impl Link {
    /// Spawns the task that keeps a connection to the peer.
    pub(crate) fn start(
        hello: Hello,
        peer: Peer,
        state: Arc<LinkState>,
        inbox: Inbox,
        liveness: Arc<Liveness>,
    ) -> Self {
        let shared = Shared {
            outbox: Mutex::default(),
            wake: Notify::new(),
            state,
            retired: AtomicBool::default(),
            ended: AtomicBool::default(),
            liveness,
            reply_expected_since: AtomicU64::default(),
        };
        let link = Link { shared: Arc::new(shared) };
        tokio::spawn(link.clone().keep_connected(hello, peer, inbox));
        link
    }

    /// Stops reconnecting once the current connection, or connection attempt, ends.
    pub(crate) fn retire(&self) {
        self.shared.retired.store(true, Relaxed);
    }

    pub(crate) fn has_retired(&self) -> bool {
        self.shared.retired.load(Relaxed)
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.shared.ended.load(Relaxed)
    }

    /// Queues a frame. Returns the receipts for any frames that this call dropped.
    pub(crate) fn send(&self, payload: &[u8], replaceable: bool, receipt: Option<u64>) -> Vec<u64> {
        let mut unsent = Vec::new();
        let mut outbox = self.shared.outbox.lock();
        if !outbox.connected {
            self.shared.state.dropped.fetch_add(1, Relaxed);
            unsent.extend(receipt);
            return unsent;
        }

        if replaceable && outbox.frames.back().is_some_and(|last| last.replaceable) {
            outbox.pop_back();
        }
        outbox.push_back(Frame { bytes: crate::codec::frame(payload), replaceable, receipt });

        // A full queue drops its oldest frames, but never the new one.
        while outbox.bytes > QUEUE_BYTES_MAX && outbox.frames.len() > 1 {
            self.shared.state.dropped.fetch_add(1, Relaxed);
            unsent.extend(outbox.pop_front().and_then(|frame| frame.receipt));
        }

        drop(outbox);
        self.shared.wake.notify_one();
        unsent
    }

    /// Keeps reconnecting until the link is retired or the inbox is closed.
    async fn keep_connected(self, hello: Hello, peer: Peer, inbox: Inbox) {
        let mut backoff = BACKOFF_FIRST;
        loop {
            if let Some(stream) = connect(peer.address, hello).await {
                backoff = BACKOFF_FIRST;
                let unsent = self.use_connection(stream, peer.node).await;
                // The queued frames were definitely not sent. Earlier ones may be lost.
                if !report_loss(&inbox, peer.node, unsent).await {
                    return;
                }
            }

            if self.has_retired() {
                self.shared.ended.store(true, Relaxed);
                return;
            }

            sleep(backoff).await;
            backoff = (backoff * 2).min(BACKOFF_LAST);
        }
    }

    /// Sends frames for as long as the connection lasts. Returns the receipts for the frames that
    /// were still queued when it ended.
    async fn use_connection(&self, stream: TcpStream, peer: NodeId) -> Vec<u64> {
        info!("connected to {peer}");
        self.shared.state.connections.fetch_add(1, Relaxed);
        self.set_connected(true);

        let why = self.drain(stream).await;

        info!("lost the connection to {peer}: {why}");
        self.set_connected(false)
    }

    /// Sends until the connection ends, and returns the reason.
    async fn drain(&self, stream: TcpStream) -> String {
        let (reader, mut writer) = stream.into_split();
        self.shared.reply_expected_since.store(0, Relaxed);
        tokio::select! {
            why = wait_until_closed(reader) => why,
            why = self.write_frames(&mut writer) => why,
            why = self.wait_until_half_open() => why,
        }
    }

    /// Waits for a sign that the connection is half open, and returns a description.
    async fn wait_until_half_open(&self) -> String {
        let Shared { liveness, reply_expected_since, .. } = &*self.shared;
        let connected_at = Instant::now();
        let mut dials = liveness.watch_dials();

        loop {
            tokio::select! {
                // This cannot fail, because `liveness` owns the sender.
                _ = dials.changed() => {
                    if connected_at.elapsed() >= SETTLED_AFTER {
                        return "the other node opened a new connection".to_string();
                    }
                }
                () = sleep(LISTEN_EVERY) => {}
            }

            let since = reply_expected_since.load(Relaxed);
            let silent = since > 0 && liveness.heard() < since;
            if silent && liveness.now() - since >= SILENT_AFTER.as_micros() as u64 {
                return format!("heard nothing for {SILENT_AFTER:?}");
            }
        }
    }

    /// Starts timing the peer's response, unless we are already waiting for one.
    fn expect_reply(&self) {
        let Shared { liveness, reply_expected_since, .. } = &*self.shared;
        let since = reply_expected_since.load(Relaxed);
        if since == 0 || liveness.heard() >= since {
            reply_expected_since.store(liveness.now(), Relaxed);
        }
    }

    /// Writes frames as they are queued. Returns the reason when a write fails.
    async fn write_frames(&self, writer: &mut OwnedWriteHalf) -> String {
        let mut buffer = Vec::new();
        loop {
            if !self.take_frames(&mut buffer) {
                self.shared.wake.notified().await;
                continue;
            }
            if let Err(why) = write_all(writer, &buffer).await {
                return why.to_string();
            }
            self.expect_reply();
        }
    }

    /// Moves whole frames into the buffer. Returns whether there were any.
    fn take_frames(&self, buffer: &mut Vec<u8>) -> bool {
        buffer.clear();
        let mut outbox = self.shared.outbox.lock();
        while buffer.len() < WRITE_BYTES {
            let Some(frame) = outbox.pop_front() else { break };
            self.shared.state.sent.fetch_add(1, Relaxed);
            if buffer.is_empty() {
                *buffer = frame.bytes;
            } else {
                buffer.extend_from_slice(&frame.bytes);
            }
        }
        !buffer.is_empty()
    }

    /// Sets the connection state and empties the queue. Returns the dropped frames' receipts.
    fn set_connected(&self, connected: bool) -> Vec<u64> {
        self.shared.state.connected.store(connected, Relaxed);
        let mut outbox = self.shared.outbox.lock();
        outbox.connected = connected;
        outbox.bytes = 0;
        self.shared.state.dropped.fetch_add(outbox.frames.len() as u64, Relaxed);
        outbox.frames.drain(..).filter_map(|frame| frame.receipt).collect()
    }
}

impl Outbox {
    fn push_back(&mut self, frame: Frame) {
        self.bytes += frame.bytes.len();
        self.frames.push_back(frame);
    }

    fn pop_front(&mut self) -> Option<Frame> {
        let frame = self.frames.pop_front()?;
        self.bytes -= frame.bytes.len();
        Some(frame)
    }

    fn pop_back(&mut self) {
        if let Some(frame) = self.frames.pop_back() {
            self.bytes -= frame.bytes.len();
        }
    }
}

/// Reports a connection's unsent frames, and then that it was lost. Returns false if the inbox is
/// closed.
async fn report_loss(inbox: &Inbox, peer: NodeId, unsent: Vec<u64>) -> bool {
    for receipt in unsent {
        if inbox.send(Event::Unsent(receipt)).await.is_err() {
            return false;
        }
    }
    inbox.send(Event::LinkLost(peer)).await.is_ok()
}

/// Opens a connection and sends the hello. Returns `None` if that fails or takes too long.
async fn connect(address: SocketAddr, hello: Hello) -> Option<TcpStream> {
    match timeout(STUCK_AFTER, try_connect(address, hello)).await {
        Ok(Ok(stream)) => Some(stream),
        Ok(Err(error)) => {
            debug!("no connection to {} at {address}: {error}", hello.to);
            None
        }
        Err(_) => None,
    }
}

async fn try_connect(address: SocketAddr, hello: Hello) -> std::io::Result<TcpStream> {
    let mut stream = TcpStream::connect(address).await?;
    if stream.local_addr()? == stream.peer_addr()? {
        // The kernel can connect a socket to itself if no process listens on the port.
        return Err(std::io::Error::other("the connection leads back to this node"));
    }

    stream.set_nodelay(true)?;
    stream.write_all(&encode(&hello)).await?;
    Ok(stream)
}

/// Writes the whole buffer. The timeout restarts whenever the peer accepts more bytes.
async fn write_all(writer: &mut OwnedWriteHalf, buffer: &[u8]) -> std::io::Result<()> {
    let stuck = |_| std::io::Error::other(format!("no bytes were accepted for {STUCK_AFTER:?}"));
    let mut rest = buffer;
    while !rest.is_empty() {
        match timeout(STUCK_AFTER, writer.write(rest)).await.map_err(stuck)?? {
            0 => return Err(std::io::Error::other("the other node accepts no more bytes")),
            count => rest = &rest[count..],
        }
    }
    Ok(())
}

/// Waits until the peer closes the connection. A peer never writes to it.
async fn wait_until_closed(mut reader: OwnedReadHalf) -> String {
    let mut byte = [0; 1];
    match reader.read(&mut byte).await {
        Ok(0) => "the other node closed the connection".to_string(),
        Ok(_) => "got bytes on a connection that only sends".to_string(),
        Err(error) => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;
    use tokio::sync::mpsc;

    use super::*;
    use crate::transport::ClusterId;

    /// A peer that accepts connections and sends nothing.
    struct SilentPeer {
        listener: TcpListener,
        liveness: Arc<Liveness>,
        link: Link,
        _inputs: mpsc::Receiver<Event>,
    }

    impl SilentPeer {
        async fn new() -> SilentPeer {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            let (inbox, inputs) = mpsc::channel(64);
            let liveness = Arc::<Liveness>::default();
            let peer = Peer { node: NodeId(2), address };
            let hello = Hello::new(ClusterId::default(), NodeId(1), address, address)
                .addressed_to(NodeId(2));
            let link = Link::start(hello, peer, Arc::default(), inbox, Arc::clone(&liveness));
            SilentPeer { listener, liveness, link, _inputs: inputs }
        }

        /// Accepts the next connection within this many seconds.
        async fn dialled(&self, within: u64) -> TcpStream {
            let accepted = timeout(Duration::from_secs(within), self.listener.accept()).await;
            accepted.expect("it is dialled").unwrap().0
        }

        /// Waits for the connection, and sends a frame.
        async fn send(&self) {
            while !self.link.shared.outbox.lock().connected {
                sleep(Duration::from_millis(1)).await;
            }
            self.link.send(b"message", false, None);
        }
    }

    #[tokio::test]
    async fn a_link_reconnects_when_the_peer_does_unless_it_has_just_connected() {
        let mute = SilentPeer::new().await;
        let _first = mute.dialled(60).await;
        mute.send().await;
        mute.liveness.on_frame();
        // At startup all nodes connect at once.
        mute.liveness.dialled();
        let early = timeout(SETTLED_AFTER / 2, mute.listener.accept()).await;
        assert!(early.is_err(), "a dial is no answer to a dial");
        sleep(SETTLED_AFTER).await;
        mute.liveness.on_frame();
        mute.liveness.dialled();
        let _second = mute.dialled(60).await;
    }

    #[tokio::test]
    async fn a_link_reconnects_when_the_peer_does_not_respond() {
        let mute = SilentPeer::new().await;
        let _first = mute.dialled(60).await;
        mute.send().await;
        let began = Instant::now();
        let _second = mute.dialled(60).await;
        assert!(began.elapsed() >= SILENT_AFTER - LISTEN_EVERY, "{:?}", began.elapsed());
    }

    #[tokio::test]
    async fn an_idle_link_stays_connected() {
        let mute = SilentPeer::new().await;
        let _first = mute.dialled(60).await;
        let again = timeout(SILENT_AFTER + 2 * LISTEN_EVERY, mute.listener.accept()).await;
        assert!(again.is_err(), "the connection stays");
    }
}
