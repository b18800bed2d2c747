//! Translates the kernel's FUSE requests into [`Layer`] operations, and their results into replies.
//!
//! We leave out locks, `poll` and `copy_file_range`, because the kernel implements them for us.

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fuser::{
    BsdFileFlags, FileAttr, FileHandle, Filesystem, Generation, INodeNo, InitFlags, IoctlFlags,
    KernelConfig, LockOwner, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData,
    ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyIoctl, ReplyLseek, ReplyOpen, ReplyStatfs,
    ReplyStatx, ReplyWrite, ReplyXattr, Request, StatxAttr, StatxMask, TimeOrNow, WriteFlags,
};
use rustix::fs::{readlinkat, statvfs};
use splitbrain_disk::SyncCall;

use crate::layer::{AttributeChanges, Entry, Layer, NewFile};

/// How long the kernel may cache attributes and names: not at all, because other processes change
/// the real directory.
const TTL: Duration = Duration::ZERO;

#[derive(Clone)]
pub(crate) struct Adapter(pub Arc<Layer>);

impl Adapter {
    fn reply_empty(&self, reply: ReplyEmpty, result: io::Result<()>) {
        match result {
            Ok(()) => reply.ok(),
            Err(error) => reply.error(self.0.errno(error)),
        }
    }

    fn reply_entry(&self, reply: ReplyEntry, result: io::Result<FileAttr>) {
        match result {
            Ok(attributes) => reply.entry(&TTL, &attributes, Generation(0)),
            Err(error) => reply.error(self.0.errno(error)),
        }
    }

    fn reply_attributes(&self, reply: ReplyAttr, result: io::Result<FileAttr>) {
        match result {
            Ok(attributes) => reply.attr(&TTL, &attributes),
            Err(error) => reply.error(self.0.errno(error)),
        }
    }

    fn reply_data(&self, reply: ReplyData, result: io::Result<Vec<u8>>) {
        match result {
            Ok(bytes) => reply.data(&bytes),
            Err(error) => reply.error(self.0.errno(error)),
        }
    }

    fn open_created(&self, reply: ReplyCreate, created: io::Result<FileAttr>, flags: i32) {
        match created.and_then(|file| Ok((file, self.0.open(file.ino, flags)?))) {
            Ok((file, (handle, flags))) => reply.created(&TTL, &file, Generation(0), handle, flags),
            Err(error) => reply.error(self.0.errno(error)),
        }
    }

    fn read_xattr(&self, reply: ReplyXattr, inode: INodeNo, name: Option<&OsStr>, size: u32) {
        let mut buffer = vec![0; size as usize];
        match self.0.read_xattr(inode, name, &mut buffer) {
            Ok(length) if size == 0 => reply.size(length as u32),
            Ok(length) => reply.data(&buffer[..length]),
            Err(error) => reply.error(self.0.errno(error)),
        }
    }

    fn sync(&self, reply: ReplyEmpty, handle: FileHandle, call: SyncCall, caller: u32) {
        self.reply_empty(reply, self.0.sync(handle, call, caller));
    }
}

impl Filesystem for Adapter {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        // Without `FUSE_HANDLE_KILLPRIV_V2`, the kernel asks for an extended attribute before each
        // write.
        for flag in [InitFlags::FUSE_HANDLE_KILLPRIV_V2, InitFlags::FUSE_HAS_IOCTL_DIR] {
            config.add_capabilities(flag).ok();
        }
        Ok(())
    }

    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        self.reply_entry(reply, self.0.lookup(Entry(parent, name)));
    }

    fn forget(&self, _: &Request, inode: INodeNo, lookups: u64) {
        self.0.inodes.lock().forget(inode, lookups);
    }

    fn getattr(&self, _: &Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        self.reply_attributes(reply, self.0.attributes(inode));
    }

    fn statx(
        &self,
        _: &Request,
        inode: INodeNo,
        _: Option<FileHandle>,
        _: u32,
        _: StatxMask,
        reply: ReplyStatx,
    ) {
        match self.0.attributes(inode) {
            Ok(attributes) => {
                let btime = (attributes.crtime != UNIX_EPOCH).then_some(attributes.crtime);
                reply.statx(&TTL, &StatxAttr { btime, ..attributes.into() });
            }
            Err(error) => reply.error(self.0.errno(error)),
        }
    }

    fn setattr(
        &self,
        _: &Request,
        inode: INodeNo,
        mode: Option<u32>,
        uid: Option<u32>,
        gid: Option<u32>,
        size: Option<u64>,
        atime: Option<TimeOrNow>,
        mtime: Option<TimeOrNow>,
        _: Option<SystemTime>,
        _: Option<FileHandle>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<BsdFileFlags>,
        clears_set_id: bool,
        reply: ReplyAttr,
    ) {
        let changes = AttributeChanges { mode, uid, gid, size, atime, mtime, clears_set_id };
        self.reply_attributes(reply, self.0.set_attributes(inode, changes));
    }

    fn readlink(&self, _: &Request, inode: INodeNo, reply: ReplyData) {
        let link = self.0.inode(inode);
        self.reply_data(reply, link.and_then(|link| Ok(readlinkat(link, "", [])?.into_bytes())));
    }

    fn mknod(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        device: u32,
        owner: Owner,
        reply: ReplyEntry,
    ) {
        self.reply_entry(
            reply,
            self.0.create(Entry(parent, name), NewFile::Node { mode, device }, owner),
        );
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        owner: Owner,
        reply: ReplyEntry,
    ) {
        self.reply_entry(
            reply,
            self.0.create(Entry(parent, name), NewFile::Directory { mode }, owner),
        );
    }

    fn symlink(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: Owner,
        reply: ReplyEntry,
    ) {
        self.reply_entry(
            reply,
            self.0.create(Entry(parent, name), NewFile::Symlink { target }, owner),
        );
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        flags: i32,
        _: bool,
        owner: Owner,
        reply: ReplyCreate,
    ) {
        let created = self.0.create(Entry(parent, name), NewFile::Node { mode, device: 0 }, owner);
        self.open_created(reply, created, flags);
    }

    fn tmpfile(
        &self,
        _: &Request,
        parent: INodeNo,
        mode: u32,
        _: u32,
        flags: i32,
        _: bool,
        owner: Owner,
        reply: ReplyCreate,
    ) {
        // The kernel subtracts one link from a new unnamed file.
        let created = self.0.create_unnamed(parent, mode, owner);
        self.open_created(reply, created.map(|file| FileAttr { nlink: 1, ..file }), flags);
    }

    fn link(&self, _: &Request, inode: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        self.reply_entry(reply, self.0.link(inode, Entry(parent, name)));
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.reply_empty(reply, self.0.remove(Entry(parent, name)));
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.reply_empty(reply, self.0.remove(Entry(parent, name)));
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        self.reply_empty(
            reply,
            self.0.rename(Entry(parent, name), Entry(new_parent, new_name), flags),
        );
    }

    fn open(&self, _: &Request, inode: INodeNo, flags: OpenFlags, _: bool, reply: ReplyOpen) {
        match self.0.open(inode, flags.0) {
            Ok((handle, flags)) => reply.opened(handle, flags),
            Err(error) => reply.error(self.0.errno(error)),
        }
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        self.reply_data(reply, self.0.read(handle, offset, size));
    }

    fn write(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        bytes: &[u8],
        flags: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        match self.0.write(handle, offset, bytes, flags) {
            Ok(()) => reply.written(bytes.len() as u32),
            Err(error) => reply.error(self.0.errno(error)),
        }
    }

    fn fallocate(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
        reply: ReplyEmpty,
    ) {
        self.reply_empty(reply, self.0.allocate(handle, mode as u32, offset..offset + length));
    }

    fn lseek(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: i64,
        whence: i32,
        reply: ReplyLseek,
    ) {
        match self.0.seek(handle, offset as u64, whence) {
            Ok(offset) => reply.offset(offset as i64),
            Err(error) => reply.error(self.0.errno(error)),
        }
    }

    fn ioctl(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: IoctlFlags,
        request: u32,
        input: &[u8],
        size: u32,
        reply: ReplyIoctl,
    ) {
        match self.0.ioctl(handle, request, input, size) {
            Ok(result) => reply.ioctl(0, &result),
            Err(error) => reply.error(self.0.errno(error)),
        }
    }

    fn fsync(
        &self,
        request: &Request,
        _: INodeNo,
        handle: FileHandle,
        only_data: bool,
        reply: ReplyEmpty,
    ) {
        let call = if only_data { SyncCall::Fdatasync } else { SyncCall::Fsync };
        let caller = request.pid();
        if self.0.disk.holds_syncs() {
            let adapter = self.clone();
            thread::spawn(move || adapter.sync(reply, handle, call, caller));
        } else {
            self.sync(reply, handle, call, caller);
        }
    }

    fn release(
        &self,
        _: &Request,
        inode: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        self.0.inodes.lock().close(inode, handle);
        reply.ok();
    }

    fn opendir(&self, request: &Request, inode: INodeNo, flags: OpenFlags, reply: ReplyOpen) {
        self.open(request, inode, flags, false, reply);
    }

    fn readdir(
        &self,
        _: &Request,
        inode: INodeNo,
        handle: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        match self.0.list(inode, handle, offset, &mut reply) {
            Ok(()) => reply.ok(),
            Err(error) => reply.error(self.0.errno(error)),
        }
    }

    fn fsyncdir(
        &self,
        request: &Request,
        inode: INodeNo,
        handle: FileHandle,
        only_data: bool,
        reply: ReplyEmpty,
    ) {
        self.fsync(request, inode, handle, only_data, reply);
    }

    fn releasedir(
        &self,
        request: &Request,
        inode: INodeNo,
        handle: FileHandle,
        flags: OpenFlags,
        reply: ReplyEmpty,
    ) {
        self.release(request, inode, handle, flags, None, false, reply);
    }

    fn getxattr(&self, _: &Request, inode: INodeNo, name: &OsStr, size: u32, reply: ReplyXattr) {
        self.read_xattr(reply, inode, Some(name), size);
    }

    fn listxattr(&self, _: &Request, inode: INodeNo, size: u32, reply: ReplyXattr) {
        self.read_xattr(reply, inode, None, size);
    }

    fn setxattr(
        &self,
        _: &Request,
        inode: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: i32,
        _: u32,
        reply: ReplyEmpty,
    ) {
        self.reply_empty(reply, self.0.set_xattr(inode, name, value, flags));
    }

    fn removexattr(&self, _: &Request, inode: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.reply_empty(reply, self.0.remove_xattr(inode, name));
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        match statvfs(&self.0.root.path) {
            Ok(real) => reply.statfs(
                real.f_blocks,
                real.f_bfree,
                real.f_bavail,
                real.f_files,
                real.f_ffree,
                real.f_bsize as u32,
                real.f_namemax as u32,
                real.f_frsize as u32,
            ),
            Err(error) => reply.error(self.0.errno(error.into())),
        }
    }
}
