//! File operations that can be made to fail, hang, and lose unsynced data. The bytes always go to
//! real files.
//!
//! By default a [`Disk`] only makes system calls. With faults, it reads `DIR/orders` before every
//! call, counts what it did in `DIR/report`, and keeps an undo journal of everything that is not
//! yet durable. A killed process loses nothing, as with a real page cache. If a power failure is
//! ordered, the next start undoes all or part of the journal.
//!
//! Only what Linux and POSIX guarantee counts as durable:
//!
//! - The bytes of a file, after its `fsync` or `fdatasync`.
//! - A new name, a rename or a removal, after the `fsync` of its directory.
//! - After a failed `fsync`, the pages count as clean: reads see the new bytes, and the next
//!   `fsync` succeeds without writing them (Rebello et al., "Can applications recover from fsync
//!   failures?", USENIX ATC 2020).

use std::fs;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};

mod extents;
mod faulty;
mod file_id;
mod journal;
mod json_file;
mod orders;
mod pending;
mod report;
pub mod testing;
#[cfg(test)]
mod tests;
mod undo;

pub use faulty::FaultyDisk;
pub use journal::{JOURNAL_FILE, KEPT_DIRECTORY};

/// The exit code of a node whose disk has failed: `EX_IOERR` of `sysexits.h`.
pub const EXIT_DISK_FAILED: u8 = 74;

/// The context of an error that must end the node with [`EXIT_DISK_FAILED`].
#[derive(Debug, thiserror::Error)]
#[error("cannot {0}")]
pub struct Failed(pub &'static str);

/// Cheap to clone. The default has no faults.
#[derive(Clone, Debug, Default)]
pub struct Disk(Option<Arc<FaultyDisk>>);

impl Disk {
    /// A disk without faults. Fails if the directory was last used with faults, because its journal
    /// would become wrong.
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

    /// A disk whose faults are controlled through the directory `orders`. An ordered power failure
    /// happens before this returns.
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

    /// Makes the names in a directory durable, which a sync of a file does not.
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

    /// Wraps an open file, so that the faults of this disk apply to it.
    fn wrap(&self, real: fs::File) -> File {
        File { real, faulty: self.0.clone() }
    }
}

/// The directory of a path; `.` for a bare name.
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

/// An open file of a [`Disk`].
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

    /// `fdatasync`.
    pub fn sync_data(&self) -> io::Result<()> {
        match &self.faulty {
            None => self.real.sync_data(),
            Some(faulty) => faulty.sync(&self.real, fs::File::sync_data),
        }
    }

    /// `fsync`.
    pub fn sync_all(&self) -> io::Result<()> {
        match &self.faulty {
            None => self.real.sync_all(),
            Some(faulty) => faulty.sync(&self.real, fs::File::sync_all),
        }
    }
}
