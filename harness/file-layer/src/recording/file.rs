//! The recording file format.
//!
//! ```text
//!  0  "SPLITREC"   8  version u32 little-endian
//! 12  frames: entry length u32, data length u32; the entry in postcard; the data
//! ```
//!
//! We omit the data if a write is all zeros, because many stores fill a new log with zeros.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom};
use std::path::Path;
use std::time::Duration;

use super::{Change, Entry};

pub(super) const HEADER: &[u8; 12] = b"SPLITREC\x02\0\0\0";

/// The maximum length of an entry or its data. No entry is this large, and neither is a single FUSE
/// write.
const PART_MAX: u32 = 32 << 20;

/// Encodes an entry as a frame. `bytes` is the data, if the entry is a write.
pub(super) fn encode(entry: &Entry, bytes: &[u8]) -> Vec<u8> {
    let entry = postcard::to_allocvec(entry).expect("plain data encodes");
    let bytes = if splitbrain_disk::is_zeros(bytes) { &[] } else { bytes };
    let lengths = [entry.len(), bytes.len()].map(|length| (length as u32).to_le_bytes());
    [&lengths[0], &lengths[1], &entry[..], bytes].concat()
}

/// Writes a made-up recording, for tests. Each change comes with its data, and change N happens at
/// N + 1 seconds.
pub fn write(path: &Path, changes: impl IntoIterator<Item = (Change, Vec<u8>)>) -> io::Result<()> {
    let mut frames = HEADER.to_vec();
    for (seconds, (change, bytes)) in (1..).zip(changes) {
        frames.extend(encode(
            &Entry { at: Duration::from_secs(seconds), change, modified: None },
            &bytes,
        ));
    }
    std::fs::write(path, frames)
}

/// Reads a recording from its start, in constant memory.
pub struct Reader {
    file: BufReader<File>,
    /// How many data bytes in the latest frame we haven't read yet.
    unread: u32,
    /// The offset of the next frame.
    position: u64,
}

impl Reader {
    /// Opens a recording. Fails with `InvalidData` if the file is in a different format.
    pub fn open(path: &Path) -> io::Result<Reader> {
        let mut file = BufReader::with_capacity(64 << 10, File::open(path)?);
        let mut header = [0; HEADER.len()];
        file.read_exact(&mut header)?;
        if header != *HEADER {
            return Err(invalid("it is not a recording of this version"));
        }
        Ok(Reader { file, unread: 0, position: HEADER.len() as u64 })
    }

    /// Returns the offset of the next entry.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Continues at an offset that [`Reader::position`] returned.
    pub(super) fn seek(&mut self, position: u64) -> io::Result<()> {
        self.unread = 0;
        self.position = self.file.seek(SeekFrom::Start(position))?;
        Ok(())
    }

    /// Returns the next entry, or `None` at the end. Fails if the file ends within an entry.
    pub fn next_entry(&mut self) -> io::Result<Option<Entry>> {
        self.file.seek_relative(std::mem::take(&mut self.unread).into())?;
        if self.file.fill_buf()?.is_empty() {
            return Ok(None);
        }

        let mut entry = vec![0; self.length()? as usize];
        self.unread = self.length()?;
        self.file.read_exact(&mut entry)?;
        self.position += 8 + entry.len() as u64 + u64::from(self.unread);
        postcard::from_bytes(&entry).map(Some).map_err(|_| invalid("an entry is damaged"))
    }

    /// Returns the data of the write that we just read, and its offset in the recording, unless it
    /// was omitted.
    pub(super) fn bytes(&mut self, length: u32) -> io::Result<(Vec<u8>, Option<u64>)> {
        let mut bytes = vec![0; length as usize];
        if std::mem::take(&mut self.unread) == 0 {
            return Ok((bytes, None));
        }

        self.file.read_exact(&mut bytes)?;
        Ok((bytes, Some(self.position - u64::from(length))))
    }

    fn length(&mut self) -> io::Result<u32> {
        let mut bytes = [0; 4];
        self.file.read_exact(&mut bytes)?;
        let length = u32::from_le_bytes(bytes);
        if length <= PART_MAX { Ok(length) } else { Err(invalid("an entry is too long")) }
    }
}

pub(super) fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}
