//! Finds the files that determine what a test does, apart from the suite itself.
//!
//! For example, with `run: python3 kv.py`, the store is `kv.py` and the modules that it may import,
//! not the interpreter. We hash these files, so that `merge` and `--resume` never combine results
//! from different versions.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use serde_json::Value as Json;
use splitbrain_record::FileHashes;
use splitbrain_results::hash::hash;
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::anchor::is_code;
use splitbrain_workloads::WorkloadSpec;

use crate::suite::plan::PlannedRun;

/// Files by path, each with a name that is the same on every machine.
type Files = BTreeMap<PathBuf, PathBuf>;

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

fn strings(json: &Json) -> Vec<&str> {
    match json {
        Json::String(text) => vec![text],
        Json::Array(items) => items.iter().flat_map(strings).collect(),
        Json::Object(entries) => entries.values().flat_map(strings).collect(),
        _ => Vec::new(),
    }
}

fn words(line: &str) -> impl Iterator<Item = PathBuf> {
    shlex::split(line).unwrap_or_default().into_iter().map(PathBuf::from)
}

/// Adds `file` if it's code. For a script, we also add the modules that it may import.
fn add_with_modules(files: &mut Files, file: &Path) {
    if files.contains_key(file) || !file.is_file() || !is_code(file) {
        return;
    }

    let directory = file.parent().expect("a file is in a directory");
    let modules = file.extension().map(|language| modules(directory, language));
    for path in modules.into_iter().flatten().chain([file.to_path_buf()]) {
        let name = path.strip_prefix(directory).expect("it is below the directory").to_path_buf();
        files.entry(path).or_insert(name);
    }
}

/// Returns the files in one language in `directory` and in its packages. We only descend through
/// directories that have such files, which keeps us out of results and virtual environments.
fn modules(directory: &Path, language: &OsStr) -> Vec<PathBuf> {
    let is_module = |path: &PathBuf| path.extension() == Some(language) && path.is_file();
    let mut found: Vec<PathBuf> = entries(directory).filter(is_module).collect();
    if found.is_empty() {
        return found;
    }

    // Following links could lead in a circle.
    for package in entries(directory).filter(|path| path.is_dir() && !path.is_symlink()) {
        found.extend(modules(&package, language));
    }
    found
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
}
