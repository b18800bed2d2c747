//! The one definition of "the same store", for a suite, `merge`, `--resume` and `--prove`: the same
//! resolved target and version, and the same contents in the program files that its processes opened.
//!
//! Two runs may open different files, as when only one of them restarts a node. So a file that only one
//! run opened makes no difference, unless it has taken another program's place.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::{RunRecord, TargetRecord};

/// A program file that was opened during a run.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LoadedFile {
    /// A name that is the same on every machine, such as `app/log.py`.
    pub name: String,
    /// The SHA-256 of its contents, in hexadecimal.
    pub sha256: String,
    /// Where it was, so that `--resume` can look at it again.
    pub path: Option<String>,
    /// Whether we only saw it being opened. If not, a node's process was executing it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_module: bool,
}

/// The store that a run tested.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Store {
    /// The target's [fingerprint](TargetRecord::fingerprint), if it was recorded.
    pub target: Option<String>,
    /// The version that the store reported.
    pub version: Option<String>,
    /// The files that the target names, and the files that were opened.
    pub files: BTreeSet<LoadedFile>,
}

impl Store {
    /// Returns the store before it has run, when we only know the files that its target names.
    pub fn named_by(target: &TargetRecord) -> Store {
        let program = ("program".to_string(), target.binary.clone());
        let named = target.inputs.iter().cloned().chain([program]);
        let file = |(name, sha256)| LoadedFile { name, sha256, path: None, is_module: false };
        let version = Some(target.version.clone());
        Store { target: target.fingerprint.clone(), version, files: named.map(file).collect() }
    }

    /// Describes a difference between two stores. Returns `None` if they are the same.
    pub fn difference(&self, other: &Store) -> Option<String> {
        if let (Some(ours), Some(theirs)) = (&self.target, &other.target)
            && ours != theirs
        {
            return Some("the target differs".to_string());
        }

        if let (Some(ours), Some(theirs)) = (&self.version, &other.version)
            && ours != theirs
        {
            return Some(format!("the version is {ours} in one, and {theirs} in the other"));
        }

        let edited = self.edited(other, |file| Some(&file.name));
        let replaced = || other.extra_program(self).and(self.extra_program(other));
        edited.or_else(replaced).map(differs).or_else(|| self.edited_in_place(other))
    }

    /// Describes a file that had other contents at the same path. No setting explains that.
    fn edited_in_place(&self, other: &Store) -> Option<String> {
        self.edited(other, |file| file.path.as_ref()).map(differs)
    }

    /// Returns a file that both stores have under the same `key`, with different contents.
    fn edited(&self, other: &Store, key: fn(&LoadedFile) -> Option<&String>) -> Option<&str> {
        let (ours, theirs) = (self.hashes_by(key), other.hashes_by(key));
        let is_edited = |key: &String| {
            theirs.get(key).is_some_and(|theirs| {
                !theirs.is_subset(&ours[key]) && !theirs.is_superset(&ours[key])
            })
        };
        self.files.iter().find(|file| key(file).is_some_and(is_edited)).map(|file| &*file.name)
    }

    /// Files in different directories may have the same name.
    fn hashes_by(
        &self,
        key: fn(&LoadedFile) -> Option<&String>,
    ) -> BTreeMap<&String, BTreeSet<&String>> {
        let mut hashes: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for file in &self.files {
            if let Some(key) = key(file) {
                hashes.entry(key).or_default().insert(&file.sha256);
            }
        }
        hashes
    }

    /// Returns a program that `other` lacks under any name. A copy of a program is the same program.
    fn extra_program(&self, other: &Store) -> Option<&str> {
        let is_shared = |file: &LoadedFile| other.programs().any(|it| it.sha256 == file.sha256);
        self.programs().find(|file| !is_shared(file)).map(|file| &*file.name)
    }

    fn programs(&self) -> impl Iterator<Item = &LoadedFile> {
        self.files.iter().filter(|file| !file.is_module)
    }
}

fn differs(file: &str) -> String {
    format!("the file {file} differs")
}

impl RunRecord {
    /// Returns the store that the run tested.
    pub fn store(&self) -> Store {
        let mut store = Store::named_by(&self.target);
        store.files.extend(self.workloads().flat_map(|workload| workload.loaded.iter().cloned()));
        store
    }
}

/// Describes how a target's store differs between two sets of runs. Returns `None` if it doesn't.
pub fn changed_store(first: &[RunRecord], second: &[RunRecord]) -> Option<String> {
    let stores = |runs: &[RunRecord]| -> BTreeSet<_> {
        let store = |run: &RunRecord| {
            let TargetRecord { name, settings, .. } = &run.target;
            ((name.clone(), settings.clone(), Store::named_by(&run.target)), run.store())
        };
        runs.iter().map(store).collect()
    };

    let theirs = stores(second);
    stores(first).iter().find_map(|(target, ours)| {
        theirs.iter().find_map(|(other, theirs)| {
            if other == target { ours.difference(theirs) } else { ours.edited_in_place(theirs) }
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each file is written `NAME=HASH`, and a module's name begins with `+`.
    fn store(files: &str) -> Store {
        let file = |text: &str| {
            let (name, sha256) = text.trim_start_matches('+').split_once('=').unwrap();
            let is_module = text.starts_with('+');
            LoadedFile { name: name.into(), sha256: sha256.into(), path: None, is_module }
        };
        Store {
            target: Some("t".into()),
            version: None,
            files: files.split(' ').map(file).collect(),
        }
    }

    #[test]
    fn only_an_edited_or_replaced_file_makes_another_store() {
        let differs = |files| store("kv.py=1 +log.py=2").difference(&store(files));

        assert_eq!(differs("kv.py=1"), None);
        assert_eq!(differs("kv.py=1 +log.py=2 +notes.py=3"), None);
        assert_eq!(differs("copy.py=1 +log.py=2"), None);
        assert_eq!(differs("kv.py=1 +log.py=3").unwrap(), "the file log.py differs");
        assert_eq!(differs("old.py=3 +kv.py=1 +log.py=2").unwrap(), "the file kv.py differs");
    }

    #[test]
    fn another_target_makes_another_store() {
        let edited = Store { target: Some("u".into()), ..store("kv.py=1") };
        assert_eq!(store("kv.py=1").difference(&edited).unwrap(), "the target differs");
    }
}
