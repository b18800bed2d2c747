//! Finds or hides the stores that are installed on this machine.

use std::path::{Path, PathBuf};
use std::process::Command;

use splitbrain_targets::installed::Package;

/// Returns the etcd binary that `splitbrain install` unpacked, falling back to `PATH`.
pub(crate) fn etcd() -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut on_path = std::env::split_paths(&path).map(|directory| directory.join("etcd"));
    Package::parse("etcd").program().or_else(|| on_path.find(|program| program.is_file()))
}

/// Gives a command an empty data directory below `directory`, so that it finds no installed store.
pub(crate) fn without_installed_stores(command: &mut Command, directory: &Path) {
    command
        .env("XDG_DATA_HOME", directory.join("data"))
        .env("XDG_DATA_DIRS", directory.join("none"));
}
