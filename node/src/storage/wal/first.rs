//! The file `first`, which names the first segment after older ones were purged.
//!
//! We write it before deleting the segments. [`super`] documents its layout.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::frame::{u32_at, u64_at};
use super::segment::{check_identity, check_version, damaged};
use super::{FORMAT_VERSION, Identity, LogError};
use splitbrain_disk::Disk;

const MAGIC: &[u8; 8] = b"SPLITFST";
/// The number of bytes that the checksum covers.
const SUMMED: usize = 40;
/// The file's size: the checksummed bytes, plus the checksum.
const FILE_BYTES: usize = SUMMED + 4;
/// The file offsets for [`FirstSegment`]'s fields.
pub(super) const SEGMENT_AT: usize = 24;
const SEQUENCE_AT: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FirstSegment {
    pub(super) segment: u64,
    /// The last purged frame's sequence number.
    pub(super) sequence: u64,
}

impl FirstSegment {
    /// A log that was never purged.
    pub(super) const WHOLE: FirstSegment = FirstSegment { segment: 1, sequence: 0 };

    /// Replaces the file atomically.
    pub(super) fn write(self, disk: &Disk, dir: &Path, identity: Identity) -> io::Result<()> {
        disk.replace(&path_in(dir), &[&self.encode(identity)])
    }

    /// Reads and checks the file `first` in `dir`. A missing file means that nothing was purged.
    pub(super) fn read(dir: &Path, identity: Identity) -> Result<FirstSegment, LogError> {
        let path = path_in(dir);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(FirstSegment::WHOLE);
            }
            Err(error) => return Err(LogError::io("read", path)(error)),
        };

        if bytes.len() != FILE_BYTES || &bytes[..8] != MAGIC {
            let got = format!("{} bytes", bytes.len());
            return Err(damaged(&path, 0, format!("{FILE_BYTES} bytes of a log's begin"), got));
        }
        check_version(&path, &bytes)?;

        let computed = crc32c::crc32c(&bytes[..SUMMED]);
        let stored = u32_at(&bytes, SUMMED);
        if stored != computed {
            let expected = format!("checksum {computed:08x}");
            return Err(damaged(&path, SUMMED as u64, expected, format!("{stored:08x}")));
        }

        check_identity(&path, &bytes, identity)?;
        Ok(FirstSegment {
            segment: u64_at(&bytes, SEGMENT_AT),
            sequence: u64_at(&bytes, SEQUENCE_AT),
        })
    }

    fn encode(self, identity: Identity) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.extend_from_slice(&FORMAT_VERSION.to_le_bytes());
        bytes.extend_from_slice(&u32::from(identity.node).to_le_bytes());
        bytes.extend_from_slice(&identity.cluster.to_le_bytes());
        bytes.extend_from_slice(&self.segment.to_le_bytes());
        bytes.extend_from_slice(&self.sequence.to_le_bytes());
        assert_eq!(bytes.len(), SUMMED);
        bytes.extend_from_slice(&crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }
}

pub(super) fn path_in(dir: &Path) -> PathBuf {
    dir.join("first")
}
