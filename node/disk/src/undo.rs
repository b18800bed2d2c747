//! Simulates a power failure by undoing all or part of the pending changes.
//!
//! In a torn failure, some changes have already reached the disk. Each 512-byte sector keeps a
//! random prefix of its writes. File systems journal directory changes in order, so a prefix of
//! those survives too. A length change either survives entirely or is lost.
//!
//! For example, after unsynced writes A and then B to the same sector, that sector may hold both
//! writes, only A, or neither, but never only B. The next sector makes its own choice.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rand::RngExt;
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::SeedableRng;
use rustix::fs::{CWD, RenameFlags, XattrFlags, fremovexattr, fsetxattr, renameat_with};
use rustix::io::Errno;

use super::file_id::FileId;
use super::if_found;
use super::journal::Journal;
use super::orders::PowerCut;
use super::pending::{DirectoryChange, Event, FileChange, PageWrite, Pending};

/// A drive writes a sector atomically.
const SECTOR: u64 = 512;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Loss {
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
pub(super) fn undo(journal: &mut Journal, data: &Path, cut: PowerCut) -> Result<Loss> {
    let mut rollback = Rollback {
        rng: cut.torn.map(Xoshiro256PlusPlus::seed_from_u64),
        only_contents: cut.only_contents,
        settled: BTreeSet::new(),
        loss: Loss::default(),
    };

    // We undo names first, so that we visit only the surviving files, under their surviving names.
    rollback.undo_names(journal).context("cannot undo the directory changes")?;

    let mut files = BTreeMap::new();
    find_changed(data, journal.pending(), &mut files)
        .with_context(|| format!("cannot search {}", data.display()))?;

    // Inode numbers differ between runs, and a seed should not depend on them.
    for (path, file) in BTreeMap::from_iter(files.into_iter().map(|(file, path)| (path, file))) {
        let lost_before = rollback.loss.bytes;
        rollback
            .undo_file(&path, journal.pending().changes(file))
            .with_context(|| format!("cannot undo the changes of {}", path.display()))?;
        if rollback.loss.bytes > lost_before {
            rollback.loss.files.insert(path);
        }
    }

    journal.make_all_durable().context("cannot clear the undo journal")?;
    Ok(rollback.loss)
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

/// A part of a file that reaches the disk atomically.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FilePart {
    Sector(u64),
    /// The length and the extended attributes.
    Inode,
}

/// Visits the pending changes, newest first, and undoes those that do not survive.
struct Rollback {
    /// Selects the changes that survive; `None` if none do.
    rng: Option<Xoshiro256PlusPlus>,
    /// Whether all names and lengths survive.
    only_contents: bool,
    /// The parts of the current file where a change survived. All earlier changes to those parts
    /// survive too.
    settled: BTreeSet<FilePart>,
    loss: Loss,
}

impl Rollback {
    fn undo_names(&mut self, journal: &mut Journal) -> io::Result<()> {
        let changes = Vec::from_iter(journal.pending().names().cloned());
        let survivors = match &mut self.rng {
            None => 0,
            Some(_) if self.only_contents => changes.len(),
            Some(rng) => rng.random_range(0..=changes.len()),
        };

        // We journal each step, because repeating a step after a kill could hit a different file
        // with the same name.
        for change in changes[survivors..].iter().rev() {
            undo_directory_change(change, journal)?;
            journal.write(Event::NamesReverted)?;

            self.loss.names += 1;
            if let DirectoryChange::Created { path } | DirectoryChange::Renamed { to: path, .. } =
                change
            {
                self.loss.files.insert(path.into());
            }
        }
        Ok(())
    }

    fn undo_file<'a>(
        &mut self,
        path: &Path,
        changes: impl DoubleEndedIterator<Item = &'a FileChange>,
    ) -> io::Result<()> {
        let file = fs::File::options().read(true).write(!path.is_dir()).open(path)?;
        self.settled.clear();

        for change in changes.rev() {
            match change {
                FileChange::Write(write) => self.undo_write(&file, write)?,
                _ if self.survives(FilePart::Inode) => {}
                FileChange::Growth { length } => {
                    file.set_len(file.metadata()?.len().min(*length))?
                }
                FileChange::Truncation { length, tail } => {
                    self.loss.bytes += length.saturating_sub(file.metadata()?.len());
                    file.set_len(*length)?;
                    for extent in tail {
                        file.write_all_at(&extent.bytes, extent.at)?;
                    }
                }
                FileChange::Attribute { name, before } => {
                    self.loss.bytes += name.len() as u64;
                    restore_attribute(&file, name, before.as_deref())?;
                }
            }
        }
        Ok(())
    }

    /// Decides whether a change to this part survives. Must be called once per change, newest first.
    fn survives(&mut self, part: FilePart) -> bool {
        if self.settled.contains(&part) || (self.only_contents && part == FilePart::Inode) {
            return true;
        }

        let survives = self.rng.as_mut().is_some_and(|rng| rng.random_range(0..2) == 0);
        if survives {
            self.settled.insert(part);
        }
        survives
    }

    /// Restores the old bytes in each sector in which the write does not survive.
    fn undo_write(&mut self, file: &fs::File, write: &PageWrite) -> io::Result<()> {
        // `before` is shorter than the write if the write extended the file.
        let index = |offset: u64| write.before.len().min((offset - write.at) as usize);
        let end = write.at + write.bytes;

        for sector in write.at / SECTOR..end.div_ceil(SECTOR) {
            if self.settled.contains(&FilePart::Sector(sector)) {
                continue;
            }
            if self.survives(FilePart::Sector(sector)) {
                self.loss.kept_sectors += 1;
                continue;
            }

            let from = write.at.max(sector * SECTOR);
            let to = end.min((sector + 1) * SECTOR);
            self.loss.bytes += put_back(file, from, to, &write.before[index(from)..index(to)])?;
        }
        Ok(())
    }
}

fn restore_attribute(file: &fs::File, name: &OsString, value: Option<&[u8]>) -> io::Result<()> {
    let result = match value {
        Some(value) => fsetxattr(file, name, value, XattrFlags::empty()),
        None => fremovexattr(file, name),
    };
    match result {
        // The original change failed, so there is nothing to undo.
        Err(Errno::NODATA | Errno::PERM | Errno::OPNOTSUPP) => Ok(()),
        result => Ok(result?),
    }
}

/// Restores the old bytes, padded with zeros. Returns how many bytes changed.
fn put_back(file: &fs::File, from: u64, to: u64, before: &[u8]) -> io::Result<u64> {
    let length = file.metadata()?.len();
    // Bytes past the file's end need no undo.
    let size = to.min(length).saturating_sub(from) as usize;
    let mut now = vec![0; size];
    file.read_exact_at(&mut now, from)?;

    let mut old = before.to_vec();
    old.resize(size, 0);
    let different = now.iter().zip(&old).filter(|(now, old)| now != old).count();
    if different > 0 {
        file.write_all_at(&old, from)?;
    }
    Ok(different as u64)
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
