//! Lists the targets, suites and store pages that ship with the project.

use std::fs;
use std::path::{Path, PathBuf};

use splitbrain_targets::description::Description;
use splitbrain_targets::{KnownTargets, kinds_of};

use crate::support::program;

/// Returns the targets that the program under test knows.
pub(crate) fn kinds() -> KnownTargets {
    let kinds = kinds_of(Path::new(program::PATH)).unwrap();
    // The `check` command would run this test binary.
    let without_check = |mut kind: Description| {
        kind.general.check = None;
        kind
    };
    kinds.iter().cloned().map(without_check).collect()
}

pub(crate) fn suites() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("workloads/suites")
}

/// Returns all files below a directory.
pub(crate) fn files_in(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

/// Returns the suites for the built-in store and for all other stores.
pub(crate) fn suite_files() -> Vec<PathBuf> {
    let is_suite = |path: &PathBuf| {
        path.extension().is_some_and(|extension| extension == "yaml")
            && fs::read_to_string(path).unwrap().lines().any(|line| line.starts_with("suite:"))
    };
    files_in(&suites())
        .into_iter()
        .chain(files_in(&suites().join("../stores")))
        .filter(is_suite)
        .collect()
}
