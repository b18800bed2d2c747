//! A disk in memory, on which a recording is replayed. At any moment it can list what a crash could
//! lose, and return the [`Tree`] that each such crash would leave.
//!
//! For example, after a program has written `state.tmp` and renamed it to `state` without a sync,
//! [`Loss::Everything`] gives the old `state`, and [`Loss::Data`] an empty one.

mod file;
mod save;
mod tree;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::ops::Range;
use std::sync::Arc;
use std::time::SystemTime;
use std::{fs, io};

use rustix::fs::FallocateFlags;

pub use self::file::Owner;
use self::file::{File, OpenFile};
pub use self::tree::{Difference, Tree};
use crate::extents::Extent;
use crate::journal::SIZE_MAX;
use crate::pending::{DirectoryChange, Event, KeptLink, PAGE, Pending};
use crate::rollback::{Contents as _, Rollback};
use crate::{FileId, Loss, SyncCall};

/// A directory tree and its unsynced changes. Paths are relative to the root, whose own path is
/// empty. The methods fail with `NotFound` for an unknown path, or if the recording can't be read.
#[derive(Clone, Debug)]
pub struct MemoryDisk {
    recording: Arc<fs::File>,
    tree: Tree,
    /// Each file's names, oldest first.
    names: Arc<BTreeMap<FileId, Vec<OsString>>>,
    pending: Pending,
    next: u64,
    /// How many old bytes we have saved since nothing was last pending.
    saved: u64,
}

impl MemoryDisk {
    /// Returns a disk without even a root directory.
    pub fn new(recording: fs::File) -> MemoryDisk {
        MemoryDisk {
            recording: Arc::new(recording),
            tree: Tree::default(),
            names: Arc::default(),
            pending: Pending::keeping_committed_names(),
            next: 1,
            saved: 0,
        }
    }

    /// Lists the losses that may leave different trees right now. `seed` selects the torn one.
    pub fn losses(&self, seed: u64) -> Vec<Loss> {
        let mut losses = self.pending.losses(seed);
        losses.retain(|loss| loss.file().is_none_or(|file| self.name(file).is_some()));
        losses
    }

    /// Returns what a crash would leave right now.
    pub fn crash(&self, loss: Loss) -> io::Result<Tree> {
        let mut tree = self.tree.clone();
        let mut rollback = Rollback::new(&self.pending, loss);
        for change in rollback.lost_names(&self.pending) {
            tree.undo(&change);
        }

        let named: BTreeSet<FileId> = tree.names.values().copied().collect();
        tree.files.retain(|id, _| named.contains(id));
        for id in self.pending.files() {
            if named.contains(&id) && rollback.affects(id) {
                let mut file = OpenFile { file: tree.file_mut(id), recording: &self.recording };
                rollback.undo_file(&self.pending, id, &mut file)?;
            }
        }
        Ok(tree)
    }

    /// Returns a file's latest name, if it has any.
    pub fn name(&self, file: FileId) -> Option<&OsStr> {
        Some(self.names.get(&file)?.last()?)
    }

    /// Returns a file's length in bytes.
    pub fn length(&self, file: FileId) -> u64 {
        self.tree.files[&file].length
    }

    /// Creates a file of any type. Only a symbolic link has a `target`.
    pub fn create(
        &mut self,
        path: Option<&OsStr>,
        owner: Owner,
        target: Option<OsString>,
    ) -> io::Result<FileId> {
        let file = FileId::numbered(self.next);
        self.tree.files.insert(file, Arc::new(File::new(owner, target)));

        path.map_or(Ok(()), |path| self.link(file, path))?;
        self.log(Event::Linked { directories: Vec::new(), file, is_new: true });

        // The root's own name lives in its parent directory, which we don't simulate.
        if path.is_some_and(OsStr::is_empty) {
            self.sync_all();
        }
        Ok(file)
    }

    /// Adds a name to a file.
    pub fn link(&mut self, file: FileId, path: &OsStr) -> io::Result<()> {
        let change = DirectoryChange::Created { path: path.into() };
        self.change_names(change, &[path], |tree| tree.link(path, file))
    }

    /// Removes a name.
    pub fn remove(&mut self, path: &OsStr) -> io::Result<()> {
        let change = DirectoryChange::Removed { path: path.into(), kept: self.kept_link(path)? };
        self.change_names(change, &[path], |tree| drop(tree.detach(path)))
    }

    /// Renames a file or directory, replacing whatever is at `to`.
    pub fn rename(&mut self, from: &OsStr, to: &OsStr) -> io::Result<()> {
        let replaced = self.kept_link(to).ok();
        let change = DirectoryChange::Renamed { from: from.into(), to: to.into(), replaced };
        self.change_names(change, &[from, to], |tree| {
            tree.detach(to);
            tree.exchange(from, to);
        })
    }

    /// Swaps two names.
    pub fn exchange(&mut self, from: &OsStr, to: &OsStr) -> io::Result<()> {
        let moved = self.tree.find(from.as_ref())?;
        let change = DirectoryChange::Exchanged { from: from.into(), to: to.into(), moved };
        self.change_names(change, &[from, to], |tree| tree.exchange(from, to))
    }

    /// Writes bytes at an offset. `recorded` is their offset in the recording, if they are there.
    pub fn write(
        &mut self,
        file: FileId,
        bytes: &[u8],
        at: u64,
        recorded: Option<u64>,
    ) -> io::Result<()> {
        let length = self.length(file);
        let end = at + bytes.len() as u64;
        let mut open = self.open(file);

        let is_hole = |offset: u64| !open.file.pages.contains_key(&(offset / PAGE));
        let allocates = end > at && (is_hole(at) || is_hole(end - 1));
        let mut before = vec![0; end.min(length).saturating_sub(at) as usize];
        open.read(&mut before, at)?;
        open.write_from(bytes, at, recorded)?;

        self.saved += before.len() as u64;
        self.log(Event::Writes { file, at, bytes: end - at, length, before, allocates });
        Ok(())
    }

    /// Truncates or extends a file.
    pub fn set_len(&mut self, file: FileId, to: u64) -> io::Result<()> {
        let length = self.length(file);
        let mut tail = Vec::new();
        for range in self.data_in(file, to..length) {
            let mut bytes = vec![0; (range.end - range.start) as usize];
            self.open(file).read(&mut bytes, range.start)?;
            self.saved += bytes.len() as u64;
            if self.saved <= SIZE_MAX {
                tail.push(Extent { at: range.start, bytes });
            }
        }

        self.open(file).resize(to)?;
        if to != length {
            self.log(Event::Resizes { file, length, to, tail });
        }
        Ok(())
    }

    /// Preallocates, zeroes or deallocates a range of bytes, as fallocate(2) does.
    pub fn allocate(
        &mut self,
        file: FileId,
        mode: FallocateFlags,
        range: Range<u64>,
    ) -> io::Result<()> {
        let length = self.length(file);
        if mode.intersects(FallocateFlags::PUNCH_HOLE | FallocateFlags::ZERO_RANGE) {
            for erased in self.data_in(file, range.start..range.end.min(length)) {
                self.write(
                    file,
                    &vec![0; (erased.end - erased.start) as usize],
                    erased.start,
                    None,
                )?;
            }
        }

        if range.end > length && !mode.contains(FallocateFlags::KEEP_SIZE) {
            self.set_len(file, range.end)?;
        }
        Ok(())
    }

    /// Sets or removes an extended attribute.
    pub fn set_attribute(
        &mut self,
        file: FileId,
        name: &OsStr,
        value: Option<&[u8]>,
    ) -> io::Result<()> {
        let before = self.tree.files[&file].attributes.get(name).cloned();
        self.log(Event::SetsAttribute { file, name: name.into(), before });
        self.open(file).set_attribute(name, value)
    }

    /// Changes a file's permissions and owner. No crash undoes that.
    pub fn set_owner(&mut self, file: FileId, owner: Owner) {
        self.tree.file_mut(file).owner = owner;
    }

    /// Changes a file's modification time. No crash undoes that.
    pub fn set_modified(&mut self, file: FileId, time: SystemTime) {
        self.tree.file_mut(file).modified = Some(time);
    }

    /// Syncs a file or a directory.
    pub fn sync(&mut self, file: FileId, call: SyncCall) {
        self.log(Event::Committed { file, upto: self.next, call });

        let is_directory = self.tree.files[&file].owner.file_type().is_dir();
        if is_directory && let Some(dir) = self.name(file) {
            self.log(Event::NamesSynced { dir: dir.into(), upto: self.next });
        }
    }

    /// Makes everything durable, as syncfs(2) does.
    pub fn sync_all(&mut self) {
        self.write_back(self.next);
    }

    /// Like [`FaultyDisk::write_back`](crate::FaultyDisk::write_back).
    pub fn write_back(&mut self, old: u64) -> u64 {
        self.log(Event::WrittenBack { upto: old });
        self.next
    }

    fn open(&mut self, file: FileId) -> OpenFile<'_> {
        OpenFile { file: self.tree.file_mut(file), recording: &self.recording }
    }

    /// Returns the parts of `range` that lie in pages with data.
    fn data_in(&self, file: FileId, range: Range<u64>) -> Vec<Range<u64>> {
        let pages = self.tree.files[&file].pages.range(range.start / PAGE..);
        let parts = pages
            .map(|(index, _)| range.start.max(index * PAGE)..range.end.min((index + 1) * PAGE));
        parts.take_while(|part| !part.is_empty()).collect()
    }

    fn kept_link(&self, path: &OsStr) -> io::Result<KeptLink> {
        Ok(KeptLink { number: self.next, file: self.tree.find(path.as_ref())? })
    }

    /// Makes and logs a directory change that affects these `paths`.
    fn change_names(
        &mut self,
        change: DirectoryChange,
        paths: &[&OsStr],
        make: impl FnOnce(&mut Tree),
    ) -> io::Result<()> {
        let names = Arc::make_mut(&mut self.names);
        for (path, file) in paths.iter().flat_map(|path| self.tree.subtree(path)) {
            names.entry(file).or_default().retain(|name| *name != path);
        }
        make(&mut self.tree);
        for (path, file) in paths.iter().flat_map(|path| self.tree.subtree(path)) {
            names.entry(file).or_default().push(path);
        }

        let linked = change.linked(|path| self.tree.find(path))?;
        self.log(Event::Names(change));
        self.log(linked);
        Ok(())
    }

    fn log(&mut self, event: Event) {
        for released in self.pending.apply(self.next, event) {
            let file = released.file;
            if self.name(file).is_none() && self.pending.kept_links(file) == 0 {
                self.pending.apply(self.next, Event::Deleted { file });
                self.tree.file_mut(file).pages.clear();
            }
        }
        self.next += 1;

        if self.pending.is_empty() {
            self.saved = 0;
        } else if self.saved > SIZE_MAX {
            self.sync_all();
        }
    }
}
