//! Notices the program files that are opened while we test, such as an interpreter's modules.
//!
//! An interpreter closes a module after reading it, so `/proc` doesn't show it. We watch the project's
//! directories with inotify instead. That needs no privilege, and unlike a tracer it can't change what a store
//! does. It doesn't say who opened a file, but a file that an editor has opened only matters if it also changes.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime};

use nix::errno::Errno;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, WatchDescriptor};
use parking_lot::Mutex;
use splitbrain_results::claim::CLAIM;
use splitbrain_targets::loading::anchor::has_code_extension;

use super::cached_hash;

/// How many directories we watch in all. Older kernels give a user 8,192 watches.
const DIRECTORIES_MAX: usize = 4_000;

/// Files that mark a directory as a virtual environment or a build cache.
const FOREIGN_MARKERS: [&str; 3] = ["pyvenv.cfg", "conda-meta", "CACHEDIR.TAG"];

/// The extensions of code that a program loads, but that no command line starts.
const LIBRARIES: [&str; 5] = ["beam", "class", "node", "pm", "so"];

/// One watcher serves all runs, because a user may have only 128.
static WATCHER: LazyLock<Option<Arc<Watcher>>> = LazyLock::new(|| {
    Watcher::start()
        .inspect_err(|error| tracing::warn!("cannot watch the store's modules: {error}"))
        .ok()
});

/// Starts to watch these directories, and those below them.
pub(crate) fn watch(roots: &[PathBuf]) {
    if let Some(watcher) = &*WATCHER {
        watcher.watch(roots);
    }
}

/// Returns each program file that has been opened since the first [`watch`], with its hash at that time.
pub(crate) fn so_far() -> BTreeMap<PathBuf, String> {
    WATCHER.as_ref().map(|watcher| watcher.opened.lock().clone()).unwrap_or_default()
}

struct Watcher {
    inotify: Inotify,
    began: SystemTime,
    directories: Mutex<Directories>,
    opened: Mutex<BTreeMap<PathBuf, String>>,
}

#[derive(Default)]
struct Directories {
    paths: BTreeSet<PathBuf>,
    by_watch: HashMap<WatchDescriptor, PathBuf>,
}

impl Watcher {
    fn start() -> std::io::Result<Arc<Watcher>> {
        let watcher = Arc::new(Watcher {
            inotify: Inotify::init(InitFlags::IN_CLOEXEC)?,
            began: SystemTime::now(),
            directories: Mutex::default(),
            opened: Mutex::default(),
        });

        let listener = watcher.clone();
        std::thread::Builder::new()
            .name("opened-files".to_string())
            .spawn(move || listener.listen())?;
        Ok(watcher)
    }

    /// Goes breadth first, and leaves dependencies and build outputs for last, in case we reach the limit.
    fn watch(&self, roots: &[PathBuf]) {
        let mut directories = self.directories.lock();
        let mut own: VecDeque<PathBuf> =
            roots.iter().flat_map(|root| root.canonicalize()).collect();
        let mut foreign = VecDeque::new();

        while directories.paths.len() < DIRECTORIES_MAX {
            let is_own = !own.is_empty();
            let Some(directory) = own.pop_front().or_else(|| foreign.pop_front()) else { break };
            if !directories.paths.insert(directory.clone()) {
                continue;
            }

            // Listing a directory opens it, so we watch it afterwards.
            for inner in subdirectories(&directory) {
                if is_own && !is_foreign(&inner) { &mut own } else { &mut foreign }
                    .push_back(inner);
            }
            if let Ok(watch) = self.inotify.add_watch(&directory, AddWatchFlags::IN_OPEN) {
                directories.by_watch.insert(watch, directory);
            }
        }
    }

    fn listen(&self) {
        loop {
            let events = match self.inotify.read_events() {
                Ok(events) => events,
                Err(Errno::EINTR) => continue,
                Err(error) => return tracing::warn!("cannot watch the store's modules: {error}"),
            };
            for event in events {
                let directory = self.directories.lock().by_watch.get(&event.wd).cloned();
                if let (Some(directory), Some(name)) = (directory, event.name) {
                    self.note(source_of(directory.join(name)));
                }
            }
        }
    }

    fn note(&self, path: PathBuf) {
        let mut opened = self.opened.lock();
        let Ok(file) = path.metadata() else { return };

        // A file that has changed since we began is a test's output, such as a script with a node's ports.
        let changed = Duration::new(file.ctime().max(0) as u64, file.ctime_nsec() as u32);
        let is_input = SystemTime::UNIX_EPOCH + changed < self.began;
        let is_executable = file.mode() & 0o111 != 0 && path.extension().is_none();
        let is_library =
            path.extension().is_some_and(|kind| LIBRARIES.iter().any(|it| kind == *it));
        let is_program = is_executable || is_library || has_code_extension(&path);
        let is_ours = || std::env::current_exe().is_ok_and(|ours| ours == path);

        if is_input && is_program && !opened.contains_key(&path) && !is_ours() {
            opened.extend(cached_hash(&path).map(|hash| (path.clone(), hash)));
        }
    }
}

/// Python reads `__pycache__/log.cpython-311.pyc` in place of `log.py`. That copy differs between machines.
fn source_of(path: PathBuf) -> PathBuf {
    let cache = path.parent().filter(|parent| parent.ends_with("__pycache__"));
    match cache.zip(path.file_prefix()) {
        Some((cache, module)) => cache.with_file_name(module).with_extension("py"),
        None => path,
    }
}

/// Lists the subdirectories on the same file system, apart from hidden ones and our results.
fn subdirectories(directory: &Path) -> Vec<PathBuf> {
    let device = directory.metadata().ok().map(|found| found.dev());
    let is_wanted = |entry: &std::fs::DirEntry| {
        entry.file_type().is_ok_and(|kind| kind.is_dir())
            && !entry.file_name().as_encoded_bytes().starts_with(b".")
            && entry.metadata().ok().map(|found| found.dev()) == device
            && !entry.path().join(CLAIM).exists()
    };
    let entries = directory.read_dir().into_iter().flatten().flatten();
    entries.filter(is_wanted).map(|entry| entry.path()).collect()
}

fn is_foreign(directory: &Path) -> bool {
    directory.ends_with("node_modules")
        || FOREIGN_MARKERS.iter().any(|it| directory.join(it).exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compiled_python_module_stands_for_its_source() {
        let source = |path: &str| source_of(path.into());
        assert_eq!(source("/app/__pycache__/log.cpython-311.pyc"), Path::new("/app/log.py"));
        assert_eq!(source("/app/log.pyc"), Path::new("/app/log.pyc"));
    }
}
