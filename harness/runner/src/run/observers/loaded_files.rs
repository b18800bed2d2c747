//! Records the program files that a store has really loaded.
//!
//! For example, with `run: sh start.sh`, the target only names a script. If that script executes
//! `python3 kv.py`, we find `kv.py` on the process's command line, and see Python open its modules.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use procfs::process::{FDTarget, MMPermissions, MMapPath, Process};
use splitbrain_history::operation::NodeId;
use splitbrain_record::{Event, LoadedFile};
use splitbrain_targets::Target;
use splitbrain_targets::loading::anchor::{has_code_extension, is_code};
use splitbrain_testbed::Testbed as _;
use splitbrain_workloads::WorkloadSpec;
use tokio::task::spawn_blocking;

use crate::inputs::{self, opened};
use crate::run::shared::context::Run;
use crate::suite::plan::PlannedRun;

/// Where the system's libraries are. They differ between machines, even if the store is the same.
const SYSTEM: [&str; 4] = ["/lib", "/lib64", "/usr/lib", "/usr/lib64"];

/// The variables in which interpreters look for modules.
const SEARCH_PATHS: [&str; 5] = ["CLASSPATH", "NODE_PATH", "PERL5LIB", "PYTHONPATH", "RUBYLIB"];

/// How many files one event lists, so that its line stays within the limit.
const FILES_PER_EVENT: usize = 100;

/// Starts to watch wherever the store may keep its modules. We call this before any process starts.
pub(crate) async fn watch_modules(plan: &PlannedRun, target: &Target) {
    // A crash image starts the store that its recording has already identified.
    if plan.image().is_some() {
        return;
    }

    let description = target.description();
    let named = inputs::named_by_target(description, &plan.target.all_settings());
    let mut roots = directories_of_scripts(&(&named | &inputs::commands(plan)));
    if let WorkloadSpec::Commands(spec) = &plan.workload {
        roots.push(spec.directory.clone());
    }
    for name in SEARCH_PATHS {
        let list = description.launch.env.get(name).cloned().or_else(|| std::env::var(name).ok());
        roots.extend(list.iter().flat_map(std::env::split_paths));
    }
    roots.extend(std::env::current_dir());
    spawn_blocking(move || opened::watch(&roots)).await.ok();
}

fn directories_of_scripts(files: &BTreeSet<PathBuf>) -> Vec<PathBuf> {
    let scripts = files.iter().filter(|file| has_code_extension(file));
    scripts.filter_map(|script| script.parent()).map(Path::to_path_buf).collect()
}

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

/// Records the programs of the processes that have been running since we listed the `earlier` ones. A
/// script's short-lived helpers are not part of the store.
pub(crate) async fn record_programs(run: &Run<'_>, earlier: &BTreeSet<u32>) {
    let pids = &processes(run).await & earlier;
    let Ok(own) = run.directory.path().canonicalize() else { return };
    let commands = inputs::commands(run.plan);

    let identify = move || {
        let mut paths: BTreeSet<PathBuf> = pids.into_iter().flat_map(loaded_by).flatten().collect();
        // The scripts that we write for a node contain its ports.
        paths.retain(|path| {
            !path.starts_with(&own) && std::env::current_exe().is_ok_and(|us| us != *path)
        });
        // A wrapper may start a script elsewhere. We see its modules when a node restarts.
        opened::watch(&directories_of_scripts(&paths));

        let program = |path: &PathBuf| {
            let name = path.file_name()?.display().to_string();
            let sha256 = inputs::cached_hash(path)?;
            Some(LoadedFile {
                name,
                sha256,
                path: Some(path.display().to_string()),
                is_module: false,
            })
        };
        paths.union(&commands).filter_map(program).collect()
    };
    emit(run, spawn_blocking(identify).await.unwrap_or_default());
}

/// Records the modules that have been opened. A later run of the same command may read them from a cache that
/// we don't watch, so we list all that we have seen.
pub(crate) fn record_modules(run: &Run<'_>) {
    if run.plan.image().is_some() {
        return;
    }

    // The old build and the new one may keep the same module in different directories.
    let here = std::env::current_dir().unwrap_or_default();
    let base = directory_of_main_script(run).unwrap_or_else(|| here.clone());
    let name = |path: &Path| match (path.strip_prefix(&base), path.strip_prefix(&here)) {
        (Ok(below), _) => below.display().to_string(),
        (_, Ok(below)) => format!("./{}", below.display()),
        _ => path.display().to_string(),
    };

    // An edit of a check script changes the test, and not the store.
    let checks = inputs::check_scripts(run.plan);
    let mut modules = Vec::new();
    for (file, sha256) in opened::so_far().into_iter().filter(|(file, _)| !checks.contains(file)) {
        let path = Some(file.display().to_string());
        modules.push(LoadedFile { name: name(&file), sha256, path, is_module: true });
    }
    emit(run, modules);
}

fn directory_of_main_script(run: &Run<'_>) -> Option<PathBuf> {
    let events = run.events.records();
    let programs = events.iter().flat_map(|record| match &record.event {
        Event::Loaded(files) => files.as_slice(),
        _ => &[],
    });

    // A shell script is more likely a wrapper.
    let paths = programs.filter_map(|file| file.path.as_deref()).map(Path::new);
    let scripts = paths.filter(|path| has_code_extension(path));
    let main = scripts.min_by_key(|path| path.extension().is_some_and(|kind| kind == "sh"))?;
    main.parent().map(Path::to_path_buf)
}

fn emit(run: &Run<'_>, files: Vec<LoadedFile>) {
    for chunk in files.chunks(FILES_PER_EVENT) {
        run.events.emit_own(Event::Loaded(chunk.to_vec()));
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
    let scripts = scripts.filter(|path| path.is_file() && is_code(path));
    Some(libraries.into_iter().chain(scripts).chain([program]).collect())
}
