//! The results directory layout. This module only knows the files' names, not their contents.
//!
//! ```text
//! runs/20261121-095148-release/       runs/latest -> ...
//!   report.txt  summary.json
//!   .splitbrain                                shows that Splitbrain created this directory
//!   running                                    exists while a harness is writing here
//!   unfinished                                 replaces it if the summary could not be written
//!   leader-killed/
//!     plan.yaml  history.jsonl  events.jsonl  log-index.txt
//!     withheld.json                              the files that may hold a secret
//!     counterexample.txt  minimal.jsonl  timeline.svg   on a failure
//!     alongside-watch/                           an additional workload's history and events
//!     commands/00001-first_setup.py/  scratch/   files from the user's own workload
//!     nodes/n1/{stdout.log,stderr.log,data/}
//!     nodes/n1/frozen/                           if the run was stopped early
//!     nodes/n1/damaged-1/                        the files that a disk fault damaged
//!     nodes/n4/                                  the same files for a sidecar or service,
//!     nodes/sentinel-1 -> n4                     also linked by name
//!     recording/n1.changes                       file operations, if this run is used for crash images
//!     image/{image.json,start.sh,nodes/}         the crash image, if this run recovers from one
//!     programs/                                  program copies that nodes were upgraded to
//! ```
//!
//! All links are relative, so the directory can be copied to another machine.

use std::os::unix::fs::{DirBuilderExt as _, FileTypeExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use anyhow::Context as _;
use chrono::NaiveDateTime;
use splitbrain_disk::damage::COPIES;
use splitbrain_history::operation::NodeId;
use splitbrain_record::RunRecord;

use super::claim::claim;
use super::in_use::InUseGuard;
use super::logs::{self, LOGS};
use super::nofollow::{self, Dir};
use super::sparse::shrink;
use super::{compressed, private, secret};

/// The name of the link to the newest results.
pub(crate) const LATEST: &str = "latest";

pub(crate) const NODES: &str = "nodes";
/// The subdirectory for the assertion files in a node's directory.
pub const ASSERTIONS: &str = "assertions";

/// The directory with a copy of each program that has failed. It is left out of archives.
pub const PROGRAMS: &str = ".programs";

pub(crate) const DATA: &str = "data";
pub(crate) const SCRATCH: &str = "scratch";
pub(crate) const IMAGE: &str = "image";
pub(crate) const RECORDING: &str = "recording";
/// A data snapshot, taken when a run is stopped early.
pub(crate) const FROZEN: &str = "frozen";
/// How the directories with copies of damaged files begin. A number follows.
pub(crate) const DAMAGED: &str = "damaged-";
/// The control and counter files for a node's file layer.
pub(crate) const DISK: &str = "disk";

/// Writes a whole file without following a link. The error names the path.
pub fn write(path: &Path, contents: impl AsRef<[u8]>) -> anyhow::Result<()> {
    nofollow::write(path, contents).with_context(|| format!("cannot write {}", path.display()))
}

/// Writes a whole report or record, with its secrets [masked](secret::masked_record).
pub fn write_masked(path: &Path, contents: impl AsRef<[u8]>) -> anyhow::Result<()> {
    write(path, secret::masked_record(&String::from_utf8_lossy(contents.as_ref())))
}

/// Parses a suite directory's name to get its creation time, in local time.
pub fn created_at(name: &str) -> Option<NaiveDateTime> {
    let (stamp, rest) = name.split_at_checked("20261121-095148".len())?;
    if !rest.starts_with('-') {
        return None;
    }
    NaiveDateTime::parse_from_str(stamp, "%Y%m%d-%H%M%S").ok()
}

/// A path split into a prefix that the user chose, where we follow links, and a remainder, where we
/// don't.
#[derive(Clone, Debug)]
struct Location {
    trusted: PathBuf,
    below: PathBuf,
}

impl Location {
    fn trusted(path: &Path) -> Location {
        Location { trusted: path.to_path_buf(), below: PathBuf::new() }
    }

    fn join(&self, name: &str) -> Location {
        Location { trusted: self.trusted.clone(), below: self.below.join(name) }
    }

    fn open(&self) -> io::Result<Dir> {
        Dir::trusted(&self.trusted)?.dir(&self.below)
    }

    fn remove(&self) -> anyhow::Result<()> {
        let removed = Dir::trusted(&self.trusted).and_then(|dir| dir.remove(&self.below));
        let path = self.trusted.join(&self.below);
        removed.with_context(|| format!("cannot remove {}", path.display()))
    }
}

/// The directory that holds a suite's results.
#[derive(Clone, Debug)]
pub struct SuiteDirectory {
    path: PathBuf,
    location: Location,
    /// Set if this process writes to the directory.
    pub(crate) in_use: Option<Arc<InUseGuard>>,
}

impl SuiteDirectory {
    /// Creates a new directory in `out`, named after the time and the suite.
    pub fn create(out: &Path, stamp: &str, suite: &str) -> io::Result<SuiteDirectory> {
        fs::create_dir_all(out)?;

        // Two harnesses may start within the same second.
        let mut name = format!("{stamp}-{suite}");
        let mut attempt = 2;
        let mode = private::directory_mode();
        while let Err(error) = fs::DirBuilder::new().mode(mode).create(out.join(&name)) {
            if error.kind() != io::ErrorKind::AlreadyExists {
                return Err(error);
            }
            name = format!("{stamp}-{suite}-{attempt}");
            attempt += 1;
        }

        private::check_parent(&out.join(&name))
            .inspect_err(|_| _ = fs::remove_dir(out.join(&name)))?;

        let directory = SuiteDirectory::at(out).inner(&name);
        let dir = directory.location.open()?;
        claim(&dir)?;
        Ok(SuiteDirectory { in_use: Some(Arc::new(InUseGuard::mark(dir)?)), ..directory })
    }

    /// Opens an earlier command's directory, so that we can continue it. Fails with `ResourceBusy` if another
    /// command is writing to it.
    pub fn resume(path: &Path) -> io::Result<SuiteDirectory> {
        let in_use = Some(Arc::new(InUseGuard::resume(Dir::trusted(path)?)?));
        Ok(SuiteDirectory { in_use, ..SuiteDirectory::at(path) })
    }

    /// Points the `latest` link in the parent directory at this directory.
    /// Only warns if the file system has no symbolic links.
    ///
    /// # Errors
    ///
    /// If `latest` exists and isn't one of our links.
    pub fn link_as_latest(&self) -> io::Result<()> {
        let latest = self.path.with_file_name(LATEST);
        let is_ours = |target: PathBuf| target.to_str().and_then(created_at).is_some();
        if latest.symlink_metadata().is_ok() && !fs::read_link(&latest).is_ok_and(is_ours) {
            return Err(io::Error::other("it exists, and Splitbrain did not create it"));
        }

        // We replace the link with a rename, so that it always exists. If two harnesses race,
        // either result is recent enough.
        let name = self.path.file_name().unwrap_or_default();
        let link = |path: &Path| symlink(name, path);
        match tempfile::Builder::new().make_in(&self.location.trusted, link) {
            Ok(fresh) => fresh.persist(latest).map_err(|failed| failed.error),
            Err(error) => {
                tracing::warn!(
                    "cannot create the symbolic link {} ({}); Splitbrain's commands take that path \
                     to mean the newest results",
                    latest.display(),
                    error.kind()
                );
                // An old link would lead to the wrong results.
                nofollow::remove(&latest)
            }
        }
    }

    /// Links a test's name to the run that stands for it, if that run has another name. The link is only a
    /// convenience, so an error is ignored.
    pub fn link_title(&self, run: &RunRecord) {
        let title = run.title();
        if title != run.directory && nofollow::stays_below(title.as_ref()) {
            symlink(&run.directory, self.path.join(title)).ok();
        }
    }

    /// Opens a finished suite's directory. Returns `None` if it has no summary.
    pub fn open(path: &Path) -> Option<SuiteDirectory> {
        let directory = SuiteDirectory::at(path);
        directory.summary().is_file().then_some(directory)
    }

    /// Whether a directory holds results, even without a summary. This check is too weak to justify
    /// deleting anything.
    pub fn has_results(path: &Path) -> bool {
        let directory = SuiteDirectory::at(path);
        let is_run = |path: PathBuf| RunDirectory::with_nodes(&path).is_some();
        let inner = fs::read_dir(path).into_iter().flatten().flatten();
        directory.summary().is_file()
            || directory.report().is_file()
            || directory.attempts().path().is_dir()
            || inner.map(|entry| entry.path()).any(is_run)
    }

    /// Treats `path` as a suite directory without checking it.
    pub fn at(path: &Path) -> SuiteDirectory {
        let location = Location::trusted(path);
        SuiteDirectory { path: path.to_path_buf(), location, in_use: None }
    }

    /// Returns a subdirectory for holding runs. It need not exist.
    pub fn inner(&self, name: &str) -> SuiteDirectory {
        let location = self.location.join(name);
        SuiteDirectory { path: self.path.join(name), location, in_use: None }
    }

    /// Removes a directory that [`SuiteDirectory::inner`] returned, without following a link.
    pub fn remove(&self) -> anyhow::Result<()> {
        self.location.remove()
    }

    /// The path of this directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The text report.
    pub fn report(&self) -> PathBuf {
        self.path.join("report.txt")
    }

    /// The report that compares a replay with the original run.
    pub fn replay(&self) -> PathBuf {
        self.path.join("replay.txt")
    }

    /// The directory that holds a search's runs.
    pub fn attempts(&self) -> SuiteDirectory {
        self.inner("attempts")
    }

    /// The results as JSON.
    pub fn summary(&self) -> PathBuf {
        self.path.join("summary.json")
    }

    /// The log of what the command tested, with one line for each run.
    pub fn campaign(&self) -> PathBuf {
        self.path.join("campaign.jsonl")
    }

    /// Returns a run's directory, which need not exist.
    pub fn run(&self, name: &str) -> RunDirectory {
        RunDirectory { path: self.path.join(name), location: self.location.join(name) }
    }
}

/// The directory that holds one run's files.
#[derive(Clone, Debug)]
pub struct RunDirectory {
    path: PathBuf,
    location: Location,
}

impl RunDirectory {
    /// Returns the run directory at `path`, which need not exist.
    pub fn at(path: &Path) -> RunDirectory {
        RunDirectory { path: path.to_path_buf(), location: Location::trusted(path) }
    }

    /// Opens an earlier run's directory. Returns `None` if it has no history.
    pub fn open(path: &Path) -> Option<RunDirectory> {
        let directory = RunDirectory::at(path);
        directory.history().is_file().then_some(directory)
    }

    /// Like [`RunDirectory::open`], but also accepts a run that failed before it had a history.
    pub fn with_nodes(path: &Path) -> Option<RunDirectory> {
        let directory = RunDirectory::at(path);
        path.join(NODES).is_dir().then_some(directory)
    }

    /// The path of this directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the subdirectory for an additional workload's history and events. It need not exist.
    pub fn inner(&self, name: &str) -> RunDirectory {
        RunDirectory { path: self.path.join(name), location: self.location.join(name) }
    }

    /// Returns the directory holding the history and events that `record` is based on.
    pub fn for_workload(&self, record: &RunRecord) -> RunDirectory {
        record.subdirectory.as_ref().map_or_else(|| self.clone(), |name| self.inner(name))
    }

    /// Creates the directory, and one subdirectory for each node.
    pub fn create(&self, nodes: u16) -> io::Result<()> {
        fs::create_dir_all(&self.location.trusted)?;
        let run = Dir::trusted(&self.location.trusted)?.create_dir_all(&self.location.below)?;
        for node in NodeId::first(nodes) {
            run.create_dir_all(&Path::new(NODES).join(node.to_string()))?;
        }
        Ok(())
    }

    /// Removes the whole directory, without following a link.
    pub fn remove(&self) -> anyhow::Result<()> {
        self.location.remove()
    }

    /// Opens a node's directory, without following links.
    pub fn open_node(&self, node: NodeId) -> io::Result<Dir> {
        self.location.join(NODES).join(&node.to_string()).open()
    }

    /// Creates a link called `name` to a sidecar's or service's directory. The link is only a
    /// convenience, so a file system without symbolic links is not an error.
    pub fn link_name(&self, process: NodeId, name: &str) -> io::Result<()> {
        let entry = self.location.join(NODES).open()?.entry(name)?;
        let link = entry.path();
        if !link.is_symlink()
            && let Err(error) = symlink(process.to_string(), link)
        {
            tracing::info!("cannot create the symbolic link {NODES}/{name}: {error}");
        }
        Ok(())
    }

    /// Opens this directory, without following links.
    pub(crate) fn open_dir(&self) -> io::Result<Dir> {
        self.location.open()
    }

    /// The resolved plan, written as a suite with a single test.
    pub fn plan(&self) -> PathBuf {
        self.path.join("plan.yaml")
    }

    /// The history, which is compressed when the run ends.
    pub fn history(&self) -> PathBuf {
        compressed::find(&self.path.join("history.jsonl"))
    }

    /// The event log: phases, processes, roles and faults.
    pub fn events(&self) -> PathBuf {
        self.path.join("events.jsonl")
    }

    /// The requests and responses behind the history's operations.
    pub fn exchanges(&self) -> PathBuf {
        self.path.join("exchanges.jsonl")
    }

    /// The times at which the nodes' logs grew.
    pub fn log_index(&self) -> PathBuf {
        self.path.join("log-index.txt")
    }

    /// The timeline plots for a failed run.
    pub fn timeline(&self) -> PathBuf {
        self.path.join("timeline.svg")
    }

    /// The text that explains the first anomaly.
    pub fn counterexample(&self) -> PathBuf {
        self.path.join("counterexample.txt")
    }

    /// A history with only the operations that prove the first anomaly.
    pub fn minimal(&self) -> PathBuf {
        self.path.join("minimal.jsonl")
    }

    /// The directory with a node's logs and data. The data is removed if the run meets its
    /// expectation.
    pub fn node(&self, node: NodeId) -> PathBuf {
        self.path.join(NODES).join(node.to_string())
    }

    /// A node's data directory.
    pub fn data(&self, node: NodeId) -> PathBuf {
        self.node(node).join(DATA)
    }

    /// Returns whether a path inside a run is in one of the copies that we make of a node's files.
    pub fn is_own_copy(path: &Path) -> bool {
        let mut names = path.iter().map(|name| name.to_string_lossy());
        match (names.next().as_deref(), names.nth(1).as_deref()) {
            (Some("nodes"), Some(name)) => {
                [FROZEN, DISK].contains(&name) || name.starts_with(DAMAGED)
            }
            (first, _) => first.is_some_and(|name| [IMAGE, RECORDING].contains(&name)),
        }
    }

    /// Returns the file with a node's command line.
    pub fn command(&self, node: NodeId) -> PathBuf {
        self.node(node).join("command.txt")
    }

    /// The copy of a node's data that is taken when a run is stopped early.
    pub fn frozen(&self, node: NodeId) -> PathBuf {
        self.node(node).join(FROZEN)
    }

    /// The directory that holds the control and counter files for a node's file layer.
    pub fn disk(&self, node: NodeId) -> PathBuf {
        self.node(node).join(DISK)
    }

    /// The directory that all of the user's commands share. No fault touches it.
    pub fn scratch(&self) -> PathBuf {
        self.path.join(SCRATCH)
    }

    /// The directory with the recordings of all file operations.
    pub fn recordings(&self) -> RunDirectory {
        self.inner(RECORDING)
    }

    /// The recorded changes to a node's data directory.
    pub fn recording_of(&self, node: NodeId) -> PathBuf {
        self.recordings().path.join(format!("{node}.changes"))
    }

    /// The recorded changes to the scratch directory.
    pub fn recording_of_scratch(&self) -> PathBuf {
        self.recordings().path.join("scratch.changes")
    }

    /// The crash image that this run started from. It's laid out like a run directory.
    pub fn image(&self) -> RunDirectory {
        self.inner(IMAGE)
    }

    /// Removes the nodes' data, along with any copies of it. Keeps the logs.
    pub fn remove_data(&self) -> io::Result<()> {
        remove_data(&self.location.open()?)
    }

    /// Removes the sockets that processes have left behind, because archivers can't pack them.
    pub fn remove_sockets(&self) -> io::Result<()> {
        remove_sockets(&self.location.open()?)
    }

    /// Trims the finished logs to their last `kept` bytes, and removes what their cap has dropped.
    pub fn trim_logs(&self, kept: u64) -> io::Result<()> {
        let run = self.location.open()?;
        logs::trim(&run, "driver.log", kept)?;

        let nodes = run.dir(NODES)?;
        for node in nodes.subdirectories()? {
            let node = nodes.dir(node)?;
            LOGS.iter().try_for_each(|log| logs::trim(&node, log, kept))?;
        }
        Ok(())
    }

    /// Keeps the nodes' data but frees its preallocated space, and removes copies of programs.
    /// Fails if the file system cannot punch holes.
    pub fn shrink_data(&self) -> io::Result<()> {
        let run = self.location.open()?;
        all_data(&run)?.iter().try_for_each(|data| shrink(&run.dir(data)?))
    }
}

fn remove_sockets(dir: &Dir) -> io::Result<()> {
    for (name, kind) in dir.list()? {
        if kind.is_dir() {
            remove_sockets(&dir.dir(name)?)?;
        } else if kind.is_socket() {
            dir.remove(name)?;
        }
    }
    Ok(())
}

/// Whether this is a run directory with nodes in it.
pub(crate) fn has_nodes(run: &Dir) -> bool {
    run.dir(NODES).is_ok()
}

/// Like [`RunDirectory::remove_data`], for a directory that's already open.
pub(crate) fn remove_data(run: &Dir) -> io::Result<()> {
    all_data(run)?.iter().try_for_each(|data| run.remove(data))
}

/// Returns all directories that may hold node data. That's every subdirectory of every node, since
/// a target may keep copies in its own directories. We only exclude the file layer's reports.
fn all_data(run: &Dir) -> io::Result<Vec<PathBuf>> {
    let mut all = Vec::new();
    for node in run.dir(NODES)?.subdirectories()? {
        let node = Path::new(NODES).join(node);
        let inner = run.dir(&node)?.subdirectories()?.into_iter();
        all.extend(inner.filter(|name| name != DISK).map(|name| node.join(name)));

        // The run may have ended before we collected these.
        let copies = node.join(DISK).join(COPIES);
        all.extend(run.dir(&copies).is_ok().then_some(copies));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remove_data_covers_spare_nodes_and_keeps_logs() {
        let folder = tempfile::tempdir().unwrap();
        let run = SuiteDirectory::at(folder.path()).run("it");
        run.create(4).unwrap();
        for node in NodeId::first(4) {
            fs::create_dir_all(run.data(node)).unwrap();
            fs::create_dir_all(run.frozen(node)).unwrap();
            fs::create_dir_all(run.node(node).join("backup/member")).unwrap();
            fs::create_dir_all(run.disk(node)).unwrap();
            fs::write(run.node(node).join("stderr.log"), "").unwrap();
        }
        run.remove_data().unwrap();
        for node in NodeId::first(4) {
            assert!(!run.data(node).exists() && !run.frozen(node).exists(), "{node}");
            assert!(!run.node(node).join("backup").exists(), "{node}");
            assert!(run.node(node).join("stderr.log").exists() && run.disk(node).exists());
        }
    }
}
