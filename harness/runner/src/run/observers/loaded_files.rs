//! Identifies a store by the files that its processes have really loaded.
//!
//! For example, with `run: sh start.sh`, the target only names a script. If that script executes
//! `python3 kv.py`, we find `kv.py` and its modules, so that `merge` notices when they have changed.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use procfs::process::{FDTarget, MMPermissions, MMapPath, Process};
use splitbrain_history::operation::NodeId;
use splitbrain_record::Event;
use splitbrain_testbed::Testbed as _;
use tokio::task::spawn_blocking;

use crate::inputs;
use crate::run::shared::context::Run;

/// Where the system's libraries are. They differ between machines, even if the store is the same.
const SYSTEM: [&str; 4] = ["/lib", "/lib64", "/usr/lib", "/usr/lib64"];

/// Returns the IDs of the nodes' processes.
pub(crate) async fn processes(run: &Run<'_>) -> BTreeSet<u32> {
    let mut pids = BTreeSet::new();
    if run.target.description().has_own_processes() {
        for node in NodeId::first(run.target.nodes()) {
            pids.extend(run.cluster.processes(node).await.iter().map(|process| process.pid));
        }
    }
    pids
}

/// Records the files of the processes that have been running since we listed the `earlier` ones. A
/// script's short-lived helpers are not part of the store.
pub(crate) async fn record_loaded_files(run: &Run<'_>, earlier: &BTreeSet<u32>) {
    let pids = &processes(run).await & earlier;
    let Ok(own) = run.directory.path().canonicalize() else { return };

    let identify = move || {
        let mut paths: BTreeSet<PathBuf> = pids.into_iter().flat_map(loaded_by).flatten().collect();
        // The scripts that we write for a node contain its ports.
        paths.retain(|path| {
            !path.starts_with(&own) && std::env::current_exe().is_ok_and(|us| us != *path)
        });
        inputs::hash_loaded(&paths)
    };
    if let Some(files) = spawn_blocking(identify).await.ok().filter(|files| !files.is_empty()) {
        run.events.emit(Event::Loaded(files));
    }
}

/// Returns a process's executable, its own libraries and archives, and the files on its command line.
fn loaded_by(pid: u32) -> Option<Vec<PathBuf>> {
    let process = Process::new(pid as i32).ok()?;
    let program = process.exe().ok()?;

    // In a container, the same path is another file.
    let identity = |path: &Path| path.metadata().ok().map(|file| (file.dev(), file.ino()));
    if identity(&program)? != identity(format!("/proc/{pid}/exe").as_ref())? {
        return None;
    }

    let mut libraries = Vec::new();
    for map in process.maps().ok()? {
        if let (MMapPath::Path(path), true) =
            (map.pathname, map.perms.contains(MMPermissions::EXECUTE))
        {
            libraries.push(path);
        }
    }
    for descriptor in process.fd().ok()?.flatten() {
        if let FDTarget::Path(path) = descriptor.target {
            libraries.extend(
                Some(path).filter(|path| path.extension().is_some_and(|kind| kind == "jar")),
            );
        }
    }
    libraries.retain(|path| !SYSTEM.iter().any(|system| path.starts_with(system)));

    let directory = process.cwd().ok()?;
    let arguments = process.cmdline().ok()?.into_iter().skip(1);
    let scripts = arguments.filter_map(|word| directory.join(word).canonicalize().ok());
    Some(libraries.into_iter().chain(scripts).chain([program]).collect())
}
