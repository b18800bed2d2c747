//! The files that the kernel knows, and those that the program has open.
//!
//! A FUSE node ID is the real inode number, so two links to a file are one file to the kernel too. Each known
//! inode has an `O_PATH` descriptor, which follows it through renames and keeps its number from being reused.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::PathBuf;
use std::sync::Arc;

use fuser::{FileHandle, INodeNo};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

/// Returns a path that leads to an open file, even to one without a name (proc_pid_fd(5)).
pub(crate) fn path_to(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

pub(crate) struct Inodes {
    /// The kernel's references to each inode. It forgets them only when it needs memory.
    lookups: HashMap<INodeNo, u64>,
    descriptors: HashMap<INodeNo, Descriptor>,
    /// The number of descriptors at which idle ones are closed.
    capacity: usize,
    /// The number of lookups so far, which serves as a clock.
    now: u64,
    handles: HashMap<FileHandle, Arc<File>>,
}

struct Descriptor {
    file: Arc<File>,
    /// A directory can be in use without a handle, as a working directory.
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

    /// Returns the `O_PATH` descriptor of an inode. If it was closed, `ESTALE` makes the kernel repeat the lookup.
    pub(crate) fn get(&self, inode: INodeNo) -> io::Result<Arc<File>> {
        Ok(self.descriptors.get(&inode).ok_or(Errno::STALE)?.file.clone())
    }

    /// Counts a reply that tells the kernel about an inode.
    pub(crate) fn remember(&mut self, inode: INodeNo, file: File, is_directory: bool) {
        *self.lookups.entry(inode).or_default() += 1;
        self.now += 1;

        let new = || Descriptor { file: Arc::new(file), is_directory, handles: 0, last_lookup: 0 };
        self.descriptors.entry(inode).or_insert_with(new).last_lookup = self.now;
        if self.descriptors.len() > self.capacity {
            self.close_idle();
        }
    }

    /// A store may have more files than we may have descriptors. Every call by name looks its file up again.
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

    /// Registers an open file. Returns its handle, and whether the inode was open already.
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
