//! The changes that are not yet durable, and how syncs make them so.
//!
//! This is a pure function of the journal's events, so the next process computes the same result.

use std::collections::BTreeSet;
use std::path::PathBuf;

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
    fn is_in(&self, dir: &std::path::Path) -> bool {
        let (DirectoryChange::Created { path } | DirectoryChange::Removed { path, .. }) = self
        else {
            let DirectoryChange::Renamed { to, .. } = self else { return false };
            return super::parent(to) == dir;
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

    /// Applies an event. Returns the kept files that can now be deleted.
    pub(super) fn take(&mut self, number: u64, event: Event) -> Vec<UnlinkedFile> {
        match event {
            Event::Writes { inode, at, bytes, length, before } => {
                self.writes(number, inode, at, bytes, length, &before);
                Vec::new()
            }
            Event::Synced { inode, upto } => {
                self.synced(inode, upto);
                Vec::new()
            }
            Event::SyncFailed { inode } => {
                for (_, undo) in &mut self.undo {
                    if let Undo::Bytes(bytes) = undo
                        && bytes.inode == inode
                    {
                        bytes.clean = true;
                    }
                }
                Vec::new()
            }
            Event::Names(naming) => {
                self.undo.push((number, Undo::Names(naming)));
                Vec::new()
            }
            Event::Cuts { inode, length, to, tail } => {
                self.undo.push((number, Undo::Cut { inode, length, to, tail }));
                Vec::new()
            }
            Event::NamesSynced { dir, upto } => {
                self.names_synced(|number, naming| number < upto && naming.is_in(&dir))
            }
            Event::JournalSynced { upto } => {
                self.undo
                    .retain(|(number, undo)| *number >= upto || !matches!(undo, Undo::Cut { .. }));
                self.names_synced(|number, _| number < upto)
            }
            Event::WrittenBack { upto } => {
                self.undo.retain(|(number, undo)| match undo {
                    _ if *number >= upto => true,
                    Undo::Bytes(bytes) => bytes.clean,
                    Undo::Length { .. } | Undo::Cut { .. } => false,
                    Undo::Names(_) => true,
                });
                self.names_synced(|number, _| number < upto)
            }
        }
    }

    fn writes(&mut self, number: u64, inode: u64, at: u64, bytes: u64, length: u64, old: &[u8]) {
        let end = at + bytes;
        if end > length {
            self.undo.push((number, Undo::Length { inode, length }));
        }
        let mut from = at;
        while from < end {
            let to = end.min((from / PAGE + 1) * PAGE);
            let old_at = |place: u64| old.len().min((place - at) as usize);
            let before = old[old_at(from)..old_at(to)].to_vec();
            let bytes = Bytes { inode, at: from, bytes: to - from, before, clean: false };
            self.undo.push((number, Undo::Bytes(bytes)));
            from = to;
        }
    }

    fn synced(&mut self, inode: u64, upto: u64) {
        let written: BTreeSet<(u64, u64)> = self
            .undo
            .iter()
            .filter_map(|(number, undo)| match undo {
                Undo::Bytes(bytes) if bytes.inode == inode && !bytes.clean && *number < upto => {
                    Some(bytes.page())
                }
                _ => None,
            })
            .collect();
        self.undo.retain(|(number, undo)| match undo {
            Undo::Bytes(bytes) => *number >= upto || !written.contains(&bytes.page()),
            Undo::Length { inode: other, .. } | Undo::Cut { inode: other, .. } => {
                *number >= upto || *other != inode
            }
            Undo::Names(_) => true,
        });
    }

    /// Drops the durable directory changes, and the files that they make unreachable.
    fn names_synced(
        &mut self,
        on_disk: impl Fn(u64, &DirectoryChange) -> bool,
    ) -> Vec<UnlinkedFile> {
        let mut gone = Vec::new();
        self.undo.retain(|(number, undo)| match undo {
            Undo::Names(naming) if on_disk(*number, naming) => {
                gone.extend(naming.kept());
                false
            }
            _ => true,
        });
        // Their inode numbers can be reused.
        let forgotten = |inode: u64| gone.iter().any(|kept| kept.inode == inode);
        self.undo.retain(|(_, undo)| match undo {
            Undo::Bytes(bytes) => !forgotten(bytes.inode),
            Undo::Length { inode, .. } | Undo::Cut { inode, .. } => !forgotten(*inode),
            Undo::Names(_) => true,
        });
        gone
    }
}
