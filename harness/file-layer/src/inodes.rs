//! Tracks the files that the kernel knows about, and the files that the program has open.
//!
//! We use the real inode number as the FUSE node ID, so the kernel sees two hard links as one file.
//! For each known inode we keep an `O_PATH` descriptor, which follows the file through renames and
//! keeps its number from being reused.
//!
//! For example, if a store opens `log.tmp` and renames it to `log`, later requests still carry the
//! same inode number, and our descriptor still leads to the right file.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;
use std::sync::Arc;

use fuser::{FileHandle, INodeNo};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

/// Returns a path that leads to an open file, even if the file has no name (proc_pid_fd(5)).
pub(crate) fn path_to(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

pub(crate) struct Inodes {
    /// The kernel's reference count for each inode. The kernel drops references only when it needs
    /// memory.
    lookups: HashMap<INodeNo, u64>,
    descriptors: HashMap<INodeNo, Descriptor>,
    /// How many descriptors we keep before closing idle ones.
    capacity: usize,
    /// The number of lookups so far, which serves as a clock.
    now: u64,
    handles: HashMap<FileHandle, Arc<File>>,
}

struct Descriptor {
    file: Arc<File>,
    /// We never close a directory's descriptor, because it can be in use without a handle, as a
    /// working directory.
    is_directory: bool,
    handles: usize,
    last_lookup: u64,
}

impl Inodes {
    pub(crate) fn new(root: File) -> Inodes {
        let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let mut inodes = Inodes {
            lookups: HashMap::new(),
            descriptors: HashMap::new(),
            capacity: (limit / 2) as usize,
            now: 0,
            handles: HashMap::new(),
        };
        inodes.remember(INodeNo::ROOT, root, true);
        inodes
    }

    /// Returns an inode's `O_PATH` descriptor. If we closed it, we return `ESTALE`, which makes the
    /// kernel repeat the lookup.
    pub(crate) fn get(&self, inode: INodeNo) -> io::Result<Arc<File>> {
        Ok(self.descriptors.get(&inode).ok_or(Errno::STALE)?.file.clone())
    }

    /// Records that we are telling the kernel about an inode, which adds one reference.
    pub(crate) fn remember(&mut self, inode: INodeNo, file: File, is_directory: bool) {
        *self.lookups.entry(inode).or_default() += 1;
        self.now += 1;

        let new = || Descriptor { file: Arc::new(file), is_directory, handles: 0, last_lookup: 0 };
        self.descriptors.entry(inode).or_insert_with(new).last_lookup = self.now;
        if self.descriptors.len() > self.capacity {
            self.close_idle();
        }
    }

    /// Closes descriptors that weren't used recently, because a store may have more files than our
    /// descriptor limit allows. This is safe, because every call by name looks its file up again.
    fn close_idle(&mut self) {
        let recent = self.now - self.capacity as u64 / 2;
        self.descriptors.retain(|_, known| {
            known.is_directory || known.handles > 0 || known.last_lookup > recent
        });
    }

    pub(crate) fn forget(&mut self, inode: INodeNo, lookups: u64) {
        let Some(remaining) = self.lookups.get_mut(&inode) else { return };
        *remaining = remaining.saturating_sub(lookups);
        if *remaining == 0 {
            self.lookups.remove(&inode);
            self.descriptors.remove(&inode);
        }
    }

    /// Registers an open file. Returns its handle, and whether the inode was already open.
    pub(crate) fn open(&mut self, inode: INodeNo, file: File) -> io::Result<(FileHandle, bool)> {
        let known = self.descriptors.get_mut(&inode).ok_or(Errno::STALE)?;
        known.handles += 1;

        let handle = FileHandle(file.as_raw_fd() as u64);
        self.handles.insert(handle, Arc::new(file));
        Ok((handle, known.handles > 1))
    }

    pub(crate) fn opened(&self, handle: FileHandle) -> io::Result<Arc<File>> {
        Ok(self.handles.get(&handle).ok_or(Errno::BADF)?.clone())
    }

    pub(crate) fn close(&mut self, inode: INodeNo, handle: FileHandle) {
        self.handles.remove(&handle);
        if let Some(known) = self.descriptors.get_mut(&inode) {
            known.handles = known.handles.saturating_sub(1);
        }
    }
}
