//! Finds the latest results, with or without the `latest` link.
//!
//! A CI upload may turn that link into a copy or drop it, and some file systems have no symbolic
//! links. Result directories are named after their creation time, so we can do without it.

use std::path::{Path, PathBuf};

use super::directory::{LATEST, SuiteDirectory, created_at};

/// Returns the directory that the user means by `path`. `runs` and a missing `runs/latest` both
/// mean the latest results in `runs`. Any other path is returned unchanged.
pub fn resolve(path: &Path) -> PathBuf {
    let mut resolved = PathBuf::new();
    for name in path {
        let is_link_missing = name == LATEST && !resolved.join(LATEST).is_dir();
        if is_link_missing && let Some(newest) = newest_in(&resolved) {
            resolved = newest;
        } else {
            resolved.push(name);
        }
    }

    if SuiteDirectory::open(&resolved).is_some() {
        return resolved;
    }
    if SuiteDirectory::open(&resolved.join(LATEST)).is_some() {
        return resolved.join(LATEST);
    }
    newest_in(&resolved).unwrap_or(resolved)
}

/// Returns the newest directory in `out` that has a summary.
fn newest_in(out: &Path) -> Option<PathBuf> {
    let entries = std::fs::read_dir(Path::new(".").join(out)).ok()?.flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let results = names.filter(|name| created_at(name).is_some()).map(|name| out.join(name));
    results.filter(|path| SuiteDirectory::open(path).is_some()).max()
}
