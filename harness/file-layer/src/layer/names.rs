//! Lookups, listings and directory changes.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, chown, symlink};
use std::path::{Path, PathBuf};

use fuser::{FileAttr, FileHandle, FileType, INodeNo, Owner, RenameFlags, ReplyDirectory};
use nix::libc::{PATH_MAX, S_ISGID};
use rustix::fs::{
    AtFlags, CWD, Mode, OFlags, RawDir, SeekFrom, chmod, linkat, mkdir, mknodat, openat, seek,
};
use rustix::io::Errno;

use super::{Layer, open_path};
use crate::belongs_to_layer;
use crate::inodes::path_to;
use crate::recording::{Change, Inode};

/// A name in a directory.
#[derive(Clone, Copy)]
pub(crate) struct Entry<'a>(pub INodeNo, pub &'a OsStr);

impl Entry<'_> {
    fn is_hidden(self) -> bool {
        self.0 == INodeNo::ROOT && belongs_to_layer(self.1.as_ref())
    }
}

/// A file to create.
pub(crate) enum NewFile<'a> {
    Directory {
        mode: u32,
    },
    Symlink {
        target: &'a Path,
    },
    /// Any other file type, as in mknod(2).
    Node {
        mode: u32,
        device: u32,
    },
}

impl Layer {
    pub(crate) fn lookup(&self, entry: Entry<'_>) -> io::Result<FileAttr> {
        if entry.is_hidden() {
            return Err(Errno::NOENT.into());
        }
        let flags = OFlags::PATH | OFlags::NOFOLLOW;
        self.remember(openat(self.inode(entry.0)?, entry.1, flags, Mode::empty())?.into())
    }

    /// Registers the `O_PATH` descriptor for a file that we are about to tell the kernel about.
    fn remember(&self, file: File) -> io::Result<FileAttr> {
        let attributes = self.stat(&file)?;
        self.inodes.lock().remember(attributes.ino, file, attributes.kind == FileType::Directory);
        Ok(attributes)
    }

    /// Returns an entry's real path. The path stays valid while `changing_names` is held.
    fn path(&self, entry: Entry<'_>) -> io::Result<PathBuf> {
        if entry.is_hidden() {
            return Err(
                self.unsupported(&format!("a file named {}", entry.1.display()), Errno::PERM)
            );
        }

        let directory = self.inode(entry.0)?;
        let path = fs::read_link(path_to(&directory))?.join(entry.1);
        if path.as_os_str().len() >= PATH_MAX as usize {
            return Err(self.unsupported("a path longer than PATH_MAX", Errno::NAMETOOLONG));
        }
        Ok(path)
    }

    pub(crate) fn create(
        &self,
        entry: Entry<'_>,
        new: NewFile<'_>,
        owner: Owner,
    ) -> io::Result<FileAttr> {
        let _guard = self.changing_names.lock();
        let directory = self.inode(entry.0)?;
        let path = self.path(entry)?;

        let make = |path: &Path| match new {
            NewFile::Directory { mode } => Ok(mkdir(path, Mode::from_raw_mode(mode))?),
            NewFile::Symlink { target } => symlink(target, path),
            NewFile::Node { mode, device } => self.make_node(path, mode, device),
        };
        let create = || {
            let file = self.disk.add(&path, |path| make(path).and_then(|()| open_path(path)))?;
            give_to(owner, &file, &directory)?;
            match new {
                NewFile::Directory { mode } | NewFile::Node { mode, .. } => set_mode(&file, mode)?,
                NewFile::Symlink { .. } => {}
            }
            Ok(file)
        };

        let file = self.recorder.change(create, |recording, _| recording.add_new(&path))?;
        self.remember(file)
    }

    fn make_node(&self, path: &Path, mode: u32, device: u32) -> io::Result<()> {
        let kind = rustix::fs::FileType::from_raw_mode(mode);
        if kind.is_socket() && self.sockets.create(path).is_ok() {
            return Ok(());
        }
        Ok(mknodat(CWD, path, kind, Mode::from_raw_mode(mode), device.into())?)
    }

    /// Creates a file without a name (`O_TMPFILE`).
    pub(crate) fn create_unnamed(
        &self,
        parent: INodeNo,
        mode: u32,
        owner: Owner,
    ) -> io::Result<FileAttr> {
        let directory = self.inode(parent)?;
        let flags = OFlags::TMPFILE | OFlags::RDWR;
        let file = self.disk.add_unnamed(|| {
            Ok(openat(&directory, ".", flags, Mode::from_raw_mode(mode))?.into())
        })?;

        let give = || give_to(owner, &file, &directory).and_then(|()| set_mode(&file, mode));
        self.recorder.change(give, |recording, ()| {
            let owner = (&file.metadata()?).into();
            recording.add(Change::Create {
                file: Inode::from_file(&file)?,
                path: None,
                owner,
                target: None,
            })
        })?;
        self.remember(file)
    }

    pub(crate) fn link(&self, inode: INodeNo, entry: Entry<'_>) -> io::Result<FileAttr> {
        let _guard = self.changing_names.lock();
        let file = self.inode(inode)?;
        let link =
            |path: &Path| Ok(linkat(CWD, path_to(&file), CWD, path, AtFlags::SYMLINK_FOLLOW)?);

        let path = self.path(entry)?;
        self.recorder.change(
            || self.disk.link(&path, link),
            |recording, ()| {
                recording.add(Change::Link {
                    file: Inode::from_file(&file)?,
                    path: recording.relative(&path),
                })
            },
        )?;
        self.lookup(entry)
    }

    pub(crate) fn remove(&self, entry: Entry<'_>) -> io::Result<()> {
        let _guard = self.changing_names.lock();
        let path = self.path(entry)?;
        self.recorder.change(
            || self.disk.remove(&path),
            |recording, ()| recording.add(Change::Remove { path: recording.relative(&path) }),
        )
    }

    /// Renames an entry. The kernel has just looked up `to`, and enforces `RENAME_NOREPLACE` itself.
    pub(crate) fn rename(
        &self,
        from: Entry<'_>,
        to: Entry<'_>,
        flags: RenameFlags,
    ) -> io::Result<()> {
        let _guard = self.changing_names.lock();
        let from = self.path(from)?;
        let to = self.path(to)?;

        if flags.contains(RenameFlags::RENAME_WHITEOUT) {
            return Err(self.unsupported("renameat2(RENAME_WHITEOUT)", Errno::INVAL));
        }

        let is_exchange = flags.contains(RenameFlags::RENAME_EXCHANGE);
        let rename = || {
            if is_exchange { self.disk.exchange(&from, &to) } else { self.disk.rename(&from, &to) }
        };
        self.recorder.change(rename, |recording, ()| {
            let (from, to) = (recording.relative(&from), recording.relative(&to));
            recording.add(if is_exchange {
                Change::Exchange { from, to }
            } else {
                Change::Rename { from, to }
            })
        })
    }

    /// Fills `reply` with the entries after `offset`. We use the real directory's offsets, so that
    /// a listing doesn't skip entries when others are removed concurrently.
    pub(crate) fn list(
        &self,
        inode: INodeNo,
        handle: FileHandle,
        offset: u64,
        reply: &mut ReplyDirectory,
    ) -> io::Result<()> {
        let directory = self.opened(handle)?;
        seek(&directory, SeekFrom::Start(offset))?;

        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut entries = RawDir::new(&directory, &mut buffer);
        while let Some(entry) = entries.next().transpose()? {
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            if Entry(inode, name).is_hidden() {
                continue;
            }

            let kind = match entry.file_type() {
                rustix::fs::FileType::RegularFile => FileType::RegularFile,
                rustix::fs::FileType::Directory => FileType::Directory,
                _ => self.stat(&open_path(&path_to(&directory).join(name))?)?.kind,
            };
            let is_full = reply.add(INodeNo(entry.ino()), entry.next_entry_cookie(), kind, name);
            if is_full {
                break;
            }
        }
        Ok(())
    }
}

/// Makes the creator own a new file. We need this because the server may run as root, and the
/// program as another user.
fn give_to(owner: Owner, file: &File, directory: &File) -> io::Result<()> {
    let created = file.metadata()?;
    let inherits_group = directory.metadata()?.mode() & S_ISGID != 0;
    let group = if inherits_group { created.gid() } else { owner.gid };
    if (created.uid(), created.gid()) == (owner.uid, group) {
        return Ok(());
    }

    chown(path_to(file), Some(owner.uid), Some(group))
}

/// Gives a new file the mode that the program asked for, without our own umask. The kernel has
/// already applied the program's umask.
fn set_mode(file: &File, mode: u32) -> io::Result<()> {
    let created = file.metadata()?;
    let inherited = if created.is_dir() { created.mode() & S_ISGID } else { 0 };
    Ok(chmod(path_to(file), Mode::from_raw_mode(mode | inherited))?)
}
