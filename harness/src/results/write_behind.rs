//! A file that is written behind its writers: they add to memory, and a thread of its own hands that
//! to the operating system.
//!
//! A disk that stalls must not pass for a slow store, and whoever waits for the harness's own disk
//! sends or reads late. The history and the events of a run are written this way.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread::{self, Thread};
use std::time::Duration;

/// Time between two hand-overs to the operating system: what a killed harness loses at most, and how
/// late the live check sees what happened.
const INTERVAL: Duration = Duration::from_millis(250);

/// How much may wait to be written: ten seconds of the greatest rate that a suite may ask for. A disk
/// that stalls for longer is a broken one.
const WAITING_MAX: usize = 256 << 20;

/// A file that takes what is written to it without waiting for the disk. Cheap to clone.
///
/// A write fails once the disk has refused an earlier one, and nothing is written after that.
#[derive(Clone, Debug)]
pub(crate) struct WriteBehind {
    file: Arc<Behind>,
    thread: Thread,
}

#[derive(Debug)]
struct Behind {
    waiting: Mutex<Waiting>,
    /// Locked before `waiting`, and while the disk works.
    disk: Mutex<Disk>,
}

#[derive(Debug, Default)]
struct Waiting {
    bytes: Vec<u8>,
    /// Why the disk takes no more.
    refused: Option<io::Error>,
}

#[derive(Debug)]
struct Disk {
    file: File,
    /// What is being written. Its room is used again for what waits next.
    bytes: Vec<u8>,
}

impl WriteBehind {
    /// Opens a file for writing.
    ///
    /// # Errors
    ///
    /// When it cannot be created.
    pub(crate) fn create(path: &Path) -> io::Result<WriteBehind> {
        let mut options = File::options();
        options.write(true).create(true).truncate(true).custom_flags(nix::libc::O_NOFOLLOW);
        let disk = Disk { file: options.open(path)?, bytes: Vec::new() };
        let file = Arc::new(Behind { waiting: Mutex::default(), disk: Mutex::new(disk) });
        let written = Arc::downgrade(&file);
        let writer = thread::Builder::new().name("write-behind".to_string()).spawn(move || {
            // It ends when nobody can write any more.
            while let Some(file) = written.upgrade() {
                file.write_waiting();
                drop(file);
                thread::park_timeout(INTERVAL);
            }
        })?;
        Ok(WriteBehind { file, thread: writer.thread().clone() })
    }

    /// Has what waits written now, without waiting for it.
    pub(crate) fn hurry(&self) {
        self.thread.unpark();
    }
}

impl Write for WriteBehind {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut waiting = self.file.waiting.lock().expect("no holder of this lock panics");
        if waiting.refused.is_none() && waiting.bytes.len() + bytes.len() > WAITING_MAX {
            let what = format!("the disk stalls: {} MiB wait to be written", WAITING_MAX >> 20);
            waiting.refused = Some(io::Error::new(io::ErrorKind::TimedOut, what));
        }
        if let Some(refused) = &waiting.refused {
            return Err(again(refused));
        }
        waiting.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    /// Waits until everything is handed to the operating system.
    fn flush(&mut self) -> io::Result<()> {
        self.file.write_waiting();
        let waiting = self.file.waiting.lock().expect("no holder of this lock panics");
        waiting.refused.as_ref().map_or(Ok(()), |refused| Err(again(refused)))
    }
}

impl Drop for Behind {
    /// Whoever gives up a file leaves what was written to it.
    fn drop(&mut self) {
        self.write_waiting();
    }
}

impl Behind {
    fn write_waiting(&self) {
        let mut disk = self.disk.lock().expect("no holder of this lock panics");
        let Disk { file, bytes } = &mut *disk;
        {
            let mut waiting = self.waiting.lock().expect("no holder of this lock panics");
            if waiting.refused.is_some() {
                return;
            }
            std::mem::swap(&mut waiting.bytes, bytes);
        }
        let written = file.write_all(bytes);
        bytes.clear();
        if let Err(error) = written {
            let mut waiting = self.waiting.lock().expect("no holder of this lock panics");
            waiting.refused.get_or_insert(error);
        }
    }
}

/// An error that is told to each who asks.
fn again(error: &io::Error) -> io::Error {
    match error.raw_os_error() {
        Some(code) => io::Error::from_raw_os_error(code),
        None => io::Error::new(error.kind(), error.to_string()),
    }
}
