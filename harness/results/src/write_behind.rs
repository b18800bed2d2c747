//! A buffered file that's written to disk by a background thread.
//!
//! We write the history and events this way, because a stall on the harness's own disk must not
//! look like a slow store. For example, if the disk stalls for 2 s, clients keep appending to the
//! buffer at full speed, and the thread catches up afterwards. The thread also masks secrets, so the
//! file never holds one.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, Thread};
use std::time::Duration;

use parking_lot::Mutex;

use super::secret::Masker;

/// How often we write to disk. This bounds both how much a killed harness loses and how far the
/// live check lags.
const INTERVAL: Duration = Duration::from_millis(250);

/// The maximum buffer size in bytes: enough for ten seconds at the highest rate that a suite may
/// set.
const WAITING_MAX: usize = 256 << 20;

/// A writer that never waits for the disk. Clones share the file.
///
/// Once a disk write fails, all later writes fail too.
#[derive(Clone, Debug)]
pub struct WriteBehind {
    file: Arc<Shared>,
    thread: Thread,
}

#[derive(Debug)]
struct Shared {
    waiting: Mutex<Buffer>,
    /// Locked before `waiting`, and held during a write to disk.
    disk: Mutex<Disk>,
}

#[derive(Debug, Default)]
struct Buffer {
    bytes: Vec<u8>,
    /// The first disk write error.
    failure: Option<io::Error>,
}

#[derive(Debug)]
struct Disk {
    file: File,
    masker: Masker,
    /// The bytes being written. Swapped with the buffer, to reuse the allocation.
    bytes: Vec<u8>,
}

impl WriteBehind {
    /// Creates or truncates the file, without following a link.
    pub fn create(path: &Path) -> io::Result<WriteBehind> {
        let mut options = File::options();
        options.write(true).create(true).truncate(true).custom_flags(nix::libc::O_NOFOLLOW);
        let disk =
            Disk { file: options.open(path)?, masker: Masker::for_records(), bytes: Vec::new() };
        let file = Arc::new(Shared { waiting: Mutex::default(), disk: Mutex::new(disk) });

        let weak = Arc::downgrade(&file);
        let writer = thread::Builder::new().name("write-behind".to_string()).spawn(move || {
            // The thread ends when the last writer is dropped.
            while let Some(file) = weak.upgrade() {
                file.write_waiting();
                drop(file);
                thread::park_timeout(INTERVAL);
            }
        })?;
        Ok(WriteBehind { file, thread: writer.thread().clone() })
    }

    /// Starts a write to disk now, without waiting for it.
    pub fn hurry(&self) {
        self.thread.unpark();
    }
}

impl Write for WriteBehind {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut waiting = self.file.waiting.lock();
        if waiting.failure.is_none() && waiting.bytes.len() + bytes.len() > WAITING_MAX {
            let what =
                format!("the disk is stalled: {} MiB are waiting to be written", WAITING_MAX >> 20);
            waiting.failure = Some(io::Error::new(io::ErrorKind::TimedOut, what));
        }
        if let Some(failure) = &waiting.failure {
            return Err(clone_error(failure));
        }

        waiting.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    /// Waits until everything is handed to the operating system.
    fn flush(&mut self) -> io::Result<()> {
        self.file.write_waiting();
        let waiting = self.file.waiting.lock();
        waiting.failure.as_ref().map_or(Ok(()), |failure| Err(clone_error(failure)))
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.write_waiting();
        let Disk { file, masker, .. } = self.disk.get_mut();
        file.write_all(&masker.finish()).ok();
    }
}

impl Shared {
    /// Writes the buffer to disk. Writers can fill it again meanwhile.
    fn write_waiting(&self) {
        let mut disk = self.disk.lock();
        let Disk { file, masker, bytes } = &mut *disk;
        {
            let mut waiting = self.waiting.lock();
            if waiting.failure.is_some() {
                return;
            }
            std::mem::swap(&mut waiting.bytes, bytes);
        }

        let written = file.write_all(&masker.push(bytes));
        bytes.clear();
        if let Err(error) = written {
            self.waiting.lock().failure.get_or_insert(error);
        }
    }
}

/// `io::Error` is not `Clone`, but every writer must get the error.
fn clone_error(error: &io::Error) -> io::Error {
    match error.raw_os_error() {
        Some(code) => io::Error::from_raw_os_error(code),
        None => io::Error::new(error.kind(), error.to_string()),
    }
}
