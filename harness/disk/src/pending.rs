//! Tracks which changes aren't durable yet, and which ones each sync makes durable.
//!
//! The state is a pure function of the journal's events, so a restarted process computes the same
//! result. For example, if events 1 and 2 write to a file, then `Synced { upto: 2 }` makes the
//! first write durable and leaves the second pending. If a `SyncFailed` comes in between, the first
//! write also stays pending, until its page is written and synced again.
//!
//! ext4 and XFS write names, truncations and attributes to a *metadata log*, in order. A sync commits
//! that log only as far as its own file needs. For example, `fdatasync` on a file that was merely
//! overwritten commits nothing, so an earlier rename can still be lost.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::extents::Extent;
use super::file_id::FileId;

/// The kernel tracks dirty data in pages of this size.
pub(super) const PAGE: u64 = 4096;

/// A journal entry. Paths are `OsString`s, because serde rejects a `Path` that isn't UTF-8.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub(super) enum Event {
    /// A write is about to happen.
    Writes {
        file: FileId,
        at: u64,
        /// The number of bytes written.
        bytes: u64,
        /// The file's length before the change.
        length: u64,
        /// The overwritten bytes.
        before: Vec<u8>,
        /// Whether the write needs a new block, because its first or last page held no data.
        allocates: bool,
    },
    /// A file of this `length` is about to be truncated, which removes `tail`, or extended.
    Resizes { file: FileId, length: u64, to: u64, tail: Vec<Extent> },
    /// An extended attribute is about to be set or removed.
    SetsAttribute { file: FileId, name: OsString, before: Option<Vec<u8>> },
    /// A directory is about to change.
    Names(DirectoryChange),
    /// The latest directory change succeeded. It changed these `directories`, and gave `file` a name
    /// or took one away.
    Linked { directories: Vec<FileId>, file: FileId, is_new: bool },
    /// The latest pending directory change failed or was undone.
    NamesReverted,
    /// The file no longer exists.
    Deleted { file: FileId },

    /// The file's changes before event `upto` are durable.
    Synced { file: FileId, upto: u64 },
    /// The kernel marks the file's pages as clean without writing them.
    SyncFailed { file: FileId },
    /// The directory's changes before event `upto` are durable.
    NamesSynced { dir: OsString, upto: u64 },
    /// Like `Synced`, but also commits as much of the metadata log as ext4 and XFS both would.
    Committed { file: FileId, upto: u64, call: SyncCall },
    /// All changes before event `upto` are durable.
    WrittenBack { upto: u64 },
}

/// A system call that syncs one file or directory; see fsync(2).
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub enum SyncCall {
    /// Syncs the data and all metadata.
    Fsync,
    /// Syncs the data, and only the metadata that is needed to read it.
    Fdatasync,
}

/// A directory change. We undo changes in reverse order, so the paths are always as this change
/// left them.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub(super) enum DirectoryChange {
    Created {
        path: OsString,
    },
    Removed {
        path: OsString,
        kept: KeptLink,
    },
    Renamed {
        from: OsString,
        to: OsString,
        replaced: Option<KeptLink>,
    },
    /// `moved` is the file that was at `from`.
    Exchanged {
        from: OsString,
        to: OsString,
        moved: FileId,
    },
}

/// A hidden link that keeps a file whose name was removed, so that a power failure can restore it.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub(super) struct KeptLink {
    /// The link's name.
    pub(super) number: u64,
    pub(super) file: FileId,
}

impl DirectoryChange {
    fn is_in(&self, dir: &Path) -> bool {
        let path = match self {
            DirectoryChange::Created { path } | DirectoryChange::Removed { path, .. } => path,
            DirectoryChange::Renamed { to, .. } | DirectoryChange::Exchanged { to, .. } => to,
        };
        Path::new(path).parent() == Some(dir)
    }

    /// Returns the [`Event::Linked`] for this change, which was just made. `find` looks up a path.
    pub(super) fn linked(&self, find: impl Fn(&Path) -> io::Result<FileId>) -> io::Result<Event> {
        let (paths, file) = match self {
            DirectoryChange::Created { path } => (vec![path], find(path.as_ref())?),
            DirectoryChange::Removed { path, kept } => (vec![path], kept.file),
            DirectoryChange::Renamed { from, to, .. }
            | DirectoryChange::Exchanged { from, to, .. } => (vec![from, to], find(to.as_ref())?),
        };

        let parents = paths.into_iter().filter_map(|path| Path::new(path).parent());
        Ok(Event::Linked {
            directories: parents.map(find).collect::<io::Result<_>>()?,
            file,
            is_new: false,
        })
    }

    fn kept(&self) -> Option<KeptLink> {
        match self {
            DirectoryChange::Created { .. } | DirectoryChange::Exchanged { .. } => None,
            DirectoryChange::Removed { kept, .. } => Some(*kept),
            DirectoryChange::Renamed { replaced, .. } => *replaced,
        }
    }
}

/// A change to one file, with the old state needed to undo it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum FileChange {
    Write(PageWrite),
    Growth { length: u64 },
    Resize { length: u64, to: u64, tail: Arc<[Extent]> },
    Attribute { name: OsString, before: Option<Vec<u8>> },
}

impl FileChange {
    /// Returns whether the change goes into the metadata log at once. Appended bytes only count
    /// towards the length on disk once they are written back.
    pub(super) fn is_logged(&self) -> bool {
        matches!(self, FileChange::Resize { .. } | FileChange::Attribute { .. })
    }
}

/// The part of a write that lies in one page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PageWrite {
    pub(super) at: u64,
    /// The number of bytes written in this page.
    pub(super) bytes: u64,
    /// The overwritten bytes, up to the file's old length.
    pub(super) before: Arc<[u8]>,
    allocates: bool,
    /// The page counts as clean although it is not on disk.
    is_clean: bool,
}

/// The pending changes, oldest first, each with its event number.
#[derive(Clone, Debug, Default)]
pub(super) struct Pending {
    files: BTreeMap<FileId, Arc<Vec<(u64, FileChange)>>>,
    names: Vec<(u64, DirectoryChange)>,
    /// The number of [`KeptLink`]s to each file.
    kept_links: BTreeMap<FileId, u64>,
    /// How far syncing each file commits the metadata log, because of the pending directory changes.
    linked: BTreeMap<FileId, Commits>,
    /// The metadata log is durable before this event. We apply that to the files lazily, because
    /// visiting all of them would slow down each sync.
    committed: u64,
    /// Whether a committed name stays in `names` until POSIX guarantees it too.
    keeps_committed_names: bool,
}

/// The events before which each kind of sync commits the metadata log.
#[derive(Clone, Copy, Debug, Default)]
struct Commits {
    fsync: u64,
    fdatasync: u64,
}

impl Pending {
    /// Returns an empty state that can also tell what strict POSIX rules would lose.
    pub(super) fn keeping_committed_names() -> Pending {
        Pending { keeps_committed_names: true, ..Pending::default() }
    }

    pub(super) fn committed(&self) -> u64 {
        self.committed
    }

    pub(super) fn is_empty(&self) -> bool {
        self.files.is_empty() && self.names.is_empty()
    }

    /// The number of written bytes that are not durable.
    pub(super) fn bytes(&self) -> u64 {
        let bytes =
            self.files().flat_map(|file| self.changes(file)).map(|(_, change)| match change {
                FileChange::Write(write) => write.bytes,
                _ => 0,
            });
        bytes.sum()
    }

    pub(super) fn has_file(&self, file: FileId) -> bool {
        self.files.contains_key(&file)
    }

    /// Returns the files that have changed since their last sync.
    pub(super) fn files(&self) -> impl DoubleEndedIterator<Item = FileId> {
        self.files.keys().copied()
    }

    /// Returns a file's changes since its last sync, oldest first. The logged ones may be committed.
    pub(super) fn changes(&self, file: FileId) -> &[(u64, FileChange)] {
        self.files.get(&file).map_or(&[], |changes| changes)
    }

    /// Returns the directory changes from event `first` on, oldest first.
    pub(super) fn names_since(&self, first: u64) -> &[(u64, DirectoryChange)] {
        &self.names[self.names.partition_point(|(number, _)| *number < first)..]
    }

    pub(super) fn kept_links(&self, file: FileId) -> u64 {
        self.kept_links.get(&file).copied().unwrap_or(0)
    }

    /// Applies the event with this number. Returns the kept links that are no longer needed.
    pub(super) fn apply(&mut self, number: u64, event: Event) -> Vec<KeptLink> {
        match event {
            // Changes that a power failure would undo.
            Event::Writes { file, at, bytes, length, before, allocates } => {
                if at + bytes > length {
                    self.add(file, number, FileChange::Growth { length });
                }
                for write in split_into_pages(at, bytes, &before, allocates) {
                    self.add(file, number, FileChange::Write(write));
                }
            }
            Event::Resizes { file, length, to, tail } => {
                self.add(file, number, FileChange::Resize { length, to, tail: tail.into() });
            }
            Event::SetsAttribute { file, name, before } => {
                self.add(file, number, FileChange::Attribute { name, before });
            }
            Event::Names(change) => {
                if let Some(kept) = change.kept() {
                    *self.kept_links.entry(kept.file).or_default() += 1;
                }
                self.names.push((number, change));
            }
            Event::Linked { directories, file, is_new } => {
                self.linked.entry(file).or_default().fsync = number;
                for changed in directories.into_iter().chain(is_new.then_some(file)) {
                    self.linked.insert(changed, Commits { fsync: number, fdatasync: number });
                }
            }

            // Events that settle one file's pending changes.
            Event::Deleted { file } => drop(self.files.remove(&file)),
            Event::Synced { file, upto } => self.sync_file(file, upto),
            Event::SyncFailed { file } => self.mark_clean(file),

            // Events that settle pending directory changes.
            Event::NamesReverted => {
                let reverted = self.names.pop();
                return self.release(reverted);
            }
            Event::NamesSynced { dir, upto } => {
                return self.sync_names(upto, |change| change.is_in(dir.as_ref()));
            }
            Event::Committed { file, upto, call } => {
                self.committed = self.committed.max(self.commit_point(file, call).min(upto));
                self.sync_file(file, upto);
                if !self.keeps_committed_names {
                    return self.sync_names(self.committed, |_| true);
                }
            }
            Event::WrittenBack { upto } => {
                self.committed = self.committed.max(upto);
                self.linked.retain(|_, commits| commits.fsync >= upto);
                for file in self.files.keys().copied().collect::<Vec<_>>() {
                    self.sync_file(file, upto);
                }
                return self.sync_names(upto, |_| true);
            }
        }
        Vec::new()
    }

    fn add(&mut self, file: FileId, number: u64, change: FileChange) {
        Arc::make_mut(self.files.entry(file).or_default()).push((number, change));
    }

    /// Returns the event before which syncing `file` commits the metadata log.
    fn commit_point(&self, file: FileId, call: SyncCall) -> u64 {
        let is_full = call == SyncCall::Fsync;
        let linked = self.linked.get(&file).copied().unwrap_or_default();

        let points = self.changes(file).iter().map(|(number, change)| match change {
            // The file system only allocates the blocks during the sync.
            FileChange::Write(write) if write.allocates => u64::MAX,
            // An overwrite changes nothing in the inode but its timestamps.
            FileChange::Write(_) | FileChange::Attribute { .. } if !is_full => 0,
            _ => number + 1,
        });
        points.fold(if is_full { linked.fsync } else { linked.fdatasync }, u64::max)
    }

    /// Drops a file's changes from before event `upto`, except in pages that are marked clean.
    fn sync_file(&mut self, file: FileId, upto: u64) {
        let Some(changes) = self.files.get_mut(&file).map(Arc::make_mut) else { return };

        // The kernel writes a dirty page as a whole, which also saves any data that a failed sync
        // left in it.
        let mut dirty_pages = BTreeSet::new();
        for (_, change) in changes.iter().take_while(|(number, _)| *number < upto) {
            if let FileChange::Write(PageWrite { at, is_clean: false, .. }) = change {
                dirty_pages.insert(at / PAGE);
            }
        }

        changes.retain(|(number, change)| match change {
            _ if *number >= upto => true,
            FileChange::Write(write) => !dirty_pages.contains(&(write.at / PAGE)),
            _ => false,
        });
        if changes.is_empty() {
            self.files.remove(&file);
        }
    }

    /// Marks a file's pages clean without making them durable, as a failed sync does on Linux.
    fn mark_clean(&mut self, file: FileId) {
        for (_, change) in self.files.get_mut(&file).into_iter().flat_map(Arc::make_mut) {
            if let FileChange::Write(write) = change {
                write.is_clean = true;
            }
        }
    }

    /// Drops the matching directory changes before event `upto`, and returns their kept links.
    fn sync_names(
        &mut self,
        upto: u64,
        matches: impl Fn(&DirectoryChange) -> bool,
    ) -> Vec<KeptLink> {
        let durable =
            self.names.extract_if(.., |(number, change)| *number < upto && matches(change));
        let durable: Vec<_> = durable.into_iter().collect();
        if self.names.is_empty() {
            self.linked.clear();
        }
        self.release(durable)
    }

    /// Releases the kept links that belong to `changes`, and returns them.
    fn release(
        &mut self,
        changes: impl IntoIterator<Item = (u64, DirectoryChange)>,
    ) -> Vec<KeptLink> {
        let links: Vec<_> = changes.into_iter().filter_map(|(_, change)| change.kept()).collect();
        for link in &links {
            match self.kept_links(link.file) - 1 {
                0 => self.kept_links.remove(&link.file),
                others => self.kept_links.insert(link.file, others),
            };
        }
        links
    }
}

/// Splits a write at page boundaries. `before` is shorter than `bytes` if the write extends the
/// file.
fn split_into_pages(at: u64, bytes: u64, before: &[u8], allocates: bool) -> Vec<PageWrite> {
    let index = |offset: u64| before.len().min((offset - at) as usize);

    let mut writes = Vec::new();
    let mut from = at;
    while from < at + bytes {
        let to = (at + bytes).min((from / PAGE + 1) * PAGE);
        let before = before[index(from)..index(to)].into();
        writes.push(PageWrite { at: from, bytes: to - from, before, allocates, is_clean: false });
        from = to;
    }
    writes
}
