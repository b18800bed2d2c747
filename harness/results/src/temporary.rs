//! Copes with a machine that has no usable temporary directory, such as a container with a
//! read-only root.

use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;

use rustix::fs::{MemfdFlags, memfd_create};
use splitbrain_record::Diagnostic;

/// Creates a file without a name, for a command's output. It's in memory if it can't be on disk.
pub fn file() -> io::Result<File> {
    tempfile::tempfile().or_else(|_| Ok(memfd_create("output", MemfdFlags::CLOEXEC)?.into()))
}

/// Explains an `error` from creating or filling something in the temporary directory.
pub fn unusable(error: io::Error) -> Diagnostic {
    let directory = std::env::temp_dir();
    Diagnostic::new(
        format!("cannot use the temporary directory {}: {error}", directory.display()),
        "set TMPDIR to a directory that you can write to",
    )
}

/// Creates a temporary directory that is as private as a run's directory.
pub fn directory() -> Result<tempfile::TempDir, Diagnostic> {
    let mode = Permissions::from_mode(crate::private::directory_mode());
    tempfile::Builder::new().prefix("splitbrain-").permissions(mode).tempdir().map_err(unusable)
}
