//! Guards what users keep or depend on: their stored results, and the names in the documentation.

mod formats;
mod names;
mod releases;
mod shape;

use std::path::{Path, PathBuf};

/// Returns the path of a file in this directory.
fn file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("harness/tests/stored").join(name)
}

/// Returns whether the developer asked for the expected files to be brought up to date.
fn is_updating() -> bool {
    std::env::var_os("SPLITBRAIN_UPDATE_CASES").is_some()
}
