//! The file system's root directory. A mount point must exist, but some stores assume that an
//! existing data directory is already initialized. So we make the root appear absent until the
//! program creates it.

use std::fs;
use std::io;
use std::os::unix::fs::{PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use nix::errno::Errno;
use procfs::process::Process;
use splitbrain_disk::nofollow::Dir;
use splitbrain_disk::{JOURNAL_FILE, KEPT_DIRECTORY};

/// Returns whether a path, relative to the data directory, belongs to the undo journal and not to the store.
pub fn belongs_to_layer(file: &Path) -> bool {
    file.starts_with(JOURNAL_FILE) || file.starts_with(KEPT_DIRECTORY)
}

/// The real directory under the mount.
pub(super) struct Root {
    pub path: PathBuf,
    is_created: AtomicBool,
}

impl Root {
    pub(super) fn new(path: PathBuf, is_created: bool) -> Root {
        Root { path, is_created: is_created.into() }
    }

    /// Returns whether the root should appear to exist: either the program created it, or a process
    /// outside the mount put files in it.
    pub(super) fn exists(&self) -> bool {
        self.is_created.load(Ordering::SeqCst) || self.has_files()
    }

    fn has_files(&self) -> bool {
        let mut entries = fs::read_dir(&self.path).into_iter().flatten().flatten();
        entries.any(|entry| !belongs_to_layer(Path::new(&entry.file_name())))
    }

    /// Marks the root as created, with the owner and mode that this thread's mkdir(2) would give
    /// it.
    pub(super) fn create(&self, thread: u32, mode: u32) -> io::Result<()> {
        if self.exists() {
            return Err(Errno::EEXIST.into());
        }

        let caller = Process::new(thread as i32).and_then(|process| process.status());
        let caller = caller.map_err(io::Error::other)?;
        let mode = mode & !caller.umask.unwrap_or(0);
        let root = Dir::open(&self.path)?;
        fchown(root.as_file(), Some(caller.fuid), Some(caller.fgid))?;
        root.as_file().set_permissions(fs::Permissions::from_mode(mode))?;

        self.is_created.store(true, Ordering::SeqCst);
        Ok(())
    }
}
