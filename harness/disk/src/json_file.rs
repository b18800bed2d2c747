//! Reads `DIR/orders` and `DIR/report`, which are JSON files with a version.

use std::fs;
use std::io;
use std::path::Path;

use serde::de::DeserializeOwned;

/// Returns the default if there is no file. Fails with `InvalidData` if it is malformed.
pub(super) fn read_or_default<T: DeserializeOwned + Default>(path: &Path) -> io::Result<T> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(T::default()),
        Err(error) => return Err(error),
    };
    serde_json::from_slice(&bytes).map_err(|error| invalid_data(path, &error.to_string()))
}

pub(super) fn check_version(path: &Path, expected: u32, got: u32) -> io::Result<()> {
    if got != expected {
        return Err(invalid_data(path, &format!("expected version {expected}, got {got}")));
    }
    Ok(())
}

pub(super) fn invalid_data(path: &Path, why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{}: {why}", path.display()))
}
