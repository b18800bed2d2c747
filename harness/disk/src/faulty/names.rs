//! The calls that change directories.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, absolute};

use rustix::io::Errno;

use super::{DiskState, FaultyDisk};
use crate::file_id::FileId;
use crate::nofollow::Entry;
use crate::pending::{DirectoryChange, Event, KeptLink};
use crate::{if_found, open_options};

impl FaultyDisk {
    pub(crate) fn create(&self, path: &Path) -> io::Result<File> {
        if_found(self.remove(path))?;
        self.add(path, |path| open_options().create_new(true).open(path))
    }

    /// Calls `make` to create a new file of any type at `path`, and journals the creation.
    pub fn add<T>(&self, path: &Path, make: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
        let created = self.link(path, make)?;

        let mut state = self.state.lock();
        let metadata = state.locate(path)?.metadata()?;
        state.note_new_file(&metadata)?;
        state.journal.write(Event::Linked {
            directories: Vec::new(),
            file: (&metadata).into(),
            is_new: true,
        })?;
        Ok(created)
    }

    /// Calls `make` to create an unnamed file (`O_TMPFILE`).
    pub fn add_unnamed(&self, make: impl FnOnce() -> io::Result<File>) -> io::Result<File> {
        let (mut state, orders) = self.begin_change()?;
        state.check_space(&orders, true)?;

        let file = make()?;
        state.note_new_file(&file.metadata()?)?;
        Ok(file)
    }

    /// Calls `make` to link a file at `path`, and journals the new name. `make` gets another path to
    /// the same place, and must not follow its last component.
    pub fn link<T>(&self, path: &Path, make: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
        let (mut state, orders) = self.begin_change()?;
        state.check_space(&orders, true)?;

        let entry = state.locate(path)?;
        let change = DirectoryChange::Created { path: absolute(path)?.into() };
        state.change_names(change, || make(&entry.path()))
    }

    /// Removes a file or an empty directory.
    pub fn remove(&self, path: &Path) -> io::Result<()> {
        let (mut state, _) = self.begin_change()?;
        let entry = state.locate(path)?;
        let kept = state.plan_kept_link(&entry)?;
        let hidden = state.journal.kept_entry(kept)?;

        let change = DirectoryChange::Removed { path: absolute(path)?.into(), kept };
        state.change_names(change, || entry.rename(&hidden))
    }

    /// Renames a file or directory, replacing whatever is at `to`.
    pub fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (mut state, _) = self.begin_change()?;
        let source = state.locate(from)?;
        let destination = state.locate(to)?;
        let replaced = if_found(state.plan_kept_link(&destination))?;
        let hidden = replaced.map(|kept| state.journal.kept_entry(kept)).transpose()?;

        let change = DirectoryChange::Renamed {
            from: absolute(from)?.into(),
            to: absolute(to)?.into(),
            replaced,
        };
        state.change_names(change, || {
            match hidden {
                // Directories can't be hard-linked, so we move this one aside.
                Some(hidden) if destination.metadata()?.is_dir() => destination.rename(&hidden)?,
                Some(hidden) => fs::hard_link(destination.path(), hidden.path())?,
                None => {}
            }
            source.rename(&destination)
        })
    }

    /// Swaps two names atomically (`RENAME_EXCHANGE`).
    pub fn exchange(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (mut state, _) = self.begin_change()?;
        let source = state.locate(from)?;
        let destination = state.locate(to)?;
        let moved = FileId::from(&source.metadata()?);

        let change = DirectoryChange::Exchanged {
            from: absolute(from)?.into(),
            to: absolute(to)?.into(),
            moved,
        };
        state.change_names(change, || source.exchange(&destination))
    }

    /// Returns a file's metadata, and its link count without the journal's hidden links.
    pub fn stat(&self, real: &File) -> io::Result<(Metadata, u64)> {
        let state = self.state.lock();
        let metadata = real.metadata()?;

        let links = match state.journal.pending().kept_links(FileId::from(&metadata)) {
            1.. if metadata.is_dir() => 0,
            hidden => metadata.nlink().saturating_sub(hidden),
        };
        Ok((metadata, links))
    }
}

impl DiskState {
    fn locate(&self, path: &Path) -> io::Result<Entry> {
        self.journal.locate(absolute(path)?)
    }

    /// Journals a directory change, then makes it. If the change fails, we mark it as reverted,
    /// because undoing a change that never happened could destroy an existing file.
    fn change_names<T>(
        &mut self,
        change: DirectoryChange,
        make: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        self.journal.write(Event::Names(change.clone()))?;
        let result = make();

        let outcome = if result.is_ok() { linked(&change)? } else { Event::NamesReverted };
        self.journal.write(outcome)?;
        result
    }

    /// Chooses the hidden link that will preserve a file when the next event removes its name.
    fn plan_kept_link(&self, entry: &Entry) -> io::Result<KeptLink> {
        let metadata = entry.metadata()?;
        if metadata.is_dir() && !entry.dir()?.list()?.is_empty() {
            return Err(Errno::NOTEMPTY.into());
        }
        Ok(KeptLink { number: self.journal.next(), file: FileId::from(&metadata) })
    }

    /// Forgets any deleted file that had the same identity as this new one. That can happen because
    /// inode numbers are reused, and creation times are only accurate to a kernel tick.
    fn note_new_file(&mut self, metadata: &Metadata) -> io::Result<()> {
        let file = FileId::from(metadata);
        self.preallocated.remove(&file);
        self.journal.forget_file(file)
    }
}

/// Returns the event that names the files in a directory change that was just made.
fn linked(change: &DirectoryChange) -> io::Result<Event> {
    change.linked(|path| Ok(FileId::from(&fs::symlink_metadata(path)?)))
}
