//! Forwards the bytes of one direction of a connection, as the state of its link allows.
//!
//! While a link is cut, the bytes that reach the proxy wait in a bounded buffer, and are forwarded
//! after the heal. A stream that continues never has a gap. If the sender closes during the cut,
//! its held bytes are discarded and the receiver is reset after the heal. A close or reset only
//! reaches the other end once its link is open.
//!
//! A slow link queues each chunk with its due time and keeps reading. Sleeping per chunk would
//! multiply the delay by the number of chunks.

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
use super::timer;
use crate::testbed::network::CutAction;
use crate::testbed::network::link_profile::DueTime;

/// The size of one read: about what a socket buffer yields at once.
const CHUNK: usize = 64 << 10;

/// The limit on held or queued bytes per connection and direction. Beyond it the proxy stops
/// reading, and TCP slows the sender down. A minute of heartbeats and requests fits, while hundreds
/// of busy connections cannot exhaust the memory.
const HOLD_LIMIT: usize = 1 << 20;

/// The end that failed in one direction. Its pending bytes are lost, and both sockets are reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailedEnd {
    /// The source failed, and its link is open, so the sink may learn of it.
    Source,
    /// The sink accepts no more bytes. Its earlier bytes and its close may still be on their way in
    /// the other direction.
    Sink,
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
                if self.state.action().is_some() {
                    self.state.counters().held += bytes as u64;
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
pub(super) struct Pump<'a> {
    source: &'a TcpStream,
    sink: &'a TcpStream,
    state: &'a LinkState,
    cut: watch::Receiver<Option<CutAction>>,
    /// The byte counter of a client proxy.
    forwarded: Option<&'a AtomicU64>,
}

impl<'a> Pump<'a> {
    pub(super) fn new(
        source: &'a TcpStream,
        sink: &'a TcpStream,
        state: &'a LinkState,
        forwarded: Option<&'a AtomicU64>,
    ) -> Pump<'a> {
        Pump { source, sink, state, cut: state.watch(), forwarded }
    }

    /// Forwards bytes until the source has closed and the sink has been shut down.
    pub(super) async fn run(mut self) -> Result<(), FailedEnd> {
        let mut chunk = vec![0; CHUNK];
        loop {
            let read = match self.source.readable().await {
                Ok(()) => self.source.try_read(&mut chunk),
                Err(error) => Err(error),
            };
            let first = match read {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
                read if self.state.shaper().is_slow() => match read {
                    Ok(0) => QueueItem::End,
                    Ok(bytes) => QueueItem::Bytes(chunk[..bytes].to_vec()),
                    Err(_) => QueueItem::Failure,
                },
                Ok(0) => break,
                Ok(bytes) => {
                    self.pass(&chunk[..bytes]).await?;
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
        await_open(&mut self.cut).await;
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
                    return Ok(SlowPathExit::End);
                }
                Some(QueueItem::Failure) => {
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
                            self.state.counters().held += offered.len() as u64;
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

    fn read_slow(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.state.shaper().chunk()];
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
            _ = self.cut.changed() => Ok(()),
        }
    }

    /// Holds `offered` and all further bytes of the source until they have been delivered.
    async fn hold(&mut self, offered: Vec<u8>) -> Result<(), FailedEnd> {
        self.state.counters().held += offered.len() as u64;
        let mut hold = HoldBuffer { source: self.source, state: self.state, bytes: offered };
        loop {
            // While the link is cut, keep reading.
            while self.cut.borrow_and_update().is_some() {
                let read = tokio::select! {
                    _ = self.cut.changed() => Ok(()),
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
        await_open(&mut self.cut).await;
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
        let bytes = match &item {
            QueueItem::Bytes(bytes) => bytes.len(),
            QueueItem::End | QueueItem::Failure => 0,
        };
        let mut due = state.shaper().due(bytes, now);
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

    fn front(&self) -> Option<&QueueItem> {
        self.items.front().map(|(_, _, item)| item)
    }

    fn passed(&mut self, state: &LinkState, written: usize) {
        self.from += written;
        let Some((read, due, QueueItem::Bytes(bytes))) = self.items.front() else { return };
        if self.from == bytes.len() {
            state.counters().count_slowed(bytes.len(), *read, *due);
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

async fn await_open(link: &mut watch::Receiver<Option<CutAction>>) {
    // The link state outlives its pumps, so this cannot fail.
    let _ = link.wait_for(Option::is_none).await;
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
