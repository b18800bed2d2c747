//! Reads only the parts of a file that hold data. Some stores preallocate large logs and truncate
//! them at every start, and we don't want to copy all those zeros into the undo journal.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

/// A block of zeros, as long as the longest extent.
static ZEROS: [u8; 1 << 16] = [0; 1 << 16];

/// Consecutive bytes of a file, not all zero.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub(super) struct Extent {
    pub(super) at: u64,
    pub(super) bytes: Vec<u8>,
}

/// Returns the extents in `range`, which must lie within the file; `None` if they exceed `limit` bytes.
pub(super) fn read(
    file: &File,
    mut range: Range<u64>,
    limit: u64,
) -> io::Result<Option<Vec<Extent>>> {
    let mut extents = Vec::new();
    while !range.is_empty() {
        let at = match seek(file, SeekFrom::Data(range.start)) {
            Err(Errno::NXIO) => break,
            found => found?.min(range.end),
        };

        let mut bytes = vec![0; (range.end - at).min(ZEROS.len() as u64) as usize];
        file.read_exact_at(&mut bytes, at)?;
        range.start = at + bytes.len() as u64;

        if !is_zeros(&bytes) {
            extents.push(Extent { at, bytes });
        }
        if (extents.len() * ZEROS.len()) as u64 > limit {
            return Ok(None);
        }
    }
    Ok(Some(extents))
}

/// Returns whether all bytes are zero.
pub fn is_zeros(bytes: &[u8]) -> bool {
    bytes.chunks(ZEROS.len()).all(|chunk| *chunk == ZEROS[..chunk.len()])
}
