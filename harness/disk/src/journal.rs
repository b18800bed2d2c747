//! A data directory's undo journal, which remembers how to roll back unsynced changes. It consists
//! of an event file, and a directory holding the deleted files that a power failure would bring
//! back.
//!
//! The journal stands in for the kernel's dirty state. It only has to outlive the process, so we
//! never sync it. We log a change before making it, and a sync after it completes. For example,
//! overwriting `abc` with `xyz` first logs a `Writes` event that holds `abc`. A power failure
//! restores those bytes, unless a `Synced` event for the file follows.
//!
//! The store can write to its data directory, so it could forge a journal. We therefore resolve
//! every path through [`Journal::locate`], which never leaves that directory.
//!
//! ```text
//!  0  "SPLITUND"   8  version u32 little-endian
//! 12  events: length u32, crc32c u32 of the body; body: number and event in postcard
//! ```

use std::fs;
use std::io::{self, Read as _};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use nix::fcntl::{Flock, FlockArg};

use super::file_id::FileId;
use super::if_found;
use super::nofollow::{Access, Dir, Entry};
use super::pending::{Event, KeptLink, PAGE, Pending};

/// The journal's file name in a data directory.
pub const JOURNAL_FILE: &str = "splitbrain-unsynced";

/// The directory, next to the journal, that keeps deleted files until their removal is durable.
pub const KEPT_DIRECTORY: &str = "splitbrain-unsynced.kept";

const MAGIC: &[u8; 8] = b"SPLITUND";
const VERSION: u32 = 4;
const HEADER: u64 = 12;

/// Once the journal reaches this size, we treat everything as written back, like a kernel with too
/// many dirty pages (`vm.dirty_background_ratio`). With `fsync=never`, the journal would otherwise
/// grow forever.
pub(super) const SIZE_MAX: u64 = 64 << 20;

/// The estimated memory use per event and per written page, on top of the bytes in the journal
/// file.
const OVERHEAD: u64 = 256;

/// When nothing is pending, we clear the journal only if it has reached this size, because
/// truncating it after every sync is slow.
const CLEARED_AT: u64 = 1 << 20;

/// An open undo journal. It holds a lock on its file.
#[derive(Debug)]
pub(super) struct Journal {
    file: Flock<fs::File>,
    /// The data directory, and its absolute path.
    data: Dir,
    root: PathBuf,
    kept: Dir,
    end: u64,
    next: u64,
    /// The total [`OVERHEAD`] for all events.
    overhead: u64,
    pending: Pending,
}

impl Journal {
    /// Opens or creates a data directory's journal, and locks it. Changes that earlier processes
    /// left unsynced become pending again.
    pub(super) fn open(root: &Path) -> Result<Journal> {
        let data = Dir::open(root).with_context(|| format!("cannot open {}", root.display()))?;
        let kept = open_kept(&data)
            .with_context(|| format!("cannot create {}", root.join(KEPT_DIRECTORY).display()))?;

        let path = root.join(JOURNAL_FILE);
        let context = || format!("cannot open {}", path.display());
        let mut file = open_locked(&data).with_context(context)?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).with_context(context)?;

        let mut journal = Journal {
            file,
            data,
            root: root.into(),
            kept,
            end: HEADER,
            next: 1,
            overhead: 0,
            pending: Pending::default(),
        };

        let expected_header = [&MAGIC[..], &VERSION.to_le_bytes()].concat();
        if bytes.is_empty() {
            journal.file.write_all_at(&expected_header, 0).with_context(context)?;
            return Ok(journal);
        }

        let header = bytes.get(..HEADER as usize).unwrap_or(&bytes);
        ensure!(
            header == expected_header,
            "{}: expected an undo journal of version {VERSION}, got {header:?}",
            path.display()
        );
        journal.replay(&bytes);

        // Event numbering may start over, and a link left behind by a killed process would then
        // collide with a new one.
        if journal.pending.is_empty() {
            journal.make_all_durable().with_context(context)?;
        }
        Ok(journal)
    }

    /// Replays the events that earlier processes logged. We ignore an incomplete last event, since
    /// its change never happened.
    fn replay(&mut self, bytes: &[u8]) {
        let mut rest = &bytes[HEADER as usize..];
        while let Some(StoredEvent { number, event, size }) = parse(rest) {
            rest = &rest[size..];
            self.end += size as u64;
            self.next = number;
            self.apply(event);
        }
    }

    pub(super) fn pending(&self) -> &Pending {
        &self.pending
    }

    pub(super) fn next(&self) -> u64 {
        self.next
    }

    /// Estimates the memory, in bytes, used by the events logged since the journal was last
    /// cleared.
    pub(super) fn size(&self) -> u64 {
        self.end + self.overhead
    }

    pub(super) fn data(&self) -> &Dir {
        &self.data
    }

    /// Returns an absolute path relative to the data directory. Fails if it lies elsewhere.
    pub(super) fn relative<'a>(&self, path: &'a Path) -> io::Result<&'a Path> {
        path.strip_prefix(&self.root).map_err(|_| {
            io::Error::other(format!("{} is outside {}", path.display(), self.root.display()))
        })
    }

    /// Resolves an absolute path. Fails if it lies outside the data directory, or if it leads
    /// through `..` or a symbolic link.
    pub(super) fn locate(&self, path: impl AsRef<Path>) -> io::Result<Entry> {
        self.data.entry(self.relative(path.as_ref())?)
    }

    pub(super) fn kept_entry(&self, kept: KeptLink) -> io::Result<Entry> {
        self.kept.entry(kept.number.to_string())
    }

    /// Appends an event and applies it to the pending changes.
    pub(super) fn write(&mut self, event: Event) -> io::Result<()> {
        let frame = encode(self.next, &event);
        self.file.write_all_at(&frame, self.end)?;
        self.end += frame.len() as u64;

        for kept in self.apply(event) {
            if remove_link(&self.kept_entry(kept)?)? {
                self.forget_file(kept.file)?;
            }
        }

        if self.pending.is_empty() && self.end > CLEARED_AT { self.clear() } else { Ok(()) }
    }

    /// Drops a deleted file's pending changes.
    pub(super) fn forget_file(&mut self, file: FileId) -> io::Result<()> {
        if self.pending.has_file(file) { self.write(Event::Deleted { file }) } else { Ok(()) }
    }

    /// Drops all pending changes, and the files that were kept for them.
    pub(super) fn make_all_durable(&mut self) -> io::Result<()> {
        self.clear()?;
        for (name, _) in self.kept.list()? {
            remove_link(&self.kept.entry(name)?)?;
        }
        Ok(())
    }

    fn clear(&mut self) -> io::Result<()> {
        self.pending = Pending::default();
        self.end = HEADER;
        self.overhead = 0;
        self.file.set_len(HEADER)
    }

    /// Gives an event the next number and applies it. Returns the kept links that can now be removed.
    fn apply(&mut self, event: Event) -> Vec<KeptLink> {
        let pages = if let Event::Writes { bytes, .. } = event { bytes / PAGE } else { 0 };
        self.overhead += OVERHEAD * (1 + pages);

        let number = self.next;
        self.next += 1;
        self.pending.apply(number, event)
    }
}

/// Opens or creates the directory for kept links, which only its owner may enter.
fn open_kept(data: &Dir) -> io::Result<Dir> {
    match fs::DirBuilder::new().mode(0o700).create(data.entry(KEPT_DIRECTORY)?.path()) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => data.dir(KEPT_DIRECTORY),
    }
}

/// Opens or creates the journal's file. Fails if it is locked already.
fn open_locked(data: &Dir) -> io::Result<Flock<fs::File>> {
    let file = data.file(JOURNAL_FILE, Access::UpdatePrivate)?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, errno)| io::Error::from(errno))
}

/// Removes a kept link, if it exists. Returns whether it was the file's last link.
fn remove_link(link: &Entry) -> io::Result<bool> {
    match if_found(link.metadata())? {
        Some(found) if found.is_dir() => fs::remove_dir(link.path()).map(|()| true),
        Some(found) => fs::remove_file(link.path()).map(|()| found.nlink() == 1),
        None => Ok(false),
    }
}

/// An event read back from the journal.
struct StoredEvent {
    number: u64,
    event: Event,
    /// The event's size in the file, in bytes.
    size: usize,
}

/// Encodes an event with its length and checksum.
fn encode(number: u64, event: &Event) -> Vec<u8> {
    let body = postcard::to_allocvec(&(number, event)).expect("plain data encodes");

    let mut frame = Vec::with_capacity(8 + body.len());
    frame.extend_from_slice(&(body.len() as u32).to_le_bytes());
    frame.extend_from_slice(&crc32c::crc32c(&body).to_le_bytes());
    frame.extend_from_slice(&body);
    frame
}

/// Parses the first event. Returns `None` if there is none, or if it is incomplete.
fn parse(bytes: &[u8]) -> Option<StoredEvent> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    let (checksum, rest) = rest.split_first_chunk::<4>()?;
    let body = rest.get(..u32::from_le_bytes(*length) as usize)?;
    if crc32c::crc32c(body) != u32::from_le_bytes(*checksum) {
        return None;
    }

    let (number, event) = postcard::from_bytes(body).ok()?;
    Some(StoredEvent { number, event, size: 8 + body.len() })
}
