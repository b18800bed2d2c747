//! The file system operations, in terms of inodes. The kernel has already checked permissions and
//! file types.
//!
//! For example, for a write we look up the real file by its handle, and write to it through
//! `FaultyDisk`, which saves the old bytes in the undo journal. If we are recording, we then append
//! the write to the recording.

mod attributes;
mod contents;
mod names;

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use fuser::{FileHandle, INodeNo};
use nix::libc::SIGKILL;
use parking_lot::Mutex;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use splitbrain_disk::FaultyDisk;
use splitbrain_disk::nofollow::Dir;

pub(crate) use self::attributes::AttributeChanges;
pub(crate) use self::names::{Entry, NewFile};
use crate::health::record_unsupported;
use crate::inodes::Inodes;
use crate::recording::Recorder;
use crate::root::Root;
use crate::sockets::Sockets;

pub(crate) struct Layer {
    pub disk: FaultyDisk,
    pub root: Root,
    pub recorder: Recorder,
    pub inodes: Mutex<Inodes>,
    /// Held during a directory change, so that a concurrent rename can't invalidate the paths that
    /// go into the journal.
    changing_names: Mutex<()>,
    sockets: Sockets,
    orders: PathBuf,
}

impl Layer {
    pub(crate) fn new(
        disk: FaultyDisk,
        root: Root,
        recorder: Recorder,
        orders: &Path,
    ) -> io::Result<Layer> {
        Ok(Layer {
            disk,
            inodes: Mutex::new(Inodes::new(Dir::open(&root.path)?.as_file().try_clone()?)),
            root,
            recorder,
            changing_names: Mutex::default(),
            sockets: Sockets::new(orders),
            orders: orders.into(),
        })
    }

    pub(crate) fn inode(&self, inode: INodeNo) -> io::Result<Arc<File>> {
        self.inodes.lock().get(inode)
    }

    pub(crate) fn opened(&self, handle: FileHandle) -> io::Result<Arc<File>> {
        self.inodes.lock().opened(handle)
    }

    /// Records that we rejected a call that a real file system might support, and returns the error
    /// to give the program.
    fn unsupported(&self, call: &str, error: Errno) -> io::Error {
        record_unsupported(&self.orders, call);
        error.into()
    }

    /// Converts an error to an errno for the kernel.
    ///
    /// # Panics
    ///
    /// If the layer itself caused the error. Passing it on would get the store blamed for the
    /// consequences.
    pub(crate) fn errno(&self, error: io::Error) -> fuser::Errno {
        match Errno::from_io_error(&error) {
            Some(Errno::MFILE) => {
                panic!("too many open files; raise the hard limit (`ulimit -Hn`)")
            }
            Some(errno) => fuser::Errno::from_i32(errno.raw_os_error()),
            None => panic!("cannot serve {}: {error}", self.root.path.display()),
        }
    }
}

/// Opens a file of any type with `O_PATH`, without following a symbolic link.
pub(crate) fn open_path(path: &Path) -> io::Result<File> {
    Ok(rustix::fs::open(path, OFlags::PATH | OFlags::NOFOLLOW, Mode::empty())?.into())
}

/// Returns whether a process has SIGKILL pending. A stalled sync must check this, because the
/// process cannot exit until we reply.
pub(crate) fn is_killed(pid: u32) -> bool {
    let status = procfs::process::Process::new(pid as i32).and_then(|process| process.status());
    status.map_or(true, |status| (status.sigpnd | status.shdpnd) >> (SIGKILL - 1) & 1 == 1)
}
