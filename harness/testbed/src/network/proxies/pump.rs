//! Forwards a connection's bytes in one direction, as far as its link's state allows.
//!
//! While a link is cut, any bytes that reach the proxy wait in a bounded buffer. For example, if n1
//! sends "a" before a cut and "b" during it, n2 gets "a" right away and "b" after the heal. A
//! stream that continues never has a gap. If n1 closes the connection during the cut, we discard
//! "b" and reset n2's end after the heal. A close or reset only reaches the other end once the link
//! is open.
//!
//! On a slow link, we queue each chunk with its due time and keep reading. Sleeping for each chunk
//! would multiply the delay by the number of chunks.

use std::collections::VecDeque;
use std::io;
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, Shutdown, recv, shutdown};
use tokio::net::TcpStream;
use tokio::sync::{oneshot, watch};

use super::link_state::LinkState;
use super::request_watch::Carries;
use super::timer;
use crate::network::CutAction;
use crate::network::link_profile::DueTime;

/// The size of one read: about what a socket buffer yields at once.
const CHUNK: usize = 64 << 10;

/// The most bytes we hold or queue per connection and direction. Beyond this we stop reading, and
/// TCP slows the sender down. It is enough for a minute of heartbeats and requests, but small
/// enough that hundreds of busy connections can't exhaust our memory.
const HOLD_LIMIT: usize = 1 << 20;

/// Which end failed in one direction. That direction's pending bytes are lost, and both sockets are
/// reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailedEnd {
    /// The source failed. Its link is open, so we may tell the sink.
    Source,
    /// The sink accepts no more bytes. Its earlier bytes and its close may still be on their way in
    /// the other direction.
    Sink,
}

/// Holds bytes until the link is healed.
struct HoldBuffer<'a> {
    source: &'a TcpStream,
    state: &'a LinkState,
    bytes: Vec<u8>,
}

impl HoldBuffer<'_> {
    /// Reads once from the source, or waits forever if the buffer is full. If the source closes,
    /// that is an error, because we discard its held bytes.
    async fn read(&mut self) -> Result<(), FailedEnd> {
        if self.bytes.len() >= HOLD_LIMIT {
            return std::future::pending().await;
        }

        self.source.readable().await.map_err(|_| FailedEnd::Source)?;
        match read_into(&mut self.bytes, |chunk| self.source.try_read(chunk)) {
            Ok(0) => Err(FailedEnd::Source),
            Ok(bytes) => {
                if self.state.action().is_some() {
                    self.state.counters().held += bytes as u64;
                }
                Ok(())
            }
            Err(error) if would_block(&error) => Ok(()),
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
                Err(error) if would_block(&error) => return Ok(()),
                Err(error) if error.raw_os_error() == Some(Errno::EINTR as i32) => {}
                Err(_) => return Err(FailedEnd::Source),
            }
        }
    }
}

/// One direction of a connection.
pub(super) struct Pump<'a> {
    source: &'a TcpStream,
    sink: &'a TcpStream,
    state: &'a LinkState,
    cut: watch::Receiver<Option<CutAction>>,
    /// The client proxy's byte counter, if this is a client's connection.
    forwarded: Option<&'a AtomicU64>,
    /// `None` if no fault can affect the connection.
    carries: Option<Carries<'a>>,
}

impl<'a> Pump<'a> {
    pub(super) fn new(
        source: &'a TcpStream,
        sink: &'a TcpStream,
        state: &'a LinkState,
        forwarded: Option<&'a AtomicU64>,
    ) -> Pump<'a> {
        Pump { source, sink, state, cut: state.watch(), forwarded, carries: None }
    }

    /// Lets triggers see this direction's bytes.
    pub(super) fn carrying(self, carries: Option<Carries<'a>>) -> Pump<'a> {
        Pump { carries, ..self }
    }

    /// Forwards bytes from the socket `source` to the socket `sink`, until the source has closed
    /// and we have shut down the sink. While the link is cut, everything waits for the heal: bytes,
    /// a close, or a source failure. The error says which socket failed.
    pub(super) async fn run(mut self) -> Result<(), FailedEnd> {
        let mut chunk = vec![0; CHUNK];
        loop {
            let read = match self.source.readable().await {
                Ok(()) => self.source.try_read(&mut chunk),
                Err(error) => Err(error),
            };
            if matches!(&read, Err(error) if would_block(error)) {
                continue;
            }

            if let (Some(carries), Ok(length @ 1..)) = (self.carries, &read) {
                carries.note(&chunk[..*length]).await;
            }

            // On a slow link, the bytes go through a queue that delays them.
            let is_slow = self.state.shaper().is_slow();
            if is_slow {
                let first = QueueItem::from_read(read.map(|length| chunk[..length].to_vec()));
                match self.run_slow(first).await? {
                    SlowPathExit::QueueEmpty => continue,
                    SlowPathExit::End => break,
                }
            }

            match read {
                Ok(0) => break,
                Ok(length) => self.pass(&chunk[..length]).await?,
                Err(_) => return self.report_source_failure().await,
            }
        }

        // Pass on the close as soon as the link is open. This is a half-close, so the other
        // direction may continue.
        await_open(&mut self.cut).await;
        shutdown(self.sink.as_raw_fd(), Shutdown::Write).map_err(|_| FailedEnd::Sink)
    }

    /// Forwards bytes over a slow link. Each read from the source, starting with `first`, waits in
    /// a queue until it is due. So does the source's close or failure. Returns once that is passed
    /// on, or when the queue is empty. If the link is cut, `hold_queue` takes over.
    async fn run_slow(&mut self, first: QueueItem) -> Result<SlowPathExit, FailedEnd> {
        let mut queue = DelayQueue::default();
        queue.push(self.state, first);

        let mut is_sink_full = false;
        loop {
            // Wait until the first item is due and the sink has room, and keep reading meanwhile.
            let can_read = !queue.has_source_ended && queue.bytes < HOLD_LIMIT;
            let Some(first_is_due) = queue.alarm() else { return Ok(SlowPathExit::QueueEmpty) };
            tokio::select! {
                biased;
                _ = first_is_due, if !is_sink_full => {}
                ready = self.sink.writable(), if is_sink_full => {
                    ready.map_err(|_| FailedEnd::Sink)?;
                    is_sink_full = false;
                }
                ready = self.source.readable(), if can_read => {
                    match ready.and_then(|()| self.read_slow()) {
                        Err(error) if would_block(&error) => {}
                        read => queue.push(self.state, QueueItem::from_read(read)),
                    }
                    continue;
                }
            }

            // Pass on the first item. An earlier write may have sent some of its bytes already.
            let unwritten = match queue.front() {
                Some(QueueItem::Bytes(bytes)) => &bytes[queue.written..],
                Some(QueueItem::End) => return Ok(SlowPathExit::End),
                Some(QueueItem::Failure) => return self.report_source_failure().await,
                None => continue,
            };
            match self.try_pass(unwritten) {
                Some(Ok(written)) => queue.advance(self.state, written),
                Some(Err(error)) if would_block(&error) => is_sink_full = true,
                Some(Err(_)) => return Err(FailedEnd::Sink),
                // The link has been cut.
                None => return self.hold_queue(queue).await,
            }
        }
    }

    /// After a slow link is cut, holds its queued bytes until they can be delivered.
    async fn hold_queue(&mut self, queue: DelayQueue) -> Result<SlowPathExit, FailedEnd> {
        let has_source_ended = queue.has_source_ended;
        let offered = queue.into_bytes();
        if has_source_ended {
            // The source closed with bytes still queued, so they are discarded.
            self.state.counters().held += offered.len() as u64;
            return self.report_source_failure().await;
        }

        self.hold(offered).await?;
        Ok(SlowPathExit::QueueEmpty)
    }

    fn read_slow(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.state.shaper().chunk()];
        let read = self.source.try_read(&mut bytes)?;
        bytes.truncate(read);
        Ok(bytes)
    }

    /// Forwards `bytes`, now or after the heal. Returns once the sink's kernel has all of them.
    async fn pass(&mut self, bytes: &[u8]) -> Result<(), FailedEnd> {
        let passed = self.pass_until_cut(bytes).await?;
        if passed < bytes.len() {
            self.hold(bytes[passed..].to_vec()).await?;
        }
        Ok(())
    }

    /// Forwards `bytes` while the link is open. Returns how many were written.
    async fn pass_until_cut(&mut self, bytes: &[u8]) -> Result<usize, FailedEnd> {
        let mut passed = 0;
        while passed < bytes.len() {
            match self.try_pass(&bytes[passed..]) {
                Some(Ok(written)) => passed += written,
                Some(Err(error)) if would_block(&error) => {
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
            _ = self.cut.changed() => Ok(()),
        }
    }

    /// Holds `offered` and any further bytes from the source until they have been delivered.
    async fn hold(&mut self, offered: Vec<u8>) -> Result<(), FailedEnd> {
        self.state.counters().held += offered.len() as u64;
        let mut held = HoldBuffer { source: self.source, state: self.state, bytes: offered };

        loop {
            if self.read_until_heal(&mut held).await.is_err() {
                drop(held);
                return self.report_source_failure().await;
            }
            held.check_source()?;

            // Forward until the buffer is empty or the link is cut again.
            let passed = self.pass_until_cut(&held.bytes).await?;
            held.bytes.drain(..passed);
            if held.bytes.is_empty() {
                return Ok(());
            }
        }
    }

    /// Keeps reading into `held` while the link is cut.
    async fn read_until_heal(&mut self, held: &mut HoldBuffer<'_>) -> Result<(), FailedEnd> {
        while self.cut.borrow_and_update().is_some() {
            tokio::select! {
                _ = self.cut.changed() => {}
                read = held.read() => read?,
            }
        }
        Ok(())
    }

    /// Writes to the sink once, and counts the bytes for a client proxy. Returns `None` if the link is cut.
    fn try_pass(&self, bytes: &[u8]) -> Option<io::Result<usize>> {
        let passed = self.state.pass(|| self.sink.try_write(bytes));
        if let Some(Ok(written)) = &passed
            && let Some(forwarded) = self.forwarded
        {
            forwarded.fetch_add(*written as u64, Ordering::SeqCst);
        }
        passed
    }

    /// Reports that the source failed, as soon as the link is open.
    async fn report_source_failure<T>(&mut self) -> Result<T, FailedEnd> {
        await_open(&mut self.cut).await;
        Err(FailedEnd::Source)
    }
}

/// Why a pump left its slow path.
enum SlowPathExit {
    /// The queue is empty.
    QueueEmpty,
    /// The source closed gracefully.
    End,
}

/// An entry in a slow link's queue.
enum QueueItem {
    Bytes(Vec<u8>),
    /// The source closed gracefully.
    End,
    /// The source failed.
    Failure,
}

impl QueueItem {
    /// Converts the result from a read that didn't block.
    fn from_read(read: io::Result<Vec<u8>>) -> QueueItem {
        match read {
            Ok(bytes) if bytes.is_empty() => QueueItem::End,
            Ok(bytes) => QueueItem::Bytes(bytes),
            Err(_) => QueueItem::Failure,
        }
    }
}

/// An item, along with when it was read and when it is due.
struct Delayed {
    read: Instant,
    due: DueTime,
    item: QueueItem,
}

/// The delayed chunks for one direction of a connection.
#[derive(Default)]
struct DelayQueue {
    items: VecDeque<Delayed>,
    /// The total bytes of all items.
    bytes: usize,
    /// How many bytes from the first item we have already written.
    written: usize,
    /// Whether the source has closed or failed.
    has_source_ended: bool,
    /// Fires when the first item is due.
    alarm: Option<oneshot::Receiver<()>>,
}

impl DelayQueue {
    /// Adds an item that was just read. It is never due before the previous item.
    fn push(&mut self, state: &LinkState, item: QueueItem) {
        let now = Instant::now();
        let bytes = match &item {
            QueueItem::Bytes(bytes) => bytes.len(),
            QueueItem::End | QueueItem::Failure => 0,
        };

        let mut due = state.shaper().due(bytes, now);
        if let Some(previous) = self.items.back() {
            due.at = due.at.max(previous.due.at);
        }

        self.has_source_ended |= bytes == 0;
        self.bytes += bytes;
        self.items.push_back(Delayed { read: now, due, item });
    }

    /// Returns a future that completes when the first item is due, or `None` if the queue is empty.
    fn alarm(&mut self) -> Option<impl Future<Output = ()>> {
        let due = self.items.front()?.due;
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

    fn front(&self) -> Option<&QueueItem> {
        self.items.front().map(|first| &first.item)
    }

    /// Notes that we wrote more bytes from the first item, and removes the item once it is fully
    /// written.
    fn advance(&mut self, state: &LinkState, written: usize) {
        self.written += written;
        let Some(first) = self.items.front() else { return };
        let QueueItem::Bytes(bytes) = &first.item else { return };

        if self.written == bytes.len() {
            state.counters().count_slowed(bytes.len(), first.read, first.due);
            self.bytes -= self.written;
            self.written = 0;
            self.items.pop_front();
        }
    }

    /// Returns all unwritten bytes.
    fn into_bytes(self) -> Vec<u8> {
        let mut all = Vec::with_capacity(self.bytes);
        for delayed in self.items {
            if let QueueItem::Bytes(bytes) = delayed.item {
                all.extend(bytes);
            }
        }
        all.drain(..self.written.min(all.len()));
        all
    }
}

fn would_block(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::WouldBlock
}

async fn await_open(link: &mut watch::Receiver<Option<CutAction>>) {
    // The link state outlives its pumps, so this cannot fail.
    let _ = link.wait_for(Option::is_none).await;
}

/// Reads once, and appends the bytes to `buffer`.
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
