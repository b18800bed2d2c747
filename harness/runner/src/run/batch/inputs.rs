//! Finds the files that determine what a test does, apart from the suite itself.
//!
//! For example, with `run: python3 kv.py`, the store is `kv.py`, not the interpreter. We hash these
//! files, so that `merge` and `--resume` never combine results from different versions.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::Value as Json;
use splitbrain_results::hash::{hash, hexadecimal, sha256};
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::anchor::is_code;
use splitbrain_workloads::WorkloadSpec;

use crate::suite::plan::PlannedRun;

/// Hashes the code that a target's commands refer to, and the files that are copied to its nodes.
/// Returns `None` if there are none apart from `program`.
pub fn hash_for_target(description: &Description, program: &Path) -> Option<String> {
    let json = serde_json::to_value(description).expect("a description is plain data");
    let mut files = BTreeSet::from_iter(description.launch.copies.values().map(PathBuf::from));
    for line in strings(&json) {
        // Paths to the user's files were made absolute when the target was loaded.
        let paths = words(line).filter(|word| word.is_absolute());
        files.extend(paths.flat_map(|path| with_modules(&path)));
    }

    files.remove(program);
    hash_all(&files)
}

/// Hashes the user's commands and check scripts in a test. Returns `None` if it has none.
pub fn hash_for_test(run: &PlannedRun) -> Option<String> {
    let mut files = BTreeSet::new();
    for check in run.checks.values() {
        files.extend(words(&check.0.command).flat_map(|path| with_modules(&path)));
    }

    if let WorkloadSpec::Commands(spec) = &run.workload {
        files.extend(code_in(&spec.directory));
        for word in words(spec.run.as_deref().unwrap_or_default()) {
            let path = spec.directory.join(word);
            files.extend(with_modules(&path).into_iter().chain(code_in(&path)));
        }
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

/// Returns `file` if it's code. For a script, we also include sibling files in the same language,
/// since it may import them.
fn with_modules(file: &Path) -> Vec<PathBuf> {
    if !file.is_file() || !is_code(file) {
        return Vec::new();
    }

    let mut files = vec![file.to_path_buf()];
    if let (Some(language), Some(directory)) = (file.extension(), file.parent()) {
        files.extend(code_in(directory).filter(|other| other.extension() == Some(language)));
    }
    files
}

fn code_in(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = directory.read_dir().into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).filter(|path| path.is_file() && is_code(path))
}

/// Hashes only the contents, because paths differ between machines. We skip unreadable files; the
/// code that needs them reports the error later.
fn hash_all(files: &BTreeSet<PathBuf>) -> Option<String> {
    let hashes = BTreeSet::from_iter(files.iter().filter_map(|file| hash(file).ok()));
    (!hashes.is_empty()).then(|| hexadecimal(&sha256(String::from_iter(hashes))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_and_its_modules_identify_a_store_wherever_they_are() {
        let hash_of = |module: &str| {
            let directory = tempfile::tempdir().unwrap();
            std::fs::write(directory.path().join("kv.py"), "import log").unwrap();
            std::fs::write(directory.path().join("log.py"), module).unwrap();
            std::fs::write(directory.path().join("notes.txt"), format!("{directory:?}")).unwrap();

            let mut description = Description::default();
            description.launch.run = Some(format!("python3 {}/kv.py", directory.path().display()));
            hash_for_target(&description, Path::new("/usr/bin/python3")).unwrap()
        };

        assert_eq!(hash_of("sync()"), hash_of("sync()"));
        assert_ne!(hash_of("sync()"), hash_of("pass"));
    }
}
