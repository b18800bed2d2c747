//! Rebuilds a directory from its recording, as a crash at some moment would have left it.
//!
//! Changes that may not be durable go through a [`FaultyDisk`], which then loses power. This way,
//! crash images and live power failures follow the same model.
//!
//! For example, a program writes A to its log, syncs it, writes B, and then we cut. With
//! `Loss::Nothing` the log has A and B, with `Loss::Unsynced` only A, and with `Loss::Torn` A and a
//! random subset of B's sectors.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _, fchown, lchown, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};
use rustix::fs::{
    AtFlags, CWD, FallocateFlags, FileType, Mode, OFlags, RenameFlags, XattrFlags, fallocate,
    fremovexattr, fsetxattr, linkat, mknodat, renameat_with,
};
use splitbrain_disk::{FaultyDisk, JOURNAL_FILE, KEPT_DIRECTORY};

use super::file::invalid;
use super::{Change, Inode, Owner, Reader};
use crate::inodes::path_to;
use crate::write_back::WriteBack;

/// What a crash loses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// Nothing, because only the program crashed.
    Nothing,
    /// Everything that ext4 or XFS wouldn't have made durable yet.
    Unsynced,
    /// A random part of what `Unsynced` loses, chosen by this seed.
    Torn(u64),
    /// Everything that POSIX doesn't guarantee to be durable. Under POSIX, a name is only durable
    /// once its own directory is synced.
    UnsyncedByPosix,
}

/// Creates `directory` by replaying the changes in `recording` from before the time `cut`, minus
/// what `loss` discards. If the program hadn't created its directory by then, neither do we.
///
/// Needs a file descriptor for each of the program's files.
pub fn replay(recording: &Path, cut: Duration, loss: Loss, directory: &Path) -> Result<()> {
    let context = || format!("cannot rebuild {} from its recording", directory.display());
    let at_risk = AtRisk::find(recording, cut, loss).with_context(context)?;
    let name = directory.file_name().with_context(context)?;
    let root = splitbrain_disk::parent(directory).canonicalize().with_context(context)?.join(name);
    let first_at_risk = at_risk.contents.values().copied().chain(at_risk.names).min();
    let mut replay =
        Replay { root, loss, files: HashMap::new(), disk: None, write_back: WriteBack::default() };

    let mut reader = Reader::open(recording).with_context(context)?;
    let mut index = 0;
    while let Some(entry) =
        reader.next_entry().with_context(context)?.filter(|entry| entry.at < cut)
    {
        if Some(index) == first_at_risk {
            replay.begin_journal().with_context(context)?;
        }
        let bytes = reader.bytes(&entry.change).with_context(context)?;
        replay
            .apply(&entry.change, &bytes, |file| {
                at_risk.contents.get(&file).is_some_and(|first| *first <= index)
            })
            .with_context(|| format!("{}: {:?}", context(), entry.change))?;
        index += 1;
    }
    replay.finish().with_context(context)
}

/// The index of the oldest change that a crash may lose, both per file and for directory changes.
/// Earlier changes need no undo journal, which makes a replay several times faster. An index that
/// is too low only costs time.
#[derive(Default)]
struct AtRisk {
    contents: HashMap<Inode, usize>,
    names: Option<usize>,
}

impl AtRisk {
    fn find(recording: &Path, cut: Duration, loss: Loss) -> io::Result<AtRisk> {
        if loss == Loss::Nothing {
            return Ok(AtRisk::default());
        }

        let AtRisk { mut contents, mut names } = AtRisk::default();
        let mut reader = Reader::open(recording)?;
        let mut index = 0;
        while let Some(entry) = reader.next_entry()?.filter(|entry| entry.at < cut) {
            match entry.change {
                // The root's own name lives in its parent directory, which we don't simulate.
                Change::Create { path: Some(path), .. } if path.is_empty() => {}
                Change::Create { .. }
                | Change::Link { .. }
                | Change::Remove { .. }
                | Change::Rename { .. }
                | Change::Exchange { .. } => _ = names.get_or_insert(index),
                Change::Write { file, .. }
                | Change::SetLength { file, .. }
                | Change::Allocate { file, .. }
                | Change::SetAttribute { file, .. } => _ = contents.entry(file).or_insert(index),

                Change::Sync { file } => {
                    contents.remove(&file);
                    names = names.filter(|_| loss == Loss::UnsyncedByPosix);
                }
                Change::SyncAll => (contents, names) = Default::default(),
                Change::WriteBack => names = None,
                Change::Start | Change::SetOwner { .. } | Change::Overflow => {}
            }
            index += 1;
        }
        Ok(AtRisk { contents, names })
    }
}

struct Replay {
    root: PathBuf,
    loss: Loss,
    /// The open regular files and directories.
    files: HashMap<Inode, File>,
    /// `None` while all changes are certain to survive.
    disk: Option<FaultyDisk>,
    write_back: WriteBack,
}

impl Replay {
    fn begin_journal(&mut self) -> Result<()> {
        // The parent directory has no orders file, so this disk injects no other faults.
        self.disk = Some(FaultyDisk::open(splitbrain_disk::parent(&self.root), &self.root)?);
        Ok(())
    }

    fn finish(self) -> Result<()> {
        let Some(disk) = self.disk else { return Ok(()) };
        let torn = if let Loss::Torn(seed) = self.loss { Some(seed) } else { None };
        disk.cut_power(&self.root, torn)?;

        fs::remove_file(self.root.join(JOURNAL_FILE))?;
        Ok(fs::remove_dir_all(self.root.join(KEPT_DIRECTORY))?)
    }

    fn apply(
        &mut self,
        change: &Change,
        bytes: &[u8],
        is_at_risk: impl Fn(Inode) -> bool,
    ) -> io::Result<()> {
        match change {
            Change::Create { file, path, owner, target } => {
                self.create(*file, path.as_deref(), *owner, target.as_deref())
            }
            Change::Link { .. }
            | Change::Remove { .. }
            | Change::Rename { .. }
            | Change::Exchange { .. } => self.change_names(change),
            Change::Write { file, .. }
            | Change::SetLength { file, .. }
            | Change::Allocate { file, .. }
            | Change::SetAttribute { file, .. } => {
                let disk = self.disk.as_ref().filter(|_| is_at_risk(*file));
                Self::change_contents(self.file(*file)?, change, bytes, disk)
            }
            // We don't keep sockets or symbolic links open, and their permissions don't matter.
            Change::SetOwner { file, owner } => {
                self.files.get(file).map_or(Ok(()), |file| give(file, *owner))
            }

            Change::Sync { .. } | Change::SyncAll | Change::WriteBack => self.sync(change),
            Change::Start => Ok(()),
            Change::Overflow => Err(invalid("the recording has reached its size limit")),
        }
    }

    fn file(&self, inode: Inode) -> io::Result<&File> {
        self.files.get(&inode).ok_or_else(|| invalid("another process has created this file"))
    }

    fn create(
        &mut self,
        inode: Inode,
        path: Option<&OsStr>,
        owner: Owner,
        target: Option<&OsStr>,
    ) -> io::Result<()> {
        self.files.remove(&inode);
        let make = |path: &Path| make_file(path, owner, target);
        let file = match (path.map(|path| self.root.join(path)), &self.disk) {
            (Some(path), Some(disk)) => disk.add(&path, make)?,
            (Some(path), None) => make(&path)?,
            (None, _) => Some(
                rustix::fs::open(&self.root, OFlags::TMPFILE | OFlags::RDWR, Mode::RWXU)?.into(),
            ),
        };

        if let Some(file) = file {
            give(&file, owner)?;
            self.files.insert(inode, file);
        }
        Ok(())
    }

    fn change_names(&self, change: &Change) -> io::Result<()> {
        let real = |path: &OsStr| self.root.join(path);
        match (change, &self.disk) {
            (Change::Link { file, path }, disk) => {
                let source = path_to(self.file(*file)?);
                let link =
                    |path: &Path| Ok(linkat(CWD, &source, CWD, path, AtFlags::SYMLINK_FOLLOW)?);
                disk.as_ref().map_or_else(|| link(&real(path)), |disk| disk.link(&real(path), link))
            }
            (Change::Remove { path }, Some(disk)) => disk.remove(&real(path)),
            (Change::Remove { path }, None) => {
                fs::remove_file(real(path)).or_else(|_| fs::remove_dir(real(path)))
            }
            (Change::Rename { from, to }, Some(disk)) => disk.rename(&real(from), &real(to)),
            (Change::Rename { from, to }, None) => fs::rename(real(from), real(to)),
            (Change::Exchange { from, to }, Some(disk)) => disk.exchange(&real(from), &real(to)),
            (Change::Exchange { from, to }, None) => {
                Ok(renameat_with(CWD, real(from), CWD, real(to), RenameFlags::EXCHANGE)?)
            }
            _ => unreachable!("{change:?} changes no name"),
        }
    }

    fn change_contents(
        file: &File,
        change: &Change,
        bytes: &[u8],
        disk: Option<&FaultyDisk>,
    ) -> io::Result<()> {
        match (change, disk) {
            (Change::Write { at, .. }, Some(disk)) => disk.write(file, bytes, *at),
            (Change::Write { at, .. }, None) => file.write_all_at(bytes, *at),
            (Change::SetLength { length, .. }, Some(disk)) => disk.set_len(file, *length),
            (Change::SetLength { length, .. }, None) => file.set_len(*length),
            (Change::Allocate { mode, range, .. }, disk) => {
                let mode = FallocateFlags::from_bits_retain(*mode);
                match disk {
                    Some(disk) => disk.allocate(file, mode, range.clone()),
                    None => Ok(fallocate(file, mode, range.start, range.end - range.start)?),
                }
            }
            (Change::SetAttribute { name, value, .. }, disk) => {
                let set = || match value {
                    Some(value) => Ok(fsetxattr(file, name, value, XattrFlags::empty())?),
                    None => Ok(fremovexattr(file, name)?),
                };
                disk.map_or_else(set, |disk| disk.change_attribute(&path_to(file), name, set))
            }
            _ => unreachable!("{change:?} changes no contents"),
        }
    }

    fn sync(&mut self, change: &Change) -> io::Result<()> {
        let Some(disk) = &self.disk else { return Ok(()) };
        match change {
            Change::Sync { file } if self.loss == Loss::UnsyncedByPosix => {
                let file = self.file(*file)?;
                disk.sync_only(file, &fs::read_link(path_to(file))?)
            }
            Change::Sync { file } => disk.sync_journal(self.file(*file)?, || false),
            Change::SyncAll => disk.sync_everything(|| false),
            _ => {
                self.write_back.commit(disk);
                Ok(())
            }
        }
    }
}

/// Creates a file with the type given in `owner`. Returns the open file if it is a regular file or
/// a directory.
fn make_file(path: &Path, owner: Owner, target: Option<&OsStr>) -> io::Result<Option<File>> {
    match (FileType::from_raw_mode(owner.mode), target) {
        (FileType::RegularFile, _) => return File::create_new(path).map(Some),
        (FileType::Directory, _) => {
            return fs::create_dir(path).and_then(|()| File::open(path)).map(Some);
        }
        (_, Some(target)) => symlink(target, path)?,
        (kind, None) => mknodat(CWD, path, kind, Mode::from_raw_mode(owner.mode), 0)?,
    }
    lchown(path, Some(owner.user), Some(owner.group))?;
    Ok(None)
}

fn give(file: &File, owner: Owner) -> io::Result<()> {
    fchown(file, Some(owner.user), Some(owner.group))?;
    file.set_permissions(Permissions::from_mode(owner.mode & 0o7777))
}
