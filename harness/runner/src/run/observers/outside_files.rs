//! Finds files that hold the load's writes but lie outside the data directories, where disk faults
//! can't reach them.
//!
//! For example, if a store keeps its log in `/tmp/wal`, a simulated power failure won't touch it,
//! and the test proves nothing. We report an outside file that changed during the load if it
//!
//! - is reached through a symbolic link in a data directory, or
//! - contains the load's keys. If the data directories contain them too, the file must also have
//!   been read back, which rules out access logs, or
//! - was read back and has room for all writes, while no file shows the keys, as with compression.

use crate::evaluate::read_history;
use crate::run::observers::data_location::planned_effects_on_data;
use crate::run::shared::context::Run;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use procfs::process::{FDPermissions, FDTarget, Process};
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, OnData, Phase};
use splitbrain_results::directory::RunDirectory;
use splitbrain_results::hash::hexadecimal;
use splitbrain_results::logs::LOGS;
use splitbrain_targets::loading::anchor::is_code;
use splitbrain_testbed::Testbed as _;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

/// How often we inspect the nodes' processes.
const INTERVAL: Duration = Duration::from_secs(1);

/// How many written keys we search for.
const KEYS: usize = 4;

/// The fewest bytes that a log needs for each write.
const RECORD_MIN: u64 = 16;

/// With fewer writes, a configuration file would be large enough for all of them.
const WRITES_MIN: u64 = 50;

/// How many bytes we search in each file. We only need the beginning, since we look for the load's
/// first keys.
const SEARCHED_BYTES: u64 = 16 << 20;

/// The maximum number of entries to list in one directory tree, since a link may lead anywhere.
const ENTRIES_MAX: usize = 50_000;

/// Where the nodes may have written, besides their own directories.
#[derive(Default)]
pub(crate) struct Places {
    /// `None` if the run needs no search.
    load_began: Option<SystemTime>,
    paths: BTreeSet<PathBuf>,
}

/// Keeps track of the files that the nodes use, if the run has disk faults.
pub(crate) async fn watch_places(run: &Run<'_>, places: &mut Places) -> Infallible {
    let has_disk_fault = planned_effects_on_data(run.plan).any(OnData::is_in_data_directory);
    if !has_disk_fault && !run.plan.is_recorded() {
        return std::future::pending().await;
    }

    let mut events = run.events.subscribe();
    // A command may have finished writing before we notice its first request.
    let begins_load =
        |event: &Event| matches!(event, Event::Phase(Phase::Load) | Event::Commands(_));
    while events.recv().await.is_some_and(|record| !begins_load(&record.event)) {}
    drop(events);
    places.load_began = Some(SystemTime::now());

    let run_began = SystemTime::now() - Duration::from_micros(run.clock.now().0);
    loop {
        for node in NodeId::first(run.target.nodes()) {
            for process in run.cluster.processes(node).await {
                let paths = spawn_blocking(move || paths_in_use(process.pid, run_began)).await;
                places.paths.extend(paths.unwrap_or_default());
            }
        }
        sleep(INTERVAL).await;
    }
}

/// Records a file outside the data directories that holds the load's writes. The cluster must be stopped.
pub(crate) async fn locate_writes(run: &Run<'_>, places: Places) {
    let directory = run.directory.clone();
    let nodes = run.target.nodes();
    if let Ok(Some(file)) = spawn_blocking(move || find(&directory, nodes, places)).await {
        run.events.emit(Event::KeysOutsideData { file });
    }
}

/// Returns the files that a process has open for writing, plus any new files and directories
/// mentioned in its command line or environment.
fn paths_in_use(pid: u32, run_began: SystemTime) -> Vec<PathBuf> {
    let Ok(process) = Process::new(pid as i32) else { return Vec::new() };

    let arguments = process.cmdline().unwrap_or_default();
    let mut paths: Vec<_> =
        arguments.iter().flat_map(|word| word.split('=')).map(PathBuf::from).collect();
    paths.extend(process.environ().unwrap_or_default().into_values().map(PathBuf::from));
    paths.extend(process.cwd());

    let is_new = |path: &Path| {
        path.metadata().and_then(|file| file.created()).is_ok_and(|at| at >= run_began)
    };
    paths.retain(|path| path.is_absolute() && is_new(path));

    for descriptor in process.fd().into_iter().flatten().flatten() {
        if descriptor.mode().contains(FDPermissions::WRITE)
            && let FDTarget::Path(path) = descriptor.target
        {
            paths.push(path);
        }
    }
    paths
}

/// Finds an outside file that holds the load's writes, and returns its path for display.
fn find(directory: &RunDirectory, nodes: u16, places: Places) -> Option<String> {
    let since = places.load_began?;
    let run = directory.path().canonicalize().ok()?;
    let data: Vec<_> =
        NodeId::first(nodes).flat_map(|node| directory.data(node).canonicalize()).collect();

    let is_outside = |file: &PathBuf| {
        let is_ours = file.parent() == Some(&run)
            || LOGS.iter().any(|log| file.ends_with(log))
            || file.strip_prefix(&run).is_ok_and(RunDirectory::is_own_copy);
        let has_changed =
            file.metadata().and_then(|file| file.modified()).is_ok_and(|at| at >= since);
        has_changed && !is_ours && !data.iter().any(|data| file.starts_with(data))
    };

    let inside = Tree::list(data.clone());
    let file = Tree::list(inside.links).files.into_iter().find(is_outside).or_else(|| {
        let own = NodeId::first(nodes).map(|node| directory.node(node));
        let mut outside = Tree::list(own.chain(places.paths)).files;
        outside.retain(is_outside);
        let (keys, writes) = first_written_keys(&directory.history())?;

        // Check the access times first, because searching the files changes them.
        let unreadable = outside.iter().find(|file| may_hold(writes, file, since)).cloned();
        let has_no_keys =
            |_: &PathBuf| inside.files.iter().all(|file| count_keys(file, &keys) == 0);
        only_outside(&keys, &inside.files, &outside, since)
            .or_else(|| unreadable.filter(has_no_keys))
    })?;
    Some(file.strip_prefix(&run).unwrap_or(&file).display().to_string())
}

/// Returns whether the store has read a file back that is large enough to be a log of all its `writes`.
fn may_hold(writes: u64, file: &Path, since: SystemTime) -> bool {
    let is_large = file.metadata().is_ok_and(|file| file.len() >= writes * RECORD_MIN);
    writes >= WRITES_MIN && is_large && was_read_since(file, since) && !is_code(file)
}

/// Also returns the number of writes. Returns `None` if the history has too few keys to tell a store's
/// file from any other.
fn first_written_keys(history: &Path) -> Option<(BTreeSet<String>, u64)> {
    let history = read_history(history).ok()?;
    let writes =
        history.operations.iter().filter(|write| !write.op.is_read() && write.reply().is_some());

    let mut keys = BTreeSet::new();
    for key in writes.clone().flat_map(|write| write.op.keys()) {
        keys.insert(key.to_string());
        if keys.len() == KEYS {
            return Some((keys, writes.count() as u64));
        }
    }
    None
}

/// Returns a file from `outside` that has the keys in its name or contents. The load started at
/// `since`.
fn only_outside(
    keys: &BTreeSet<String>,
    inside: &BTreeSet<PathBuf>,
    outside: &BTreeSet<PathBuf>,
    since: SystemTime,
) -> Option<PathBuf> {
    let named_after = |files: &BTreeSet<PathBuf>, key: &String| {
        let names = spellings(key);
        files
            .iter()
            .find(|file| names.iter().any(|name| file.with_extension("").ends_with(name)))
            .cloned()
    };
    if keys.iter().any(|key| named_after(inside, key).is_some()) {
        return None;
    }
    if keys.iter().all(|key| named_after(outside, key).is_some()) {
        return named_after(outside, keys.first()?);
    }

    // Check the access times first, because searching the files changes them.
    let (read, unread): (Vec<_>, Vec<_>) =
        outside.iter().partition(|file| was_read_since(file, since));
    let has_keys = |file: &&PathBuf| count_keys(file, keys) == keys.len();
    if let Some(file) = read.into_iter().find(has_keys) {
        return Some(file.clone());
    }

    let found = unread.into_iter().find(has_keys)?;
    inside.iter().all(|file| count_keys(file, keys) == 0).then(|| found.clone())
}

fn was_read_since(file: &Path, since: SystemTime) -> bool {
    let times = file.metadata().and_then(|file| Ok((file.accessed()?, file.created()?)));
    times.is_ok_and(|(accessed, created)| accessed > created.max(since))
}

/// Returns the usual ways to store a key: verbatim or escaped, and each of those in hexadecimal.
fn spellings(key: &str) -> Vec<String> {
    let escaped = ["/", "%2F", "_"].map(|slash| key.replace('/', slash));
    escaped.into_iter().flat_map(|text| [hexadecimal(text.as_bytes()), text]).collect()
}

fn count_keys(file: &Path, keys: &BTreeSet<String>) -> usize {
    let mut bytes = file.file_name().unwrap_or_default().as_encoded_bytes().to_vec();
    File::open(file).and_then(|file| file.take(SEARCHED_BYTES).read_to_end(&mut bytes)).ok();

    let text = String::from_utf8_lossy(&bytes);

    // A short key in hexadecimal would match many numbers.
    let occurs = |key: &String, spelling: &String| {
        (spelling == key || spelling.len() > 8) && text.contains(spelling)
    };
    keys.iter().filter(|key| spellings(key).iter().any(|spelling| occurs(key, spelling))).count()
}

/// The regular files and the symbolic links in some directory trees.
#[derive(Default)]
struct Tree {
    files: BTreeSet<PathBuf>,
    links: Vec<PathBuf>,
}

impl Tree {
    /// Lists the trees under `roots`, which may also be plain files. We only follow links in the
    /// roots themselves.
    fn list(roots: impl IntoIterator<Item = PathBuf>) -> Tree {
        let mut tree = Tree::default();
        for root in roots {
            let mut pending: Vec<_> = root.canonicalize().into_iter().collect();
            for _ in 0..ENTRIES_MAX {
                let Some(path) = pending.pop() else { break };
                match path.symlink_metadata() {
                    Ok(found) if found.is_file() => drop(tree.files.insert(path)),
                    Ok(found) if found.is_symlink() && !leads_to_descriptor(&path) => {
                        tree.links.push(path)
                    }
                    Ok(found) if found.is_dir() => {
                        pending.extend(
                            fs::read_dir(path)
                                .into_iter()
                                .flatten()
                                .flatten()
                                .map(|entry| entry.path()),
                        );
                    }
                    _ => {}
                }
            }
        }
        tree
    }
}

/// A link such as `log -> /dev/stdout` would lead us to our own output.
fn leads_to_descriptor(link: &Path) -> bool {
    let prefixes = ["/dev/stdout", "/dev/stderr", "/dev/fd", "/proc"];
    fs::read_link(link).is_ok_and(|target| prefixes.iter().any(|prefix| target.starts_with(prefix)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_outside_only_if_no_data_file_has_any() {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str, contents: &str| {
            fs::write(directory.path().join(name), contents).unwrap();
            BTreeSet::from([directory.path().join(name)])
        };
        let keys = ["r0", "r1"].map(String::from).into();
        let log = file("log", "r0=1 r1=2");
        let since = SystemTime::now() + Duration::from_secs(3600);

        assert_eq!(only_outside(&keys, &file("pid", "7"), &log, since).as_ref(), log.first());
        assert_eq!(only_outside(&keys, &file("table", "r1=2"), &log, since), None);
        assert_eq!(only_outside(&keys, &file("r0", "1"), &log, since), None);

        let read_again = fs::FileTimes::new().set_accessed(since + INTERVAL);
        File::open(log.first().unwrap()).unwrap().set_times(read_again).unwrap();
        assert_eq!(only_outside(&keys, &file("table", "r1=2"), &log, since).as_ref(), log.first());

        let objects = &file("7230", "1") | &file("7231", "2");
        assert_eq!(only_outside(&keys, &log, &objects, since).as_ref(), objects.first());
    }
}
