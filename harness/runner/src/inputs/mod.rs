//! Finds out what identifies a store before it runs: its resolved target, and the programs that the target
//! and the tests name. `opened` adds the files that their processes open.
//!
//! For example, with `run: python3 kv.py`, we hash `kv.py` at once, and its modules when Python imports
//! them. [`Store`](splitbrain_record::Store) compares the results.

pub(crate) mod opened;

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use splitbrain_record::FileHashes;
use splitbrain_results::hash::{hash, hexadecimal, sha256};
use splitbrain_targets::client::proto_files;
use splitbrain_targets::description::Description;
use splitbrain_targets::loading::anchor::is_code;
use splitbrain_targets::{Settings, template};
use splitbrain_workloads::WorkloadSpec;

use crate::suite::plan::PlannedRun;

/// Hashes how a target starts and calls its store. An edit that only changes what the judge accepts, such as a
/// `known` entry or a time limit, leaves the store as it is.
pub fn fingerprint(description: &Description, settings: &Settings) -> String {
    let mut store = Description {
        launch: description.launch.clone(),
        containers: description.containers.clone(),
        external: description.external.clone(),
        client: description.client.clone(),
        ..Description::default()
    };
    store.launch.crash.clear();
    store.launch.exits.clear();
    store.launch.exits_by_design.clear();

    let given: BTreeMap<_, _> = settings.iter().filter(|(_, value)| !value.is_empty()).collect();
    let json = portable(json!([store, given]));
    hexadecimal(&sha256(json.to_string())[..6])
}

/// Removes the paths that differ between two checkouts, or between two copies of a program. We compare the
/// programs by their contents.
pub fn portable(json: Json) -> Json {
    let here = std::env::current_dir().unwrap_or_default();
    let without_path = |word: PathBuf| match word.strip_prefix(&here) {
        _ if word.is_absolute() && is_code(&word) => "PROGRAM".to_string(),
        Ok(relative) => format!("./{}", relative.display()),
        Err(_) => word.to_string_lossy().replace(&format!("{}/", here.display()), "./"),
    };

    match json {
        Json::String(text) if text.contains(['/', '{']) => match split(&text) {
            Some(words) => words.into_iter().map(without_path).collect(),
            None => Json::String(text),
        },
        Json::Array(items) => items.into_iter().map(portable).collect(),
        Json::Object(entries) => {
            entries.into_iter().map(|(key, value)| (key, portable(value))).collect()
        }
        other => other,
    }
}

/// Hashes the code that a target's commands and settings name, its `.proto` files, and the files that are copied
/// to its nodes. Leaves out `program` itself.
pub fn hash_target(description: &Description, settings: &Settings, program: &Path) -> FileHashes {
    let mut files = named_by_target(description, settings);
    files.remove(program);
    files.extend(description.client.proto.iter().flat_map(|file| proto_files(file.as_ref())));

    let mut hashes = hash_all(&files);
    for (name, path) in &description.launch.copies {
        hashes.extend(cached_hash(path.as_ref()).map(|hash| (name.clone(), hash)));
    }
    hashes
}

/// Hashes the user's commands and check scripts in a test.
pub fn hash_test(run: &PlannedRun) -> FileHashes {
    hash_all(&(&commands(run) | &check_scripts(run)))
}

/// Returns the code that a target names. Its paths were made absolute when the target was loaded.
pub(crate) fn named_by_target(description: &Description, settings: &Settings) -> BTreeSet<PathBuf> {
    // The settings' other values, and the patches for them, are not in use.
    let mut used = description.clone();
    used.general.set.clear();
    used.general.when.clear();

    let json = json!([used, settings]);
    let words = strings(&json).into_iter().filter_map(split).flatten();
    only_code(words.filter(|word| word.is_absolute()))
}

/// Returns the programs in a test's workload.
pub(crate) fn commands(run: &PlannedRun) -> BTreeSet<PathBuf> {
    let WorkloadSpec::Commands(spec) = &run.workload else { return BTreeSet::new() };
    let Some(line) = &spec.run else { return only_code(entries(&spec.directory)) };

    let named = split(line).into_iter().flatten().map(|word| spec.directory.join(word));
    only_code(named)
}

pub(crate) fn check_scripts(run: &PlannedRun) -> BTreeSet<PathBuf> {
    only_code(run.checks.values().filter_map(|check| split(&check.0.command)).flatten())
}

fn only_code(paths: impl Iterator<Item = PathBuf>) -> BTreeSet<PathBuf> {
    paths.filter(|path| path.is_file() && is_code(path)).collect()
}

fn strings(json: &Json) -> Vec<&str> {
    match json {
        Json::String(text) => vec![text],
        Json::Array(items) => items.iter().flat_map(strings).collect(),
        Json::Object(entries) => entries.values().flat_map(strings).collect(),
        _ => Vec::new(),
    }
}

fn split(line: &str) -> Option<Vec<PathBuf>> {
    let words = template::words::split(line)?;
    Some(words.into_iter().map(|word| template::with_paths(&word).into()).collect())
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    directory.read_dir().into_iter().flatten().flatten().map(|entry| entry.path())
}

/// We skip unreadable files; the code that needs them reports the error later.
fn hash_all(files: &BTreeSet<PathBuf>) -> FileHashes {
    let hashed =
        |path: &PathBuf| Some((path.file_name()?.display().to_string(), cached_hash(path)?));
    files.iter().filter_map(hashed).collect()
}

/// Hashes a file. Every run asks for the same large files, so we read each once, unless it changes.
pub fn cached_hash(path: &Path) -> Option<String> {
    static CACHE: Mutex<BTreeMap<(PathBuf, i64, i64), String>> = Mutex::new(BTreeMap::new());

    let file = path.metadata().ok().filter(|file| file.is_file())?;
    let key = (path.to_path_buf(), file.ctime(), file.ctime_nsec());
    let mut cache = CACHE.lock();
    if !cache.contains_key(&key) {
        cache.insert(key.clone(), hash(path).ok()?);
    }
    cache.get(&key).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running(line: &str) -> Description {
        let mut description = Description::default();
        description.launch.run = Some(line.to_string());
        description
    }

    #[test]
    fn only_the_files_that_a_target_names_are_hashed() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["kv.py", "notes.py"] {
            std::fs::write(directory.path().join(name), name).unwrap();
        }

        let description = running(&format!("python3 {}/kv.py", directory.path().display()));
        let hashes = hash_target(&description, &Settings::new(), Path::new("/usr/bin/python3"));
        assert_eq!(hashes.into_iter().map(|(name, _)| name).collect::<Vec<_>>(), ["kv.py"]);
    }

    #[test]
    fn a_proto_file_and_its_imports_are_hashed() {
        let directory = tempfile::tempdir().unwrap();
        let file = |name| directory.path().join(name);
        std::fs::write(file("kv.proto"), r#"syntax = "proto3"; import "key.proto";"#).unwrap();
        std::fs::write(file("key.proto"), r#"syntax = "proto3";"#).unwrap();
        let mut description = running("kv");
        description.client.proto = Some(file("kv.proto").display().to_string());

        let hashes = hash_target(&description, &Settings::new(), Path::new("kv"));

        let names: Vec<String> = hashes.into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["key.proto", "kv.proto"]);
    }

    #[test]
    fn a_fingerprint_depends_on_the_command_but_not_on_its_path_or_the_criteria() {
        let of = |description: &Description| fingerprint(description, &Settings::new());
        let first = running("python3 /one/kv.py {data}");

        let mut stricter = running("python3 /another/kv.py {data}");
        stricter.launch.crash.push("PANIC".to_string());
        stricter.admin.progress = Some(true);

        assert_eq!(of(&first), of(&stricter));
        assert_ne!(of(&first), of(&running("python3 /one/kv.py {data} no-sync")));
    }
}
