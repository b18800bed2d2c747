//! Observes whether the load's writes go to the data directories, which are all that disk faults reach.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use splitbrain_reports::record::{Event, OnData, Phase};
use splitbrain_workloads::operation::NodeId;

use crate::results::directory::RunDirectory;
use crate::run::ActiveRun;
use crate::run::evaluate::read_history;
use crate::testbed::Placement;
use crate::testbed::{DataDir, Testbed as _};

/// The time between two listings of a data directory.
const INTERVAL: Duration = Duration::from_millis(40);

/// The number of written keys that are searched for.
const KEYS: usize = 4;

/// The number of bytes that are searched at the start of each file. The keys are the first of the load.
const SEARCHED_BYTES: u64 = 16 << 20;

impl ActiveRun<'_> {
    fn planned_effects_on_data(&self) -> impl Iterator<Item = OnData> {
        self.plan.faults.iter().filter_map(|planned| planned.fault.needs().data)
    }

    /// In a run with a power cut, records the first change to the data of a node that is serving. What a
    /// node writes while it starts, such as a pid file, says nothing about the load.
    pub(crate) async fn watch_data(&self) -> Infallible {
        if self.planned_effects_on_data().any(|effect| effect == OnData::UnsyncedLost) {
            let node = self.await_data_change().await;
            self.events.emit(Event::DataChanged { node });
        }
        std::future::pending().await
    }

    async fn await_data_change(&self) -> NodeId {
        while !self.events.contains(&Event::Phase(Phase::Ready)) {
            tokio::time::sleep(INTERVAL).await;
        }

        // The times are kept for each process, so that the writes of a restart do not count.
        let mut modified = BTreeMap::new();
        loop {
            for node in NodeId::first(self.target.nodes()) {
                let Some((pid, latest)) = self.data_of_serving(node).await else { continue };
                let previous = modified.insert((node, pid), latest);
                if previous.is_some_and(|previous| previous != latest) {
                    return node;
                }
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Returns the process of a node that is ready, and the time of the latest change to its data.
    async fn data_of_serving(&self, node: NodeId) -> Option<(u32, Option<SystemTime>)> {
        let pid = self.cluster.process(node).await?.pid;
        if !self.cluster.is_ready(node).await {
            return None;
        }

        let listing = self.cluster.list_data(node, DataDir::Live).await.ok()?;
        let is_same_process = self.cluster.process(node).await?.pid == pid;
        is_same_process.then(|| (pid, listing.and_then(|listing| listing.modified)))
    }

    /// In a run with disk faults on this machine, records a file beside a data directory that has keys
    /// of the load, unless some data directory has them too. The cluster must be stopped.
    pub(crate) async fn locate_keys(&self) {
        let has_disk_fault = self.planned_effects_on_data().any(OnData::is_in_data_directory);
        let placement = Placement::choose(self.target.description(), &self.plan.hosts);
        if !has_disk_fault || !placement.is_on_this_machine() {
            return;
        }

        let directory = self.directory.clone();
        let nodes = self.target.nodes();
        let search = tokio::task::spawn_blocking(move || find_keys_outside_data(&directory, nodes));
        if let Ok(Some(file)) = search.await {
            self.events.emit(Event::KeysOutsideData { file });
        }
    }
}

/// Returns a file with keys of the load that is in no data directory, relative to the run's directory.
fn find_keys_outside_data(directory: &RunDirectory, nodes: u16) -> Option<String> {
    let mut inside = Vec::new();
    let mut outside = Vec::new();
    for node in NodeId::first(nodes) {
        for file in files_below(&directory.node(node)) {
            if file.starts_with(directory.data(node)) {
                inside.push(file);
            } else if !file.ends_with("stdout.log") && !file.ends_with("stderr.log") {
                outside.push(file);
            }
        }
    }

    let keys = first_written_keys(&directory.history())?;
    let file = only_outside(&keys, &inside, outside)?;
    Some(file.strip_prefix(directory.path()).ok()?.display().to_string())
}

/// Returns `None` if the history has too few keys to tell a store's file from any other.
fn first_written_keys(history: &Path) -> Option<BTreeSet<String>> {
    let history = read_history(history).ok()?;
    let writes =
        history.operations.iter().filter(|write| !write.op.is_read() && write.reply().is_some());

    let mut keys = BTreeSet::new();
    for key in writes.flat_map(|write| write.op.keys()) {
        keys.insert(key.to_string());
        if keys.len() == KEYS {
            return Some(keys);
        }
    }
    None
}

/// Returns a file of `outside` with all keys, if no file of `inside` has any in its name or contents.
fn only_outside(
    keys: &BTreeSet<String>,
    inside: &[PathBuf],
    outside: Vec<PathBuf>,
) -> Option<PathBuf> {
    let found = outside.into_iter().find(|file| count_keys(file, keys) == keys.len())?;
    inside.iter().all(|file| count_keys(file, keys) == 0).then_some(found)
}

fn count_keys(file: &Path, keys: &BTreeSet<String>) -> usize {
    let mut bytes = file.file_name().unwrap_or_default().as_encoded_bytes().to_vec();
    File::open(file).and_then(|file| file.take(SEARCHED_BYTES).read_to_end(&mut bytes)).ok();

    let text = String::from_utf8_lossy(&bytes);
    keys.iter().filter(|key| text.contains(key.as_str())).count()
}

/// Returns the regular files in a directory tree, without following links.
fn files_below(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => files.extend(files_below(&entry.path())),
            Ok(kind) if kind.is_file() => files.push(entry.path()),
            _ => {}
        }
    }
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_outside_only_if_no_data_file_has_any() {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str, contents: &str| {
            fs::write(directory.path().join(name), contents).unwrap();
            directory.path().join(name)
        };
        let keys = ["r0", "r1"].map(String::from).into();
        let log = file("log", "r0=1 r1=2");

        assert_eq!(only_outside(&keys, &[file("pid", "7")], vec![log.clone()]), Some(log.clone()));
        assert_eq!(only_outside(&keys, &[file("table", "r1=2")], vec![log.clone()]), None);
        assert_eq!(only_outside(&keys, &[file("r0", "1")], vec![log]), None);
    }
}
