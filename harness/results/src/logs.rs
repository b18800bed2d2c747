//! Reads and trims the logs of nodes in bounded memory. A log can be larger than the machine's memory.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate};

use super::nofollow::{self, Access, Dir};

/// The names of the logs in the directory of a node.
pub const LOGS: [&str; 2] = ["stdout.log", "stderr.log"];

/// The most bytes that are read at a time. A longer line is split.
pub const CHUNK: u64 = 4 << 20;

/// The bytes at the end of a log that remain after a pass.
const KEPT: u64 = 16 << 20;

/// How the first line of a trimmed log starts. The number of bytes follows.
const TRIMMED: &str = "[splitbrain removed the first ";

/// Returns `None` for a node that was never started, and so has no log.
fn open_at(log: &Path, offset: u64) -> Option<File> {
    let mut file = nofollow::open(log, Access::Read).ok()?;
    file.seek(SeekFrom::Start(offset)).ok()?;
    Some(file)
}

/// Returns the lines from `offset` on, including an unfinished last one.
pub fn lines(log: &Path, offset: u64) -> impl Iterator<Item = String> + use<> {
    byte_lines(log, offset).map(|line| String::from_utf8_lossy(&line).into_owned())
}

/// Like [`lines`], but leaves the bytes as they are.
pub fn byte_lines(log: &Path, offset: u64) -> impl Iterator<Item = Vec<u8>> + use<> {
    let mut reader = open_at(log, offset).map(BufReader::new);
    std::iter::from_fn(move || {
        let mut line = Vec::new();
        reader.as_mut()?.take(CHUNK).read_until(b'\n', &mut line).ok()?;
        (!line.is_empty()).then_some(line)
    })
}

/// Returns the complete lines within the next [`CHUNK`] from `offset` on.
pub fn next_chunk(log: &Path, offset: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Some(file) = open_at(log, offset) {
        file.take(CHUNK).read_to_end(&mut bytes).ok();
    }

    match memchr::memrchr(b'\n', &bytes) {
        Some(end) => bytes.truncate(end + 1),
        None if bytes.len() as u64 == CHUNK => {}
        None => bytes.clear(),
    }
    bytes
}

/// Returns the start of a foreign text, without secrets or characters that would control a terminal.
pub fn printable(text: &str, characters_max: usize) -> String {
    let masked = super::secret::masked(text);
    masked.chars().take(characters_max).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// Cuts each log in the directory of a stopped node down to its last [`KEPT`] bytes.
pub(super) fn trim(node: &Dir) -> io::Result<()> {
    LOGS.iter().try_for_each(|log| trim_to(node, log, KEPT))
}

/// Cuts a finished log in `directory` down to its last `kept` bytes.
pub fn trim_file(directory: &Path, log: &str, kept: u64) -> io::Result<()> {
    trim_to(&Dir::open(directory)?, log, kept)
}

fn trim_to(directory: &Dir, log: &str, kept: u64) -> io::Result<()> {
    let Ok(mut file) = directory.file(log, Access::Read) else { return Ok(()) };
    let excess = file.metadata()?.len().saturating_sub(kept);
    if excess == 0 {
        return Ok(());
    }

    file.seek(SeekFrom::Start(excess))?;
    directory.replace(Path::new(log), |mut trimmed| {
        writeln!(trimmed, "{TRIMMED}{excess} bytes of this log]")?;
        io::copy(&mut file, &mut trimmed).map(drop)
    })
}

/// Returns how many bytes were removed from the log that begins with `start`, if any were.
pub(super) fn trimmed_bytes(start: &[u8]) -> Option<u64> {
    String::from_utf8_lossy(start).strip_prefix(TRIMMED)?.split(' ').next()?.parse().ok()
}

/// Frees the disk space of all but the last `kept` bytes of a log that is still being written.
pub fn free_start(log: &Path, kept: u64) -> io::Result<()> {
    let excess = log.metadata()?.len().saturating_sub(kept);
    if excess > 0 {
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        fallocate(nofollow::open(log, Access::Update)?, flags, 0, excess)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt as _;

    use super::*;

    #[test]
    fn a_huge_log_is_read_in_chunks_and_trimmed_to_its_end() {
        let node = tempfile::tempdir().unwrap();
        let log = node.path().join(LOGS[0]);
        File::create(&log).unwrap().write_all_at(b"end\nFATAL", KEPT + CHUNK).unwrap();

        assert!(lines(&log, 0).all(|line| line.len() as u64 <= CHUNK));
        assert_eq!(next_chunk(&log, 0).len() as u64, CHUNK);
        assert_eq!(next_chunk(&log, KEPT + CHUNK), b"end\n");
        assert_eq!(next_chunk(&log, KEPT + CHUNK + 4), b"");

        trim(&Dir::trusted(node.path()).unwrap()).unwrap();
        assert!(log.metadata().unwrap().len() < KEPT + 100);
        assert_eq!(lines(&log, 0).last().unwrap(), "FATAL");
    }
}
