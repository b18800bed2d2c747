//! Chooses which byte in a node's data `disk-flip` and `disk-truncate` damage.
//!
//! We don't know the file formats, but want to hit data that matters. Zeros may be preallocated
//! space, and the last bytes may be a torn write that the store is right to discard. So we take the
//! file with the most non-zero bytes, and pick from the first half of those bytes.
//!
//! For example, in a 64 MB log with 10 kB of entries followed by zeros, we pick a byte from roughly
//! the first 5 kB.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use splitbrain_history::operation::NodeId;
use splitbrain_targets::description::FilePattern;
use splitbrain_testbed::{DataDir, FileName};
use tokio::task::spawn_blocking;

use crate::FaultContext;

/// How many consecutive digits we treat as a decimal number. Shorter runs occur by chance in
/// lengths and checksums; three digits do so at only one offset in 15,000.
const DIGITS: usize = 3;

/// The number of bytes that are compared at once.
pub(super) const BLOCK: usize = 4096;

/// The kind of byte that may be damaged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ByteKind {
    /// Any non-zero byte.
    #[default]
    Any,
    /// A digit in a decimal number.
    Digits,
}

impl ByteKind {
    /// Finds all bytes of this kind in `contents`, and returns a random offset from the first half
    /// of them.
    fn pick(self, contents: &[u8], random: u64) -> Option<usize> {
        let mut offsets = Vec::new();
        match self {
            ByteKind::Any => offsets.extend((0..contents.len()).filter(|at| contents[*at] != 0)),
            ByteKind::Digits => {
                let mut start = 0;
                for run in contents.split(|byte| !byte.is_ascii_digit()) {
                    if run.len() >= DIGITS {
                        offsets.extend(start..start + run.len());
                    }
                    start += run.len() + 1;
                }
            }
        }

        let first_half = offsets.len().div_ceil(2);
        let index = random.checked_rem(first_half as u64)?;
        Some(offsets[index as usize])
    }
}

/// A data file's contents in memory. Its methods are slow, so we run them on a blocking thread.
struct DataFile {
    name: FileName,
    /// The contents, without blocks of zeros at the end.
    contents: Vec<u8>,
    non_zero_bytes: usize,
}

impl DataFile {
    fn new(name: FileName, mut contents: Vec<u8>) -> DataFile {
        // Stores preallocate many megabytes. Skip them a block at a time, which is fast even in
        // debug builds.
        while contents.ends_with(&[0; BLOCK]) {
            contents.truncate(contents.len() - BLOCK);
        }
        let non_zero_bytes = contents.iter().filter(|byte| **byte != 0).count();
        DataFile { name, contents, non_zero_bytes }
    }

    fn pick_byte(self, kind: ByteKind, random: u64) -> Option<StoredByte> {
        let offset = kind.pick(&self.contents, random)?;
        Some(StoredByte { file: self.name, offset: offset as u64, value: self.contents[offset] })
    }
}

/// A byte in a data file, with its original value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredByte {
    pub file: FileName,
    pub offset: u64,
    pub value: u8,
}

impl StoredByte {
    /// Chooses a byte of this `kind` in `node`'s data, for a fault to damage. Among the files that
    /// match `pattern`, we take the one with the most non-zero bytes, since stores preallocate
    /// files with zeros. Returns `None` if that file has fewer than `minimum` non-zero bytes, or no
    /// byte of this kind.
    pub(crate) async fn choose(
        ctx: &FaultContext<'_>,
        node: NodeId,
        pattern: Option<&FilePattern>,
        minimum: usize,
        kind: ByteKind,
        random: u64,
    ) -> anyhow::Result<Option<StoredByte>> {
        let names = ctx.list_data(node, DataDir::Live).await?.unwrap_or_default().files;

        let mut fullest: Option<DataFile> = None;
        for name in names.into_iter().filter(|name| name.matches(pattern)) {
            // We killed the node for this fault, but if it is still running, it may have deleted
            // the file.
            let Some(contents) = ctx.read_data(node, DataDir::Live, &name).await? else {
                continue;
            };
            let file = spawn_blocking(move || DataFile::new(name, contents)).await?;
            let count = file.non_zero_bytes;
            let is_fullest = fullest.as_ref().is_none_or(|best| count > best.non_zero_bytes);
            if count >= minimum && is_fullest {
                fullest = Some(file);
            }
        }

        let Some(file) = fullest else { return Ok(None) };
        Ok(spawn_blocking(move || file.pick_byte(kind, random)).await?)
    }

    /// Returns whether the byte has its original value.
    pub(crate) async fn is_intact(&self, ctx: &FaultContext<'_>, node: NodeId) -> bool {
        let contents = ctx.read_data(node, DataDir::Live, &self.file).await.ok().flatten();
        contents.is_some_and(|contents| contents.get(self.offset as usize) == Some(&self.value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_byte_is_in_the_first_half_of_the_non_zero_bytes() {
        let mut log = vec![0; 50_000];
        assert_eq!(ByteKind::Any.pick(&log, 1), None);
        log[4096..6096].fill(9);
        for random in [0, 1, 999, 1000, u64::MAX] {
            assert!((4096..5096).contains(&ByteKind::Any.pick(&log, random).unwrap()), "{random}");
        }
    }

    #[test]
    fn a_digit_is_part_of_a_decimal_number() {
        let mut log = vec![200; 2000];
        log[100..102].copy_from_slice(b"17");
        assert_eq!(ByteKind::Digits.pick(&log, 1), None);
        log[300..305].copy_from_slice(b"12345");
        log[900..903].copy_from_slice(b"678");
        for random in 0..20 {
            assert!((300..304).contains(&ByteKind::Digits.pick(&log, random).unwrap()), "{random}");
        }
    }
}
