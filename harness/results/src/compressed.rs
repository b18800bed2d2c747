//! Compresses histories with gzip. All commands can read both compressed and plain files.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::bufread::MultiGzDecoder;
use flate2::write::GzEncoder;

use super::input;
use super::nofollow::{self, Access};

/// The magic bytes that start a gzip file.
const MAGIC: &[u8] = b"\x1f\x8b";

/// Returns `path`, or `path.gz` if only that exists.
pub fn find(path: &Path) -> PathBuf {
    let compressed = compressed_path(path);
    if !path.exists() && compressed.exists() { compressed } else { path.to_path_buf() }
}

fn compressed_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".gz");
    name.into()
}

/// Replaces `path` with `path.gz`. While both exist, readers use the uncompressed file.
pub fn compress(path: &Path) -> io::Result<()> {
    nofollow::remove(&compressed_path(path))?;
    let file = nofollow::open(&compressed_path(path), Access::Create)?;
    // At the default level, compression took an eighth of the harness's own work in a fast run.
    let mut compressed = GzEncoder::new(file, Compression::fast());
    io::copy(&mut File::open(path)?, &mut compressed)?;
    compressed.finish()?.flush()?;
    fs::remove_file(path)
}

/// Opens `path` or `path.gz`, and decompresses it if necessary.
pub fn open(path: &Path) -> io::Result<Box<dyn BufRead>> {
    let mut file = BufReader::new(input::open(&find(path))?);
    if file.fill_buf()?.starts_with(MAGIC) {
        return Ok(Box::new(BufReader::new(MultiGzDecoder::new(file))));
    }
    Ok(Box::new(file))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compressed_file_is_smaller_and_reads_the_same() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("history.jsonl");
        let text = "{\"seq\":0}\n".repeat(100_000);
        fs::write(&path, &text).unwrap();
        assert_eq!(io::read_to_string(open(&path).unwrap()).unwrap(), text);
        compress(&path).unwrap();
        assert!(!path.exists());
        assert!(fs::metadata(compressed_path(&path)).unwrap().len() < 10_000);
        assert_eq!(io::read_to_string(open(&path).unwrap()).unwrap(), text);
        assert_eq!(io::read_to_string(open(&find(&path)).unwrap()).unwrap(), text);
    }
}
