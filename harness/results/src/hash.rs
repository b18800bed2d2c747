//! SHA-256 hashes, which identify programs and suites in the records.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;

// Every run hashes its store's program, and ring's assembly code is fast even in debug builds.
use ring::digest::{Context, SHA256, digest};

/// How many bytes we read from a file at a time.
const BUFFER: usize = 1 << 16;

/// Returns the SHA-256 of some bytes.
pub fn sha256(bytes: impl AsRef<[u8]>) -> [u8; 32] {
    digest(&SHA256, bytes.as_ref()).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// Returns a file's SHA-256, in hexadecimal.
pub fn hash(file: &Path) -> io::Result<String> {
    let mut reader = BufReader::with_capacity(BUFFER, File::open(file)?);
    let mut context = Context::new(&SHA256);

    while !reader.fill_buf()?.is_empty() {
        context.update(reader.buffer());
        reader.consume(reader.buffer().len());
    }
    Ok(hexadecimal(context.finish().as_ref()))
}

/// Formats bytes in hexadecimal.
pub fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example is from FIPS 180-2, appendix B.3.
    #[test]
    fn a_file_that_is_longer_than_the_buffer_has_the_standard_hash() {
        let bytes = vec![b'a'; 1_000_000];
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, &bytes).unwrap();

        let expected = "cdc76e5c9914fb9281a1c7e284d73e67f1809a48a497200e046d39ccc7112cd0";
        assert_eq!(hash(file.path()).unwrap(), expected);
        assert_eq!(hexadecimal(&sha256(&bytes)), expected);
    }
}
