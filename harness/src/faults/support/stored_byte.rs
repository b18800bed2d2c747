//! One byte in the data of a node that is down: where there is one whose change must be noticed, what
//! it is, and how it is changed. Used by the faults that damage files.
//!
//! Nothing is known of what stands in the files. Zeros may be space that was prepared and never
//! used, and the last bytes that were written may be half of a write, which a store rightly cuts. So
//! the byte is drawn from the first half of those that are not zero, in the file that has most of
//! them.

use std::fs;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::results::nofollow::Dir;
use crate::results::sparse::open_unshared;
use crate::store::files::{FilePattern, files_of};

/// With fewer bytes than this a half of a log is still being written.
pub(crate) const LEAST: usize = 1024;

/// Which bytes of a file may be drawn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Bytes {
    /// All that are not zero.
    #[default]
    Any,
    /// Digits of written numbers.
    Digits,
}

/// Digits in a row that are taken for a written number. Fewer turn up by chance in lengths and
/// checksums: three do at one place in fifteen thousand.
const DIGITS: usize = 3;

impl Bytes {
    /// The places of such bytes, in order.
    fn places(self, bytes: &[u8]) -> Vec<usize> {
        match self {
            Bytes::Any => (0..bytes.len()).filter(|at| bytes[*at] != 0).collect(),
            Bytes::Digits => {
                let mut places = Vec::new();
                let mut from = 0;
                for run in bytes.split(|byte| !byte.is_ascii_digit()) {
                    if run.len() >= DIGITS {
                        places.extend(from..from + run.len());
                    }
                    from += run.len() + 1;
                }
                places
            }
        }
    }
}

/// A place in a file and what stood there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredByte {
    /// The file, from the data directory on.
    pub(crate) file: PathBuf,
    /// Where in it.
    pub(crate) at: u64,
    /// The byte.
    pub(crate) byte: u8,
}

impl StoredByte {
    /// Chooses a byte of a data directory, or of some files in it; `draw` decides which. `None` when none of
    /// them has `least` bytes that are not zero.
    ///
    /// # Errors
    ///
    /// When a file cannot be read.
    pub(crate) fn find(
        data: &Path,
        draw: u64,
        of: Bytes,
        (pattern, least): (Option<&FilePattern>, usize),
    ) -> io::Result<Option<StoredByte>> {
        let mut most: Option<(usize, PathBuf, Vec<u8>)> = None;
        for file in files_of(data, pattern)? {
            let bytes = match fs::read(data.join(&file)) {
                // A node that is still up, since its kill failed, removes files that it needs no more.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                bytes => bytes?,
            };
            let count = bytes.iter().filter(|byte| **byte != 0).count();
            if most.as_ref().is_none_or(|(most, ..)| count > *most) {
                most = Some((count, file, bytes));
            }
        }
        let Some((_, file, bytes)) = most.filter(|(count, ..)| *count >= least) else {
            return Ok(None);
        };
        let places = of.places(&bytes);
        let first_half = &places[..places.len().div_ceil(2)];
        if first_half.is_empty() {
            return Ok(None);
        }
        let at = first_half[(draw % first_half.len() as u64) as usize];
        Ok(Some(StoredByte { file, at: at as u64, byte: bytes[at] }))
    }

    /// What stands there now; `None` when the place is gone.
    pub(crate) fn read(&self, data: &Path) -> Option<u8> {
        let mut byte = [0];
        let file = fs::File::open(data.join(&self.file)).ok()?;
        file.read_exact_at(&mut byte, self.at).ok()?;
        Some(byte[0])
    }

    /// Puts another byte there.
    ///
    /// # Errors
    ///
    /// When the file cannot be written.
    pub(crate) fn write(&self, data: &Path, byte: u8) -> io::Result<()> {
        let file = open_unshared(&Dir::open(data)?, &self.file)?;
        file.write_all_at(&[byte], self.at)
    }

    /// Lets the file end before it.
    ///
    /// # Errors
    ///
    /// When the file cannot be written.
    pub(crate) fn end_file(&self, data: &Path) -> io::Result<()> {
        open_unshared(&Dir::open(data)?, &self.file)?.set_len(self.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_and_sockets_have_no_byte() {
        let data = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("gone", data.path().join("a")).unwrap();
        let _socket = std::os::unix::net::UnixListener::bind(data.path().join("c")).unwrap();
        fs::write(data.path().join("b"), vec![7; 2000]).unwrap();
        let place = StoredByte::find(data.path(), 5, Bytes::Any, (None, LEAST)).unwrap().unwrap();
        assert_eq!((place.file, place.at), (PathBuf::from("b"), 5));
    }

    #[test]
    fn the_byte_is_in_the_first_half_of_what_was_written_to_the_fullest_file() {
        let data = tempfile::tempdir().unwrap();
        fs::create_dir(data.path().join("log")).unwrap();
        fs::write(data.path().join("large-and-empty"), vec![0; 100_000]).unwrap();
        fs::write(data.path().join("small"), vec![7; 1999]).unwrap();
        let mut log = vec![0; 50_000];
        log[4096..6096].fill(9);
        fs::write(data.path().join("log/1"), &log).unwrap();
        for draw in [0, 1, 999, 1000, u64::MAX] {
            let place =
                StoredByte::find(data.path(), draw, Bytes::Any, (None, LEAST)).unwrap().unwrap();
            assert_eq!((&*place.file, place.byte), (Path::new("log/1"), 9));
            assert!((4096..5096).contains(&place.at), "{}", place.at);
            place.write(data.path(), 11).unwrap();
            assert_eq!(place.read(data.path()), Some(11));
            place.write(data.path(), 9).unwrap();
        }
        let small = FilePattern::try_from("s*".to_string()).unwrap();
        let place =
            StoredByte::find(data.path(), 0, Bytes::Any, (Some(&small), LEAST)).unwrap().unwrap();
        assert_eq!(&*place.file, Path::new("small"));
        let little = tempfile::tempdir().unwrap();
        fs::write(little.path().join("a"), vec![1; LEAST - 1]).unwrap();
        assert_eq!(StoredByte::find(little.path(), 1, Bytes::Any, (None, LEAST)).unwrap(), None);
        assert!(StoredByte::find(little.path(), 1, Bytes::Any, (None, 1)).unwrap().is_some());
    }

    #[test]
    fn a_digit_is_one_of_a_written_number() {
        let data = tempfile::tempdir().unwrap();
        let mut log = vec![200; 2000];
        log[100..102].copy_from_slice(b"17");
        log[300..305].copy_from_slice(b"12345");
        log[900..903].copy_from_slice(b"678");
        fs::write(data.path().join("log"), &log).unwrap();
        for draw in 0..20 {
            let place =
                StoredByte::find(data.path(), draw, Bytes::Digits, (None, LEAST)).unwrap().unwrap();
            assert!((300..304).contains(&place.at), "{place:?}");
        }
        fs::write(data.path().join("log"), vec![200; 2000]).unwrap();
        assert_eq!(StoredByte::find(data.path(), 1, Bytes::Digits, (None, LEAST)).unwrap(), None);
    }
}
