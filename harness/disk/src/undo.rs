//! Simulates a power failure on a real directory, by applying a [`Rollback`] to its files.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rustix::fs::{XattrFlags, fremovexattr, fsetxattr};
use rustix::io::Errno;

use super::damage::Losses;
use super::file_id::FileId;
use super::if_found;
use super::journal::Journal;
use super::loss::Loss;
use super::nofollow::{Access, Dir, Entry};
use super::pending::{DirectoryChange, Event, Pending};
use super::rollback::{Contents, Rollback};

/// What a power failure did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Damage {
    /// The number of bytes rolled back.
    pub(super) bytes: u64,
    /// The files that lost bytes or their name, relative to the data directory.
    pub(super) files: Losses,
    /// The directory changes that were undone.
    pub(super) names: u64,
    /// The sectors whose last unsynced write survived.
    pub(super) kept_sectors: u64,
}

/// Simulates a power failure. If the process is killed partway through, the next process can safely
/// run this again.
pub(super) fn undo(journal: &mut Journal, loss: Loss) -> Result<Damage> {
    let mut rollback = Rollback::new(journal.pending(), loss);

    // We undo names first, so that we visit only the surviving files, under their surviving names.
    let mut damage = undo_names(&rollback, journal).context("cannot undo the directory changes")?;

    let mut files = BTreeMap::new();
    find_changed(journal.data(), Path::new(""), journal.pending(), &mut files)
        .context("cannot search the data directory")?;

    // Inode numbers differ between runs, and a seed should not depend on them.
    for (path, file) in
        files.into_iter().map(|(file, path)| (path, file)).collect::<BTreeMap<_, _>>()
    {
        let lost_before = rollback.lost_bytes;
        let ranges = open(journal.data(), &path)
            .and_then(|mut real| rollback.undo_file(journal.pending(), file, &mut real))
            .with_context(|| format!("cannot undo the changes of {}", path.display()))?;
        if rollback.lost_bytes > lost_before {
            damage.files.insert(path, ranges);
        }
    }

    journal.make_all_durable().context("cannot clear the undo journal")?;
    Ok(Damage { bytes: rollback.lost_bytes, kept_sectors: rollback.kept_sectors, ..damage })
}

/// Opens a directory for reading, or a file for writing.
fn open(data: &Dir, path: &Path) -> io::Result<fs::File> {
    match data.dir(path) {
        Ok(directory) => directory.as_file().try_clone(),
        Err(_) => data.file(path, Access::UpdateLinked),
    }
}

/// Searches the directory at `path` recursively, and finds one name for each file with pending
/// changes.
fn find_changed(
    directory: &Dir,
    path: &Path,
    pending: &Pending,
    found: &mut BTreeMap<FileId, PathBuf>,
) -> io::Result<()> {
    let own = FileId::from(&directory.as_file().metadata()?);
    if pending.has_file(own) {
        found.insert(own, path.into());
    }

    // A process outside the layer may be deleting files.
    for (name, kind) in if_found(directory.list())?.unwrap_or_default() {
        if kind.is_dir() && name != crate::KEPT_DIRECTORY {
            if let Some(inner) = if_found(directory.dir(&name))? {
                find_changed(&inner, &path.join(name), pending, found)?;
            }
        } else if kind.is_file()
            && let Some(metadata) = if_found(directory.entry(&name)?.metadata())?
            && pending.has_file(FileId::from(&metadata))
        {
            found.insert(FileId::from(&metadata), path.join(name));
        }
    }
    Ok(())
}

fn undo_names(rollback: &Rollback, journal: &mut Journal) -> io::Result<Damage> {
    let mut damage = Damage::default();

    // We journal each step, because repeating a step after a kill could hit a different file with
    // the same name.
    for change in rollback.lost_names(journal.pending()) {
        if_found(undo_directory_change(&change, journal))?;
        journal.write(Event::NamesReverted)?;

        damage.names += 1;
        if let DirectoryChange::Created { path } | DirectoryChange::Renamed { to: path, .. } =
            change
        {
            damage.files.insert(journal.relative(path.as_ref())?.into(), Vec::new());
        }
    }
    Ok(damage)
}

impl Contents for fs::File {
    fn length(&self) -> io::Result<u64> {
        Ok(self.metadata()?.len())
    }

    fn resize(&mut self, length: u64) -> io::Result<()> {
        self.set_len(length)
    }

    fn read(&self, buffer: &mut [u8], at: u64) -> io::Result<()> {
        self.read_exact_at(buffer, at)
    }

    fn write(&mut self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.write_all_at(bytes, at)
    }

    fn set_attribute(&mut self, name: &OsStr, value: Option<&[u8]>) -> io::Result<()> {
        let result = match value {
            Some(value) => fsetxattr(self, name, value, XattrFlags::empty()),
            None => fremovexattr(self, name),
        };
        match result {
            // The original change failed, so there is nothing to undo.
            Err(Errno::NODATA | Errno::PERM | Errno::OPNOTSUPP) => Ok(()),
            result => Ok(result?),
        }
    }
}

/// Undoes a directory change, which the process may have only partly made. Fails with `NotFound`
/// if there is nothing left to undo.
fn undo_directory_change(change: &DirectoryChange, journal: &Journal) -> io::Result<()> {
    match change {
        DirectoryChange::Created { path } => remove_created(&journal.locate(path)?),
        DirectoryChange::Removed { path, kept } => {
            journal.kept_entry(*kept)?.rename(&journal.locate(path)?)
        }
        DirectoryChange::Renamed { from, to, replaced } => {
            let to = journal.locate(to)?;
            if let Some(from) = if_found(journal.locate(from))?
                && if_found(from.metadata())?.is_none()
            {
                if_found(to.rename(&from))?;
            }
            replaced.map_or(Ok(()), |kept| journal.kept_entry(kept)?.rename(&to))
        }
        DirectoryChange::Exchanged { from, to, moved } => {
            let to = journal.locate(to)?;
            if FileId::from(&to.metadata()?) == *moved {
                to.exchange(&journal.locate(from)?)?;
            }
            Ok(())
        }
    }
}

fn remove_created(entry: &Entry) -> io::Result<()> {
    if !entry.metadata()?.is_dir() {
        return fs::remove_file(entry.path());
    }

    // A process outside the layer may have put files into the directory.
    if entry.dir()?.list()?.is_empty() { fs::remove_dir(entry.path()) } else { Ok(()) }
}
