//! Recognizes our own result directories, and cleans up after a harness that was killed.
//!
//! A running harness holds a lock on the file `running` in its directory, and removes the file on
//! exit. For example, if CI kills a harness with SIGKILL, the file stays behind but the kernel
//! releases the lock. The next sweep can then lock the file, which tells it that the harness is
//! dead. It removes the nodes' data, which only wastes space, and keeps the histories, events and
//! logs.
//!
//! If the harness can't write its summary, it renames the file to `unfinished` instead. That needs no
//! disk space, tells readers that the summary is out of date, and keeps the sweep away from the data.
//!
//! Other users may be able to write to `--out`, so we only remove things if [`is_ours`] holds, and
//! we never follow links.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use nix::fcntl::{Flock, FlockArg};
use nix::unistd::geteuid;

use super::directory::{has_nodes, remove_data};
use super::edited;
use super::nofollow::{self, Access, Dir};

/// The lock file. It contains the harness's process ID.
const RUNNING: &str = "running";

/// What the lock file becomes if the summary is out of date.
const UNFINISHED: &str = "unfinished";

/// The version of [`CLAIM`]. Directories with version 1 were not [sealed](edited::seal).
const CLAIM_VERSION: u32 = 2;

/// The file that marks a directory as created by Splitbrain.
pub const CLAIM: &str = ".splitbrain";

/// How deep a run directory can be nested in a suite directory. A search puts its runs two levels
/// down.
const DEPTH_MAX: usize = 4;

/// The contents of [`CLAIM`]. The inode number distinguishes the original directory from a copy,
/// such as a CI artifact.
fn claim_text(dir: &Dir, version: u32) -> io::Result<String> {
    let inode = dir.as_file().metadata()?.ino();
    Ok(format!("splitbrain results, version {version}, inode {inode}\n"))
}

/// Marks a directory that we just created as ours.
pub fn claim(dir: &Dir) -> io::Result<()> {
    if !is_owned(dir.as_file()) && !dir.list()?.is_empty() {
        return Err(io::Error::other("another user replaced the new directory"));
    }
    dir.write(CLAIM, claim_text(dir, CLAIM_VERSION)?.as_bytes())
}

/// Whether the current user owns a file or directory.
fn is_owned(file: &File) -> bool {
    file.metadata().is_ok_and(|metadata| metadata.uid() == geteuid().as_raw())
}

/// Whether Splitbrain created this exact directory (not a copy), running as the current user.
pub fn is_ours(dir: &Dir) -> bool {
    (1..=CLAIM_VERSION).any(|version| has_claim(dir, version))
}

/// Whether the harness that wrote this directory has sealed it, unless the user had edited it before.
pub(crate) fn expects_seal(dir: &Dir) -> bool {
    has_claim(dir, CLAIM_VERSION) && dir.file(RUNNING, Access::Read).is_err()
}

fn has_claim(dir: &Dir, version: u32) -> bool {
    let Ok(claim) = dir.file(CLAIM, Access::Read) else { return false };
    if !is_owned(dir.as_file()) || !is_owned(&claim) {
        return false;
    }
    claim_text(dir, version).is_ok_and(|wanted| read_prefix(&claim) == Some(wanted))
}

/// Reads only the first 256 bytes, because someone else's file with the same name could be huge.
fn read_prefix(file: &File) -> Option<String> {
    io::read_to_string(file.take(256)).ok()
}

/// Marks a directory as in use until this value is dropped.
#[derive(Debug)]
pub struct InUseGuard {
    dir: Dir,
    /// `None` if the file system has no locks. The directory is then never swept.
    _lock: Option<Flock<File>>,
    /// Whether the user had changed the directory before we resumed it.
    was_edited: bool,
    is_summary_stale: AtomicBool,
}

impl InUseGuard {
    /// Marks a directory that we have just claimed.
    pub fn mark(dir: Dir) -> io::Result<InUseGuard> {
        InUseGuard::lock(dir, false)
    }

    /// Marks the directory of an earlier command.
    pub fn resume(dir: Dir) -> io::Result<InUseGuard> {
        let was_edited = edited::is_edited(&dir);
        InUseGuard::lock(dir, was_edited)
    }

    /// Notes whether the latest attempt to write the summary has failed.
    pub(crate) fn set_summary_stale(&self, is_stale: bool) {
        self.is_summary_stale.store(is_stale, Ordering::Relaxed);
    }

    fn lock(dir: Dir, was_edited: bool) -> io::Result<InUseGuard> {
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
            _ => Ok(InUseGuard { dir, _lock: lock, was_edited, is_summary_stale: false.into() }),
        }
    }
}

impl Drop for InUseGuard {
    fn drop(&mut self) {
        // The lock is still held. If the removal fails, a later sweep removes the nodes' data.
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

/// Removes node data from every directory in `out` whose harness was killed, and returns those
/// directories. If this fails, the next sweep tries again.
pub fn sweep(out: &Path) -> io::Result<Vec<PathBuf>> {
    let mut swept = Vec::new();
    let parent = Dir::trusted(out)?;
    for name in parent.subdirectories()? {
        // Another harness may be sweeping the same directory, or exiting right now.
        let Some(dir) = parent.dir(&name).ok().filter(is_ours) else { continue };
        let Ok(file) = dir.file(RUNNING, Access::Update) else { continue };
        let Ok(lock) = Flock::lock(file, FlockArg::LockExclusiveNonblock) else { continue };
        // On a normal exit, the harness removes the file before unlocking it.
        if lock.metadata()?.nlink() == 0 {
            continue;
        }

        let was_edited = edited::is_edited(&dir);
        remove_data_of_runs(&dir, DEPTH_MAX)?;
        dir.remove(RUNNING)?;
        if !was_edited {
            edited::seal(&dir)?;
        }
        swept.push(out.join(name));
    }

    swept.sort();
    Ok(swept)
}

fn remove_data_of_runs(dir: &Dir, depth: usize) -> io::Result<()> {
    for name in dir.subdirectories()? {
        let inner = dir.dir(name)?;
        if has_nodes(&inner) {
            remove_data(&inner)?;
        } else if depth > 0 {
            remove_data_of_runs(&inner, depth - 1)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;

    /// Creates a suite directory with a history and one node's data.
    fn suite(out: &Path, name: &str) -> (PathBuf, PathBuf) {
        let folder = out.join(name);
        let data = folder.join("leader-killed/nodes/n1/data");
        fs::create_dir_all(&data).unwrap();
        claim(&Dir::open(&folder).unwrap()).unwrap();
        fs::write(data.join("log"), "entries").unwrap();
        fs::write(folder.join("leader-killed/history.jsonl"), "{}").unwrap();
        (folder, data)
    }

    #[test]
    fn a_directory_that_we_did_not_create_is_left_alone() {
        let out = tempfile::tempdir().unwrap();
        let (original, _) = suite(out.path(), "original");
        let [unclaimed, copied, foreign] = ["a", "b", "c"].map(|name| suite(out.path(), name));
        fs::remove_file(unclaimed.0.join(CLAIM)).unwrap();
        fs::copy(original.join(CLAIM), copied.0.join(CLAIM)).unwrap();
        let mut all = vec![unclaimed, copied];
        // Only root can change a directory's owner.
        if geteuid().is_root() {
            std::os::unix::fs::chown(&foreign.0, Some(4242), None).unwrap();
            all.push(foreign);
        }
        all.iter().for_each(|(folder, _)| fs::write(folder.join(RUNNING), "").unwrap());
        assert_eq!(sweep(out.path()).unwrap(), Vec::<PathBuf>::new());
        assert!(all.iter().all(|(_, data)| data.exists()));
    }

    #[test]
    fn no_link_in_our_own_directory_is_followed() {
        let out = tempfile::tempdir().unwrap();
        let (theirs, data) = suite(out.path(), "theirs");
        let (ours, _) = suite(out.path(), "ours");
        fs::write(ours.join(RUNNING), "").unwrap();
        let places = ["", "/nodes", "/nodes/n1", "/nodes/n1/data"];
        for (number, place) in places.into_iter().enumerate() {
            let link = ours.join(format!("run-{number}{place}"));
            fs::create_dir_all(link.parent().unwrap()).unwrap();
            symlink(theirs.join(format!("leader-killed{place}")), link).unwrap();
        }
        symlink(&data, ours.join("leader-killed/programs")).unwrap();
        assert_eq!(sweep(out.path()).unwrap(), [ours]);
        assert!(data.join("log").exists());
    }

    #[test]
    fn sweep_removes_the_data_of_a_killed_harness_and_keeps_its_history() {
        let out = tempfile::tempdir().unwrap();
        let (folder, data) = suite(out.path(), "killed");
        // A killed harness leaves the file without a lock.
        fs::write(folder.join(RUNNING), "").unwrap();
        assert_eq!(sweep(out.path()).unwrap(), vec![folder.clone()]);
        assert!(!data.exists());
        assert!(folder.join("leader-killed/history.jsonl").exists());
        assert_eq!(sweep(out.path()).unwrap(), Vec::<PathBuf>::new(), "once is enough");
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

    #[test]
    fn results_with_a_stale_summary_stay_unfinished_and_keep_their_data() {
        let out = tempfile::tempdir().unwrap();
        let (folder, data) = suite(out.path(), "full");
        InUseGuard::mark(Dir::open(&folder).unwrap()).unwrap().set_summary_stale(true);

        assert_eq!(sweep(out.path()).unwrap(), Vec::<PathBuf>::new());
        assert!(data.exists() && writer(&folder).is_some_and(|writer| !writer.alive));

        drop(InUseGuard::resume(Dir::open(&folder).unwrap()).unwrap());
        assert_eq!(writer(&folder), None);
    }

    #[test]
    fn sweep_skips_running_and_finished_suites() {
        let out = tempfile::tempdir().unwrap();
        let (in_use, data) = suite(out.path(), "in-use");
        let mark = InUseGuard::mark(Dir::open(&in_use).unwrap()).unwrap();
        let (_, kept) = suite(out.path(), "finished");
        assert_eq!(sweep(out.path()).unwrap(), Vec::<PathBuf>::new());
        assert!(data.exists() && kept.exists());
        drop(mark);
        assert!(!in_use.join(RUNNING).exists());
        assert_eq!(sweep(out.path()).unwrap(), Vec::<PathBuf>::new());
        assert!(data.exists(), "a harness that ended normally decided what to keep");
    }
}
