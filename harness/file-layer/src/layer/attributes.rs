//! File attributes, as in stat(2), and extended attributes.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::time::UNIX_EPOCH;

use fuser::{FileAttr, INodeNo, TimeOrNow};
use rustix::fs::{
    AtFlags, CWD, Mode, Timespec, Timestamps, UTIME_NOW, UTIME_OMIT, XattrFlags, chmod, utimensat,
};
use rustix::io::Errno;

use super::Layer;
use crate::inodes::path_to;
use crate::recording::{Change, Inode};

/// The changes in one `setattr` request.
pub(crate) struct AttributeChanges {
    pub mode: Option<u32>,
    pub uid: Option<u32>,
    pub gid: Option<u32>,
    pub size: Option<u64>,
    pub atime: Option<TimeOrNow>,
    pub mtime: Option<TimeOrNow>,
    pub clears_set_id: bool,
}

impl Layer {
    pub(super) fn stat(&self, file: &File) -> io::Result<FileAttr> {
        let (metadata, links) = self.disk.stat(file)?;
        Ok(FileAttr { nlink: links as u32, ..FileAttr::try_from(&metadata)? })
    }

    pub(crate) fn attributes(&self, inode: INodeNo) -> io::Result<FileAttr> {
        let mut attributes = self.stat(&*self.inode(inode)?)?;
        if inode != INodeNo::ROOT {
            return Ok(attributes);
        }
        if !self.root.exists() {
            return Err(Errno::NOENT.into());
        }

        // Hide the extra link that the journal's directory adds on file systems that count
        // subdirectories.
        if attributes.nlink > 2 {
            attributes.nlink -= 1;
        }
        Ok(attributes)
    }

    pub(crate) fn set_attributes(
        &self,
        inode: INodeNo,
        changes: AttributeChanges,
    ) -> io::Result<FileAttr> {
        let AttributeChanges { mode, uid, gid, size, atime, mtime, clears_set_id } = changes;
        let file = self.inode(inode)?;
        let path = path_to(&file);

        if let Some(size) = size {
            let file = File::options().read(true).write(true).open(&path)?;
            let resize = || self.disk.set_len(&file, size);
            self.recorder
                .change_file(&file, resize, |file| Change::SetLength { file, length: size })?;
        }
        if clears_set_id {
            clear_set_id(&file)?;
        }
        if uid.is_some() || gid.is_some() {
            self.change_owner(&file, || chown(&path, uid, gid))?;
        }
        if let Some(mode) = mode {
            self.change_owner(&file, || Ok(chmod(&path, Mode::from_raw_mode(mode))?))?;
        }
        if atime.is_some() || mtime.is_some() {
            let times =
                Timestamps { last_access: timespec(atime)?, last_modification: timespec(mtime)? };
            let set = || Ok(utimensat(CWD, &path, &times, AtFlags::empty())?);
            self.recorder.change_file(&file, set, |file| Change::SetTimes { file })?;
        }
        self.attributes(inode)
    }

    fn change_owner(&self, file: &File, change: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.recorder.change(change, |recording, ()| {
            let owner = (&file.metadata()?).into();
            recording.add(Change::SetOwner { file: Inode::from_file(file)?, owner })
        })
    }

    /// Reads an extended attribute, or lists all attribute names if `name` is `None`. Returns the
    /// length; callers pass an empty `buffer` if they only want the length.
    pub(crate) fn read_xattr(
        &self,
        inode: INodeNo,
        name: Option<&OsStr>,
        buffer: &mut [u8],
    ) -> io::Result<usize> {
        let file = self.inode(inode)?;
        Ok(match name {
            Some(name) => rustix::fs::getxattr(path_to(&file), name, buffer)?,
            None => rustix::fs::listxattr(path_to(&file), buffer)?,
        })
    }

    pub(crate) fn set_xattr(
        &self,
        inode: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: i32,
    ) -> io::Result<()> {
        let file = self.inode(inode)?;
        let path = path_to(&file);
        let flags = XattrFlags::from_bits_retain(flags as u32);
        let set = || Ok(rustix::fs::setxattr(&path, name, value, flags)?);
        self.recorder.change_file(
            &file,
            || self.disk.change_attribute(&path, name, set),
            |file| Change::SetAttribute { file, name: name.into(), value: Some(value.into()) },
        )?;

        // An access control list also changes the permissions; see acl(5).
        if name == "system.posix_acl_access" { self.change_owner(&file, || Ok(())) } else { Ok(()) }
    }

    pub(crate) fn remove_xattr(&self, inode: INodeNo, name: &OsStr) -> io::Result<()> {
        let file = self.inode(inode)?;
        let path = path_to(&file);
        let remove = || Ok(rustix::fs::removexattr(&path, name)?);
        self.recorder.change_file(
            &file,
            || self.disk.change_attribute(&path, name, remove),
            |file| Change::SetAttribute { file, name: name.into(), value: None },
        )
    }
}

/// Clears the set-user-ID and set-group-ID bits, as happens when an unprivileged process modifies a
/// file (chmod(2)).
pub(super) fn clear_set_id(file: &File) -> io::Result<()> {
    let mode = Mode::from_raw_mode(file.metadata()?.mode());
    let bits = if mode.contains(Mode::XGRP) { Mode::SUID | Mode::SGID } else { Mode::SUID };
    if mode.intersects(bits) {
        chmod(path_to(file), mode - bits)?;
    }
    Ok(())
}

/// Converts a time for utimensat(2). `None` leaves the file's time as it is.
fn timespec(time: Option<TimeOrNow>) -> Result<Timespec, Errno> {
    let convert = |duration| Timespec::try_from(duration).map_err(|_| Errno::INVAL);
    Ok(match time {
        None => Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT },
        Some(TimeOrNow::Now) => Timespec { tv_sec: 0, tv_nsec: UTIME_NOW },
        Some(TimeOrNow::SpecificTime(time)) => match time.duration_since(UNIX_EPOCH) {
            Ok(after) => convert(after)?,
            Err(before) => -convert(before.duration())?,
        },
    })
}
