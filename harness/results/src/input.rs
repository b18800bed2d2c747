//! Opens the files that a command reads, which someone else may have prepared.
//!
//! An archive can hold a FIFO named `events.jsonl`, and a pull request a suite that links to
//! `/dev/zero`. Reading either would never end, so we only accept regular files.

use std::fs::File;
use std::io;
use std::path::Path;

/// The paths of our own descriptors, which a shell passes for `<(command)`.
const DESCRIPTORS: [&str; 3] = ["/dev/stdin", "/dev/fd", "/proc/self/fd"];

/// Opens a regular file, or a pipe that the user gave us as a descriptor. Follows links.
pub fn open(path: &Path) -> io::Result<File> {
    let is_descriptor = DESCRIPTORS
        .iter()
        .any(|known| path == Path::new(known) || path.parent() == Some(Path::new(known)));
    // Look first: opening a FIFO blocks, and opening a device can have an effect.
    let metadata = std::fs::metadata(path)?;
    if metadata.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    if !metadata.is_file() && !is_descriptor {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "it is not a regular file"));
    }
    File::open(path)
}

/// Reads the whole file that [`open`] opens. If it isn't UTF-8, the error names the line.
pub fn read_to_string(path: &Path) -> io::Result<String> {
    let mut bytes = Vec::new();
    io::Read::read_to_end(&mut open(path)?, &mut bytes)?;

    String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = memchr::memchr_iter(b'\n', valid).count() + 1;
        io::Error::new(io::ErrorKind::InvalidData, format!("line {line} is not valid UTF-8"))
    })
}
