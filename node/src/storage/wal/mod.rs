//! The write-ahead log: an append-only sequence of opaque records on disk.
//!
//! The protocol stores entries, hard state and logical truncations as records. This module only
//! ever discards a *torn tail*: the write that was in progress when the node stopped. [`open`]
//! recovers the log, [`Log`] appends to it, and [`Writer`] runs a log on its own thread with group
//! commit.
//!
//! # Layout, version 2 (little-endian)
//!
//! The directory holds a file `lock` and consecutively numbered segments (`0000000001.log`, ...).
//! After a [`Log::purge`], the file `first` names the oldest required segment. We sync it before
//! removing any segment, so recovery can tell a purged segment from a missing one.
//!
//! We preallocate, zero-fill and sync segments in the background. Overwriting them changes no
//! metadata, which makes `fdatasync` 25 to 50% faster than on a growing file.
//!
//! ```text
//! segment            frame, at any byte              record
//!    0  "SPLITLOG"      0  crc32c     u32               0  payload length  u32
//!    8  version   u32   4  length     u32 of records    4  kind            u8
//!   12  node      u32      (highest bit: loose)         5  payload
//!   16  cluster   u64   8  sequence   u64
//!   24  number    u64  16  records
//!   32  file size u64
//!   40  crc32c    u32  of bytes 0..40
//!   44  zeros
//! 4096  frames, then zeros
//!
//! first
//!    0  "SPLITFST"  8  version u32  12  node u32  16  cluster u64
//!   24  first segment's number  u64
//!   32  last purged frame's sequence  u64
//!   40  crc32c    u32  of bytes 0..40
//! ```
//!
//! A frame is one batch of records, written with one call, and never spans segments. Its checksum
//! also covers the segment number and offset, so stale bytes from another position don't validate.
//! Frames are numbered from 1 across all segments. A length of 0 marks the end.
//!
//! # Torn tail or corruption
//!
//! Invariant: *we write a frame only after all earlier frames are durable*. So only the last frame
//! can be incomplete.
//!
//! For example, suppose frame 9 has a bad checksum. If no intact frame follows, it is a torn tail:
//! it was never acknowledged, and recovery zeroes it. If frame 10 follows, then frame 9 was synced
//! and later corrupted, so the node refuses to start with [`LogError::Damaged`]. A gap in the
//! sequence numbers is corruption too.
//!
//! We check whole frames, because a disk may persist one write's pages in any order. We can't tell
//! a corrupted last frame, or lost trailing files, from a torn tail. That is why we log
//! [`Recovered::torn_bytes`].
//!
//! # Without fsync
//!
//! [`Fsync::Never`] and [`Fsync::Interval`] break the invariant, so they mark a frame as *loose* if
//! it is written after unsynced ones. A hole followed only by loose frames is not corruption:
//! recovery truncates the log there, and saves the rest in `NUMBER.log.OFFSET.unsynced` files for
//! inspection. A partial frame in a later segment has no mark, and counts as corruption only under
//! [`Fsync::Always`].
//!
//! # Errors
//!
//! We never retry a failed write or sync. After a failed `fsync`, Linux marks the pages clean, and
//! the next call succeeds without writing them. So a [`Log`] is unusable after an error, and a
//! [`Writer`] exits the process. For the same reason, recovery rewrites the last frame before
//! syncing what it has read.

use std::collections::VecDeque;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use crate::settings::{Bug, Bugs, Fsync};
use splitbrain_disk::{Disk, parent};

mod error;
mod first;
mod frame;
mod recovery;
mod segment;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use error::LogError;
pub(crate) use writer::{Token, Writer};

use first::FirstSegment;
use frame::{FRAME_HEADER, FramePosition, RECORD_HEADER};
use recovery::Tail;
use segment::Segment;

/// The format version. We refuse logs with any other version.
pub(crate) const FORMAT_VERSION: u32 = 2;
/// The largest record payload. It exceeds any client request and bounds the allocation for a
/// corrupt length.
pub(crate) const MAX_PAYLOAD_BYTES: usize = 4 << 20;
/// Segment sizes are a multiple of this. The header also takes a whole page, so that it never
/// shares one with a frame.
pub(crate) const PAGE_BYTES: u64 = 4096;
/// The smallest segment: a header and one page of frames.
pub(crate) const MIN_SEGMENT_BYTES: u64 = 2 * PAGE_BYTES;
/// The largest segment. We need a limit because recovery reads a whole segment into memory.
pub(crate) const MAX_SEGMENT_BYTES: u64 = 1 << 30;

/// We close a frame at this size. Larger frames mean fewer syncs, but more latency for the batch's
/// first record.
const BATCH_BYTES: usize = 1 << 20;
/// The largest frame body: a batch, or a single record that is larger than a batch.
const MAX_FRAME_BODY: usize = MAX_PAYLOAD_BYTES + RECORD_HEADER;
const _: () = assert!(BATCH_BYTES <= MAX_FRAME_BODY);

/// An opaque payload and its kind, both defined by the caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) kind: u8,
    /// At most [`Log::max_payload_bytes`] long; may be empty.
    pub(crate) payload: Vec<u8>,
}

/// Which node owns a log. Every segment stores this, so that we can refuse another node's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) cluster: u64,
    pub(crate) node: u16,
}

/// How to write the log. The options may differ from one [`open`] to the next.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    /// The size of new segments in bytes: a multiple of [`PAGE_BYTES`] within
    /// [`MIN_SEGMENT_BYTES`] and [`MAX_SEGMENT_BYTES`].
    pub(crate) segment_bytes: u64,
    pub(crate) fsync: Fsync,
    pub(crate) bugs: Bugs,
}

impl Default for Options {
    /// 16 MiB segments, [`Fsync::Always`], no seeded bugs.
    fn default() -> Self {
        Options { segment_bytes: 16 << 20, fsync: Fsync::Always, bugs: Bugs::NONE }
    }
}

impl Options {
    fn check_segment_size(&self) -> Result<(), LogError> {
        let got = self.segment_bytes;
        if got.is_multiple_of(PAGE_BYTES) && (MIN_SEGMENT_BYTES..=MAX_SEGMENT_BYTES).contains(&got)
        {
            return Ok(());
        }
        Err(LogError::SegmentSize {
            got,
            page: PAGE_BYTES,
            least: MIN_SEGMENT_BYTES,
            most: MAX_SEGMENT_BYTES,
        })
    }
}

/// What recovery found.
#[derive(Debug)]
pub(crate) struct Recovered {
    /// All records, oldest first.
    pub(crate) records: Vec<Record>,
    /// The discarded torn tail's length; 0 if there was none.
    pub(crate) torn_bytes: u64,
    /// The file and offset where the torn tail started.
    pub(crate) torn_at: Option<(PathBuf, u64)>,
    /// The files in which discarded loose frames were saved.
    pub(crate) loose: Vec<PathBuf>,
    /// Whether older records were purged.
    pub(crate) purged: bool,
}

/// Opens and recovers the log in a directory, creating it if needed. The directory stays locked
/// until the log is dropped.
/// # Errors
/// See [`LogError`]. The records on disk are unchanged after an error.
pub(crate) fn open(
    dir: &Path,
    identity: Identity,
    options: &Options,
) -> Result<(Log, Recovered), LogError> {
    open_on(&Disk::default(), dir, identity, options)
}

/// Locks and recovers the log in `dir`, or creates it. Like [`open`], but on a disk that may inject faults.
pub(crate) fn open_on(
    disk: &Disk,
    dir: &Path,
    identity: Identity,
    options: &Options,
) -> Result<(Log, Recovered), LogError> {
    options.check_segment_size()?;
    let lock = lock(disk, dir)?;

    let (tail, recovered) = recovery::recover(disk, dir, identity, options.fsync, options.bugs)?;
    let tail = match tail {
        Some(tail) => tail,
        None => {
            let segment = Segment::create(disk, dir, identity, 1, options.segment_bytes)
                .map_err(LogError::io("create the first segment in", dir))?;
            Tail { segment, end: PAGE_BYTES, sequence: 0, next: None, closed: Vec::new() }
        }
    };

    let records = recovered.records.len() as u64;
    let mut log = Log::resume(disk, dir, identity, *options, tail, records, lock);
    if log.next.is_none() {
        log.prepare_next().map_err(LogError::io("prepare the next segment in", dir))?;
    }
    Ok((log, recovered))
}

/// Reads the log of a stopped node without modifying it.
/// # Errors
/// See [`LogError`]. A missing directory is an error.
pub(crate) fn read(dir: &Path, identity: Identity) -> Result<Recovered, LogError> {
    // Checked first because taking the lock would create the directory.
    fs::metadata(dir).map_err(LogError::io("open", dir))?;
    let disk = Disk::default();
    let _lock = lock(&disk, dir)?;
    recovery::read(&disk, dir, identity)
}

/// An open log that we can append to. Dropping it doesn't sync, just like a crash.
#[derive(Debug)]
pub(crate) struct Log {
    disk: Disk,
    dir: PathBuf,
    identity: Identity,
    options: Options,
    active: Segment,
    /// Where the next frame goes in the active segment.
    end: u64,
    /// The last frame's sequence number.
    sequence: u64,
    /// The frame being built; its header is filled in when it is written. Reused for all frames.
    frame: Vec<u8>,
    /// The number of records in `frame`.
    framed: u64,
    /// The number of records recovered or appended since the log was opened.
    records: u64,
    /// The segments before the active one, in order.
    closed: VecDeque<ClosedSegment>,
    /// Whether we wrote a frame that [`Log::sync`] hasn't dealt with yet.
    unsynced: bool,
    /// Whether unsynced frames exist, which makes the next frame loose.
    is_loose: bool,
    /// When the log was last synced, or opened.
    synced_at: Instant,
    /// The first error; the log is not used after it.
    failed: Option<String>,
    /// The next segment; `None` only during a segment switch or after a failed one.
    next: Option<NextSegment>,
    _lock: Flock<fs::File>,
}

/// A full segment.
#[derive(Debug)]
struct ClosedSegment {
    number: u64,
    path: PathBuf,
    /// The value of [`Log::records`] when the segment was closed.
    records: u64,
    /// The last sequence number in this segment, or in an earlier one if this segment is empty.
    sequence: u64,
}

/// The segment after the active one.
#[derive(Debug)]
enum NextSegment {
    Ready(Segment),
    Preparing(JoinHandle<io::Result<Segment>>),
}

impl Log {
    /// Builds a log that appends at `tail`, after `records` recovered records.
    fn resume(
        disk: &Disk,
        dir: &Path,
        identity: Identity,
        options: Options,
        tail: Tail,
        records: u64,
        lock: Flock<fs::File>,
    ) -> Log {
        // If the blank segment has a different size, it was prepared with other options, so we
        // replace it.
        let next = tail.next.filter(|next| next.bytes == options.segment_bytes);

        let mut log = Log {
            disk: disk.clone(),
            dir: dir.to_owned(),
            identity,
            options,
            active: tail.segment,
            end: tail.end,
            sequence: tail.sequence,
            frame: Vec::new(),
            framed: 0,
            records,
            closed: tail.closed.into(),
            unsynced: false,
            is_loose: false,
            synced_at: Instant::now(),
            failed: None,
            next: next.map(NextSegment::Ready),
            _lock: lock,
        };
        frame::begin(&mut log.frame);
        log
    }

    /// Appends records, as one frame if they fit. They are durable after the next [`Log::sync`]. If
    /// we crash before that, some prefix of them survives.
    ///
    /// # Errors
    /// `InvalidInput` if a payload is too long, in which case nothing is written. After any other
    /// error, every later call fails.
    pub(crate) fn append(&mut self, records: &[Record]) -> io::Result<()> {
        self.stage(records)?;
        self.write()
    }

    /// Makes all appended records durable, as far as the [`Fsync`] policy requires.
    /// # Errors
    /// After an error, every later call fails.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.check_usable()?;
        if !self.unsynced {
            return Ok(());
        }

        match self.options.fsync {
            Fsync::Never => {}
            Fsync::Interval(span) if self.synced_at.elapsed() < span => return Ok(()),
            Fsync::Always | Fsync::Interval(_) => {
                self.active.sync().map_err(|error| self.fail("sync", error))?;
                self.synced_at = Instant::now();
                self.is_loose = false;
            }
        }

        self.unsynced = false;
        Ok(())
    }

    /// The time until the next periodic [`Log::sync`]; `None` if everything is synced.
    pub(crate) fn sync_due(&self) -> Option<Duration> {
        match self.options.fsync {
            Fsync::Interval(span) if self.unsynced => {
                Some(span.saturating_sub(self.synced_at.elapsed()))
            }
            _ => None,
        }
    }

    /// Removes closed segments that hold only the first `records` records, counted as in
    /// [`Log::records`].
    /// # Errors
    /// After an error, every later call fails.
    pub(crate) fn purge(&mut self, records: u64) -> io::Result<()> {
        self.check_usable()?;
        let count = self.closed.partition_point(|closed| closed.records <= records);
        if count == 0 {
            return Ok(());
        }

        // The file `first` is written before any removal, so that recovery can distinguish a purged
        // segment from a missing one.
        let last = &self.closed[count - 1];
        let first = FirstSegment { segment: last.number + 1, sequence: last.sequence };
        let written = first.write(&self.disk, &self.dir, self.identity);
        written.map_err(|error| self.fail("purge", error))?;

        for closed in self.closed.drain(..count).collect::<Vec<_>>() {
            let removed = self.disk.remove(&closed.path);
            removed.map_err(|error| self.fail("purge", error))?;
        }
        Ok(())
    }

    /// The longest payload that a record may have, in bytes: [`MAX_PAYLOAD_BYTES`], or less when
    /// the segments are small.
    pub(crate) fn max_payload_bytes(&self) -> usize {
        self.max_body_bytes() - RECORD_HEADER
    }

    /// Adds records to the frame being built, writing it whenever it is full. The writer thread
    /// stages many submissions, then writes them with one call to [`Log::write`].
    fn stage(&mut self, records: &[Record]) -> io::Result<()> {
        self.check_usable()?;

        let most = self.max_payload_bytes();
        if let Some(record) = records.iter().find(|record| record.payload.len() > most) {
            let got = record.payload.len();
            let text = format!("record of {got} bytes: expected at most {most}");
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }

        let body_max = BATCH_BYTES.min(self.max_body_bytes());
        for record in records {
            let body = self.frame.len() - FRAME_HEADER;
            if body > 0 && body + RECORD_HEADER + record.payload.len() > body_max {
                self.write()?;
            }
            frame::push(&mut self.frame, record);
            self.framed += 1;
        }
        Ok(())
    }

    /// Writes the frame being built, if there is anything in it.
    fn write(&mut self) -> io::Result<()> {
        self.check_usable()?;
        if self.frame.len() == FRAME_HEADER {
            return Ok(());
        }

        // With `fsync=always`, recovery relies on all earlier frames being durable. With another policy,
        // this call may sync nothing.
        self.sync()?;

        // A frame never spans segments.
        while self.frame.len() as u64 > self.active.bytes - self.end {
            self.change_segment().map_err(|error| self.fail("continue in the next", error))?;
            // With the seeded bug, we discard the frame.
            if self.options.bugs.has(Bug::LoseEntryAtSegmentEnd) {
                frame::begin(&mut self.frame);
                return Ok(());
            }
        }

        let place = FramePosition { segment: self.active.number, offset: self.end };
        frame::seal(&mut self.frame, place, self.sequence + 1, self.is_loose);
        self.active.write(&self.frame, self.end).map_err(|error| self.fail("write", error))?;

        self.unsynced = true;
        // Unless a sync reaches the disk first, we mark the next frame as loose. That tells
        // recovery that a missing earlier frame doesn't imply corruption.
        self.is_loose = true;
        self.sequence += 1;
        self.records += std::mem::take(&mut self.framed);
        self.end += self.frame.len() as u64;
        frame::begin(&mut self.frame);
        Ok(())
    }

    /// Switches to the next segment, waiting until it is ready, and starts preparing its successor.
    fn change_segment(&mut self) -> io::Result<()> {
        let next = match self.next.take() {
            Some(NextSegment::Ready(segment)) => segment,
            Some(NextSegment::Preparing(thread)) => thread
                .join()
                .unwrap_or_else(|_| Err(io::Error::other("the preparing thread panicked")))?,
            None => return Err(io::Error::other("no next segment was prepared")),
        };

        if self.is_loose && matches!(self.options.fsync, Fsync::Interval(_)) {
            // The old segment has unsynced frames, and later syncs cover only the new one. With `Always`,
            // the caller has just synced them, and with `Never` they stay unsynced.
            self.active.sync()?;
            self.is_loose = false;
        }

        let full = std::mem::replace(&mut self.active, next);
        self.closed.push_back(ClosedSegment {
            number: full.number,
            path: full.path,
            records: self.records,
            sequence: self.sequence,
        });
        self.end = PAGE_BYTES;

        self.prepare_next()
    }

    /// Starts a thread that creates the segment after the active one.
    fn prepare_next(&mut self) -> io::Result<()> {
        let disk = self.disk.clone();
        let dir = self.dir.clone();
        let identity = self.identity;
        let number = self.active.number + 1;
        let bytes = self.options.segment_bytes;

        let thread = thread::Builder::new()
            .name("log-segment".into())
            .spawn(move || Segment::create(&disk, &dir, identity, number, bytes))?;
        self.next = Some(NextSegment::Preparing(thread));
        Ok(())
    }

    fn max_body_bytes(&self) -> usize {
        MAX_FRAME_BODY.min((self.options.segment_bytes - PAGE_BYTES) as usize - FRAME_HEADER)
    }

    fn check_usable(&self) -> io::Result<()> {
        match &self.failed {
            None => Ok(()),
            Some(first) => {
                Err(io::Error::other(format!("the log is not used after an error: {first}")))
            }
        }
    }

    /// Records the first error with its context.
    fn fail(&mut self, action: &str, error: io::Error) -> io::Error {
        let path = self.active.path.display();
        let text = format!("cannot {action} segment {path} at byte {}: {error}", self.end);
        self.failed = Some(text.clone());
        io::Error::new(error.kind(), text)
    }
}

impl Drop for Log {
    /// Joins the background thread so that nothing writes to the directory after its lock is
    /// released.
    fn drop(&mut self) {
        if let Some(NextSegment::Preparing(thread)) = self.next.take() {
            // An error only affects an unused segment, which the next `open` recreates.
            let _ = thread.join();
        }
    }
}

/// Creates the directory if needed and locks it. The kernel releases the lock when the process
/// exits.
fn lock(disk: &Disk, dir: &Path) -> Result<Flock<fs::File>, LogError> {
    if !dir.is_dir() {
        fs::create_dir_all(dir).map_err(LogError::io("create", dir))?;
        let parent = parent(dir);
        disk.sync_dir(parent).map_err(LogError::io("sync", parent))?;
    }

    let path = dir.join("lock");
    let file = fs::File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path)
        .map_err(LogError::io("open", &path))?;

    Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, errno)| match errno {
        Errno::EWOULDBLOCK => LogError::Locked { dir: dir.to_owned() },
        errno => LogError::io("lock", path)(errno.into()),
    })
}
