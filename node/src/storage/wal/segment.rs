//! A segment: one log file. This module knows nothing about frames or records; [`super`] documents
//! the layout.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::frame::{u32_at, u64_at};
use super::{FORMAT_VERSION, Identity, LogError, MAX_SEGMENT_BYTES, PAGE_BYTES};
use splitbrain_disk::{Disk, File};

const MAGIC: &[u8; 8] = b"SPLITLOG";
/// The number of header bytes that the checksum covers.
const SUMMED: usize = 40;
/// The header offsets for the segment's number and size.
const NUMBER_AT: usize = 24;
const FILE_SIZE_AT: usize = 32;
/// Zeros are written in pieces of this size, to save memory.
const PIECE: u64 = 64 * 1024;

#[derive(Debug)]
pub(super) struct Segment {
    pub(super) number: u64,
    pub(super) bytes: u64,
    pub(super) path: PathBuf,
    pub(super) file: File,
}

impl Segment {
    /// Creates a zero-filled segment under a temporary name, syncs it and renames it, so a file
    /// with a segment's name is always complete. It replaces an existing file, which the caller
    /// knows to be blank.
    pub(super) fn create(
        disk: &Disk,
        dir: &Path,
        identity: Identity,
        number: u64,
        bytes: u64,
    ) -> io::Result<Segment> {
        let path = path_of(dir, number);
        let unfinished = path.with_extension("log.tmp");

        let file = disk.create(&unfinished)?;
        file.write_all_at(&header(identity, number, bytes), 0)?;
        let segment = Segment { number, bytes, path, file };
        segment.zero(PAGE_BYTES, bytes)?;
        segment.file.sync_all()?;

        disk.rename(&unfinished, &segment.path)?;
        disk.sync_dir(dir)?;
        Ok(segment)
    }

    /// Reads the whole segment into `buffer`. Fails if the header is damaged, has another version
    /// or identity, or does not match the file's name and size.
    pub(super) fn open(
        disk: &Disk,
        dir: &Path,
        identity: Identity,
        number: u64,
        buffer: &mut Vec<u8>,
    ) -> Result<Segment, LogError> {
        let path = path_of(dir, number);
        let file = disk.open(&path).map_err(LogError::io("open", &path))?;
        let bytes = file.len().map_err(LogError::io("examine", &path))?;
        if !(PAGE_BYTES..=MAX_SEGMENT_BYTES).contains(&bytes) {
            let expected = format!("a file of {PAGE_BYTES} to {MAX_SEGMENT_BYTES} bytes");
            return Err(damaged(&path, 0, expected, format!("{bytes} bytes")));
        }

        buffer.resize(bytes as usize, 0);
        file.read_exact_at(buffer, 0).map_err(LogError::io("read", &path))?;
        check_header(&path, &buffer[..PAGE_BYTES as usize], identity, number, bytes)?;
        Ok(Segment { number, bytes, path, file })
    }

    pub(super) fn write(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    pub(super) fn zero(&self, from: u64, to: u64) -> io::Result<()> {
        let zeros = vec![0; PIECE.min(to.saturating_sub(from)) as usize];
        let mut at = from;
        while at < to {
            let size = PIECE.min(to - at);
            self.file.write_all_at(&zeros[..size as usize], at)?;
            at += size;
        }
        Ok(())
    }

    /// `fdatasync`.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

/// The suffix of a segment that is still being created.
const UNFINISHED: &str = ".log.tmp";

/// Unfinished segments never hold a record.
pub(super) fn remove_unfinished(disk: &Disk, dir: &Path) -> Result<(), LogError> {
    for entry in fs::read_dir(dir).map_err(LogError::io("list", dir))? {
        let path = entry.map_err(LogError::io("list", dir))?.path();
        if path.to_string_lossy().ends_with(UNFINISHED) {
            disk.remove(&path).map_err(LogError::io("remove", &path))?;
        }
    }
    Ok(())
}

/// The numbers of all finished segments, ascending.
pub(super) fn list(dir: &Path) -> Result<Vec<u64>, LogError> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(dir).map_err(LogError::io("list", dir))? {
        let path = entry.map_err(LogError::io("list", dir))?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if name.ends_with(UNFINISHED) {
            continue;
        }

        if let Some(stem) = name.strip_suffix(".log") {
            match stem.parse() {
                Ok(number) if path_of(dir, number) == path => numbers.push(number),
                _ => return Err(LogError::UnknownFile { path }),
            }
        }
    }

    numbers.sort_unstable();
    Ok(numbers)
}

pub(super) fn damaged(path: &Path, offset: u64, expected: String, got: String) -> LogError {
    LogError::Damaged { path: path.to_owned(), offset, expected, got }
}

pub(super) fn path_of(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:010}.log"))
}

fn header(identity: Identity, number: u64, bytes: u64) -> Vec<u8> {
    let mut page = Vec::with_capacity(PAGE_BYTES as usize);
    page.extend_from_slice(MAGIC);
    page.extend_from_slice(&FORMAT_VERSION.to_le_bytes());
    page.extend_from_slice(&u32::from(identity.node).to_le_bytes());
    page.extend_from_slice(&identity.cluster.to_le_bytes());
    page.extend_from_slice(&number.to_le_bytes());
    page.extend_from_slice(&bytes.to_le_bytes());
    assert_eq!(page.len(), SUMMED);
    page.extend_from_slice(&crc32c::crc32c(&page).to_le_bytes());
    page.resize(PAGE_BYTES as usize, 0);
    page
}

/// Checks that the first page is an intact header with this identity, number and size.
fn check_header(
    path: &Path,
    page: &[u8],
    identity: Identity,
    number: u64,
    bytes: u64,
) -> Result<(), LogError> {
    // Magic and version are checked first, because another version may have another layout.
    if &page[..8] != MAGIC {
        let expected = format!("{:?}", MAGIC.escape_ascii().to_string());
        let got = format!("{:?}", page[..8].escape_ascii().to_string());
        return Err(damaged(path, 0, expected, got));
    }
    check_version(path, page)?;

    let computed = crc32c::crc32c(&page[..SUMMED]);
    let stored = u32_at(page, SUMMED);
    if stored != computed {
        let expected = format!("header checksum {computed:08x}");
        return Err(damaged(path, SUMMED as u64, expected, format!("{stored:08x}")));
    }

    let padding_start = SUMMED + size_of::<u32>();
    if let Some(at) = (padding_start..page.len()).find(|&at| page[at] != 0) {
        let got = format!("{:02x}", page[at]);
        return Err(damaged(path, at as u64, "00 behind the header".into(), got));
    }

    check_identity(path, page, identity)?;
    let fields = [(NUMBER_AT, "segment number", number), (FILE_SIZE_AT, "file size", bytes)];
    for (at, what, expected) in fields {
        let got = u64_at(page, at);
        if got != expected {
            return Err(damaged(path, at as u64, format!("{what} {expected}"), got.to_string()));
        }
    }
    Ok(())
}

/// Checks the format version in a segment or in the file `first`. Their headers start the same way.
pub(super) fn check_version(path: &Path, header: &[u8]) -> Result<(), LogError> {
    let got = u32_at(header, 8);
    if got != FORMAT_VERSION {
        return Err(LogError::Version { path: path.to_owned(), expected: FORMAT_VERSION, got });
    }
    Ok(())
}

/// Checks that a segment or the file `first` belongs to this cluster and this node.
pub(super) fn check_identity(
    path: &Path,
    header: &[u8],
    identity: Identity,
) -> Result<(), LogError> {
    let foreign =
        |what, expected, got| LogError::Foreign { path: path.to_owned(), what, expected, got };

    let cluster = u64_at(header, 16);
    if cluster != identity.cluster {
        return Err(foreign("cluster", identity.cluster, cluster));
    }

    let node = u64::from(u32_at(header, 12));
    if node != u64::from(identity.node) {
        return Err(foreign("node", u64::from(identity.node), node));
    }
    Ok(())
}
