//! Operations on open files.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use fuser::{FileHandle, FopenFlags, INodeNo, WriteFlags};
use nix::libc::{O_ACCMODE, O_RDONLY, SEEK_DATA};
use rustix::fs::{FallocateFlags, SeekFrom, seek};
use rustix::io::Errno;
use splitbrain_disk::SyncCall;

use super::attributes::clear_set_id;
use super::{Layer, is_killed};
use crate::inodes::path_to;
use crate::ioctl;
use crate::recording::Change;

impl Layer {
    /// Opens a file or a directory. We only handle the access mode; the kernel implements all other
    /// `flags`.
    pub(crate) fn open(&self, inode: INodeNo, flags: i32) -> io::Result<(FileHandle, FopenFlags)> {
        // Always open for reading, because the journal reads the old bytes before a write.
        let known = self.inode(inode)?;
        let file = File::options()
            .read(true)
            .write(flags & O_ACCMODE != O_RDONLY)
            .open(path_to(&known))?;

        // The first open drops the page cache, because a process outside the mount may have changed
        // the file. Later opens must keep it, or a reader could cache the old contents while a
        // write is in flight.
        let (handle, was_open) = self.inodes.lock().open(inode, file)?;
        Ok((handle, if was_open { FopenFlags::FOPEN_KEEP_CACHE } else { FopenFlags::empty() }))
    }

    /// Reads `size` bytes. We must fill the buffer, because the kernel treats a short read as
    /// end-of-file.
    pub(crate) fn read(&self, handle: FileHandle, offset: u64, size: u32) -> io::Result<Vec<u8>> {
        let file = self.opened(handle)?;
        let mut bytes = vec![0; size as usize];

        let mut filled = 0;
        while filled < bytes.len() {
            match file.read_at(&mut bytes[filled..], offset + filled as u64)? {
                0 => bytes.truncate(filled),
                more => filled += more,
            }
        }
        Ok(bytes)
    }

    pub(crate) fn write(
        &self,
        handle: FileHandle,
        offset: u64,
        bytes: &[u8],
        flags: WriteFlags,
    ) -> io::Result<()> {
        let file = self.opened(handle)?;
        if flags.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID) {
            clear_set_id(&file)?;
        }

        let is_mapped = flags.contains(WriteFlags::FUSE_WRITE_CACHE);
        self.recorder.change(
            || self.disk.write(&file, bytes, offset),
            |recording, ()| recording.add_write(&file.metadata()?, offset, bytes, is_mapped),
        )
    }

    /// Preallocates, zeroes or deallocates a range of bytes, as fallocate(2) does.
    pub(crate) fn allocate(
        &self,
        handle: FileHandle,
        mode: u32,
        range: Range<u64>,
    ) -> io::Result<()> {
        let file = self.opened(handle)?;
        self.recorder.change_file(
            &file,
            || self.disk.allocate(&file, FallocateFlags::from_bits_retain(mode), range.clone()),
            |file| Change::Allocate { file, mode, range: range.clone() },
        )
    }

    /// Syncs a file or a directory on behalf of the thread `caller`.
    pub(crate) fn sync(&self, handle: FileHandle, call: SyncCall, caller: u32) -> io::Result<()> {
        let file = self.opened(handle)?;
        let sync = || self.disk.sync_journal(&file, call, || is_killed(caller));
        self.recorder.change_file(&file, sync, |file| Change::Sync { file, call })
    }

    /// Handles `SEEK_DATA` and `SEEK_HOLE`. The kernel handles the other `whence` values.
    pub(crate) fn seek(&self, handle: FileHandle, offset: u64, whence: i32) -> io::Result<u64> {
        let target =
            if whence == SEEK_DATA { SeekFrom::Data(offset) } else { SeekFrom::Hole(offset) };
        Ok(seek(self.opened(handle)?, target)?)
    }

    pub(crate) fn ioctl(
        &self,
        handle: FileHandle,
        request: u32,
        input: &[u8],
        size: u32,
    ) -> io::Result<Vec<u8>> {
        match ioctl::execute(&*self.opened(handle)?, request, input, size)? {
            Some(result) => Ok(result),
            None if ioctl::is_for_file_system(request) => {
                Err(self.unsupported(&ioctl::describe(request), Errno::NOTTY))
            }
            None => Err(Errno::NOTTY.into()),
        }
    }
}
