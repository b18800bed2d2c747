//! Simulates a power failure by undoing all or part of the pending changes.
//!
//! In a torn failure some changes have reached the disk. Each 512-byte sector keeps a random prefix
//! of the writes to it. Directory changes are journaled, so a prefix of them survives. A change of
//! length survives or not.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rand::RngExt;
use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::SeedableRng;

use super::journal::Journal;
use super::pending::{Bytes, DirectoryChange, Undo};

/// A drive writes a sector atomically.
const SECTOR: u64 = 512;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Loss {
    /// The bytes that changed back.
    pub(super) bytes: u64,
    /// The files that had those bytes, relative to the data directory.
    pub(super) files: Vec<String>,
    /// The directory changes that were undone.
    pub(super) names: u64,
    /// The sectors whose last unsynced write survived.
    pub(super) kept_sectors: u64,
}

/// With a seed in `torn`, a random part survives. This is idempotent, so the process may be killed
/// during it.
pub(super) fn undo(
    journal: &mut Journal,
    data: &Path,
    torn: Option<u64>,
    only_contents: bool,
) -> Result<Loss> {
    let mut wanted = BTreeSet::new();
    let mut names = 0;
    for undo in journal.pending().all() {
        match undo {
            Undo::Bytes(bytes) => drop(wanted.insert(bytes.inode)),
            Undo::Length { inode, .. } | Undo::Cut { inode, .. } => drop(wanted.insert(*inode)),
            Undo::Names(_) => names += 1,
        }
    }
    let mut paths = BTreeMap::new();
    find(data, &wanted, &mut paths)
        .with_context(|| format!("cannot look through {}", data.display()))?;

    let mut files = BTreeMap::new();
    for (inode, path) in &paths {
        let file = fs::File::options().read(true).write(true).open(path);
        files.insert(*inode, file.with_context(|| format!("cannot open {}", path.display()))?);
    }

    let chance = torn.map(Xoshiro256PlusPlus::seed_from_u64);
    let mut power_cut = PowerCut {
        files,
        chance,
        only_contents,
        names,
        on_disk: 0,
        settled: BTreeSet::new(),
        changed: BTreeSet::new(),
        loss: Loss::default(),
    };
    if let Some(chance) = &mut power_cut.chance {
        power_cut.on_disk = if only_contents { names } else { chance.random_range(0..=names) };
    }
    for undo in journal.pending().all().rev() {
        power_cut.undo(undo, journal).context("cannot undo what was not synced")?;
    }
    journal.forget_kept().context("cannot remove files without a name")?;
    journal.clear().context("cannot clear the undo journal")?;

    let changed = power_cut.changed.iter().filter_map(|inode| paths[inode].strip_prefix(data).ok());
    Ok(Loss { files: changed.map(|path| path.display().to_string()).collect(), ..power_cut.loss })
}

/// Finds the files with these inode numbers, searching recursively.
fn find(dir: &Path, wanted: &BTreeSet<u64>, files: &mut BTreeMap<u64, PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.is_dir() {
            find(&entry.path(), wanted, files)?;
        } else if wanted.contains(&metadata.ino()) {
            files.insert(metadata.ino(), entry.path());
        }
    }
    Ok(())
}

struct PowerCut {
    files: BTreeMap<u64, fs::File>,
    /// Selects the changes that survive; `None` if none do.
    chance: Option<Xoshiro256PlusPlus>,
    /// Whether all names and lengths survive.
    only_contents: bool,
    /// The number of directory changes that are left to visit, and of those that survive.
    names: u64,
    on_disk: u64,
    /// The sectors of which a write survives, and so all earlier ones. Sector `u64::MAX` is a
    /// file's length.
    settled: BTreeSet<(u64, u64)>,
    /// The inodes whose bytes were changed back.
    changed: BTreeSet<u64>,
    loss: Loss,
}

impl PowerCut {
    fn undo(&mut self, undo: &Undo, journal: &Journal) -> io::Result<()> {
        match undo {
            Undo::Bytes(bytes) => self.bytes(bytes),
            Undo::Length { inode, length } => {
                if !self.is_on_disk((*inode, u64::MAX))
                    && let Some(file) = self.files.get(inode)
                    && file.metadata()?.len() > *length
                {
                    file.set_len(*length)?;
                }
                Ok(())
            }
            Undo::Cut { inode, length, to, tail } => {
                if !self.is_on_disk((*inode, u64::MAX))
                    && let Some(file) = self.files.get(inode)
                {
                    file.set_len(*length)?;
                    file.write_all_at(tail, *to)?;
                    self.loss.bytes += length - to;
                    self.changed.insert(*inode);
                }
                Ok(())
            }
            Undo::Names(naming) => {
                self.names -= 1;
                if self.names >= self.on_disk {
                    self.loss.names += 1;
                    names(naming, journal)?;
                }
                Ok(())
            }
        }
    }

    /// Whether a write survives. Must be called once per write, newest first.
    fn is_on_disk(&mut self, sector: (u64, u64)) -> bool {
        if self.settled.contains(&sector) || (self.only_contents && sector.1 == u64::MAX) {
            return true;
        }
        let on_disk = self.chance.as_mut().is_some_and(|chance| chance.random_range(0..2) == 0);
        if on_disk {
            self.settled.insert(sector);
        }
        on_disk
    }

    fn bytes(&mut self, bytes: &Bytes) -> io::Result<()> {
        let (inode, end) = (bytes.inode, bytes.at + bytes.bytes);
        let mut from = bytes.at;
        while from < end {
            let sector = from / SECTOR;
            let to = end.min((sector + 1) * SECTOR);
            let settled = self.settled.contains(&(inode, sector));
            if self.is_on_disk((inode, sector)) {
                self.loss.kept_sectors += u64::from(!settled);
            } else if let Some(file) = self.files.get(&inode) {
                let old = |place: u64| bytes.before.len().min((place - bytes.at) as usize);
                let lost = put_back(file, from, to, &bytes.before[old(from)..old(to)])?;
                self.loss.bytes += lost;
                self.changed.extend((lost > 0).then_some(inode));
            }
            from = to;
        }
        Ok(())
    }
}

/// Restores the old bytes, with zeros after their end. Returns how many bytes changed.
fn put_back(file: &fs::File, from: u64, to: u64, before: &[u8]) -> io::Result<u64> {
    let length = file.metadata()?.len();
    // Bytes after the end of the file need no undo.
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
fn names(naming: &DirectoryChange, journal: &Journal) -> io::Result<()> {
    match naming {
        DirectoryChange::Created { path } if path.is_dir() && !path.is_symlink() => {
            fs::remove_dir(path)
        }
        DirectoryChange::Created { path } => unless_missing(fs::remove_file(path)),
        DirectoryChange::Removed { path, kept } => {
            unless_missing(fs::rename(journal.path_of(*kept), path))
        }
        DirectoryChange::Renamed { from, to, replaced } => {
            if !from.exists() {
                unless_missing(fs::rename(to, from))?;
            }
            let Some(kept) = replaced else { return Ok(()) };
            unless_missing(fs::rename(journal.path_of(*kept), to))
        }
    }
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
