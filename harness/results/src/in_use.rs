//! Shows whether a harness is still writing to a results directory.
//!
//! A running harness holds a lock on the file `running` in its directory, and removes the file on
//! exit. For example, if CI kills a harness with SIGKILL, the file stays behind but the kernel
//! releases the lock. Anyone who can lock the file then knows that the harness is dead.
//!
//! The harness also locks the directory itself, so that no second command resumes or prunes it meanwhile.
//!
//! If the harness can't write its summary, it renames the file to `unfinished` instead. That needs no
//! disk space, tells readers that the summary is out of date, and keeps the
//! [sweep](crate::abandoned) away from the data.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use super::claim::{CLAIM, RUNNING, read_prefix};
use super::edited;
use super::nofollow::{self, Access, Dir};

/// What the lock file becomes if the summary is out of date.
const UNFINISHED: &str = "unfinished";

/// Marks a directory as in use until this value is dropped.
#[derive(Debug)]
pub struct InUseGuard {
    dir: Dir,
    /// `None` if the file system has no locks. The directory is then never swept.
    _lock: Option<Flock<File>>,
    _exclusive: Option<Flock<File>>,
    /// Whether the user had changed the directory before we resumed it.
    was_edited: bool,
    is_summary_stale: AtomicBool,
}

impl InUseGuard {
    /// Marks a directory that we have just claimed.
    pub fn mark(dir: Dir) -> io::Result<InUseGuard> {
        InUseGuard::lock(dir, false)
    }

    /// Marks the directory of an earlier command. Fails with `ResourceBusy` if that command is still running.
    pub fn resume(dir: Dir) -> io::Result<InUseGuard> {
        let was_edited = edited::is_edited(&dir);
        InUseGuard::lock(dir, was_edited)
    }

    /// Notes whether the latest attempt to write the summary has failed.
    pub(crate) fn set_summary_stale(&self, is_stale: bool) {
        self.is_summary_stale.store(is_stale, Ordering::Relaxed);
    }

    fn lock(dir: Dir, was_edited: bool) -> io::Result<InUseGuard> {
        let exclusive = lock_exclusively(&dir)?;

        let mut lock = None;
        // Lock the file before giving it its name, so that a sweep never finds it unlocked.
        let marked = dir.replace(Path::new(RUNNING), |mut file| {
            writeln!(file, "splitbrain process {} is still writing here", std::process::id())?;
            let locked = Flock::lock(file.try_clone()?, FlockArg::LockExclusiveNonblock);
            lock = Some(locked.map_err(|_| io::ErrorKind::Unsupported)?);
            Ok(())
        });

        match marked {
            Err(error) if error.kind() != io::ErrorKind::Unsupported => Err(error),
            _ => Ok(InUseGuard {
                dir,
                _lock: lock,
                _exclusive: exclusive,
                was_edited,
                is_summary_stale: false.into(),
            }),
        }
    }
}

impl Drop for InUseGuard {
    fn drop(&mut self) {
        // The lock is still held. If the removal fails, a later sweep cleans up.
        if *self.is_summary_stale.get_mut() {
            mark_unfinished(&self.dir).ok();
        } else {
            self.dir.remove(UNFINISHED).ok();
            self.dir.remove(RUNNING).ok();
        }

        if !self.was_edited {
            edited::seal(&self.dir).ok();
        }
    }
}

/// Keeps other commands from changing a directory. Returns `None` if the file system can't lock one.
pub(crate) fn lock_exclusively(dir: &Dir) -> io::Result<Option<Flock<File>>> {
    let is_held = |file| Flock::lock(file, FlockArg::LockSharedNonblock).is_err();
    let reopened = File::open(dir.entry(CLAIM)?.path().with_file_name("."))?;
    match Flock::lock(reopened, FlockArg::LockExclusiveNonblock) {
        Err((_, Errno::EWOULDBLOCK)) => Err(io::ErrorKind::ResourceBusy.into()),
        _ if dir.file(RUNNING, Access::Read).is_ok_and(is_held) => {
            Err(io::ErrorKind::ResourceBusy.into())
        }
        locked => Ok(locked.ok()),
    }
}

fn mark_unfinished(dir: &Dir) -> io::Result<()> {
    std::fs::rename(dir.entry(RUNNING)?.path(), dir.entry(UNFINISHED)?.path())
}

/// The harness that is writing to a directory, or that ended without writing its last summary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Writer {
    /// The harness's process ID, if the lock file contains one.
    pub process: Option<u32>,
    /// Whether the harness still holds its lock.
    pub alive: bool,
}

/// Returns the harness that is writing to `folder`, or `None` if it exited normally.
pub fn writer(folder: &Path) -> Option<Writer> {
    let open = |name| nofollow::open(&folder.join(name), Access::Read).ok();
    let file = open(RUNNING).or_else(|| open(UNFINISHED))?;
    let process = read_prefix(&file)?.split_whitespace().find_map(|word| word.parse().ok());
    // We only hold this shared lock for an instant, so it won't block a harness.
    let lock = Flock::lock(file, FlockArg::LockSharedNonblock);
    Some(Writer { process, alive: lock.is_err() })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_one_command_at_a_time_writes_to_a_directory() {
        let out = tempfile::tempdir().unwrap();
        let resume = || InUseGuard::resume(Dir::open(out.path()).unwrap());

        let first = resume().unwrap();
        assert_eq!(resume().unwrap_err().kind(), io::ErrorKind::ResourceBusy);
        assert!(writer(out.path()).unwrap().alive);
        drop(first);
        assert!(resume().is_ok());
    }

    #[test]
    fn writer_reports_the_process_and_whether_it_is_alive() {
        let out = tempfile::tempdir().unwrap();
        assert_eq!(writer(out.path()), None);
        let mark = InUseGuard::mark(Dir::open(out.path()).unwrap()).unwrap();
        let process = Some(std::process::id());
        assert_eq!(writer(out.path()), Some(Writer { process, alive: true }));
        drop(mark);
        assert_eq!(writer(out.path()), None, "it ended by itself");
        fs::write(out.path().join(RUNNING), "splitbrain process 7 is still writing here").unwrap();
        assert_eq!(writer(out.path()), Some(Writer { process: Some(7), alive: false }));
    }
}
