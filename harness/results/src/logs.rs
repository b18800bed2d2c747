//! Reads and trims node logs in bounded memory, since a log can be larger than the machine's RAM.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::Path;

use rustix::fs::{SeekFrom as Region, seek};
use rustix::io::Errno;

use super::nofollow::{self, Access, Dir};

/// The log file names in a node's directory.
pub const LOGS: [&str; 2] = ["stdout.log", "stderr.log"];

/// The maximum number of bytes to read at a time. Longer lines are split.
pub const CHUNK: u64 = 4 << 20;

/// How many trailing bytes of a log we keep.
pub const KEPT: u64 = 16 << 20;

/// The prefix that marks a trimmed log's first line. It's followed by the number of bytes removed.
const TRIMMED: &str = "[splitbrain removed the first ";

/// The prefix of the line that replaces a later part of a log. It's followed by the offset at which the
/// original log continues.
const GAP: &str = "[splitbrain removed a part of this log, up to byte ";

/// Returns `None` for a node that was never started, and so has no log.
fn open_at(log: &Path, offset: u64) -> Option<File> {
    let mut file = nofollow::open(log, Access::Read).ok()?;
    file.seek(SeekFrom::Start(offset)).ok()?;
    Some(file)
}

/// Returns the lines starting at `offset`, including an incomplete last line.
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

/// Returns the complete lines in the [`CHUNK`] that starts at `offset`.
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

/// Makes untrusted text safe to print: masks secrets, truncates it, and blanks out terminal control
/// characters.
pub fn printable(text: &str, characters_max: usize) -> String {
    let masked = super::secret::masked(text);
    masked.chars().take(characters_max).map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// Trims a finished log in `directory` to its last `kept` bytes, and replaces each hole that its
/// [cap](crate::log_cap) has left with a line that says so.
pub fn trim_file(directory: &Path, log: &str, kept: u64) -> io::Result<()> {
    trim(&Dir::open(directory)?, log, kept)
}

/// Like [`trim_file`], for a directory that's already open.
pub(super) fn trim(directory: &Dir, log: &str, kept: u64) -> io::Result<()> {
    let Ok(mut file) = directory.file(log, Access::Read) else { return Ok(()) };
    let length = file.metadata()?.len();
    let mut offset = length.saturating_sub(kept);
    if length == 0 || (offset == 0 && seek(&file, Region::Hole(0))? == length) {
        return Ok(());
    }

    directory.replace(Path::new(log), |mut trimmed| {
        let mut is_first = true;
        loop {
            let start = match seek(&file, Region::Data(offset)) {
                Err(Errno::NXIO) => return Ok(()),
                start => start?,
            };
            if !std::mem::take(&mut is_first) {
                writeln!(trimmed, "\n{GAP}{start}]")?;
            } else if start > 0 {
                writeln!(trimmed, "{TRIMMED}{start} bytes of this log]")?;
            }

            offset = seek(&file, Region::Hole(start))?;
            file.seek(SeekFrom::Start(start))?;
            io::copy(&mut (&file).take(offset - start), &mut trimmed)?;
        }
    })
}

/// Given a log's first bytes in `start`, returns how many bytes were trimmed from it, if any.
pub(super) fn trimmed_bytes(start: &[u8]) -> Option<u64> {
    String::from_utf8_lossy(start).strip_prefix(TRIMMED)?.split(' ').next()?.parse().ok()
}

/// If `line` replaces a later part of a log, returns the next line's offset in the original log.
pub(super) fn offset_after_gap(line: &[u8]) -> Option<u64> {
    let number = line.strip_prefix(GAP.as_bytes())?.strip_suffix(b"]\n")?;
    str::from_utf8(number).ok()?.parse().ok()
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

        trim_file(node.path(), LOGS[0], KEPT).unwrap();
        assert!(log.metadata().unwrap().len() < KEPT + 100);
        assert_eq!(lines(&log, 0).last().unwrap(), "FATAL");
    }
}
