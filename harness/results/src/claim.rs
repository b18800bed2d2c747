//! Recognizes our own result directories.
//!
//! Other users may be able to write to `--out`, so we mark each directory that we create, and only
//! remove things where [`is_ours`] holds.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;

use nix::unistd::geteuid;

use super::nofollow::{Access, Dir};

/// The [lock file](crate::in_use). It contains the harness's process ID.
pub(crate) const RUNNING: &str = "running";

/// The version of [`CLAIM`]. Directories with version 1 were not [sealed](crate::edited::seal).
const CLAIM_VERSION: u32 = 2;

/// The file that marks a directory as created by Splitbrain.
pub const CLAIM: &str = ".splitbrain";

/// The contents of [`CLAIM`]. The inode number distinguishes the original directory from a copy,
/// such as a CI artifact.
fn claim_text(dir: &Dir, version: u32) -> io::Result<String> {
    let inode = dir.as_file().metadata()?.ino();
    Ok(format!("splitbrain results, version {version}, inode {inode}\n"))
}

/// Marks a directory that we just created as ours.
pub fn claim(dir: &Dir) -> io::Result<()> {
    if !is_owned(dir.as_file()) && !dir.list()?.is_empty() {
        return Err(io::Error::other("another user replaced the new directory"));
    }
    dir.write(CLAIM, claim_text(dir, CLAIM_VERSION)?.as_bytes())
}

/// Whether the current user owns a file or directory.
fn is_owned(file: &File) -> bool {
    file.metadata().is_ok_and(|metadata| metadata.uid() == geteuid().as_raw())
}

/// Whether Splitbrain created this exact directory (not a copy), running as the current user.
pub fn is_ours(dir: &Dir) -> bool {
    (1..=CLAIM_VERSION).any(|version| has_claim(dir, version))
}

/// Whether the harness that wrote this directory has sealed it, unless the user had edited it before.
pub(crate) fn expects_seal(dir: &Dir) -> bool {
    has_claim(dir, CLAIM_VERSION) && dir.file(RUNNING, Access::Read).is_err()
}

fn has_claim(dir: &Dir, version: u32) -> bool {
    let Ok(claim) = dir.file(CLAIM, Access::Read) else { return false };
    if !is_owned(dir.as_file()) || !is_owned(&claim) {
        return false;
    }
    claim_text(dir, version).is_ok_and(|wanted| read_prefix(&claim) == Some(wanted))
}

/// Reads only the first 256 bytes, because someone else's file with the same name could be huge.
pub(crate) fn read_prefix(file: &File) -> Option<String> {
    io::read_to_string(file.take(256)).ok()
}
