//! Checks that a recording is complete. A crash image built from an incomplete recording could make
//! a correct store look broken.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};

use super::{Loss, Owner, replay};
use crate::belongs_to_layer;

/// Replays a whole recording into the new directory `scratch`, and compares it byte for byte with
/// the `real` directory. Removes `scratch` afterwards.
///
/// # Errors
///
/// If they differ, which means that a process outside the layer changed a file.
pub fn verify(recording: &Path, real: &Path, scratch: &Path) -> Result<()> {
    let compared = replay(recording, Duration::MAX, Loss::Nothing, scratch)
        .and_then(|()| compare_directories(real, scratch, Path::new("")));
    fs::remove_dir_all(scratch).ok();
    compared
}

fn compare_directories(real: &Path, replayed: &Path, path: &Path) -> Result<()> {
    for name in &names(&real.join(path))? | &names(&replayed.join(path))? {
        let path = path.join(name);
        if belongs_to_layer(&path) {
            continue;
        }

        if !is_same(&real.join(&path), &replayed.join(&path))? {
            bail!("a process outside the node has changed {}", real.join(path).display());
        }
        if fs::symlink_metadata(real.join(&path))?.is_dir() {
            compare_directories(real, replayed, &path)?;
        }
    }
    Ok(())
}

/// Lists a directory, which need not exist.
fn names(directory: &Path) -> io::Result<BTreeSet<OsString>> {
    match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        entries => entries?.map(|entry| Ok(entry?.file_name())).collect(),
    }
}

fn is_same(first: &Path, second: &Path) -> io::Result<bool> {
    let (Ok(one), Ok(other)) = (fs::symlink_metadata(first), fs::symlink_metadata(second)) else {
        return Ok(false);
    };

    if one.file_type() != other.file_type() {
        Ok(false)
    } else if one.is_file() {
        Ok(Owner::from(&one) == Owner::from(&other) && has_same_bytes(first, second)?)
    } else if one.is_symlink() {
        Ok(fs::read_link(first)? == fs::read_link(second)?)
    } else {
        Ok(true)
    }
}

fn has_same_bytes(first: &Path, second: &Path) -> io::Result<bool> {
    let open = |path| File::open(path).map(|file| BufReader::with_capacity(1 << 20, file));
    let (mut first, mut second) = (open(first)?, open(second)?);
    loop {
        let (one, other) = (first.fill_buf()?, second.fill_buf()?);
        let length = one.len().min(other.len());
        if length == 0 || one[..length] != other[..length] {
            return Ok(one.is_empty() && other.is_empty());
        }
        first.consume(length);
        second.consume(length);
    }
}
