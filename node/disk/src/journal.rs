//! The undo journal of a data directory: the file `unsynced`, and the directory `unsynced.kept`
//! with the deleted files that a power failure would bring back.
//!
//! It stands for the dirty state of a kernel, so it must only outlive the process and is never
//! synced. An event is written before the change that it announces, or after the sync that it
//! confirms.
//!
//! ```text
//!  0  "SPLITUND"   8  version u32 little-endian
//! 12  events: length u32, crc32c u32 of the body; body: number and event in postcard
//! ```

use std::fs;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use nix::fcntl::{Flock, FlockArg};

use super::pending::{Event, Pending, UnlinkedFile};

const MAGIC: &[u8; 8] = b"SPLITUND";
const VERSION: u32 = 2;
const HEADER: u64 = 12;

/// At this size of the journal everything counts as written back, as with too many dirty pages
/// (`vm.dirty_background_ratio`). With `fsync=never` nothing else would limit it.
const WRITE_BACK_AT: u64 = 64 << 20;

/// The file is locked while it is open.
#[derive(Debug)]
pub(super) struct Journal {
    file: Flock<fs::File>,
    kept: PathBuf,
    end: u64,
    next: u64,
    next_kept: u64,
    pending: Pending,
}

/// The path of the journal in a data directory.
pub fn path_in(data: &Path) -> PathBuf {
    data.join("unsynced")
}

/// The path of the directory with the kept files.
pub fn kept_in(data: &Path) -> PathBuf {
    data.join("unsynced.kept")
}

impl Journal {
    /// Opens and locks the journal of a data directory, or creates it. The changes that earlier
    /// processes have left unsynced are pending again.
    pub(super) fn open(data: &Path) -> Result<Journal> {
        let kept = kept_in(data);
        fs::create_dir_all(&kept).with_context(|| format!("cannot create {}", kept.display()))?;

        let path = path_in(data);
        let context = || format!("cannot open {}", path.display());
        let file = open_locked(&path).with_context(context)?;
        let bytes = fs::read(&path).with_context(context)?;
        let mut journal =
            Journal { file, kept, end: HEADER, next: 1, next_kept: 1, pending: Pending::default() };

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
        Ok(journal)
    }

    /// Reads the events of earlier processes. An incomplete last event announced a change that
    /// never happened.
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

    pub(super) fn path_of(&self, kept: UnlinkedFile) -> PathBuf {
        self.kept.join(kept.number.to_string())
    }

    /// Reserves a number for a file that is about to be unlinked.
    pub(super) fn keep(&self, inode: u64) -> UnlinkedFile {
        UnlinkedFile { number: self.next_kept, inode }
    }

    /// Appends an event and applies it to the pending changes.
    pub(super) fn write(&mut self, event: Event) -> io::Result<()> {
        let frame = encode(self.next, &event);
        self.file.write_all_at(&frame, self.end)?;
        self.end += frame.len() as u64;

        let is_write_back = matches!(event, Event::WrittenBack { .. });
        for kept in self.apply(event) {
            // An earlier process may have removed it just before it was killed.
            forget(&self.path_of(kept))?;
        }

        if self.pending.is_empty() {
            self.clear()
        } else if self.end > WRITE_BACK_AT && !is_write_back {
            self.write(Event::WrittenBack { upto: self.next })
        } else {
            Ok(())
        }
    }

    /// Deletes the kept files that were not restored.
    pub(super) fn forget_kept(&self) -> io::Result<()> {
        for entry in fs::read_dir(&self.kept)? {
            forget(&entry?.path())?;
        }
        Ok(())
    }

    /// Empties the journal.
    pub(super) fn clear(&mut self) -> io::Result<()> {
        self.pending = Pending::default();
        self.end = HEADER;
        self.file.set_len(HEADER)
    }

    /// Gives an event the next number and applies it. Returns the kept files that can now be
    /// deleted.
    fn apply(&mut self, event: Event) -> Vec<UnlinkedFile> {
        if let Event::Names(change) = &event
            && let Some(kept) = change.kept()
        {
            self.next_kept = self.next_kept.max(kept.number + 1);
        }

        let number = self.next;
        self.next += 1;
        self.pending.apply(number, event)
    }
}

/// Opens or creates a file. Fails if it is locked already.
fn open_locked(path: &Path) -> io::Result<Flock<fs::File>> {
    let mut options = fs::File::options();
    options.read(true).write(true).create(true).truncate(false);
    let file = options.open(path)?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, errno)| io::Error::from(errno))
}

/// Deletes a kept file or directory, if it still exists.
fn forget(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// An event that was read from the journal.
struct StoredEvent {
    number: u64,
    event: Event,
    /// The bytes that it takes in the file.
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

/// Parses the first event. `None` at the end or if it is incomplete.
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
