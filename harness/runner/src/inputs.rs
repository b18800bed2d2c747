//! Finds the files that determine what a test does, apart from the suite itself.
//!
//! For example, with `run: python3 kv.py`, the store is `kv.py` and the modules that it may import,
//! not the interpreter. We hash these files, so that `merge` and `--resume` never combine results
//! from different versions.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use parking_lot::Mutex;
use serde_json::Value as Json;
use splitbrain_record::FileHashes;
use splitbrain_results::claim::CLAIM;
use splitbrain_results::hash::hash;
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::anchor::is_code;
use splitbrain_targets::template;
use splitbrain_workloads::WorkloadSpec;

use crate::suite::plan::PlannedRun;

/// Files by path, each with a name that is the same on every machine.
type Files = BTreeMap<PathBuf, PathBuf>;

/// We look for modules through this many nested directories that have none, such as `src` in
/// `src/store/log.py`. Without a limit, a script in a home directory would make us scan all of it.
const GAP_MAX: usize = 2;

/// Files that mark a directory as a virtual environment, a build cache or our own results.
const FOREIGN_MARKERS: [&str; 4] = ["pyvenv.cfg", "conda-meta", "CACHEDIR.TAG", CLAIM];

/// Hashes the code that a target's commands refer to, and the files that are copied to its nodes.
/// Leaves out `program` itself.
pub fn hash_target(description: &Description, program: &Path) -> FileHashes {
    let mut files = Files::new();
    for (name, path) in &description.launch.copies {
        files.insert(path.into(), name.into());
    }

    let json = serde_json::to_value(description).expect("a description is plain data");
    for line in strings(&json) {
        // Paths to the user's files were made absolute when the target was loaded.
        for path in words(line).filter(|word| word.is_absolute()) {
            add_with_modules(&mut files, &path);
        }
    }

    files.remove(program);
    hash_all(&files)
}

/// Hashes the user's commands and check scripts in a test.
pub fn hash_test(run: &PlannedRun) -> FileHashes {
    let mut paths = BTreeSet::new();
    for check in run.checks.values() {
        paths.extend(words(&check.0.command));
    }

    if let WorkloadSpec::Commands(spec) = &run.workload {
        paths.extend(entries(&spec.directory));
        for word in words(spec.run.as_deref().unwrap_or_default()) {
            let path = spec.directory.join(word);
            paths.extend(entries(&path).chain([path]));
        }
    }

    let mut files = Files::new();
    for path in &paths {
        add_with_modules(&mut files, path);
    }
    hash_all(&files)
}

/// Hashes the code among the files that a store's processes have loaded. Every run asks for the same
/// large files, so we read each once, unless it changes.
pub(crate) fn hash_loaded(paths: &BTreeSet<PathBuf>) -> FileHashes {
    static CACHE: Mutex<BTreeMap<(PathBuf, SystemTime), FileHashes>> = Mutex::new(BTreeMap::new());

    let mut cache = CACHE.lock();
    let mut hashes = FileHashes::new();
    for path in paths {
        let Ok(modified) = path.metadata().and_then(|file| file.modified()) else { continue };
        let hash_file = || {
            let mut files = Files::new();
            match path.file_name() {
                // The other libraries in its directory need not be loaded.
                Some(name) if is_library(path) => drop(files.insert(path.clone(), name.into())),
                _ => add_with_modules(&mut files, path),
            }
            hash_all(&files)
        };
        hashes.extend(cache.entry((path.clone(), modified)).or_insert_with(hash_file).clone());
    }
    hashes
}

fn is_library(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.ends_with(".jar") || name.ends_with(".so") || name.contains(".so.")
}

fn strings(json: &Json) -> Vec<&str> {
    match json {
        Json::String(text) => vec![text],
        Json::Array(items) => items.iter().flat_map(strings).collect(),
        Json::Object(entries) => entries.values().flat_map(strings).collect(),
        _ => Vec::new(),
    }
}

fn words(line: &str) -> impl Iterator<Item = PathBuf> {
    let words = template::words::split(line).unwrap_or_default();
    words.into_iter().map(|word| template::with_paths(&word).into())
}

/// Adds `file` if it's code. For a script, we also add the modules that it may import.
fn add_with_modules(files: &mut Files, file: &Path) {
    if files.contains_key(file) || !file.is_file() || !is_code(file) {
        return;
    }

    let directory = file.parent().expect("a file is in a directory");
    let modules = file.extension().map(|language| modules(directory, language, 0));
    for path in modules.into_iter().flatten().chain([file.to_path_buf()]) {
        let name = path.strip_prefix(directory).expect("it is below the directory").to_path_buf();
        files.entry(path).or_insert(name);
    }
}

/// Returns the files in one language in `directory` and in its packages. `gap` is how many
/// directories in a row above this one have no such files.
fn modules(directory: &Path, language: &OsStr, gap: usize) -> Vec<PathBuf> {
    let is_module = |path: &PathBuf| path.extension() == Some(language) && path.is_file();
    let mut found: Vec<PathBuf> = entries(directory).filter(is_module).collect();
    let gap = if found.is_empty() { gap + 1 } else { 0 };
    if gap > GAP_MAX {
        return found;
    }

    for package in entries(directory).filter(|path| is_package(path)) {
        found.extend(modules(&package, language, gap));
    }
    found
}

/// Returns whether a path is a directory that can hold the user's own modules.
fn is_package(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_foreign = name.starts_with('.')
        || name == "node_modules"
        || FOREIGN_MARKERS.iter().any(|marker| path.join(marker).exists());
    // Following links could lead in a circle.
    path.is_dir() && !path.is_symlink() && !is_foreign
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    directory.read_dir().into_iter().flatten().flatten().map(|entry| entry.path())
}

/// We skip unreadable files; the code that needs them reports the error later.
fn hash_all(files: &Files) -> FileHashes {
    let hashed =
        |(path, name): (&PathBuf, &PathBuf)| Some((name.display().to_string(), hash(path).ok()?));
    files.iter().filter_map(hashed).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_and_its_packages_identify_a_store_wherever_they_are() {
        let hash_of = |module: &str| {
            let directory = tempfile::tempdir().unwrap();
            std::fs::write(directory.path().join("kv.py"), "import app.log").unwrap();
            std::fs::create_dir(directory.path().join("app")).unwrap();
            std::fs::write(directory.path().join("app/log.py"), module).unwrap();
            std::fs::write(directory.path().join("notes.txt"), format!("{directory:?}")).unwrap();

            let mut description = Description::default();
            description.launch.run = Some(format!("python3 {}/kv.py", directory.path().display()));
            hash_target(&description, Path::new("/usr/bin/python3"))
        };

        assert_eq!(hash_of("sync()"), hash_of("sync()"));
        assert_ne!(hash_of("sync()"), hash_of("pass"));
    }

    #[test]
    fn modules_are_found_below_a_directory_without_any_but_not_in_environments_or_results() {
        let directory = tempfile::tempdir().unwrap();
        let claim = format!("runs/first/{CLAIM}");
        let foreign = ["env/pyvenv.cfg", "env/lib/site.py", &claim, "runs/first/kv.py"];
        for file in ["kv.py", "src/store/log.py"].into_iter().chain(foreign) {
            let path = directory.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "").unwrap();
        }

        let mut files = Files::new();
        add_with_modules(&mut files, &directory.path().join("kv.py"));
        let names: Vec<PathBuf> = files.into_values().collect();
        assert_eq!(names, ["kv.py", "src/store/log.py"].map(PathBuf::from));
    }
}
