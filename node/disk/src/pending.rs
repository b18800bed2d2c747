//! The changes that are not yet durable, and how syncs make them so.
//!
//! This is a pure function of the journal's events, so the next process computes the same result.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// The kernel tracks dirty data in pages of this size.
pub(super) const PAGE: u64 = 4096;

/// An entry of the journal. Files are identified by inode, because names change.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub(super) enum Event {
    /// A write is about to happen.
    Writes {
        inode: u64,
        at: u64,
        /// The length of the write.
        bytes: u64,
        /// The file's length before the change.
        length: u64,
        /// The overwritten bytes.
        before: Vec<u8>,
    },
    /// A truncation is about to happen.
    Cuts {
        inode: u64,
        /// The file's length before the change.
        length: u64,
        to: u64,
        /// The removed bytes, without trailing zeros.
        tail: Vec<u8>,
    },
    /// The file's writes before event `upto` are durable.
    Synced { inode: u64, upto: u64 },
    /// The kernel marks the file's pages as clean without writing them.
    SyncFailed { inode: u64 },
    /// A directory is about to change.
    Names(DirectoryChange),
    /// The directory's changes before event `upto` are durable.
    NamesSynced { dir: PathBuf, upto: u64 },
    /// All directory changes and truncations before event `upto` are durable.
    JournalSynced { upto: u64 },
    /// All bytes written before event `upto` are durable.
    WrittenBack { upto: u64 },
}

/// A directory change. A file that it unlinks is kept under a number.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub(super) enum DirectoryChange {
    Created { path: PathBuf },
    Removed { path: PathBuf, kept: UnlinkedFile },
    Renamed { from: PathBuf, to: PathBuf, replaced: Option<UnlinkedFile> },
}

/// An unlinked file that a power failure could restore.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub(super) struct UnlinkedFile {
    pub(super) number: u64,
    /// 0 if the file has other hard links.
    pub(super) inode: u64,
}

impl DirectoryChange {
    fn is_in(&self, dir: &Path) -> bool {
        let path = match self {
            DirectoryChange::Created { path } | DirectoryChange::Removed { path, .. } => path,
            DirectoryChange::Renamed { to, .. } => to,
        };
        super::parent(path) == dir
    }

    /// The file that becomes unreachable when this change is durable.
    pub(super) fn kept(&self) -> Option<UnlinkedFile> {
        match self {
            DirectoryChange::Created { .. } => None,
            DirectoryChange::Removed { kept, .. } => Some(*kept),
            DirectoryChange::Renamed { replaced, .. } => *replaced,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Undo {
    Bytes(Bytes),
    /// Restores the length of a file that has grown.
    Length {
        inode: u64,
        length: u64,
    },
    /// Restores a truncated file.
    Cut {
        inode: u64,
        length: u64,
        to: u64,
        tail: Vec<u8>,
    },
    Names(DirectoryChange),
}

impl Undo {
    /// The file whose bytes or length it restores; `None` for a directory change.
    pub(super) fn inode(&self) -> Option<u64> {
        match self {
            Undo::Bytes(bytes) => Some(bytes.inode),
            Undo::Length { inode, .. } | Undo::Cut { inode, .. } => Some(*inode),
            Undo::Names(_) => None,
        }
    }
}

/// The overwritten bytes of one page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Bytes {
    pub(super) inode: u64,
    pub(super) at: u64,
    /// The length of the write.
    pub(super) bytes: u64,
    /// The old bytes, up to the old end of the file.
    pub(super) before: Vec<u8>,
    /// The page counts as clean although it is not on disk.
    clean: bool,
}

impl Bytes {
    /// The inode and the number of the page in it.
    fn page(&self) -> (u64, u64) {
        (self.inode, self.at / PAGE)
    }
}

/// The undo actions, oldest first, each with the number of its event.
#[derive(Debug, Default)]
pub(super) struct Pending {
    undo: Vec<(u64, Undo)>,
}

impl Pending {
    pub(super) fn is_empty(&self) -> bool {
        self.undo.is_empty()
    }

    /// The number of bytes that are not durable.
    pub(super) fn bytes(&self) -> u64 {
        let bytes = self.undo.iter().map(|(_, undo)| match undo {
            Undo::Bytes(bytes) => bytes.bytes,
            _ => 0,
        });
        bytes.sum()
    }

    pub(super) fn all(&self) -> impl DoubleEndedIterator<Item = &Undo> {
        self.undo.iter().map(|(_, undo)| undo)
    }

    /// Applies the event with this number. Returns the unlinked files that were kept for an undo,
    /// and can now be deleted because their removal is durable.
    pub(super) fn apply(&mut self, number: u64, event: Event) -> Vec<UnlinkedFile> {
        match event {
            // Changes that a power failure would undo.
            Event::Writes { inode, at, bytes, length, before } => {
                self.add_write(number, inode, at, bytes, length, &before);
            }
            Event::Cuts { inode, length, to, tail } => {
                self.undo.push((number, Undo::Cut { inode, length, to, tail }));
            }
            Event::Names(change) => self.undo.push((number, Undo::Names(change))),

            // Syncs of one file.
            Event::Synced { inode, upto } => self.sync_file(inode, upto),
            // As in Linux, the unwritten pages then count as clean, so the next sync skips them.
            Event::SyncFailed { inode } => self.mark_clean(inode),

            // Syncs that include directory changes. Only they can make a kept file unreachable.
            Event::NamesSynced { dir, upto } => {
                return self.sync_names(|number, change| number < upto && change.is_in(&dir));
            }
            // The file system has committed its own journal, which holds metadata but no file contents.
            Event::JournalSynced { upto } => {
                self.sync_truncations(upto);
                return self.sync_names(|number, _| number < upto);
            }
            // The kernel has also written the dirty pages of all files.
            Event::WrittenBack { upto } => {
                self.write_back(upto);
                return self.sync_names(|number, _| number < upto);
            }
        }
        Vec::new()
    }

    /// Adds the undo actions of a write: one for the old `length` if the file grows, and one for
    /// each page. `old` are the overwritten bytes.
    fn add_write(&mut self, number: u64, inode: u64, at: u64, bytes: u64, length: u64, old: &[u8]) {
        let end = at + bytes;
        if end > length {
            self.undo.push((number, Undo::Length { inode, length }));
        }

        // `old` is shorter than the write if that goes beyond the end of the file.
        let index_in_old = |offset: u64| old.len().min((offset - at) as usize);
        let mut from = at;
        while from < end {
            let to = end.min((from / PAGE + 1) * PAGE);
            let before = old[index_in_old(from)..index_in_old(to)].to_vec();
            let part = Bytes { inode, at: from, bytes: to - from, before, clean: false };
            self.undo.push((number, Undo::Bytes(part)));
            from = to;
        }
    }

    /// Drops the changes of a file before event `upto`, except in pages that are marked as clean.
    fn sync_file(&mut self, inode: u64, upto: u64) {
        // A dirty page is written whole, which also saves what a failed sync has left in it.
        let mut dirty_pages = BTreeSet::new();
        for (number, undo) in &self.undo {
            if let Undo::Bytes(bytes) = undo
                && bytes.inode == inode
                && !bytes.clean
                && *number < upto
            {
                dirty_pages.insert(bytes.page());
            }
        }

        self.undo.retain(|(number, undo)| match undo {
            _ if *number >= upto => true,
            Undo::Bytes(bytes) => !dirty_pages.contains(&bytes.page()),
            Undo::Length { inode: other, .. } | Undo::Cut { inode: other, .. } => *other != inode,
            Undo::Names(_) => true,
        });
    }

    /// Marks the pages of a file as clean without making them durable, as a failed sync does.
    fn mark_clean(&mut self, inode: u64) {
        for (_, undo) in &mut self.undo {
            if let Undo::Bytes(bytes) = undo
                && bytes.inode == inode
            {
                bytes.clean = true;
            }
        }
    }

    /// Drops the truncations before event `upto`.
    fn sync_truncations(&mut self, upto: u64) {
        self.undo.retain(|(number, undo)| *number >= upto || !matches!(undo, Undo::Cut { .. }));
    }

    /// Drops the changes of all files before event `upto`, except bytes that are marked as clean.
    fn write_back(&mut self, upto: u64) {
        self.undo.retain(|(number, undo)| match undo {
            _ if *number >= upto => true,
            Undo::Bytes(bytes) => bytes.clean,
            Undo::Length { .. } | Undo::Cut { .. } => false,
            Undo::Names(_) => true,
        });
    }

    /// Drops the durable directory changes, and the files that they make unreachable.
    fn sync_names(
        &mut self,
        is_durable: impl Fn(u64, &DirectoryChange) -> bool,
    ) -> Vec<UnlinkedFile> {
        let mut gone = Vec::new();
        self.undo.retain(|(number, undo)| match undo {
            Undo::Names(change) if is_durable(*number, change) => {
                gone.extend(change.kept());
                false
            }
            _ => true,
        });

        // Forget the changes of these files, because their inode numbers can be reused.
        let is_gone = |inode: u64| gone.iter().any(|kept| kept.inode == inode);
        self.undo.retain(|(_, undo)| !undo.inode().is_some_and(is_gone));
        gone
    }
}
