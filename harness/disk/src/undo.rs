//! Simulates a power failure on a real directory, by applying a [`Rollback`] to its files.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rustix::fs::{CWD, RenameFlags, XattrFlags, fremovexattr, fsetxattr, renameat_with};
use rustix::io::Errno;

use super::file_id::FileId;
use super::if_found;
use super::journal::Journal;
use super::loss::Loss;
use super::pending::{DirectoryChange, Event, Pending};
use super::rollback::{Contents, Rollback};

/// What a power failure did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Damage {
    /// The number of bytes rolled back.
    pub(super) bytes: u64,
    /// The files that lost bytes or their name.
    pub(super) files: BTreeSet<PathBuf>,
    /// The directory changes that were undone.
    pub(super) names: u64,
    /// The sectors whose last unsynced write survived.
    pub(super) kept_sectors: u64,
}

/// Simulates a power failure. If the process is killed partway through, the next process can safely
/// run this again.
pub(super) fn undo(journal: &mut Journal, data: &Path, loss: Loss) -> Result<Damage> {
    let mut rollback = Rollback::new(journal.pending(), loss);

    // We undo names first, so that we visit only the surviving files, under their surviving names.
    let mut damage = undo_names(&rollback, journal).context("cannot undo the directory changes")?;

    let mut files = BTreeMap::new();
    find_changed(data, journal.pending(), &mut files)
        .with_context(|| format!("cannot search {}", data.display()))?;

    // Inode numbers differ between runs, and a seed should not depend on them.
    for (path, file) in
        files.into_iter().map(|(file, path)| (path, file)).collect::<BTreeMap<_, _>>()
    {
        let lost_before = rollback.lost_bytes;
        let opened = fs::File::options().read(true).write(!path.is_dir()).open(&path);
        opened
            .and_then(|mut real| rollback.undo_file(journal.pending(), file, &mut real))
            .with_context(|| format!("cannot undo the changes of {}", path.display()))?;
        if rollback.lost_bytes > lost_before {
            damage.files.insert(path);
        }
    }

    journal.make_all_durable().context("cannot clear the undo journal")?;
    Ok(Damage { bytes: rollback.lost_bytes, kept_sectors: rollback.kept_sectors, ..damage })
}

/// Searches `path` recursively, and finds one name for each file with pending changes.
fn find_changed(
    path: &Path,
    pending: &Pending,
    found: &mut BTreeMap<FileId, PathBuf>,
) -> io::Result<()> {
    // A process outside the layer may be deleting files.
    let Some(metadata) = if_found(fs::metadata(path))? else { return Ok(()) };
    if pending.has_file(FileId::from(&metadata)) {
        found.insert(FileId::from(&metadata), path.into());
    }

    if metadata.is_dir() {
        for entry in if_found(fs::read_dir(path))?.into_iter().flatten() {
            let entry = entry?;
            let kind = entry.file_type()?;
            if (kind.is_dir() || kind.is_file()) && entry.file_name() != crate::KEPT_DIRECTORY {
                find_changed(&entry.path(), pending, found)?;
            }
        }
    }
    Ok(())
}

fn undo_names(rollback: &Rollback, journal: &mut Journal) -> io::Result<Damage> {
    let mut damage = Damage::default();

    // We journal each step, because repeating a step after a kill could hit a different file with
    // the same name.
    for change in rollback.lost_names(journal.pending()) {
        undo_directory_change(&change, journal)?;
        journal.write(Event::NamesReverted)?;

        damage.names += 1;
        if let DirectoryChange::Created { path } | DirectoryChange::Renamed { to: path, .. } =
            change
        {
            damage.files.insert(path.into());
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

/// Undoes a directory change, which the process may have only partly made.
fn undo_directory_change(change: &DirectoryChange, journal: &Journal) -> io::Result<()> {
    let inspect = |path: &OsString| if_found(fs::symlink_metadata(path));
    match change {
        DirectoryChange::Created { path } => match inspect(path)? {
            Some(found) if !found.is_dir() => fs::remove_file(path)?,
            // A process outside the layer may have put files into the directory.
            Some(_) if fs::read_dir(path)?.next().is_none() => fs::remove_dir(path)?,
            _ => {}
        },
        DirectoryChange::Removed { path, kept } => {
            if_found(fs::rename(journal.path_of(*kept), path))?;
        }
        DirectoryChange::Renamed { from, to, replaced } => {
            if inspect(from)?.is_none() {
                if_found(fs::rename(to, from))?;
            }
            if let Some(kept) = replaced {
                if_found(fs::rename(journal.path_of(*kept), to))?;
            }
        }
        DirectoryChange::Exchanged { from, to, moved } => {
            if inspect(to)?.is_some_and(|found| FileId::from(&found) == *moved) {
                renameat_with(CWD, from, CWD, to, RenameFlags::EXCHANGE)?;
            }
        }
    }
    Ok(())
}
