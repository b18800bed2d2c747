//! The calls that change directories.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, absolute};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

use super::{DiskState, FaultyDisk};
use crate::file_id::FileId;
use crate::pending::{DirectoryChange, Event, KeptLink};
use crate::{if_found, open_options};

impl FaultyDisk {
    pub(crate) fn create(&self, path: &Path) -> io::Result<File> {
        if_found(self.remove(path))?;
        self.add(path, |path| open_options().create_new(true).open(path))
    }

    /// Lets `make` create a new file of any type at `path`.
    pub fn add<T>(&self, path: &Path, make: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
        let created = self.link(path, make)?;
        self.state.lock().note_new_file(&fs::symlink_metadata(path)?)?;
        Ok(created)
    }

    /// Lets `make` create a file without a name (`O_TMPFILE`).
    pub fn add_unnamed(&self, make: impl FnOnce() -> io::Result<File>) -> io::Result<File> {
        let (mut state, orders) = self.begin_change()?;
        state.check_space(&orders, true)?;

        let file = make()?;
        state.note_new_file(&file.metadata()?)?;
        Ok(file)
    }

    /// Lets `make` give a file the name `path`.
    pub fn link<T>(&self, path: &Path, make: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
        let (mut state, orders) = self.begin_change()?;
        state.check_space(&orders, true)?;

        let change = DirectoryChange::Created { path: absolute(path)?.into() };
        state.change_names(change, || make(path))
    }

    /// Removes a file or an empty directory.
    pub fn remove(&self, path: &Path) -> io::Result<()> {
        let (mut state, _) = self.begin_change()?;
        let kept = state.plan_kept_link(path)?;
        let hidden = state.journal.path_of(kept);

        let change = DirectoryChange::Removed { path: absolute(path)?.into(), kept };
        state.change_names(change, || fs::rename(path, hidden))
    }

    /// Renames a file or a directory, replacing any with the new name.
    pub fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (mut state, _) = self.begin_change()?;
        let replaced = if_found(state.plan_kept_link(to))?;
        let hidden = replaced.map(|kept| state.journal.path_of(kept));

        let change = DirectoryChange::Renamed {
            from: absolute(from)?.into(),
            to: absolute(to)?.into(),
            replaced,
        };
        state.change_names(change, || {
            match hidden {
                // A directory cannot have a second link.
                Some(hidden) if fs::symlink_metadata(to)?.is_dir() => fs::rename(to, hidden)?,
                Some(hidden) => fs::hard_link(to, hidden)?,
                None => {}
            }
            fs::rename(from, to)
        })
    }

    /// Swaps two names atomically (`RENAME_EXCHANGE`).
    pub fn exchange(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (mut state, _) = self.begin_change()?;
        let moved = FileId::from(&fs::symlink_metadata(from)?);

        let change = DirectoryChange::Exchanged {
            from: absolute(from)?.into(),
            to: absolute(to)?.into(),
            moved,
        };
        state.change_names(change, || Ok(renameat_with(CWD, from, CWD, to, RenameFlags::EXCHANGE)?))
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
    /// Journals a change and makes it. Undoing a change that has failed would destroy an older file.
    fn change_names<T>(
        &mut self,
        change: DirectoryChange,
        make: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        self.journal.write(Event::Names(change))?;
        let result = make();
        if result.is_err() {
            self.journal.write(Event::NamesReverted)?;
        }
        result
    }

    /// Chooses the link that will keep the file at `path` when the next event removes that name.
    fn plan_kept_link(&self, path: &Path) -> io::Result<KeptLink> {
        let metadata = fs::symlink_metadata(path)?;
        if metadata.is_dir() && fs::read_dir(path)?.next().is_some() {
            return Err(Errno::NOTEMPTY.into());
        }
        Ok(KeptLink { number: self.journal.next(), file: FileId::from(&metadata) })
    }

    /// Forgets any deleted file with the same identity. Creation times are only as fine as the kernel's tick.
    fn note_new_file(&mut self, metadata: &Metadata) -> io::Result<()> {
        let file = FileId::from(metadata);
        self.preallocated.remove(&file);
        self.journal.forget_file(file)
    }
}
