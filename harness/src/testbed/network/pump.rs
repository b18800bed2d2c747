//! Forwards the bytes of one connection. Each direction obeys the state of its own link.
//!
//! While a link is cut, the sender's bytes are read into a bounded buffer, and forwarded in order
//! after the heal. A stream that continues never has a gap. If the sender closes during the cut,
//! its held bytes are discarded and the receiver is reset after the heal. A close or reset only
//! reaches the other end once its link is open.
//!
//! A slow link queues each chunk with its due time and keeps reading. Sleeping per chunk would
//! multiply the delay by the number of chunks.

use std::collections::VecDeque;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::AsRawFd;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures_util::future::{Either, select};
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, Shutdown, recv, shutdown};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::SharedState;
use super::link_profile::DueTime;
use super::link_state::{Disconnect, LinkState};
use super::splice::SplicePipe;
use super::timer;
use crate::testbed::host::local::namespace::Namespace;

/// The size of one read: about what a socket buffer yields at once.
const CHUNK: usize = 64 << 10;

/// The limit on held or queued bytes per connection and direction. Beyond it the proxy stops
/// reading, and TCP slows the sender down. A minute of heartbeats and requests fits, while hundreds
/// of busy connections cannot exhaust the memory.
const HOLD_LIMIT: usize = 1 << 20;

/// How long the acceptor's kernel may take to accept a connection. On loopback that is immediate,
/// unless the acceptor is paused and its backlog is full.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The end that failed in one direction. Its pending bytes are lost, and both sockets are reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FailedEnd {
    /// The source failed, and its link is open, so the sink may learn of it.
    Source,
    /// The sink accepts no more bytes. Its earlier bytes and its close may still be on their way in
    /// the other direction.
    Sink,
}

/// The two links of a connection.
pub(crate) struct LinkPair {
    /// From the dialler to the acceptor.
    pub(crate) outbound: Arc<LinkState>,
    /// From the acceptor to the dialler.
    pub(crate) inbound: Arc<LinkState>,
}

/// The real address of an acceptor.
pub(crate) struct Upstream {
    pub(crate) shared: Arc<SharedState>,
    pub(crate) address: SocketAddr,
    /// The network namespace of `address`, if it is not ours.
    pub(crate) namespace: Option<Namespace>,
    /// The address of the dialling node, if it has its own. Some stores identify their peers by the
    /// source address of a connection.
    pub(crate) caller: Option<Ipv4Addr>,
}

impl Upstream {
    async fn connect(&self) -> io::Result<TcpStream> {
        let Some(namespace) = self.namespace.clone() else {
            return self.shared.dial(self.address).await;
        };
        let socket = tokio::task::spawn_blocking(move || namespace.unconnected());
        let socket = socket.await.map_err(io::Error::other)??;
        socket.set_nonblocking(true)?;
        let socket = TcpSocket::from_std_stream(socket);
        // Otherwise a client would seem to connect from the acceptor's own address.
        socket.bind((self.caller.unwrap_or(Ipv4Addr::LOCALHOST), 0).into())?;
        socket.connect(self.address).await
    }
}

/// Forwards one accepted connection until it ends or a fault ends it. While either link is cut the
/// acceptor is not dialled, because a handshake needs both directions. Canceling the future resets
/// both ends, and discards all pending bytes.
///
/// # Errors
///
/// If dialling the acceptor failed for a reason other than a refusal.
pub(crate) async fn forward(
    dialler: TcpStream,
    upstream: &Upstream,
    links: LinkPair,
    forwarded: &AtomicU64,
) -> io::Result<()> {
    let (mut outbound, mut inbound) = (links.outbound.disconnects(), links.inbound.disconnects());
    let acceptor = OnceLock::new();
    let disconnect = tokio::select! {
        biased;
        ended = forward_until_closed(&dialler, &acceptor, upstream, &links, forwarded) => return ended,
        _ = outbound.changed() => outbound.borrow().clone(),
        _ = inbound.changed() => inbound.borrow().clone(),
    };
    // From here on, dropping either end resets it.
    let acceptor = acceptor.into_inner();
    for stream in [Some(&dialler), acceptor.as_ref()].into_iter().flatten() {
        let _ = stream.set_zero_linger();
    }
    let Some(Disconnect::HalfOpen { by, healed }) = disconnect else {
        drop((dialler, acceptor));
        links.outbound.count(|counters| counters.connections_reset += 1);
        links.inbound.count(|counters| counters.connections_reset += 1);
        // Drop the receivers last: that signals that the connection has ended and was counted.
        drop((outbound, inbound));
        return Ok(());
    };
    let (gone, silent, link) = match links.outbound.link().from == by {
        true => (Some(dialler), acceptor, &links.inbound),
        false => (acceptor, Some(dialler), &links.outbound),
    };
    drop(gone);
    links.outbound.count(|counters| counters.connections_half_open += 1);
    links.inbound.count(|counters| counters.connections_half_open += 1);
    drop((outbound, inbound));
    if let Some(silent) = silent {
        stay_silent(&silent, link, healed).await;
    }
    Ok(())
}

/// Keeps the surviving end of a half-open connection open, and discards what it sends, until the
/// heal or until its owner closes it.
async fn stay_silent(stream: &TcpStream, link: &LinkState, mut healed: watch::Receiver<()>) {
    let mut chunk = vec![0; CHUNK];
    loop {
        tokio::select! {
            _ = healed.changed() => return,
            ready = stream.readable() => if ready.is_err() { return },
        }
        match stream.try_read(&mut chunk) {
            Ok(0) => return,
            Ok(bytes) => link.count(|counters| counters.into_silence += bytes as u64),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(_) => return,
        }
    }
}

async fn forward_until_closed(
    dialler: &TcpStream,
    acceptor: &OnceLock<TcpStream>,
    upstream: &Upstream,
    links: &LinkPair,
    forwarded: &AtomicU64,
) -> io::Result<()> {
    let mut held = Vec::new();
    if links.outbound.is_cut() || links.inbound.is_cut() {
        let cut = if links.outbound.is_cut() { &links.outbound } else { &links.inbound };
        if links.outbound.refuses() || links.inbound.refuses() {
            cut.count(|counters| counters.dials_turned_away += 1);
            let _ = dialler.set_zero_linger();
            return Ok(());
        }
        cut.count(|counters| counters.dials_held += 1);
        match hold_dial(dialler, links).await {
            Ok(bytes) => held = bytes,
            Err(_) => return Ok(()),
        }
    }
    // The kernel has already completed the dialler's handshake, so simulate the round trip between
    // regions here.
    let handshake = links.outbound.distance() + links.inbound.distance();
    if !handshake.is_zero() {
        tokio::time::sleep(handshake).await;
    }
    let connected = match timeout(CONNECT_TIMEOUT, upstream.connect()).await {
        Ok(Ok(connected)) if !is_self_connected(&connected) => connected,
        Ok(Err(error)) if error.kind() != io::ErrorKind::ConnectionRefused => return Err(error),
        Err(_) => return Ok(()),
        Ok(_) => {
            links.outbound.count(|counters| counters.dials_refused += 1);
            // Count the refusal before the dialler can observe it. It travels on the reverse link,
            // so a cut that started meanwhile holds it back.
            await_open(&mut links.inbound.watch()).await;
            let _ = dialler.set_zero_linger();
            return Ok(());
        }
    };
    links.outbound.count(|counters| counters.dials_passed += 1);
    let acceptor = acceptor.get_or_init(|| connected);
    let mut ends = ResetOnDrop { dialler, acceptor, graceful: false };
    if acceptor.set_nodelay(true).is_err() {
        return Ok(());
    }
    let outbound = Pump::new(dialler, acceptor, &links.outbound, Some(forwarded));
    let inbound = Pump::new(acceptor, dialler, &links.inbound, None);
    let (outbound, inbound) = (pin!(outbound.run(held)), pin!(inbound.run(Vec::new())));
    let graceful = match select(outbound, inbound).await {
        Either::Left((ended, other)) => both_close_gracefully(ended, other).await,
        Either::Right((ended, other)) => both_close_gracefully(ended, other).await,
    };
    ends.graceful = graceful;
    Ok(())
}

/// Returns whether both directions closed gracefully. Does not wait for the other direction if this
/// one's source failed, because that source is the other's sink.
async fn both_close_gracefully(
    ended: Result<(), FailedEnd>,
    other: impl Future<Output = Result<(), FailedEnd>>,
) -> bool {
    match ended {
        Ok(()) => other.await.is_ok(),
        Err(FailedEnd::Source) => false,
        Err(FailedEnd::Sink) => {
            // The other direction reads from the failed socket, so it ends by itself.
            let _ = other.await;
            false
        }
    }
}

/// Detects a TCP self-connection: if nothing listens on a local port and the kernel picks that port
/// as the source port, the socket connects to itself.
fn is_self_connected(stream: &TcpStream) -> bool {
    match (stream.local_addr(), stream.peer_addr()) {
        (Ok(local), Ok(peer)) => local == peer,
        _ => true,
    }
}

/// Both sockets of a connection. Unless both directions closed gracefully, dropping this makes them
/// reset, so that the kernel delivers no buffered bytes later.
struct ResetOnDrop<'a> {
    dialler: &'a TcpStream,
    acceptor: &'a TcpStream,
    graceful: bool,
}

impl Drop for ResetOnDrop<'_> {
    fn drop(&mut self) {
        if !self.graceful {
            // This fails only if the socket is already dead.
            let _ = self.dialler.set_zero_linger();
            let _ = self.acceptor.set_zero_linger();
        }
    }
}

/// Waits until both links are open, and returns the bytes that the dialler sent meanwhile.
async fn hold_dial(dialler: &TcpStream, links: &LinkPair) -> Result<Vec<u8>, FailedEnd> {
    let mut hold = HoldBuffer { source: dialler, state: &links.outbound, bytes: Vec::new() };
    let (mut outbound, mut inbound) = (links.outbound.watch(), links.inbound.watch());
    loop {
        if *outbound.borrow_and_update() && *inbound.borrow_and_update() {
            hold.check_source()?;
            return Ok(hold.bytes);
        }
        tokio::select! {
            _ = outbound.changed() => {}
            _ = inbound.changed() => {}
            read = hold.read() => read?,
        }
    }
}

/// A buffer of bytes that wait for a heal.
struct HoldBuffer<'a> {
    source: &'a TcpStream,
    state: &'a LinkState,
    bytes: Vec<u8>,
}

impl HoldBuffer<'_> {
    /// Reads once from the source, or waits forever if the buffer is full. A close of the source is
    /// an error, because its held bytes are discarded.
    async fn read(&mut self) -> Result<(), FailedEnd> {
        if self.bytes.len() >= HOLD_LIMIT {
            return std::future::pending().await;
        }
        self.source.readable().await.map_err(|_| FailedEnd::Source)?;
        match read_into(&mut self.bytes, |chunk| self.source.try_read(chunk)) {
            Ok(0) => Err(FailedEnd::Source),
            Ok(bytes) => {
                if self.state.is_cut() {
                    self.state.count(|counters| counters.offered_while_cut += bytes as u64);
                }
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(()),
            Err(_) => Err(FailedEnd::Source),
        }
    }

    /// Checks whether the source has closed, asking the kernel directly because the runtime's
    /// readiness may be stale. The close may be queued behind unread bytes, so this reads all of
    /// them, which is at most one socket buffer.
    fn check_source(&mut self) -> Result<(), FailedEnd> {
        let fd = self.source.as_raw_fd();
        loop {
            let read =
                read_into(&mut self.bytes, |chunk| Ok(recv(fd, chunk, MsgFlags::MSG_DONTWAIT)?));
            match read {
                Ok(0) => return Err(FailedEnd::Source),
                Ok(_) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.raw_os_error() == Some(Errno::EINTR as i32) => {}
                Err(_) => return Err(FailedEnd::Source),
            }
        }
    }
}

/// One direction of a connection.
struct Pump<'a> {
    source: &'a TcpStream,
    sink: &'a TcpStream,
    state: &'a LinkState,
    open: watch::Receiver<bool>,
    /// The byte counter of a client proxy.
    forwarded: Option<&'a AtomicU64>,
    /// Created on first use.
    pipe: Option<SplicePipe>,
}

impl<'a> Pump<'a> {
    fn new(
        source: &'a TcpStream,
        sink: &'a TcpStream,
        state: &'a LinkState,
        forwarded: Option<&'a AtomicU64>,
    ) -> Pump<'a> {
        Pump { source, sink, state, open: state.watch(), forwarded, pipe: None }
    }

    /// Forwards bytes until the source has closed and the sink has been shut down.
    async fn run(mut self, held: Vec<u8>) -> Result<(), FailedEnd> {
        self.pass(&held).await?;
        drop(held);
        let mut chunk = vec![0; CHUNK];
        loop {
            let read = match self.source.readable().await {
                Ok(()) => self.source.try_read(&mut chunk),
                Err(error) => Err(error),
            };
            let first = match read {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
                read if self.state.is_slow() => match read {
                    Ok(0) => QueueItem::End,
                    Ok(bytes) => QueueItem::Bytes(chunk[..bytes].to_vec()),
                    Err(_) => QueueItem::Failure,
                },
                Ok(0) => break,
                Ok(bytes) => {
                    self.pass(&chunk[..bytes]).await?;
                    // A full buffer suggests a bulk transfer.
                    if bytes == CHUNK && !self.state.is_cut() {
                        self.splice_bulk().await?;
                    }
                    continue;
                }
                Err(_) => return self.report_source_failure().await,
            };
            match self.run_slow(first).await? {
                SlowPathExit::QueueEmpty => {}
                SlowPathExit::End => break,
            }
        }
        // Half-close: the other direction may continue.
        await_open(&mut self.open).await;
        shutdown(self.sink.as_raw_fd(), Shutdown::Write).map_err(|_| FailedEnd::Sink)
    }

    /// Forwards each chunk at its due time, until the queue is empty.
    async fn run_slow(&mut self, first: QueueItem) -> Result<SlowPathExit, FailedEnd> {
        let mut queue = DelayQueue::default();
        queue.push(self.state, first);
        let mut blocked = false;
        loop {
            let can_read = !queue.ends && queue.bytes < HOLD_LIMIT;
            let Some(alarm) = queue.alarm() else { return Ok(SlowPathExit::QueueEmpty) };
            tokio::select! {
                biased;
                _ = alarm, if !blocked => {}
                ready = self.sink.writable(), if blocked => {
                    ready.map_err(|_| FailedEnd::Sink)?;
                    blocked = false;
                }
                ready = self.source.readable(), if can_read => {
                    match ready.and_then(|()| self.read_slow()) {
                        Ok(bytes) if bytes.is_empty() => queue.push(self.state, QueueItem::End),
                        Ok(bytes) => queue.push(self.state, QueueItem::Bytes(bytes)),
                        Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                        Err(_) => queue.push(self.state, QueueItem::Failure),
                    }
                    continue;
                }
            }
            match queue.front() {
                Some(QueueItem::End) => {
                    queue.count_end(self.state);
                    return Ok(SlowPathExit::End);
                }
                Some(QueueItem::Failure) => {
                    queue.count_end(self.state);
                    return self.report_source_failure().await.map(|()| SlowPathExit::End);
                }
                Some(QueueItem::Bytes(bytes)) => match self.try_pass(&bytes[queue.from..]) {
                    Some(Ok(written)) => queue.passed(self.state, written),
                    Some(Err(error)) if error.kind() == io::ErrorKind::WouldBlock => blocked = true,
                    Some(Err(_)) => return Err(FailedEnd::Sink),
                    None => {
                        let (offered, ends) = queue.into_bytes();
                        if ends {
                            // The source closed with bytes still queued, so they are discarded.
                            self.state.count(|counters| {
                                counters.offered_while_cut += offered.len() as u64
                            });
                            return self.report_source_failure().await.map(|()| SlowPathExit::End);
                        }
                        self.hold(offered).await?;
                        return Ok(SlowPathExit::QueueEmpty);
                    }
                },
                None => {}
            }
        }
    }

    /// Forwards with splice(2) until the source has no more bytes, or the link is cut or slow. A
    /// close of the source is left for the next read to find.
    async fn splice_bulk(&mut self) -> Result<(), FailedEnd> {
        let mut pipe = match self.pipe.take() {
            Some(pipe) => pipe,
            None => match SplicePipe::new() {
                Ok(pipe) => pipe,
                // Without spare file descriptors, fall back to copying.
                Err(_) => return Ok(()),
            },
        };
        let done = self.splice_through(&mut pipe).await;
        // The pipe is empty again, unless the connection has failed.
        self.pipe = Some(pipe);
        done
    }

    async fn splice_through(&mut self, pipe: &mut SplicePipe) -> Result<(), FailedEnd> {
        loop {
            // A closed source stays readable, so the caller's next read finds the close.
            match pipe.fill(self.source) {
                Ok(0) | Err(_) => return Ok(()),
                Ok(_) => {}
            }
            while !pipe.is_empty() {
                match self.count(self.state.pass(|| pipe.splice_to(self.sink))) {
                    Some(Ok(consume)) => pipe.consume(consume),
                    Some(Err(error)) if error.kind() == io::ErrorKind::WouldBlock => {
                        self.await_sink_or_link().await?;
                    }
                    Some(Err(_)) => return Err(FailedEnd::Sink),
                    None => {
                        let offered = pipe.drain().map_err(|_| FailedEnd::Source)?;
                        return self.hold(offered).await;
                    }
                }
            }
            if self.state.is_slow() {
                return Ok(());
            }
            // Yield to other tasks, as the runtime's own reads do.
            tokio::task::coop::consume_budget().await;
        }
    }

    fn read_slow(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.state.chunk()];
        let read = self.source.try_read(&mut bytes)?;
        bytes.truncate(read);
        Ok(bytes)
    }

    /// Forwards `bytes`, now or after the heal. Returns once the sink's kernel has all of them.
    async fn pass(&mut self, bytes: &[u8]) -> Result<(), FailedEnd> {
        let passed = self.pass_until_cut(bytes).await?;
        match bytes.len() - passed {
            0 => Ok(()),
            _ => self.hold(bytes[passed..].to_vec()).await,
        }
    }

    /// Forwards `bytes` while the link is open. Returns how many were written.
    async fn pass_until_cut(&mut self, bytes: &[u8]) -> Result<usize, FailedEnd> {
        let mut passed = 0;
        while passed < bytes.len() {
            match self.try_pass(&bytes[passed..]) {
                Some(Ok(written)) => passed += written,
                Some(Err(error)) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.await_sink_or_link().await?;
                }
                Some(Err(_)) => return Err(FailedEnd::Sink),
                None => break,
            }
        }
        Ok(passed)
    }

    /// Waits until the sink is writable, or the link is cut or healed.
    async fn await_sink_or_link(&mut self) -> Result<(), FailedEnd> {
        tokio::select! {
            ready = self.sink.writable() => ready.map_err(|_| FailedEnd::Sink),
            _ = self.open.changed() => Ok(()),
        }
    }

    /// Holds `offered` and all further bytes of the source until they have been delivered.
    async fn hold(&mut self, offered: Vec<u8>) -> Result<(), FailedEnd> {
        self.state.count(|counters| counters.offered_while_cut += offered.len() as u64);
        let mut hold = HoldBuffer { source: self.source, state: self.state, bytes: offered };
        loop {
            // While the link is cut, keep reading.
            while !*self.open.borrow_and_update() {
                let read = tokio::select! {
                    _ = self.open.changed() => Ok(()),
                    read = hold.read() => read,
                };
                if read.is_err() {
                    drop(hold);
                    return self.report_source_failure().await;
                }
            }
            hold.check_source()?;
            // Forward until the buffer is empty or the link is cut again.
            let passed = self.pass_until_cut(&hold.bytes).await?;
            hold.bytes.drain(..passed);
            if hold.bytes.is_empty() {
                return Ok(());
            }
        }
    }

    fn try_pass(&self, bytes: &[u8]) -> Option<io::Result<usize>> {
        self.count(self.state.pass(|| self.sink.try_write(bytes)))
    }

    /// Adds the written bytes to the counter of the client proxy.
    fn count(&self, passed: Option<io::Result<usize>>) -> Option<io::Result<usize>> {
        if let (Some(Ok(written)), Some(forwarded)) = (&passed, self.forwarded) {
            forwarded.fetch_add(*written as u64, Ordering::SeqCst);
        }
        passed
    }

    /// Reports the failure of the source as soon as the link is open.
    async fn report_source_failure(&mut self) -> Result<(), FailedEnd> {
        await_open(&mut self.open).await;
        Err(FailedEnd::Source)
    }
}

/// The reason why a pump left its slow path.
enum SlowPathExit {
    /// The queue is empty.
    QueueEmpty,
    /// The source closed gracefully.
    End,
}

/// An entry in the queue of a slow link.
enum QueueItem {
    Bytes(Vec<u8>),
    /// A graceful close of the source.
    End,
    /// A failure of the source.
    Failure,
}

/// The chunks of one direction of a connection, each with its read time and its due time.
#[derive(Default)]
struct DelayQueue {
    items: VecDeque<(Instant, DueTime, QueueItem)>,
    /// The total bytes of all items, and the bytes of the first item that were already written.
    bytes: usize,
    from: usize,
    /// Whether the source has closed or failed.
    ends: bool,
    /// Fires when the first item is due.
    alarm: Option<oneshot::Receiver<()>>,
}

impl DelayQueue {
    /// Adds an item that was just read. It is never due before the previous item.
    fn push(&mut self, state: &LinkState, item: QueueItem) {
        let now = Instant::now();
        let (bytes, mut due) = match &item {
            QueueItem::Bytes(bytes) => (bytes.len(), state.due(bytes.len(), now)),
            QueueItem::End | QueueItem::Failure => (0, state.end_due(now)),
        };
        self.ends |= bytes == 0;
        if let Some((_, before, _)) = self.items.back() {
            due.at = due.at.max(before.at);
        }
        self.bytes += bytes;
        self.items.push_back((now, due, item));
    }

    /// Returns a future that completes when the first item is due, or `None` if the queue is empty.
    fn alarm(&mut self) -> Option<impl Future<Output = ()>> {
        let (_, due, _) = self.items.front()?;
        if self.alarm.is_none() && due.at > Instant::now() {
            self.alarm = Some(timer::at(due.at));
        }
        let alarm = &mut self.alarm;
        Some(async move {
            if let Some(timer) = alarm {
                let _ = timer.await;
                *alarm = None;
            }
        })
    }

    /// Counts the close at the front of the queue as delivered.
    fn count_end(&self, state: &LinkState) {
        if let Some((read, due, _)) = self.items.front() {
            state.count_end(*read, *due);
        }
    }

    fn front(&self) -> Option<&QueueItem> {
        self.items.front().map(|(_, _, item)| item)
    }

    fn passed(&mut self, state: &LinkState, written: usize) {
        self.from += written;
        let Some((read, due, QueueItem::Bytes(bytes))) = self.items.front() else { return };
        if self.from == bytes.len() {
            state.count_slowed(bytes.len(), *read, *due);
            self.bytes -= self.from;
            self.from = 0;
            self.items.pop_front();
        }
    }

    /// Returns all unwritten bytes, and whether the source has closed or failed.
    fn into_bytes(self) -> (Vec<u8>, bool) {
        let mut all = Vec::with_capacity(self.bytes);
        for (_, _, item) in self.items {
            if let QueueItem::Bytes(bytes) = item {
                all.extend(bytes);
            }
        }
        all.drain(..self.from.min(all.len()));
        (all, self.ends)
    }
}

async fn await_open(link: &mut watch::Receiver<bool>) {
    // The link state outlives its pumps, so this cannot fail.
    let _ = link.wait_for(|open| *open).await;
}

/// Appends the result of one read to `buffer`.
fn read_into(
    buffer: &mut Vec<u8>,
    read: impl FnOnce(&mut [u8]) -> io::Result<usize>,
) -> io::Result<usize> {
    let length = buffer.len();
    buffer.resize(length + CHUNK, 0);
    let result = read(&mut buffer[length..]);
    buffer.truncate(length + result.as_ref().map_or(0, |bytes| *bytes));
    result
}
