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
use super::pending::{Bytes, DirectoryChange, Pending, Undo};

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
    let inodes: BTreeSet<u64> = journal.pending().all().filter_map(Undo::inode).collect();
    let mut paths = BTreeMap::new();
    find(data, &inodes, &mut paths)
        .with_context(|| format!("cannot look through {}", data.display()))?;
    let files = open_all(&paths)?;

    let mut rollback = Rollback::new(journal.pending(), files, torn, only_contents);
    for undo in journal.pending().all().rev() {
        rollback.undo(undo, journal).context("cannot undo what was not synced")?;
    }
    journal.forget_kept().context("cannot remove files without a name")?;
    journal.clear().context("cannot clear the undo journal")?;

    let changed = rollback.changed.iter().filter_map(|inode| paths[inode].strip_prefix(data).ok());
    Ok(Loss { files: changed.map(|path| path.display().to_string()).collect(), ..rollback.loss })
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

/// Opens the files for reading and writing. Both maps are by inode.
fn open_all(paths: &BTreeMap<u64, PathBuf>) -> Result<BTreeMap<u64, fs::File>> {
    let mut files = BTreeMap::new();
    for (inode, path) in paths {
        let file = fs::File::options().read(true).write(true).open(path);
        files.insert(*inode, file.with_context(|| format!("cannot open {}", path.display()))?);
    }
    Ok(files)
}

/// A part of a file that reaches the disk atomically.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FilePart {
    Sector { inode: u64, number: u64 },
    Length { inode: u64 },
}

/// Visits the pending changes, newest first, and undoes those that do not survive.
struct Rollback {
    /// By inode.
    files: BTreeMap<u64, fs::File>,
    /// Selects the changes that survive; `None` if none do.
    rng: Option<Xoshiro256PlusPlus>,
    /// Whether all names and lengths survive.
    only_contents: bool,
    /// The number of directory changes that are left to visit.
    names_left: u64,
    /// The number of directory changes that survive. They are the oldest ones.
    names_on_disk: u64,
    /// The parts of which a write survives, and so all earlier ones.
    settled: BTreeSet<FilePart>,
    /// The inodes whose bytes were changed back.
    changed: BTreeSet<u64>,
    loss: Loss,
}

impl Rollback {
    fn new(
        pending: &Pending,
        files: BTreeMap<u64, fs::File>,
        torn: Option<u64>,
        only_contents: bool,
    ) -> Self {
        let mut rng = torn.map(Xoshiro256PlusPlus::seed_from_u64);
        let names = pending.all().filter(|undo| matches!(undo, Undo::Names(_))).count() as u64;
        let names_on_disk: u64 = match &mut rng {
            None => 0,
            Some(_) if only_contents => names,
            Some(rng) => rng.random_range(0..=names),
        };

        Rollback {
            files,
            rng,
            only_contents,
            names_left: names,
            names_on_disk,
            settled: BTreeSet::new(),
            changed: BTreeSet::new(),
            loss: Loss::default(),
        }
    }

    /// Undoes one unsynced change, unless it is chosen to survive the power failure.
    fn undo(&mut self, undo: &Undo, journal: &Journal) -> io::Result<()> {
        match undo {
            Undo::Bytes(bytes) => self.undo_write(bytes)?,
            // The file has grown from `length`.
            Undo::Length { inode, length } => {
                if !self.survives(FilePart::Length { inode: *inode })
                    && let Some(file) = self.files.get(inode)
                    && file.metadata()?.len() > *length
                {
                    file.set_len(*length)?;
                }
            }
            // The file was truncated from `length` to `to`, which removed the bytes `tail`.
            Undo::Cut { inode, length, to, tail } => {
                if !self.survives(FilePart::Length { inode: *inode })
                    && let Some(file) = self.files.get(inode)
                {
                    file.set_len(*length)?;
                    file.write_all_at(tail, *to)?;
                    self.loss.bytes += length - to;
                    self.changed.insert(*inode);
                }
            }
            // A file was created, removed or renamed. Such changes are visited newest first, and the oldest
            // `names_on_disk` of them survive.
            Undo::Names(change) => {
                self.names_left -= 1;
                let survives = self.names_left < self.names_on_disk;
                if !survives {
                    self.loss.names += 1;
                    undo_directory_change(change, journal)?;
                }
            }
        }
        Ok(())
    }

    /// Decides whether a write to this part survives. Must be called once per write, newest first.
    fn survives(&mut self, part: FilePart) -> bool {
        let is_length = matches!(part, FilePart::Length { .. });
        if self.settled.contains(&part) || (self.only_contents && is_length) {
            return true;
        }

        let survives = self.rng.as_mut().is_some_and(|rng| rng.random_range(0..2) == 0);
        if survives {
            self.settled.insert(part);
        }
        survives
    }

    /// Restores the old bytes in each sector in which the write does not survive.
    fn undo_write(&mut self, write: &Bytes) -> io::Result<()> {
        let end = write.at + write.bytes;
        let mut from = write.at;
        while from < end {
            let number = from / SECTOR;
            let to = end.min((number + 1) * SECTOR);
            self.undo_sector(write, from, to)?;
            from = to;
        }
        Ok(())
    }

    /// Like [`Self::undo_write`], for the offsets `from..to`, which lie in one sector.
    fn undo_sector(&mut self, write: &Bytes, from: u64, to: u64) -> io::Result<()> {
        let sector = FilePart::Sector { inode: write.inode, number: from / SECTOR };
        let was_settled = self.settled.contains(&sector);
        if self.survives(sector) {
            if !was_settled {
                self.loss.kept_sectors += 1;
            }
            return Ok(());
        }

        let Some(file) = self.files.get(&write.inode) else { return Ok(()) };
        // `before` is shorter than the write if that went beyond the end of the file.
        let index_in_before = |offset: u64| write.before.len().min((offset - write.at) as usize);
        let before = &write.before[index_in_before(from)..index_in_before(to)];
        let lost = put_back(file, from, to, before)?;

        self.loss.bytes += lost;
        if lost > 0 {
            self.changed.insert(write.inode);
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
fn undo_directory_change(change: &DirectoryChange, journal: &Journal) -> io::Result<()> {
    match change {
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
