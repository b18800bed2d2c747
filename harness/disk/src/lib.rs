//! File operations that can be made to fail, hang or lose unsynced data. The bytes always go to
//! real files.
//!
//! By default, a [`Disk`] just makes system calls. With faults enabled, it reads its instructions
//! from `DIR/orders` before every call, counts the injected faults in `DIR/report`, and keeps an
//! undo journal of everything that isn't durable yet. Killing the process loses nothing, as with a
//! real page cache. If the orders call for a power failure, the next start rolls back all or part
//! of the journal.
//!
//! For example, a node writes `a` to its log, syncs, appends `b` and is killed. After a plain
//! restart, the log holds `ab`. If the harness orders a power failure before the restart, the log
//! holds only `a`.
//!
//! There is one model of what a crash leaves behind: `pending` knows what is durable, `loss` lists
//! what a crash can lose, and `rollback` undoes it. [`FaultyDisk`] applies that model to real files,
//! and [`memory`] to a recording.
//!
//! A [`Disk`] treats data as durable only when Linux and POSIX guarantee it:
//!
//! - A file's bytes are durable after `fsync` or `fdatasync` on the file.
//! - A new name, a rename or a removal is durable after `fsync` on its directory.
//! - After a failed `fsync`, the pages count as clean: reads see the new bytes, and the next
//!   `fsync` succeeds without writing them (Rebello et al., "Can applications recover from fsync
//!   failures?", USENIX ATC 2020).

use std::fs;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};

pub mod damage;
mod extents;
mod faulty;
mod file_id;
mod journal;
mod json_file;
mod loss;
pub mod memory;
pub mod nofollow;
mod orders;
mod pending;
mod report;
mod rollback;
pub mod testing;
#[cfg(test)]
mod tests;
mod undo;

pub use extents::is_zeros;
pub use faulty::FaultyDisk;
pub use file_id::FileId;
pub use journal::{JOURNAL_FILE, KEPT_DIRECTORY};
pub use loss::{FileLoss, Loss};
pub use pending::SyncCall;

/// The exit code for a node whose disk failed: `EX_IOERR` in `sysexits.h`.
pub const EXIT_DISK_FAILED: u8 = 74;

/// Error context that tells the node to exit with [`EXIT_DISK_FAILED`].
#[derive(Debug, thiserror::Error)]
#[error("cannot {0}")]
pub struct Failed(pub &'static str);

/// A handle for file operations, cheap to clone. The default disk has no faults.
#[derive(Clone, Debug, Default)]
pub struct Disk(Option<Arc<FaultyDisk>>);

impl Disk {
    /// Returns a disk without faults. Fails if the directory was last used with faults, because
    /// unjournaled writes would invalidate its undo journal.
    pub fn sound(data: &Path) -> Result<Disk> {
        let journal = data.join(JOURNAL_FILE);
        ensure!(
            !journal.exists(),
            "{} exists: expected --disk-faults, because this data directory was last used with it; \
             help: add --disk-faults, or delete that file to keep the data that was not synced",
            journal.display()
        );
        Ok(Disk(None))
    }

    /// Returns a disk whose faults are controlled through the directory `orders`. If the orders
    /// call for a power failure, it is simulated before this returns.
    pub fn faulty(orders: &Path, data: &Path) -> Result<Disk> {
        let faulty = FaultyDisk::open(orders, data)
            .with_context(|| format!("--disk-faults {}", orders.display()))?;
        tracing::warn!(
            "FAULTY DISK: the disk faults of this node are controlled by {}",
            orders.display()
        );
        Ok(Disk(Some(Arc::new(faulty))))
    }

    /// Creates or replaces a file, for reading and writing.
    pub fn create(&self, path: &Path) -> io::Result<File> {
        match &self.0 {
            None => open_options().create(true).truncate(true).open(path).map(File::from),
            Some(faulty) => Ok(self.wrap(faulty.create(path)?)),
        }
    }

    /// Opens an existing file for reading and writing.
    pub fn open(&self, path: &Path) -> io::Result<File> {
        Ok(self.wrap(open_options().open(path)?))
    }

    /// Renames a file within its directory, replacing any file with the new name.
    pub fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        match &self.0 {
            None => fs::rename(from, to),
            Some(faulty) => faulty.rename(from, to),
        }
    }

    /// Removes a file.
    pub fn remove(&self, path: &Path) -> io::Result<()> {
        match &self.0 {
            None => fs::remove_file(path),
            Some(faulty) => faulty.remove(path),
        }
    }

    /// Makes a directory's entries durable. Syncing a file doesn't make its name durable.
    pub fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        match &self.0 {
            None => fs::File::open(dir)?.sync_all(),
            Some(faulty) => faulty.sync_dir(dir),
        }
    }

    /// Replaces a file atomically and durably with the concatenated parts.
    pub fn replace(&self, path: &Path, parts: &[&[u8]]) -> io::Result<()> {
        let unfinished: PathBuf = path.with_extension("tmp");
        let file = self.create(&unfinished)?;

        let mut at = 0;
        for part in parts {
            file.write_all_at(part, at)?;
            at += part.len() as u64;
        }
        file.sync_all()?;

        self.rename(&unfinished, path)?;
        self.sync_dir(parent(path))
    }

    /// Wraps an open file, so that this disk's faults apply to it.
    fn wrap(&self, real: fs::File) -> File {
        File { real, faulty: self.0.clone() }
    }
}

/// Returns a path's parent directory, or `.` for a bare name.
pub fn parent(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn open_options() -> fs::OpenOptions {
    let mut options = fs::File::options();
    options.read(true).write(true);
    options
}

/// An open file on a [`Disk`].
#[derive(Debug)]
pub struct File {
    real: fs::File,
    faulty: Option<Arc<FaultyDisk>>,
}

impl From<fs::File> for File {
    fn from(real: fs::File) -> Self {
        File { real, faulty: None }
    }
}

impl File {
    /// Writes all bytes at an offset.
    pub fn write_all_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        match &self.faulty {
            None => self.real.write_all_at(bytes, at),
            Some(faulty) => faulty.write(&self.real, bytes, at),
        }
    }

    /// Fills a buffer from an offset.
    pub fn read_exact_at(&self, buffer: &mut [u8], at: u64) -> io::Result<()> {
        self.real.read_exact_at(buffer, at)
    }

    /// The length in bytes.
    #[expect(clippy::len_without_is_empty, reason = "as `std::fs::Metadata::len`")]
    pub fn len(&self) -> io::Result<u64> {
        Ok(self.real.metadata()?.len())
    }

    /// Syncs the file's data with `fdatasync`.
    pub fn sync_data(&self) -> io::Result<()> {
        match &self.faulty {
            None => self.real.sync_data(),
            Some(faulty) => faulty.sync(&self.real, fs::File::sync_data),
        }
    }

    /// Syncs the file's data and metadata with `fsync`.
    pub fn sync_all(&self) -> io::Result<()> {
        match &self.faulty {
            None => self.real.sync_all(),
            Some(faulty) => faulty.sync(&self.real, fs::File::sync_all),
        }
    }
}
