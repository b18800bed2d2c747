//! The file where a node saves its log. Each line holds a checksum followed by one entry as JSON.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use super::replica::Entry;

pub(super) struct LogFile {
    file: File,
    syncs: bool,
}

impl LogFile {
    /// Opens the log file in `directory`, and returns it with its entries, or with `None` if the
    /// file is new.
    ///
    /// A damaged line ends the log. That is safe on a follower, which fetches the rest again.
    pub(super) fn open(directory: &Path, syncs: bool) -> io::Result<(LogFile, Option<Vec<Entry>>)> {
        fs::create_dir_all(directory)?;
        let path = directory.join("log");
        let existed = path.exists();
        let mut file = File::options().create(true).read(true).append(true).open(path)?;
        File::open(directory)?.sync_all()?;

        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let mut entries = Vec::new();
        let mut valid_length = 0;
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            let Some(entry) = decode(line) else { break };
            entries.push(entry);
            valid_length += line.len() as u64;
        }

        file.set_len(valid_length)?;
        Ok((LogFile { file, syncs }, existed.then_some(entries)))
    }

    pub(super) fn append(&mut self, entries: &[Entry]) -> io::Result<()> {
        let mut lines = Vec::new();
        for entry in entries {
            let json = serde_json::to_string(entry)?;
            writeln!(lines, "{} {json}", crc32c::crc32c(json.as_bytes()))?;
        }

        self.file.write_all(&lines)?;
        if self.syncs { self.file.sync_data() } else { Ok(()) }
    }
}

fn decode(line: &[u8]) -> Option<Entry> {
    let (checksum, json) = str::from_utf8(line).ok()?.strip_suffix('\n')?.split_once(' ')?;
    if checksum.parse() != Ok(crc32c::crc32c(json.as_bytes())) {
        return None;
    }
    serde_json::from_str(json).ok()
}
